/**
 * Mutexes, read-write locks and semaphores. A plain lock uses the same keys as Go's Mutex, `name/<lease id in hex>`, so it shares its queue
 * with `etcdctl lock` and the server's Lock service. The key's value names the holder.
 *
 * A lock lasts only as long as its lease, and a process cannot reliably tell from its own clock whether the lease has expired. Use
 * `guard()` to make a write conditional on the lock.
 */
import { onAbort } from "../../base/async/abort.js";
import { after, type Timer } from "../../base/async/timers.js";
import { withCurrentStack } from "../../base/stack-traces.js";
import { cmp, formatId, isEtcdError, type Kv, type Lease } from "../index.js";
import {
  acquire,
  Claim,
  type ClaimSpec,
  LockLostError,
  type ReportingLockOptions,
  withdrawOnFailure,
} from "./claim.js";
import { holderName, openSession, tryLockLocal, type UnlockLocal } from "./lease-session.js";
import type { Held, LockOptions, Name, WithLockOptions } from "./types.js";
import { oldestClaim, type WaitQueue, waitInQueue } from "./wait-queue.js";
import { allUnder, keyToString, keyUnder, knownLockOptions, textView, WaitScope } from "./wait-scope.js";

/** Waits until the lock is acquired. Waiters are served in FIFO order, across processes and client languages. */
export async function lock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  knownLockOptions.check(options);
  return await claimLock(textView(client), name, options);
}

/** Like `lock`, but returns the claim, from which `litectl lock` reads `acquiredRevision`. */
export function claimLock(kv: Kv, name: Name, { report, ...options }: ReportingLockOptions): Promise<Claim> {
  return acquire(kv, { ...lockSpec(kv, name), report }, options);
}

/** Acquires the lock if it has no holder and no waiters. Otherwise returns undefined without joining the queue. */
export async function tryLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held | undefined> {
  const kv = textView(client);
  const spec = lockSpec(kv, name);
  knownLockOptions.check(options);
  const scope = new WaitScope(spec.what, options);
  try {
    // Check for a holder first, to avoid granting a lease for nothing. A read is cheaper than a grant. Skip the check if the caller
    // supplied a lease, because the existing key may belong to that lease.
    if (options.lease === undefined && (await isTaken(kv, name, scope))) return undefined;
    const session = await openSession(kv, options, scope);
    scope.abortOn(session.lease.signal);
    const key = spec.keyFor(session.lease);
    const unlockLocal = session.ownership === "own" ? noopUnlock : tryLockLocal(kv, session.lease, key);
    if (unlockLocal === undefined) return undefined;
    const claim = new Claim({ client: kv, session, key, unlockLocal });
    const held = await withdrawOnFailure(claim, async () => {
      if ((await claim.enter(spec.value, scope, [cmp.createRevision(allUnder(name)).equal(0n)])) === undefined) {
        // The keys in the way may be those of a work queue.
        if (await isTaken(kv, name, scope)) return false;
        await claim.enter(spec.value, scope);
      }
      scope.abortOn(claim.signal);
      return isFirst(kv, claim, name, scope);
    });
    if (held) return claim;
    await claim.withdraw();
    return undefined;
  } finally {
    scope.dispose();
  }
}

function lockSpec(client: Kv, name: Name): ClaimSpec<Claim> {
  return {
    what: `lock ${keyToString(name)}`,
    wait: (claim, scope) => waitInQueue(client, claim, { name, ahead: allUnder(name), permits: 1 }, scope),
    value: holderName(client),
    keyed: "lease",
    onOutage: "requeue",
    keyFor: (lease: Lease) => keyUnder(name, formatId(lease.id)),
    make: (parts) => new Claim(parts),
  };
}

const noopUnlock: UnlockLocal = () => {};

async function isTaken(client: Kv, name: Name, scope: WaitScope): Promise<boolean> {
  return (await scope.call((call) => oldestClaim(client, name, call))) !== undefined;
}

/** Whether the claim's key is the oldest in the queue. A claim that reused an existing key may be queued behind other keys. */
async function isFirst(client: Kv, claim: Claim, name: Name, scope: WaitScope): Promise<boolean> {
  return (await scope.callWithRetry((call) => oldestClaim(client, name, call)))?.createRevision === claim.fencingToken;
}

/**
 * Acquires the lock, runs `work`, and releases the lock. The first argument of `work` is the held lock. `work` can pass the lock's `signal`
 * to its calls, and use the lock's `guard()` in transactions. The second argument is a signal that aborts when the lock is lost,
 * `workTimeoutMs` expires, or the caller's signal aborts.
 *
 * If the lock was lost while `work` ran, rejects with a LockLostError even if `work` succeeded. If `work` threw an error, that error is the
 * `cause`.
 */
export async function withLock<T>(
  client: Kv<unknown>,
  name: Name,
  work: (held: Held, signal: AbortSignal) => Promise<T>,
  options: WithLockOptions = {},
): Promise<T> {
  const { workTimeoutMs, ...waiting } = options;
  knownLockOptions.check(workTimeoutMs === undefined ? options : waiting);
  const held = await lock(client, name, waiting);
  const { signal } = options;
  const scope = new WaitScope(`work under lock ${keyToString(name)}`, { signal, timeoutMs: workTimeoutMs });
  scope.abortOn(held.signal);
  const working = (async () => await work(held, scope.signal))();
  const [outcome] = await Promise.allSettled([withGracePeriod(working, scope.signal, held.lease.ttl * 1000)]);
  scope.dispose();
  const lossBeforeRelease = lockLostError(held);
  const [released] = await Promise.allSettled([held.release()]);
  // Check again, because the release may have discovered that the key was already deleted.
  const loss = lossBeforeRelease ?? lockLostError(held);
  if (loss !== undefined)
    throw new LockLostError(held, loss.reason, outcome.status === "rejected" ? outcome.reason : loss.cause);
  if (outcome.status === "rejected")
    throw outcome.reason === scope.signal.reason ? withCurrentStack(outcome.reason) : outcome.reason;
  if (released.status === "rejected") throw released.reason;
  return outcome.value;
}

/**
 * Returns the result of `work`. If `signal` aborts with a timeout and `work` is still running `graceMs` later, rejects with the timeout
 * error.
 */
function withGracePeriod<T>(work: Promise<T>, signal: AbortSignal, graceMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    const unsubscribe = onAbort(signal, () => {
      const reason: unknown = signal.reason;
      if (isEtcdError(reason, "TimedOut")) timer = after(graceMs, () => reject(reason));
    });
    const done = (): void => {
      unsubscribe();
      timer?.cancel();
    };
    void work.then(resolve, reject).finally(done);
  });
}

/** Returns the error if the lock was lost. Returns undefined if the lock is still held, or if `work` released it. */
function lockLostError({ signal }: Held): LockLostError | undefined {
  const reason: unknown = signal.reason;
  return reason instanceof LockLostError && reason.reason !== "released" ? reason : undefined;
}

/** Acquires a shared lock. Waits until only readers are ahead in the queue, so it also excludes a `lock` of the same name. */
export function readLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  // "0" follows "/", so these ranges hold every key of the queue outside `read/`.
  const ahead = [
    { ...allUnder(name), to: keyUnder(name, "read/") },
    { ...allUnder(name), from: keyUnder(name, "read0") },
  ];
  return acquireWithOwnKey(
    client,
    { what: `read lock ${keyToString(name)}`, name, part: "read/", ahead, permits: 1 },
    options,
  );
}

/** Acquires an exclusive lock. Waits until no reader or writer is ahead in the queue. */
export function writeLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  const layout = { part: "write/", ahead: [allUnder(name)], permits: 1 };
  return acquireWithOwnKey(client, { what: `write lock ${keyToString(name)}`, name, ...layout }, options);
}

/**
 * Acquires a permit from a semaphore that has `permits` permits. That number is not stored on the server. Each caller uses its own
 * `permits` argument, and waits until fewer than that many callers are ahead in the queue. A one-permit semaphore and a lock with the same
 * name exclude each other, although `lock` is implemented separately.
 */
export function semaphore(client: Kv<unknown>, name: Name, permits: number, options: LockOptions = {}): Promise<Held> {
  if (!Number.isSafeInteger(permits) || permits < 1) {
    return Promise.reject(new RangeError(`a semaphore's permit count must be a positive integer, got ${permits}`));
  }
  const layout = { part: "", ahead: [allUnder(name)], permits };
  return acquireWithOwnKey(client, { what: `semaphore ${keyToString(name)}`, name, ...layout }, options);
}

interface OwnKeyLayout extends Pick<WaitQueue, "permits"> {
  readonly what: string;
  readonly name: Name;
  readonly part: string;
  readonly ahead: readonly WaitQueue["ahead"][];
}

/**
 * Joins the queue with a key that is unique even among holders of the same lease: `name/<part><lease id in hex>-<uuid>`. For read and write
 * locks, `part` is "read/" or "write/", as in the RWMutex recipe of etcd's Go client.
 */
function acquireWithOwnKey(
  view: Kv<unknown>,
  { what, name, part, ahead, permits }: OwnKeyLayout,
  options: LockOptions,
): Promise<Held> {
  const client = textView(view);
  const unique = crypto.randomUUID();
  return acquire(
    client,
    {
      what,
      wait: async (claim, scope) => {
        // No key can get ahead later, so the ranges can be awaited one after another.
        for (const range of ahead) await waitInQueue(client, claim, { name, ahead: range, permits }, scope);
      },
      value: holderName(client),
      keyed: "claim",
      onOutage: "requeue",
      keyFor: (lease) => keyUnder(name, `${part}${formatId(lease.id)}-${unique}`),
      make: (parts) => new Claim(parts),
    },
    options,
  );
}
