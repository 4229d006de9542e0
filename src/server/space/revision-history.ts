/** Stores the revision samples of periodic auto-compaction in the data directory. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { writeAtomically } from "../../base/files/atomic-write.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RevisionSample } from "./policy/compaction.js";

type Clocks = Pick<Clock, "monotonicMs" | "wallMs">;

/**
 * Persists revision samples across restarts. Otherwise a member that restarts more than once per retention period would never compact.
 * Samples are stored with wall-clock times, because the monotonic clock starts over with each process.
 */
export interface RevisionHistory {
  /**
   * Returns the samples, oldest first, converted to this process's monotonic clock. Omits samples whose time is in the future or whose
   * revision is above `newest`.
   */
  read(clock: Clocks, newest: number): readonly RevisionSample[];
  /** Writes in the background. Losing the samples only delays compaction. */
  write(clock: Clocks, samples: readonly RevisionSample[]): void;
}

const fileName = "revision-history.json";
/** Maximum number of samples to store. A retention period can be years long, so longer lists are thinned out evenly. */
const samplesMax = 1000;

/** Stores the samples in a small JSON file in the data directory. */
export class RevisionHistoryFile implements RevisionHistory {
  private readonly path: string;
  private readonly logger: Pick<Logger, "warn">;
  private writing: Promise<void> = Promise.resolve();

  constructor(dir: string, logger: Pick<Logger, "warn">) {
    this.path = join(dir, fileName);
    this.logger = logger;
  }

  read(clock: Clocks, newest: number): readonly RevisionSample[] {
    const elapsedMs = clock.monotonicMs() - clock.wallMs();
    const nowMs = clock.wallMs();
    const known = this.load().filter(([wallMs, revision]) => wallMs <= nowMs && revision <= newest);
    return known.map(([wallMs, revision]) => ({ atMs: wallMs + elapsedMs, revision }));
  }

  write(clock: Clocks, samples: readonly RevisionSample[]): void {
    const sinceMs = clock.wallMs() - clock.monotonicMs();
    const step = Math.ceil(samples.length / samplesMax);
    const thinned = samples.filter((_, at) => at % step === 0 || at === samples.length - 1);
    const text = JSON.stringify(thinned.map(({ atMs, revision }) => [Math.round(atMs + sinceMs), revision]));
    this.writing = this.writing.then(() => this.save(text));
  }

  /** Resolves when all pending writes have finished. */
  settled(): Promise<void> {
    return this.writing;
  }

  private load(): readonly (readonly [wallMs: number, revision: number])[] {
    try {
      const found = JSON.parse(readFileSync(this.path, "utf8")) as unknown;
      return Array.isArray(found) ? found.filter(isSample) : [];
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
        this.logger.warn(
          "failed to read the revision history for auto-compaction; the next compaction waits a full retention period",
          {
            error,
          },
        );
      }
      return [];
    }
  }

  private async save(text: string): Promise<void> {
    try {
      await writeAtomically(this.path, ".tmp", ({ write }) => write(text));
    } catch (error) {
      this.logger.warn("failed to write the revision history for auto-compaction", { error });
    }
  }
}

function isSample(value: unknown): value is readonly [number, number] {
  return Array.isArray(value) && value.length === 2 && value.every((part) => Number.isSafeInteger(part));
}
