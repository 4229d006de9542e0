/**
 * CRC-32 checksums of database rows. SQLite does not detect a flipped bit in a page. It treats a flipped bit in the WAL as an incomplete
 * write, and silently drops the rest of the WAL. Every row therefore has its own checksum, which is verified when the row is read.
 */
import zlib from "node:zlib";
import { invariant } from "../../base/invariant.js";
import type { Database } from "./database.js";
import { StorageFailure } from "./storage-errors.js";

/**
 * Node 18 lacks `zlib.crc32`. A named import would fail there before litecd could report the unsupported Node version, so the function is
 * read as a property.
 */
export const { crc32 } = zlib;

/** Exclusive upper bound of Raft indexes and terms. */
export const positionMax = 2 ** 48;

// Scratch buffers for the fixed-size fields of a row. These fields are checksummed after the variable-length data, which may be empty. zlib
// discards the running checksum when it is given an empty buffer, so that data must come first.
const entryFields = Buffer.alloc(13);
const revisionFields = new Uint8Array(17);
const revisionFieldsView = new DataView(revisionFields.buffer);
const keyFields = new Uint8Array(33);
const keyFieldsView = new DataView(keyFields.buffer);

/** Checksum of a log entry over index, term, kind and data. Index and term are below {@link positionMax}. */
export function entryChecksum(index: number, term: number, kindCode: number, data: Uint8Array): number {
  entryFields.writeUIntLE(index, 0, 6);
  entryFields.writeUIntLE(term, 6, 6);
  entryFields.writeUInt8(kindCode, 12);
  return crc32(entryFields, crc32(data));
}

/** A row of the Raft log. */
export interface EntryRow {
  readonly idx: number;
  readonly term: number;
  readonly kind: number;
  readonly crc: number;
  readonly data: Buffer;
}

/**
 * Whether a row has a valid checksum. Types and ranges are checked first, because corruption can change a value's type or produce an
 * out-of-range index or term.
 */
export function isIntactEntry({ idx, term, kind, crc, data }: EntryRow): boolean {
  const readable = isBelow(idx, positionMax) && isBelow(term, positionMax) && isBelow(kind, 256);
  return readable && data instanceof Uint8Array && crc === entryChecksum(idx, term, kind, data);
}

function isBelow(value: unknown, bound: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) < bound;
}

/** Checksum of an encoded KeyValue. */
export function pairChecksum(kv: Uint8Array): number {
  return crc32(kv);
}

/**
 * Checksum of a row of `rev`, the MVCC history table. It covers the change's id, the id of the key's previous change (0 if none), the
 * tombstone flag, and `pair`. `pair` is the checksum of the encoded KeyValue.
 */
export function revisionChecksum(id: bigint, previous: bigint, deleted: boolean, pair: number): number {
  revisionFieldsView.setBigInt64(0, id, true);
  revisionFieldsView.setBigInt64(8, previous, true);
  revisionFields[16] = deleted ? 1 : 0;
  return crc32(revisionFields, pair);
}

/** The latest change of a key. `dead` is true for a tombstone. */
export interface KeyRow {
  readonly id: bigint;
  readonly createRevision: bigint;
  readonly version: bigint;
  readonly lease: bigint;
  readonly dead: boolean;
}

/** Checksum of a row of `cur`, the key index. */
export function keyChecksum(key: Uint8Array, row: KeyRow): number {
  keyFieldsView.setBigInt64(0, row.id, true);
  keyFieldsView.setBigInt64(8, row.createRevision, true);
  keyFieldsView.setBigInt64(16, row.version, true);
  keyFieldsView.setBigInt64(24, row.lease, true);
  keyFields[32] = row.dead ? 1 : 0;
  return crc32(keyFields, crc32(key));
}

/** A column value in a small table. An integer has the same checksum whether it is a `number` or a `bigint`. */
export type Field = string | number | bigint | Uint8Array | null;

/** Checksum of a row of a small table, over its fields in a fixed order. */
export function rowChecksum(fields: readonly Field[]): number {
  return crc32(fields.map(fieldToString).join("\0"));
}

function fieldToString(field: Field): string {
  if (!(field instanceof Uint8Array)) return String(field);
  return Buffer.from(field.buffer, field.byteOffset, field.length).toString("latin1");
}

/** Checksum of a row of the Raft log's `hard` or `base` table, whose fields are text and numbers. */
export function fieldsChecksum(fields: readonly (string | number | null)[]): number {
  return crc32(JSON.stringify(fields));
}

/** Verifies the rows of one table against their stored checksums. */
export class RowCheck {
  readonly #table: string;
  readonly #database: Database;

  constructor(database: Database, table: string) {
    this.#database = database;
    this.#table = table;
  }

  /**
   * Checks the table's pages, and throws StorageFailure `corrupt` if they are inconsistent. Call this before reading the whole table,
   * because a damaged page can hide or duplicate a row without invalidating any row checksum.
   */
  assertPages(): void {
    if (!this.#database.quickCheckTable(this.#table)) this.#fail(`the pages of table ${this.#table} are inconsistent`);
  }

  /**
   * Throws StorageFailure `corrupt` if `crc` does not match the fields. `crc` is null in rows that an older litecd wrote, and such rows are
   * accepted.
   */
  assert(crc: number | bigint | null, fields: readonly Field[]): void {
    if (crc !== null && Number(crc) !== rowChecksum(fields)) this.fail("has a wrong checksum");
  }

  /** Throws StorageFailure `corrupt` for a row. */
  fail(problem: string): never {
    this.#fail(`a row of table ${this.#table} ${problem}`);
  }

  #fail(problem: string): never {
    throw new StorageFailure("corrupt", `${this.#database.path}: ${problem}; replace this member`);
  }
}

const idBytes = 8;

/** Encodes a uint64 ID as 8 big-endian bytes, since SQLite has no unsigned integers. */
export function encodeId(id: bigint): Buffer {
  const bytes = Buffer.alloc(idBytes);
  bytes.writeBigUInt64BE(id);
  return bytes;
}

export function decodeId(bytes: Uint8Array): bigint {
  invariant(bytes.length === idBytes, "a stored ID must be 8 bytes long", { length: bytes.length });
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).readBigUInt64BE();
}
