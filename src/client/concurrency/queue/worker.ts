/** The workers of a queue. Each has its own lease, and runs one job at a time. */
import { onAbort } from "../../../base/async/abort.js";
import { after, type Timer } from "../../../base/async/timers.js";
import { isTemporary } from "../../../base/warnings.js";
import { cmp, EtcdError, isEtcdError, type Lease, op } from "../../index.js";
import { abandonLease, awaitSession, cleanupMs, holderName } from "../lease-session.js";
import { errorReporter, pauseAfterErrorMs } from "../report-error.js";
import { type Call, textView, WaitScope } from "../wait-scope.js";
import { Attempt, type Persist, Retention } from "./attempt.js";
import { releaseDelayedJobs } from "./delays.js";
import { untilUnreserved } from "./isolation.js";
import { type JobSettings, runJob } from "./run-job.js";
import { parseHistory, type QueueStore, requestMsMax, type Ticket } from "./store.js";
import type { WorkOptions } from "./types.js";
import { Window } from "./window.js";

export interface QueueSettings<T> extends Pick<JobSettings<T>, "codec" | "maxAttempts" | "delaySeconds"> {
  readonly store: QueueStore;
  readonly keepIdsSeconds: number;
}

/** What the workers of one call of `work` share. */
interface Crew<T> extends QueueSettings<T>, JobSettings<T> {
  readonly ttl: number | undefined;
  readonly scope: WaitScope;
  readonly window: Window;
  readonly persist: Persist;
}

/** With the cleanups of the job and the lease, a shutdown fits the 30 s that Kubernetes allows by default. */
const graceSecondsDefault = 20;

export async function runWorkers<T>(
  settings: QueueSettings<T>,
  handler: Crew<T>["handler"],
  { concurrency = 1, ttl, graceSeconds = graceSecondsDefault, signal, onError }: WorkOptions,
): Promise<void> {
  const { store } = settings;
  const what = `queue ${store.name}`;
  const report = errorReporter(store.kv, what, onError);
  const [failed, cancel] = [new AbortController(), new AbortController()];
  const scope = new WaitScope(what, { signal }, report);
  scope.abortOn(failed.signal);
  let grace: Timer | undefined;
  onAbort(scope.signal, () => (grace = after(graceSeconds * 1000, () => cancel.abort(scope.signal.reason))));
  const crew: Crew<T> = {
    ...settings,
    handler,
    ttl,
    scope,
    report,
    window: new Window(store),
    retention: new Retention(store, settings.keepIdsSeconds),
    stopped: scope.signal,
    cancelled: cancel.signal,
    persist: (send) => persistUntil(cancel.signal, scope, send),
  };
  const workers = Array.from({ length: concurrency }, () => new Worker(crew).run());
  const loops = [crew.window.follow(scope), releaseDelayedJobs(store, scope), ...workers];
  await Promise.all(loops.map((loop) => loop.catch((error: unknown) => failed.abort(error))));
  scope.dispose();
  grace?.cancel();
  if (signal?.aborted !== true && !isEtcdError(failed.signal.reason, "ClientClosed")) throw failed.signal.reason;
}

/** Outlasts the stop of the workers, but gives up soon after their grace period. */
async function persistUntil<T>(
  cancelled: AbortSignal,
  parent: WaitScope,
  send: (call: Call) => Promise<T>,
): Promise<T> {
  const [scope, end] = [parent.sibling(), new AbortController()];
  scope.abortOn(end.signal);
  let timer: Timer | undefined;
  const unsubscribe = onAbort(cancelled, () => (timer = after(cleanupMs, () => end.abort(gaveUp()))));
  try {
    return await scope.callWithRetry(({ signal }) => send({ signal, timeoutMs: requestMsMax }));
  } finally {
    unsubscribe();
    timer?.cancel();
  }
}

function gaveUp(): EtcdError {
  const facts = { code: "Aborted", grpcStatus: 1, outcome: "unknown" } as const;
  return new EtcdError("the grace period ended before the cluster confirmed the job's result", facts);
}

class Worker<T> {
  private readonly crew: Crew<T>;
  private lease: Lease | undefined;
  /** The value of `window.loads` when the lease was requested. */
  private leaseLoads = 0;

  constructor(crew: Crew<T>) {
    this.crew = crew;
  }

  /** Rejects with an error that a retry cannot fix. */
  async run(): Promise<void> {
    const { scope, window } = this.crew;
    try {
      while (!scope.signal.aborted) {
        try {
          await this.next();
        } catch (error) {
          const isLeaseGone = isEtcdError(error, "LeaseNotFound") || isEtcdError(error, "LeaseLost");
          if (!isLeaseGone && !(isEtcdError(error) && isTemporary(error))) throw error;
          // The failed request may have left a claim, or may still make one. Ending the lease ends that claim.
          await this.endLease();
          if (!isLeaseGone) scope.reportWait(error);
          await scope.sleep(pauseAfterErrorMs);
        }
        // A restore can bring back a claim of this lease, which would then block its job for as long as this worker runs.
        if (this.lease?.signal.aborted === true || this.leaseLoads !== window.loads) await this.endLease();
      }
    } finally {
      await this.endLease();
    }
  }

  private async next(): Promise<void> {
    const { window, scope, store, ttl, persist } = this.crew;
    const ticket = await window.take(scope.signal);
    if (ticket === undefined) return;
    let result: Awaited<ReturnType<typeof claim>> | undefined;
    try {
      await untilUnreserved(scope.signal);
      if (scope.signal.aborted) return;
      if (this.lease?.signal.aborted === true) await this.endLease();
      if (this.lease === undefined) this.leaseLoads = window.loads;
      this.lease ??= (await awaitSession(textView(store.kv), { ttl }, scope)).lease;
      result = await claim(store, ticket, this.lease);
    } finally {
      window.finish(ticket, result);
    }
    if (!result.succeeded) return;
    const [job, data] = [result.results[0].kvs[0], result.results[1].kvs[0]];
    const claimed = {
      ticket,
      revision: result.header.revision,
      version: job?.version ?? 1,
      history: parseHistory(job?.value),
    };
    await runJob(this.crew, new Attempt(store, claimed, persist), data?.value, this.lease);
  }

  private async endLease(): Promise<void> {
    const { lease } = this;
    this.lease = undefined;
    if (lease !== undefined) await abandonLease(this.crew.store.kv, lease);
  }
}

/** Takes no signal: an aborted claim would have an unknown outcome, and look like the death of a worker. */
function claim(store: QueueStore, ticket: Ticket, lease: Lease) {
  const { id, job, claim: key } = store.keysOf(ticket);
  const then = [
    op.get(job),
    op.get(store.key("data", id)),
    op.put(key, holderName(store.kv), { lease }),
    op.bind(job, "none"),
  ] as const;
  return store.kv.txn({ if: [cmp.exists(job), cmp.absent(key)], then }, { timeoutMs: requestMsMax });
}
