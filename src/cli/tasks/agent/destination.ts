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
  exists(signal: AbortSignal): Promise<boolean>;
  /** Applies retention to the destination, and yields each snapshot after it was removed. */
  removeExpired(retention: Retention, signal: AbortSignal): AsyncIterable<RemovedSnapshot>;
}

export interface RemovedSnapshot {
  readonly name: string;
  readonly reason: "count" | "age" | "unfinished" | "damaged";
}
