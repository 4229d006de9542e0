/** Decides when a chain gets another snapshot. Snapshots bound the time of a restore, and let retention delete old segments. */
import type { Segment, Snapshot } from "../../backup/format/names.js";
import type { Clock } from "../../runtime/clock.js";
import type { BackupConfig } from "../config/config.js";

/** A snapshot is also due when the segments after it are this large, and larger than the snapshot itself. */
const segmentBytesMin = 256 * 1024 * 1024;
/** Or when they hold this many entries, which take a few minutes to replay. */
const entriesMax = 5_000_000;
/** Or when the clock was corrected to this long before a time in the chain. That chain cannot restore the times that follow. */
const correctionMsMin = 60_000;

type Newest = Pick<Snapshot, "name" | "manifestName" | "index" | "timeMs" | "sizeBytes">;

export class SnapshotSchedule {
  isDue = false;
  newest: Newest | undefined;
  readonly #config: BackupConfig;
  readonly #clock: Clock;
  #dueAtMs = 0;
  #segmentBytes = 0;
  #latestMs = 0;

  constructor(config: BackupConfig, clock: Clock) {
    this.#config = config;
    this.#clock = clock;
  }

  /** Records the newest snapshot, and the size and latest time of the segments that follow it. */
  restart(newest: Newest, segmentBytes: number, latestMs = 0): void {
    const ageMs = Math.max(this.#clock.wallMs() - newest.timeMs, 0);
    this.newest = newest;
    this.isDue = false;
    this.#latestMs = Math.max(newest.timeMs, latestMs);
    this.#dueAtMs = this.#clock.monotonicMs() + this.#config.snapshotIntervalMs - ageMs;
    this.#segmentBytes = segmentBytes;
  }

  /** A snapshot becomes due only when a segment is stored, so that an idle cluster uploads nothing. */
  segmentStored({ last, sizeBytes, toMs }: Pick<Segment, "last" | "sizeBytes" | "toMs">, stateTimeMs: number): void {
    const { newest } = this;
    if (newest === undefined || last <= newest.index) return;
    this.#segmentBytes += sizeBytes;
    this.#latestMs = Math.max(this.#latestMs, toMs);
    // A new snapshot would get this time, so a correction causes only one.
    const timeMs = Math.max(this.#clock.wallMs(), stateTimeMs);
    this.isDue ||=
      (toMs !== 0 && timeMs < this.#latestMs - correctionMsMin) ||
      this.#clock.monotonicMs() >= this.#dueAtMs ||
      this.#segmentBytes >= Math.max(segmentBytesMin, newest.sizeBytes) ||
      last - newest.index >= entriesMax;
  }
}
