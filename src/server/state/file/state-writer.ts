/** The write transactions of one state file. They keep `rev`, the key index and the recent changes in step. */
import { basename } from "node:path";
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import type { Database } from "../../sqlite/database.js";
import type { PendingCounters } from "../index/pending-rows.js";
import { RecentWriter } from "../index/writer.js";
import type { WriterSlots } from "../index/writer-slots.js";
import { plainPairBytes } from "../kv/key-value-codec.js";
import type { StoredRevision } from "../kv/revision-table.js";
import { openTables, type StateTables } from "./state-tables.js";

/** Keys per transaction when the whole index is merged. Committing in between lets SQLite checkpoint its WAL. */
const closingStepKeys = 20_000;
/** Upper bounds for the disk space that a merge needs: two pages per key, and the WAL between two automatic checkpoints. */
const mergeBytes = { perKey: 8192, total: 192 * 2 ** 20 } as const;

export class StateWriter {
  readonly tables: StateTables;
  readonly #database: Database;
  readonly #recent: RecentWriter;
  /** The change of `saved_bytes` since the last commit. */
  #newSavedBytes = 0;
  /** Saves the state that is held in memory between commits. */
  beforeCommit: () => void = () => undefined;

  /** Rebuilds the recent changes if the file was not closed cleanly. Without `slots`, the key index never lags. */
  constructor(database: Database, slots: WriterSlots | undefined) {
    this.#database = database;
    this.tables = openTables(database);
    const { meta, revisions, storedKeys: stored, recent: view } = this.tables;
    this.#recent = new RecentWriter({ database, meta, revisions, stored, view, slots, file: basename(database.path) });
    if (database.read(() => this.#recent.open())) this.write(() => this.#recent.recover());
  }

  /** The revision up to which the key index is complete. Infinity if it does not lag. */
  get indexedRevision(): number {
    return this.#recent.indexedRevision;
  }

  /** The bytes that compression saves in the history. */
  get savedBytes(): number {
    return (this.tables.meta.number("saved_bytes") ?? 0) + this.#newSavedBytes;
  }

  /** Accounts for a change of {@link StateWriter.savedBytes}. Must be called inside a write transaction. */
  addSavedBytes(bytes: number): void {
    this.#newSavedBytes += bytes;
  }

  /** Runs `work` and commits, together with all uncommitted batches. Any exception makes the file unusable. */
  write<T>(work: () => T): T {
    const result = this.#database.write(() => this.#finishing(work));
    this.#recent.afterCommit();
    return result;
  }

  /** Like {@link StateWriter.write}. On return, this transaction and all earlier transactions are durable. */
  writeDurably<T>(work: () => T): T {
    this.commit();
    const result = this.#database.writeDurably(() => this.#finishing(work));
    this.#recent.afterCommit();
    return result;
  }

  #finishing<T>(work: () => T): T {
    const result = this.tables.storedKeys.write(work);
    this.beforeCommit();
    if (this.#newSavedBytes !== 0) this.tables.meta.putOrRemove("saved_bytes", this.savedBytes || undefined);
    this.#newSavedBytes = 0;
    this.#recent.beforeCommit();
    return result;
  }

  /**
   * Runs `work`, which applies the entries after `appliedIndex`, and leaves the transaction open. The caller must then call
   * {@link StateWriter.commit}, unless {@link StateWriter.deferCommit} returns true.
   */
  writeBatch<T>(appliedIndex: number, work: () => T, onProgress?: () => void): T {
    return this.#database.write(() => {
      this.#database.onProgress = onProgress;
      this.#recent.beginBatch(appliedIndex);
      const result = this.tables.storedKeys.write(work);
      this.#recent.endBatch();
      this.#database.onProgress = undefined;
      return result;
    }, "leave open");
  }

  /** Runs `work`, whose changes other connections need not see before the next commit, and leaves the transaction open. */
  writeUnobserved<T>(work: () => T): T {
    return this.#database.write(() => this.tables.storedKeys.write(work), "leave open");
  }

  /** Shows the last batch to the other connections without a commit. Returns false if the batch has to be committed now. */
  deferCommit(counters: PendingCounters): boolean {
    return this.#recent.publish(counters);
  }

  commit(): void {
    if (this.#database.isWriting) this.write(() => undefined);
  }

  /** Adds a change to the history and to the key index. `fields` is the decoded pair. Returns the checksum of the pair. */
  addChange(change: StoredRevision, { key, createRevision, version, lease }: KeyValue): number {
    const { id, previous, deleted, kv } = change;
    this.#database.onProgress?.();
    const checksum = this.tables.revisions.insert(change);
    this.#newSavedBytes += plainPairBytes(kv) - kv.length;
    this.#recent.inserted(change);
    this.#recent.record({
      key,
      row: { id, createRevision, version, lease, dead: deleted },
      previous,
      pairBytes: kv.length,
    });
    return checksum;
  }

  /** Merges up to `keysMax` keys into the key index, and commits. Returns the approximate number of keys that are left. */
  mergeStep(keysMax: number): number {
    if (!this.tables.recent.isEmpty) this.write(() => this.#recent.mergeStep(keysMax));
    return this.#recent.unmergedKeys;
  }

  /** Commits, and brings the key index up to date. */
  mergeAll(): void {
    this.commit();
    while (!this.tables.recent.isEmpty) this.mergeStep(closingStepKeys);
  }

  /** Prepares for closing the file. If the disk is nearly full, the index stays unmerged, and the next start rebuilds the recent changes. */
  finish(): void {
    this.commit();
    const neededBytes = Math.min(this.#recent.unmergedKeys * mergeBytes.perKey, mergeBytes.total);
    if (neededBytes === 0 || this.#database.freeBytes() > neededBytes) this.mergeAll();
  }

  /** Releases the recent changes without merging them. Call after the last commit to a file that is being replaced. */
  discard(): void {
    this.#recent.discard();
  }
}
