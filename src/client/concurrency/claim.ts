/**
 * The way to a lock, a permit or a leadership: a key under a lease, first a place in line and then what is
 * held. The key is watched, so that its holder learns when another client deletes it.
 */
import { onAbort } from "../../base/abort.js";
import {
  type Bytes,
  type CallOptions,
  type Compare,
  ConflictError,
  cmp,
  EtcdError,
  formatId,
  isEtcdError,
  isHistoryGone,
  type Key,
  type Kv,
  keyBytes,
  type Lease,
  op,
} from "../index.js";
import { Bounds, checkLockOptions, textOf } from "./bounds.js";
import {
  awaitSession,
  type EndTurn,
  isLostToOutage,
  openSession,
  revokeLostSession,
  type Session,
  turn,
} from "./session.js";
import type { Held, LockOptions } from "./types.js";

// oxlint-disable unicorn/no-thenable -- etcd's word for a branch of a transaction; an array is no thenable

/** What is to be held, and how. */
export interface Wanted<C extends Claim> {
  /** Begins the message of an error. */
  readonly what: string;
  readonly value: string;
  /** "lease": one key a lease, as in Go's locks, so that holders that share a lease take turns. "claim": one each. */
  readonly keyed: "lease" | "claim";
  /**
   * "requeue": a waiter whose own lease is lost in an outage joins the line again with a new lease. "wait": the same, and the first lease
   * is also requested until the cluster responds. "reject": neither.
   */
  readonly onOutage: "wait" | "requeue" | "reject";
  keyFor(lease: Lease): Key;
  make(parts: ClaimParts): C;
  /** From when the key is there until it is held. Rejects with the reason of the bounds, which end with the claim. */
  wait(claim: C, bounds: Bounds): Promise<void>;
  /** Called when the key was there before, with another value. */
  readonly resume?: (claim: C) => Promise<void>;
}

/** Resolves when it is held. After a failure nothing is left in line, or the error says so. */
export async function acquire<C extends Claim>(client: Kv, wanted: Wanted<C>, options: LockOptions): Promise<C> {
  checkLockOptions(options, client);
  const bounds = new Bounds(wanted.what, options);
  try {
    let session = await (wanted.onOutage === "wait" ? awaitSession : openSession)(client, options, bounds);
    for (;;) {
      try {
        return await acquireUnder(client, session, wanted, bounds);
      } catch (error) {
        const isLoss = isEtcdError(error, "LeaseLost") || isEtcdError(error, "LockLost");
        if (wanted.onOutage === "reject" || !isLoss || !isLostToOutage(session)) throw error;
      }
      await revokeLostSession(client, session, bounds);
      session = await awaitSession(client, options, bounds);
    }
  } finally {
    bounds.dispose();
  }
}

/** Waits in line for as long as one session lasts. */
async function acquireUnder<C extends Claim>(
  client: Kv,
  session: Session,
  wanted: Wanted<C>,
  whole: Bounds,
): Promise<C> {
  const bounds = new Bounds(wanted.what, {});
  try {
    bounds.until(whole.signal);
    bounds.until(session.lease.signal);
    const claim = await newClaim(client, session, wanted, bounds);
    return await withdrawOnFailure(claim, async () => {
      const found = await claim.enter(wanted.value, bounds);
      bounds.until(claim.signal);
      if (found !== undefined && found !== wanted.value) await wanted.resume?.(claim);
      await wanted.wait(claim, bounds);
      return claim;
    });
  } finally {
    bounds.dispose();
  }
}

/** Does the work that leads to holding the claim; if that fails, the claim is withdrawn. */
export async function withdrawOnFailure<T>(claim: Claim, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    await withdraw(claim, error);
    throw error;
  }
}

async function newClaim<C extends Claim>(client: Kv, session: Session, wanted: Wanted<C>, bounds: Bounds): Promise<C> {
  const key = wanted.keyFor(session.lease);
  const alone = wanted.keyed === "claim" || session.ownership === "own";
  const endTurn = alone ? undefined : await turn(client, session.lease, key, bounds);
  return wanted.make({ client, session, key, endTurn });
}

/** Throws if the claim cannot be withdrawn: the caller must know that the key stays until its lease ends. */
async function withdraw(claim: Claim, why: unknown): Promise<void> {
  try {
    await claim.withdraw();
  } catch (error) {
    const { message, code, grpcStatus } = isEtcdError(why) ? why : otherError;
    const text = `${message}; its key stays until its lease runs out: ${String(error)}`;
    const told = new EtcdError(text, { code, grpcStatus, outcome: "unknown", cause: why });
    // Errors with this code may have further properties, such as the id of a lease.
    const further = isEtcdError(why) ? Object.entries(why).filter(([name]) => !(name in told)) : [];
    throw Object.assign(told, Object.fromEntries(further));
  }
}

const otherError = { message: "not acquired", code: "Other", grpcStatus: 0 } as const;

/** Time to delete the key after the caller has given up waiting. */
const withdrawMs = 3_000;

export interface ClaimParts {
  readonly client: Kv;
  readonly session: Session;
  readonly key: Key;
  /** Ends the turn among holders that share the lease, if turns were taken. */
  readonly endTurn?: EndTurn | undefined;
}

export class Claim implements Held {
  readonly keyBytes: Bytes;
  /** 0n until the key is there. */
  fencingToken = 0n;
  protected readonly parts: ClaimParts;
  private readonly controller = new AbortController();
  private readonly watchStop = new AbortController();
  private watching: Promise<void> = Promise.resolve();
  private unlink: () => void = () => {};
  private releasing: Promise<void> | undefined;
  /** The key is there and belongs to another lease. */
  private foreign = false;

  constructor(parts: ClaimParts) {
    this.parts = parts;
    this.keyBytes = keyBytes(parts.key);
  }

  get key(): string {
    return textOf(this.parts.key);
  }

  get lease(): Lease {
    return this.parts.session.lease;
  }

  /** Looks at the lease, which knows of its end before any timer fires, as after a suspension of the process. */
  get signal(): AbortSignal {
    const { signal } = this.lease;
    if (signal.aborted && this.fencingToken !== 0n) this.lose("lease", signal.reason);
    return this.controller.signal;
  }

  guard(): Compare {
    return cmp.createRevision(this.parts.key).equal(this.fencingToken);
  }

  /**
   * Puts the key if the conditions hold, unless it is there already under this lease, left by a lost answer or a failed
   * release. Returns the value that is there, undefined if a condition failed.
   */
  async enter(value: string, bounds: Bounds, conditions: readonly Compare[] = []): Promise<string | undefined> {
    const { client, key } = this.parts;
    const transaction = {
      if: [cmp.absent(key), ...conditions],
      then: [op.put(key, value, { lease: this.lease })],
      else: [op.get(key)],
    } as const;
    const result = await bounds.persist((options) => client.txn(transaction, options));
    if (result.succeeded) return this.entered(result.header.revision, result.header.revision, value);
    const [there] = result.results[0].kvs;
    if (there === undefined) return undefined;
    if (there.lease === this.lease.id) return this.entered(there.createRevision, result.header.revision, there.value);
    this.foreign = true;
    throw new ConflictError(`${this.key} is there, and not under lease ${formatId(this.lease.id)}`, undefined);
  }

  lose(reason: LockLostReason, cause?: unknown): void {
    if (this.controller.signal.aborted) return;
    this.unlink();
    this.watchStop.abort();
    this.controller.abort(new LockLostError(this, reason, cause));
  }

  release(options: CallOptions = {}): Promise<void> {
    this.releasing ??= this.releaseOnce(options);
    return this.releasing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  /** For JSON.stringify, as in logs. */
  toJSON(): object {
    const { key, fencingToken, lease } = this;
    return { key, fencingToken: String(fencingToken), lease: String(lease.id), held: !this.signal.aborted };
  }

  /** Gives up before it is held. Leaves nothing behind, even if it is unknown whether the key was put. */
  async withdraw(): Promise<void> {
    this.lose("released");
    const { client, key, session } = this.parts;
    const options = { timeoutMs: withdrawMs };
    try {
      if (session.ownership === "shared" && !session.lease.signal.aborted && !this.foreign) {
        await client.delete(key, { ...options, retry: "idempotent" });
      }
    } finally {
      // If the key could not be deleted, the next turn takes it over.
      await this.end(options);
    }
  }

  /** If the key was gone already, the claim ends as "deleted" and not as "released". */
  private async releaseOnce(options: CallOptions): Promise<void> {
    let failure: { readonly error: unknown } | undefined;
    try {
      if (!this.signal.aborted) await this.remove(options);
    } catch (error) {
      failure = { error };
    }
    this.lose("released");
    await this.end(options);
    // The end of an own session has deleted the key in any case.
    if (failure !== undefined && this.parts.session.ownership === "shared") throw failure.error;
  }

  /** The key was created at `createRevision` and was there at `revision`. */
  private entered(createRevision: bigint, revision: bigint, value: string): string {
    this.fencingToken = createRevision;
    this.unlink = onAbort(this.lease.signal, () => this.lose("lease", this.lease.signal.reason));
    this.watching = this.watch(revision + 1n);
    return value;
  }

  private async remove(options: CallOptions): Promise<void> {
    const { client, key, session } = this.parts;
    this.watchStop.abort();
    try {
      const { succeeded } = await client.txn({ if: [this.guard()], then: [op.delete(key)] }, options);
      if (!succeeded) this.lose("deleted");
    } catch (error) {
      if (!isEtcdError(error) || error.outcome !== "unknown" || session.ownership === "own") throw error;
      await client.delete(key, { ...options, retry: "idempotent" });
    }
  }

  /** Ends an own session too, and with it every write under it that may still be on its way. */
  private async end(options: CallOptions): Promise<void> {
    const { session, endTurn } = this.parts;
    this.watchStop.abort();
    await this.watching;
    try {
      if (session.ownership === "own") await endLease(session.lease, options);
    } finally {
      endTurn?.();
    }
  }

  private async watch(from: bigint): Promise<void> {
    const { signal } = this.watchStop;
    try {
      let next: bigint | undefined = from;
      while (next !== undefined) next = await this.watchFrom(next);
    } catch (error) {
      if (!signal.aborted) this.lose("unwatched", error);
    }
  }

  /** The revision to go on watching from after a compaction; undefined when the key is gone or the watch has ended. */
  private async watchFrom(from: bigint): Promise<bigint | undefined> {
    const { client, key } = this.parts;
    const { signal } = this.watchStop;
    const watch = client.watch(key, { from, only: "delete", signal });
    try {
      for await (const { events } of watch) {
        if (events.length === 0) continue;
        this.lose("deleted");
        break;
      }
      return undefined;
    } catch (error) {
      if (signal.aborted || !isHistoryGone(error)) throw error;
    } finally {
      await watch.close();
    }
    const { kvs, header } = await client.list(key, { signal, timeoutMs: Number.POSITIVE_INFINITY });
    if (kvs[0]?.createRevision === this.fencingToken) return header.revision + 1n;
    this.lose("deleted");
    return undefined;
  }
}

/** Revokes the lease unless it is gone already. One that cannot be revoked is at least not renewed any more. */
async function endLease(lease: Lease, options: CallOptions): Promise<void> {
  if (lease.signal.aborted) return;
  lease.release();
  try {
    await lease.revoke({ ...options, retry: "idempotent" });
  } catch (error) {
    if (!isEtcdError(error, "LeaseNotFound") && !isEtcdError(error, "LeaseLost")) throw error;
  }
}

/**
 * "lease": its lease was lost, see `cause`. "deleted": somebody deleted its key. "released": by this process.
 * "unwatched": the server refused to tell whether the key is there, see `cause`.
 */
export type LockLostReason = "lease" | "deleted" | "released" | "unwatched";

/** A lock, a permit or a leadership is not held any more, or a place in its line is gone. */
export class LockLostError extends EtcdError {
  override readonly name = "LockLostError";
  /** The key that stood for it, as UTF-8 text. */
  readonly key: string;
  /** The token that the holder had. */
  readonly fencingToken: bigint;
  /** How it was lost. */
  readonly reason: LockLostReason;

  constructor(held: Pick<LockLostError, "key" | "fencingToken">, reason: LockLostReason, cause?: unknown) {
    super(`${held.key} is not held any more: ${texts[reason]}`, {
      code: "LockLost",
      grpcStatus: 0,
      outcome: "not-applied",
      cause,
    });
    this.key = held.key;
    this.fencingToken = held.fencingToken;
    this.reason = reason;
  }
}

declare module "../errors.js" {
  interface EtcdErrorClasses {
    /** A lock, a permit or a leadership that is lost. */
    readonly LockLost: LockLostError;
  }
}

const texts: Readonly<Record<LockLostReason, string>> = {
  lease: "its lease is lost",
  deleted: "its key was deleted",
  released: "it was released",
  unwatched: "the server refuses to tell whether it is",
};
