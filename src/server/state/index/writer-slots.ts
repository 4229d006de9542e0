/** The writer's handles to the slots of the recent changes. They outlive a switch to another state file. */
import { type RecentMemory, type Slot, slotsMax } from "./memory.js";
import { Memtable } from "./memtable.js";
import { PendingRows } from "./pending-rows.js";

export class WriterSlots {
  readonly memory: RecentMemory;
  readonly #tables: Memtable[] = [];
  readonly #pending: readonly PendingRows[];
  readonly #used = new Set<Slot>();
  #tableBytes: number;

  constructor(memory: RecentMemory) {
    this.memory = memory;
    this.#pending = memory.pending.map((buffer) => new PendingRows(buffer));
    this.#tableBytes = Math.min(memory.limits.smallTableBytes ?? Number.POSITIVE_INFINITY, memory.limits.tableBytes);
  }

  /** Gives all later memtables the full size. */
  grow(): void {
    this.#tableBytes = this.memory.limits.tableBytes;
  }

  /** Returns an empty memtable, or undefined if all of them are in use or pinned. */
  table(file: number, revision: number): Memtable | undefined {
    const { tables, pending } = this.memory;
    let candidates = 0;
    for (let at = 0; candidates < slotsMax; at++) {
      const buffer = (tables[at] ??= new (pending.length > 0 ? SharedArrayBuffer : ArrayBuffer)(this.#tableBytes));
      if (buffer.byteLength !== this.#tableBytes) continue;
      const table = (this.#tables[at] ??= new Memtable(buffer));
      if (this.#claim(table, file, revision)) return table;
      candidates += 1;
    }
    return undefined;
  }

  pending(file: number, appliedIndex: number): PendingRows | undefined {
    return this.#pending.find((rows) => this.#claim(rows, file, appliedIndex));
  }

  /** Readers can still pin a released slot until it is claimed again. */
  release(slot: Slot): void {
    Atomics.add(this.memory.releases, 0, 1);
    this.#used.delete(slot);
  }

  #claim(slot: Slot, file: number, position: number): boolean {
    if (this.#used.has(slot) || !slot.claim({ file, position })) return false;
    this.#used.add(slot);
    return true;
  }
}
