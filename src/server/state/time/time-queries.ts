/** Time queries: finds the revision that was current at a given time, and the timestamp and author of a given revision. */

import { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import type { StateSource } from "../file/state-tables.js";
import { decodeKey } from "../kv/key-value-codec.js";
import { contains, type ReadableRevisions, range, toKeyInterval } from "../kv/range.js";
import { revisionId } from "../kv/revision-table.js";
import { historyGaps } from "./history-gaps.js";
import { type TimeSpan, unpackSpan } from "./timestamp-milliseconds.js";
import type { RevisionAtTime, RevisionTimestamp, TimestampRequest, TimestampResult } from "./timestamp-types.js";

/** The time to look up: one millisecond, or a whole second if `milliseconds` is absent. */
export interface QueryTime {
  /** Unix time. */
  readonly seconds: number;
  readonly milliseconds?: number | undefined;
}

export function revisionAt(
  store: StateSource,
  { revision, compactRevision }: ReadableRevisions,
  time: QueryTime,
): RevisionAtTime {
  const { timestamps, meta } = store.tables;
  // The compact revision is the oldest readable revision, so its timestamp is the earliest time that can be queried.
  const oldest = timestamps.of(compactRevision);
  const first = oldest === undefined || oldest.isDoubtful ? timestamps.firstReliableFrom(compactRevision) : oldest;
  const earliestSeconds = first?.seconds ?? 0;
  const firstSpan = first && revisionSpan(store, Math.max(first.first, compactRevision));
  const found = first === undefined ? notFound : search(store, { revision, compactRevision, earliestSeconds }, time);
  const firstMs = time.seconds * 1000 + (time.milliseconds ?? 0);
  const lastMs = time.seconds * 1000 + (time.milliseconds ?? 999);
  const gap = historyGaps(meta).find(({ fromMs, untilMs = Infinity }) => fromMs < lastMs && firstMs < untilMs);
  return { ...found, earliestSeconds, earliestMilliseconds: withinSecond(earliestSeconds, firstSpan).fromMs, gap };
}

type Found = Pick<RevisionAtTime, "revision" | "orderedRevision" | "isDoubtful">;

const notFound: Found = { revision: 0, orderedRevision: 0, isDoubtful: false };

function search(
  store: StateSource,
  readable: ReadableRevisions & { readonly earliestSeconds: number },
  { seconds, milliseconds }: QueryTime,
): Found {
  const { timestamps } = store.tables;
  const atOrBefore = timestamps.until(seconds);
  if (atOrBefore === undefined || seconds < readable.earliestSeconds) return notFound;
  const [next] = timestamps.after(atOrBefore.first, 1);
  const last = next === undefined ? readable.revision : next.first - 1;
  const isDoubtful = next?.isDoubtful === true;
  if (atOrBefore.seconds < seconds) return { revision: last, orderedRevision: last, isDoubtful };
  const first = Math.max(timestamps.next(seconds - 1)?.first ?? atOrBefore.first, readable.compactRevision);
  if (milliseconds === undefined) return { revision: last, orderedRevision: first - 1, isDoubtful };
  // A run without milliseconds was written after the previous run, so the previous run's start is a lower bound for both.
  let previousFromMs = 0;
  const runs = revisionRuns(store, { first, last }).map((run) => {
    const period = withinSecond(seconds, run.span, previousFromMs);
    previousFromMs = period.fromMs;
    return { ...run, ...period };
  });
  const revision = runs.findLast(({ fromMs }) => fromMs <= milliseconds)?.last;
  if (revision === undefined) {
    const before = search(store, readable, { seconds: seconds - 1 });
    return { ...before, orderedRevision: before.revision };
  }
  const unordered = runs.find(({ toMs }) => toMs >= milliseconds)?.first ?? last + 1;
  return { revision, orderedRevision: Math.min(unordered - 1, revision), isDoubtful: isDoubtful && revision === last };
}

/**
 * Returns the earliest and latest possible write time for `span`, as millisecond offsets from the start of the given second. Returns
 * `earliestMs` to 999 if the span is undefined or starts in another second.
 */
function withinSecond(
  seconds: number,
  span: TimeSpan | undefined,
  earliestMs = 0,
): { readonly fromMs: number; readonly toMs: number } {
  if (span === undefined || Math.floor(span.startMs / 1000) !== seconds) return { fromMs: earliestMs, toMs: 999 };
  const fromMs = span.startMs % 1000;
  return { fromMs, toMs: span.spanMs === 0 ? 999 : fromMs + span.spanMs - 1 };
}

function revisionSpan(store: StateSource, revision: number): TimeSpan | undefined {
  return revisionRuns(store, { first: revision, last: revision })[0]?.span;
}

/** Maximum number of changes that one call examines while searching a revision for a key in the requested range. */
const changesMax = 1000;

/** Returns the timestamp and author of a revision, provided that the revision changed a key in the requested range. */
export function lookUpTimestamp(
  store: StateSource,
  readable: ReadableRevisions,
  request: TimestampRequest,
): TimestampResult {
  const { revision, position } = request;
  const { revisions, timestamps } = store.tables;
  if (revision < 1 || revision > readable.revision) return { kind: "none" };
  const interval = toKeyInterval(request);
  const rows = revisions.run(revisionId(revision, position), revisionId(revision + 1, 0), changesMax);
  const isChanged = rows.some(({ kv }) => {
    const key = decodeKey(kv);
    return (
      contains(interval, key) &&
      (revision >= readable.compactRevision || survivedCompaction(store, readable, key, revision))
    );
  });
  if (!isChanged)
    return rows.length < changesMax ? { kind: "none" } : { kind: "more", position: position + changesMax };
  const { seconds, isDoubtful, user, lease } = timestamps.of(revision) ?? unknownTimestamp;
  // Ignore the milliseconds of a compacted revision. Members delete those rows at different times, so their responses would differ.
  const span = revision < readable.compactRevision ? undefined : revisionSpan(store, revision);
  // If the leader did not trust its clock, `seconds` is 0 and only the span holds the clock reading.
  const reportedSeconds = seconds === 0 && span !== undefined ? Math.floor(span.startMs / 1000) : seconds;
  const milliseconds = withinSecond(reportedSeconds, span).fromMs;
  return { kind: "found", timestamp: { seconds: reportedSeconds, milliseconds, isDoubtful, user, lease } };
}

const unknownTimestamp: RevisionTimestamp = { seconds: 0, isDoubtful: true, user: "", lease: 0n };

/** Whether the value that `key` got at the compacted `revision` was still current at the compact revision. */
function survivedCompaction(
  store: StateSource,
  readable: ReadableRevisions,
  key: Uint8Array,
  revision: number,
): boolean {
  const request = RangeRequest.fromPartial({ key, revision: BigInt(readable.compactRevision) });
  return range(store, readable, request).kvs[0]?.modRevision === BigInt(revision);
}

/** Consecutive revisions with the same span. */
interface RevisionRun {
  readonly first: number;
  readonly last: number;
  readonly span: TimeSpan | undefined;
}

/** Maximum number of rows that one lookup reads. A lookup covers one second, which has far fewer time marks than this limit. */
const runsMax = 1000;

/** Splits the revisions from `first` to `last` into runs of revisions that have the same span. */
function revisionRuns(
  { tables: { spans } }: StateSource,
  { first, last }: Omit<RevisionRun, "span">,
): readonly RevisionRun[] {
  const later = first === last ? [] : spans.after(first, runsMax);
  const until = Math.min(later[runsMax - 1]?.first ?? last, last);
  const rows = [{ first, span: spans.of(first)?.span ?? 0 }, ...later].filter((row) => row.first <= until);
  if (until < last) rows.push({ first: Math.max(first, until + 1), span: 0 });
  return rows.map((row, at) => ({
    first: row.first,
    last: (rows[at + 1]?.first ?? last + 1) - 1,
    span: unpackSpan(row.span),
  }));
}
