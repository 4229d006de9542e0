/**
 * Maintenance of the state file: physical compaction (deleting compacted rows in paced batches), defragmentation, hashes and backup
 * snapshots.
 *
 * This file only schedules the work, so nothing here blocks the event loop. The work runs in `StateRunner` and `LogRunner`, which manage
 * the state file and the Raft log. Entries can still be applied while the state is being copied.
 */
import { join } from "node:path";
import { Code, status, WireError } from "../../../proto/status.js";
import { deadline, orAborted } from "../../base/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import { nextStateFile } from "../sqlite/data-directory-files.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import type { Compaction, HashResult } from "../state/types.js";
import type { HashOutcome, LogRunner, StateRunner, StateSummary } from "../workers/runner-interfaces.js";
import { workBytes } from "./ballast.js";
import { CompactionHashes } from "./corruption-checks.js";
import type { ReplicaLimits, ReplicaObserver, ReplicaOptions } from "./options.js";
import type { FileLock, RunnerCallbacks } from "./snapshot-files.js";
import type { SnapshotSource } from "./snapshot-source.js";
import type { ReplicaMaintenance, SnapshotFiles, SnapshotStream, WaitOptions } from "./types.js";

export interface MaintenanceOptions {
  readonly state: StateRunner;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly core: Pick<RaftCore, "leader">;
  readonly source: Pick<SnapshotSource, "open">;
  readonly linearizableRead: () => Promise<void>;
  readonly limits: Pick<ReplicaLimits, "compactionRowsMax" | "compactionSleepMs">;
  readonly reports: RunnerCallbacks;
  readonly defragmentation: Pick<Defragmentation, "run">;
  readonly observer: ReplicaObserver | undefined;
}

/** Maximum wait for a quorum to confirm that this member is up to date before it takes a snapshot, in ms. */
const catchUpBeforeSnapshotMs = 2000;

/**
 * Target duration of one compaction step, in ms. Puts are blocked during a step. The number of rows per step is adjusted to meet this
 * target. A fixed number would take longer in a large store, where the rows are more scattered.
 */
const stepMs = 5;
const stepRowsMin = 20;

export class Maintenance implements ReplicaMaintenance {
  private readonly options: MaintenanceOptions;
  private readonly awaitingCompaction = new Set<() => void>();
  private compacting = false;
  /** The time at which the current compaction first found rows to delete. */
  private compactingSinceMs: number | undefined;
  /** Number of hash computations in progress. Each computation holds a read transaction open. */
  longReads = 0;
  /** Whether another step is needed because a compaction was applied after the last step began. */
  private needsAnotherStep = false;
  private readonly hashes: CompactionHashes;
  /** The revision up to which rows may be deleted. */
  private compactRevision: number;
  /** Number of rows that the next compaction step scans. */
  private stepRows = Infinity;

  constructor(options: MaintenanceOptions) {
    this.options = options;
    this.hashes = new CompactionHashes(options.state);
    this.compactRevision = options.state.reader.compactRevision();
    // Resume a compaction that a crash interrupted.
    this.compact();
  }

  /** Called when a compaction is applied. Deletes the compacted rows in bounded steps. */
  compactionStarted(compaction: Compaction): void {
    this.hashes.enqueue(compaction);
    this.compact();
  }

  /** Called after a snapshot install. Resumes physical compaction, which the sender of the snapshot may not have finished. */
  stateReplaced(): void {
    this.compactRevision = this.options.state.reader.compactRevision();
    this.compact();
  }

  private compact(): void {
    this.needsAnotherStep = true;
    if (this.compacting || this.options.reports.closed) return;
    this.compacting = true;
    this.compactStep();
  }

  async compactionFinished(): Promise<void> {
    if (this.options.reports.closed) throw new WireError(status.Stopped);
    if (!this.compacting) return;
    await this.options.reports.wait<void>((done) => this.awaitingCompaction.add(() => done()));
  }

  async defragment(): Promise<void> {
    await this.options.defragmentation.run();
    // The new file records how far compaction had progressed when the copy was made, so resume compaction from that point.
    this.compact();
  }

  async openSnapshot(options: WaitOptions): Promise<SnapshotStream> {
    const { source, state, logger } = this.options;
    if (!(await this.catchUp())) {
      // Continue anyway. A backup must work without a quorum, because it is the first step of a recovery.
      const revision = state.reader.revision();
      logger.warn(
        "taking a snapshot although no quorum confirmed that this member is up to date; the latest writes may be missing",
        { revision },
      );
    }
    return source.open(options);
  }

  /** Waits until this member has applied every acknowledged write. Returns false if no quorum responds in time. */
  private async catchUp(): Promise<boolean> {
    const { core, clock, linearizableRead } = this.options;
    if (core.leader === undefined) return false;
    const limit = deadline(clock, catchUpBeforeSnapshotMs);
    try {
      await orAborted(linearizableRead(), limit.signal);
      return true;
    } catch (error) {
      if (error instanceof WireError) return false;
      throw error;
    } finally {
      limit.cancel();
    }
  }

  async hashKv(revision: number): Promise<HashResult> {
    const { reports, state } = this.options;
    const cachedHash = await reports.wait<HashResult | undefined>((done) => this.hashes.get(revision, done));
    return cachedHash === undefined ? this.hashStored(revision) : { ...cachedHash, revision: state.reader.revision() };
  }

  /** Like {@link hashKv}, but always hashes the currently stored data, even at a compaction revision. */
  async hashStored(revision: number): Promise<HashResult> {
    const { reports, state, observer } = this.options;
    const outcome = await this.measureLongRead(
      () => reports.wait<HashOutcome>((done) => state.hashKv(revision, done)),
      (durationMs) => observer?.hashed("revision", durationMs),
    );
    if (outcome.kind === "refused") throw new WireError(outcome.status);
    return outcome.result;
  }

  hashAll(): Promise<number> {
    const { reports, state, observer } = this.options;
    return this.measureLongRead(
      () => reports.wait<number>((done) => state.hashAll(done)),
      (durationMs) => observer?.hashed("all", durationMs),
    );
  }

  /** Rejects all waiting calls. Work in progress ends when the runners stop, and the next start deletes leftover copies. */
  close(): void {
    this.options.reports.close();
  }

  /** Runs `work` and counts it in `longReads`. On success, passes the duration of `work` to `report`. */
  private async measureLongRead<T>(work: () => Promise<T>, report: (durationMs: number) => void): Promise<T> {
    const { clock } = this.options;
    const startedMs = clock.monotonicMs();
    this.longReads += 1;
    try {
      const result = await work();
      report(clock.monotonicMs() - startedMs);
      return result;
    } finally {
      this.longReads -= 1;
    }
  }

  private reportCompacted(): void {
    if (this.compactingSinceMs === undefined) return;
    this.options.observer?.compacted(this.options.clock.monotonicMs() - this.compactingSinceMs);
    this.compactingSinceMs = undefined;
  }

  private compactStep(): void {
    if (this.options.reports.closed) return;
    const { next } = this.hashes;
    if (next === undefined) return this.deleteStep();
    this.longReads += 1;
    this.hashes.computeHash(next, () => {
      this.longReads -= 1;
      this.compactRevision = next.revision;
      this.compactStep();
    });
  }

  private deleteStep(): void {
    this.needsAnotherStep = false;
    const { compactRevision } = this;
    const startedMs = this.options.clock.monotonicMs();
    const { compactionRowsMax, compactionSleepMs } = this.options.limits;
    const rowsMax = Math.min(this.stepRows, compactionRowsMax);
    this.options.state.compactStep({ rowsMax, compactRevision }, ({ more, durationMs }) => {
      this.stepRows = Math.max(stepRowsMin, Math.round(rowsMax * Math.min(2, stepMs / durationMs)));
      if (this.options.reports.closed) return;
      if (more) this.compactingSinceMs ??= startedMs;
      if (more || this.needsAnotherStep) {
        // Scale the pause to the step size, so that the total pause is the same as with the configured step size.
        const sleepMs = (compactionSleepMs * rowsMax) / compactionRowsMax;
        this.options.clock.after(sleepMs, () => this.compactStep());
        return;
      }
      this.compacting = false;
      this.reportCompacted();
      for (const done of this.awaitingCompaction) done();
      this.awaitingCompaction.clear();
    });
  }
}

export interface DefragmentationOptions {
  readonly core: Pick<RaftCore, "appliedIndex" | "firstIndex" | "entries">;
  readonly state: Pick<StateRunner, "file" | "reader" | "exportTo" | "applyToCopy" | "syncCopy" | "leaveCopy" | "open">;
  readonly log: Pick<LogRunner, "switchStateFile">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly logger: Logger;
  readonly dataDir: string;
  readonly files: Pick<SnapshotFiles, "remove">;
  readonly diskSpace?: ReplicaOptions["diskSpace"];
  /** Held for the whole defragmentation, so that no snapshot is installed in the meantime. */
  readonly lock: FileLock;
  readonly reports: RunnerCallbacks;
  /** Pauses the applying of entries. Once no apply is in flight, resolves to a function that resumes applying. */
  readonly pauseApply: () => Promise<() => void>;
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

const mebibyte = 1024 * 1024;

/**
 * Limits for one transaction on the copy. The limits are smaller while applying is paused, so that `catchUpMsMax` is checked more often.
 */
const steps = {
  running: { entriesMax: 1000, bytesMax: 4 * mebibyte },
  paused: { entriesMax: 100, bytesMax: mebibyte },
} as const;

/**
 * Online defragmentation: rewrites the state file without its free pages. It has three steps:
 * 1. Copy the state to a new file.
 * 2. Catch up the copy by replaying the log entries that the member applied in the meantime.
 * 3. Switch to the copy during a short pause.
 *
 * Applying is deterministic, so the new file has the same contents as the old file. A pointer in raft.db names the state file that is valid
 * after a crash. The defragmentation has no effect until that pointer is switched.
 */
export class Defragmentation {
  private readonly options: DefragmentationOptions;
  private neededAfter: number | undefined;

  constructor(options: DefragmentationOptions) {
    this.options = options;
  }

  /** Returns the index after which log entries must be retained for the catch-up, or undefined if no defragmentation is running. */
  pinned(): number | undefined {
    return this.neededAfter;
  }

  /** Rejects with a WireError if there is no space for a second file or the member stops. The old file then stays in use. */
  async run(): Promise<void> {
    const { lock, core, logger, clock, observer, state } = this.options;
    const release = await lock.take();
    const startedMs = clock.monotonicMs();
    const before = state.reader.size().allocatedBytes;
    this.neededAfter = core.appliedIndex;
    try {
      await this.assertSpace();
      const pausedMs = await this.rewrite(nextStateFile(state.file));
      const tookMs = clock.monotonicMs() - startedMs;
      observer?.defragmented(tookMs);
      logger.info("finished defragmenting", {
        "size-before-bytes": before,
        "size-after-bytes": state.reader.size().allocatedBytes,
        "took-ms": Math.round(tookMs),
        "paused-ms": Math.round(pausedMs),
      });
    } finally {
      this.neededAfter = undefined;
      release();
    }
  }

  /** Throws unless the disk has space for the copy. If the copy filled the disk, the member could not write its log and would stop. */
  private async assertSpace(): Promise<void> {
    const { state, diskSpace } = this.options;
    const space = await diskSpace?.();
    if (space === undefined) return;
    const { inUseBytes } = state.reader.size();
    // Add a margin for writes that arrive during the copy. A small store gets a smaller margin, so that it can still be defragmented when
    // its bloated file has nearly filled the disk.
    const neededBytes = inUseBytes + Math.min(workBytes(space), inUseBytes + workBytes(space) / 8);
    if (space.freeBytes >= neededBytes) return;
    const sizes = `the new file needs ${Math.ceil(neededBytes / mebibyte)} MiB in addition to the old file, but only ${Math.floor(space.freeBytes / mebibyte)} MiB are free`;
    throw new WireError({ code: Code.UNAVAILABLE, message: `not enough disk space to defragment: ${sizes}` });
  }

  /** Writes the copy to `file` and switches to it. Returns the duration of the final pause in applying, in ms. */
  private async rewrite(file: string): Promise<number> {
    const { files, clock, reports } = this.options;
    if (reports.closed) throw new WireError(status.Stopped);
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
    const { state, dataDir, reports } = this.options;
    const path = join(dataDir, file);
    const copied = await reports.wait<StateSummary | ExportFailed>((done) => state.exportTo(path, done));
    if (copied instanceof ExportFailed) throw toWireError(copied);
    return copied.appliedIndex;
  }

  /** Applies the entries after `from` to the copy. Resolves, with applying paused, once the copy is complete and durable. */
  private async catchUpCopy(
    file: string,
    from: number,
  ): Promise<{ readonly resume: () => void; readonly pausedMs: number }> {
    const { core, clock, pauseApply, reports } = this.options;
    for (let last = from; ; ) {
      last = await this.narrowGap(file, last);
      // Sync now, so that little is left to sync during the pause.
      await this.sync();
      last = await this.narrowGap(file, last);
      const pausedMs = clock.monotonicMs();
      const resume = await pauseApply();
      try {
        while (last < core.appliedIndex && clock.monotonicMs() - pausedMs < catchUpMsMax) {
          last = await this.step(file, last, "paused");
        }
        // Sync the copy before the switch. The log may already have discarded some of the copy's entries, so they could not be replayed
        // after a crash.
        if (last === core.appliedIndex) await this.sync();
        if (reports.closed) throw new WireError(status.Stopped);
      } catch (error) {
        resume();
        throw error;
      }
      if (last === core.appliedIndex) return { resume, pausedMs };
      resume();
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
    const { core, state, reports } = this.options;
    if (core.firstIndex > last + 1) throw new WireError(tooManyWritesStatus);
    const { entriesMax, bytesMax } = steps[pace];
    const to = Math.min(core.appliedIndex, last + entriesMax);
    const entries = core.entries({ from: last + 1, to }, bytesMax);
    const failure = await reports.wait<ExportFailed | undefined>((done) =>
      state.applyToCopy({ file, entries, pace }, done),
    );
    if (failure !== undefined) throw toWireError(failure);
    return last + entries.length;
  }

  private async sync(): Promise<void> {
    const { state, reports } = this.options;
    const failure = await reports.wait<ExportFailed | undefined>((done) => state.syncCopy(done));
    if (failure !== undefined) throw toWireError(failure);
  }

  private async switchToCopy(file: string): Promise<void> {
    const { state, log, reports } = this.options;
    await reports.wait<void>((done) => log.switchStateFile(file, () => done()));
    await reports.wait<void>((done) => state.open(file, () => done()));
  }

  /**
   * Deletes the copy after a failure. If the member is stopping, the copy is left behind. The next start deletes every state file except
   * the current one, which raft.db names.
   */
  private async discard(file: string): Promise<void> {
    const { state, files, reports } = this.options;
    if (reports.closed) return;
    await reports.wait<void>((done) => state.leaveCopy(() => done()));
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
  return new WireError({ code: Code.UNAVAILABLE, message });
}
