/**
 * The table `cur`, which maps each key to its latest merged change and holds no values. It lags behind the history; key-index.ts adds the
 * recent changes.
 */
import { keyText } from "../../../base/keys/keys.js";
import { BulkInsert, type Value } from "../../sqlite/bulk-insert.js";
import { type KeyRow, keyChecksum, RowCheck } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";

/** A key and the id of its latest change. */
export interface KeyRef {
  readonly key: Uint8Array;
  readonly id: bigint;
}

/** A key's row without the key itself, as selected by {@link keyStateColumns}. */
export type StoredKeyState = [id: bigint, crt: bigint, ver: bigint, lease: bigint, dead: bigint, crc: bigint | null];
export const keyStateColumns = "c.id, c.crt, c.ver, c.lease, c.dead, c.crc";

/** A full row of `cur`. */
export type StoredKeyRow = [key: Uint8Array, ...StoredKeyState];
export const keyColumns = `c.key, ${keyStateColumns}`;

/** A row of the lease index. */
type AttachedRow = [lease: bigint, key: Buffer];

/** The gap cache is cleared when it reaches this many entries, about 2 MB. */
const gapsMax = 10_000;

/**
 * Caches gaps, which are key ranges known to contain no keys. Each gap lies between two adjacent rows whose checksums were verified.
 * Consecutive new keys often fall in the same gap, so the cache saves the lookup that checks whether they exist.
 */
class GapCache {
  /** Exclusive bounds of the gaps, sorted. */
  private readonly starts: string[] = [];
  private readonly ends: string[] = [];

  has(key: string): boolean {
    const at = this.gapBefore(key);
    return at >= 0 && key < (this.ends[at] ?? "");
  }

  /** `from` is empty for the gap before the first key, and `to` is undefined for the gap after the last key. */
  add(from: string, to: string | undefined): void {
    if (this.starts.length >= gapsMax) this.clear();
    const at = this.gapBefore(from) + 1;
    const isKnown = this.starts[at] === from;
    this.starts.splice(at, isKnown ? 1 : 0, from);
    this.ends.splice(at, isKnown ? 1 : 0, to ?? beyondAllKeys);
  }

  /** Records that keys from `first` to `last` were inserted. Of the gaps that they may fall in, only the part after `last` stays cached. */
  fill(first: string, last: string): void {
    const [before, at] = [this.gapBefore(first), this.gapBefore(last)];
    const from = before >= 0 && first < (this.ends[before] ?? "") ? before : before + 1;
    const hasRest = at >= 0 && last < (this.ends[at] ?? "");
    if (hasRest) this.starts[at] = last;
    const count = (hasRest ? at : at + 1) - from;
    if (count <= 0) return;
    this.starts.splice(from, count);
    this.ends.splice(from, count);
  }

  clear(): void {
    this.starts.length = 0;
    this.ends.length = 0;
  }

  /** Returns the index of the last gap that starts before `key`, or -1. */
  private gapBefore(key: string): number {
    let [low, high] = [0, this.starts.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.starts[middle] ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}

/** A string that sorts after every key. Keys are represented with one character per byte, so their characters are at most U+00FF. */
const beyondAllKeys = "\u0100";

export class KeyTable {
  readonly #check: RowCheck;
  #isWriting = false;
  /** Only the writing connection uses this cache. The cache cannot become stale, because no other connection writes. */
  readonly #gaps = new GapCache();
  /**
   * Result of the last lookup, valid until the next change. Caching the result saves a lookup when a Txn compares a key and then writes
   * that key.
   */
  #last: { readonly text: string; readonly row: KeyRow | undefined } | undefined;
  readonly #database: Database;
  readonly #get: Statement<[Uint8Array], StoredKeyState>;
  readonly #neighbours: Statement<[Uint8Array, Uint8Array], StoredKeyRow>;
  #put: BulkInsert | undefined;

  constructor(database: Database) {
    this.#database = database;
    this.#check = new RowCheck(database, "cur");
    this.#get = database.rawStatement(keySql.get);
    this.#neighbours = database.rawStatement(keySql.neighbours);
  }

  get(key: Uint8Array): KeyRow | undefined {
    if (!this.#isWriting) return this.#lookup(key);
    const text = keyText(key);
    if (this.#gaps.has(text)) return undefined;
    if (this.#last?.text === text) return this.#last.row;
    const row = this.#lookup(key);
    this.#last = { text, row };
    return row;
  }

  #lookup(key: Uint8Array): KeyRow | undefined {
    const state = this.#get.get(key);
    if (state !== undefined) return this.checkedState(key, state);
    this.assertAbsent(key);
    return undefined;
  }

  /**
   * Verifies that a key is really absent after a lookup did not find it. Corruption could have altered the key's bytes, and the damaged row
   * would then be next to the key's position. This method therefore verifies the checksums of the neighbouring rows. Throws StorageFailure
   * `corrupt`.
   */
  assertAbsent(key: Uint8Array): void {
    const neighbours = this.#neighbours.all(key, key).map((row) => keyText(this.checked(row).key));
    if (!this.#isWriting) return;
    const text = keyText(key);
    const [before, after] = [neighbours.filter((one) => one < text), neighbours.filter((one) => one > text)];
    this.#gaps.add(before.toSorted().at(-1) ?? "", after.toSorted()[0]);
  }

  /** Runs the body of a write transaction. Lookups are cached only during such a body. */
  write<T>(work: () => T): T {
    this.#isWriting = true;
    const result = work();
    this.#isWriting = false;
    return result;
  }

  /** Returns the keys after `key` in byte order, including deleted keys. */
  after(key: Uint8Array, rowsMax: number): readonly (KeyRow & KeyRef)[] {
    return this.#all<StoredKeyRow>(keySql.after, key, rowsMax).map((row) => this.checked(row));
  }

  /** Like {@link KeyTable.after}, but includes `key` itself. */
  from(key: Uint8Array, rowsMax: number): readonly (KeyRow & KeyRef)[] {
    return this.#all<StoredKeyRow>(keySql.from, key, rowsMax).map((row) => this.checked(row));
  }

  /** Returns the row if its checksum is valid. Otherwise throws StorageFailure `corrupt`. */
  checked([key, id, createRevision, version, lease, dead, crc]: StoredKeyRow): KeyRow & KeyRef {
    const row = { id, createRevision, version, lease, dead: dead !== 0n, key };
    const readable =
      isInteger(id) && isInteger(createRevision) && isInteger(version) && isInteger(lease) && isInteger(dead);
    // A row written by an older litecd has no checksum until the row is next updated.
    const isIntact = readable && key instanceof Uint8Array && (crc === null || Number(crc) === keyChecksum(key, row));
    if (!isIntact) this.#check.fail("has a wrong checksum");
    return row;
  }

  /** Like `checked`, for a row that was selected without its key. */
  checkedState(key: Uint8Array, [id, createRevision, version, lease, dead, crc]: StoredKeyState): KeyRow {
    return this.checked([key, id, createRevision, version, lease, dead, crc]);
  }

  /** Inserts or replaces the rows of keys, which must be in byte order. */
  put(changes: readonly { readonly key: Uint8Array; readonly row: KeyRow }[]): void {
    const [first, last] = [changes[0], changes.at(-1)];
    if (first === undefined || last === undefined) return;
    this.#last = undefined;
    const values: Value[] = [];
    for (const { key, row } of changes) {
      values.push(key, row.id, row.createRevision, row.version, row.lease, row.dead ? 1 : 0, keyChecksum(key, row));
    }
    this.#put ??= new BulkInsert(this.#database, 7, keySql.put);
    this.#put.run(values);
    this.#gaps.fill(keyText(first.key), keyText(last.key));
  }

  /** Removes the row of a deleted key if `id` is still its latest change. */
  removeDeleted(key: Uint8Array, id: bigint): void {
    this.#last = undefined;
    this.#database.statement(keySql.removeDeleted).run(key, id);
    // Removing a key merges two gaps into a larger gap. Cached gaps must not overlap, so clear the cache.
    this.#gaps.clear();
  }

  /** Returns the first `keysMax` keys at or after `from` that are attached to a lease, in byte order. */
  ofLease(lease: bigint, from: Uint8Array, keysMax: number): readonly KeyRef[] {
    // A damaged row would be just before or after the rows that are found, so verify those neighbours. See `assertAbsent`.
    for (const row of this.#all<AttachedRow>(keySql.leaseNeighbours, lease, lease)) this.#attached(row);
    if (from.length > 0) this.firstOfLease(lease, from);
    return this.#all<AttachedRow>(keySql.ofLease, lease, from, keysMax).map((row) => this.#attached(row));
  }

  /**
   * Returns the first key of a lease at or after `from`. A damaged index row could make the seek stop at the wrong position, so the rows on
   * both sides of that position are verified. Throws StorageFailure `corrupt`.
   */
  firstOfLease(lease: bigint, from: Uint8Array): Uint8Array | undefined {
    let first: Uint8Array | undefined;
    for (const row of this.#all<AttachedRow>(keySql.aroundInLease, lease, from, lease, from)) {
      const { key } = this.#attached(row);
      if (row[0] !== lease || Buffer.compare(key, from) < 0) continue;
      if (first === undefined || Buffer.compare(key, first) < 0) first = key;
    }
    return first;
  }

  /** Returns the number and total size of a lease's keys. Stops counting after `keysMax` keys. */
  measureLease(lease: bigint, keysMax: number): { readonly keys: number; readonly bytes: number } {
    const [[keys, bytes] = [0n, 0n]] = this.#all<[bigint, bigint]>(keySql.measureLease, lease, keysMax);
    return { keys: Number(keys), bytes: Number(bytes) };
  }

  /** Returns the key of a lease index row. Throws StorageFailure `corrupt` if the key is not attached to that lease. */
  #attached([lease, key]: AttachedRow): KeyRef {
    const row = this.get(key);
    if (row?.lease !== lease) this.#check.fail("does not match the lease index");
    return { key, id: row.id };
  }

  /** Whether the lease index contains the key. */
  isAttached(key: Uint8Array, lease: bigint): boolean {
    return this.#all(keySql.isAttached, lease, key).length > 0;
  }

  #all<Row>(sql: string, ...parameters: readonly unknown[]): Row[] {
    return this.#database.rawStatement<unknown[], Row>(sql).all(...parameters);
  }
}

const columns = "key, id, crt, ver, lease, dead, crc";
// `lease <> 0` looks redundant, but without it SQLite ignores the partial index and scans the table.
const attached = "SELECT lease, key FROM cur WHERE lease <> 0";

/** The table's SQL statements, exported so that tests can check their query plans. */
export const keySql = {
  get: `SELECT ${keyStateColumns} FROM cur c WHERE c.key = ?`,
  neighbours: `SELECT * FROM (SELECT ${keyColumns} FROM cur c WHERE c.key < ? ORDER BY c.key DESC LIMIT 1)
    UNION ALL SELECT * FROM (SELECT ${keyColumns} FROM cur c WHERE c.key > ? ORDER BY c.key LIMIT 1)`,
  after: `SELECT ${keyColumns} FROM cur c WHERE c.key > ? ORDER BY key LIMIT +?`,
  from: `SELECT ${keyColumns} FROM cur c WHERE c.key >= ? ORDER BY key LIMIT +?`,
  ofLease: `${attached} AND lease = ? AND key >= ? ORDER BY key LIMIT +?`,
  leaseNeighbours: `SELECT * FROM (${attached} AND lease < ? ORDER BY lease DESC, key DESC LIMIT 1)
    UNION ALL SELECT * FROM (${attached} AND lease > ? ORDER BY lease, key LIMIT 1)`,
  aroundInLease: `SELECT * FROM (${attached} AND (lease, key) < (+?, +?) ORDER BY lease DESC, key DESC LIMIT 1)
    UNION ALL SELECT * FROM (${attached} AND (lease, key) >= (+?, +?) ORDER BY lease, key LIMIT 1)`,
  measureLease: `SELECT count(*), coalesce(sum(octet_length(key)), 0) FROM (${attached} AND lease = ? LIMIT +?)`,
  isAttached: "SELECT 1 FROM cur INDEXED BY cur_lease WHERE lease = ? AND lease <> 0 AND key = ?",
  put: (values: string): string => `INSERT OR FAIL INTO cur(${columns}) VALUES ${values} ON CONFLICT(key) DO UPDATE
    SET id = excluded.id, crt = excluded.crt, ver = excluded.ver, lease = excluded.lease, dead = excluded.dead, crc = excluded.crc`,
  removeDeleted: "DELETE FROM cur WHERE key = ? AND id = ? AND dead = 1",
} as const;

/** Corruption can change a value's type. */
function isInteger(value: unknown): boolean {
  return typeof value === "bigint";
}
