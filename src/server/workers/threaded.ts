/**
 * A member's log and state behind two threads. One owns the files: it writes the log and applies. The other helps with
 * what takes long on the state file. The thread of the event loop reads the state through a connection of its own,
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
import type { Reception } from "../state/inspect.js";
import { openStateReader, type StateReaderHandle } from "../state/reader.js";
import type { Applied, Compaction, HashResult, StateReader } from "../state/types.js";
import { Checkpoints } from "./checkpoints.js";
import type { ExportOutcome, HelperWork } from "./helper-thread.js";
import { bytesOf, walBytesOf } from "./inline.js";
import { packEntries, unpackApplied, unpackOwnEntries } from "./packing.js";
import type { RangeWork } from "./range-thread.js";
import { RangesAside } from "./ranges-aside.js";
import { ReadPoints } from "./read-points.js";
import type { StateThreadOptions, StoreWork } from "./store-thread.js";
import { FailureLatch, ThreadLink } from "./thread-link.js";
import type {
  CompactionProgress,
  CompactionStep,
  CopyStep,
  HashOutcome,
  LogRunner,
  StateFacts,
  StateImage,
  StateRunner,
  TimedCheck,
  WorkObserver,
} from "./types.js";

interface ThreadsOptions {
  readonly log: LogStoreOptions;
  /** What the state is opened with, once the log has said where it is. */
  readonly state: (initial: InitialState) => StateThreadOptions;
  /** Told once, about the first failure of any thread after the opening. The process must end then. */
  readonly onFatal: (error: unknown) => void;
  readonly observer: WorkObserver | undefined;
}

/** A member's data directory, opened. Its owner closes the log first and then the state. */
export interface Durable {
  /** With threads, its entries are dropped at the first append: the core has taken them over by then. */
  readonly initial: InitialState;
  readonly log: LogRunner;
  readonly state: StateRunner;
}

/**
 * Lets threads open a data directory: first the log, which says where the state is, then the state. Rejects with
 * StorageRefused or StorageFailure, as the stores' own openers throw them; the threads have ended then, and the
 * directory is free.
 */
export function openThreads(threads: SpawnedThreads, options: ThreadsOptions): Promise<Durable> {
  return new Promise((resolve, reject) => {
    threads.latch.tell((error) => threads.close(() => reject(error)));
    const { dir, bootstrap, unsafeNoFsync } = options.log;
    threads.store.ask("openLog", { dir, bootstrap, unsafeNoFsync }, (packed) => {
      const { entries: packedEntries, ...others } = packed;
      const entries = unpackOwnEntries(packedEntries);
      const initial = { ...others, entries };
      openState(threads, options, initial, (state) => {
        threads.latch.tell(options.onFatal);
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
  store.ask("openState", { options: stateOptions, caller }, () => {
    const aside = new RangesAside({ thread: ranges, dir, file, onRead: () => reader.outdated("no auth") });
    const reader = openStateReader({
      dir,
      file,
      onFailure,
      afterTurn: setImmediate,
      rangeAside: (...range) => aside.read(...range),
      wholeAside: (...range) => aside.readWhole(...range),
    });
    done(new ThreadedState({ store, helper, aside, reader, opened: stateOptions, observer, onFailure }));
  });
}

/**
 * The threads, which hold nothing yet: their owner passes them to {@link openThreads} or closes them. The store
 * thread loads its code at once, while the owner finds out what to open.
 */
export class SpawnedThreads {
  readonly latch = new FailureLatch();
  readonly store: ThreadLink<StoreWork>;
  readonly helper: ThreadLink<HelperWork>;
  readonly ranges: ThreadLink<RangeWork>;

  /** `entries` is the directory of the compiled thread files; beside this file if undefined. */
  constructor(entries: URL = new URL("./", import.meta.url)) {
    const { latch } = this;
    this.store = new ThreadLink({ name: "store", entry: new URL("./store-thread.js", entries), latch });
    // These start with their first work, so that they do not slow down the start of the store thread.
    this.helper = new ThreadLink({ name: "helper", entry: new URL("./helper-thread.js", entries), latch });
    this.ranges = new ThreadLink({ name: "ranges", entry: new URL("./range-thread.js", entries), latch });
    this.store.start();
  }

  /** Instead of opening: ends the threads, then calls `done`. */
  close(done: () => void): void {
    this.ranges.close(() => this.helper.close(() => this.store.close(done)));
  }
}

/** The log in the store thread. `onFirst` is called at the first append. */
function threadedLog(link: ThreadLink<StoreWork>, observer: WorkObserver | undefined, onFirst: () => void): LogRunner {
  let first = true;
  return {
    append: (batch, done) => {
      if (first) onFirst();
      first = false;
      const { hardState, truncateFrom, compact, install } = batch;
      const entries = packEntries(batch.entries);
      const answered = ({ durationMs }: { readonly durationMs: number }): void => {
        observer?.logAppended(durationMs, bytesOf(batch));
        done();
      };
      link.ask("append", { hardState, truncateFrom, compact, install, entries }, answered, [entries]);
    },
    switchStateFile: (file, done) => link.ask("switchStateFile", file, () => done()),
    check: (rowsMax, done) => link.ask("checkLog", rowsMax, done),
    // The thread closes both files, in this order, when the state is closed.
    close: (done) => done(),
  };
}

interface ThreadedStateOptions {
  readonly store: ThreadLink<StoreWork>;
  readonly helper: ThreadLink<HelperWork>;
  readonly aside: RangesAside;
  readonly reader: StateReaderHandle;
  /** How the state was opened; both threads and the reader have its file open. */
  readonly opened: StateThreadOptions;
  readonly observer: WorkObserver | undefined;
  /** Told about failures in this thread. The process must end then. */
  readonly onFailure: (failure: unknown) => void;
}

/** The page of the row, those beside it when it gets empty, and the one above. */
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
  /** The store thread is opening another file and deletes this one. */
  private switching = false;
  private readonly postponed: (() => void)[] = [];
  /** Copies that the helper is writing, and those that are written and not reported yet. */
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
    this.options.store.ask(
      "apply",
      packed,
      ({ applied, durationMs, times }) => {
        this.options.observer?.stateApplied({ entries, durationMs, times });
        const { reader } = this.options;
        const batch = unpackApplied(applied, reader);
        reader.outdated(batch.some(({ auth }) => auth !== undefined) ? "auth" : "no auth");
        done(batch);
        this.checkpoints.changed({ entries: entries.length, bytes });
      },
      [packed],
    );
  }

  makeDurable(done: (appliedIndex: number) => void): void {
    this.options.store.ask("makeDurable", undefined, done);
  }

  compactStep(request: CompactionStep, done: (progress: CompactionProgress) => void): void {
    this.options.store.ask("compactStep", request, ({ more, step }) => {
      this.options.observer?.compactedStep(step);
      this.checkpoints.changed({ pages: step.deletedRevisions * pagesPerDeletion });
      done({ more, durationMs: step.durationMs });
    });
  }

  check(rowsMax: number, done: (step: TimedCheck) => void): void {
    this.whenInPlace(() => this.options.helper.ask("check", rowsMax, done));
  }

  checkpoint(): void {
    this.checkpoints.begin();
  }

  truncateWal(): void {
    this.checkpoints.truncateSoon();
  }

  walBytes(): number {
    return walBytesOf(join(this.dir, this.file));
  }

  exportTo(path: string, done: (result: StateFacts | ExportFailed) => void): void {
    this.whenInPlace(() => this.export(path, done));
  }

  holdReadPoint(done: (image: StateImage | undefined) => void): void {
    this.readPoints.hold(done);
  }

  private export(path: string, done: (result: StateFacts | ExportFailed) => void): void {
    const writeBack = new WriteBack(path);
    this.writeBacks.add(writeBack);
    this.options.helper.ask("exportTo", path, (outcome) => {
      this.writeBacks.delete(writeBack);
      const report = this.report({ path, writeBack, outcome }, done).finally(() => this.reports.delete(report));
      this.reports.add(report);
    });
  }

  applyToCopy({ entries, ...step }: CopyStep, done: (failure: ExportFailed | undefined) => void): void {
    const packed = packEntries(entries);
    const request = { ...step, copy: this.options.opened, entries: packed };
    this.options.helper.ask("applyToCopy", request, (failure) => done(exportFailure(failure)), [packed]);
  }

  syncCopy(done: (failure: ExportFailed | undefined) => void): void {
    this.options.helper.ask("syncCopy", undefined, (failure) => done(exportFailure(failure)));
  }

  leaveCopy(done: () => void): void {
    this.options.helper.ask("leaveCopy", undefined, done);
  }

  hashKv(revision: number, done: (outcome: HashOutcome) => void): void {
    this.whenInPlace(() => this.options.helper.ask("hashKv", revision, done));
  }

  hashCompaction(compaction: Compaction, done: (hash: HashResult | undefined) => void): void {
    this.whenInPlace(() => this.options.helper.ask("hashCompaction", compaction, done));
  }

  hashAll(done: (hash: number) => void): void {
    this.whenInPlace(() => this.options.helper.ask("hashAll", undefined, done));
  }

  receive(path: string, done: (reception: Reception) => void): void {
    this.options.helper.ask("receive", path, done);
  }

  /** Reads go on all the time, in the old file until the new one is open. */
  open(file: string, done: () => void): void {
    const { store, reader, aside } = this.options;
    this.switching = true;
    const { checkpoints } = this;
    checkpoints.stop();
    store.ask("switchFile", file, () => {
      this.switching = false;
      this.file = file;
      this.checkpoints = this.checkpointsOfFile();
      reader.switchFile(file);
      aside.switchFile(file);
      // The helper still has the deleted file open as a database: to close our descriptors first would drop its locks.
      if (this.helperFile !== undefined && !this.closing) this.openHelper(() => checkpoints.letGo());
      else checkpoints.letGo();
      done();
      for (const work of this.postponed.splice(0)) if (!this.closing) this.whenInPlace(work);
    });
  }

  /** The connection that writes is closed last: only then is the write-ahead log moved into the file as a whole. */
  close(done: () => void): void {
    const { helper, aside } = this.options;
    this.closing = true;
    this.checkpoints.stop();
    const readsEnded = this.readPoints.stop();
    // The helper's answers would stop them, too, but after a failure none comes.
    for (const writeBack of this.writeBacks) void writeBack.stop().catch(this.options.onFailure);
    aside.close(() => helper.close(() => void this.closeState(readsEnded, done)));
  }

  private async closeState(readsEnded: Promise<void>, done: () => void): Promise<void> {
    await Promise.all([readsEnded, ...this.reports]);
    const closed = (): void => {
      this.readPoints.closeFiles();
      this.checkpoints.letGo();
      done();
    };
    this.options.store.close(closed, () => this.options.reader.close());
  }

  private checkpointsOfFile(): Checkpoints {
    const { store, helper, opened, onFailure } = this.options;
    return new Checkpoints({
      path: join(this.dir, this.file),
      syncs: opened.unsafeNoFsync !== true,
      moveMost: (done) => {
        this.openHelper();
        helper.ask("checkpoint", undefined, done);
      },
      moveRest: (part, done) => store.ask("checkpoint", part, done),
      onFailure,
    });
  }

  /** Reports on a copy once it is on the disk and closed. */
  private async report(copy: WrittenCopy, done: (result: StateFacts | ExportFailed) => void): Promise<void> {
    try {
      done(await resultOf(copy));
    } catch (error) {
      this.options.onFailure(error);
    }
  }

  /**
   * Gives the helper work. While another file takes the place of this one, which the helper could no longer open, the
   * work waits.
   */
  private whenInPlace(work: () => void): void {
    if (this.switching) {
      this.postponed.push(work);
      return;
    }
    this.openHelper();
    work();
  }

  /** The helper opens the file when it first has work to do, and follows when another one takes its place. */
  private openHelper(opened: () => void = () => undefined): void {
    if (this.helperFile === this.file) return opened();
    this.helperFile = this.file;
    this.options.helper.ask("open", { dir: this.dir, file: this.file }, opened);
  }
}

function exportFailure(message: string | undefined): ExportFailed | undefined {
  return message === undefined ? undefined : new ExportFailed(message);
}

/** A copy that the helper has answered. */
interface WrittenCopy {
  readonly path: string;
  readonly writeBack: WriteBack;
  readonly outcome: ExportOutcome;
}

/** Throws StorageFailure if it is unknown what is on the disk. */
async function resultOf({ path, writeBack, outcome }: WrittenCopy): Promise<StateFacts | ExportFailed> {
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

/** Time between two syncs. As short as a timer can be, so that each sync is small. */
const syncPauseMs = 1;

/**
 * Syncs a file to the disk while another thread writes it, from the moment it exists until {@link WriteBack.stop}. To
 * sync a gigabyte only at its end would make every other fsync of the machine, those of the log too, wait for a fifth
 * of a second. Without any sync the system would do the same half a minute later.
 */
export class WriteBack {
  private readonly running: Promise<void>;
  private stopping = false;

  constructor(path: string) {
    this.running = this.run(path);
    // The failure is told to the caller of `stop`.
    this.running.catch(() => undefined);
  }

  /**
   * Resolves when the file is closed. Before that it must not be opened as a database: closing a file drops all locks
   * that a process has on it. Rejects with the system's error if a sync failed, after which it is unknown what is on
   * disk.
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

  /** Undefined if it was stopped before the file existed. */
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
