/** The interface between the schedule of `snapshot agent` and the place that holds its snapshots. */
import type { EventFields } from "../../output/results.js";
import type { Retention } from "../snapshot-retention.js";
import type { TakenSnapshot } from "./take-snapshot.js";

export interface Destination {
  readonly kind: "directory" | "store";
  /** Returns the times of the snapshots in Unix ms, newest first. */
  timesMs(signal: AbortSignal): Promise<readonly number[]>;
  /** Takes, verifies and stores a snapshot. */
  save(signal: AbortSignal): Promise<SavedSnapshot>;
  close?(): void;
}

export interface SavedSnapshot extends TakenSnapshot {
  /** The name of the file or object, for events. */
  readonly file: string;
  /** The path or URL, for the after-save command. */
  readonly location: string;
  /** Additional fields of the event that reports the snapshot. */
  readonly details?: EventFields;
  readonly warnings: readonly AgentWarning[];
  exists(signal: AbortSignal): Promise<boolean>;
  /** Applies retention to the destination, and yields any warnings, and each snapshot after it was removed. */
  removeExpired(retention: Retention, signal: AbortSignal): AsyncIterable<RemovedSnapshot | AgentWarning>;
}

export interface RemovedSnapshot {
  readonly name: string;
  readonly reason: "count" | "age" | "unfinished" | "damaged" | "archived";
}

export interface AgentWarning {
  readonly message: string;
  readonly fields: EventFields;
}

const hints = {
  "snapshots protected":
    "the cluster may have lost data: its revision fell or its ID changed after these snapshots; delete them when you no longer need them",
  "snapshots archived":
    "these snapshots cannot be restored until you retrieve them; exclude the folder from the bucket's archive rules",
  "other clusters found":
    "these folders hold the snapshots of other cluster IDs; if this cluster replaces one, delete its folder when you no longer need it",
} as const;
const filesShownMax = 100;

/** Returns a warning that names the files, unless there are none. */
export function warnAbout(
  message: keyof typeof hints,
  folder: string,
  files: readonly string[],
): readonly AgentWarning[] {
  const shown = files.toSorted().slice(0, filesShownMax).join(" ");
  return files.length === 0
    ? []
    : [{ message, fields: { hint: hints[message], folder, count: files.length, files: shown } }];
}
