/** Brings the copy of a defragmentation up to date, by replaying the log entries that the member has applied since the copy began. */
import { Code, status, WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { RaftCore } from "../raft/core.js";
import type { Entry } from "../raft/types.js";
import type { RetainedLog } from "../replica/retained-log.js";
import type { RunnerCallbacks } from "../replica/runner-callbacks.js";
import type { ExportFailed } from "../sqlite/storage-errors.js";
import type { CopyPace } from "../state/types.js";
import type { StateRunner } from "../workers/runner-interfaces.js";

export interface CatchUpOptions {
  readonly core: Pick<RaftCore, "appliedIndex" | "firstIndex" | "entries">;
  readonly state: Pick<StateRunner, "applyToCopy" | "syncCopy">;
  readonly retainedLog: Pick<RetainedLog, "neededAfter" | "read">;
  readonly clock: Pick<Clock, "after" | "monotonicMs">;
  readonly callbacks: RunnerCallbacks;
  /** Pauses the applying of entries. Once no apply is in flight, resolves to a function that resumes applying. */
  readonly pauseApplying: () => Promise<() => void>;
}

/** A pause in the member's applying of entries. */
export interface Pause {
  readonly startedMs: number;
  readonly resume: () => void;
}

/**
 * The catch-up moves to the next stage whenever it gains too slowly on the member, and never moves back. Each stage costs the member's
 * writes more latency. While `limiting`, the member is paused repeatedly, so that the copy can outrun a saturating load.
 */
type Stage = "throttled" | "unthrottled" | "limiting";

/** The final pause begins when at most this many entries are missing from the copy, or when the gap stops shrinking. */
const missingEntriesMax = 50;
/** Time limit for a pause. No step of the final pause begins after it, and the member resumes if the copy is still behind. */
const pauseMsMax = 40;
/** While `limiting`, the limit for the final pause doubles after each failed attempt, up to this value. */
const longPauseMsMax = 1000;
/** While `limiting`, the member applies entries for this long between two pauses. */
const betweenPausesMs = 20;
/** The member can rebuild the recent changes of this many entries in a few milliseconds when it switches to the copy. */
const unmergedEntriesMax = 1000;

const mebibyte = 1024 * 1024;

/** Limits for one step on the copy. They are smaller in the final pause, so that its time limit is checked more often. */
const runningStep = { entriesMax: 1000, bytesMax: 4 * mebibyte } as const;
const pausedStep = { entriesMax: 100, bytesMax: mebibyte } as const;

export class CopyCatchUp {
  private readonly options: CatchUpOptions;
  private readonly file: string;
  /** The copy's applied index. */
  private last: number;
  private stage: Stage = "throttled";

  constructor(options: CatchUpOptions, file: string, appliedIndex: number) {
    this.options = options;
    this.file = file;
    this.last = appliedIndex;
  }

  /** Resolves, with applying paused, once the copy is complete and durable. */
  async run(): Promise<Pause> {
    for (let limitMs = pauseMsMax; ; this.speedUp()) {
      await this.mergeAndSync();
      await this.narrowGap();
      const paused = await this.finishInPause(limitMs);
      if (paused !== undefined) return paused;
      if (this.stage === "limiting") limitMs = Math.min(2 * limitMs, longPauseMsMax);
    }
  }

  private get gap(): number {
    return this.options.core.appliedIndex - this.last;
  }

  /** The pace while the member is applying entries. */
  private get pace(): CopyPace {
    return this.stage === "throttled" ? "throttled" : "unthrottled";
  }

  private speedUp(): void {
    this.stage = this.stage === "throttled" ? "unthrottled" : "limiting";
  }

  /**
   * Catches up, merges the copy's key index and syncs the copy, so that little work is left for the final pause. Repeats that as long as
   * many entries arrive in the meantime, and each unthrottled round at least halves their number.
   */
  private async mergeAndSync(): Promise<void> {
    for (let missing = Infinity; ; missing = this.gap) {
      await this.narrowGap();
      await this.sync(this.pace);
      if (this.gap <= unmergedEntriesMax) return;
      if (this.gap <= missing / 2) continue;
      if (this.stage !== "throttled") return;
      this.speedUp();
    }
  }

  /** Applies the missing entries to the copy repeatedly, as long as the gap is large and shrinking. */
  private async narrowGap(): Promise<void> {
    for (let missing = Infinity; this.gap > missingEntriesMax && this.gap < missing; ) {
      missing = this.gap;
      if (this.stage === "limiting") {
        await this.limitMemberDuring(this.round());
      } else if (!(await this.round())) {
        this.speedUp();
        missing = Infinity;
      }
    }
  }

  /** Applies the entries that are missing now. Gives up and returns false if a later stage is needed to be twice as fast as the member. */
  private async round(): Promise<boolean> {
    const { core } = this.options;
    const [from, end] = [this.last, core.appliedIndex];
    while (this.last < end) {
      const entryBytes = await this.step(this.pace);
      // A short burst of writes, or a short stall of the copy, is no reason to speed up.
      const stepEntries = Math.min(runningStep.entriesMax, runningStep.bytesMax / entryBytes);
      const toleratedEntries = Math.max((end - from) / 10, stepEntries);
      const isTooSlow = core.appliedIndex - end > (this.last - from) / 2 + toleratedEntries;
      if (isTooSlow && this.stage !== "limiting") return false;
    }
    return true;
  }

  /** Pauses the member repeatedly until `work` has settled. */
  private async limitMemberDuring(work: Promise<unknown>): Promise<void> {
    const { clock, pauseApplying } = this.options;
    const progress = { isSettled: false };
    void Promise.allSettled([work]).then(() => (progress.isSettled = true));
    while (!progress.isSettled) {
      const resumeMember = await pauseApplying();
      await pause(clock, pauseMsMax);
      resumeMember();
      await pause(clock, betweenPausesMs);
    }
    await work;
  }

  /** Pauses the member and completes the copy. If that takes too long, resumes the member and returns undefined. */
  private async finishInPause(limitMs: number): Promise<Pause | undefined> {
    const { clock, pauseApplying, callbacks } = this.options;
    const startedMs = clock.monotonicMs();
    const resume = await pauseApplying();
    try {
      while (this.gap > 0 && clock.monotonicMs() - startedMs < limitMs) await this.step("paused");
      // Sync the copy before the switch. The log may already have discarded some of the copy's entries, so they could not be replayed
      // after a crash.
      if (this.gap === 0) await this.sync("paused");
      if (callbacks.closed) throw new WireError(status.Stopped);
    } catch (error) {
      resume();
      throw error;
    }
    if (this.gap === 0) return { startedMs, resume };
    resume();
    return undefined;
  }

  /** Applies one batch to the copy, and returns the average size of its entries. */
  private async step(pace: CopyPace): Promise<number> {
    const { state, retainedLog, callbacks } = this.options;
    const entries = await this.nextEntries(pace);
    const failure = await callbacks.wait<ExportFailed | undefined>((done) =>
      state.applyToCopy({ file: this.file, entries, pace }, done),
    );
    if (failure !== undefined) throw copyFailed(failure);
    this.last += entries.length;
    retainedLog.neededAfter = this.last;
    return entries.reduce((sum, { data }) => sum + data.length, 0) / entries.length;
  }

  /** Prefers the entries in memory, because a read from disk waits for the log's fsync, which would lengthen a pause. */
  private async nextEntries(pace: CopyPace): Promise<readonly Entry[]> {
    const { core, retainedLog, callbacks } = this.options;
    const { entriesMax, bytesMax } = pace === "paused" ? pausedStep : runningStep;
    const range = { from: this.last + 1, to: Math.min(core.appliedIndex, this.last + entriesMax) };
    if (range.from >= core.firstIndex) return core.entries(range, bytesMax);
    const entries = await callbacks.wait<readonly Entry[] | undefined>((done) =>
      retainedLog.read({ ...range, bytesMax }, done),
    );
    if (entries === undefined) throw new WireError(tooManyWritesStatus);
    return entries;
  }

  private async sync(pace: CopyPace): Promise<void> {
    const { state, callbacks } = this.options;
    const failure = await callbacks.wait<ExportFailed | undefined>((done) => state.syncCopy(pace, done));
    if (failure !== undefined) throw copyFailed(failure);
  }
}

const tooManyWritesStatus = {
  code: Code.UNAVAILABLE,
  message:
    "too many writes during defragmentation: the Raft log no longer has the entries that the new file needs; " +
    "retry under a lower write load",
} as const;

export function copyFailed({ message }: ExportFailed): WireError {
  const failure = `defragmentation failed, and the member keeps its current state file: ${message}`;
  return new WireError({ code: Code.UNAVAILABLE, message: failure });
}
