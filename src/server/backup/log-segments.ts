/** Builds the next segment from the member's log. */
import { encodeEntries, type SegmentDraft } from "../../backup/format/segment.js";
import { yieldToEventLoop } from "../../base/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Entry } from "../raft/types.js";
import type { BackupAccess } from "../replica/backup-access.js";
import type { CommittedState } from "../state/backup-types.js";
import { decodeCommand } from "../state/command-codec.js";
import { unpackSpan } from "../state/timestamp-milliseconds.js";
import { secondsMin } from "../state/timestamp-recorder.js";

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
  const times = { fromMs: 0, toMs: 0 };
  let last = after;
  for (let bytes = 0; last.index < state.index && bytes < segmentBytes; ) {
    if (bytes > 0) await yieldToEventLoop(clock);
    const to = Math.min(state.index, last.index + slice.entriesMax);
    const read = await log.read({ from: last.index + 1, to, bytesMax: slice.bytesMax });
    if (read === undefined) return "lost";
    const entries = read.filter(({ term }) => term <= termMax);
    if (entries.length === 0) break;
    for (const entry of entries) {
      const timeMs = markedTimeMs(entry);
      if (timeMs === undefined) continue;
      times.fromMs = Math.min(times.fromMs || timeMs, timeMs);
      times.toMs = Math.max(times.toMs, timeMs);
    }
    const chunk = encodeEntries(entries);
    encoded.push(chunk);
    bytes += chunk.length;
    last = entries.at(-1) ?? last;
  }
  if (last === after) return undefined;
  const checkpoint = last.index === state.index ? { revision: state.revision, hash: state.hash } : undefined;
  const range = { first: after.index + 1, last: last.index, previousTerm: after.term, term: last.term };
  return { ...range, ...times, encoded, checkpoint };
}

/** A time mark is this small. Other entries are rarely smaller. */
const markBytesMax = 64;
/** A mark with a plausible time ends with its field's tag, a length, and six bytes for the seconds. */
const markTag = { fromEnd: 9, byte: 0xd2 } as const;

/** Returns the leader's clock, if the entry is a time mark with a plausible time. Avoids decoding other commands. */
function markedTimeMs({ kind, data }: Entry): number | undefined {
  if (kind !== "command" || data.length > markBytesMax || data[data.length - markTag.fromEnd] !== markTag.byte)
    return undefined;
  const { body, span = 0 } = decodeCommand(data);
  if (body.$case !== "timeMark" || body.value.seconds < secondsMin) return undefined;
  return unpackSpan(span)?.startMs ?? Number(body.value.seconds) * 1000;
}
