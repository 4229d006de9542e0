/**
 * The key index, which maps each key to its latest change and holds no values. It consists of two tables, and each key is in only one of
 * them. `cur` is the main table, and `young` is a staging table for recently created keys.
 *
 * New keys are rarely adjacent, so in a large table each insert dirties a different page. Writing that page costs more than all the other
 * work of the put. New keys therefore go to the small staging table first. They are later moved to the main table in key order, so that
 * several keys share a page write. Small stores do not use the staging table.
 */
import { keyText } from "../../base/keys.js";
import { type KeyRow, keyChecksum, RowCheck } from "../sqlite/checksum.js";
import type { Database, Statement } from "../sqlite/database.js";

/** A key and the id of its latest change. */
export interface KeyRef {
  readonly key: Uint8Array;
  readonly id: bigint;
}

/** A key's row without the key itself, as selected by {@link keyStateColumns}. */
export type StoredKeyState = [id: bigint, crt: bigint, ver: bigint, lease: bigint, dead: bigint, crc: bigint | null];
export const keyStateColumns = "c.id, c.crt, c.ver, c.lease, c.dead, c.crc";

/** A full row of `cur` or `young`. */
export type StoredKeyRow = [key: Buffer, ...StoredKeyState];
export const keyColumns = `c.key, ${keyStateColumns}`;

/** A row of the lease index. Each of the two key tables has such an index. */
type AttachedRow = [lease: bigint, key: Buffer];

/** Returns the SQL of a SELECT over one of the two key tables. */
export type KeyTableSelect = (table: "cur" | "young") => string;

/** Runs a SELECT over both key tables and combines the results with UNION ALL. The SELECT's parameters must be bound twice. */
export function unionOfKeyTables(select: KeyTableSelect): string {
  return `${select("cur")} UNION ALL ${select("young")}`;
}

const zeroFields = { createRevision: 0n, version: 0n, lease: 0n };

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

  /** Records an inserted key. If the key falls in a gap, only the part of the gap after the key stays cached. */
  fill(key: string): void {
    const at = this.gapBefore(key);
    if (at >= 0 && key < (this.ends[at] ?? "")) this.starts[at] = key;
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

/** Limits of the staging table. */
export interface StagingLimits {
  /** File size, in pages, at which new keys start going to the staging table. */
  readonly fromPages: number;
  /** Maximum number of keys that may remain in the staging table when a transaction commits. */
  readonly keysMax: number;
  /** Number of keys moved to the main table per batch. */
  readonly movedKeys: number;
}

/**
 * Staging starts at a file size of 64 MiB, because most pages of a smaller file are cached. `keysMax` is chosen so that the page cache
 * holds both the staged keys and the main-table pages that they will move to. Moving one batch takes about a millisecond.
 */
const stagingLimits: StagingLimits = { fromPages: 16_384, keysMax: 30_000, movedKeys: 256 };

/** While the file is too small for staging, its size is rechecked after this many inserts. */
const insertsPerSizeCheck = 1000;

const beforeAllKeys = new Uint8Array(0);

export class KeyTable {
  readonly #database: Database;
  readonly #stagingLimits: StagingLimits;
  readonly #check: RowCheck;
  #isWriting = false;
  /** Only the writing connection uses this cache. The cache cannot become stale, because no other connection writes. */
  readonly #gaps = new GapCache();
  /**
   * Result of the last lookup, valid until the next change. Caching the result saves a lookup when a Txn compares a key and then writes
   * that key.
   */
  #last: { readonly text: string; readonly row: KeyRow | undefined } | undefined;
  /** Whether the file is large enough for new keys to be staged. */
  #isLarge = false;
  /** Inserts remaining until the next size check. */
  #insertsUntilSizeCheck = 0;
  /** Number of keys in the staging table. Valid only if `#isLarge` is true. */
  #staged = 0;
  /** The last key moved to the main table. */
  #moved: Uint8Array = beforeAllKeys;
  readonly #curRows: KeyRows;
  readonly #stagingRows: KeyRows;
  readonly #get: Statement<[Uint8Array, Uint8Array], StoredKeyState>;
  readonly #neighbours: Statement<Uint8Array[], StoredKeyRow>;
  readonly #after: Statement<[Uint8Array, Uint8Array, number], StoredKeyRow>;
  readonly #ofLease: Statement<[bigint, bigint], AttachedRow>;
  readonly #leaseNeighbours: Statement<bigint[], AttachedRow>;
  readonly #aroundInLease: Statement<(bigint | Uint8Array)[], AttachedRow>;
  readonly #measureLease: Statement<[bigint, bigint, number], [keys: bigint, bytes: bigint]>;
  readonly #isAttached: Statement<[bigint, Uint8Array, bigint, Uint8Array], [bigint]>;
  readonly #countStaged: Statement<[], [bigint]>;
  readonly #nextStaged: Statement<[Uint8Array, number], StoredKeyRow>;
  readonly #move: Statement<[Uint8Array, Uint8Array]>;
  readonly #dropMoved: Statement<[Uint8Array, Uint8Array]>;

  constructor(database: Database, staged: StagingLimits = stagingLimits) {
    this.#database = database;
    this.#stagingLimits = staged;
    this.#check = new RowCheck(database, "cur");
    this.#get = database.rawStatement(keySql.get);
    this.#neighbours = database.rawStatement(keySql.neighbours);
    this.#after = database.rawStatement(keySql.after);
    this.#ofLease = database.rawStatement(keySql.ofLease);
    this.#leaseNeighbours = database.rawStatement(keySql.leaseNeighbours);
    this.#aroundInLease = database.rawStatement(keySql.aroundInLease);
    this.#measureLease = database.rawStatement(keySql.measureLease);
    this.#isAttached = database.rawStatement(keySql.isAttached);
    this.#curRows = new KeyRows(database, "cur");
    this.#stagingRows = new KeyRows(database, "young");
    this.#countStaged = database.rawStatement("SELECT count(*) FROM young");
    this.#nextStaged = database.rawStatement(keySql.nextStaged);
    this.#move = database.statement(keySql.move);
    this.#dropMoved = database.statement(keySql.dropMoved);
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
    const state = this.#get.get(key, key);
    if (state !== undefined) return this.checkedState(key, state);
    this.assertAbsent(key);
    return undefined;
  }

  /**
   * Verifies that a key is really absent after a lookup did not find it. Corruption could have altered the key's bytes, and the damaged row
   * would then be next to the key's position. This method therefore verifies the checksums of the neighbouring rows in both tables. Throws
   * StorageFailure `corrupt`.
   */
  assertAbsent(key: Uint8Array): void {
    const neighbours = this.#neighbours.all(key, key, key, key).map((row) => keyText(this.checked(row).key));
    if (!this.#isWriting) return;
    const text = keyText(key);
    const [before, after] = [neighbours.filter((one) => one < text), neighbours.filter((one) => one > text)];
    this.#gaps.add(before.toSorted().at(-1) ?? "", after.toSorted()[0]);
  }

  /** Runs the body of a write transaction, then moves staged keys to the main table if there are too many. */
  write<T>(work: () => T): T {
    this.#isWriting = true;
    const result = work();
    while (this.#isLarge && this.#staged > this.#stagingLimits.keysMax) this.#moveStagedBatch();
    this.#isWriting = false;
    return result;
  }

  /** Returns the keys after `key` in byte order, including deleted keys. */
  after(key: Uint8Array, rowsMax: number): readonly (KeyRow & KeyRef)[] {
    return this.#after.all(key, key, rowsMax).map((row) => this.checked(row));
  }

  /** Returns the row if its checksum is valid. Otherwise throws StorageFailure `corrupt`. */
  checked([key, ...state]: StoredKeyRow): KeyRow & KeyRef {
    return { ...this.checkedState(key, state), key };
  }

  /** Like `checked`, for a row that was selected without its key. */
  checkedState(key: Uint8Array, [id, createRevision, version, lease, dead, crc]: StoredKeyState): KeyRow {
    const row = { id, createRevision, version, lease, dead: dead !== 0n };
    const readable = [id, createRevision, version, lease, dead].every((value) => typeof value === "bigint");
    // A row written by an older litecd has no checksum until the row is next updated.
    const isIntact = readable && (crc === null || Number(crc) === keyChecksum(key, row));
    if (!isIntact) this.#check.fail("has a wrong checksum");
    return row;
  }

  insert(key: Uint8Array, row: Omit<KeyRow, "dead">): void {
    this.#last = undefined;
    const { id, createRevision, version, lease } = row;
    const isStaged = this.#shouldStage();
    const table = isStaged ? this.#stagingRows : this.#curRows;
    table.insert.run(key, id, createRevision, version, lease, keyChecksum(key, { ...row, dead: false }));
    if (isStaged) this.#staged += 1;
    this.#gaps.fill(keyText(key));
  }

  update(key: Uint8Array, row: Omit<KeyRow, "dead">): void {
    this.#last = undefined;
    const { id, createRevision, version, lease } = row;
    const crc = keyChecksum(key, { ...row, dead: false });
    const { changes } = this.#curRows.update.run(id, createRevision, version, lease, crc, key);
    if (changes === 0) this.#stagingRows.update.run(id, createRevision, version, lease, crc, key);
  }

  /** Marks a key as deleted by the change `id`. */
  markDeleted(key: Uint8Array, id: bigint): void {
    this.#last = undefined;
    const crc = keyChecksum(key, { ...zeroFields, id, dead: true });
    if (this.#curRows.markDeleted.run(id, crc, key).changes === 0) this.#stagingRows.markDeleted.run(id, crc, key);
  }

  /** Removes the row of a deleted key if `id` is still its latest change. */
  removeDeleted(key: Uint8Array, id: bigint): void {
    this.#last = undefined;
    const isStaged = this.#curRows.removeDeleted.run(key, id).changes === 0;
    if (isStaged) this.#staged -= this.#stagingRows.removeDeleted.run(key, id).changes;
    // Removing a key merges two gaps into a larger gap. Cached gaps must not overlap, so clear the cache.
    this.#gaps.clear();
  }

  /** Whether a new key should go to the staging table. */
  #shouldStage(): boolean {
    if (this.#isLarge || this.#insertsUntilSizeCheck-- > 0) return this.#isLarge;
    this.#insertsUntilSizeCheck = insertsPerSizeCheck;
    this.#isLarge = this.#database.pragma("page_count") >= this.#stagingLimits.fromPages;
    if (this.#isLarge) this.#staged = Number(this.#countStaged.get()?.[0] ?? 0n);
    return this.#isLarge;
  }

  /**
   * Moves the next batch of staged keys to the main table. Their checksums are verified first, because a damaged key would be inserted at
   * the wrong position.
   */
  #moveStagedBatch(): void {
    const rows = this.#nextStaged.all(this.#moved, this.#stagingLimits.movedKeys).map((row) => this.checked(row));
    const last = rows.at(-1)?.key;
    if (last !== undefined) {
      this.#move.run(this.#moved, last);
      this.#staged -= this.#dropMoved.run(this.#moved, last).changes;
    }
    this.#moved = last ?? beforeAllKeys;
  }

  /** Returns the keys that are attached to a lease, in byte order. */
  ofLease(lease: bigint): readonly KeyRef[] {
    // A row whose lease ID is damaged would be just before or after this lease's rows, so verify those neighbours. See `assertAbsent`.
    for (const row of this.#leaseNeighbours.all(lease, lease, lease, lease)) this.#attached(row);
    return this.#ofLease.all(lease, lease).map((row) => this.#attached(row));
  }

  /**
   * Returns the first key of a lease at or after `from`. A damaged index row could make the seek stop at the wrong position, so the rows on
   * both sides of that position are verified. Throws StorageFailure `corrupt`.
   */
  firstOfLease(lease: bigint, from: Uint8Array): Uint8Array | undefined {
    let first: Uint8Array | undefined;
    for (const row of this.#aroundInLease.all(lease, from, lease, from, lease, from, lease, from)) {
      const { key } = this.#attached(row);
      if (row[0] !== lease || Buffer.compare(key, from) < 0) continue;
      if (first === undefined || Buffer.compare(key, first) < 0) first = key;
    }
    return first;
  }

  /** Returns the number and total size of a lease's keys. Stops counting after `keysMax` keys. */
  measureLease(lease: bigint, keysMax: number): { readonly keys: number; readonly bytes: number } {
    const [keys, bytes] = this.#measureLease.get(lease, lease, keysMax) ?? [0n, 0n];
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
    return this.#isAttached.get(lease, key, lease, key) !== undefined;
  }
}

/** The write statements for one of the two tables. */
class KeyRows {
  readonly insert: Statement<[Uint8Array, bigint, bigint, bigint, bigint, number]>;
  readonly update: Statement<[bigint, bigint, bigint, bigint, number, Uint8Array]>;
  readonly markDeleted: Statement<[bigint, number, Uint8Array]>;
  readonly removeDeleted: Statement<[Uint8Array, bigint]>;

  constructor(database: Database, table: "cur" | "young") {
    this.insert = database.statement(`INSERT INTO ${table}(${columns}) VALUES (?, ?, ?, ?, ?, 0, ?)`);
    this.update = database.statement(
      `UPDATE ${table} SET id = ?, crt = ?, ver = ?, lease = ?, dead = 0, crc = ? WHERE key = ?`,
    );
    this.markDeleted = database.statement(
      `UPDATE ${table} SET id = ?, crt = 0, ver = 0, lease = 0, dead = 1, crc = ? WHERE key = ?`,
    );
    this.removeDeleted = database.statement(`DELETE FROM ${table} WHERE key = ? AND id = ? AND dead = 1`);
  }
}

const columns = "key, id, crt, ver, lease, dead, crc";

/** The key index's SQL statements, exported so that tests can check their query plans. */
export const keySql = {
  get: unionOfKeyTables((table) => `SELECT ${keyStateColumns} FROM ${table} c WHERE c.key = ?`),
  neighbours: unionOfKeyTables(
    (table) => `SELECT * FROM (SELECT ${keyColumns} FROM ${table} c WHERE c.key < ? ORDER BY c.key DESC LIMIT 1)
      UNION ALL SELECT * FROM (SELECT ${keyColumns} FROM ${table} c WHERE c.key > ? ORDER BY c.key LIMIT 1)`,
  ),
  after: `${unionOfKeyTables((table) => `SELECT ${keyColumns} FROM ${table} c WHERE c.key > ?`)} ORDER BY key LIMIT +?`,
  // `lease <> 0` looks redundant, but without it SQLite ignores the partial index and scans the table.
  ofLease: `${unionOfKeyTables((table) => `SELECT lease, key FROM ${table} WHERE lease = ? AND lease <> 0`)} ORDER BY key`,
  leaseNeighbours: unionOfKeyTables(
    (
      table,
    ) => `SELECT * FROM (SELECT lease, key FROM ${table} WHERE lease < ? AND lease <> 0 ORDER BY lease DESC, key DESC LIMIT 1)
      UNION ALL SELECT * FROM (SELECT lease, key FROM ${table} WHERE lease > ? AND lease <> 0 ORDER BY lease, key LIMIT 1)`,
  ),
  aroundInLease: unionOfKeyTables((table) => {
    const select = `SELECT lease, key FROM ${table} WHERE lease <> 0 AND (lease, key)`;
    return `SELECT * FROM (${select} < (+?, +?) ORDER BY lease DESC, key DESC LIMIT 1)
      UNION ALL SELECT * FROM (${select} >= (+?, +?) ORDER BY lease, key LIMIT 1)`;
  }),
  measureLease: `SELECT count(*), coalesce(sum(bytes), 0) FROM (${unionOfKeyTables(
    (table) => `SELECT octet_length(key) AS bytes FROM ${table} WHERE lease = ? AND lease <> 0`,
  )} LIMIT +?)`,
  isAttached: unionOfKeyTables(
    (table) => `SELECT 1 FROM ${table} INDEXED BY ${table}_lease WHERE lease = ? AND lease <> 0 AND key = ?`,
  ),
  nextStaged: `SELECT ${keyColumns} FROM young c WHERE c.key > ? ORDER BY c.key LIMIT +?`,
  move: `INSERT INTO cur(${columns}) SELECT ${columns} FROM young WHERE key > ? AND key <= ? ORDER BY key`,
  dropMoved: "DELETE FROM young WHERE key > ? AND key <= ?",
} as const;
