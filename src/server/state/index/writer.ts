/**
 * The writing side of the recent changes. Updating the key index with every change would write one page per put, because consecutive puts
 * rarely have adjacent keys. A change therefore goes only to `rev` and to the active memtable. A full memtable is merged into the index in
 * key order, so that many keys share a page write. The merge is spread over the following batches.
 *
 * Readers on other threads combine their SQLite snapshot with the slots that the snapshot's {@link IndexLag} names. Two rules keep that
 * combination correct:
 *
 * - A batch that starts or finishes a merge is committed at once.
 * - A slot is reused only after the commit that made it obsolete.
 */
import { invariant } from "../../../base/invariant.js";
import { keyBytesAfter } from "../../../base/keys/keys.js";
import { noBytes } from "../kv/key-value-codec.js";
import { revisionId, revisionOf, type StoredRevision } from "../kv/revision-table.js";
import { changesBetween, type IndexLag, type LagSource, readVerifiedLag, withChecksum, writeLag } from "./index-lag.js";
import type { KeyTable } from "./key-table.js";
import { fileLabel, type Slot } from "./memory.js";
import type { KeyChange, Memtable } from "./memtable.js";
import type { PendingCounters, PendingRows } from "./pending-rows.js";
import { ScanLoad } from "./scan-load.js";
import { PackedKey } from "./skip-list.js";
import type { RecentView } from "./view.js";
import type { WriterSlots } from "./writer-slots.js";

/**
 * A merge is complete by the time that the next memtable is this full. A lower share shortens the history that a restart has to read, but
 * slows down writes more while the merge runs.
 */
const mergeShare = 0.25;
/** A batch leaves its part of the merge to a later batch if that part has fewer keys than this. */
const mergedKeysMin = 32;
/** A merge copies this many keys out of the memtable at a time. */
const writtenKeysMax = 256;
/** A small memtable is enough for fewer keys than this, because their index pages are few. */
const largeKeysMin = 15_000;

export interface RecentWriterParts extends LagSource {
  readonly file: string;
  readonly stored: KeyTable;
  readonly view: RecentView;
  /** If undefined, every change is written to the key index at once. */
  readonly slots: WriterSlots | undefined;
}

/** All methods that change the state must be called inside a write transaction. */
export class RecentWriter {
  readonly #parts: RecentWriterParts;
  readonly #view: RecentView;
  readonly #file: number;
  /** The lag as of the last commit. */
  #committedLag: IndexLag | undefined;
  #indexedRevision = 0;
  #mergeRevision = 0;
  /** The revision of the last recorded change. */
  #revision = 0;
  /** The next node to merge, and the number of keys merged before it. */
  #mergeNode = 0;
  #mergedCount = 0;
  /** True if changes go straight to the key index until the next commit, because they did not fit in a memtable. */
  #isDirect = false;
  #needsCommit = false;
  #pending: PendingRows | undefined;
  /** The slots to release after the next commit. */
  #obsolete: Slot[] = [];

  constructor(parts: RecentWriterParts) {
    this.#parts = parts;
    this.#view = parts.view;
    this.#file = fileLabel(parts.file);
    parts.view.scanLoad = parts.slots && new ScanLoad(parts.slots.memory);
  }

  /** The revision up to which the key index is complete. Infinity if it does not lag. */
  get indexedRevision(): number {
    return this.#view.isEmpty ? Number.POSITIVE_INFINITY : this.#indexedRevision;
  }

  /** Approximate number of keys that are not merged yet. */
  get unmergedKeys(): number {
    const { active, merging } = this.#view;
    return (active?.keyCount ?? 0) + (merging === undefined ? 0 : merging.keyCount - this.#mergedCount);
  }

  /** Whether the file has a lagging index, so that {@link RecentWriter.recover} must be called. */
  open(): boolean {
    this.#committedLag = readVerifiedLag(this.#parts);
    return this.#committedLag !== undefined;
  }

  /** Rebuilds the memtables from the history. Writes to the file only if the changes do not fit in them. */
  recover(): void {
    const first = revisionId((this.#committedLag?.indexedRevision ?? 0) + 1, 0);
    if (this.#parts.revisions.hasMoreFrom(first, largeKeysMin)) this.#parts.slots?.grow();
    if (this.#replay((change) => this.#activeTable(change)?.load(change) === true)) return;
    // The large memtables get the same labels as these incomplete ones.
    for (const table of [this.#view.active, this.#view.merging]) table?.unlabel();
    this.discard();
    this.#parts.slots?.grow();
    this.#replay((change) => {
      this.record(change);
      return true;
    });
  }

  /** Passes the changes that the index lacks to `add`, and resumes the merge. Stops and returns false as soon as `add` does. */
  #replay(add: (change: KeyChange) => boolean): boolean {
    const parts = this.#parts;
    invariant(this.#committedLag !== undefined, "only a lagging key index can be recovered");
    const { indexedRevision, merge } = this.#committedLag;
    const activeFrom = merge?.revision ?? indexedRevision;
    for (const change of changesBetween(parts, indexedRevision, activeFrom)) if (!add(change)) return false;
    this.#view.active?.finishLoading();
    if (this.#view.active !== undefined) this.#startMerge(merge?.key);
    for (const change of changesBetween(parts, activeFrom, parts.meta.number("revision") ?? 1)) {
      if (!add(change)) return false;
    }
    this.#view.active?.finishLoading();
    return true;
  }

  /** Call before a batch that may stay uncommitted. `appliedIndex` is the index of the last entry before the batch. */
  beginBatch(appliedIndex: number): void {
    const { slots } = this.#parts;
    if (this.#pending !== undefined || slots === undefined || slots.memory.pending.length === 0) return;
    this.#pending = slots.pending(this.#file, appliedIndex);
    this.#needsCommit ||= this.#pending === undefined;
  }

  /** Call for each row that is inserted into `rev`. */
  inserted(row: StoredRevision): void {
    if (!this.#needsCommit && this.#pending?.add(row) === false) this.#needsCommit = true;
  }

  /** Records a change of a key, which must already be in `rev`. */
  record(change: KeyChange): void {
    if (!this.#isDirect && this.#activeTable(change)?.add(change) !== true) {
      this.mergeAll();
      this.#isDirect = true;
      this.#needsCommit = true;
    }
    if (this.#isDirect) this.#parts.stored.put([change]);
  }

  /** Returns the memtable for the next change, or undefined if no slot is free. */
  #activeTable(change: KeyChange): Memtable | undefined {
    const view = this.#view;
    this.#revision = revisionOf(change.row.id);
    if (view.active === undefined) {
      if (view.merging === undefined) this.#indexedRevision = this.#revision - 1;
      view.active = this.#parts.slots?.table(this.#file, this.#revision - 1);
    }
    return view.active;
  }

  /** Does a batch's share of the merge, and starts the next merge if the active memtable is full. */
  endBatch(): void {
    const { active, merging } = this.#view;
    const { slots } = this.#parts;
    if (active === undefined || slots === undefined) return;
    const fullness = active.fullness(slots.memory.limits);
    if (merging !== undefined) {
      const due = Math.ceil((merging.keyCount * fullness) / mergeShare) - this.#mergedCount;
      if (due >= Math.min(mergedKeysMin, merging.keyCount / 8)) this.#merge(merging, due);
    }
    if (fullness >= 1) this.#startMerge(undefined);
    this.#view.scanLoad?.setUnmergedKeys(this.unmergedKeys);
  }

  /** Shows the batch to the other connections without a commit. Returns false if that is impossible, and the caller must commit. */
  publish(counters: PendingCounters): boolean {
    const { merging, isEmpty } = this.#view;
    const activeFrom = isEmpty
      ? counters.revision
      : merging === undefined
        ? this.#indexedRevision
        : this.#mergeRevision;
    return !this.#needsCommit && this.#pending?.publish(counters, activeFrom) !== false;
  }

  /** Merges up to `keysMax` keys, and starts a merge if none is in progress. Must not be called in the middle of a revision. */
  mergeStep(keysMax: number): void {
    if (this.#view.merging === undefined && this.#view.active !== undefined) this.#startMerge(undefined);
    if (this.#view.merging !== undefined) this.#merge(this.#view.merging, keysMax);
  }

  mergeAll(): void {
    while (!this.#view.isEmpty) this.mergeStep(Number.POSITIVE_INFINITY);
  }

  /** Makes the active memtable the one being merged. The keys up to and including `mergedKey` are already in the index. */
  #startMerge(mergedKey: Uint8Array | undefined): void {
    const view = this.#view;
    const table = view.active;
    invariant(table !== undefined && view.merging === undefined, "only one memtable may be merged at a time");
    if (table.keyCount >= largeKeysMin) this.#parts.slots?.grow();
    view.merging = table;
    view.active = undefined;
    view.mergedKey = mergedKey;
    this.#mergeRevision = this.#revision;
    const resumeAt = table.keys.seek(new PackedKey().set(mergedKey === undefined ? noBytes : keyBytesAfter(mergedKey)));
    this.#mergeNode = table.keys.first();
    this.#mergedCount = 0;
    for (; this.#mergeNode !== resumeAt; this.#mergedCount++) {
      this.#mergeNode = table.keys.next(this.#mergeNode);
    }
    this.#needsCommit = true;
  }

  #merge(table: Memtable, keysMax: number): void {
    const view = this.#view;
    for (let left = keysMax; left > 0 && this.#mergeNode !== 0; left -= writtenKeysMax) {
      const changes: Pick<KeyChange, "key" | "row">[] = [];
      for (const count = Math.min(left, writtenKeysMax); changes.length < count && this.#mergeNode !== 0; ) {
        const key = table.keys.key(this.#mergeNode);
        changes.push({ key, row: table.row(table.record(this.#mergeNode, Number.POSITIVE_INFINITY)) });
        view.mergedKey = key;
        this.#mergeNode = table.keys.next(this.#mergeNode);
      }
      this.#parts.stored.put(changes);
      this.#mergedCount += changes.length;
      this.#parts.database.onProgress?.();
    }
    if (this.#mergeNode !== 0) return;
    this.#indexedRevision = this.#mergeRevision;
    view.merging = undefined;
    view.mergedKey = undefined;
    view.scanLoad?.reset();
    this.#obsolete.push(table);
    this.#needsCommit = true;
  }

  /** Call at the end of each transaction. */
  beforeCommit(): void {
    const { isEmpty, active, merging, mergedKey } = this.#view;
    const merge = merging === undefined ? undefined : { revision: this.#mergeRevision, key: mergedKey };
    const changeCount = (active?.changeCount ?? 0) + (merging?.changeCount ?? 0);
    const lag = isEmpty ? undefined : withChecksum({ indexedRevision: this.#indexedRevision, merge }, changeCount);
    writeLag(this.#parts, this.#committedLag, lag);
    this.#committedLag = lag;
    this.#view.scanLoad?.setUnmergedKeys(this.unmergedKeys);
  }

  afterCommit(): void {
    for (const slot of [...this.#obsolete, this.#pending]) if (slot !== undefined) this.#parts.slots?.release(slot);
    this.#obsolete = [];
    this.#pending = undefined;
    this.#isDirect = false;
    this.#needsCommit = false;
  }

  /** Releases the memtables without merging them. There must be no uncommitted changes. */
  discard(): void {
    const view = this.#view;
    for (const table of [view.active, view.merging]) if (table !== undefined) this.#obsolete.push(table);
    view.active = undefined;
    view.merging = undefined;
    view.mergedKey = undefined;
    this.afterCommit();
  }
}
