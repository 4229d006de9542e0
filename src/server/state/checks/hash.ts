/**
 * Hashes for comparing the states of members. There are three kinds: etcd's HashKV, a hash of the entire state, and a rolling hash that is
 * updated as entries are applied.
 */
import { status, WireError } from "../../../../proto/status.js";
import { crc32 } from "../../sqlite/checksum.js";
import type { StateStore } from "../file/state-file-connection.js";
import type { StateSource } from "../file/state-tables.js";
import { allKeys } from "../index/view.js";
import { crc32c } from "../kv/crc32c.js";
import { etcdName, etcdValue } from "../kv/etcd-entries.js";
import { plainPairCrc32c } from "../kv/key-value-codec.js";
import type { ReadableRevisions } from "../kv/range.js";
import { revisionId, type StoredRevision } from "../kv/revision-table.js";
import type { Compaction, HashResult, StateMark } from "../types.js";

/**
 * Computes etcd's HashKV at revision `requested` (0 means the latest revision). The hash covers the changes up to that revision that can
 * still be read or watched. The result is the same whether or not compaction has physically deleted the older rows yet. Throws WireError
 * FutureRev or Compacted.
 */
export function hashKv(
  store: StateSource,
  { revision, compactRevision }: ReadableRevisions,
  requested: number,
): HashResult {
  if (requested > revision) throw new WireError(status.FutureRev);
  if (requested < 0 || (requested > 0 && requested < compactRevision)) throw new WireError(status.Compacted);
  const hashRevision = requested === 0 ? revision : requested;
  const { scanner, revisions } = store.tables;
  const uncompacted = revisionId(compactRevision + 1, 0);
  const end = revisionId(hashRevision + 1, 0);
  let hash = crc32c(Buffer.from("key"));
  // Hash the changes up to the compact revision first. Normally, these changes count only if they are still current at `hashRevision`. etcd
  // has one exception: if the store has no keys at `hashRevision`, it hashes the value that each key had at the compact revision.
  const bound = hasNoKeysBefore(store, end) ? uncompacted : end;
  for (const change of scanner.pastChanges(bound, uncompacted)) hash = hashChange(change, hash);
  for (const change of revisions.between(uncompacted, end)) hash = hashChange(change, hash);
  return { hash, compactRevision, hashRevision, revision };
}

/**
 * Computes the HashKV at a compaction's revision, as if that compaction had not happened yet. Returns undefined if some of the required
 * changes have already been deleted. This can happen after a restart, or in a state that was received from another member.
 *
 * The result differs from etcd's in one case: when the store has no keys at the compaction's revision. The compaction then changes etcd's
 * hash, but not this function's result. Do not fix this difference. Members that run earlier litecd releases compare this hash with their
 * own, and raise a CORRUPT alarm on a mismatch.
 */
export function hashCompaction(
  store: StateSource,
  { revision: newest }: ReadableRevisions,
  { revision, previous }: Compaction,
): HashResult | undefined {
  const cursor = store.tables.compactCursor.get();
  if (revision <= 0 || cursor === undefined || cursor > revisionId(Math.max(previous, 0), 0)) return undefined;
  return hashKv(store, { revision: newest, compactRevision: previous }, revision);
}

/** Whether the store had no keys just before the change with id `bound`. */
function hasNoKeysBefore({ tables: { scanner } }: StateSource, bound: bigint): boolean {
  return scanner.past({ interval: allKeys, order: "keyAscending", filter: undefined, rowsMax: 1 }, bound).length === 0;
}

function hashChange(change: StoredRevision, hash: number): number {
  return plainPairCrc32c(etcdValue(change), crc32c(etcdName(change), hash));
}

/**
 * Hashes the entire state: keys, leases, members, alarms, versions, users, roles, revision timestamps and the rolling hash. The result can
 * be compared between litecd members, but not with etcd.
 */
export function hashAll(store: StateSource, readable: ReadableRevisions): number {
  return hashMetadata(store, readable, hashKv(store, readable, 0).hash);
}

/** Adds everything except the keys to a hash; see {@link hashAll}. */
export function hashMetadata(store: StateSource, readable: ReadableRevisions, initialHash: number): number {
  const { leases, members, removed, alarms, marks, meta, users, roles, permissions } = store.tables;
  const otherState = [
    [readable.revision, readable.compactRevision],
    leases.all(),
    [members.all(), removed.all()],
    alarms.all(),
    [meta.number("state_hash"), marks.all()],
    [meta.text("cluster_version"), meta.text("downgrade_target")],
    [meta.number("auth_enabled"), meta.number("auth_revision"), meta.number("auth_version")],
    [users.all(), roles.all(), permissions.all()],
  ];
  const text = JSON.stringify(otherState, (_key, value: unknown) =>
    typeof value === "bigint" ? value.toString() : value,
  );
  return crc32c(Buffer.from(text), hashTimestamps(store, readable, initialHash));
}

/** Adds the revision timestamps to a hash. Timestamps that compaction will delete are excluded. */
function hashTimestamps(
  { tables: { timestamps } }: StateSource,
  { compactRevision }: ReadableRevisions,
  initialHash: number,
): number {
  let hash = initialHash;
  let from = timestamps.of(compactRevision)?.first ?? 0;
  for (;;) {
    const rows = timestamps.after(from - 1, 1000);
    for (const row of rows) hash = crc32c(Buffer.from(Object.values(row).join(" ")), hash);
    const last = rows.at(-1);
    if (last === undefined) return hash;
    from = last.first + 1;
  }
}

export type HashedField = string | number | bigint | boolean | readonly string[];

const changeBytes = new Uint8Array(21);
const changeView = new DataView(changeBytes.buffer);
const indexBytes = Buffer.alloc(8);

/**
 * Default number of log entries between two marks. A mark stores the value of the rolling hash at one log index, so that members can
 * compare their hashes at the same index.
 */
const markIntervalEntries = 1024;

/**
 * A rolling hash of all state changes made by applied log entries. Members that applied the same log must have the same hash, so a mismatch
 * proves that the members have diverged.
 *
 * Only data that is identical on all members may be hashed. The progress of physical compaction differs between members, so it is not
 * hashed. The `prev` column (the link to a key's previous change) depends on that progress, so it is not hashed either.
 */
export class StateHash {
  readonly #interval: number;
  #value = 0;
  #saved = 0;
  #index = 0;

  /**
   * `interval` is the number of log entries between two marks. All members of a cluster must use the same interval, or their marks cannot
   * be compared.
   */
  constructor(interval = markIntervalEntries) {
    this.#interval = interval;
  }

  get value(): number {
    return this.#value;
  }

  /** Loads the rolling hash from the current state file. */
  load({ tables: { meta } }: StateStore): void {
    this.#value = meta.number("state_hash") ?? 0;
    this.#saved = this.#value;
  }

  /** Starts hashing the log entry at `index`. The index is hashed together with each of the entry's changes. */
  begin(index: number): void {
    this.#index = index;
  }

  /** Hashes a put or deletion of one key. `checksum` is the checksum of the encoded KeyValue. */
  change(id: bigint, deleted: boolean, checksum: number): void {
    changeView.setFloat64(0, this.#index, true);
    changeView.setBigInt64(8, id, true);
    changeView.setUint8(16, deleted ? 1 : 0);
    changeView.setUint32(17, checksum, true);
    this.#value = crc32(changeBytes, this.#value);
  }

  /** Hashes a change to anything other than a key, such as a lease or a user. Different changes must have different `fields`. */
  record(...fields: readonly HashedField[]): void {
    indexBytes.writeDoubleLE(this.#index, 0);
    const text = JSON.stringify(fields, (_key, value: unknown) => (typeof value === "bigint" ? `${value}n` : value));
    this.#value = crc32(text, crc32(indexBytes, this.#value));
  }

  /** Finishes hashing the current entry. Stores a mark if the entry's index is a multiple of the interval. */
  end({ tables: { marks } }: StateStore): void {
    if (this.#index % this.#interval !== 0) return;
    marks.insert({ index: this.#index, hash: this.#value } satisfies StateMark);
  }

  /** Writes the hash to the state file, if it has changed. */
  save({ tables: { meta } }: StateStore): void {
    if (this.#value !== this.#saved) meta.putNumber("state_hash", this.#value);
    this.#saved = this.#value;
  }
}
