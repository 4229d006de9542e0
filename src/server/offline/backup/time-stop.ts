/**
 * Finds the log entry at which a restore to a time stops. The result is the revision that the cluster itself reports for that time.
 *
 * A time mark dates the entries that follow it, up to the next mark or the next leader's first entry. The entries between that first entry
 * and the leader's first mark get the time of that mark, and the entries after a mark with an unusable time get none. The restore therefore
 * ends with the entries of the last mark that is not too late. See state/time/timestamp-recorder.ts.
 */
import { clockDriftMsMax } from "../../../backup/format/chains.js";
import { isAgentTimeline, type Segment } from "../../../backup/format/names.js";
import { ambiguousTime, type Plan, type Target } from "../../../backup/format/plan.js";
import type { LogEntry } from "../../../backup/format/segment.js";
import { firstStateFile } from "../../sqlite/data-directory-files.js";
import { decodeCommand } from "../../state/command-codec.js";
import { openStateReader } from "../../state/file/open-reader.js";
import { unpackSpan } from "../../state/time/timestamp-milliseconds.js";
import { secondsMin } from "../../state/time/timestamp-recorder.js";
import type { SegmentReader } from "./segment-reader.js";
import type { BackupRequest } from "./types.js";

type TimeTarget = Extract<Target, { kind: "time" }>;

export interface TimeStop {
  /** The last entry to apply. */
  readonly index: number;
  /** Whether writes without a time follow `index`. They may have been made before the target. */
  readonly omitsUndatedWrites: boolean;
  /** Whether the snapshot may hold writes from after the target. Its own time can come from a clock that was set back. */
  readonly doubtsSnapshot?: boolean;
}

/** An entry that matters for the search. `undated` is a mark with an unusable time. */
type TimeEvent =
  | { readonly index: number; readonly kind: "mark"; readonly timeMs: number }
  | { readonly index: number; readonly kind: "leader" | "undated" | "write" };

/**
 * Reads the plan's segments backwards, usually only the last one or two. If no mark is early enough, the result depends on the snapshot.
 * This function therefore returns a function of `LoadedSnapshot.hasTime`, so that it can fail before the snapshot is downloaded.
 */
export async function findTimeStop(
  plan: Plan,
  target: TimeTarget,
  reader: SegmentReader,
): Promise<(snapshotHasTime: boolean) => TimeStop> {
  const { snapshot, segments } = plan;
  const search = new BackwardSearch(segments.at(-1)?.last ?? snapshot.index);
  for (let at = segments.length - 1; at >= 0; at--) {
    const { entries } = await reader.peek(segments[at] as Segment);
    const afterIndex = segments[at - 1]?.last ?? snapshot.index;
    const events = entries.flatMap((entry) => (entry.index > afterIndex ? (toEvent(entry) ?? []) : []));
    const late = events.findIndex((event) => event.kind === "mark" && event.timeMs > target.toMs);
    if (late >= 0) {
      assertClockStayed(events.slice(late), plan, target);
      if (wasClockAhead(events.slice(late), plan)) search.suspectLaterWrites();
    }
    for (const event of (late < 0 ? events : events.slice(0, late + 1)).toReversed()) {
      if (event.kind === "mark" && event.timeMs <= target.toMs) return () => search.result();
      search.add(event);
    }
  }
  return (snapshotHasTime) => {
    if (!snapshotHasTime) search.add({ index: snapshot.index + 1, kind: "leader" });
    return { ...search.result(), doubtsSnapshot: !snapshotHasTime && snapshot.kind === "periodic" };
  };
}

/** Returns the last revision of the restored state that was certainly written before the target time, if the state has a timestamp for it. */
export function readLastCertain(dir: string, { target, timeline }: BackupRequest): number | undefined {
  // In an agent's timeline, a time only selects a snapshot.
  if (target.kind !== "time" || isAgentTimeline(timeline)) return undefined;
  const { fromMs, toMs } = target;
  const state = openStateReader({ dir, file: firstStateFile });
  try {
    const found = state.reader.revisionAt(Math.floor(fromMs / 1000), fromMs === toMs ? fromMs % 1000 : undefined);
    return found.revision === 0 ? undefined : found.orderedRevision;
  } finally {
    state.close();
  }
}

/** Takes the events after the last mark that is not too late, newest first. */
class BackwardSearch {
  #index: number;
  #omitsUndatedWrites = false;
  /** Whether there are writes before `#index`. */
  #hasWrites = false;
  #endsAtMark = false;

  constructor(lastIndex: number) {
    this.#index = lastIndex;
  }

  add({ index, kind }: TimeEvent): void {
    if (kind === "write") {
      this.#hasWrites = true;
      return;
    }
    if (this.#hasWrites && !(kind === "leader" && this.#endsAtMark)) this.#omitsUndatedWrites = true;
    this.#index = index - 1;
    this.#hasWrites = false;
    this.#endsAtMark = kind === "mark";
  }

  suspectLaterWrites(): void {
    this.#omitsUndatedWrites = true;
  }

  result(): TimeStop {
    return { index: this.#index, omitsUndatedWrites: this.#omitsUndatedWrites };
  }
}

function assertClockStayed(later: readonly TimeEvent[], { snapshot, segments }: Plan, target: TimeTarget): void {
  if (!later.some((event) => event.kind === "mark" && event.timeMs < target.toMs - clockDriftMsMax)) return;
  throw ambiguousTime(target, (segments.slice(0, -1).findLast(({ revision }) => revision !== 0) ?? snapshot).revision);
}

/** Whether the clock was later set back to before the first of these marks. Its writes may then have been made before the target. */
function wasClockAhead(later: readonly TimeEvent[], { laterFromMs }: Plan): boolean {
  const [firstMs = 0, ...rest] = later.flatMap((event) => (event.kind === "mark" ? event.timeMs : []));
  return [...rest, laterFromMs].some((timeMs) => timeMs < firstMs - clockDriftMsMax);
}

const writes: ReadonlySet<string> = new Set(["put", "deleteRange", "txn", "leaseRevoke"]);

function toEvent({ index, kind, data }: LogEntry): TimeEvent | undefined {
  if (kind !== "command") return kind === "noop" ? { index, kind: "leader" } : undefined;
  try {
    const { body, span = 0 } = decodeCommand(data);
    if (body.$case !== "timeMark") return writes.has(body.$case) ? { index, kind: "write" } : undefined;
    if (body.value.seconds < secondsMin) return { index, kind: "undated" };
    return { index, kind: "mark", timeMs: unpackSpan(span)?.startMs ?? Number(body.value.seconds) * 1000 };
  } catch {
    return undefined; // the replay reports the entry, if the restore needs it
  }
}
