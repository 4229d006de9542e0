/**
 * The `rev` table, which holds the MVCC history: every change of every key, in order. It is the largest table of a state file. Each row
 * stores one encoded key-value pair ("pair" below).
 */

import { pairChecksum, revisionChecksum } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import { plainPairBytes } from "./key-value-codec.js";

/** A change id consists of the revision, followed by this many bits for the change's position within the revision. */
export const positionBits = 20n;

const positions = 2 ** Number(positionBits);
export const idMax: bigint = 2n ** 63n - 1n;

/** Maximum number of changes in one revision. */
export const revisionChangesMax: number = positions - 1;

/** Maximum number of changes fetched per query. */
const packedRunMax = 1024;

/** Minimum length of a decimal id and its comma. */
const listedIdCharsMin = 8;

/** A row of `rev` whose checksum has been verified. */
export interface StoredRevision {
  readonly id: bigint;
  /** Id of the key's previous change, or 0 if there is none. */
  readonly previous: bigint;
  readonly deleted: boolean;
  /** The encoded KeyValue, whose value may be compressed. SQLite does not own this memory, so it stays valid after the query. */
  readonly kv: Uint8Array;
}

/** The rows that follow those in a connection's SQLite snapshot, because the writer has not committed them yet. Oldest first. */
export interface UncommittedRows {
  readonly count: number;
  /** Approximate size of the rows. */
  readonly sizeBytes: number;
  id(index: number): bigint;
  row(index: number): StoredRevision;
}

/** A key's latest change, and the older change that it replaces. */
export interface IdUpdate {
  readonly id: bigint;
  readonly replacedId: bigint;
}

export type RevisionRow = [id: bigint, prev: bigint | null, del: bigint, crc: bigint, kv: Buffer];
/** The row that an outer join returns for a missing change. */
export type MissingRow = [id: null, prev: null, del: null, crc: null, kv: null];
export const revisionColumns = "r.id, r.prev, r.del, r.crc, r.kv";
/** The total original size of the selected pairs. */
export const pairBytesSql = "coalesce(sum(coalesce(r.size, octet_length(r.kv))), 0)";

/** Returns the `size` column for a pair. */
export function sizeColumn(kv: Uint8Array): number | null {
  const size = plainPairBytes(kv);
  return size === kv.length ? null : size;
}

/** Returns the columns `crc`, `kv` and `size` of a change whose pair is replaced with another form of it. */
export function rewrittenColumns(
  { id, previous, deleted }: StoredRevision,
  kv: Uint8Array,
): [number, Uint8Array, number | null] {
  return [revisionChecksum(id, previous, deleted, pairChecksum(kv)), kv, sizeColumn(kv)];
}

/** Returns a change's id, the primary key of `rev`. It is a bigint because a JS number loses precision above 2^53. */
export function revisionId(revision: number, position: number): bigint {
  // Each bigint operation allocates, so use a number while it is exact.
  const id = revision * positions + position;
  return Number.isSafeInteger(id) ? BigInt(id) : (BigInt(revision) << positionBits) | BigInt(position);
}

export function revisionOf(id: bigint): number {
  const number = Number(id);
  return Number.isSafeInteger(number) ? Math.floor(number / positions) : Number(id >> positionBits);
}

/** Returns a change's position within its revision. */
export function positionOf(id: bigint): number {
  const number = Number(id);
  return Number.isSafeInteger(number) ? number & (positions - 1) : Number(BigInt.asUintN(Number(positionBits), id));
}

/** Returns the index of the first uncommitted row at or after `id`. */
function indexFrom(rows: UncommittedRows, id: bigint): number {
  let [low, high] = [0, rows.count];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (rows.id(middle) < id) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Placeholder for a large pair. The pair itself is read only when the iteration reaches it. */
const unread = new Uint8Array(0);

function placeholder(id: bigint): StoredRevision {
  return { id, previous: 0n, deleted: false, kv: unread };
}

export class RevisionTable {
  readonly #path: string;
  readonly #recent: { readonly pending: UncommittedRows | undefined };
  readonly #listed: Statement<[string], PackedRow>;
  readonly #listedPuts: Statement<[string], PackedRow>;
  readonly #listedBytes: Statement<[string], [bigint | null]>;
  readonly #insert: Statement<[bigint, bigint | null, number, number, Uint8Array, number | null]>;
  readonly #savedByPrevious: Statement<[bigint, bigint], [number]>;
  readonly #get: Statement<[bigint], RevisionRow>;
  readonly #packed: Statement<[bigint, bigint, number], PackedRow>;
  readonly #stepEnd: Statement<[bigint, bigint, number], [bigint | null]>;
  readonly #dropPrevious: Statement<[bigint, bigint]>;
  readonly #tombstones: Statement<[bigint, bigint], RevisionRow>;
  readonly #dropTombstones: Statement<[bigint, bigint]>;
  readonly #run: Statement<[bigint, bigint, number], RevisionRow>;
  readonly #hasSize: Statement<[bigint, number | null], [bigint]>;
  readonly #has: Statement<[bigint], [bigint]>;
  readonly #atOffset: Statement<[bigint, number], [bigint]>;
  readonly #countFrom: Statement<[bigint], [bigint]>;
  readonly #last: Statement<[], [bigint | null]>;
  readonly #tombstoneBytes: Statement<[bigint, bigint, bigint], [number | null]>;

  constructor(database: Database, recent: { readonly pending: UncommittedRows | undefined }) {
    this.#path = database.path;
    this.#recent = recent;
    this.#listed = database.rawStatement(revisionSql.listed);
    this.#listedPuts = database.rawStatement(revisionSql.listedPuts);
    this.#listedBytes = database.rawStatement(revisionSql.listedBytes);
    this.#insert = database.statement("INSERT INTO rev(id, prev, del, crc, kv, size) VALUES (?, ?, ?, ?, ?, ?)");
    this.#savedByPrevious = database.rawStatement(revisionSql.savedByPrevious);
    this.#get = database.rawStatement(revisionSql.get);
    this.#packed = database.rawStatement(
      packed(`SELECT ${packedColumns} FROM rev r WHERE r.id >= ? AND r.id < ? ORDER BY r.id LIMIT +?`),
    );
    this.#stepEnd = database.rawStatement(revisionSql.stepEnd);
    this.#dropPrevious = database.statement(revisionSql.dropPrevious);
    this.#tombstones = database.rawStatement(revisionSql.tombstones);
    this.#dropTombstones = database.statement(revisionSql.dropTombstones);
    this.#run = database.rawStatement(`${revisionSql.since} LIMIT +?`);
    this.#hasSize = database.rawStatement("SELECT 1 FROM rev WHERE id = ? AND size IS ?");
    this.#has = database.rawStatement("SELECT 1 FROM rev WHERE id = ?");
    this.#atOffset = database.rawStatement("SELECT 1 FROM rev WHERE id >= ? LIMIT 1 OFFSET +?");
    this.#countFrom = database.rawStatement("SELECT count(*) FROM rev WHERE id >= ?");
    this.#last = database.rawStatement("SELECT max(id) FROM rev");
    this.#tombstoneBytes = database.rawStatement(
      `SELECT avg(bytes) * ((SELECT max(id) FROM rev WHERE id < ?) + 1 - min(id))
       FROM (SELECT id, del * (2 * length(kv) + 32) AS bytes FROM rev WHERE id >= ? AND id < ? LIMIT 100)`,
    );
  }

  /** See `StateReader.tombstoneBytes`. Extrapolates from the first changes of the revision. The key index holds each key too. */
  tombstoneBytes(revision: number): number {
    const [first, end] = [revisionId(revision, 0), revisionId(revision + 1, 0)];
    return Math.round(this.#tombstoneBytes.get(end, first, end)?.[0] ?? 0);
  }

  /** Inserts a change. Returns the checksum of the pair alone, not the checksum of the whole row. */
  insert({ id, previous, deleted, kv }: StoredRevision): number {
    const pair = pairChecksum(kv);
    const crc = revisionChecksum(id, previous, deleted, pair);
    this.#insert.run(id, previous === 0n ? null : previous, deleted ? 1 : 0, crc, kv, sizeColumn(kv));
    return pair;
  }

  /** Throws StorageFailure `corrupt` if there is no such row. */
  get(id: bigint): StoredRevision {
    return this.find(id) ?? this.missing(id);
  }

  find(id: bigint): StoredRevision | undefined {
    const { pending } = this.#recent;
    if (pending !== undefined && id >= pending.id(0)) return this.#uncommitted(id, id + 1n).next().value ?? undefined;
    const row = this.#get.get(id);
    return row === undefined ? undefined : this.checked(row);
  }

  /**
   * Returns the changes with the given ids, in that order. The result ends early once the pairs exceed `bytesMax`; see {@link UnpackOptions}.
   * Throws StorageFailure `corrupt` if a change is missing.
   */
  getAll(ids: readonly bigint[], bytesMax = Number.POSITIVE_INFINITY): readonly StoredRevision[] {
    let found: readonly StoredRevision[] = [];
    const rowsMax = rowsPerPack(bytesMax);
    for (let from = 0, bytesLeft = bytesMax; from < ids.length && found.length === from; from += rowsMax) {
      const row = this.#listed.get(idList(ids.slice(from, from + rowsMax)));
      const changes = unpackChanges(this, row, { bytesMax: bytesLeft });
      for (const { kv } of changes) bytesLeft -= plainPairBytes(kv);
      found = found.concat(changes);
    }
    return found;
  }

  /**
   * Like {@link RevisionTable.getAll}, for comma-separated ids of which some are replaced. `updates` must be in the order of the list, and may
   * continue after its end. The list stays text, because converting every id twice would slow a range down.
   */
  getListed(list: string, updates: readonly IdUpdate[], bytesMax?: number): readonly StoredRevision[] {
    const source = `,${list},`;
    let [updated, copied] = ["", 1];
    for (const { id, replacedId } of updates) {
      const old = `,${replacedId},`;
      const at = source.indexOf(old, copied - 1);
      if (at < 0) break;
      updated += `${source.slice(copied, at + 1)}${id},`;
      copied = at + old.length;
    }
    const ids = (updated + source.slice(copied)).slice(0, -1);
    const fitsOneRow = ids.length <= listedIdCharsMin * rowsPerPack(bytesMax);
    if (fitsOneRow) return unpackChanges(this, this.#listed.get(`[${ids}]`), { bytesMax });
    const parsed = ids.split(",").map((id) => BigInt(id));
    return this.getAll(parsed, bytesMax);
  }

  /** Yields the committed changes with the given ids, in that order. Skips tombstones and changes that do not exist. */
  *putsAmong(ids: readonly bigint[]): Generator<StoredRevision> {
    const rows = unpackChanges(this, this.#listedPuts.get(idList(ids)), { readLong: placeholder });
    for (const row of rows) yield row.kv === unread ? this.get(row.id) : row;
  }

  /** Returns the total original size of the pairs of the given changes. */
  pairBytes(ids: readonly bigint[]): number {
    const committedEnd = this.#recent.pending?.id(0) ?? idMax;
    const committed = Number(this.#listedBytes.get(idList(ids))?.[0] ?? 0n);
    return ids.reduce((sum, id) => (id < committedEnd ? sum : sum + plainPairBytes(this.get(id).kv)), committed);
  }

  *#uncommitted(from: bigint, to: bigint): Generator<StoredRevision, undefined> {
    const { pending } = this.#recent;
    if (pending === undefined) return;
    for (let at = indexFrom(pending, from); at < pending.count && pending.id(at) < to; at++) yield pending.row(at);
  }

  has(id: bigint): boolean {
    return this.#has.get(id) !== undefined;
  }

  /** No checksum covers the column `size`. */
  hasRightSize({ id, kv }: StoredRevision): boolean {
    return this.#hasSize.get(id, sizeColumn(kv)) !== undefined;
  }

  /** Whether more than `count` changes are stored at or after `id`. */
  hasMoreFrom(id: bigint, count: number): boolean {
    const { pending } = this.#recent;
    const left = count - (pending === undefined ? 0 : pending.count - indexFrom(pending, id));
    return left < 0 || this.#atOffset.get(id, left) !== undefined;
  }

  /** Counts the committed changes at or after `id`. */
  countFrom(id: bigint): number {
    return Number(this.#countFrom.get(id)?.[0] ?? 0n);
  }

  /** Id of the newest stored change. */
  lastId(): bigint | undefined {
    return this.#last.get()?.[0] ?? undefined;
  }

  /** Throws StorageFailure `corrupt` for a change that is referenced but missing. */
  missing(id?: bigint): never {
    const change = id === undefined ? "the newest change of a key" : `change ${id}`;
    throw new StorageFailure("corrupt", `${this.#path}: ${change} is missing; replace this member`);
  }

  /**
   * Follows a key's history back from change `id`, and returns the key's latest change before `bound`. Returns undefined if there is no
   * such change or it was compacted.
   *
   * `contiguousFrom` returns the id from which the history has no gaps. If `id` is in that part of the history, compaction cannot have
   * deleted the key's previous change. Throws StorageFailure `corrupt` if that change is missing.
   */
  before(id: bigint, bound: bigint, contiguousFrom: () => bigint): StoredRevision | undefined {
    const direct = this.get(id).previous;
    let previous = direct;
    while (previous >= bound) ({ previous } = this.get(previous));
    if (previous === 0n) return undefined;
    return this.find(previous) ?? (previous === direct && id >= contiguousFrom() ? this.missing(previous) : undefined);
  }

  /** Yields the changes with `from` <= id < `to`, oldest first. */
  *between(from: bigint, to: bigint): Generator<StoredRevision> {
    // Start with a small batch, since the caller may stop early and rows may be large.
    for (let rowsMax = 64, start = from; ; rowsMax = Math.min(rowsMax * 2, packedRunMax)) {
      const rows = unpackChanges(this, this.#packed.get(start, to, rowsMax), { readLong: placeholder });
      for (const row of rows) yield row.kv === unread ? this.get(row.id) : row;
      const last = rows.at(-1);
      if (last === undefined || rows.length < rowsMax) break;
      start = last.id + 1n;
    }
    yield* this.#uncommitted(from, to);
  }

  /** Returns the committed changes after `id`, oldest first. */
  after(id: bigint, rowsMax: number): readonly StoredRevision[] {
    return this.#run.all(id + 1n, idMax, rowsMax).map((row) => this.checked(row));
  }

  /** Returns the first `rowsMax` committed changes with `from` <= id < `to`. */
  run(from: bigint, to: bigint, rowsMax: number): readonly StoredRevision[] {
    return unpackChanges(this, this.#packed.get(from, to, rowsMax));
  }

  /**
   * Returns the id at which a compaction step ends. The step covers up to `rowsMax` changes in [from, to). Returns undefined if there are
   * no such changes.
   */
  stepEnd(from: bigint, to: bigint, rowsMax: number): bigint | undefined {
    return this.#stepEnd.get(from, to, rowsMax)?.[0] ?? undefined;
  }

  /** For each change in [first, last], deletes the previous change of the same key. Returns the number of deleted changes. */
  dropPrevious(first: bigint, last: bigint): number {
    return this.#dropPrevious.run(first, last).changes;
  }

  /** Returns the bytes that compression saves in the changes that {@link RevisionTable.dropPrevious} would delete. */
  savedByPrevious(first: bigint, last: bigint): number {
    return this.#savedByPrevious.get(first, last)?.[0] ?? 0;
  }

  /** Returns the tombstones in [first, before). */
  tombstones(first: bigint, before: bigint): readonly StoredRevision[] {
    return this.#tombstones.all(first, before).map((row) => this.checked(row));
  }

  /** Deletes the tombstones in [first, before) and returns how many were deleted. */
  dropTombstones(first: bigint, before: bigint): number {
    return this.#dropTombstones.run(first, before).changes;
  }

  /** Returns the row if its checksum is valid. Otherwise throws StorageFailure `corrupt`. */
  checked([id, prev, del, crc, kv]: RevisionRow): StoredRevision {
    const deleted = del !== 0n;
    // Corruption can change a value's type.
    const readable = kv instanceof Uint8Array && (prev === null || typeof prev === "bigint");
    if (!readable) this.#throwWrongChecksum(id);
    const change = { id, previous: prev ?? 0n, deleted, kv };
    this.assertChecksum(change, Number(crc));
    return change;
  }

  /** Throws StorageFailure `corrupt` if `crc` does not match the change. */
  assertChecksum({ id, previous, deleted, kv }: StoredRevision, crc: number): void {
    if (crc !== revisionChecksum(id, previous, deleted, pairChecksum(kv))) this.#throwWrongChecksum(id);
  }

  #throwWrongChecksum(id: bigint): never {
    throw new StorageFailure("corrupt", `${this.#path}: change ${id} has a wrong checksum; replace this member`);
  }
}

/**
 * Maximum size of a pair that {@link packed} includes in its row. A larger pair is read separately, because the cost of an extra Buffer
 * allocation is negligible at that size.
 */
const packedBytesMax = 16 * 1024;
/**
 * The columns of a change, except its id, that {@link packed} needs. `head` combines three fields, because formatting a number costs about
 * as much as finding the row. It is a sum, so that a corrupt checksum that is out of range still changes it.
 */
const packedColumnsAfterId = `r.prev, (octet_length(r.kv) << 33) + ((r.del IS NOT 0) << 32) + r.crc AS head,
  CASE WHEN octet_length(r.kv) <= ${packedBytesMax} THEN r.kv END AS kv`;
/** Use these columns instead of {@link revisionColumns} in a SELECT that is passed to {@link packed}. */
export const packedColumns: string = `r.id, ${packedColumnsAfterId}`;
/** Maximum number of changes per packed row. The limit keeps the row below SQLite's maximum value size of about a gigabyte. */
const packedRowsMax = 32 * 1024;

/** Returns the maximum number of changes per packed row. A row is loaded whole, so a read with a size limit needs smaller rows. */
export function rowsPerPack(bytesMax = Number.POSITIVE_INFINITY): number {
  return bytesMax === Number.POSITIVE_INFINITY ? packedRowsMax : packedRowsMax / 8;
}

/**
 * The single row that {@link packed} returns: the concatenated pairs, and one fixed-size record per change. Both are null if there are no
 * changes.
 */
export type PackedRow = [pairs: Buffer | null, records: Buffer | null];

/**
 * Wraps a SELECT of {@link packedColumns} so that it returns all changes in one row, in order. One row is faster, because the
 * driver allocates a Buffer for every blob, and an allocation costs several times as much as SQLite's lookup.
 */
export function packed(select: string): string {
  return `SELECT CAST(group_concat(kv, '') AS BLOB),
    unhex(group_concat(format('%016llx%016llx%016llx', head, id, prev), '')) FROM (${select})`;
}

/**
 * Size of one record in a packed row. A record holds the pair's length (31 bits), the tombstone flag (1 bit), the checksum, the id and the
 * previous id. The length is 0 for a change that was not found, and so is the id unless the query lists it.
 */
const recordBytes = 24;

export interface UnpackOptions {
  /** Limit for the original size of the pairs. After the limit is reached, at most one more change is returned. */
  readonly bytesMax?: number | undefined;
  /** Loads a change whose pair is too large to be packed. By default it is read from the table. */
  readonly readLong?: (id: bigint) => StoredRevision;
}

/** Unpacks the changes of a packed row. Throws StorageFailure `corrupt` if a change is missing or has a wrong checksum. */
export function unpackChanges(
  revisions: RevisionTable,
  [pairs, records]: PackedRow = [null, null],
  { bytesMax = Number.POSITIVE_INFINITY, readLong = (id) => revisions.get(id) }: UnpackOptions = {},
): readonly StoredRevision[] {
  if (records === null) return [];
  const view = new DataView(records.buffer, records.byteOffset, records.length);
  const found: StoredRevision[] = [];
  let start = 0;
  for (let at = 0, bytes = 0, isLast = false; at < records.length && !isLast; at += recordBytes) {
    const id = view.getBigInt64(at + 8);
    if (id === 0n) revisions.missing();
    const head = view.getUint32(at);
    const length = head >>> 1;
    isLast = bytes >= bytesMax;
    if (length === 0) {
      // The query did not find the change, which is either uncommitted or missing.
      const change = revisions.get(id);
      bytes += plainPairBytes(change.kv);
      found.push(change);
      continue;
    }
    if (length > packedBytesMax || pairs === null) {
      const change = readLong(id);
      bytes += plainPairBytes(change.kv);
      found.push(change);
      continue;
    }
    const kv = pairs.subarray(start, start + length);
    start += length;
    const change = { id, previous: view.getBigInt64(at + 16), deleted: (head & 1) === 1, kv };
    revisions.assertChecksum(change, view.getUint32(at + 4));
    bytes += plainPairBytes(kv);
    found.push(change);
  }
  return found;
}

/** Encodes change ids for SQLite's `json_each`. */
export function idList(ids: readonly bigint[]): string {
  return `[${ids.join()}]`;
}

/** The SQL statements for `rev`, exported so that tests can check their query plans. */
export const revisionSql = {
  get: `SELECT ${revisionColumns} FROM rev r WHERE r.id = ?`,
  listed: packed(`SELECT j.value AS id, ${packedColumnsAfterId} FROM json_each(?) j LEFT JOIN rev r ON r.id = j.value`),
  listedPuts: packed(
    `SELECT ${packedColumns} FROM json_each(?) j CROSS JOIN rev r ON r.id = j.value WHERE r.del IS NOT 1`,
  ),
  listedBytes: `SELECT ${pairBytesSql} FROM json_each(?) j CROSS JOIN rev r ON r.id = j.value`,
  since: `SELECT ${revisionColumns} FROM rev r WHERE r.id >= ? AND r.id < ? ORDER BY r.id`,
  stepEnd: "SELECT max(id) FROM (SELECT id FROM rev WHERE id >= ? AND id < ? ORDER BY id LIMIT +?)",
  dropPrevious: "DELETE FROM rev WHERE id IN (SELECT prev FROM rev WHERE id BETWEEN ? AND ? AND prev IS NOT NULL)",
  savedByPrevious:
    "SELECT total(p.size - octet_length(p.kv)) FROM rev r CROSS JOIN rev p ON p.id = r.prev WHERE r.id BETWEEN ? AND ?",
  tombstones: `SELECT ${revisionColumns} FROM rev r WHERE r.id >= ? AND r.id < ? AND r.del = 1 ORDER BY r.id`,
  dropTombstones: "DELETE FROM rev WHERE id >= ? AND id < ? AND del = 1",
} as const;
