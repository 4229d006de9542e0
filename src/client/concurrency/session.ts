/** Sessions: the leases that locks, permits and leaderships are held under, and the turns of holders that share one. */
import { onAbort } from "../../base/abort.js";
import { sharedByCopies } from "../../base/copies.js";
import { optionNames, toldTo } from "../../base/option-names.js";
import { throwIfAborted } from "../../base/stacks.js";
import { conflictPauseMs } from "../../base/timers.js";
import { internalsOf } from "../../base/view-internals.js";
import { isEtcdError, type Key, type Kv, keyBytes, type Lease, type Leases, type LogEntry } from "../index.js";
import { type Bounds, identityOf } from "./bounds.js";
import type { LockOptions } from "./types.js";

/** Seconds: how long others wait for a process that died, as etcdctl's lock has it. */
const ttlDefault = 10;

/** What `session` takes. */
export interface SessionOptions {
  /** Seconds after which the lease ends if this process dies; 10 if absent. */
  readonly ttl?: number | undefined;
  /** A lease that exists, to be kept alive from now on. */
  readonly leaseId?: bigint | undefined;
  /** Gives up: the call rejects with code "Aborted". */
  readonly signal?: AbortSignal | undefined;
  /** Time for the call; the client's `timeoutMs` if absent. */
  readonly timeoutMs?: number | undefined;
}

const known = optionNames<SessionOptions>()("session()", ["ttl", "leaseId", "signal", "timeoutMs"]).forWrite({
  expiry: "for an expiry, pass { ttl } in seconds",
  condition: "a session takes no condition",
});

/** A lease to hold several things under. Disposing it gives all of them up at once. */
export async function session(client: Kv<unknown>, options: SessionOptions = {}): Promise<Lease> {
  known.checkArguments(options);
  known.check(options);
  const { leaseId, ttl = ttlDefault, ...call } = options;
  const { leases } = internalsOf<Leases>(client);
  return leaseId === undefined ? await leases.grant(ttl, call) : await leases.attach(leaseId, call);
}

/** The session that something is held under. "own": made for it, and ended with it. "shared": the caller's. */
export interface Session {
  readonly lease: Lease;
  readonly ownership: "own" | "shared";
}

export async function openSession(client: Kv, options: LockOptions, bounds: Bounds): Promise<Session> {
  if (options.lease !== undefined) {
    throwIfAborted(options.lease.signal);
    return { lease: options.lease, ownership: "shared" };
  }
  const ttl = options.ttl ?? ttlDefault;
  const { leases } = internalsOf<Leases>(client);
  return { lease: await bounds.call((call) => leases.grant(ttl, call)), ownership: "own" };
}

/** Like `openSession`, but waits for the end of an outage. */
export async function awaitSession(client: Kv, options: LockOptions, bounds: Bounds): Promise<Session> {
  const log = Reflect.get(client, toldTo) as ((entry: LogEntry) => void) | undefined;
  for (let attempts = 1; ; attempts++) {
    try {
      return await openSession(client, options, bounds);
    } catch (cause) {
      if (bounds.signal.aborted || !isEtcdError(cause) || !cause.retryable) throw cause;
      if (attempts === 1)
        log?.({ level: "warn", message: `${bounds.what}: waiting for the cluster: ${cause.message}`, cause });
      await bounds.sleep(conflictPauseMs(attempts));
    }
  }
}

/** Whether an outage, or a suspension of this process, has ended a session that the caller did not supply. */
export function isLostToOutage({ lease, ownership }: Session): boolean {
  const reason: unknown = lease.signal.reason;
  return ownership === "own" && isEtcdError(reason, "LeaseLost") && reason.reason === "unreachable";
}

/** A new leader restarts the TTL of all leases, so a lost session's key could otherwise block the queue for another `ttl`. */
export async function revokeLostSession(client: Kv, { lease }: Session, bounds: Bounds): Promise<void> {
  const { leases } = internalsOf<Leases>(client);
  try {
    await bounds.persist((call) => leases.revoke(lease.id, { ...call, retry: "idempotent" }));
  } catch (error) {
    if (!isEtcdError(error, "LeaseNotFound")) throw error;
  }
}

/** Ends a turn; the next holder's turn begins. */
export type EndTurn = () => void;

/**
 * Holders that share a lease share the key of a lock, so the store cannot tell them apart: within the process they take
 * turns, in the order in which they came. For each lease and key, those that wait; an entry exists while a turn is
 * taken.
 */
const turns = sharedByCopies("turns", () => new WeakMap<Lease, Map<string, (() => void)[]>>());

/** The turn if no other holder in this process has it under this lease. */
export function tryTurn(client: Kv, lease: Lease, key: Key): EndTurn | undefined {
  const waiting = turns.get(lease) ?? new Map<string, (() => void)[]>();
  turns.set(lease, waiting);
  const id = fullIdentity(client, key);
  if (waiting.has(id)) return undefined;
  waiting.set(id, []);
  return ender(waiting, id);
}

/** Waits for the turn. Rejects with the reason of the bounds. */
export async function turn(client: Kv, lease: Lease, key: Key, bounds: Bounds): Promise<EndTurn> {
  const free = tryTurn(client, lease, key);
  if (free !== undefined) return free;
  const id = fullIdentity(client, key);
  const waiting = turns.get(lease);
  const queue = waiting?.get(id);
  if (waiting === undefined || queue === undefined) throw new Error("a turn is taken, and nobody has it");
  const came = await new Promise<boolean>((resolve) => {
    const begin = (): void => {
      undo();
      resolve(true);
    };
    queue.push(begin);
    const undo = onAbort(bounds.signal, () => {
      const position = queue.indexOf(begin);
      if (position >= 0) queue.splice(position, 1);
      resolve(false);
    });
  });
  if (!came) throwIfAborted(bounds.signal);
  return ender(waiting, id);
}

/** Includes the namespace: one lease can hold locks of the same name in several namespaces. */
function fullIdentity(client: Kv, key: Key): string {
  return identityOf(Buffer.concat([internalsOf(client).prefix, keyBytes(key)]));
}

function ender(waiting: Map<string, (() => void)[]>, id: string): EndTurn {
  let ended = false;
  return () => {
    if (ended) return;
    ended = true;
    const next = waiting.get(id)?.shift();
    if (next === undefined) waiting.delete(id);
    else next();
  };
}
