/** Public types of locks, semaphores and elections. */
import type { Bytes, CallOptions, Compare, Key, Lease } from "../index.js";

/** Options of the functions that acquire a lock, a permit, leadership or a place in a barrier. */
export interface LockOptions {
  /**
   * The lease (session) to use. The caller remains responsible for ending this lease. By default, a new lease is granted, and is revoked on
   * release.
   */
  readonly lease?: Lease | undefined;
  /** Session TTL, in seconds. If this process dies, other waiters proceed after this time. Ignored if `lease` is set. Default: 10. */
  readonly ttl?: number | undefined;
  /** Cancels the wait. The call leaves the queue and rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
  /** Timeout for the whole wait, in ms. On timeout, the call leaves the queue and rejects with code "TimedOut". Default: no timeout. */
  readonly timeoutMs?: number | undefined;
}

/**
 * Options of `withLock`. `timeoutMs` applies only to acquiring the lock. `signal` applies both to acquiring the lock and to the `work`
 * callback.
 */
export interface WithLockOptions extends LockOptions {
  /**
   * Timeout for the `work` callback, in ms. On timeout, the signal passed to the callback aborts. If the callback is still running `ttl`
   * seconds later, the lock is released anyway and the call rejects with code "TimedOut". Default: no timeout.
   */
  readonly workTimeoutMs?: number | undefined;
}

/**
 * A held lock, semaphore permit or leadership. Disposing this object releases the lock.
 *
 * Checking `signal` before a write is not enough, because the process can be paused between the check and the write. If a write requires
 * the lock, put the write in a transaction with `guard()`.
 */
export interface Held extends AsyncDisposable {
  /** The holder's key in the store, as UTF-8 text. */
  readonly key: string;
  /** The holder's key as raw bytes. */
  readonly keyBytes: Bytes;
  /** The key's create revision. Later holders have greater tokens. */
  readonly fencingToken: bigint;
  /** The lease that the key is attached to. */
  readonly lease: Lease;
  /** Aborts with a LockLostError when the lock is released, its lease is lost, or its key is deleted. */
  readonly signal: AbortSignal;
  /** Returns a transaction compare that succeeds only while the lock is held. */
  guard(): Compare;
  /** Releases the lock. Rejects if the release fails, in which case the lock is released when its lease ends. */
  release(options?: CallOptions): Promise<void>;
}

/** Leadership of an election. The value of the leader's key is visible to observers. */
export interface Leadership extends Held {
  /** Changes the leader's value. Rejects with a LockLostError if leadership was lost. */
  proclaim(value: string, options?: CallOptions): Promise<void>;
}

/** The name of a lock, semaphore, election or barrier. Its keys are stored under the prefix `name/`. */
export type Name = Key;
