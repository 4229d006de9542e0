/** Reads the MVCC history for watchers: all changes since a revision, and the key-value pair that a change replaced (prev_kv). */
import { status, WireError } from "../../../../proto/status.js";
import type { StateSource } from "../file/state-tables.js";
import type { Change, ChangePage, ChangePosition, RevisionChanges } from "../types.js";
import { decodePair, decodeStored, plainPairBytes } from "./key-value-codec.js";
import type { ReadableRevisions } from "./range.js";
import { positionOf, revisionId, revisionOf, type StoredRevision } from "./revision-table.js";
import { follows, lastWritten } from "./skipped-revisions.js";
import { type PreviousReader, StoredChange } from "./writes.js";

/**
 * Returns a function that looks up the prev_kv of a change: the key's value in the revision before the change. For `readsUnswept`, see
 * {@link ChangePage}. It is set for the changes of applied entries, whose delivery a compaction can overtake.
 */
export function previousReader(
  store: StateSource,
  compactRevision: () => number,
  readsUnswept: boolean,
): PreviousReader {
  return (id) => {
    const revision = revisionOf(id);
    const preceding = store.read(() => {
      const compacted = compactRevision();
      if (revision <= compacted && (!readsUnswept || revision <= sweptRevision(store, compacted))) return undefined;
      return store.tables.revisions.before(id, revisionId(revision, 0), () => contiguousHistoryStart(store, compacted));
    });
    return preceding === undefined || preceding.deleted ? undefined : decodePair(preceding.kv);
  };
}

/** See `StateReader.sweptRevision`. */
export function sweptRevision({ tables: { compactCursor } }: StateSource, compactRevision: number): number {
  const cursor = compactCursor.get();
  if (cursor === undefined) return compactRevision;
  // A revision loses its tombstones as soon as the cursor enters it, unless it is the compact revision.
  return Math.min(revisionOf(cursor) + (positionOf(cursor) > 0 ? 1 : 0), compactRevision);
}

/** The revision of a store before its first write. No change has this revision. */
const revisionBeforeWrites = 1;

/** A request for whole revisions, starting at `from` and ending when a limit is reached. At least one revision is read. */
export interface ChangesRequest {
  readonly from: number;
  readonly revisionsMax: number;
  readonly bytesMax: number;
  readonly page: ChangePage | undefined;
}

const noPaging: ChangePage = { position: 0, changesMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };

/**
 * Returns changes oldest first, in whole revisions unless `page` is set. Throws WireError Compacted if `from` is older than the compact
 * revision.
 */
export function changesSince(
  store: StateSource,
  { revision, compactRevision }: ReadableRevisions,
  previous: PreviousReader,
  request: ChangesRequest,
): readonly RevisionChanges[] {
  if (request.from < compactRevision) throw new WireError(status.Compacted);
  const found: { revision: number; changes: Change[]; next?: ChangePosition }[] = [];
  const { page = noPaging } = request;
  let bytes = 0;
  let count = 0;
  const { revisions, meta } = store.tables;
  const first = revisionId(Math.max(request.from, 0), page.position);
  const contiguousFrom = contiguousHistoryStart(store, compactRevision);
  let preceding = first >= contiguousFrom ? first - 1n : undefined;
  let isTruncated = false;
  for (const row of revisions.between(first, revisionId(revision + 1, 0))) {
    if (preceding !== undefined && !follows(meta, row.id, preceding)) revisions.missing(preceding + 1n);
    if (row.id >= contiguousFrom) preceding = row.id;
    const revisionOfRow = revisionOf(row.id);
    let newest = found.at(-1);
    if (newest !== undefined) {
      const isComplete =
        newest.revision !== revisionOfRow && (found.length >= request.revisionsMax || bytes >= request.bytesMax);
      isTruncated = isComplete || count >= page.changesMax || bytes >= page.bytesMax;
      if (isTruncated && !isComplete) newest.next = { revision: revisionOfRow, position: positionOf(row.id) };
      if (isTruncated) break;
    }
    if (newest?.revision !== revisionOfRow) {
      newest = { revision: revisionOfRow, changes: [] };
      found.push(newest);
    }
    newest.changes.push(toChange(row, previous));
    bytes += plainPairBytes(row.kv);
    count += 1;
  }
  // If the read reached the end of the history, it must have found a change in the latest revision. Otherwise the newest rows are missing.
  const end = revisionId(lastWritten(meta, revision), 0);
  if (!isTruncated && end >= contiguousFrom && end >= first && (preceding ?? 0n) < end) revisions.missing(end);
  return found;
}

/**
 * Returns the change id from which the history must have no gaps. Earlier history may have gaps, because it was compacted or was imported
 * from another store.
 */
export function contiguousHistoryStart(
  { tables: { meta } }: Pick<StateSource, "tables">,
  compactRevision: number,
): bigint {
  return revisionId(Math.max(compactRevision, meta.number("gaps_until") ?? revisionBeforeWrites) + 1, 0);
}

function toChange({ id, deleted, kv }: StoredRevision, previous: PreviousReader): Change {
  return new StoredChange(deleted ? "delete" : "put", decodeStored(kv), id, previous);
}
