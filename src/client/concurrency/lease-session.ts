/**
 * A session is the lease under which locks, semaphore permits and leadership are held. This file opens sessions. It also provides an
 * in-process mutex, which makes lock holders with the same lease run one at a time.
 */
import { hostname } from "node:os";
import { onAbort } from "../../base/async/abort.js";
import { getViewInternals } from "../../base/client-internals.js";
import { globalSingleton } from "../../base/global-singleton.js";
import { optionNames } from "../../base/option-names.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import { isEtcdError, type Key, type Kv, keyBytes, type Lease, type Leases } from "../index.js";
import type { LockOptions } from "./types.js";
import { keyIdentity, type WaitScope } from "./wait-scope.js";

/** Default session TTL in seconds, the same as for `etcdctl lock`. If a holder dies, waiters stay blocked for up to this long. */
const ttlDefault = 10;
/** Timeout of a call that only saves others from waiting for a lease to expire. It must not hold up a shutdown. */
export const cleanupMs = 2_000;

let host: string | undefined;

/** Options of `session`. */
export interface SessionOptions {
  /** TTL in seconds, after which the lease expires if this process dies. Default: 10. */
  readonly ttl?: number | undefined;
  /** An existing lease to keep alive, instead of granting a new one. */
  readonly leaseId?: bigint | undefined;
  /** Cancels the call, which then rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
  /** Timeout of the call, in ms. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
}

const optionsChecker = optionNames<SessionOptions>()("session()", ["ttl", "leaseId", "signal", "timeoutMs"]);

/** Creates a lease that several locks, semaphore permits or election campaigns can share. Disposing the lease releases all of them. */
export async function session(client: Kv<unknown>, options: SessionOptions = {}): Promise<Lease> {
  optionsChecker.check(options);
  const { leaseId, ttl = ttlDefault, ...call } = options;
  const { leases } = getViewInternals<Leases>(client);
  return leaseId === undefined ? await leases.grant(ttl, call) : await leases.attach(leaseId, call);
}

/**
 * The session of a claim. An "own" session is created for the claim and ends with the claim. A "shared" session is supplied by the caller.
 */
export interface Session {
  readonly lease: Lease;
  readonly ownership: "own" | "shared";
}

export async function openSession(client: Kv, options: LockOptions, scope: WaitScope): Promise<Session> {
  if (options.lease !== undefined) {
    throwIfAborted(options.lease.signal);
    return { lease: options.lease, ownership: "shared" };
  }
  const ttl = options.ttl ?? ttlDefault;
  const { leases } = getViewInternals<Leases>(client);
  return { lease: await scope.call((call) => leases.grant(ttl, call)), ownership: "own" };
}

/** Like `openSession`, but keeps retrying while the cluster is unavailable. */
export function awaitSession(client: Kv, options: LockOptions, scope: WaitScope): Promise<Session> {
  return scope.callWithRetry(() => openSession(client, options, scope));
}

/** Names this process, in the key of a lock or of a running job. */
export function holderName(client: Kv<unknown>): string {
  return `${getViewInternals(client).name ?? "node"} on ${(host ??= hostname())}, pid ${process.pid}`;
}

/**
 * Whether the session's lease was lost because the cluster was unreachable or this process was suspended. Always false for a session that
 * the caller supplied.
 */
export function isLostToOutage({ lease, ownership }: Session): boolean {
  const reason: unknown = lease.signal.reason;
  return ownership === "own" && isEtcdError(reason, "LeaseLost") && reason.reason === "unreachable";
}

/**
 * Revokes the lease of a lost session. A newly elected Raft leader restarts the TTL of all leases. Without the revoke, the session's key
 * could block the queue for another `ttl` seconds.
 */
export async function revokeLostSession(client: Kv, { lease }: Session, scope: WaitScope): Promise<void> {
  const { leases } = getViewInternals<Leases>(client);
  try {
    await scope.callWithRetry((call) => leases.revoke(lease.id, { ...call, retry: "idempotent" }));
  } catch (error) {
    if (!isEtcdError(error, "LeaseNotFound")) throw error;
  }
}

/** Stops renewing a lease, and revokes it even if it was lost, for the same reason. If the revoke fails, the lease is left to expire. */
export async function abandonLease(client: Kv<unknown>, lease: Lease): Promise<void> {
  lease.release();
  try {
    await getViewInternals<Leases>(client).leases.revoke(lease.id, {
      timeoutMs: cleanupMs,
      retry: "idempotent",
    });
  } catch (error) {
    if (!isEtcdError(error)) throw error;
  }
}

/** Releases the in-process mutex and wakes the next waiter. */
export type UnlockLocal = () => void;

/**
 * In-process FIFO mutexes, by lease and key. Holders that share a lease also share the lock's key. The server cannot distinguish such
 * holders, so the client serializes them. A map entry exists while the mutex is held, and lists the mutex's waiters.
 */
const localMutexes = globalSingleton("turns", () => new WeakMap<Lease, Map<string, (() => void)[]>>());

/** Takes the in-process mutex for this lease and key, or returns undefined if it is already held. */
export function tryLockLocal(client: Kv, lease: Lease, key: Key): UnlockLocal | undefined {
  const waiting = localMutexes.get(lease) ?? new Map<string, (() => void)[]>();
  localMutexes.set(lease, waiting);
  const id = mutexId(client, key);
  if (waiting.has(id)) return undefined;
  waiting.set(id, []);
  return makeUnlock(waiting, id);
}

/** Waits for the in-process mutex. Rejects with the abort reason of `scope`. */
export async function lockLocal(client: Kv, lease: Lease, key: Key, scope: WaitScope): Promise<UnlockLocal> {
  const free = tryLockLocal(client, lease, key);
  if (free !== undefined) return free;
  const id = mutexId(client, key);
  const waiting = localMutexes.get(lease);
  const queue = waiting?.get(id);
  if (waiting === undefined || queue === undefined)
    throw new Error("the in-process mutex is held but has no wait queue");
  const isAcquired = await new Promise<boolean>((resolve) => {
    const begin = (): void => {
      unsubscribe();
      resolve(true);
    };
    queue.push(begin);
    const unsubscribe = onAbort(scope.signal, () => {
      const position = queue.indexOf(begin);
      if (position >= 0) queue.splice(position, 1);
      resolve(false);
    });
  });
  if (!isAcquired) throwIfAborted(scope.signal);
  return makeUnlock(waiting, id);
}

/**
 * Returns the ID of the in-process mutex for a lock key. The ID includes the namespace prefix, because one lease can hold locks of the same
 * name in several namespaces.
 */
function mutexId(client: Kv, key: Key): string {
  return keyIdentity(Buffer.concat([getViewInternals(client).prefix, keyBytes(key)]));
}

function makeUnlock(waiting: Map<string, (() => void)[]>, id: string): UnlockLocal {
  let ended = false;
  return () => {
    if (ended) return;
    ended = true;
    const next = waiting.get(id)?.shift();
    if (next === undefined) waiting.delete(id);
    else next();
  };
}
