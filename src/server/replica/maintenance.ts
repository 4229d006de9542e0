/**
 * Work on the state file beside applying: physical compaction in small steps, snapshots, hashes, defragmentation. It
 * only asks the runners and waits for their reports; nothing here holds up the event loop, and copies do not hold up
 * applying.
 */
import { join } from "node:path";
import { Code, status, WireError } from "../../../proto/status.js";
import type { RaftCore } from "../raft/core.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { ExportFailed } from "../sqlite/failure.js";
import { nextStateFile } from "../sqlite/files.js";
import type { Compaction, HashResult } from "../state/types.js";
import type { HashOutcome, LogRunner, StateFacts, StateRunner } from "../workers/types.js";
import { workBytes } from "./ballast.js";
import { CompactionHashes } from "./corruption.js";
import type { ReplicaLimits, ReplicaObserver, ReplicaOptions } from "./options.js";
import type { SnapshotSource } from "./snapshot-source.js";
import type { FileLock, Reports } from "./snapshots.js";
import type { ReplicaMaintenance, SnapshotFiles, SnapshotStream, WaitOptions } from "./types.js";
import { deadline, orAborted } from "./waiting.js";

export interface MaintenanceOptions {
  readonly state: StateRunner;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly core: Pick<RaftCore, "leader">;
  readonly source: Pick<SnapshotSource, "open">;
  readonly linearizableRead: () => Promise<void>;
  readonly limits: Pick<ReplicaLimits, "compactionRowsMax" | "compactionSleepMs">;
  readonly reports: Reports;
  readonly defragmentation: Pick<Defragmentation, "run">;
  readonly observer: ReplicaObserver | undefined;
}

/** Maximum wait for a quorum before a snapshot. */
const catchUpBeforeSnapshotMs = 2000;

/** Puts wait for a step of a compaction, so it takes about so long: the rows of a large store lie further apart. */
const stepMs = 5;
const stepRowsMin = 20;

export class Maintenance implements ReplicaMaintenance {
  private readonly options: MaintenanceOptions;
  private readonly awaitingCompaction = new Set<() => void>();
  private compacting = false;
  /** When the compaction under way found something to do. */
  private compactingSinceMs: number | undefined;
  /** Hashes in flight: each keeps one read transaction open. */
  longReads = 0;
  /** A compact revision was applied since the last step began: one more step is needed. */
  private again = false;
  private readonly hashes: CompactionHashes;
  /** Up to where anything may be deleted. */
  private compactRevision: number;
  /** What the next step of a compaction looks at. */
  private stepRows = Infinity;

  constructor(options: MaintenanceOptions) {
    this.options = options;
    this.hashes = new CompactionHashes(options.state);
    this.compactRevision = options.state.reader.compactRevision();
    // A compaction that a crash interrupted goes on where its cursor stands.
    this.compact();
  }

  /** A compact revision was applied: delete what lies below it, one bounded step at a time. */
  compactionStarted(compaction: Compaction): void {
    this.hashes.expect(compaction);
    this.compact();
  }

  /** The state came from another member, whose compaction may not be done. */
  stateReplaced(): void {
    this.compactRevision = this.options.state.reader.compactRevision();
    this.compact();
  }

  private compact(): void {
    this.again = true;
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
    // The new file has the compaction's cursor of the moment when it was copied.
    this.compact();
  }

  async openSnapshot(options: WaitOptions): Promise<SnapshotStream> {
    const { source, state, logger } = this.options;
    if (!(await this.catchUp())) {
      // A backup must work without a quorum: it is the first step of a recovery.
      const revision = state.reader.revision();
      logger.warn("taking a snapshot without confirmation by a quorum; it may lack the latest writes", { revision });
    }
    return source.open(options);
  }

  /** Waits until this member has applied every acknowledged write. False if no quorum confirms that in time. */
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
    const taken = await reports.wait<HashResult | undefined>((done) => this.hashes.get(revision, done));
    return taken === undefined ? this.hashStored(revision) : { ...taken, revision: state.reader.revision() };
  }

  /** {@link hashKv} of what is stored now, at the revision of a compaction, too. */
  async hashStored(revision: number): Promise<HashResult> {
    const { reports, state, observer } = this.options;
    const outcome = await this.measured(
      () => reports.wait<HashOutcome>((done) => state.hashKv(revision, done)),
      (durationMs) => observer?.hashed("revision", durationMs),
    );
    if (outcome.kind === "refused") throw new WireError(outcome.status);
    return outcome.result;
  }

  hashAll(): Promise<number> {
    const { reports, state, observer } = this.options;
    return this.measured(
      () => reports.wait<number>((done) => state.hashAll(done)),
      (durationMs) => observer?.hashed("all", durationMs),
    );
  }

  /** Rejects every waiting call. What the runners were asked for ends with them; the next start deletes copies. */
  close(): void {
    this.options.reports.close();
  }

  /** Counts work that reads the state for long. `tell` gets its milliseconds if it succeeds. */
  private async measured<T>(work: () => Promise<T>, tell: (durationMs: number) => void): Promise<T> {
    const { clock } = this.options;
    const startedMs = clock.monotonicMs();
    this.longReads += 1;
    try {
      const result = await work();
      tell(clock.monotonicMs() - startedMs);
      return result;
    } finally {
      this.longReads -= 1;
    }
  }

  private tellCompacted(): void {
    if (this.compactingSinceMs === undefined) return;
    this.options.observer?.compacted(this.options.clock.monotonicMs() - this.compactingSinceMs);
    this.compactingSinceMs = undefined;
  }

  private compactStep(): void {
    if (this.options.reports.closed) return;
    const { next } = this.hashes;
    if (next === undefined) return this.deleteStep();
    this.longReads += 1;
    this.hashes.take(next, () => {
      this.longReads -= 1;
      this.compactRevision = next.revision;
      this.compactStep();
    });
  }

  private deleteStep(): void {
    this.again = false;
    const { compactRevision } = this;
    const startedMs = this.options.clock.monotonicMs();
    const { compactionRowsMax, compactionSleepMs } = this.options.limits;
    const rowsMax = Math.min(this.stepRows, compactionRowsMax);
    this.options.state.compactStep({ rowsMax, compactRevision }, ({ more, durationMs }) => {
      this.stepRows = Math.max(stepRowsMin, Math.round(rowsMax * Math.min(2, stepMs / durationMs)));
      if (this.options.reports.closed) return;
      if (more) this.compactingSinceMs ??= startedMs;
      if (more || this.again) {
        // As much in all as with steps of the size that was asked for.
        const sleepMs = (compactionSleepMs * rowsMax) / compactionRowsMax;
        this.options.clock.after(sleepMs, () => this.compactStep());
        return;
      }
      this.compacting = false;
      this.tellCompacted();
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
  /** Held from the copy to the end, so that no snapshot is installed in between. */
  readonly lock: FileLock;
  readonly reports: Reports;
  /** Resolves when nothing is being applied and nothing will be until the returned function is called. */
  readonly pauseApply: () => Promise<() => void>;
  readonly observer: Pick<ReplicaObserver, "defragmented"> | undefined;
}

/** The copy catches up without a pause until so few entries are missing, or their number no longer shrinks. */
const missingEntriesNear = 50;
/**
 * A pause in which entries are still missing ends after this time: applying goes on, and the copy tries again later.
 */
const catchUpMsMax = 40;

const mebibyte = 1024 * 1024;

/** What is applied to the copy in one transaction: in a pause it looks at the clock more often. */
const steps = {
  running: { entriesMax: 1000, bytesMax: 4 * mebibyte },
  paused: { entriesMax: 100, bytesMax: mebibyte },
} as const;

/**
 * Rewrites the state file without its free pages while the member goes on: a copy is written, catches up with what is
 * applied meanwhile, and takes the place of the old file in a short pause. The log's pointer decides which of the two
 * counts after a crash; until it moves, nothing has changed. The copy catches up by applying log entries, not by
 * comparing files: applying is the same function everywhere, so the new file cannot differ from the old one.
 */
export class Defragmentation {
  private readonly options: DefragmentationOptions;
  private neededAfter: number | undefined;

  constructor(options: DefragmentationOptions) {
    this.options = options;
  }

  /** The last entry that the copy certainly holds; the log after it is needed. Undefined while there is no copy. */
  pinned(): number | undefined {
    return this.neededAfter;
  }

  /** Rejects with a WireError if there is no room for a second file, or the member ends; the old file stays then. */
  async run(): Promise<void> {
    const { lock, core, logger, clock, observer, state } = this.options;
    const release = await lock.take();
    const startedMs = clock.monotonicMs();
    const before = state.reader.size().allocatedBytes;
    this.neededAfter = core.appliedIndex;
    try {
      await this.assertRoom();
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

  /** A copy that fills the disk would end the member: the log could not be written any more. */
  private async assertRoom(): Promise<void> {
    const { state, diskSpace } = this.options;
    const space = await diskSpace?.();
    if (space === undefined) return;
    const { inUseBytes } = state.reader.size();
    // The margin is for writes during the copy. A small store needs little, which lets it recover a disk that it once filled.
    const neededBytes = inUseBytes + Math.min(workBytes(space), inUseBytes + workBytes(space) / 8);
    if (space.freeBytes >= neededBytes) return;
    const sizes = `it needs ${Math.ceil(neededBytes / mebibyte)} MiB beside the old file, ${Math.floor(space.freeBytes / mebibyte)} MiB are free`;
    throw new WireError({ code: Code.UNAVAILABLE, message: `no room for a defragmentation: ${sizes}` });
  }

  /** Returns how long nothing was applied at the end, in milliseconds. */
  private async rewrite(file: string): Promise<number> {
    const { files, clock, reports } = this.options;
    if (reports.closed) throw new WireError(status.Stopped);
    // What an earlier attempt may have left: no pointer names it.
    files.remove(file);
    let resume: () => void;
    let pausedMs: number;
    try {
      const copied = await this.copy(file);
      ({ resume, pausedMs } = await this.follow(file, copied));
    } catch (error) {
      await this.discard(file);
      throw error;
    }
    try {
      await this.takePlace(file);
    } finally {
      resume();
    }
    return clock.monotonicMs() - pausedMs;
  }

  /** Returns the last entry that the copy holds. */
  private async copy(file: string): Promise<number> {
    const { state, dataDir, reports } = this.options;
    const path = join(dataDir, file);
    const copied = await reports.wait<StateFacts | ExportFailed>((done) => state.exportTo(path, done));
    if (copied instanceof ExportFailed) throw noRoom(copied);
    return copied.appliedIndex;
  }

  /** Applies to the copy what came after entry `from`. Resolves in a pause of applying, when the copy is complete and durable. */
  private async follow(
    file: string,
    from: number,
  ): Promise<{ readonly resume: () => void; readonly pausedMs: number }> {
    const { core, clock, pauseApply, reports } = this.options;
    for (let last = from; ; ) {
      last = await this.comeNear(file, last);
      // So that little is left to sync in the pause.
      await this.sync();
      last = await this.comeNear(file, last);
      const pausedMs = clock.monotonicMs();
      const resume = await pauseApply();
      try {
        while (last < core.appliedIndex && clock.monotonicMs() - pausedMs < catchUpMsMax) {
          last = await this.step(file, last, "paused");
        }
        // The log may already have dropped entries that only the old file holds durably.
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

  /** Applies what is missing, and again what came meanwhile, as long as that is getting less. */
  private async comeNear(file: string, from: number): Promise<number> {
    const { core } = this.options;
    let last = from;
    for (let missing = Infinity; core.appliedIndex - last > missingEntriesNear; ) {
      const now = core.appliedIndex - last;
      if (now >= missing) return last;
      missing = now;
      for (const end = core.appliedIndex; last < end; ) last = await this.step(file, last, "running");
    }
    return last;
  }

  /** Returns the last entry that the copy holds now. */
  private async step(file: string, last: number, pace: keyof typeof steps): Promise<number> {
    const { core, state, reports } = this.options;
    if (core.firstIndex > last + 1) throw new WireError(tooMuchWritten);
    const { entriesMax, bytesMax } = steps[pace];
    const to = Math.min(core.appliedIndex, last + entriesMax);
    const entries = core.entries({ from: last + 1, to }, bytesMax);
    const failure = await reports.wait<ExportFailed | undefined>((done) =>
      state.applyToCopy({ file, entries, pace }, done),
    );
    if (failure !== undefined) throw noRoom(failure);
    return last + entries.length;
  }

  private async sync(): Promise<void> {
    const { state, reports } = this.options;
    const failure = await reports.wait<ExportFailed | undefined>((done) => state.syncCopy(done));
    if (failure !== undefined) throw noRoom(failure);
  }

  private async takePlace(file: string): Promise<void> {
    const { state, log, reports } = this.options;
    await reports.wait<void>((done) => log.switchStateFile(file, () => done()));
    await reports.wait<void>((done) => state.open(file, () => done()));
  }

  /** If the member stops, the copy stays: the next start deletes files that the pointer does not name. */
  private async discard(file: string): Promise<void> {
    const { state, files, reports } = this.options;
    if (reports.closed) return;
    await reports.wait<void>((done) => state.leaveCopy(() => done()));
    files.remove(file);
  }
}

const tooMuchWritten = {
  code: Code.UNAVAILABLE,
  message: "more was written during the defragmentation than the log keeps; try again when less is written",
} as const;

function noRoom({ message }: ExportFailed): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message });
}
