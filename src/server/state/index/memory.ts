/**
 * The memory that holds a state's recent changes. It consists of a few buffers, called slots. One thread writes to the slots,
 * and other threads read them without locks. A slot is append-only while it is in use, and a reader pins a slot so that the writer does not
 * reuse it during the read.
 */
import { crc32 } from "../../sqlite/checksum.js";

export interface RecentLimits {
  /** A memtable is merged once it holds this many changes, or once their key-value pairs have this total size. */
  readonly changesMax: number;
  readonly pairBytesMax: number;
  /** Size of a memtable's slot. */
  readonly tableBytes: number;
  /** If set, the slots have this size until a memtable fills up with different keys. */
  readonly smallTableBytes?: number;
  /** Size of a slot for uncommitted rows. */
  readonly pendingBytes: number;
}

/**
 * A merge rewrites most pages of the key index, so the bytes written per put fall as `changesMax` rises. Both limits also bound the history
 * that a restart after a crash has to read.
 */
export const defaultLimits: RecentLimits = {
  changesMax: 200_000,
  pairBytesMax: 64 * 2 ** 20,
  tableBytes: 28 * 2 ** 20,
  smallTableBytes: 3 * 2 ** 20,
  pendingBytes: 2 ** 20,
};

/** Maximum number of slots of each kind and size. The writer needs two, and the others replace slots that long reads have pinned. */
export const slotsMax = 4;

/** A plain object, so that it can be sent to another thread. */
export interface RecentMemory {
  readonly limits: RecentLimits;
  /**
   * The slots for memtables. The writer adds slots when it needs them, because Bun lets each thread's garbage grow by the size of all buffers
   * that the thread refers to. The owner passes new slots on to the other threads.
   */
  readonly tables: ArrayBufferLike[];
  /** The slots for uncommitted rows. Empty if no other connection reads the state. */
  readonly pending: readonly ArrayBufferLike[];
  /** One counter, which the writer increments whenever it releases a slot. */
  readonly releases: Int32Array;
  /** The two counters of scan-load.ts. */
  readonly scanCounters: Int32Array;
}

/** Allocates memory that the writing connection shares with the reading connections. */
export function sharedRecentMemory(limits: RecentLimits = defaultLimits): RecentMemory {
  const tables = limits.smallTableBytes === undefined ? sharedSlots(limits.tableBytes) : [];
  return {
    limits,
    tables,
    pending: sharedSlots(limits.pendingBytes),
    releases: new Int32Array(new SharedArrayBuffer(4)),
    scanCounters: new Int32Array(new SharedArrayBuffer(8)),
  };
}

function sharedSlots(bytes: number): ArrayBufferLike[] {
  return Array.from({ length: slotsMax }, () => new SharedArrayBuffer(bytes));
}

/** Returns memory for a single connection. */
export function privateRecentMemory(limits: RecentLimits = defaultLimits): RecentMemory {
  return { limits, tables: [], pending: [], releases: new Int32Array(1), scanCounters: new Int32Array(2) };
}

/** Appends the slots that another thread's copy of the memory has gained. `tables` is that copy's whole list. */
export function addNewTables(memory: RecentMemory, tables: readonly ArrayBufferLike[]): void {
  memory.tables.push(...tables.slice(memory.tables.length));
}

/** Size of a slot's header, which holds the pin count, the state file and the position. */
export const slotHeaderBytes = 16;
const [pinsAt, fileAt, positionAt] = [0, 1, 1];
/** Added to the pin count while the writer resets the slot. */
const resetting = -(2 ** 30);

/** Identifies the contents of a slot. The slot holds the changes of `file` that follow `position`, which is a revision or a log index. */
export interface SlotLabel {
  readonly file: number;
  readonly position: number;
}

/** Returns the {@link SlotLabel.file} of a state file. It is never 0, which marks an unused slot. */
export function fileLabel(name: string): number {
  return crc32(name) | 0 || 1;
}

/** One thread's handle to a slot. */
export abstract class Slot {
  readonly #header: Int32Array;
  readonly #numbers: Float64Array;

  constructor(buffer: ArrayBufferLike) {
    this.#header = new Int32Array(buffer, 0, 2);
    this.#numbers = new Float64Array(buffer, 0, 2);
  }

  /** Empties the slot. No reader has it pinned. */
  protected abstract clear(): void;

  /** For the writer: empties the slot and labels it. Returns false if a reader has it pinned. */
  claim({ file, position }: SlotLabel): boolean {
    if (Atomics.compareExchange(this.#header, pinsAt, 0, resetting) !== 0) return false;
    this.clear();
    this.#header[fileAt] = file;
    this.#numbers[positionAt] = position;
    Atomics.sub(this.#header, pinsAt, resetting);
    return true;
  }

  /** For the writer: removes the label, so that no reader pins the slot. */
  unlabel(): void {
    Atomics.store(this.#header, fileAt, 0);
  }

  /** For a reader: pins the slot if it has this label. */
  pin({ file, position }: SlotLabel): boolean {
    const isStable = Atomics.add(this.#header, pinsAt, 1) >= 0;
    if (isStable && this.#header[fileAt] === file && this.#numbers[positionAt] === position) return true;
    this.unpin();
    return false;
  }

  unpin(): void {
    Atomics.sub(this.#header, pinsAt, 1);
  }
}
