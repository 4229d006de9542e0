/**
 * A wait queue of keys, ordered by create revision. A waiter becomes a holder once the number of keys ahead of it is less than the number
 * of permits. A lock has one permit, and a semaphore can have more. The keys ahead may be deleted in any order, so a semaphore's waiter
 * tracks all of them.
 */
import { throwIfAborted } from "../../base/stack-traces.js";
import { type Key, type KeyRange, type Kv, op, type RangeResult } from "../index.js";
import type { Claim } from "./claim.js";
import { keyIdentity, type WaitScope } from "./wait-scope.js";

export interface WaitQueue {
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
    await waitForDeletes(client, { older, permits: queue.permits, from: revision + 1n, ahead: queue.ahead }, scope);
  }
}

/** Checks that the claim's key exists and reads the older keys, both at the same revision. */
async function readQueue(
  client: Kv,
  claim: Claim,
  { ahead, permits }: WaitQueue,
  scope: WaitScope,
): Promise<{ older: readonly Key[]; revision: bigint }> {
  const own = op.get(claim.keyBytes, { keysOnly: true });
  const before = op.get(ahead, {
    keysOnly: true,
    createRevision: { max: claim.fencingToken - 1n },
    sort: { by: "create", order: "desc" },
    // With one permit, wait only for the key directly ahead in the queue. After that key is deleted, the next read finds any older key that
    // remains.
    ...(permits === 1 ? { limit: 1 } : {}),
  });
  const result = await scope.callWithRetry((options) =>
    client.txn({ then: [own, before] }, { ...options, retry: "idempotent" }),
  );
  const [ownResult, older] = result.results as [RangeResult<string>, RangeResult<string>];
  if (ownResult.kvs[0]?.createRevision !== claim.fencingToken) claim.lose("deleted");
  return { older: older.kvs.map(({ keyBytes }) => keyBytes), revision: result.header.revision };
}

/** Waits until fewer than `permits` of the older keys remain. Also returns if the watched history is no longer available. */
async function waitForDeletes(
  client: Kv,
  wait: { readonly older: readonly Key[]; readonly permits: number; readonly from: bigint; readonly ahead: KeyRange },
  scope: WaitScope,
): Promise<void> {
  const { permits, from } = wait;
  const remaining = new Set(wait.older.map(keyIdentity));
  const [next] = wait.older;
  const range = permits === 1 && next !== undefined ? next : wait.ahead;
  const watch = client.watch(range, { from, only: "delete", signal: scope.signal });
  await scope.watchUntil(watch, (events) => {
    for (const event of events) if (event.type === "delete") remaining.delete(keyIdentity(event.keyBytes));
    return remaining.size < permits;
  });
}
