/** The workers of a queue. Each has its own lease, and runs one job at a time. */
import { linkSignals } from "../../../base/async/abort.js";
import { errorMessage } from "../../../base/error-values.js";
import {
  type Bytes,
  type Codec,
  cmp,
  isEtcdError,
  type Lease,
  type Op,
  op,
  type RangeResult,
  type TxnResult,
  type TxnSpec,
  utf8,
} from "../../index.js";
import { abandonLease, awaitSession } from "../lease-session.js";
import { errorReporter, pauseAfterErrorMs } from "../report-error.js";
import { textView, WaitScope } from "../wait-scope.js";
import { Attempt, type Claimed, Retention } from "./attempt.js";
import type { QueueStore, Ticket } from "./store.js";
import type { Job, WorkOptions } from "./types.js";
import { Window } from "./window.js";

export interface QueueSettings<T> {
  readonly store: QueueStore;
  readonly codec: Pick<Codec<T>, "decode">;
  readonly maxAttempts: number;
  readonly delaySeconds: (attempt: number) => number;
  readonly keepIdsSeconds: number;
}

/** What the workers of one call of `work` share. */
interface Crew<T> extends QueueSettings<T> {
  readonly handler: (job: Job<T>) => unknown;
  readonly ttl: number | undefined;
  readonly scope: WaitScope;
  readonly window: Window;
  readonly retention: Retention;
  readonly report: (error: unknown) => void;
}

/** Maximum number of jobs that one claim tries. Each needs 4 of a server's `--max-txn-ops`. */
const candidatesMax = 24;

export async function runWorkers<T>(
  settings: QueueSettings<T>,
  handler: Crew<T>["handler"],
  { concurrency = 1, ttl, signal, onError }: WorkOptions,
): Promise<void> {
  const { store } = settings;
  const report = errorReporter(store.kv, `queue ${store.name}`, onError);
  const failed = new AbortController();
  const scope = new WaitScope(`queue ${store.name}`, { signal });
  scope.abortOn(failed.signal);
  const [window, retention] = [new Window(store), new Retention(store, settings.keepIdsSeconds)];
  const crew = { ...settings, handler, ttl, scope, window, retention, report };
  const loops = [window.follow(scope), ...Array.from({ length: concurrency }, () => new Worker(crew).run())];
  await Promise.all(loops.map((loop) => loop.catch((error: unknown) => failed.abort(error))));
  scope.dispose();
  if (signal?.aborted !== true && !isEtcdError(failed.signal.reason, "ClientClosed")) throw failed.signal.reason;
}

class Worker<T> {
  private readonly crew: Crew<T>;
  private lease: Lease | undefined;
  /** Number of jobs to try in the next claim. It grows while other processes are quicker. */
  private candidates = 1;
  private candidatesMax = candidatesMax;

  constructor(crew: Crew<T>) {
    this.crew = crew;
  }

  /** Rejects with an error that a retry cannot fix. */
  async run(): Promise<void> {
    const { scope, report } = this.crew;
    try {
      while (!scope.signal.aborted) {
        try {
          await this.next();
        } catch (error) {
          if (!isEtcdError(error) || !(error.retryable || error.code === "LeaseNotFound" || error.code === "LeaseLost"))
            throw error;
          // The failed request may have left a claim, or may still make one. Ending the lease ends that claim.
          await this.endLease();
          report(error);
          await scope.sleep(pauseAfterErrorMs);
        }
      }
    } finally {
      await this.endLease();
    }
  }

  private async next(): Promise<void> {
    const { window, scope, store, ttl } = this.crew;
    const tickets = await window.take(this.candidates, scope.signal);
    if (tickets.length === 0) return;
    let outcome: ClaimOutcome = { tried: 0, revision: 0n };
    try {
      if (this.lease?.signal.aborted === true) await this.endLease();
      this.lease ??= (await awaitSession(textView(store.kv), { ttl }, scope)).lease;
      outcome = await claimFirst(store, tickets, this.lease);
    } catch (error) {
      if (!isEtcdError(error, "TooManyOps") || tickets.length === 1) throw error;
      this.candidatesMax = tickets.length >> 1;
    } finally {
      window.finish(tickets, tickets.slice(0, outcome.tried), outcome.revision);
    }
    const wanted =
      outcome.claimed !== undefined && outcome.tried === 1
        ? this.candidates - 1
        : Math.max(this.candidates, 2 * outcome.tried);
    this.candidates = Math.max(1, Math.min(wanted, this.candidatesMax));
    if (outcome.claimed !== undefined && this.lease !== undefined) await this.perform(outcome.claimed, this.lease);
  }

  private async perform(claimed: Claimed & { readonly data: Bytes | undefined }, lease: Lease): Promise<void> {
    const { store, scope, maxAttempts, delaySeconds, report } = this.crew;
    const attempt = new Attempt(store, claimed);
    const { id, number } = attempt;
    if (scope.signal.aborted) return await attempt.giveBack();
    // The last attempt ended without a result, so the job itself may be what kills its workers.
    if (number > maxAttempts) {
      const error = new Error(
        `job ${JSON.stringify(id)} is dead: its worker died or lost its lease during the last attempt`,
      );
      report(error);
      return await attempt.bury(error, number - 1);
    }
    try {
      await this.callHandler(attempt, claimed, lease);
    } catch (cause) {
      if (scope.signal.aborted) return await attempt.giveBack();
      report(new Error(`attempt ${number} of job ${JSON.stringify(id)} failed: ${errorMessage(cause)}`, { cause }));
      if (lease.signal.aborted) return await this.endLease();
      await (number < maxAttempts ? attempt.delay(delaySeconds(number)) : attempt.bury(cause, number));
    }
  }

  /** Resolves if the job was completed. */
  private async callHandler(
    attempt: Attempt,
    { data, revision }: { readonly data: Bytes | undefined; readonly revision: bigint },
    lease: Lease,
  ): Promise<void> {
    const { codec, handler, scope, retention, report } = this.crew;
    if (data === undefined) throw new Error("the job's data was deleted");
    const link = linkSignals(lease.signal, scope.signal);
    const state: { completing?: Promise<void>; isBusy: boolean; knowsSignal?: true } = { isBusy: false };
    const complete: Job<T>["complete"] = (writes = { then: [] }) => {
      if (state.isBusy) return Promise.reject(new TypeError("job.complete() has already been called"));
      state.isBusy = true;
      state.completing = attempt.complete(writes, retention);
      // After a false condition, the handler may try again.
      state.completing.catch(() => (state.isBusy = false));
      return state.completing;
    };
    try {
      await handler({
        id: attempt.id,
        data: codec.decode(data),
        attempt: attempt.number,
        fencingToken: revision,
        get signal() {
          state.knowsSignal = true;
          return link.signal;
        },
        guard: () => attempt.guard(),
        complete,
      });
      // The handler may have returned early because of the signal.
      if (state.knowsSignal && state.completing === undefined) link.signal.throwIfAborted();
    } catch (error) {
      if (
        !(await state.completing?.then(
          () => true,
          () => false,
        ))
      )
        throw error;
      report(error);
    } finally {
      link.dispose();
    }
    // A handler that ignores the failure of `complete` must not complete the job without its writes.
    await (state.completing ?? complete());
  }

  private async endLease(): Promise<void> {
    const { lease } = this;
    this.lease = undefined;
    if (lease !== undefined) await abandonLease(this.crew.store.kv, lease);
  }
}

interface ClaimOutcome {
  /** Number of tickets up to and including the claimed one. */
  readonly tried: number;
  readonly revision: bigint;
  readonly claimed?: Claimed & { readonly data: Bytes | undefined };
}

type AnyResult = TxnResult<readonly Op[], readonly Op[], Bytes>;

/** Claims the first of the jobs that is available. The alternatives are nested, so that workers who race for a job need no second request. */
async function claimFirst(store: QueueStore, tickets: readonly Ticket[], lease: Lease): Promise<ClaimOutcome> {
  const toSpec = ([ticket = "", ...others]: readonly Ticket[]): TxnSpec<readonly Op[], readonly Op[]> => {
    const { id, job, claim } = store.keysOf(ticket);
    return {
      if: [cmp.exists(job), cmp.absent(claim)],
      then: [op.get(job), op.get(store.key("data", id)), op.put(claim, "", { lease }), op.bind(job, "none")],
      else: others.length === 0 ? [] : [op.txn(toSpec(others))],
    };
  };
  // No signal: an aborted claim would have an unknown outcome, and cost the job an attempt.
  let result: AnyResult = await store.kv.txn(toSpec(tickets));
  const { revision } = result.header;
  for (const [at, ticket] of tickets.entries()) {
    if (result.succeeded) {
      const [job, data] = (result.results as RangeResult<Bytes>[]).map(({ kvs }) => kvs?.[0]);
      const uncounted = Number(job && utf8.decode(job.value)) || 0;
      return {
        tried: at + 1,
        revision,
        claimed: { ticket, revision, version: (job?.version ?? 0) + 1, uncounted, data: data?.value },
      };
    }
    result = result.results[0] as AnyResult;
  }
  return { tried: tickets.length, revision };
}
