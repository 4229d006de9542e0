/**
 * Lets the store thread sync the Raft log and apply entries at the same time. While new log entries are being synced, older entries that
 * are already durable can be applied. Two rules always hold:
 *
 * - An entry is never applied before it is durable in the log.
 * - Work on the state, such as applying entries, runs in submission order.
 */
import type { LogBatch, PipelinedLogStore } from "../raft-log/types.js";

/** The completion callback of a log write. It is called on success, and with the error of any sync of that write that fails. */
type WriteCallback = (failure?: unknown) => void;

interface QueuedWork {
  /** Index of the last log entry that this work needs. The work waits until that entry is durable. */
  readonly index: number;
  readonly work: () => void;
}

export class Pipeline {
  private readonly log: PipelinedLogStore;
  /** Work on the state that has not run yet, in submission order. */
  private readonly queuedWork: QueuedWork[] = [];
  private scheduled = false;
  private isWorking = false;
  /** Set during a background sync. Holds the callbacks that wait for it. */
  private syncing: WriteCallback[] | undefined;
  /**
   * The callbacks of batches that are written but not covered by a sync yet. These batches were written after the last sync began, so they
   * need the next sync.
   */
  private awaitingSync: WriteCallback[] = [];
  /** True after any failure. No further work may run, because the outcome of the failed operation is unknown. */
  private failed = false;

  constructor(log: PipelinedLogStore) {
    this.log = log;
  }

  /**
   * Writes a batch to the log, and calls `done` once the batch is durable. `done` may be called synchronously. If this method throws, the
   * caller must end the process.
   */
  append(batch: LogBatch, done: WriteCallback): void {
    try {
      this.write(batch, done);
    } catch (error) {
      this.failed = true;
      throw error;
    }
  }

  /**
   * Queues work on the state. Work runs in submission order. Each item waits until the log is durable up to `index`, or until all log
   * writes have been synced. The item then runs in a later event-loop iteration, so that newly arrived log batches are written first.
   */
  perform(index: number, work: () => void): void {
    this.queuedWork.push({ index, work });
    this.schedule();
  }

  /** Whether work that needs the log up to `index` may run right now, without being queued. */
  canRunAtOnce(index: number): boolean {
    return !this.failed && !this.isWorking && this.queuedWork.length === 0 && index <= this.log.durableIndex;
  }

  /** Runs work on the state, which may call {@link append} and then {@link syncNow}. If the work throws, no queued work runs. */
  run<Result>(work: () => Result): Result {
    this.isWorking = true;
    try {
      return work();
    } catch (error) {
      this.failed = true;
      throw error;
    } finally {
      this.isWorking = false;
    }
  }

  /** Completes all writes without the event loop, which long work blocks. If this method throws, the caller must end the process. */
  syncNow(): void {
    const callbacks = [...(this.syncing?.splice(0) ?? []), ...this.awaitingSync.splice(0)];
    if (callbacks.length === 0) return;
    try {
      this.log.sync();
    } catch (error) {
      this.failed = true;
      throw error;
    }
    for (const done of callbacks) done();
    this.schedule();
  }

  private write(batch: LogBatch, done: WriteCallback): void {
    if (batch.truncateFrom !== undefined || batch.install !== undefined) {
      this.log.append(batch);
    } else {
      this.log.write(batch);
      if (this.isWorking || this.syncing !== undefined || this.hasRunnableWork()) {
        this.awaitingSync.push(done);
        if (!this.isWorking) this.sync();
        return;
      }
      // No work on the state could run during this sync, so a blocking sync delays nothing. It is also faster than a sync on Node's thread
      // pool.
      this.log.sync();
    }
    done();
    this.schedule();
  }

  hasRunnableWork(): boolean {
    const [first] = this.queuedWork;
    const allDurable = this.syncing === undefined && this.awaitingSync.length === 0;
    return first !== undefined && (allDurable || first.index <= this.log.durableIndex);
  }

  private schedule(): void {
    if (this.scheduled || !this.hasRunnableWork()) return;
    this.scheduled = true;
    setImmediate(() => {
      this.scheduled = false;
      if (this.failed) return;
      this.queuedWork.shift()?.work();
      this.schedule();
    });
  }

  private sync(): void {
    if (this.syncing !== undefined || this.awaitingSync.length === 0) return;
    const callbacks = this.awaitingSync;
    this.syncing = [...callbacks];
    this.awaitingSync = [];
    this.log.syncAsync((failure) => {
      // A failure must end the process even if `syncNow` has completed the writes.
      const waiting = failure === undefined ? (this.syncing ?? []) : callbacks;
      this.syncing = undefined;
      this.failed ||= failure !== undefined;
      for (const done of waiting) done(failure);
      if (this.failed) return;
      this.sync();
      this.schedule();
    });
  }
}
