/**
 * Orders the work of the store thread. While new entries are being synced, entries that are already durable are applied. An entry is never
 * applied before it is durable, and all work on the state runs in submission order.
 */
import type { LogBatch, PipelinedLogStore } from "../raft-log/types.js";

/** Called once, with the error if the operation failed. */
type Done = (failure?: unknown) => void;

interface Waiting {
  /** The last entry that this work needs. The work waits until that entry is durable. */
  readonly index: number;
  readonly work: () => void;
}

export class Pipeline {
  private readonly log: PipelinedLogStore;
  /** Queued work on the state. */
  private readonly waiting: Waiting[] = [];
  private scheduled = false;
  private syncing = false;
  /** Callbacks waiting for the next sync, because their batches were written after the last sync began. */
  private written: Done[] = [];
  /** The outcome of a failed operation is unknown, so no later work may run. */
  private failed = false;

  constructor(log: PipelinedLogStore) {
    this.log = log;
  }

  /** Writes a batch and calls `done`, possibly synchronously, once it is durable. Any exception must end the process. */
  append(batch: LogBatch, done: Done): void {
    try {
      this.write(batch, done);
    } catch (error) {
      this.failed = true;
      throw error;
    }
  }

  /**
   * Queues work on the state. It runs in order, once the entries already appended are durable up to `index` and newly arrived batches have
   * been written.
   */
  perform(index: number, work: () => void): void {
    this.waiting.push({ index, work });
    this.schedule();
  }

  /** Call after a failure elsewhere. */
  stop(): void {
    this.failed = true;
  }

  private write(batch: LogBatch, done: Done): void {
    if (batch.truncateFrom !== undefined || batch.install !== undefined) {
      this.log.append(batch);
    } else {
      this.log.write(batch);
      if (this.syncing || this.isReady()) {
        this.written.push(done);
        this.sync();
        return;
      }
      // There is no other work to do, and a blocking sync is faster than handing off to another thread.
      this.log.sync();
    }
    done();
    this.schedule();
  }

  private isReady(): boolean {
    const [first] = this.waiting;
    const allDurable = !this.syncing && this.written.length === 0;
    return first !== undefined && (allDurable || first.index <= this.log.durableIndex);
  }

  private schedule(): void {
    if (this.scheduled || !this.isReady()) return;
    this.scheduled = true;
    setImmediate(() => {
      this.scheduled = false;
      if (this.failed) return;
      this.waiting.shift()?.work();
      this.schedule();
    });
  }

  private sync(): void {
    if (this.syncing || this.written.length === 0) return;
    this.syncing = true;
    const callbacks = this.written;
    this.written = [];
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
