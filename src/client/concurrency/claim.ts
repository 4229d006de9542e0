/**
 * A claim is a key, attached to a lease, that represents a request for a lock, a semaphore permit or leadership. While the caller waits,
 * the key marks its position in the wait queue. Afterwards, the key proves ownership. The claim watches its key, so that the holder is
 * notified if another client deletes the key.
 */
import { onAbort } from "../../base/async/abort.js";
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
import {
  awaitSession,
  isLostToOutage,
  lockLocal,
  openSession,
  revokeLostSession,
  type Session,
  type UnlockLocal,
} from "./lease-session.js";
import { errorReporter } from "./report-error.js";
import type { Held, LockOptions } from "./types.js";
import { keyToString, knownLockOptions, WaitScope } from "./wait-scope.js";

export type ReportingLockOptions = LockOptions & Pick<ClaimSpec<Claim>, "report">;

/** Describes what to acquire, and how. */
export interface ClaimSpec<C extends Claim> {
  /** Prefix of error messages. */
  readonly what: string;
  readonly value: string | Bytes;
  /**
   * How keys are assigned.
   *
   * - "lease": one key per lease, as in the locks of etcd's Go client. Holders that share a lease must therefore run one at a time.
   * - "claim": one key per claim.
   */
  readonly keyed: "lease" | "claim";
  /**
   * Behaviour when the cluster is unreachable.
   *
   * - "requeue": if the lease that was granted for this claim is lost, rejoin the queue with a new lease.
   * - "wait": like "requeue", but also retry the first lease grant until the cluster responds.
   * - "reject": fail without rejoining or retrying.
   */
  readonly onOutage: "wait" | "requeue" | "reject";
  /** Receives the reasons for a long wait. By default, they are logged or become process warnings. */
  readonly report?: ((error: Error) => void) | undefined;
  keyFor(lease: Lease): Key;
  make(parts: ClaimParts): C;
  /**
   * Called once the key exists. Resolves when the claim is held. If `scope` aborts first, rejects with the abort reason. Losing the claim
   * also aborts `scope`.
   */
  wait(claim: C, scope: WaitScope): Promise<void>;
  /** Called if the key already existed with a different value. */
  readonly resume?: (claim: C) => Promise<void>;
}

/**
 * Resolves when the claim is held. On failure, deletes the claim's key from the queue. If that delete also fails, the error message
 * includes both failures.
 */
export async function acquire<C extends Claim>(client: Kv, spec: ClaimSpec<C>, options: LockOptions): Promise<C> {
  knownLockOptions.check(options);
  const scope = new WaitScope(spec.what, options, spec.report ?? errorReporter(client, spec.what, undefined));
  try {
    let session = await (spec.onOutage === "wait" ? awaitSession : openSession)(client, options, scope);
    for (;;) {
      try {
        return await acquireInSession(client, session, spec, scope);
      } catch (error) {
        const isLoss = isEtcdError(error, "LeaseLost") || isEtcdError(error, "LockLost");
        if (spec.onOutage === "reject" || !isLoss || !isLostToOutage(session)) throw error;
      }
      await revokeLostSession(client, session, scope);
      session = await awaitSession(client, options, scope);
    }
  } finally {
    scope.dispose();
  }
}

/** Waits in the queue until the claim is held or the session ends. */
async function acquireInSession<C extends Claim>(
  client: Kv,
  session: Session,
  spec: ClaimSpec<C>,
  outerScope: WaitScope,
): Promise<C> {
  const scope = outerScope.sibling();
  try {
    scope.abortOn(outerScope.signal);
    scope.abortOn(session.lease.signal);
    const claim = await newClaim(client, session, spec, scope);
    return await withdrawOnFailure(claim, async () => {
      const found = await claim.enter(spec.value, scope);
      scope.abortOn(claim.signal);
      if (found !== undefined && found !== spec.value) await spec.resume?.(claim);
      await spec.wait(claim, scope);
      return claim;
    });
  } finally {
    scope.dispose();
  }
}

/** Runs `work`, which acquires the claim. Withdraws the claim if `work` fails. */
export async function withdrawOnFailure<T>(claim: Claim, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    await withdraw(claim, error);
    throw error;
  }
}

async function newClaim<C extends Claim>(
  client: Kv,
  session: Session,
  spec: ClaimSpec<C>,
  scope: WaitScope,
): Promise<C> {
  const key = spec.keyFor(session.lease);
  const hasOwnKey = spec.keyed === "claim" || session.ownership === "own";
  const unlockLocal = hasOwnKey ? undefined : await lockLocal(client, session.lease, key, scope);
  return spec.make({ client, session, key, unlockLocal });
}

/** Withdraws the claim. Throws if the withdrawal fails, because the caller must know that the key remains until its lease expires. */
async function withdraw(claim: Claim, originalError: unknown): Promise<void> {
  try {
    await claim.withdraw();
  } catch (error) {
    const { message, code, grpcStatus, serverMessage } = isEtcdError(originalError)
      ? originalError
      : fallbackErrorFields;
    const text = `${message}; failed to delete the key from the wait queue, so it remains until its lease expires: ${String(error)}`;
    const combined = new EtcdError(text, { code, grpcStatus, serverMessage, outcome: "unknown", cause: originalError });
    // Copy the properties that are specific to the error code, such as a lease id.
    const extraProperties = isEtcdError(originalError)
      ? Object.entries(originalError).filter(([name]) => !(name in combined))
      : [];
    throw Object.assign(combined, Object.fromEntries(extraProperties));
  }
}

const fallbackErrorFields = { message: "not acquired", code: "Other", grpcStatus: 0, serverMessage: "" } as const;

/** Timeout for deleting the key after the caller has stopped waiting. */
const withdrawMs = 3_000;

export interface ClaimParts {
  readonly client: Kv;
  readonly session: Session;
  readonly key: Key;
  /** Releases the in-process mutex that serializes holders of a shared lease. Undefined if this claim did not take the mutex. */
  readonly unlockLocal?: UnlockLocal | undefined;
}

export class Claim implements Held {
  readonly keyBytes: Bytes;
  /** The key's create revision, or 0n until the key exists. */
  fencingToken = 0n;
  /** The revision at which the claim was found to be held: the key's create revision if no wait was needed. Go's Mutex reports the same. */
  acquiredRevision = 0n;
  protected readonly parts: ClaimParts;
  private readonly controller = new AbortController();
  private readonly watchStop = new AbortController();
  private watching: Promise<void> = Promise.resolve();
  private unlink: () => void = () => {};
  private releasing: Promise<void> | undefined;
  /** True if the key exists but is attached to another lease. */
  private hasOtherLease = false;

  constructor(parts: ClaimParts) {
    this.parts = parts;
    this.keyBytes = keyBytes(parts.key);
  }

  get key(): string {
    return keyToString(this.parts.key);
  }

  get lease(): Lease {
    return this.parts.session.lease;
  }

  /**
   * Aborts when the claim is lost. This getter reads the lease's signal first, which checks whether the lease has expired. An expiry is
   * thus detected even if no timer has fired yet, for example after the process was suspended.
   */
  get signal(): AbortSignal {
    const { signal } = this.lease;
    if (signal.aborted && this.fencingToken !== 0n) this.lose("lease", signal.reason);
    return this.controller.signal;
  }

  guard(): Compare {
    return cmp.createRevision(this.parts.key).equal(this.fencingToken);
  }

  /**
   * Creates the key if the conditions hold. The key may already exist under this lease, after a lost response or a failed release. In that
   * case the key is reused. Returns the key's value, or undefined if a condition failed.
   */
  async enter(
    value: string | Bytes,
    scope: WaitScope,
    conditions: readonly Compare[] = [],
  ): Promise<string | Bytes | undefined> {
    const { client, key } = this.parts;
    const transaction = {
      if: [cmp.absent(key), ...conditions],
      then: [op.put(key, value, { lease: this.lease })],
      else: [op.get(key)],
    } as const;
    const result = await scope.callWithRetry((options) => client.txn(transaction, options));
    if (result.succeeded) return this.recordEntry(result.header.revision, result.header.revision, value);
    const [existing] = result.results[0].kvs;
    if (existing === undefined) return undefined;
    if (existing.lease === this.lease.id)
      return this.recordEntry(existing.createRevision, result.header.revision, existing.value);
    this.hasOtherLease = true;
    throw new ConflictError(
      `${this.key} already exists and is not attached to lease ${formatId(this.lease.id)}`,
      undefined,
    );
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

  /** Returns a summary for JSON.stringify, for example in logs. */
  toJSON(): object {
    const { key, fencingToken, lease } = this;
    return { key, fencingToken: String(fencingToken), lease: String(lease.id), held: !this.signal.aborted };
  }

  /** Abandons a claim that is not yet held. Removes the key even if it is unknown whether the request to create the key succeeded. */
  async withdraw(): Promise<void> {
    this.lose("released");
    const { client, key, session } = this.parts;
    const options = { timeoutMs: withdrawMs };
    try {
      if (session.ownership === "shared" && !session.lease.signal.aborted && !this.hasOtherLease) {
        await client.delete(key, { ...options, retry: "idempotent" });
      }
    } finally {
      // If the delete failed, the next claim with the same lease reuses the key.
      await this.end(options);
    }
  }

  /** Releases the claim. If the key was already gone, the claim ends with reason "deleted" instead of "released". */
  private async releaseOnce(options: CallOptions): Promise<void> {
    let failure: { readonly error: unknown } | undefined;
    try {
      if (!this.signal.aborted) await this.remove(options);
    } catch (error) {
      failure = { error };
    }
    this.lose("released");
    await this.end(options);
    // A failed delete matters only if the caller supplied the lease. If the claim owns the lease, `end` has revoked it, which deleted the
    // key.
    if (failure !== undefined && this.parts.session.ownership === "shared") throw failure.error;
  }

  /** Records that the key was created at `createRevision` and still existed at `revision`. Starts watching the key. */
  private recordEntry<V>(createRevision: bigint, revision: bigint, value: V): V {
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

  /**
   * Stops the watch. If the claim owns its lease, also revokes the lease. Revoking prevents any in-flight write that uses the lease from
   * taking effect.
   */
  private async end(options: CallOptions): Promise<void> {
    const { session, unlockLocal } = this.parts;
    this.watchStop.abort();
    await this.watching;
    try {
      if (session.ownership === "own") await endLease(session.lease, options);
    } finally {
      unlockLocal?.();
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

  /**
   * Watches for deletion of the key. Returns the revision to resume from after a compaction or an outage, or undefined if the key is gone
   * or the watch has ended.
   */
  private async watchFrom(from: bigint): Promise<bigint | undefined> {
    const { client, key } = this.parts;
    const { signal } = this.watchStop;
    const watch = client.watch(key, { from, only: "delete", signal, maxDisconnectedMs: unwatchedMsMax });
    try {
      for await (const { events } of watch) {
        if (events.length === 0) continue;
        this.lose("deleted");
        break;
      }
      return undefined;
    } catch (error) {
      if (signal.aborted || !(isHistoryGone(error) || isEtcdError(error, "TimedOut"))) throw error;
    } finally {
      await watch.close();
    }
    const { kvs, header } = await client.list(key, { signal, timeoutMs: Number.POSITIVE_INFINITY });
    if (kvs[0]?.createRevision === this.fencingToken) return header.revision + 1n;
    this.lose("deleted");
    return undefined;
  }
}

/** The key is read after this long without a watch. A server that refuses the watch for a limit still renews the lease. */
const unwatchedMsMax = 3000;

/** Revokes the lease unless it has already ended. Renewal stops even if the revoke fails. */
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
 * Why a lock was lost:
 *
 * - "lease": its lease was lost. See `cause`.
 * - "deleted": its key was deleted.
 * - "released": this process released it.
 * - "unwatched": the server rejected the watch on its key, so its state is unknown. See `cause`.
 */
export type LockLostReason = "lease" | "deleted" | "released" | "unwatched";

/** The error for losing a lock, a semaphore permit, leadership or a position in the wait queue. */
export class LockLostError extends EtcdError {
  override readonly name = "LockLostError";
  /** The holder's key, as UTF-8 text. */
  readonly key: string;
  /** The holder's fencing token. */
  readonly fencingToken: bigint;
  /** Why the lock was lost. */
  readonly reason: LockLostReason;

  constructor(held: Pick<LockLostError, "key" | "fencingToken">, reason: LockLostReason, cause?: unknown) {
    super(`${held.key} is no longer held: ${reasonMessages[reason]}`, {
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

/** Whether the error reports that a claim's key was deleted, by another client or because its lease ended. */
export function isKeyDeleted(error: unknown): boolean {
  return error instanceof LockLostError && error.reason === "deleted";
}

declare module "../errors.js" {
  interface EtcdErrorClasses {
    /** A lock, a semaphore permit or leadership was lost. */
    readonly LockLost: LockLostError;
  }
}

const reasonMessages: Readonly<Record<LockLostReason, string>> = {
  lease: "its lease was lost",
  deleted: "its key was deleted",
  released: "it was released",
  unwatched: "the server rejected the watch on its key",
};
