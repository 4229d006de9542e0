/**
 * Online defragmentation: rewrites the state file without its free pages, and compresses the values that are still plain. It has three steps:
 * 1. Copy the state to a new file.
 * 2. Catch up the copy by replaying the log entries that the member applied in the meantime.
 * 3. Switch to the copy during a short pause.
 *
 * Applying is deterministic, so the new file has the same contents as the old file. A pointer in raft.db names the state file that is valid
 * after a crash. The defragmentation has no effect until that pointer is switched.
 */

import { join } from "node:path";
import { Code, status, WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import type { Mutex } from "../../base/async/mutex.js";
import type { Logger } from "../../runtime/logger.js";
import type { ReplicaObserver, ReplicaOptions } from "../replica/options.js";
import type { SnapshotFiles } from "../replica/types.js";
import { copyBytesNeeded } from "../space/policy/disk-thresholds.js";
import { nextStateFile } from "../sqlite/data-directory-files.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import type { LogRunner, StateRunner, StateSummary } from "../workers/runner-interfaces.js";
import { type CatchUpOptions, CopyCatchUp, copyFailed, type Pause } from "./copy-catch-up.js";

export interface DefragmentationOptions extends CatchUpOptions {
  readonly state: Pick<StateRunner, "file" | "reader" | "exportTo" | "applyToCopy" | "syncCopy" | "leaveCopy" | "open">;
  readonly log: Pick<LogRunner, "switchStateFile">;
  readonly logger: Logger;
  readonly dataDir: string;
  readonly files: Pick<SnapshotFiles, "remove">;
  readonly diskSpace?: ReplicaOptions["diskSpace"];
  /** Held for the whole defragmentation, so that no snapshot is installed in the meantime. */
  readonly lock: Mutex;
  readonly observer: Pick<ReplicaObserver, "defragmented"> | undefined;
}

export interface ExpectedFile {
  readonly path: string;
  readonly bytes: number;
}

/** A replaced state file is freed in steps. The free space grows within this time for as long as that continues. */
const freeingMs = 500;
/** The freeing starts within `delayMs`, and proceeds at least at this rate. */
const freeing = { delayMs: 2000, bytesPerMs: 30_000 } as const;

const mebibyte = 1024 * 1024;

export class Defragmentation {
  private readonly options: DefragmentationOptions;
  /** The time by which the file that the last run deleted should be free. Undefined until a run has started a copy. */
  private freedMs: number | undefined;
  /** The name of the copy while it is being written. */
  private copyFile: string | undefined;
  /** Set by the disk monitor if writes should not continue beside a second state file. */
  isSpaceScarce = false;

  constructor(options: DefragmentationOptions) {
    this.options = options;
  }

  get isRunning(): boolean {
    return this.options.retainedLog.neededAfter !== undefined;
  }

  /** Whether a second state file makes the disk look fuller than it will be: the copy, or a deleted file that is still being freed. */
  get holdsSecondFile(): boolean {
    return this.options.clock.monotonicMs() < (this.freedMs ?? -Infinity);
  }

  /** Whether work that can wait should wait until this defragmentation has returned its disk space. */
  get isCramped(): boolean {
    return this.isSpaceScarce && this.holdsSecondFile;
  }

  /** Returns the sizes that the copy and the current file are expected to reach. Empty unless a copy is being written. */
  expectedFiles(): readonly ExpectedFile[] {
    const { state, dataDir } = this.options;
    if (this.copyFile === undefined || this.options.callbacks.closed) return [];
    const { allocatedBytes, inUseBytes } = state.reader.size();
    return [
      { path: join(dataDir, this.copyFile), bytes: inUseBytes },
      // The pages that were added during the copy are still in the WAL.
      { path: join(dataDir, state.file), bytes: allocatedBytes },
    ];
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
      this.freedMs = Infinity;
      const pausedMs = await this.rewrite(nextStateFile(state.file)).finally(() => {
        this.freedMs = clock.monotonicMs() + freeing.delayMs + before / freeing.bytesPerMs;
      });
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
    const neededBytes = copyBytesNeeded(state.reader.size().inUseBytes, space);
    if (space.freeBytes >= neededBytes) return;
    if (this.freedMs !== undefined && space.freeBytes > previousFreeBytes + mebibyte) {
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
    let paused: Pause;
    try {
      this.copyFile = file;
      paused = await new CopyCatchUp(this.options, file, await this.copy(file)).run();
    } catch (error) {
      await this.discard(file);
      throw error;
    } finally {
      this.copyFile = undefined;
    }
    try {
      await this.switchToCopy(file);
    } finally {
      paused.resume();
    }
    return clock.monotonicMs() - paused.startedMs;
  }

  /** Copies the state to `file` and returns the copy's applied index. */
  private async copy(file: string): Promise<number> {
    const { state, dataDir, callbacks } = this.options;
    const path = join(dataDir, file);
    const copied = await callbacks.wait<StateSummary | ExportFailed>((done) =>
      state.exportTo(path, done, "replacement"),
    );
    if (copied instanceof ExportFailed) throw copyFailed(copied);
    return copied.appliedIndex;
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
