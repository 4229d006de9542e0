/**
 * Locks, locks for readers and writers, and semaphores. A plain lock has the keys of Go's Mutex, `name/<lease id in
 * hex>`, so that etcdctl's lock and the server's Lock service stand in the same line. Whatever is held is held as long
 * as its lease lives, which no clock can promise; see `guard()`.
 */
import { onAbort } from "../../base/abort.js";
import { thrownHere } from "../../base/stacks.js";
import { after, type Timer } from "../../base/timers.js";
import { cmp, formatId, isEtcdError, type Kv, type Lease, op } from "../index.js";
import { allUnder, Bounds, checkLockArguments, checkLockOptions, keyUnder, textOf, textView } from "./bounds.js";
import { acquire, Claim, LockLostError, type Wanted, withdrawOnFailure } from "./claim.js";
import { type Line, waitInLine } from "./line.js";
import { type EndTurn, openSession, tryTurn } from "./session.js";
import type { Held, LockOptions, Name, WithLockOptions } from "./types.js";

// oxlint-disable unicorn/no-thenable -- etcd's word for a branch of a transaction; an array is no thenable

/** Waits until the lock is held: in the order of asking, across processes and languages. */
export function lock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  const kv = textView(client);
  return acquire(kv, lockWanted(kv, name), options);
}

/** The lock if nobody holds it or waits for it; undefined otherwise, without having stood in line. */
export async function tryLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held | undefined> {
  const kv = textView(client);
  const wanted = lockWanted(kv, name);
  checkLockOptions(options, client);
  const bounds = new Bounds(wanted.what, options);
  try {
    // A read is cheaper than a session in vain. It is left out for a shared session, whose own key may be there
    // already.
    if (options.lease === undefined && (await isTaken(kv, name, bounds))) return undefined;
    const session = await openSession(kv, options, bounds);
    bounds.until(session.lease.signal);
    const key = wanted.keyFor(session.lease);
    const endTurn = session.ownership === "own" ? noTurn : tryTurn(kv, session.lease, key);
    if (endTurn === undefined) return undefined;
    const claim = new Claim({ client: kv, session, key, endTurn });
    const held = await withdrawOnFailure(claim, async () => {
      const found = await claim.enter("", bounds, [cmp.createRevision(allUnder(name)).equal(0n)]);
      if (found === undefined) return false;
      bounds.until(claim.signal);
      return isFirst(kv, claim, name, bounds);
    });
    if (held) return claim;
    await claim.withdraw();
    return undefined;
  } finally {
    bounds.dispose();
  }
}

function lockWanted(client: Kv, name: Name): Wanted<Claim> {
  return {
    what: `lock ${textOf(name)}`,
    wait: (claim, bounds) => waitInLine(client, claim, { ahead: allUnder(name), permits: 1 }, bounds),
    value: "",
    keyed: "lease",
    onOutage: "requeue",
    keyFor: (lease: Lease) => keyUnder(name, formatId(lease.id)),
    make: (parts) => new Claim(parts),
  };
}

const noTurn: EndTurn = () => {};

async function isTaken(client: Kv, name: Name, bounds: Bounds): Promise<boolean> {
  const { kvs } = await bounds.call((call) => client.list(allUnder(name), { ...call, limit: 1, keysOnly: true }));
  return kvs.length > 0;
}

/** A key that was there before may stand behind others. */
async function isFirst(client: Kv, claim: Claim, name: Name, bounds: Bounds): Promise<boolean> {
  const oldest = op.get(allUnder(name), { limit: 1, keysOnly: true, sort: { by: "create" } });
  const result = await bounds.persist((call) => client.txn({ then: [oldest] }, { ...call, retry: "idempotent" }));
  return result.results[0]?.kvs[0]?.createRevision === claim.fencingToken;
}

/**
 * Does the work while the lock is held, and releases it. The work gets the lock: its signal, for whatever it calls, and
 * its guard, for its transactions. If the lock was lost while the work ran, rejects with a LockLostError, whatever the
 * work came to; its failure is then the cause.
 *
 * The second argument is one signal for all that should end the work: the loss of the lock, `workTimeoutMs`, and the caller's signal.
 */
export async function withLock<T>(
  client: Kv<unknown>,
  name: Name,
  work: (held: Held, signal: AbortSignal) => Promise<T>,
  options: WithLockOptions = {},
): Promise<T> {
  checkLockArguments(options);
  const { workTimeoutMs, ...waiting } = options;
  const held = await lock(client, name, waiting);
  const { signal } = options;
  const bounds = new Bounds(`the work under lock ${textOf(name)}`, { signal, timeoutMs: workTimeoutMs });
  bounds.until(held.signal);
  const working = (async () => await work(held, bounds.signal))();
  const outcome = await settled(() => notOverdue(working, bounds.signal, held.lease.ttl * 1000));
  bounds.dispose();
  const early = lossOf(held);
  const released = await settled(() => held.release());
  // A release may be the first to notice that the key is gone.
  const loss = early ?? lossOf(held);
  if (loss !== undefined) throw new LockLostError(held, loss.reason, "error" in outcome ? outcome.error : loss.cause);
  if ("error" in outcome) throw outcome.error === bounds.signal.reason ? thrownHere(outcome.error) : outcome.error;
  if ("error" in released) throw released.error;
  return outcome.value;
}

/** As the work, but rejects if it goes on for `graceMs` after its time was over. */
function notOverdue<T>(work: Promise<T>, signal: AbortSignal, graceMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined;
    const undo = onAbort(signal, () => {
      const reason: unknown = signal.reason;
      if (isEtcdError(reason, "TimedOut")) timer = after(graceMs, () => reject(reason));
    });
    const done = (): void => {
      undo();
      timer?.cancel();
    };
    void work.then(resolve, reject).finally(done);
  });
}

async function settled<T>(work: () => Promise<T>): Promise<{ readonly value: T } | { readonly error: unknown }> {
  try {
    return { value: await work() };
  } catch (error) {
    return { error };
  }
}

/** Why the lock was lost; undefined if it was not, or if the work released it. */
function lossOf({ signal }: Held): LockLostError | undefined {
  const reason: unknown = signal.reason;
  return reason instanceof LockLostError && reason.reason !== "released" ? reason : undefined;
}

/** Waits until no writer is before. */
export function readLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  const place = { part: "read/", ahead: allUnder(keyUnder(name, "write")), permits: 1 };
  return acquireWithOwnKey(client, { what: `read lock ${textOf(name)}`, name, ...place }, options);
}

/** Waits until nobody is before. */
export function writeLock(client: Kv<unknown>, name: Name, options: LockOptions = {}): Promise<Held> {
  const place = { part: "write/", ahead: allUnder(name), permits: 1 };
  return acquireWithOwnKey(client, { what: `write lock ${textOf(name)}`, name, ...place }, options);
}

/**
 * Waits for one of `permits` permits. Each caller names the number: one that names a smaller number waits until fewer
 * are out. Not in one line with `lock`, though a semaphore of one under the name of a lock excludes it.
 */
export function semaphore(client: Kv<unknown>, name: Name, permits: number, options: LockOptions = {}): Promise<Held> {
  if (!Number.isSafeInteger(permits) || permits < 1) {
    return Promise.reject(new RangeError(`a semaphore has one permit or more, not ${permits}`));
  }
  const place = { part: "", ahead: allUnder(name), permits };
  return acquireWithOwnKey(client, { what: `semaphore ${textOf(name)}`, name, ...place }, options);
}

/**
 * Stands in line with a key that no other holder has, even under the same lease: `name/<part><lease id in hex>-<uuid>`.
 * The parts of readers and writers are those of Go's RWMutex recipe.
 */
function acquireWithOwnKey(
  view: Kv<unknown>,
  { what, name, part, ...line }: { readonly what: string; readonly name: Name; readonly part: string } & Line,
  options: LockOptions,
): Promise<Held> {
  const client = textView(view);
  const unique = crypto.randomUUID();
  return acquire(
    client,
    {
      what,
      wait: (claim, bounds) => waitInLine(client, claim, line, bounds),
      value: "",
      keyed: "claim",
      onOutage: "requeue",
      keyFor: (lease) => keyUnder(name, `${part}${formatId(lease.id)}-${unique}`),
      make: (parts) => new Claim(parts),
    },
    options,
  );
}
