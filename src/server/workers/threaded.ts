/**
 * Runs a member's log and state on worker threads. The store thread owns the files, writes the log and applies entries. The helper thread
 * does slow work on the state file, and the range thread serves long reads. The main thread reads the state through its own connection,
 * which never waits for a writer.
 */
import { type FileHandle, open } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Entry } from "../raft/types.js";
import type { LogStoreOptions } from "../raft-log/log-store.js";
import type { InitialState } from "../raft-log/types.js";
import { asFailure, ExportFailed, StorageFailure } from "../sqlite/failure.js";
import { removeDatabase } from "../sqlite/files.js";
import type { StateFileCheck } from "../state/inspect.js";
import { openStateReader, type StateReaderHandle } from "../state/reader.js";
import type { Applied, Compaction, HashResult, StateReader } from "../state/types.js";
import { Checkpoints } from "./checkpoints.js";
import type { ExportOutcome, HelperWork } from "./helper-thread.js";
import { batchBytes, walFileBytes } from "./inline.js";
import { packEntries, unpackApplied, unpackOwnEntries } from "./packing.js";
import type { RangeWork } from "./range-thread.js";
import { RangeWorker } from "./range-worker.js";
import { ReadPoints } from "./read-points.js";
import type { StateThreadOptions, StoreWork } from "./store-thread.js";
import { FailureLatch, ThreadLink } from "./thread-link.js";
import type {
  CompactionProgress,
  CompactionStep,
  CopyStep,
  HashOutcome,
  LogRunner,
  StateImage,
  StateRunner,
  StateSummary,
  TimedCheck,
  WorkObserver,
} from "./types.js";

interface ThreadsOptions {
  readonly log: LogStoreOptions;
  /** Returns the options for opening the state, given the opened log, which names the state file. */
  readonly state: (initial: InitialState) => StateThreadOptions;
  /** Called once, with the first failure of any thread after opening. The process must then exit. */
  readonly onFatal: (error: unknown) => void;
  readonly observer: WorkObserver | undefined;
}

/** A member's open data directory. The owner must close the log first and then the state. */
export interface Durable {
  /** With threads, `initial.entries` is emptied at the first append, by which time the Raft core has taken the entries. */
  readonly initial: InitialState;
  readonly log: LogRunner;
  readonly state: StateRunner;
}

/**
 * Opens a data directory on the worker threads: first the log, which names the state file, then the state. Rejects with the stores' own
 * StorageRefused or StorageFailure, after the threads have exited and the directory is unlocked.
 */
export function openThreads(threads: SpawnedThreads, options: ThreadsOptions): Promise<Durable> {
  return new Promise((resolve, reject) => {
    threads.latch.onFailure((error) => threads.close(() => reject(error)));
    const { dir, bootstrap, unsafeNoFsync } = options.log;
    threads.store.call("openLog", { dir, bootstrap, unsafeNoFsync }, (packed) => {
      const { entries: packedEntries, ...others } = packed;
      const entries = unpackOwnEntries(packedEntries);
      const initial = { ...others, entries };
      openState(threads, options, initial, (state) => {
        threads.latch.onFailure(options.onFatal);
        const log = threadedLog(threads.store, options.observer, () => entries.splice(0));
        resolve({ initial, log, state });
      });
    });
  });
}

function openState(
  { store, helper, ranges, latch }: SpawnedThreads,
  options: ThreadsOptions,
  initial: InitialState,
  done: (state: StateRunner) => void,
): void {
  const { observer } = options;
  const stateOptions = options.state(initial);
  const { dir, file } = stateOptions;
  const onFailure = (failure: unknown): void => latch.fail(failure);
  const caller = { origin: initial.identity.memberId, boot: initial.bootCount };
  store.call("openState", { options: stateOptions, caller }, () => {
    const rangeWorker = new RangeWorker({ thread: ranges, dir, file, onRead: () => reader.invalidate("no auth") });
    const reader = openStateReader({
      dir,
      file,
      onFailure,
      afterIteration: setImmediate,
      rangeOnWorker: (...range) => rangeWorker.read(...range),
      readOnWorker: (...range) => rangeWorker.readWhole(...range),
    });
    done(new ThreadedState({ store, helper, rangeWorker, reader, opened: stateOptions, observer, onFailure }));
  });
}

/**
 * The worker threads before they have opened anything. The owner must pass them to {@link openThreads} or close them. The store thread
 * starts loading its code immediately, while the owner determines what to open.
 */
export class SpawnedThreads {
  readonly latch = new FailureLatch();
  readonly store: ThreadLink<StoreWork>;
  readonly helper: ThreadLink<HelperWork>;
  readonly ranges: ThreadLink<RangeWork>;

  /** `entries` is the directory of the compiled thread files. Defaults to this file's directory. */
  constructor(entries: URL = new URL("./", import.meta.url)) {
    const { latch } = this;
    this.store = new ThreadLink({ name: "store", entry: new URL("./store-thread.js", entries), latch });
    // These start on their first request, so that they do not slow down the store thread's startup.
    this.helper = new ThreadLink({ name: "helper", entry: new URL("./helper-thread.js", entries), latch });
    this.ranges = new ThreadLink({ name: "ranges", entry: new URL("./range-thread.js", entries), latch });
    this.store.start();
  }

  /** Stops the threads without opening anything, then calls `done`. */
  close(done: () => void): void {
    this.ranges.close(() => this.helper.close(() => this.store.close(done)));
  }
}

/** Returns a runner for the log on the store thread. `onFirst` is called at the first append. */
function threadedLog(link: ThreadLink<StoreWork>, observer: WorkObserver | undefined, onFirst: () => void): LogRunner {
  let first = true;
  return {
    append: (batch, done) => {
      if (first) onFirst();
      first = false;
      const { hardState, truncateFrom, compact, install } = batch;
      const entries = packEntries(batch.entries);
      const onAppended = ({ durationMs }: { readonly durationMs: number }): void => {
        observer?.logAppended(durationMs, batchBytes(batch));
        done();
      };
      link.call("append", { hardState, truncateFrom, compact, install, entries }, onAppended, [entries]);
    },
    switchStateFile: (file, done) => link.call("switchStateFile", file, () => done()),
    check: (rowsMax, done) => link.call("checkLog", rowsMax, done),
    // The thread closes the log and then the state when the state runner is closed.
    close: (done) => done(),
  };
}

interface ThreadedStateOptions {
  readonly store: ThreadLink<StoreWork>;
  readonly helper: ThreadLink<HelperWork>;
  readonly rangeWorker: RangeWorker;
  readonly reader: StateReaderHandle;
  /** The options with which the state was opened. Both threads and the reader have its file open. */
  readonly opened: StateThreadOptions;
  readonly observer: WorkObserver | undefined;
  /** Called with failures on this thread. The process must then exit. */
  readonly onFailure: (failure: unknown) => void;
}

/** Estimated pages dirtied per deleted row: its page, that page's siblings if it becomes empty, and their parent. */
const pagesPerDeletion = 4;

class ThreadedState implements StateRunner {
  readonly reader: StateReader;
  file: string;
  private readonly options: ThreadedStateOptions;
  /** The data directory. */
  private readonly dir: string;
  private helperFile: string | undefined;
  private checkpoints: Checkpoints;
  private readonly readPoints: ReadPoints;
  private closing = false;
  /** True while the store thread is opening another file and deleting this one. */
  private switching = false;
  private readonly postponed: (() => void)[] = [];
  /** Copies that the helper is writing, and finished copies whose result has not been reported yet. */
  private readonly writeBacks = new Set<WriteBack>();
  private readonly reports = new Set<Promise<void>>();

  constructor(options: ThreadedStateOptions) {
    this.options = options;
    this.reader = options.reader.reader;
    this.dir = options.opened.dir;
    this.file = options.opened.file;
    this.checkpoints = this.checkpointsOfFile();
    this.readPoints = new ReadPoints(options.store, () => this.checkpoints);
  }

  apply(entries: readonly Entry[], done: (applied: readonly Applied[]) => void): void {
    const packed = packEntries(entries);
    const bytes = packed.byteLength;
    this.options.store.call(
      "apply",
      packed,
      ({ applied, durationMs, times }) => {
        this.options.observer?.stateApplied({ entries, durationMs, times });
        const { reader } = this.options;
        const batch = unpackApplied(applied, reader);
        reader.invalidate(batch.some(({ auth }) => auth !== undefined) ? "auth" : "no auth");
        done(batch);
        this.checkpoints.changed({ entries: entries.length, bytes });
      },
      [packed],
    );
  }

  makeDurable(done: (appliedIndex: number) => void): void {
    this.options.store.call("makeDurable", undefined, done);
  }

  compactStep(request: CompactionStep, done: (progress: CompactionProgress) => void): void {
    this.options.store.call("compactStep", request, ({ more, step }) => {
      this.options.observer?.compactedStep(step);
      this.checkpoints.changed({ pages: step.deletedRevisions * pagesPerDeletion });
      done({ more, durationMs: step.durationMs });
    });
  }

  check(rowsMax: number, done: (step: TimedCheck) => void): void {
    this.runOnHelper(() => this.options.helper.call("check", rowsMax, done));
  }

  checkpoint(): void {
    this.checkpoints.begin();
  }

  truncateWal(): void {
    this.checkpoints.truncateSoon();
  }

  walBytes(): number {
    return walFileBytes(join(this.dir, this.file));
  }

  exportTo(path: string, done: (result: StateSummary | ExportFailed) => void): void {
    this.runOnHelper(() => this.export(path, done));
  }

  holdReadPoint(done: (image: StateImage | undefined) => void): void {
    this.readPoints.hold(done);
  }

  private export(path: string, done: (result: StateSummary | ExportFailed) => void): void {
    const writeBack = new WriteBack(path);
    this.writeBacks.add(writeBack);
    this.options.helper.call("exportTo", path, (outcome) => {
      this.writeBacks.delete(writeBack);
      const report = this.report({ path, writeBack, outcome }, done).finally(() => this.reports.delete(report));
      this.reports.add(report);
    });
  }

  applyToCopy({ entries, ...step }: CopyStep, done: (failure: ExportFailed | undefined) => void): void {
    const packed = packEntries(entries);
    const request = { ...step, copy: this.options.opened, entries: packed };
    this.options.helper.call("applyToCopy", request, (failure) => done(exportFailure(failure)), [packed]);
  }

  syncCopy(done: (failure: ExportFailed | undefined) => void): void {
    this.options.helper.call("syncCopy", undefined, (failure) => done(exportFailure(failure)));
  }

  leaveCopy(done: () => void): void {
    this.options.helper.call("leaveCopy", undefined, done);
  }

  hashKv(revision: number, done: (outcome: HashOutcome) => void): void {
    this.runOnHelper(() => this.options.helper.call("hashKv", revision, done));
  }

  hashCompaction(compaction: Compaction, done: (hash: HashResult | undefined) => void): void {
    this.runOnHelper(() => this.options.helper.call("hashCompaction", compaction, done));
  }

  hashAll(done: (hash: number) => void): void {
    this.runOnHelper(() => this.options.helper.call("hashAll", undefined, done));
  }

  receive(path: string, done: (reception: StateFileCheck) => void): void {
    this.options.helper.call("receive", path, done);
  }

  /** Reads continue throughout, using the old file until the new one is open. */
  open(file: string, done: () => void): void {
    const { store, reader, rangeWorker } = this.options;
    this.switching = true;
    const { checkpoints } = this;
    checkpoints.stop();
    store.call("switchFile", file, () => {
      this.switching = false;
      this.file = file;
      this.checkpoints = this.checkpointsOfFile();
      reader.switchFile(file);
      rangeWorker.switchFile(file);
      // The helper still has the deleted file open as a database, so closing our descriptors first would drop its locks.
      if (this.helperFile !== undefined && !this.closing) this.openHelper(() => checkpoints.releaseFiles());
      else checkpoints.releaseFiles();
      done();
      for (const work of this.postponed.splice(0)) if (!this.closing) this.runOnHelper(work);
    });
  }

  /** Closes the writing connection last, because only then is the entire WAL checkpointed. */
  close(done: () => void): void {
    const { helper, rangeWorker } = this.options;
    this.closing = true;
    this.checkpoints.stop();
    const readsEnded = this.readPoints.stop();
    // The helper's responses would also stop these, but no response arrives after a failure.
    for (const writeBack of this.writeBacks) void writeBack.stop().catch(this.options.onFailure);
    rangeWorker.close(() => helper.close(() => void this.closeState(readsEnded, done)));
  }

  private async closeState(readsEnded: Promise<void>, done: () => void): Promise<void> {
    await Promise.all([readsEnded, ...this.reports]);
    const closed = (): void => {
      this.readPoints.closeFiles();
      this.checkpoints.releaseFiles();
      done();
    };
    this.options.store.close(closed, () => this.options.reader.close());
  }

  private checkpointsOfFile(): Checkpoints {
    const { store, helper, opened, onFailure } = this.options;
    return new Checkpoints({
      path: join(this.dir, this.file),
      syncs: opened.unsafeNoFsync !== true,
      checkpointMost: (done) => {
        this.openHelper();
        helper.call("checkpoint", undefined, done);
      },
      checkpointRest: (part, done) => store.call("checkpoint", part, done),
      onFailure,
    });
  }

  /** Reports the result of an export once the copy is synced and closed. */
  private async report(copy: WrittenCopy, done: (result: StateSummary | ExportFailed) => void): Promise<void> {
    try {
      done(await finishExport(copy));
    } catch (error) {
      this.options.onFailure(error);
    }
  }

  /** Submits work to the helper. During a file switch the work is postponed, because the helper could fail to open the old file. */
  private runOnHelper(work: () => void): void {
    if (this.switching) {
      this.postponed.push(work);
      return;
    }
    this.openHelper();
    work();
  }

  /** The helper opens the state file on its first request, and reopens it after a switch. */
  private openHelper(opened: () => void = () => undefined): void {
    if (this.helperFile === this.file) return opened();
    this.helperFile = this.file;
    this.options.helper.call("open", { dir: this.dir, file: this.file }, opened);
  }
}

function exportFailure(message: string | undefined): ExportFailed | undefined {
  return message === undefined ? undefined : new ExportFailed(message);
}

/** A copy that the helper has finished writing. */
interface WrittenCopy {
  readonly path: string;
  readonly writeBack: WriteBack;
  readonly outcome: ExportOutcome;
}

/** Throws StorageFailure if the contents of the disk are unknown. */
async function finishExport({ path, writeBack, outcome }: WrittenCopy): Promise<StateSummary | ExportFailed> {
  try {
    await writeBack.stop();
  } catch (error) {
    const failure = asFailure(error, path);
    if (!(failure instanceof StorageFailure) || failure.reason !== "full") throw failure;
    removeDatabase(path);
    return new ExportFailed(`no space for ${path}`, { cause: error });
  }
  return outcome.kind === "exported" ? outcome.facts : new ExportFailed(outcome.message);
}

/** Pause between syncs. It is the shortest possible timer, so that each sync is small. */
const syncPauseMs = 1;

/**
 * Syncs a file repeatedly while another thread writes it, from its creation until {@link WriteBack.stop}. Syncing a gigabyte only at the
 * end would stall every other fsync on the machine, including the Raft log's, for 200 ms. Without any sync, the OS would cause the same
 * stall half a minute later.
 */
export class WriteBack {
  private readonly running: Promise<void>;
  private stopping = false;

  constructor(path: string) {
    this.running = this.run(path);
    // The failure is reported to the caller of `stop`.
    this.running.catch(() => undefined);
  }

  /**
   * Resolves when the file is closed. Until then it must not be opened as a database, since closing a file drops all of the process's locks
   * on it. Rejects with a system error if a sync failed, in which case the contents of the disk are unknown.
   */
  stop(): Promise<void> {
    this.stopping = true;
    return this.running;
  }

  private async run(path: string): Promise<void> {
    const file = await this.opened(path);
    if (file === undefined) return;
    try {
      while (!this.stopping) {
        await file.datasync();
        await rest();
      }
    } finally {
      await file.close();
    }
  }

  /** Returns undefined if stopped before the file existed. */
  private async opened(path: string): Promise<FileHandle | undefined> {
    while (!this.stopping) {
      try {
        return await open(path, "r+");
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
      await rest();
    }
    return undefined;
  }
}

/** Does not keep the process alive. */
async function rest(): Promise<void> {
  await delay(syncPauseMs, undefined, { ref: false });
}
