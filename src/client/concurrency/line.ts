/**
 * Waiting in a line of keys, in the order of their create revisions. A key with fewer older keys ahead of it than there
 * are permits holds what the line is for: a lock has one permit, a semaphore more. Keys ahead may leave in any order,
 * so all of them count.
 */
// oxlint-disable unicorn/no-thenable -- etcd's word for a branch of a transaction; an array is no thenable
import { throwIfAborted } from "../../base/stacks.js";
import { isHistoryGone, type Key, type KeyRange, type Kv, op, type RangeResult } from "../index.js";
import { type Bounds, identityOf } from "./bounds.js";
import type { Claim } from "./claim.js";

export interface Line {
  /** The keys that count if they are older. */
  readonly ahead: KeyRange;
  /** How many may hold it at once. */
  readonly permits: number;
}

/** Resolves when the claim holds. Rejects with the reason of the bounds, which must end with the claim. */
export async function waitInLine(client: Kv, claim: Claim, line: Line, bounds: Bounds): Promise<void> {
  for (;;) {
    const { older, revision } = await look(client, claim, line, bounds);
    throwIfAborted(bounds.signal);
    if (older.length < line.permits) return;
    await departures(client, { older, permits: line.permits, from: revision + 1n, ahead: line.ahead }, bounds);
  }
}

/** Reads at one revision whether the claim's own key is there, and which keys are ahead of it. */
async function look(
  client: Kv,
  claim: Claim,
  { ahead, permits }: Line,
  bounds: Bounds,
): Promise<{ older: readonly Key[]; revision: bigint }> {
  const own = op.get(claim.keyBytes, { keysOnly: true });
  const before = op.get(ahead, {
    keysOnly: true,
    createRevision: { max: claim.fencingToken - 1n },
    sort: { by: "create", order: "desc" },
    // With one permit, only the next key ahead is waited for; when it is gone, another look finds the one before it.
    ...(permits === 1 ? { limit: 1 } : {}),
  });
  const result = await bounds.persist((options) =>
    client.txn({ then: [own, before] }, { ...options, retry: "idempotent" }),
  );
  const [there, older] = result.results as [RangeResult<string>, RangeResult<string>];
  if (there.kvs[0]?.createRevision !== claim.fencingToken) claim.lose("deleted");
  return { older: older.kvs.map(({ keyBytes }) => keyBytes), revision: result.header.revision };
}

/** Waits until so many keys are gone that the claim may hold. A gap in the history of the store ends the wait too. */
async function departures(
  client: Kv,
  wait: { readonly older: readonly Key[]; readonly permits: number; readonly from: bigint; readonly ahead: KeyRange },
  bounds: Bounds,
): Promise<void> {
  const { permits, from } = wait;
  const staying = new Set(wait.older.map(identityOf));
  const [next] = wait.older;
  const range = permits === 1 && next !== undefined ? next : wait.ahead;
  const watch = client.watch(range, { from, only: "delete", signal: bounds.signal });
  try {
    for await (const { events } of watch) {
      for (const event of events) if (event.type === "delete") staying.delete(identityOf(event.keyBytes));
      if (staying.size < permits) return;
    }
  } catch (error) {
    throwIfAborted(bounds.signal);
    if (!isHistoryGone(error)) throw error;
  } finally {
    await watch.close();
  }
}
