/** MVCC compaction. Old revisions become unreadable at once, and are physically deleted in small steps. */
import { status, WireError } from "../../../proto/status.js";
import { decodePair } from "./key-value.js";
import type { ReadPoint } from "./range.js";
import { revisionId, revisionOf } from "./revisions.js";
import type { StateStore } from "./store.js";

/**
 * Makes all revisions before `target` unreadable, inside the batch's transaction, and returns the new compact revision. Throws WireError
 * FutureRev or Compacted.
 */
export function compact(store: StateStore, { revision, compactRevision }: ReadPoint, target: bigint): number {
  if (target > BigInt(revision)) throw new WireError(status.FutureRev);
  if (target <= BigInt(compactRevision)) throw new WireError(status.Compacted);
  const { meta, compactCursor } = store.tables;
  meta.putNumber("compact_revision", Number(target));
  // Tombstones at the previous compact revision were retained and are garbage from here on, so deletion starts with them.
  const first = revisionId(Math.max(compactRevision, 0), 0);
  const pending = compactCursor.get();
  if (pending === undefined || pending > first) compactCursor.put(first);
  return Number(target);
}

export interface CompactedStep {
  /** Number of stored changes that were deleted. */
  readonly deleted: number;
  /** False if nothing is left to do. */
  readonly more: boolean;
}

const nothingLeft: CompactedStep = { deleted: 0, more: false };

/**
 * Deletes the garbage among the next `rowsMax` rows up to the compact revision. This is not replicated: members may be at different steps,
 * but no valid read can observe the difference.
 */
export function compactStep(store: StateStore, compactRevision: number, rowsMax: number): CompactedStep {
  const { compactCursor, revisions, timestamps, spans } = store.tables;
  return store.read(() => compactCursor.get()) === undefined
    ? nothingLeft
    : store.write(() => {
        const first = compactCursor.get() ?? 0n;
        const end = revisionId(compactRevision + 1, 0);
        const last = revisions.stepEnd(first, end, rowsMax);
        if (last === undefined) {
          compactCursor.remove();
          return nothingLeft;
        }
        const touched = timestamps.touched(first, last);
        const previous = revisions.dropPrevious(first, last);
        const tombstones = dropTombstones(store, first, smaller(last + 1n, revisionId(compactRevision, 0)));
        for (const timestamp of touched) timestamps.removeEmpty(timestamp, compactRevision);
        spans.removeBefore(revisionOf(last), rowsMax);
        compactCursor.put(last + 1n);
        return { deleted: previous + tombstones, more: true };
      });
}

/** Deletes the tombstones before `end`. Tombstones at the compact revision are retained for watchers that start there. */
function dropTombstones({ tables: { revisions, keys } }: StateStore, first: bigint, end: bigint): number {
  for (const { id, kv } of revisions.tombstones(first, end)) keys.removeDeleted(decodePair(kv).key, id);
  return revisions.dropTombstones(first, end);
}

function smaller(a: bigint, b: bigint): bigint {
  return a < b ? a : b;
}
