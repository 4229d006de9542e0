/** One attempt at a job, from its claim to the transaction that completes it, delays it or declares it dead. */
import { getViewInternals } from "../../../base/client-internals.js";
import { errorMessage } from "../../../base/error-values.js";
import { optionNames } from "../../../base/option-names.js";
import { type Compare, ConflictError, cmp, isEtcdError, type Leases, type Op, op, utf8 } from "../../index.js";
import { LockLostError } from "../claim.js";
import type { QueueStore, Ticket } from "./store.js";
import type { JobWrites } from "./types.js";

export interface Claimed {
  readonly ticket: Ticket;
  readonly revision: bigint;
  /** The version and the value of the job's key. */
  readonly version: number;
  readonly uncounted: number;
}

const knownWrites = optionNames<JobWrites>()("job.complete()", ["if", "then"]);
const errorLengthMax = 1_000;
/** The shortest lease that a server grants by default. */
const shortestTtl = 2;

export class Attempt {
  readonly id: string;
  readonly number: number;
  private readonly store: QueueStore;
  private readonly claimed: Claimed;
  private readonly keys: ReturnType<QueueStore["keysOf"]>;

  constructor(store: QueueStore, claimed: Claimed) {
    this.store = store;
    this.claimed = claimed;
    this.keys = store.keysOf(claimed.ticket);
    this.id = this.keys.id;
    this.number = claimed.version - 1 - claimed.uncounted;
  }

  guard(): Compare {
    return cmp.modRevision(this.keys.claim).equal(this.claimed.revision);
  }

  async complete(writes: JobWrites, retention: Retention): Promise<void> {
    knownWrites.check(writes);
    const { store, keys, id } = this;
    const [done, token] = [store.key("done", id), this.claimed.revision];
    const result = await retention.withLease((lease) => {
      const ending = [...this.removal(), op.delete(store.key("data", id)), op.put(done, String(token), { lease })];
      return store.commit(
        {
          if: [this.guard(), ...(writes.if ?? [])],
          then: [...ending, ...writes.then],
          else: [op.get(done), op.get(keys.claim)],
        },
        {},
      );
    });
    if (result.succeeded) return;
    const [marker, claim] = result.results.map(({ kvs }) => kvs[0]);
    // The response of the transaction that completed the job was lost.
    if (marker !== undefined && utf8.decode(marker.value) === String(token)) return;
    if (claim?.modRevision !== token) throw new LockLostError({ key: keys.claim, fencingToken: token }, "deleted");
    throw new ConflictError("a condition of job.complete() is false", undefined);
  }

  /** Makes the job available again after a delay, which the server measures. */
  delay(seconds: number): Promise<void> {
    const ttl = Math.max(seconds, shortestTtl);
    return this.end([seconds === 0 ? op.delete(this.keys.claim) : op.put(this.keys.claim, "", { ttl })]);
  }

  /** Makes the job available again, without counting the claim or this write as an attempt. */
  giveBack(): Promise<void> {
    return this.end([op.delete(this.keys.claim), op.put(this.keys.job, String(this.claimed.uncounted + 2))]);
  }

  bury(error: unknown, attempts: number): Promise<void> {
    const record = JSON.stringify({ attempts, error: errorMessage(error).slice(0, errorLengthMax) });
    return this.end([...this.removal(), op.put(this.store.key("dead", this.id), record)]);
  }

  private removal(): readonly Op[] {
    return [op.delete(this.keys.claim), op.delete(this.keys.job)];
  }

  /** Does nothing if the claim was lost. */
  private async end(then: readonly Op[]): Promise<void> {
    await this.store.commit({ if: [this.guard()], then }, {});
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
  async withLease<T>(write: (lease: bigint) => Promise<T>, isRepeated = false): Promise<T> {
    if (this.current === undefined || this.current.uses >= idsPerLeaseMax || performance.now() > this.current.untilMs) {
      const granting = this.leases.grant(Math.ceil(this.seconds * 1.1), { keepAlive: false });
      this.current = { id: granting.then(({ id }) => id), untilMs: performance.now() + this.seconds * 100, uses: 0 };
    }
    const { current } = this;
    current.uses++;
    try {
      return await write(await current.id);
    } catch (error) {
      if (this.current === current) this.current = undefined;
      if (isRepeated || !isEtcdError(error, "LeaseNotFound")) throw error;
      return await this.withLease(write, true);
    }
  }
}
