/**
 * Lets the store thread sync the Raft log and apply entries at the same time. While new log entries are being synced, older entries that
 * are already durable can be applied. Two rules always hold:
 *
 * - An entry is never applied before it is durable in the log.
 * - Work on the state, such as applying entries, runs in submission order.
 */
import type { LogBatch, PipelinedLogStore } from "../raft-log/types.js";

/** The completion callback of a log write. It is called once, and receives the error if the sync failed. */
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
  private syncing = false;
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
    return !this.failed && this.queuedWork.length === 0 && index <= this.log.durableIndex;
  }

  /** Prevents all queued work from running. Call after a failure outside this class. */
  stop(): void {
    this.failed = true;
  }

  private write(batch: LogBatch, done: WriteCallback): void {
    if (batch.truncateFrom !== undefined || batch.install !== undefined) {
      this.log.append(batch);
    } else {
      this.log.write(batch);
      if (this.syncing || this.hasRunnableWork()) {
        this.awaitingSync.push(done);
        this.sync();
        return;
      }
      // No work on the state could run during this sync, so a blocking sync delays nothing. It is also faster than a sync on Node's thread
      // pool.
      this.log.sync();
    }
    done();
    this.schedule();
  }

  private hasRunnableWork(): boolean {
    const [first] = this.queuedWork;
    const allDurable = !this.syncing && this.awaitingSync.length === 0;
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
    if (this.syncing || this.awaitingSync.length === 0) return;
    this.syncing = true;
    const callbacks = this.awaitingSync;
    this.awaitingSync = [];
    this.log.syncAsync((failure) => {
      this.syncing = false;
      this.failed ||= failure !== undefined;
      for (const done of callbacks) done(failure);
      if (this.failed) return;
      this.sync();
      this.schedule();
    });
  }
}
