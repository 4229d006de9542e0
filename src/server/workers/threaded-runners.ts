/**
 * Runs a member's log and state on worker threads. The store thread owns the files, writes the log and applies entries. The helper thread
 * does slow work on the state file, the range thread serves long reads, and the cost thread measures expensive writes. The main thread reads
 * the state through its own connection, which never waits for a writer.
 */

import { join } from "node:path";
import type { Entry } from "../raft/types.js";
import type { LogStoreOptions } from "../raft-log/log-store.js";
import type { InitialState } from "../raft-log/types.js";
import { removeDatabase, walFileBytes } from "../sqlite/data-directory-files.js";
import { asFailure, ExportFailed, noSpaceForCopy, StorageFailure } from "../sqlite/storage-errors.js";
import type { KnownChange, StateFileCheck } from "../state/file/inspect-state-file.js";
import { openStateReader, type StateReaderHandle } from "../state/file/open-reader.js";
import { checkpointFramesMin } from "../state/file/state-file-connection.js";
import { addNewTables, type RecentMemory, sharedRecentMemory } from "../state/index/memory.js";
import type { Applied, Compaction, CopyPace, HashResult, StateReader } from "../state/types.js";
import { CopyPolicy } from "./copy-throttle.js";
import type { ExportOutcome, HelperWork } from "./helper-thread.js";
import { packEntries, unpackApplied } from "./packed-batches.js";
import type { RangeWork } from "./range-thread.js";
import { RangeThreadClient } from "./range-thread-client.js";
import { ReadPoints } from "./read-points.js";
import type {
  CompactionProgress,
  CompactionStep,
  CopyStep,
  CopyUse,
  HashOutcome,
  LogRunner,
  MergeProgress,
  StateImage,
  StateRunner,
  StateSummary,
  TimedCheck,
  WorkObserver,
} from "./runner-interfaces.js";
import { storeActivity } from "./runner-interfaces.js";
import { StateFileOwner } from "./state-file-owner.js";
import { batchBytes } from "./storage-work.js";
import type { StateThreadOptions, StoreWork, Written } from "./store-thread.js";
import { FailureLatch, ThreadLink } from "./thread-link.js";
import { loadLog, threadedLog } from "./threaded-log.js";
import { buffersOf } from "./transfer-buffer.js";
import { Checkpoints } from "./wal-checkpoints.js";
import { WriteBack } from "./write-back.js";

interface ThreadsOptions {
  readonly log: LogStoreOptions;
  /** Returns the options for opening the state. `initial` is the contents of the opened log, which include the state file's name. */
  readonly state: (initial: InitialState) => StateThreadOptions;
  /** Called once if any thread fails after the files have been opened. The process must then exit. */
  readonly onFatal: (error: unknown) => void;
  readonly observer: WorkObserver | undefined;
}

/** A member's open data directory. The owner must close the log first and then the state. */
export interface Durable {
  /**
   * The contents of the log when it was opened. With worker threads, `initial.entries` is emptied at the first append, since the Raft core
   * has already loaded the entries by then.
   */
  readonly initial: InitialState;
  readonly log: LogRunner;
  readonly state: StateRunner;
}

/**
 * Opens a data directory on the worker threads. The log is opened first, because it stores the state file's name. If opening fails, waits
 * until the threads have exited and the directory is unlocked, and then rejects with StorageRefused or StorageFailure.
 */
export function openThreads(threads: SpawnedThreads, options: ThreadsOptions): Promise<Durable> {
  return new Promise((resolve, reject) => {
    threads.latch.onFailure((error) => threads.close(() => reject(error)));
    const { dir, bootstrap, unsafeNoFsync } = options.log;
    loadLog(threads.store, { dir, bootstrap, unsafeNoFsync }, (initial) => {
      openState(threads, options, initial, (state) => {
        threads.latch.onFailure(options.onFatal);
        const log = threadedLog(threads.store, options.observer, () => initial.entries.splice(0));
        resolve({ initial, log, state });
      });
    });
  });
}

function openState(
  threads: SpawnedThreads,
  options: ThreadsOptions,
  initial: InitialState,
  done: (state: StateRunner) => void,
): void {
  const recent = sharedRecentMemory();
  const activity = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const stateOptions = { ...options.state(initial), recent, activity, defersCheckpoint: true, keepsReplacedFile: true };
  threads.store.call("openState", stateOptions, ({ tables, pages = 0 }) => {
    addNewTables(recent, tables ?? []);
    const state = new ThreadedState(threads, stateOptions, options.observer);
    if (pages >= checkpointFramesMin) state.truncateWal();
    done(state);
  });
}

/**
 * The worker threads before they have opened any file. The owner must either pass this object to {@link openThreads} or call `close`. The
 * store thread starts immediately, so that its code loads while the owner is still deciding what to open.
 */
export class SpawnedThreads {
  readonly latch = new FailureLatch();
  readonly store: ThreadLink<StoreWork>;
  readonly helper: ThreadLink<HelperWork>;
  readonly ranges: ThreadLink<RangeWork>;
  /** A second range thread that only measures writes, so that they never wait for a client's long read. */
  readonly costs: ThreadLink<RangeWork>;

  /** `entries` is the directory of the compiled thread files. Defaults to this file's directory. */
  constructor(entries: URL = new URL("./", import.meta.url)) {
    const { latch } = this;
    this.store = new ThreadLink({ name: "store", entry: new URL("./store-thread.js", entries), latch });
    // The other threads start on their first request, so that they do not slow down the store thread's startup.
    this.helper = new ThreadLink({ name: "helper", entry: new URL("./helper-thread.js", entries), latch });
    this.ranges = new ThreadLink({ name: "ranges", entry: new URL("./range-thread.js", entries), latch });
    this.costs = new ThreadLink({ name: "costs", entry: new URL("./range-thread.js", entries), latch });
    this.store.start();
  }

  /** Stops the threads without opening anything, then calls `done`. */
  close(done: () => void): void {
    this.costs.close(() => this.ranges.close(() => this.helper.close(() => this.store.close(done))));
  }
}

/** The options with which the store thread has opened the state. */
type OpenedState = StateThreadOptions & { readonly recent: RecentMemory; readonly activity: Int32Array };

class ThreadedState implements StateRunner {
  readonly reader: StateReader;
  private readonly threads: SpawnedThreads;
  private readonly opened: OpenedState;
  private readonly observer: WorkObserver | undefined;
  private readonly owner: StateFileOwner;
  private readonly rangeWorkers: readonly RangeThreadClient[];
  private readonly handle: StateReaderHandle;
  /** Called when an operation on the main thread fails. The process must then exit. */
  private readonly onFailure = (failure: unknown): void => this.threads.latch.fail(failure);
  private checkpoints: Checkpoints;
  private readonly readPoints: ReadPoints;
  private readonly copyPolicy = new CopyPolicy();
  private readonly stopping = new AbortController();
  /** Whether the store thread's last report had an open transaction. */
  private hasUncommitted = false;
  /** When each unfinished `apply` was submitted, in order. */
  private readonly appliesMs: number[] = [];
  /**
   * The background syncs of the copies that the helper thread is writing. Once a copy is complete, `reports` tracks it until its result
   * has been reported.
   */
  private readonly writeBacks = new Set<WriteBack>();
  private readonly reports = new Set<Promise<void>>();

  constructor(threads: SpawnedThreads, opened: OpenedState, observer: WorkObserver | undefined) {
    const { dir, file, recent } = opened;
    this.threads = threads;
    this.opened = opened;
    this.observer = observer;
    this.owner = new StateFileOwner({ dir, file, recent });
    const onRead = (): void => this.handle.invalidate("no auth");
    const rangeWorker = new RangeThreadClient({ thread: threads.ranges, owner: this.owner, onRead });
    const costWorker = new RangeThreadClient({ thread: threads.costs, owner: this.owner, onRead });
    this.rangeWorkers = [rangeWorker, costWorker];
    this.handle = openStateReader({
      dir,
      file,
      recent,
      onFailure: this.onFailure,
      afterIteration: setImmediate,
      rangeOnWorker: (...range) => rangeWorker.read(...range),
      readOnWorker: (read, ...rest) => (read.kind === "cost" ? costWorker : rangeWorker).readWhole(read, ...rest),
    });
    this.reader = this.handle.reader;
    this.checkpoints = this.checkpointsOfFile();
    this.readPoints = new ReadPoints(threads.store, () => this.checkpoints);
  }

  get file(): string {
    return this.owner.file;
  }

  applyingMs(): number {
    const [oldestMs] = this.appliesMs;
    const isApplying = Atomics.load(this.opened.activity, 0) !== storeActivity.other;
    return isApplying && oldestMs !== undefined ? performance.now() - oldestMs : 0;
  }

  isWritingLog(): boolean {
    return Atomics.load(this.opened.activity, 0) === storeActivity.writingLogInApply;
  }

  private get closing(): boolean {
    return this.stopping.signal.aborted;
  }

  apply(entries: readonly Entry[], done: (applied: readonly Applied[]) => void): void {
    const nowMs = performance.now();
    this.appliesMs.push(nowMs);
    this.copyPolicy.applied(batchBytes({ entries }), nowMs);
    this.threads.store.call("apply", `${entries[0]?.index ?? 1} ${entries.at(-1)?.index ?? 0}`, (response) => {
      this.appliesMs.shift();
      const { applied, durationMs, times, pages, tables } = unpackApplied(response, this.handle);
      const batch = this.wrote({ result: applied, pages, tables });
      this.observer?.stateApplied({ entries, durationMs, times });
      const changesAccess = batch.some(
        ({ auth, result }) => auth !== undefined || (result.kind === "ok" && result.response.kind === "alarm"),
      );
      this.handle.invalidate(changesAccess ? "auth" : "no auth");
      done(batch);
    });
  }

  commit(done: () => void): void {
    if (!this.hasUncommitted) return done();
    this.threads.store.call("commit", undefined, (pages) => {
      this.wrote({ result: undefined, pages, tables: undefined });
      done();
    });
  }

  mergeStep(keysMax: number, done: (progress: MergeProgress) => void): void {
    this.threads.store.call("mergeStep", keysMax, (written) => done(this.wrote(written)));
  }

  /** Takes note of what the store thread's work has changed, and returns the work's result. */
  private wrote<Result>({ result, pages, tables }: Written<Result>): Result {
    this.hasUncommitted = pages === undefined;
    // Any commit makes `commit` return at once, so the next read must not use an earlier snapshot.
    if (pages !== undefined) this.handle.invalidate("no auth");
    this.checkpoints.changed(pages ?? 0);
    if (tables === undefined || this.closing) return result;
    addNewTables(this.opened.recent, tables);
    this.owner.addTables(tables);
    return result;
  }

  makeDurable(done: (appliedIndex: number) => void): void {
    this.threads.store.call("makeDurable", undefined, done);
  }

  compactStep(request: CompactionStep, done: (progress: CompactionProgress) => void): void {
    this.threads.store.call("compactStep", request, (written) => {
      const { more, step } = this.wrote(written);
      this.observer?.compactedStep(step);
      done({ more, durationMs: step.durationMs });
    });
  }

  check(rowsMax: number, done: (step: TimedCheck) => void): void {
    this.owner.attach(this.threads.helper).call("check", rowsMax, (step) => {
      if (step.repairs === undefined) return done(step);
      this.threads.store.call("repair", step.repairs, (written) => done(this.wrote({ ...written, result: step })));
    });
  }

  checkpoint(): void {
    this.checkpoints.begin();
  }

  truncateWal(): void {
    this.checkpoints.truncateSoon();
  }

  walBytes(): number {
    return walFileBytes(join(this.opened.dir, this.file));
  }

  exportTo(path: string, done: (result: StateSummary | ExportFailed) => void, use?: CopyUse): void {
    this.commitAndRunOnHelper(() => this.export(path, done, use));
  }

  holdReadPoint(done: (image: StateImage | undefined) => void): void {
    this.readPoints.hold(done);
  }

  private export(path: string, done: (result: StateSummary | ExportFailed) => void, use: CopyUse | undefined): void {
    const writeBack = new WriteBack(path);
    this.writeBacks.add(writeBack);
    // The WAL grows during the copy. An automatic checkpoint would then move all of it at once, on the thread that applies entries.
    this.threads.store.call("checkpoint", "suspend", () => undefined);
    const isThrottled = this.copyPolicy.startCopy(this.reader.size().inUseBytes, performance.now());
    const signals = isThrottled ? this.copyPolicy.signals : undefined;
    if (isThrottled && use === "replacement") this.checkpoints.postpone();
    this.threads.helper.call("exportTo", { path, signals }, (outcome) => {
      this.writeBacks.delete(writeBack);
      this.checkpoints.copied();
      const report = this.report(finishExport(path, writeBack, outcome), done).finally(() =>
        this.reports.delete(report),
      );
      this.reports.add(report);
    });
  }

  applyToCopy({ entries, ...step }: CopyStep, done: (failure: ExportFailed | undefined) => void): void {
    const packed = packEntries(entries);
    const request = { ...step, copy: this.opened, entries: packed };
    this.threads.helper.call("applyToCopy", request, (failure) => done(exportFailure(failure)), buffersOf(packed));
  }

  syncCopy(pace: CopyPace, done: (failure: ExportFailed | undefined) => void): void {
    this.threads.helper.call("syncCopy", pace, (failure) => done(exportFailure(failure)));
  }

  leaveCopy(done: () => void): void {
    this.checkpoints.truncateSoon();
    this.threads.helper.call("leaveCopy", undefined, done);
  }

  hashKv(revision: number, done: (outcome: HashOutcome) => void): void {
    this.commitAndRunOnHelper(() => this.threads.helper.call("hashKv", revision, done));
  }

  hashCompaction(compaction: Compaction, done: (hash: HashResult | undefined) => void): void {
    this.owner.attach(this.threads.helper).call("hashCompaction", compaction, done);
  }

  hashAll(done: (hash: number) => void): void {
    this.commitAndRunOnHelper(() => this.threads.helper.call("hashAll", undefined, done));
  }

  receive(path: string, done: (reception: StateFileCheck) => void, known?: KnownChange): void {
    this.threads.helper.call("receive", [path, known], done);
  }

  /** Switches to another state file. Reads are not interrupted: they use the old file until the new file is open. */
  open(file: string, done: () => void): void {
    const { checkpoints, owner, handle } = this;
    checkpoints.stop();
    this.threads.store.call("switchFile", file, (written) => {
      this.wrote(written);
      // Releasing the old file's descriptors drops its SQLite locks and truncates it, so wait until every reader has switched files.
      checkpoints.retainDescriptors();
      owner.replace(file, () => checkpoints.releaseDescriptors());
      this.checkpoints = this.checkpointsOfFile();
      handle.switchFile(file);
      checkpoints.releaseFiles();
      done();
    });
  }

  /** Closes all SQLite connections. The writing connection is closed last, because otherwise SQLite would not checkpoint the entire WAL. */
  close(done: () => void): void {
    this.stopping.abort();
    this.owner.detachAll();
    this.copyPolicy.stop();
    this.checkpoints.stop();
    const readsEnded = this.readPoints.stop();
    // Stop the background syncs here. They normally stop when the helper thread responds, but no response arrives after a failure.
    for (const writeBack of this.writeBacks) void writeBack.stop().catch(this.onFailure);
    const closed = this.rangeWorkers.map((worker) => new Promise<void>((resolve) => worker.close(resolve)));
    void Promise.all(closed).then(() => this.threads.helper.close(() => void this.closeState(readsEnded, done)));
  }

  private async closeState(readsEnded: Promise<void>, done: () => void): Promise<void> {
    await Promise.all([readsEnded, ...this.reports]);
    const closed = (): void => {
      this.readPoints.closeFiles();
      this.checkpoints.releaseFiles();
      done();
    };
    this.threads.store.close(closed, () => this.handle.close());
  }

  private checkpointsOfFile(): Checkpoints {
    const { store, helper } = this.threads;
    return new Checkpoints({
      path: join(this.opened.dir, this.file),
      syncs: this.opened.unsafeNoFsync !== true,
      checkpointMost: (done) => this.owner.attach(helper).call("checkpoint", undefined, done),
      checkpointRest: (part, done) => store.call("checkpoint", part, done),
      closing: this.stopping.signal,
      onFailure: this.onFailure,
    });
  }

  /** Reports the result of an export once the copy is synced and closed. */
  private async report<Result>(finished: Promise<Result>, done: (result: Result) => void): Promise<void> {
    try {
      done(await finished);
    } catch (error) {
      this.onFailure(error);
    }
  }

  /** Submits work that must see every applied batch. The helper thread reads only committed ones. */
  private commitAndRunOnHelper(work: () => void): void {
    this.commit(() => {
      if (this.closing) return;
      this.owner.attach(this.threads.helper);
      work();
    });
  }
}

function exportFailure(message: string | undefined): ExportFailed | undefined {
  return message === undefined ? undefined : new ExportFailed(message);
}

/**
 * Stops syncing the copy and returns the export's result. A full disk is returned as ExportFailed. Any other sync failure throws
 * StorageFailure, because the contents of the disk are then unknown.
 */
async function finishExport(
  path: string,
  writeBack: WriteBack,
  outcome: ExportOutcome,
): Promise<StateSummary | ExportFailed> {
  try {
    await writeBack.stop();
  } catch (error) {
    const failure = asFailure(error, path);
    if (!(failure instanceof StorageFailure) || failure.reason !== "full") throw failure;
    removeDatabase(path);
    return noSpaceForCopy(path, error);
  }
  return outcome.kind === "exported" ? outcome.facts : new ExportFailed(outcome.message);
}
