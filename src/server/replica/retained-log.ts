/**
 * Keeps entries in raft.db after the Raft core has dropped them from memory, so that a long defragmentation or a delayed backup can catch up
 * from disk. It does so by deferring the core's log compactions. That is always safe: raft.db looks as it would after a crash just before
 * the compaction.
 */
import type { RaftCore } from "../raft/core.js";
import type { Entry, LogCompaction } from "../raft/types.js";
import type { LogBatch, LogRead } from "../raft-log/types.js";
import type { LogRunner } from "../workers/runner-interfaces.js";
import { pinnedBytesFactor } from "./log-compaction.js";

interface Deferred {
  readonly compaction: LogCompaction;
  /** The values of the counters when the core requested the compaction. */
  readonly appendedBytes: number;
  readonly appendedEntries: number;
}

/** Retains the entries after an index, until `bytesMax` more have been appended. */
export interface Retention {
  readonly after: number;
  readonly bytesMax: number;
}

/** Added to the size of each entry, so that the backup's limit also bounds the number of small entries. */
const entryOverheadBytes = 100;

export class RetainedLog {
  /** If set, the entries after this index are retained for a defragmentation. */
  neededAfter: number | undefined;
  backup: Retention | undefined;
  private readonly log: Pick<LogRunner, "append" | "read">;
  private readonly bytesMax: number;
  private readonly deferred: Deferred[] = [];
  /** The log at startup: its last index, and by how much it exceeded its normal size. */
  private readonly loaded: { readonly lastIndex: number; readonly excessBytes: number };
  private appendedBytes = 0;
  private appendedEntries = 0;
  /** The last index that raft.db no longer has. */
  private discardedIndex: number;

  /** A compaction is deferred only within a size limit, because a restart loads the whole log into memory. */
  constructor(
    log: Pick<LogRunner, "append" | "read">,
    { firstIndex, lastIndex, logBytes }: Pick<RaftCore, "firstIndex" | "lastIndex" | "logBytes">,
    logBytesMax: number,
  ) {
    this.log = log;
    this.bytesMax = pinnedBytesFactor * logBytesMax;
    this.discardedIndex = firstIndex - 1;
    const loadedBytes = logBytes + (lastIndex - firstIndex + 1) * entryOverheadBytes;
    this.loaded = { lastIndex, excessBytes: Math.max(loadedBytes - logBytesMax, 0) };
  }

  get firstIndex(): number {
    return this.discardedIndex + 1;
  }

  /** The total size of the entries appended since the start, as the backup's limit counts it. */
  get appendedWeight(): number {
    return this.appendedBytes + this.appendedEntries * entryOverheadBytes;
  }

  /** A batch carries at most one compaction, so that no single write has to delete a long backlog. */
  append(batch: LogBatch, done: () => void): void {
    const { deferred, appendedBytes, appendedEntries } = this;
    if (batch.install !== undefined) {
      deferred.length = 0;
      this.discardedIndex = batch.install.index;
    }
    if (batch.compact !== undefined) deferred.push({ compaction: batch.compact, appendedBytes, appendedEntries });
    for (const { data } of batch.entries) this.appendedBytes += data.length;
    this.appendedEntries += batch.entries.length;
    const compact = this.takeCompaction();
    this.log.append(compact === batch.compact ? batch : { ...batch, compact }, done);
  }

  /** Reads entries from raft.db. The result is undefined if they were discarded. */
  read(range: LogRead, done: (entries: readonly Entry[] | undefined) => void): void {
    if (range.from <= this.discardedIndex) done(undefined);
    else this.log.read(range, done);
  }

  private takeCompaction(): LogCompaction | undefined {
    const [oldest] = this.deferred;
    if (oldest === undefined) return undefined;
    const { compaction, appendedBytes } = oldest;
    const isNeeded = this.neededAfter !== undefined && compaction.to > this.neededAfter;
    if ((isNeeded && this.appendedBytes - appendedBytes <= this.bytesMax) || this.isRetainedForBackup(oldest))
      return undefined;
    this.deferred.shift();
    this.discardedIndex = Math.max(this.discardedIndex, compaction.to);
    return compaction;
  }

  private isRetainedForBackup({ compaction, appendedBytes, appendedEntries }: Deferred): boolean {
    const { backup, loaded } = this;
    if (backup === undefined || compaction.to <= backup.after) return false;
    // Entries that were retained before a restart still count, or each restart would raise the limit.
    const earlierBytes = compaction.to <= loaded.lastIndex ? loaded.excessBytes : 0;
    const laterBytes = this.appendedWeight - (appendedBytes + appendedEntries * entryOverheadBytes);
    return earlierBytes + laterBytes <= backup.bytesMax;
  }
}
