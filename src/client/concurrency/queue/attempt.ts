/** One attempt at a job, from its claim to the transaction that completes it, delays it or declares it dead. */
import { unlessAborted } from "../../../base/async/abort.js";
import { getViewInternals } from "../../../base/client-internals.js";
import { errorMessage } from "../../../base/error-values.js";
import { optionNames } from "../../../base/option-names.js";
import { type Compare, ConflictError, cmp, isEtcdError, type Leases, type Op, op, utf8 } from "../../index.js";
import { LockLostError } from "../claim.js";
import type { Call } from "../wait-scope.js";
import { type JobHistory, type QueueStore, requestMsMax, type Ticket } from "./store.js";
import type { JobWrites } from "./types.js";

export interface Claimed {
  readonly ticket: Ticket;
  readonly revision: bigint;
  /** The version and the value of the job's key before the claim. */
  readonly version: number;
  readonly history: JobHistory;
}

/** Sends a request until its outcome is known, through outages and alarms. The request must have no effect when it is repeated. */
export type Persist = <T>(send: (call: Call) => Promise<T>) => Promise<T>;

const knownWrites = optionNames<JobWrites>()("job.complete()", ["if", "then"]);
const errorLengthMax = 1_000;

export class Attempt {
  readonly id: string;
  readonly number: number;
  readonly fencingToken: bigint;
  readonly claimKey: string;
  /** The number of earlier attempts whose handler threw. */
  readonly failures: number;
  /** Zero if the previous attempt ended with a result, and otherwise at least the number of attempts in a row that did not. */
  readonly losses: number;
  /** Whether the previous attempt ran alone, and ended without a result. */
  readonly wasAlone: boolean;
  private readonly store: QueueStore;
  private readonly persist: Persist;
  private readonly ticket: Ticket;
  private readonly jobKey: string;
  /** The version of the job's key, until the next claim. */
  private version: number;

  constructor(store: QueueStore, { ticket, revision, version, history }: Claimed, persist: Persist) {
    [this.store, this.persist, this.ticket] = [store, persist, ticket];
    ({ id: this.id, job: this.jobKey, claim: this.claimKey } = store.keysOf(ticket));
    this.number = history.attempts + version;
    this.fencingToken = revision;
    this.failures = history.failures;
    this.losses = version - 1;
    this.wasAlone = history.alone === version;
    this.version = version + 1;
  }

  guard(): Compare {
    return cmp.modRevision(this.claimKey).equal(this.fencingToken);
  }

  async complete(writes: JobWrites, retention: Retention): Promise<void> {
    knownWrites.check(writes);
    const { store, claimKey, id, fencingToken } = this;
    const done = store.key("done", id);
    const result = await this.persist((call) =>
      retention.withLease((lease) => {
        const ending = [
          ...this.removal(),
          op.delete(store.key("data", id)),
          op.put(done, String(fencingToken), { lease }),
        ];
        const conditions = [this.guard(), ...(writes.if ?? [])];
        return store.kv.txn(
          { if: conditions, then: [...ending, ...writes.then], else: [op.get(done), op.get(claimKey)] },
          call,
        );
      }, call.signal),
    );
    if (result.succeeded) return;
    const [marker, claim] = result.results.map(({ kvs }) => kvs[0]);
    // The response of the transaction that completed the job was lost.
    if (marker !== undefined && utf8.decode(marker.value) === String(fencingToken)) return;
    if (claim?.modRevision !== fencingToken) throw new LockLostError({ key: claimKey, fencingToken }, "deleted");
    throw new ConflictError("a condition of job.complete() is false", undefined);
  }

  /** Records that this attempt runs alone. Returns false if the claim was lost. */
  async markAlone(): Promise<boolean> {
    const history: JobHistory = {
      attempts: this.number - this.version,
      failures: this.failures,
      alone: this.version + 1,
    };
    const then = [op.txn({ if: [this.isLatest()], then: [op.put(this.jobKey, JSON.stringify(history))] })];
    const { succeeded } = await this.persist((call) => this.store.kv.txn({ if: [this.guard()], then }, call));
    this.version++;
    return succeeded;
  }

  retryLater(seconds: number): Promise<void> {
    return this.requeue({ attempts: this.number, failures: this.failures + 1 }, Date.now() + seconds * 1000);
  }

  /** Makes the job available again, without counting this attempt. */
  giveBack(): Promise<void> {
    return this.requeue({ attempts: this.number - 1, failures: this.failures });
  }

  bury(error: unknown, attempts: number): Promise<void> {
    const record = JSON.stringify({ attempts, error: errorMessage(error).slice(0, errorLengthMax) });
    return this.end(op.put(this.store.key("dead", this.id), record));
  }

  /** One transaction cannot delete and create a key, so the job gets another ticket. */
  private requeue(history: JobHistory, dueMs?: number): Promise<void> {
    return this.end(this.store.enqueue(this.store.reissue(this.ticket), JSON.stringify(history), dueMs));
  }

  private removal(): readonly Op[] {
    return [op.delete(this.claimKey), op.delete(this.jobKey)];
  }

  /** Unlike the guard, this still holds after the claim has expired, until another worker claims the job. */
  private isLatest(): Compare {
    return cmp.version(this.jobKey).equal(this.version);
  }

  private async end(result: Op): Promise<void> {
    await this.persist((call) => this.store.kv.txn({ if: [this.isLatest()], then: [...this.removal(), result] }, call));
  }
}

/** The expiry of a lease deletes its keys in one transaction, which must stay small. */
const idsPerLeaseMax = 1_000;

/** The leases under which completed IDs are remembered. The jobs that complete within a tenth of the time share one. */
export class Retention {
  private readonly leases: Leases;
  private readonly seconds: number;
  private current: { readonly id: Promise<bigint>; readonly untilMs: number; uses: number } | undefined;

  constructor({ kv }: QueueStore, seconds: number) {
    this.leases = getViewInternals<Leases>(kv).leases;
    this.seconds = seconds;
  }

  /** Calls `write` again with a new lease if the shared one is gone, as after a restore. */
  async withLease<T>(write: (lease: bigint) => Promise<T>, signal: AbortSignal, isRepeated = false): Promise<T> {
    if (this.current === undefined || this.current.uses >= idsPerLeaseMax || performance.now() > this.current.untilMs) {
      const granting = this.leases.grant(Math.ceil(this.seconds * 1.1), { timeoutMs: requestMsMax, keepAlive: false });
      this.current = { id: granting.then(({ id }) => id), untilMs: performance.now() + this.seconds * 100, uses: 0 };
    }
    const { current } = this;
    current.uses++;
    try {
      return await write(await unlessAborted(current.id, signal));
    } catch (error) {
      if (this.current === current) this.current = undefined;
      if (isRepeated || !isEtcdError(error, "LeaseNotFound")) throw error;
      return await this.withLease(write, signal, true);
    }
  }
}
