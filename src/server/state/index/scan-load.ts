/**
 * Tracks how much work the recent changes add to range scans. A recent key costs a scan more than a row of the key index does, so keys that
 * are scanned repeatedly are merged early.
 */
import type { RecentMemory } from "./memory.js";

/** A merge is due after this many visits per unmerged key. */
const visitsPerKey = 8;
/** One visit per this many scanned keys is not counted, because a merge of scattered keys writes about a page per key. */
const keysPerFreeVisit = 10;
const [visitsAt, visitsMaxAt] = [0, 1];

/** One thread's handle to the counters that all connections share. */
export class ScanLoad {
  readonly #counters: Int32Array;
  readonly #visitsMin: number;

  constructor({ scanCounters, limits }: RecentMemory) {
    this.#counters = scanCounters;
    // Without a minimum, a steady stream of short scans would cause a merge after every few writes.
    this.#visitsMin = Math.ceil(limits.changesMax / 2);
  }

  /** True if the scans since the last merge justify another one. */
  get isHigh(): boolean {
    const visitsMax = Atomics.load(this.#counters, visitsMaxAt);
    return visitsMax > 0 && Atomics.load(this.#counters, visitsAt) >= visitsMax;
  }

  /** Call after a scan has visited recent keys. */
  add(visits: number): void {
    if (visits > 0 && !this.isHigh) Atomics.add(this.#counters, visitsAt, visits);
  }

  /** Call after a scan, with the number of keys that it has read or counted. A load that is already high stays high. */
  scanned(keys: number): void {
    const free = Math.min(Math.floor(keys / keysPerFreeVisit), Atomics.load(this.#counters, visitsAt));
    if (free > 0 && !this.isHigh) Atomics.sub(this.#counters, visitsAt, free);
  }

  /** For the writer: call whenever the number of unmerged keys has changed. */
  setUnmergedKeys(keys: number): void {
    Atomics.store(this.#counters, visitsMaxAt, keys === 0 ? 0 : Math.max(keys * visitsPerKey, this.#visitsMin));
  }

  /** For the writer: call when a merge is complete. */
  reset(): void {
    Atomics.store(this.#counters, visitsAt, 0);
  }
}
