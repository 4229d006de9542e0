/**
 * Implements `LogRunner` and `StateRunner` on the calling thread, for tests and for the simulator. Each runner runs its tasks in order and
 * calls their callbacks in order. The simulator uses the `defer` option to delay tasks and callbacks. Without `defer`, they run
 * synchronously.
 */

import { join } from "node:path";
import type { Clock } from "../../runtime/clock.js";
import type { Entry } from "../raft/types.js";
import type { LogStore } from "../raft-log/types.js";
import { walFileBytes } from "../sqlite/data-directory-files.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import { receiveStateFile } from "../state/file/inspect-state-file.js";
import type { Applied, CheckpointPart, State } from "../state/types.js";
import type {
  CompactionProgress,
  CompactionStep,
  LogRunner,
  StateRunner,
  StateSummary,
  WorkObserver,
} from "./runner-interfaces.js";
import { Stopwatch } from "./stopwatch.js";
import {
  batchBytes,
  CopyUpdater,
  catchExportFailure,
  hashOutcome,
  summarizeCopy,
  timedCheck,
  timedMerge,
} from "./storage-work.js";

export interface InlineOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly observer: WorkObserver | undefined;
  readonly onFatal: (error: unknown) => void;
  /**
   * The task queue. A member's log runner and state runner share one queue, so that their tasks run in a single order, as they do on the
   * store thread.
   */
  readonly order: SerialWork;
  /** Delays each task and, separately, each callback. If undefined, both run immediately. */
  readonly defer?: Defer | undefined;
}

export interface InlineStateOptions extends InlineOptions {
  /** The data directory. */
  readonly dataDir: string;
  readonly log?: Pick<LogStore, "recordCommit"> | undefined;
}

export function inlineLog(store: LogStore, options: InlineOptions): LogRunner {
  const worker = new SerialWorker(options);
  const { clock, observer } = options;
  const nowMs = (): number => clock.monotonicMs();
  return {
    append: (batch, done) =>
      worker.perform(() => {
        const startedMs = nowMs();
        store.append(batch);
        observer?.logAppended(nowMs() - startedMs, batchBytes(batch));
      }, done),
    switchStateFile: (file, done) => worker.perform(() => store.switchStateFile(file), done),
    read: (range, done) => worker.perform(() => store.read(range), done),
    check: (rowsMax, done) => worker.perform(() => timedCheck(nowMs, () => store.check(rowsMax)), done),
    limitWal: (bytesMax) => worker.perform(() => store.limitWal(bytesMax), ignore),
    close: (done) => worker.close(() => store.close(), done),
  };
}

export function inlineState(state: State, options: InlineStateOptions): StateRunner {
  const worker = new SerialWorker(options);
  const { dataDir, clock } = options;
  const nowMs = (): number => clock.monotonicMs();
  const copyUpdater = new CopyUpdater((file) => state.openCopy(file));
  const checkpoint = (part: CheckpointPart): void => worker.perform(() => state.checkpoint(part), ignore);
  return {
    reader: state.reader,
    get file(): string {
      return state.file;
    },
    apply: (entries, done) => worker.perform(() => applyTimed(state, options, entries), done),
    commit: (done) => worker.perform(() => state.commit(), done),
    mergeStep: (keysMax, done) => worker.perform(() => timedMerge(nowMs, state, keysMax), done),
    makeDurable: (done) => worker.perform(() => state.makeDurable(), done),
    check: (rowsMax, done) => worker.perform(() => timedCheck(nowMs, () => state.check(rowsMax)), done),
    compactStep: (step, done) => worker.perform(() => compactTimed(state, step, options), done),
    checkpoint: () => checkpoint("most"),
    truncateWal: () => checkpoint("truncate"),
    walBytes: () => walFileBytes(join(dataDir, state.file)),
    exportTo: (path, done) => worker.perform(() => exportTo(state, path), done),
    holdReadPoint: (done) => done(undefined),
    hashKv: (revision, done) => worker.perform(() => hashOutcome(() => state.reader.hashKv(revision)), done),
    hashCompaction: (compaction, done) => worker.perform(() => state.reader.hashCompaction(compaction), done),
    hashAll: (done) =>
      worker.perform(() => {
        // The hash includes counters that are saved only by a commit.
        state.commit();
        return state.reader.hashAll();
      }, done),
    receive: (path, done, known) => worker.perform(() => receiveStateFile(path, known), done),
    applyToCopy: (step, done) => worker.perform(() => copyUpdater.apply(step), done),
    syncCopy: (pace, done) => worker.perform(() => copyUpdater.sync(pace), done),
    leaveCopy: (done) => worker.perform(() => copyUpdater.closeCopy(), done),
    open: (file, done) =>
      worker.perform(() => {
        // The log already records the new file name, so the commit callback has nothing to do.
        state.switchFile(file, ignore);
        copyUpdater.closeCopy();
      }, done),
    close: (done) =>
      worker.close(() => {
        copyUpdater.closeCopy();
        state.close();
      }, done),
  };
}

function ignore(): void {}

function exportTo(state: Pick<State, "exportTo">, path: string): StateSummary | ExportFailed {
  return catchExportFailure(() => state.exportTo(path)) ?? summarizeCopy(path);
}

function applyTimed(
  state: State,
  { clock, observer, log }: InlineStateOptions,
  entries: readonly Entry[],
): readonly Applied[] {
  log?.recordCommit(entries.at(-1)?.index ?? 0);
  if (observer === undefined) return state.apply(entries);
  const startedMs = clock.monotonicMs();
  const stopwatch = new Stopwatch(() => clock.monotonicMs());
  const applied = state.apply(entries, stopwatch);
  observer.stateApplied({ entries, durationMs: clock.monotonicMs() - startedMs, times: stopwatch.times });
  return applied;
}

function compactTimed(state: State, step: CompactionStep, { clock, observer }: InlineOptions): CompactionProgress {
  const stopwatch = new Stopwatch(() => clock.monotonicMs());
  const more = state.compactStep(step.rowsMax, stopwatch, step.compactRevision);
  const { compacted } = stopwatch;
  observer?.compactedStep(compacted);
  return { more, durationMs: compacted.durationMs };
}

/** Runs one runner's tasks in order, and their callbacks in order. After a failure, no further task or callback runs. */
class SerialWorker {
  private readonly work: SerialWork;
  private readonly reports = new SerialWork();
  private readonly defer: Defer;
  private readonly onFatal: (error: unknown) => void;
  private failed = false;

  constructor({ order, defer = immediately, onFatal }: InlineOptions) {
    this.work = order;
    this.defer = defer;
    this.onFatal = onFatal;
  }

  perform<T>(work: () => T, done: (result: T) => void): void {
    this.work.push(() => {
      if (this.failed || this.work.failed) return;
      const outcome = this.attempt(work);
      if (outcome === undefined) this.work.failed = true;
      else this.report(() => done(outcome.result));
    }, this.defer);
  }

  /** Runs `work` and then calls `done`. After a failure, skips `work` but still calls `done`. */
  close(work: () => void, done: () => void): void {
    this.work.push(() => {
      if (!this.failed) this.attempt(work);
      this.reports.push(done, this.defer);
    }, this.defer);
  }

  private report(done: () => void): void {
    this.reports.push(() => {
      if (!this.failed) this.attempt(done);
    }, this.defer);
  }

  private attempt<T>(work: () => T): { readonly result: T } | undefined {
    try {
      return { result: work() };
    } catch (error) {
      this.failed = true;
      this.onFatal(error);
      return undefined;
    }
  }
}

/** Calls `work` exactly once, immediately or later. */
export type Defer = (work: () => void) => void;

/** Runs tasks one at a time in submission order, even if `defer` delays the tasks by different amounts. */
export class SerialWork {
  private readonly waiting: { readonly work: () => void; readonly defer: Defer }[] = [];
  private busy = false;
  /** True once a task has failed. No later task may run. */
  failed = false;

  push(work: () => void, defer: Defer): void {
    this.waiting.push({ work, defer });
    this.next();
  }

  private next(): void {
    if (this.busy) return;
    const next = this.waiting.shift();
    if (next === undefined) return;
    this.busy = true;
    next.defer(() => {
      next.work();
      this.busy = false;
      this.next();
    });
  }
}

export const immediately: Defer = (work) => work();
