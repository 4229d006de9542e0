/** The entries that the store thread has appended and not yet applied. The main thread names them by index, and need not send them again. */
import type { Entry } from "../raft/types.js";
import type { LogStore } from "../raft-log/types.js";

/** Entries beyond this size are read from the log when they are applied. */
const bytesMax = 32 * 1024 * 1024;
const entryOverheadBytes = 128;

export class UnappliedEntries {
  readonly #byIndex = new Map<number, Entry>();
  #bytes = 0;

  appended(entries: readonly Entry[]): void {
    for (const entry of entries) {
      // The entry may replace one that the leader has overwritten.
      this.#remove(entry.index);
      if (this.#bytes >= bytesMax) continue;
      this.#byIndex.set(entry.index, entry);
      this.#bytes += entryOverheadBytes + entry.data.length;
    }
  }

  /** Removes and returns the entries from `from` to `to`, inclusive. */
  take(from: number, to: number, log: Pick<LogStore, "read">): readonly Entry[] {
    const entries: Entry[] = [];
    for (let index = from; index <= to; index++) {
      const entry = this.#remove(index);
      if (entry !== undefined) entries.push(entry);
    }
    return entries.length > to - from ? entries : log.read({ from, to, bytesMax: Number.POSITIVE_INFINITY });
  }

  /** Call when a snapshot has replaced the entries up to `index`. */
  discardThrough(index: number): void {
    for (const held of this.#byIndex.keys()) if (held <= index) this.#remove(held);
  }

  #remove(index: number): Entry | undefined {
    const entry = this.#byIndex.get(index);
    if (entry === undefined) return undefined;
    this.#byIndex.delete(index);
    this.#bytes -= entryOverheadBytes + entry.data.length;
    return entry;
  }
}
