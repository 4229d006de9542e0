/**
 * A wait queue of keys, ordered by create revision. A waiter becomes a holder once the number of keys ahead of it is less than the number
 * of permits. A lock has one permit, and a semaphore can have more. The keys ahead may be deleted in any order, so a semaphore's waiter
 * tracks all of them. The keys of a work queue do not count.
 */
import { isQueueKey, parseClaim } from "../../base/keys/recipe-keys.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import {
  type Key,
  type KeyRange,
  type KeyValue,
  type Kv,
  op,
  type RangeResult,
  type ReadOptions,
  type ScanOptions,
} from "../index.js";
import type { Claim } from "./claim.js";
import type { Name } from "./types.js";
import { allUnder, keyIdentity, keyToString, type WaitScope } from "./wait-scope.js";

/** A semaphore with more keys ahead reads them in pages. */
const olderMax = 1_000;

export interface WaitQueue {
  readonly name: Name;
  /** The key range to check. Keys in this range that are older than the waiter's key are ahead of the waiter. */
  readonly ahead: KeyRange;
  /** Maximum number of concurrent holders. */
  readonly permits: number;
}

/**
 * Resolves when the claim is held. If `scope` aborts first, rejects with the abort reason. The caller must make `scope` abort when the
 * claim is lost.
 */
export async function waitInQueue(client: Kv, claim: Claim, queue: WaitQueue, scope: WaitScope): Promise<void> {
  for (let hasWaited = false; ; hasWaited = true) {
    const { older, revision } = await readQueue(client, claim, queue, scope);
    throwIfAborted(scope.signal);
    if (older.length < queue.permits) {
      claim.acquiredRevision = hasWaited ? revision : claim.fencingToken;
      return;
    }
    await reportForeignKey(client, older, queue.name, scope);
    const keys = older.map(({ keyBytes }) => keyBytes);
    await waitForDeletes(
      client,
      { older: keys, permits: queue.permits, from: revision + 1n, ahead: queue.ahead },
      scope,
    );
  }
}

export function isOfQueue({ keyBytes }: KeyValue<unknown>, name: Name): boolean {
  return isQueueKey(keyToString(keyBytes), keyToString(name));
}

/** Returns the keys of a range below `name`, without those of work queues, the oldest first. No server can leave those out by itself. */
export async function scanClaims<V>(
  client: Kv<V>,
  name: Name,
  range: KeyRange,
  options: ScanOptions,
): Promise<{ readonly kvs: readonly KeyValue<V>[]; readonly revision: bigint }> {
  const pages: KeyValue<V>[][] = [];
  let revision = 0n;
  for await (const page of client.scan(range, options).pages()) {
    pages.push(page.kvs.filter((kv) => !isOfQueue(kv, name)));
    revision = page.revision;
  }
  return { kvs: pages.flat().toSorted((one, other) => Number(one.createRevision - other.createRevision)), revision };
}

export async function oldestClaim<V>(
  client: Kv<V>,
  name: Name,
  options: ReadOptions,
): Promise<KeyValue<V> | undefined> {
  const oldest = await client.first(allUnder(name), { ...options, by: "create" });
  return oldest && isOfQueue(oldest, name) ? (await scanClaims(client, name, allUnder(name), options)).kvs[0] : oldest;
}

/** As in etcd's own clients, any key below the name blocks a waiter, perhaps for ever. */
async function reportForeignKey(
  client: Kv,
  older: readonly KeyValue<string>[],
  name: Name,
  scope: WaitScope,
): Promise<void> {
  const isForeign = ({ keyBytes, lease }: KeyValue<unknown>): boolean =>
    parseClaim(keyToString(keyBytes), lease)?.name !== keyToString(name);
  const suspect = older.find(isForeign);
  // etcd 3.7 omits the lease from a read without values.
  const stored = suspect && (await scope.callWithRetry((call) => client.get(suspect.keyBytes, call)));
  if (stored === undefined || !isForeign(stored)) return;
  const key = JSON.stringify(keyToString(stored.keyBytes));
  scope.report?.(
    new Error(`waiting until the key ${key} is deleted, which is no claim: use a name with no other keys below it`),
  );
}

/** Checks that the claim's key exists and reads the older keys, both at the same revision. */
async function readQueue(
  client: Kv,
  claim: Claim,
  { name, ahead, permits }: WaitQueue,
  scope: WaitScope,
): Promise<{ older: readonly KeyValue<string>[]; revision: bigint }> {
  const own = op.get(claim.keyBytes, { keysOnly: true });
  const before = op.get(ahead, {
    keysOnly: true,
    createRevision: { max: claim.fencingToken - 1n },
    sort: { by: "create", order: "desc" },
    // With one permit, wait only for the key directly ahead in the queue. After that key is deleted, the next read finds any older key that
    // remains.
    limit: permits === 1 ? 1 : olderMax,
  });
  const result = await scope.callWithRetry((options) =>
    client.txn({ then: [own, before] }, { ...options, retry: "idempotent" }),
  );
  const [ownResult, older] = result.results as [RangeResult<string>, RangeResult<string>];
  if (ownResult.kvs[0]?.createRevision !== claim.fencingToken) claim.lose("deleted");
  const { revision } = result.header;
  const isComplete = (permits === 1 || !older.more) && !older.kvs.some((kv) => isOfQueue(kv, name));
  if (isComplete) return { older: older.kvs, revision };
  // Keys ahead can only disappear, so a later revision serves as well, if the claim's key still exists after it.
  const scanned = await scope.callWithRetry((call) => scanClaims(client, name, ahead, { ...call, keysOnly: true }));
  const current = await scope.callWithRetry((call) => client.get(claim.keyBytes, call));
  if (current?.createRevision !== claim.fencingToken) claim.lose("deleted");
  const all = scanned.kvs.filter(({ createRevision }) => createRevision < claim.fencingToken).toReversed();
  return { older: permits === 1 ? all.slice(0, 1) : all, revision: scanned.revision };
}

/** Waits until fewer than `permits` of the older keys remain. Also returns if the watch cannot go on. */
async function waitForDeletes(
  client: Kv,
  wait: { readonly older: readonly Key[]; readonly permits: number; readonly from: bigint; readonly ahead: KeyRange },
  scope: WaitScope,
): Promise<void> {
  const { permits, from } = wait;
  const remaining = new Set(wait.older.map(keyIdentity));
  const [next] = wait.older;
  const range = permits === 1 && next !== undefined ? next : wait.ahead;
  const watch = client.watch(range, { from, only: "delete", ...scope.watchOptions });
  await scope.watchUntil(watch, (events) => {
    for (const event of events) if (event.type === "delete") remaining.delete(keyIdentity(event.keyBytes));
    return remaining.size < permits;
  });
}
