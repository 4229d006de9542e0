/** State hashes for comparing members: etcd's HashKV, a hash of the entire state, and a rolling hash updated as entries are applied. */
import { status, WireError } from "../../../proto/status.js";
import { crc32 } from "../sqlite/checksum.js";
import { keyFieldBytes } from "./key-value.js";
import type { ReadPoint } from "./range.js";
import { positionBits, revisionId, type StoredRevision } from "./revisions.js";
import type { Interval } from "./scan.js";
import type { StoredMark } from "./small-tables.js";
import type { StateSource, StateStore } from "./store.js";
import type { Compaction, HashResult } from "./types.js";

const positionMask = (1n << positionBits) - 1n;

/**
 * Computes etcd's HashKV over everything that can still be read or watched up to `requested` (0 means the latest revision). The progress of
 * physical compaction does not affect the result. Throws WireError FutureRev or Compacted.
 */
export function hashKv(store: StateSource, { revision, compactRevision }: ReadPoint, requested: number): HashResult {
  if (requested > revision) throw new WireError(status.FutureRev);
  if (requested < 0 || (requested > 0 && requested < compactRevision)) throw new WireError(status.Compacted);
  const hashRevision = requested === 0 ? revision : requested;
  const { scanner, revisions } = store.tables;
  const uncompacted = revisionId(compactRevision + 1, 0);
  const end = revisionId(hashRevision + 1, 0);
  let hash = crc32c(Buffer.from("key"));
  // From the compacted history, only pairs that are live at the hashed revision are hashed, and they come first. If no key is live at that
  // revision, etcd skips nothing and so hashes everything that the compaction retained.
  const bound = isEmpty(store, end) ? uncompacted : end;
  for (const row of scanner.pastChanges(bound, uncompacted)) hash = hashChange(revisions.checked(row), hash);
  for (const change of revisions.between(uncompacted, end)) hash = hashChange(change, hash);
  return { hash, compactRevision, hashRevision, revision };
}

/**
 * Returns the HashKV at a compaction's revision as it was before that compaction. Returns undefined if some of the input has been deleted,
 * which can happen after a restart or in a state received from another member.
 *
 * If the store is empty at that revision, compaction changes etcd's hash but not this one. Do not change this: members running released
 * versions compare this hash with theirs and raise a CORRUPT alarm on a mismatch.
 */
export function hashCompaction(
  store: StateSource,
  { revision: newest }: ReadPoint,
  { revision, previous }: Compaction,
): HashResult | undefined {
  const cursor = store.tables.compactCursor.get();
  if (revision <= 0 || cursor === undefined || cursor > revisionId(Math.max(previous, 0), 0)) return undefined;
  return hashKv(store, { revision: newest, compactRevision: previous }, revision);
}

/** Whether no key was live just before the change `bound`. */
function isEmpty({ tables: { scanner } }: StateSource, bound: bigint): boolean {
  const interval: Interval = { kind: "from", from: new Uint8Array(0) };
  return scanner.past({ interval, order: "keyAscending", filter: undefined, rowsMax: 1 }, bound).length === 0;
}

function hashChange({ id, deleted, kv }: StoredRevision, hash: number): number {
  const name = Buffer.alloc(deleted ? 18 : 17, "_");
  name.writeBigInt64BE(id >> positionBits, 0);
  name.writeBigInt64BE(id & positionMask, 9);
  if (deleted) name.write("t", 17);
  // etcd stores only the key in a tombstone.
  const stored = deleted ? kv.subarray(0, keyFieldBytes(kv)) : kv;
  return crc32c(stored, crc32c(name, hash));
}

/**
 * Hashes keys, leases, members, alarms, versions, users, roles, timestamps and the rolling hash. Comparable only between litecd members.
 */
export function hashAll(store: StateSource, point: ReadPoint): number {
  const { leases, members, removed, alarms, marks, meta, users, roles, permissions } = store.tables;
  const rest = [
    [point.revision, point.compactRevision],
    leases.all(),
    [members.all(), removed.all()],
    alarms.all(),
    [meta.number("state_hash"), marks.all()],
    [meta.text("cluster_version"), meta.text("downgrade_target")],
    [meta.number("auth_enabled"), meta.number("auth_revision"), meta.number("auth_version")],
    [users.all(), roles.all(), permissions.all()],
  ];
  const text = JSON.stringify(rest, (_key, value: unknown) => (typeof value === "bigint" ? value.toString() : value));
  return crc32c(Buffer.from(text), hashTimestamps(store, point, hashKv(store, point, 0).hash));
}

/** Hashes the revision timestamps, excluding those that compaction deletes. */
function hashTimestamps(
  { tables: { timestamps } }: StateSource,
  { compactRevision }: ReadPoint,
  former: number,
): number {
  let hash = former;
  let from = timestamps.of(compactRevision)?.first ?? 0;
  for (;;) {
    const rows = timestamps.after(from - 1, 1000);
    for (const row of rows) hash = crc32c(Buffer.from(Object.values(row).join(" ")), hash);
    const last = rows.at(-1);
    if (last === undefined) return hash;
    from = last.first + 1;
  }
}

/** The CRC-32C (Castagnoli) polynomial, which etcd uses for HashKV. Node only provides the IEEE polynomial. */
const polynomial = 0x82f63b78;

/** Bytes per step (slicing-by-8). A gigabyte takes half a second this way, and four seconds byte by byte. */
const stepBytes = 8;
/** Slicing-by-8 lookup tables: the CRC of each of the 256 byte values, followed by 0 to 7 more bytes. */
const tables = new Int32Array(stepBytes * 256);
for (let at = 0; at < tables.length; at++) {
  let value = at < 256 ? at : (tables[at - 256] ?? 0);
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ polynomial : value >>> 1;
  tables[at] = value;
}

function entry(followingBytes: number, byte: number | undefined): number {
  return tables[followingBytes * 256 + ((byte ?? 0) & 0xff)] ?? 0;
}

/** Returns the CRC-32C of `bytes`, continuing from `previous`. */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  let crc = ~previous;
  let at = 0;
  for (const end = bytes.length - stepBytes; at <= end; at += stepBytes) {
    const first = entry(7, crc ^ (bytes[at] ?? 0)) ^ entry(6, (crc >>> 8) ^ (bytes[at + 1] ?? 0));
    const second = entry(5, (crc >>> 16) ^ (bytes[at + 2] ?? 0)) ^ entry(4, (crc >>> 24) ^ (bytes[at + 3] ?? 0));
    const third = entry(3, bytes[at + 4]) ^ entry(2, bytes[at + 5]);
    crc = first ^ second ^ third ^ entry(1, bytes[at + 6]) ^ entry(0, bytes[at + 7]);
  }
  for (; at < bytes.length; at++) crc = (crc >>> 8) ^ entry(0, crc ^ (bytes[at] ?? 0));
  return ~crc >>> 0;
}

const changeBytes = Buffer.alloc(21);
const indexBytes = Buffer.alloc(8);

/** Number of applied entries between hash marks. */
const markIntervalEntries = 1024;

/**
 * A rolling hash of every change made by applying entries. Members that applied the same log must have the same hash, so a mismatch proves
 * that they have diverged. Only state that is identical on all members is hashed. That excludes the progress of physical compaction, and
 * the predecessor link of a change, which depends on that progress.
 */
export class StateHash {
  readonly #interval: number;
  #value = 0;
  #index = 0;

  /** All members of a cluster must use the same interval, or their marks cannot be compared. */
  constructor(interval = markIntervalEntries) {
    this.#interval = interval;
  }

  get value(): number {
    return this.#value;
  }

  /** Reads the hash of the store's current file. */
  load({ tables: { meta } }: StateStore): void {
    this.#value = meta.number("state_hash") ?? 0;
  }

  /** Attributes the following changes to the entry at `index`. */
  begin(index: number): void {
    this.#index = index;
  }

  /** Hashes one change of a key. `checksum` is the checksum of its encoded pair. */
  change(id: bigint, deleted: boolean, checksum: number): void {
    changeBytes.writeDoubleLE(this.#index, 0);
    changeBytes.writeBigInt64LE(id, 8);
    changeBytes.writeUInt8(deleted ? 1 : 0, 16);
    changeBytes.writeUInt32LE(checksum, 17);
    this.#value = crc32(changeBytes, this.#value);
  }

  /** Hashes any other change. `fields` must distinguish it from every other change. */
  note(...fields: readonly (string | number | bigint | boolean | readonly string[])[]): void {
    indexBytes.writeDoubleLE(this.#index, 0);
    const text = JSON.stringify(fields, (_key, value: unknown) => (typeof value === "bigint" ? `${value}n` : value));
    this.#value = crc32(text, crc32(indexBytes, this.#value));
  }

  /** Finishes the entry, and stores a mark if its index is a multiple of the interval. */
  end({ tables: { marks } }: StateStore): void {
    if (this.#index % this.#interval !== 0) return;
    marks.insert({ index: this.#index, hash: this.#value } satisfies StoredMark);
  }

  /** Saves the hash if it differs from `before`. */
  save({ tables: { meta } }: StateStore, before: number): void {
    if (this.#value !== before) meta.putNumber("state_hash", this.#value);
  }
}
