/** Builds the next segment from the member's log, and reads the time marks that identify a stored one. */
import { encodeEntries, type SegmentDraft } from "../../backup/format/segment.js";
import { yieldToEventLoop } from "../../base/async/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Entry } from "../raft/types.js";
import type { BackupAccess } from "../replica/backup-access.js";
import type { CommittedState } from "../state/backup-types.js";
import { decodeCommand } from "../state/command-codec.js";
import { unpackSpan } from "../state/time/timestamp-milliseconds.js";
import { secondsMin } from "../state/time/timestamp-recorder.js";

export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

export interface SegmentRequest {
  readonly log: Pick<BackupAccess, "read">;
  readonly clock: Clock;
  /** The last entry that is already stored. */
  readonly after: LogPosition;
  /** The segment ends here, unless it would be too large. It then has no checkpoint. */
  readonly state: CommittedState;
  /** Entries of later terms are left to their own leader. */
  readonly termMax: number;
}

/** The size at which a segment is cut, before compression. */
const segmentBytes = 8 * 1024 * 1024;
/** The work of one event-loop iteration: about a millisecond. */
const slice = { entriesMax: 4096, bytesMax: 1024 * 1024 } as const;

/** Resolves to `lost` if the log no longer has the entries, and to undefined if there are none to ship. */
export async function draftSegment(request: SegmentRequest): Promise<SegmentDraft | "lost" | undefined> {
  const { log, clock, after, state, termMax } = request;
  const encoded: Uint8Array[] = [];
  const marks: Marks = { fromMs: 0, toMs: 0, lastMs: undefined };
  let last = after;
  for (let bytes = 0; last.index < state.index && bytes < segmentBytes; ) {
    if (bytes > 0) await yieldToEventLoop(clock);
    const to = Math.min(state.index, last.index + slice.entriesMax);
    const read = await log.read({ from: last.index + 1, to, bytesMax: slice.bytesMax });
    if (read === undefined) return "lost";
    const entries = read.filter(({ term }) => term <= termMax);
    if (entries.length === 0) break;
    addMarks(marks, entries);
    const chunk = encodeEntries(entries);
    encoded.push(chunk);
    bytes += chunk.length;
    last = entries.at(-1) ?? last;
  }
  if (last === after) return undefined;
  const checkpoint = last.index === state.index ? { revision: state.revision, hash: state.hash } : undefined;
  const range = { first: after.index + 1, last: last.index, previousTerm: after.term, term: last.term };
  return { ...range, fromMs: marks.fromMs, toMs: marks.toMs, encoded, checkpoint };
}

interface Marks {
  /** As in a segment's name. */
  fromMs: number;
  toMs: number;
  /** The time of the last mark: 0 if it has no plausible time, and undefined if there is no mark. */
  lastMs: number | undefined;
}

interface MarkSource {
  readonly log: Pick<BackupAccess, "read" | "firstIndex">;
  readonly clock: Clock;
}

/** Reads the marks in the part of a range that the log still has. Resolves to undefined if entries are discarded meanwhile. */
export async function readMarks(
  { log, clock }: MarkSource,
  { first, last }: { readonly first: number; readonly last: number },
): Promise<(Marks & { readonly isWhole: boolean }) | undefined> {
  const marks = { fromMs: 0, toMs: 0, lastMs: undefined, isWhole: first >= log.firstIndex };
  for (let from = Math.max(first, log.firstIndex); from <= last; ) {
    const entries = await log.read({ from, to: Math.min(last, from + slice.entriesMax), bytesMax: slice.bytesMax });
    if (entries === undefined) return undefined;
    addMarks(marks, entries);
    from += entries.length;
    if (from <= last) await yieldToEventLoop(clock);
  }
  return marks;
}

/** Resolves to the time of the last mark up to an index, or to 0 if it is unknown. One mark covers at most 20 ms of writes. */
export async function lastMarkMs(source: MarkSource, index: number): Promise<number> {
  return (await readMarks(source, { first: index - slice.entriesMax, last: index }))?.lastMs ?? 0;
}

function addMarks(marks: Marks, entries: readonly Entry[]): void {
  for (const entry of entries) {
    const timeMs = markedTimeMs(entry);
    marks.lastMs = timeMs ?? marks.lastMs;
    if (timeMs === undefined || timeMs === 0) continue;
    marks.fromMs = Math.min(marks.fromMs || timeMs, timeMs);
    marks.toMs = Math.max(marks.toMs, timeMs);
  }
}

/** A time mark is this small. Other entries are rarely smaller. */
const markBytesMax = 64;
/** A mark ends with its field's tag, a length, and up to six bytes for the seconds. */
const markTag = { fromEnd: 9, byte: 0xd2 } as const;

/** Returns the leader's clock if the entry is a time mark, or 0 if that time is not plausible. Avoids decoding other commands. */
function markedTimeMs({ kind, data }: Entry): number | undefined {
  if (kind !== "command" || data.length > markBytesMax || !data.includes(markTag.byte, -markTag.fromEnd))
    return undefined;
  const { body, span = 0 } = decodeCommand(data);
  if (body.$case !== "timeMark") return undefined;
  return body.value.seconds < secondsMin ? 0 : (unpackSpan(span)?.startMs ?? Number(body.value.seconds) * 1000);
}
