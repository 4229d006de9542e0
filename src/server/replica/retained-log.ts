/**
 * Keeps entries in raft.db after the Raft core has dropped them from memory, so that a long defragmentation can catch up from disk. It does
 * so by deferring the core's log compactions. That is always safe: raft.db looks as it would after a crash just before the compaction.
 */
import type { Entry, LogCompaction } from "../raft/types.js";
import type { LogBatch, LogRead } from "../raft-log/types.js";
import type { LogRunner } from "../workers/runner-interfaces.js";

interface Deferred {
  readonly compaction: LogCompaction;
  /** The value of `appendedBytes` when the core requested the compaction. */
  readonly appendedBytes: number;
}

export class RetainedLog {
  /** If set, the entries after this index are retained. */
  neededAfter: number | undefined;
  private readonly log: Pick<LogRunner, "append" | "read">;
  private readonly bytesMax: number;
  private readonly deferred: Deferred[] = [];
  private appendedBytes = 0;
  /** The last index that this class has discarded from raft.db. */
  private discardedIndex = 0;

  /** A compaction is deferred only until `bytesMax` more have been appended, because a restart loads the whole log into memory. */
  constructor(log: Pick<LogRunner, "append" | "read">, bytesMax: number) {
    this.log = log;
    this.bytesMax = bytesMax;
  }

  /** A batch carries at most one compaction, so that no single write has to delete a long backlog. */
  append(batch: LogBatch, done: () => void): void {
    const { deferred } = this;
    if (batch.install !== undefined) deferred.length = 0;
    if (batch.compact !== undefined) deferred.push({ compaction: batch.compact, appendedBytes: this.appendedBytes });
    for (const { data } of batch.entries) this.appendedBytes += data.length;
    const compact = this.takeCompaction();
    this.log.append(compact === batch.compact ? batch : { ...batch, compact }, done);
  }

  /** Reads entries that follow `neededAfter`. The result is undefined if they were discarded because of the size limit. */
  read(range: LogRead, done: (entries: readonly Entry[] | undefined) => void): void {
    if (range.from <= this.discardedIndex) done(undefined);
    else this.log.read(range, done);
  }

  private takeCompaction(): LogCompaction | undefined {
    const [oldest] = this.deferred;
    if (oldest === undefined) return undefined;
    const { compaction, appendedBytes } = oldest;
    const isNeeded = this.neededAfter !== undefined && compaction.to > this.neededAfter;
    if (isNeeded && this.appendedBytes - appendedBytes <= this.bytesMax) return undefined;
    this.deferred.shift();
    this.discardedIndex = compaction.to;
    return compaction;
  }
}
