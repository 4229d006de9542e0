/**
 * MVCC compaction in the state file. `compact` makes old revisions unreadable at once, and each `compactStep` physically deletes a few of
 * them. The size and pace of the steps are set in maintenance/maintenance.ts.
 */
import { status, WireError } from "../../../../proto/status.js";
import { unskipped } from "../../../base/revisions/skips.js";
import type { StateStore } from "../file/state-file-connection.js";
import { decodeStored } from "./key-value-codec.js";
import type { ReadableRevisions } from "./range.js";
import { revisionId, revisionOf } from "./revision-table.js";

/**
 * Makes all revisions before `target` unreadable, and returns the new compact revision, which is never a skipped one. Must be called inside a
 * SQLite write transaction. Throws WireError FutureRev or Compacted.
 */
export function compact(
  store: StateStore,
  { revision, compactRevision, skips }: ReadableRevisions,
  target: bigint,
): number {
  if (target > BigInt(revision)) throw new WireError(status.FutureRev);
  if (target <= BigInt(compactRevision)) throw new WireError(status.Compacted);
  const { meta, compactCursor } = store.tables;
  const compacted = unskipped(skips, Number(target));
  meta.putNumber("compact_revision", compacted);
  // Start deleting at the previous compact revision. The previous compaction retained that revision's tombstones, which can now be deleted.
  const first = revisionId(Math.max(compactRevision, 0), 0);
  const pending = compactCursor.get();
  if (pending === undefined || pending > first) compactCursor.put(first);
  return compacted;
}

export interface CompactedStep {
  /** Number of stored changes that were deleted. */
  readonly deleted: number;
  /** False if nothing is left to do. */
  readonly more: boolean;
}

const nothingLeft: CompactedStep = { deleted: 0, more: false };

/**
 * Runs one step of physical compaction. The step examines the next `rowsMax` changes up to the compact revision, and deletes the changes
 * that are obsolete. Steps are not replicated, so members progress independently. Clients cannot observe this, because compacted revisions
 * are already unreadable.
 *
 * If `isLatest` is false, a later compaction has been applied. The steps then stop just before `compactRevision`, where the hash and the
 * steps of that later compaction begin.
 */
export function compactStep(
  store: StateStore,
  compactRevision: number,
  rowsMax: number,
  { isLatest, defersCommit }: { readonly isLatest: boolean; readonly defersCommit: boolean },
): CompactedStep {
  const { compactCursor, revisions, timestamps, spans } = store.tables;
  if (store.read(() => compactCursor.get()) === undefined) return nothingLeft;
  // Compaction must not pass the watermark of the key index. The index would point to deleted changes, and the changes that it lacks could
  // not be recovered.
  if (store.writer.indexedRevision < compactRevision) {
    store.writer.mergeStep(rowsMax);
    return { deleted: 0, more: true };
  }
  const step = store.writer.writeUnobserved(() => {
    const first = compactCursor.get() ?? 0n;
    const end = revisionId(isLatest ? compactRevision + 1 : compactRevision, 0);
    const last = revisions.stepEnd(first, end, rowsMax);
    if (last === undefined) {
      if (isLatest) compactCursor.remove();
      return nothingLeft;
    }
    const touched = timestamps.touched(first, last);
    if (store.writer.savedBytes > 0) store.writer.addSavedBytes(-revisions.savedByPrevious(first, last));
    const previous = revisions.dropPrevious(first, last);
    const tombstones = dropTombstones(store, first, smaller(last + 1n, revisionId(compactRevision, 0)));
    for (const timestamp of touched) timestamps.removeEmpty(timestamp, compactRevision);
    spans.removeBefore(revisionOf(last), rowsMax);
    compactCursor.put(last + 1n);
    return { deleted: previous + tombstones, more: true };
  });
  // Consecutive steps change the same pages, and new rows reuse those that were freed. A shared commit writes each of them once.
  if (!step.more || !defersCommit) store.writer.commit();
  return step;
}

/**
 * Deletes the tombstones in [first, end). The caller excludes the compact revision, because a watcher that starts there needs its
 * tombstones.
 */
function dropTombstones({ tables: { revisions, storedKeys } }: StateStore, first: bigint, end: bigint): number {
  for (const { id, kv } of revisions.tombstones(first, end)) storedKeys.removeDeleted(decodeStored(kv).key, id);
  return revisions.dropTombstones(first, end);
}

function smaller(a: bigint, b: bigint): bigint {
  return a < b ? a : b;
}
