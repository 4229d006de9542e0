/**
 * A copy of the `rev` rows that the writer has inserted since its last SQLite commit. Other connections cannot see those rows in SQLite, so
 * they read them here. The writer publishes the rows of each batch together with the counters that the batch reached.
 *
 * The slot holds one fixed-size entry per row from the front, and the key-value pairs and counters from the back.
 */
import type { StoredRevision, UncommittedRows } from "../kv/revision-table.js";
import { Slot, slotHeaderBytes } from "./memory.js";

/** The state after a published batch. */
export interface PendingCounters {
  readonly revision: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
}

export interface PublishedBatch extends PendingCounters {
  /** The revision that the memtable with the rows' keys follows. */
  readonly activeFrom: number;
}

/** Index of the word that holds the byte offset of the latest published counters, or 0. */
const publishedAt = slotHeaderBytes / 4;
const entriesAt = slotHeaderBytes + 8;
/** An entry holds the id, the previous id, the offset of the pair, and its length shifted left by one bit, which is set for a tombstone. */
const entryBytes = 24;
/** Size of the published counters, which are followed by the number of rows. */
const countersBytes = 40;

export class PendingRows extends Slot implements UncommittedRows {
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;
  readonly #numbers: Float64Array;
  readonly #integers: BigInt64Array;
  /** For the writer, the number of rows added. For a reader, the number of rows as of {@link PendingRows.load}. */
  count = 0;
  /** Offset of the lowest byte that is used at the back. */
  #back = 0;

  constructor(buffer: ArrayBufferLike) {
    super(buffer);
    this.#bytes = new Uint8Array(buffer);
    this.#words = new Int32Array(buffer);
    this.#numbers = new Float64Array(buffer);
    this.#integers = new BigInt64Array(buffer);
  }

  protected override clear(): void {
    this.#words[publishedAt] = 0;
    this.count = 0;
    this.#back = this.#bytes.length;
  }

  /** Size of the rows, rounded down to whole SQLite pages. */
  get sizeBytes(): number {
    return (this.#bytes.length - this.#back) & ~4095;
  }

  /** Adds a row, which readers see after the next {@link PendingRows.publish}. Returns false if there is no space for it. */
  add({ id, previous, deleted, kv }: StoredRevision): boolean {
    const entry = entriesAt + this.count * entryBytes;
    const start = this.#back - kv.length;
    if (start < entry + entryBytes) return false;
    this.#bytes.set(kv, start);
    this.#integers[entry >> 3] = id;
    this.#integers[(entry >> 3) + 1] = previous;
    this.#words[(entry >> 2) + 4] = start;
    this.#words[(entry >> 2) + 5] = (kv.length << 1) | (deleted ? 1 : 0);
    this.#back = start;
    this.count += 1;
    return true;
  }

  /** Makes the added rows and the counters visible to readers. Returns false if there is no space for the counters. */
  publish({ revision, appliedIndex, appliedTerm }: PendingCounters, activeFrom: number): boolean {
    const start = (this.#back - countersBytes) & ~7;
    if (start < entriesAt + this.count * entryBytes) return false;
    const at = start >> 3;
    this.#numbers[at] = revision;
    this.#numbers[at + 1] = appliedIndex;
    this.#numbers[at + 2] = appliedTerm;
    this.#numbers[at + 3] = activeFrom;
    this.#numbers[at + 4] = this.count;
    this.#back = start;
    Atomics.store(this.#words, publishedAt, start);
    return true;
  }

  /** For a reader: fixes this handle at the latest published batch, and returns that batch's counters. Undefined if there is none. */
  load(): PublishedBatch | undefined {
    this.#back = Atomics.load(this.#words, publishedAt);
    const at = this.#back >> 3;
    this.count = at === 0 ? 0 : (this.#numbers[at + 4] ?? 0);
    if (at === 0) return undefined;
    const [revision = 0, appliedIndex = 0, appliedTerm = 0, activeFrom = 0] = this.#numbers.subarray(at, at + 4);
    return { revision, appliedIndex, appliedTerm, activeFrom };
  }

  id(index: number): bigint {
    return this.#integers[(entriesAt + index * entryBytes) >> 3] ?? 0n;
  }

  row(index: number): StoredRevision {
    const entry = entriesAt + index * entryBytes;
    const start = this.#words[(entry >> 2) + 4] ?? 0;
    const size = this.#words[(entry >> 2) + 5] ?? 0;
    // Copy the pair, because the slot is reused after the read.
    const kv = Buffer.allocUnsafe(size >> 1);
    kv.set(this.#bytes.subarray(start, start + kv.length));
    return { id: this.id(index), previous: this.#integers[(entry >> 3) + 1] ?? 0n, deleted: (size & 1) === 1, kv };
  }
}
