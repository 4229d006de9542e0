/**
 * Online defragmentation: rewrites the state file without its free pages. It has three steps:
 * 1. Copy the state to a new file.
 * 2. Catch up the copy by replaying the log entries that the member applied in the meantime.
 * 3. Switch to the copy during a short pause.
 *
 * Applying is deterministic, so the new file has the same contents as the old file. A pointer in raft.db names the state file that is valid
 * after a crash. The defragmentation has no effect until that pointer is switched.
 */

import { join } from "node:path";
import { Code, status, WireError } from "../../../proto/status.js";
import { pause } from "../../base/cancellation.js";
import type { Mutex } from "../../base/mutex.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { Entry } from "../raft/types.js";
import { nextStateFile } from "../sqlite/data-directory-files.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import type { CopyPace } from "../state/types.js";
import type { LogRunner, StateRunner, StateSummary } from "../workers/runner-interfaces.js";
import { workBytes } from "./ballast.js";
import type { ReplicaObserver, ReplicaOptions } from "./options.js";
import type { RetainedLog } from "./retained-log.js";
import type { RunnerCallbacks } from "./runner-callbacks.js";
import type { SnapshotFiles } from "./types.js";

export interface DefragmentationOptions {
  readonly core: Pick<RaftCore, "appliedIndex" | "firstIndex" | "entries">;
  readonly state: Pick<StateRunner, "file" | "reader" | "exportTo" | "applyToCopy" | "syncCopy" | "leaveCopy" | "open">;
  readonly log: Pick<LogRunner, "switchStateFile">;
  readonly retainedLog: Pick<RetainedLog, "neededAfter" | "read">;
  readonly clock: Pick<Clock, "after" | "monotonicMs">;
  readonly logger: Logger;
  readonly dataDir: string;
  readonly files: Pick<SnapshotFiles, "remove">;
  readonly diskSpace?: ReplicaOptions["diskSpace"];
  /** Held for the whole defragmentation, so that no snapshot is installed in the meantime. */
  readonly lock: Mutex;
  readonly callbacks: RunnerCallbacks;
  /** Pauses the applying of entries. Once no apply is in flight, resolves to a function that resumes applying. */
  readonly pauseApplying: () => Promise<() => void>;
  readonly observer: Pick<ReplicaObserver, "defragmented"> | undefined;
}

/**
 * Catch-up has two phases. In the first phase, the member keeps applying new entries. That phase ends when at most this many entries are
 * missing from the copy, or when the gap stops shrinking.
 */
const missingEntriesMax = 50;
/**
 * Time limit for the second catch-up phase, in which the member pauses applying new entries, in ms. If the copy is still behind after this
 * time, the member resumes and the first phase starts again.
 */
const catchUpMsMax = 40;

/** The member can rebuild the recent changes of this many entries in a few milliseconds when it switches to the copy. */
const unmergedEntriesMax = 1000;

/** A replaced state file is freed in steps. The free space grows within this time for as long as that continues. */
const freeingMs = 500;

const mebibyte = 1024 * 1024;

/**
 * Limits for one transaction on the copy. The limits are smaller while applying is paused, so that `catchUpMsMax` is checked more often.
 */
const steps = {
  running: { entriesMax: 1000, bytesMax: 4 * mebibyte },
  paused: { entriesMax: 100, bytesMax: mebibyte },
} as const;

export class Defragmentation {
  private readonly options: DefragmentationOptions;
  /** True once a run has deleted a file, whose space may not be free yet. */
  private hasDeletedFile = false;

  constructor(options: DefragmentationOptions) {
    this.options = options;
  }

  get isRunning(): boolean {
    return this.options.retainedLog.neededAfter !== undefined;
  }

  /** Rejects with a WireError if there is no space for a second file or the member stops. The old file then stays in use. */
  async run(): Promise<void> {
    const { lock, core, logger, clock, observer, state, retainedLog } = this.options;
    const release = await lock.take();
    const startedMs = clock.monotonicMs();
    const before = state.reader.size().allocatedBytes;
    retainedLog.neededAfter = core.appliedIndex;
    try {
      await this.assertSpace();
      logger.info("starting to defragment", { "size-bytes": before });
      this.hasDeletedFile = true;
      const pausedMs = await this.rewrite(nextStateFile(state.file));
      const tookMs = clock.monotonicMs() - startedMs;
      observer?.defragmented(tookMs);
      logger.info("finished defragmenting", {
        "size-before-bytes": before,
        "size-after-bytes": state.reader.size().allocatedBytes,
        "took-ms": Math.round(tookMs),
        "paused-ms": Math.round(pausedMs),
      });
    } catch (error) {
      // The client may have timed out long ago.
      if (error instanceof WireError) logger.warn("failed to defragment", { error: error.message });
      throw error;
    } finally {
      retainedLog.neededAfter = undefined;
      release();
    }
  }

  /** Throws unless the disk has space for the copy. If the copy filled the disk, the member could not write its log and would stop. */
  private async assertSpace(previousFreeBytes = Number.NEGATIVE_INFINITY): Promise<void> {
    const { state, diskSpace, clock, callbacks } = this.options;
    const space = await diskSpace?.();
    if (callbacks.closed) throw new WireError(status.Stopped);
    if (space === undefined) return;
    const { inUseBytes } = state.reader.size();
    // Add a margin for writes that arrive during the copy. A small store gets a smaller margin, so that it can still be defragmented when
    // its bloated file has nearly filled the disk.
    const neededBytes = inUseBytes + Math.min(workBytes(space), inUseBytes + workBytes(space) / 8);
    if (space.freeBytes >= neededBytes) return;
    if (this.hasDeletedFile && space.freeBytes > previousFreeBytes + mebibyte) {
      await pause(clock, freeingMs);
      return this.assertSpace(space.freeBytes);
    }
    const sizes = `the new file needs ${Math.ceil(neededBytes / mebibyte)} MiB in addition to the old file, but only ${Math.floor(space.freeBytes / mebibyte)} MiB are free`;
    throw new WireError({ code: Code.UNAVAILABLE, message: `not enough disk space to defragment: ${sizes}` });
  }

  /** Writes the copy to `file` and switches to it. Returns the duration of the final pause in applying, in ms. */
  private async rewrite(file: string): Promise<number> {
    const { files, clock, callbacks } = this.options;
    if (callbacks.closed) throw new WireError(status.Stopped);
    // Remove any file left by an earlier attempt. That is safe, because the pointer in raft.db does not refer to this file.
    files.remove(file);
    let resume: () => void;
    let pausedMs: number;
    try {
      const copied = await this.copy(file);
      ({ resume, pausedMs } = await this.catchUpCopy(file, copied));
    } catch (error) {
      await this.discard(file);
      throw error;
    }
    try {
      await this.switchToCopy(file);
    } finally {
      resume();
    }
    return clock.monotonicMs() - pausedMs;
  }

  /** Copies the state to `file` and returns the copy's applied index. */
  private async copy(file: string): Promise<number> {
    const { state, dataDir, callbacks } = this.options;
    const path = join(dataDir, file);
    const copied = await callbacks.wait<StateSummary | ExportFailed>((done) =>
      state.exportTo(path, done, "replacement"),
    );
    if (copied instanceof ExportFailed) throw toWireError(copied);
    return copied.appliedIndex;
  }

  /** Applies the entries after `from` to the copy. Resolves, with applying paused, once the copy is complete and durable. */
  private async catchUpCopy(
    file: string,
    from: number,
  ): Promise<{ readonly resume: () => void; readonly pausedMs: number }> {
    const { core, clock, pauseApplying, callbacks } = this.options;
    for (let last = from; ; ) {
      last = await this.narrowGap(file, await this.mergeAndSync(file, last));
      const pausedMs = clock.monotonicMs();
      const resume = await pauseApplying();
      try {
        while (last < core.appliedIndex && clock.monotonicMs() - pausedMs < catchUpMsMax) {
          last = await this.step(file, last, "paused");
        }
        // Sync the copy before the switch. The log may already have discarded some of the copy's entries, so they could not be replayed
        // after a crash.
        if (last === core.appliedIndex) await this.sync("paused");
        if (callbacks.closed) throw new WireError(status.Stopped);
      } catch (error) {
        resume();
        throw error;
      }
      if (last === core.appliedIndex) return { resume, pausedMs };
      resume();
    }
  }

  /**
   * Catches up, merges the copy's key index and syncs the copy, so that little work is left for the pause. Repeats that as long as many
   * entries arrive in the meantime, and each round at least halves their number.
   */
  private async mergeAndSync(file: string, from: number): Promise<number> {
    const { core } = this.options;
    for (let last = from, missing = Infinity; ; ) {
      last = await this.narrowGap(file, last);
      await this.sync("running");
      const gap = core.appliedIndex - last;
      if (gap <= unmergedEntriesMax || gap > missing / 2) return last;
      missing = gap;
    }
  }

  /** Applies the missing entries to the copy repeatedly, as long as the gap is large and shrinking. */
  private async narrowGap(file: string, from: number): Promise<number> {
    const { core } = this.options;
    let last = from;
    for (let missing = Infinity; core.appliedIndex - last > missingEntriesMax; ) {
      const gap = core.appliedIndex - last;
      if (gap >= missing) return last;
      missing = gap;
      for (const end = core.appliedIndex; last < end; ) last = await this.step(file, last, "running");
    }
    return last;
  }

  /** Applies one batch to the copy and returns the copy's new applied index. */
  private async step(file: string, last: number, pace: keyof typeof steps): Promise<number> {
    const { state, retainedLog, callbacks } = this.options;
    const entries = await this.entriesAfter(last, pace);
    const failure = await callbacks.wait<ExportFailed | undefined>((done) =>
      state.applyToCopy({ file, entries, pace }, done),
    );
    if (failure !== undefined) throw toWireError(failure);
    const reached = last + entries.length;
    retainedLog.neededAfter = reached;
    return reached;
  }

  /** Prefers the entries in memory, because a read from disk waits for the log's fsync, which would lengthen the pause. */
  private async entriesAfter(last: number, pace: keyof typeof steps): Promise<readonly Entry[]> {
    const { core, retainedLog, callbacks } = this.options;
    const { entriesMax, bytesMax } = steps[pace];
    const range = { from: last + 1, to: Math.min(core.appliedIndex, last + entriesMax) };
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
    if (failure !== undefined) throw toWireError(failure);
  }

  private async switchToCopy(file: string): Promise<void> {
    const { state, log, callbacks } = this.options;
    await callbacks.wait<void>((done) => log.switchStateFile(file, () => done()));
    await callbacks.wait<void>((done) => state.open(file, () => done()));
  }

  /**
   * Deletes the copy after a failure. If the member is stopping, the copy is left behind. The next start deletes every state file except
   * the current one, which raft.db names.
   */
  private async discard(file: string): Promise<void> {
    const { state, files, callbacks } = this.options;
    if (callbacks.closed) return;
    await callbacks.wait<void>((done) => state.leaveCopy(() => done()));
    files.remove(file);
  }
}

const tooManyWritesStatus = {
  code: Code.UNAVAILABLE,
  message:
    "too many writes during defragmentation: the Raft log no longer has the entries that the new file needs; " +
    "retry under a lower write load",
} as const;

function toWireError({ message }: ExportFailed): WireError {
  const failure = `defragmentation failed, and the member keeps its current state file: ${message}`;
  return new WireError({ code: Code.UNAVAILABLE, message: failure });
}
