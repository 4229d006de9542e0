/** The key index, which maps each key to its latest change. It combines the table `cur` with the recent changes that `cur` lacks. */
import { keyBytesAfter } from "../../../base/keys/keys.js";
import type { KeyRow } from "../../sqlite/checksum.js";
import { noBytes } from "../kv/key-value-codec.js";
import type { KeyRef, KeyTable } from "./key-table.js";
import type { RecentView } from "./view.js";

export class KeyIndex {
  readonly #stored: KeyTable;
  readonly #recent: RecentView;

  constructor(stored: KeyTable, recent: RecentView) {
    this.#stored = stored;
    this.#recent = recent;
  }

  get(key: Uint8Array): KeyRow | undefined {
    return this.#recent.get(key) ?? this.#stored.get(key);
  }

  /**
   * Returns a lease's keys from `from` up to and including `lastKey`, in byte order. Visits at most `keysMax` keys of the table and of each
   * memtable. `lastKey` is undefined if no keys follow.
   */
  pageOfLease(
    lease: bigint,
    from: Uint8Array,
    keysMax: number,
  ): { readonly rows: readonly KeyRef[]; readonly lastKey: Uint8Array | undefined } {
    const stored = this.#stored.ofLease(lease, from, keysMax);
    let lastKey = stored[keysMax - 1]?.key;
    const isInPage = (key: Uint8Array): boolean => lastKey === undefined || Buffer.compare(key, lastKey) <= 0;
    const found = stored.filter(({ key }) => this.#recent.get(key) === undefined);
    for (const keys of this.#recent.keysOfLease(lease, from)) {
      let visits = 0;
      for (const key of keys) {
        if (!isInPage(key)) break;
        const row = this.#recent.get(key);
        if (row?.lease === lease) found.push({ key, id: row.id });
        if (++visits === keysMax) lastKey = key;
      }
    }
    found.sort((a, b) => Buffer.compare(a.key, b.key));
    // Both memtables can list the same key.
    return { rows: found.filter(({ key, id }, at) => id !== found[at - 1]?.id && isInPage(key)), lastKey };
  }

  /**
   * Returns a lower bound for the first key of a lease at or after `from`, or undefined if there is no such key. The result is a key that
   * is attached to the lease or was recently detached from it.
   */
  leaseCandidate(lease: bigint, from: Uint8Array): Uint8Array | undefined {
    let first = this.#stored.firstOfLease(lease, from);
    for (const [key] of this.#recent.keysOfLease(lease, from)) {
      if (key !== undefined && (first === undefined || Buffer.compare(key, first) < 0)) first = key;
    }
    return first;
  }

  hasKeysOfLease(lease: bigint): boolean {
    for (let key = this.leaseCandidate(lease, noBytes); key !== undefined; ) {
      if (this.get(key)?.lease === lease) return true;
      key = this.leaseCandidate(lease, keyBytesAfter(key));
    }
    return false;
  }

  /** Returns upper bounds on the number and total size of a lease's keys. Stops counting after `keysMax` keys. */
  measureLease(lease: bigint, keysMax: number): { readonly keys: number; readonly bytes: number } {
    let { keys, bytes } = this.#stored.measureLease(lease, keysMax);
    for (const candidates of this.#recent.keysOfLease(lease, noBytes)) {
      for (const key of candidates) {
        if (keys >= keysMax) break;
        keys += 1;
        bytes += key.length;
      }
    }
    return { keys, bytes };
  }
}
