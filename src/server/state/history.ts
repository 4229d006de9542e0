/** What is left of the changes of keys: the pair that a change replaced, and all changes since a revision, for watchers. */
import { status, WireError } from "../../../proto/status.js";
import { decodePair } from "./key-value.js";
import type { ReadPoint } from "./range.js";
import { positionOf, revisionId, revisionOf, type StoredRevision } from "./revisions.js";
import type { StateSource } from "./store.js";
import type { Change, ChangePage, ChangePosition, RevisionChanges } from "./types.js";
import { type PreviousReader, StoredChange } from "./write.js";

/** Reads what a change replaced: the pair as it was one revision earlier. */
export function previousReader(store: StateSource, compactRevision: () => number): PreviousReader {
  return (id) => {
    const revision = revisionOf(id);
    const former = store.read(() => {
      if (revision - 1 < compactRevision()) return undefined;
      return store.tables.revisions.before(id, revisionId(revision, 0), () => wholeSince(store, compactRevision()));
    });
    return former === undefined || former.deleted ? undefined : decodePair(former.kv);
  };
}

/** Of a store that was never written to: no change has it. */
const revisionBeforeWrites = 1;

/** What to read: whole revisions from `from` on, until one of the limits is reached; at least one revision. */
export interface ChangesRequest {
  readonly from: number;
  readonly revisionsMax: number;
  readonly bytesMax: number;
  readonly page: ChangePage | undefined;
}

const noPaging: ChangePage = { position: 0, changesMax: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };

/** Oldest first; whole revisions unless there is a page. Throws WireError Compacted if `from` is older than the compact revision. */
export function changesSince(
  store: StateSource,
  { revision, compactRevision }: ReadPoint,
  previous: PreviousReader,
  request: ChangesRequest,
): readonly RevisionChanges[] {
  if (request.from < compactRevision) throw new WireError(status.Compacted);
  const found: { revision: number; changes: Change[]; next?: ChangePosition }[] = [];
  const { page = noPaging } = request;
  let bytes = 0;
  let count = 0;
  const { revisions } = store.tables;
  const first = revisionId(Math.max(request.from, 0), page.position);
  const whole = wholeSince(store, compactRevision);
  let former = first >= whole ? first - 1n : undefined;
  let isCut = false;
  for (const row of revisions.between(first, revisionId(revision + 1, 0))) {
    if (former !== undefined && !follows(row.id, former)) revisions.missing(former + 1n);
    if (row.id >= whole) former = row.id;
    const revisionOfRow = revisionOf(row.id);
    let newest = found.at(-1);
    if (newest !== undefined) {
      const isComplete =
        newest.revision !== revisionOfRow && (found.length >= request.revisionsMax || bytes >= request.bytesMax);
      isCut = isComplete || count >= page.changesMax || bytes >= page.bytesMax;
      if (isCut && !isComplete) newest.next = { revision: revisionOfRow, position: positionOf(row.id) };
      if (isCut) break;
    }
    if (newest?.revision !== revisionOfRow) {
      newest = { revision: revisionOfRow, changes: [] };
      found.push(newest);
    }
    newest.changes.push(changeOf(row, previous));
    bytes += row.kv.length;
    count += 1;
  }
  // The newest revision has a change, too.
  const end = revisionId(revision, 0);
  if (!isCut && end >= whole && end >= first && (former ?? 0n) < end) revisions.missing(end);
  return found;
}

/**
 * From this change on nothing may be missing: of what is compacted only a part is left, and what came from elsewhere may have
 * gaps.
 */
export function wholeSince({ tables: { meta } }: Pick<StateSource, "tables">, compactRevision: number): bigint {
  return revisionId(Math.max(compactRevision, meta.number("gaps_until") ?? revisionBeforeWrites) + 1, 0);
}

/** Whether one change can come right after another one: the next in its revision, or the first of the next revision. */
export function follows(id: bigint, former: bigint): boolean {
  return id === former + 1n || id === revisionId(revisionOf(former) + 1, 0);
}

function changeOf({ id, deleted, kv }: StoredRevision, previous: PreviousReader): Change {
  return new StoredChange(deleted ? "delete" : "put", decodePair(kv), id, previous);
}
