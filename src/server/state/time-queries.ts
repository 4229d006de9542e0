/** Looks up the revision at a time, and the timestamp and author of a revision. */
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { type HistoryGap, historyGaps } from "./history-gaps.js";
import { keyOf } from "./key-value.js";
import { revisionRuns, type TimeSpan } from "./milliseconds.js";
import type { Moment } from "./moments.js";
import { contains, intervalOf, type ReadPoint, range } from "./range.js";
import { revisionId } from "./revisions.js";
import type { StateSource } from "./store.js";
import type { MomentAnswer, MomentRequest } from "./types.js";

/** One millisecond, or without `milliseconds` a whole second. */
export interface AskedTime {
  /** Since 1970. */
  readonly seconds: number;
  readonly milliseconds?: number | undefined;
}

/** The newest revision at a time. */
export interface RevisionThen {
  /** 0 if it is not known, or compacted. */
  readonly revision: number;
  /** The newest revision that was surely written before the time. Those after it, up to `revision`, may be later than the time. */
  readonly orderedRevision: number;
  /** There may have been further revisions, which have no reliable timestamp. */
  readonly isDoubtful: boolean;
  /** The first time with a readable revision; 0 if there is none. */
  readonly earliestSeconds: number;
  readonly earliestMilliseconds: number;
  /** The period without history that the time falls into. */
  readonly gap: HistoryGap | undefined;
}

export function revisionAt(
  store: StateSource,
  { revision, compactRevision }: ReadPoint,
  time: AskedTime,
): RevisionThen {
  const { moments, meta } = store.tables;
  // What compaction has left is the state at its revision, which is that of its time.
  const oldest = moments.of(compactRevision);
  const first = oldest === undefined || oldest.isDoubtful ? moments.sureFrom(compactRevision) : oldest;
  const earliestSeconds = first?.seconds ?? 0;
  const firstSpan = first && spanOf(store, Math.max(first.first, compactRevision));
  const found = first === undefined ? notFound : search(store, { revision, compactRevision, earliestSeconds }, time);
  const firstMs = time.seconds * 1000 + (time.milliseconds ?? 0);
  const lastMs = time.seconds * 1000 + (time.milliseconds ?? 999);
  const gap = historyGaps(meta).find(({ fromMs, untilMs = Infinity }) => fromMs < lastMs && firstMs < untilMs);
  return { ...found, earliestSeconds, earliestMilliseconds: withinSecond(earliestSeconds, firstSpan).fromMs, gap };
}

type Found = Pick<RevisionThen, "revision" | "orderedRevision" | "isDoubtful">;

const notFound: Found = { revision: 0, orderedRevision: 0, isDoubtful: false };

function search(
  store: StateSource,
  point: ReadPoint & { readonly earliestSeconds: number },
  { seconds, milliseconds }: AskedTime,
): Found {
  const { moments } = store.tables;
  const then = moments.until(seconds);
  if (then === undefined || seconds < point.earliestSeconds) return notFound;
  const [next] = moments.after(then.first, 1);
  const last = next === undefined ? point.revision : next.first - 1;
  const isDoubtful = next?.isDoubtful === true;
  if (then.seconds < seconds) return { revision: last, orderedRevision: last, isDoubtful };
  const first = Math.max(moments.next(seconds - 1)?.first ?? then.first, point.compactRevision);
  if (milliseconds === undefined) return { revision: last, orderedRevision: first - 1, isDoubtful };
  const runs = revisionRuns(store, { first, last }).map((run) => ({ ...run, ...withinSecond(seconds, run.span) }));
  const revision = runs.findLast(({ fromMs }) => fromMs <= milliseconds)?.last;
  if (revision === undefined) {
    const before = search(store, point, { seconds: seconds - 1 });
    return { ...before, orderedRevision: before.revision };
  }
  const unordered = runs.find(({ toMs }) => toMs >= milliseconds)?.first ?? last + 1;
  return { revision, orderedRevision: Math.min(unordered - 1, revision), isDoubtful: isDoubtful && revision === last };
}

/** The first and last millisecond in which revisions of a second may have been written. A span of another second is of no use. */
function withinSecond(seconds: number, span: TimeSpan | undefined): { readonly fromMs: number; readonly toMs: number } {
  if (span === undefined || Math.floor(span.startMs / 1000) !== seconds) return { fromMs: 0, toMs: 999 };
  const fromMs = span.startMs % 1000;
  return { fromMs, toMs: fromMs + span.spanMs - 1 };
}

function spanOf(store: StateSource, revision: number): TimeSpan | undefined {
  return revisionRuns(store, { first: revision, last: revision })[0]?.span;
}

/** Changes of a revision that are looked at in one go, in the search for one that the caller may know of. */
const changesMax = 1000;

/** When a revision was written and through whom, if it has changed a key of the range. */
export function momentOf(store: StateSource, point: ReadPoint, request: MomentRequest): MomentAnswer {
  const { revision, position } = request;
  const { revisions, moments } = store.tables;
  if (revision < 1 || revision > point.revision) return { kind: "none" };
  const interval = intervalOf(request);
  const rows = revisions.run(revisionId(revision, position), revisionId(revision + 1, 0), changesMax);
  const isChanged = rows.some(({ kv }) => {
    const key = keyOf(kv);
    return contains(interval, key) && (revision >= point.compactRevision || isLeft(store, point, key, revision));
  });
  if (!isChanged)
    return rows.length < changesMax ? { kind: "none" } : { kind: "more", position: position + changesMax };
  const { seconds, isDoubtful, user, lease } = moments.of(revision) ?? unknown;
  // Members are at different steps of deleting the spans of compacted revisions.
  const span = revision < point.compactRevision ? undefined : spanOf(store, revision);
  // The reading of a clock that the leader did not trust is only in the span.
  const shown = seconds === 0 && span !== undefined ? Math.floor(span.startMs / 1000) : seconds;
  const milliseconds = withinSecond(shown, span).fromMs;
  return { kind: "found", moment: { seconds: shown, milliseconds, isDoubtful, user, lease } };
}

const unknown: Moment = { seconds: 0, isDoubtful: true, user: "", lease: 0n };

/** Whether a compacted change is what the key had at the compact revision. */
function isLeft(store: StateSource, point: ReadPoint, key: Uint8Array, revision: number): boolean {
  const request = RangeRequest.fromPartial({ key, revision: BigInt(point.compactRevision) });
  return range(store, point, request).kvs[0]?.modRevision === BigInt(revision);
}
