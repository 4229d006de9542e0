/**
 * The callback interfaces through which the replica runs storage work, and the types for timing that work. The replica behaves the same
 * whether the work runs on the calling thread (inline-runners.ts) or on worker threads (threaded-runners.ts).
 *
 * Work runs in submission order. The first failure is reported to the owner's `onFatal`. After a failure, only `close` still calls its
 * `done` callback.
 */
import type { WireStatus } from "../../../proto/status.js";
import type { Entry } from "../raft/types.js";
import type { LogBatch, LogRead } from "../raft-log/types.js";
import type { ExportFailed } from "../sqlite/storage-errors.js";
import type { StateCheckStep } from "../state/checks/self-check.js";
import type { KnownChange, StateFileCheck, StateFileSummary } from "../state/file/inspect-state-file.js";
import type { Applied, Compaction, CopyPace, HashResult, StateReader } from "../state/types.js";

/** The activities of the store thread. */
export const storeActivity = { other: 0, applying: 1, writingLogInApply: 2 } as const;

export interface LogRunner {
  /** Calls `done` once the batch is durable. Batches are written in submission order. */
  append(batch: LogBatch, done: () => void): void;
  /** Records the name of another state file in the log, and calls `done` once the record is durable. */
  switchStateFile(file: string, done: () => void): void;
  /** Reads entries from disk. They must still be in the log after the batches that were submitted earlier. */
  read(range: LogRead, done: (entries: readonly Entry[]) => void): void;
  /** Rereads some entries and verifies their checksums. */
  check(rowsMax: number, done: (step: TimedCheck) => void): void;
  /** See `LogStore.limitWal`. */
  limitWal(bytesMax: number): void;
  /**
   * Starts closing the log. The caller must close the state runner next. The log is only guaranteed to be closed, and its work finished,
   * once the state runner has closed.
   */
  close(done: () => void): void;
}

/**
 * Runs work on the state in submission order. Copies, hashes and `receive` are exceptions: they may run out of order, and do not block
 * other work.
 */
export interface StateRunner {
  /**
   * Reads the state synchronously. A read sees at least every `apply` whose `done` has been called. The reader stays valid when `open`
   * switches files.
   */
  readonly reader: StateReader;
  /** Name of the file that is open. */
  readonly file: string;
  /** Calls `done` with one result per entry once all entries are applied. The entries must have been submitted to the log runner. */
  apply(entries: readonly Entry[], done: (applied: readonly Applied[]) => void): void;
  /** While another thread is executing an `apply`, returns the age of that call. Returns 0 if it is only waiting, as for the log. */
  applyingMs?(): number;
  /** Whether that `apply` has paused to write the log. */
  isWritingLog?(): boolean;
  /** Commits the open SQLite transaction. Revision timestamps are readable only after their commit. Does not sync. */
  commit(done: () => void): void;
  /** Merges up to `keysMax` recently changed keys into the key index. */
  mergeStep(keysMax: number, done: (progress: MergeProgress) => void): void;
  /** Makes everything applied so far durable, and calls `done` with the applied index. */
  makeDurable(done: (appliedIndex: number) => void): void;
  /** Rereads some rows and checks their consistency with the rest of the state. */
  check(rowsMax: number, done: (step: TimedCheck) => void): void;
  /** One step of physical compaction. */
  compactStep(step: CompactionStep, done: (progress: CompactionProgress) => void): void;
  /** Checkpoints the WAL if a checkpoint is due. Call when the member may be idle. */
  checkpoint(): void;
  /** Schedules a checkpoint that frees the WAL's disk space. The space is not freed while a long read is using the WAL. */
  truncateWal(): void;
  /** Returns the size of the WAL file. The file grows while a long read prevents the WAL from being reset. */
  walBytes(): number;
  /**
   * Writes a consistent, durable copy without free pages. Calls `done` with the copy's summary or with the failure. A failed export leaves
   * nothing behind.
   */
  exportTo(path: string, done: (result: StateSummary | ExportFailed) => void, use?: CopyUse): void;
  /**
   * Merges the rest of the key index, and opens a read point, which pins that SQLite commit. The commit can then be read as a snapshot
   * while later entries are applied.
   *
   * The result is undefined if the cluster version needs an older schema, or if this runner does not support read points. The snapshot must
   * then be written with `exportTo`.
   */
  holdReadPoint(done: (image: StateImage | undefined) => void): void;
  /**
   * Applies entries to a copy that `exportTo` wrote in the data directory. `done` receives a failure if the disk is full. The copy stays
   * open until `leaveCopy` is called, or until `open` makes the copy the current state file. Does not block other work.
   */
  applyToCopy(step: CopyStep, done: (failure: ExportFailed | undefined) => void): void;
  /** Makes the entries applied to the copy durable. `done` receives a failure if the disk is full. */
  syncCopy(pace: CopyPace, done: (failure: ExportFailed | undefined) => void): void;
  /** Closes the copy, if one is open, so that it can be deleted. */
  leaveCopy(done: () => void): void;
  /** Computes etcd's HashKV at a revision (0 means the latest). Takes seconds for a large state. */
  hashKv(revision: number, done: (outcome: HashOutcome) => void): void;
  /**
   * Computes the HashKV result at a compaction's revision, as if that compaction had not happened yet. The result is undefined if some of
   * the required changes have already been deleted.
   */
  hashCompaction(compaction: Compaction, done: (hash: HashResult | undefined) => void): void;
  /** Hashes the entire state. The result can be compared between litecd members, but not with etcd. */
  hashAll(done: (hash: number) => void): void;
  /** Checks a received state file, and upgrades the file's schema if an older litecd wrote it. */
  receive(path: string, done: (reception: StateFileCheck) => void, known?: KnownChange): void;
  /**
   * Switches to another state file in the data directory. No entries may be applied until `done` is called. Work that was submitted before
   * then may still read the old file, which is deleted as soon as that is safe.
   */
  open(file: string, done: () => void): void;
  /** Calls `done` when all earlier work has finished and the files are closed. */
  close(done: () => void): void;
}

/** The bytes of a state file as of the entry with this index and term. */
export interface StateImage {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  readonly sizeBytes: number;
  /** Fills `target` with the bytes at `position`. */
  read(target: Uint8Array, position: number): Promise<void>;
  /** Closes the image. Resolves when the disk space pinned by the image has been freed. */
  close(): Promise<void>;
}

export interface CompactionStep {
  readonly rowsMax: number;
  /** The step deletes nothing for later compactions, whose hashes or watchers may still need the rows. */
  readonly compactRevision: number;
}

export interface CompactionProgress {
  /** False when nothing is left to do. */
  readonly more: boolean;
  /** Duration of the step. No entries are applied during a step. */
  readonly durationMs: number;
}

export interface MergeProgress {
  /** Approximate number of keys that are not merged yet. */
  readonly keysLeft: number;
  /** Duration of the step. No entries are applied during a step. */
  readonly durationMs: number;
}

export interface TimedCheck extends StateCheckStep {
  readonly durationMs: number;
}

export type StateSummary = StateFileSummary;

/** A `replacement` is meant to become the state file. The caller must then call either `open` or `leaveCopy`, even if the export fails. */
export type CopyUse = "replacement";

/** Entries to apply to a copy. */
export interface CopyStep {
  readonly file: string;
  readonly entries: readonly Entry[];
  /**
   * Whether the original state is running or paused. While the original is paused, the copy skips its checkpoints to keep the pause short.
   */
  readonly pace: CopyPace;
}

/** `refused` means that the revision is compacted or in the future. */
export type HashOutcome =
  | { readonly kind: "hashed"; readonly result: HashResult }
  | { readonly kind: "refused"; readonly status: WireStatus };

/** Receives timings of storage work, in ms, for metrics. */
export interface WorkObserver {
  logAppended(durationMs: number, bytes: number): void;
  stateApplied(batch: AppliedBatch): void;
  /** Called after each compaction step. */
  compactedStep(step: CompactedStep): void;
  /** Called with the number of bytes that the scrubber (the background integrity check) has read. */
  scrubbed(bytes: number): void;
  /** Called when the scrubber completes a pass. */
  scrubFinished(): void;
}

export interface CompactedStep {
  readonly deletedRevisions: number;
  readonly durationMs: number;
}

export interface AppliedBatch {
  readonly entries: readonly Entry[];
  /** Duration of the whole batch, including its share of the index merge and any SQLite commit. */
  readonly durationMs: number;
  readonly times: ApplyTimes;
}

/** Timings of one batch, indexed by each entry's position in the batch. They are plain data, so that they can be sent between threads. */
export interface ApplyTimes {
  readonly durationsMs: readonly number[];
  /**
   * One code per entry. The code is twice the command's index in `operations`, plus 1 if the command failed. An entry without a command has
   * the code `noCommand` (stopwatch.ts).
   */
  readonly codes: readonly number[];
  /** The kinds of commands in the batch. */
  readonly operations: readonly string[];
}
