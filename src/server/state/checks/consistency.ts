/**
 * Checks that a state file holds one consistent state. The check detects torn snapshots, which mix pages from different SQLite commits. In
 * a torn snapshot, every page and every row checksum can be valid while the tables contradict each other.
 *
 * The check reads the history table (`rev`) and the key index once each, in their stored order, and keeps no rows in memory. Every stored
 * change must be referenced exactly once: by the next change of the same key, or by the key's row. Instead of following each reference, the
 * check computes two order-independent hashes and compares them. One hash covers all changes, and the other covers all references.
 */
import { crc32, type KeyRow } from "../../sqlite/checksum.js";
import type { Database } from "../../sqlite/database.js";
import { SnapshotTables, type StateTables } from "../file/state-tables.js";
import { type KeyRef, keyColumns, type StoredKeyRow } from "../index/key-table.js";
import { decodePair, decodeStored, plainPairBytes } from "../kv/key-value-codec.js";
import { idMax, revisionId, revisionOf, type StoredRevision } from "../kv/revision-table.js";
import { follows, lastWritten } from "../kv/skipped-revisions.js";
import { contiguousHistoryStart } from "../kv/watch-history.js";

/**
 * Thrown when the tables of a state file contradict each other. The message describes the contradiction without including keys or values.
 */
export class Inconsistent extends Error {
  override readonly name = "Inconsistent";
}

export function assertConsistent(condition: boolean, problem: () => string): void {
  if (!condition) throw new Inconsistent(problem());
}

/**
 * Checks the whole file, except for what derived-figures.ts repairs. A caller that has inflated the values itself passes `decodeStored`.
 * Returns the amount by which `saved_bytes` is too low. Throws {@link Inconsistent}, and StorageFailure `corrupt` for a damaged row.
 */
export function checkConsistency(database: Database, decode: typeof decodePair = decodePair): number {
  const snapshot = new SnapshotTables(database, undefined);
  const { tables } = snapshot;
  return snapshot.atLastCommit(() => {
    // Unlike quick_check, this also compares each index with its table.
    const [verdict] = database.rawStatement<[], [string]>("PRAGMA integrity_check(1)").get() ?? [];
    assertConsistent(verdict === "ok", () => "its pages or indexes are corrupt");
    tables.meta.verify();
    tables.meta.clusterId();
    const bounds = readBounds(tables);
    checkCounters(tables, bounds);
    checkSmallTables(tables, bounds);
    const balance = new ReferenceBalance();
    const savedBytes = checkChanges(tables, bounds, balance, decode);
    checkKeys(database, tables, bounds, balance);
    assertConsistent(balance.isZero(), () => describeImbalance(database));
    return savedBytes - (tables.meta.number("saved_bytes") ?? 0);
  });
}

/** The bounds of the MVCC history, as stored in the `meta` table. */
export interface HistoryBounds {
  readonly revision: number;
  readonly compactRevision: number;
  /** Revisions up to this one were converted from etcd; 0 if there are none. */
  readonly convertedRevision: number;
  /** The history must have no gaps from this change id on. */
  readonly contiguousFrom: bigint;
  /** Id of the first change after the compact revision. */
  readonly uncompactedFrom: bigint;
  /** Progress of physical compaction. Changes before this id have been processed: the older versions that they replaced are deleted. */
  readonly sweptUntil: bigint;
}

export function readBounds(tables: StateTables): HistoryBounds {
  const { meta, compactCursor } = tables;
  const compactRevision = meta.number("compact_revision") ?? 0;
  const uncompactedFrom = revisionId(compactRevision + 1, 0);
  return {
    revision: meta.number("revision") ?? 1,
    compactRevision,
    convertedRevision: meta.number("gaps_until") ?? 0,
    contiguousFrom: contiguousHistoryStart({ tables }, compactRevision),
    uncompactedFrom,
    sweptUntil: compactCursor.get() ?? uncompactedFrom,
  };
}

/**
 * Compares the counters in `meta` with the last rows of the other tables, which takes only a few lookups. Every SQLite commit changes
 * `meta`, so in a torn file `meta` is nearly always older or newer than the other tables.
 */
export function checkCounters({ meta, marks, timestamps, revisions }: StateTables, bounds: HistoryBounds): void {
  const { revision, compactRevision, contiguousFrom, uncompactedFrom, sweptUntil } = bounds;
  assertConsistent(compactRevision <= revision, () =>
    beyondRevisionMessage("the compact revision is", compactRevision, revision),
  );
  assertConsistent(sweptUntil <= uncompactedFrom, () => "physical compaction has gone past the compact revision");
  const indexed = meta.number("indexed_revision") ?? revision;
  assertConsistent(sweptUntil <= revisionId(indexed + 1, 0), () => "physical compaction has gone past the key index");
  const last = revisions.lastId() ?? 0n;
  assertConsistent(revisionOf(last) <= revision, () =>
    beyondRevisionMessage("it contains a change at", revisionOf(last), revision),
  );
  const newest = revisionId(lastWritten(meta, revision), 0);
  assertConsistent(
    newest < contiguousFrom || last >= newest,
    () => `its history has no change at the current revision ${revision}`,
  );
  const timestampRevision = timestamps.newest()?.first ?? 0;
  assertConsistent(timestampRevision <= revision, () =>
    beyondRevisionMessage("it contains a timestamp for", timestampRevision, revision),
  );
  const applied = meta.number("applied_index") ?? 0;
  const hashedIndex = marks.all().at(-1)?.index ?? 0;
  assertConsistent(
    hashedIndex <= applied,
    () => `it contains a state hash for log entry ${hashedIndex}, but its applied index is only ${applied}`,
  );
}

function beyondRevisionMessage(what: string, found: number, revision: number): string {
  return `${what} revision ${found}, but its current revision is only ${revision}`;
}

/** Checks the small tables. Some results are discarded, because reading the rows is enough to verify their checksums. */
function checkSmallTables(tables: StateTables, { convertedRevision }: HistoryBounds): void {
  const { meta, leases, members, removed, alarms, timestamps, spans, users, roles, permissions } = tables;
  leases.all();
  alarms.all();
  for (let after: number | undefined = 0; after !== undefined; ) after = timestamps.after(after, 1000).at(-1)?.first;
  for (let after: number | undefined = 0; after !== undefined; ) after = spans.after(after, 1000).at(-1)?.first;
  const removedIds = new Set(removed.all());
  assertConsistent(
    !members.all().some(({ id }) => removedIds.has(id)),
    () => "a current member is also listed as removed",
  );
  const roleNames = new Set(roles.all());
  assertConsistent(
    permissions.all().every(({ role }) => roleNames.has(role)),
    () => "a permission belongs to a role that does not exist",
  );
  // The root role can be granted without being created. Skip this check for a state that was converted from etcd.
  const granted = users.all().every((user) => user.roles.every((role) => role === "root" || roleNames.has(role)));
  assertConsistent(granted || convertedRevision > 0, () => "a user has a role that does not exist");
  const canLogIn = meta.number("auth_enabled") !== 1 || users.all().some(({ name }) => name === "root");
  assertConsistent(canLogIn || convertedRevision > 0, () => "authentication is enabled, but the user root is missing");
}

/** Returns the bytes that compression saves. */
function checkChanges(
  { revisions, meta }: StateTables,
  bounds: HistoryBounds,
  balance: ReferenceBalance,
  decode: typeof decodePair,
): number {
  let preceding = bounds.contiguousFrom - 1n;
  let savedBytes = 0;
  // A damaged id can be negative.
  for (const { id, previous, kv } of revisions.between(-idMax - 1n, idMax)) {
    if (id >= bounds.contiguousFrom) {
      assertConsistent(follows(meta, id, preceding), () => `its history has a gap before revision ${revisionOf(id)}`);
      preceding = id;
    }
    const { key, version } = decode(kv);
    savedBytes += plainPairBytes(kv) - kv.length;
    const keyHash = crc32(key);
    balance.add(keyHash, id, 1);
    if (previous === 0n) continue;
    const isStored =
      mustKeepPrevious(bounds, { id, previous, version }) || (id >= bounds.sweptUntil && revisions.has(previous));
    if (isStored) balance.add(keyHash, previous, -1);
  }
  return savedBytes;
}

/**
 * The link from a change (`id`) to the previous change of the same key. `version` is the key's version after `id`, or 0 for a tombstone.
 */
interface ChangeLink {
  readonly id: bigint;
  readonly previous: bigint;
  readonly version: bigint;
}

/**
 * Whether the key's previous change must still exist despite compaction. If the key was recreated (version 1), its previous change is a
 * tombstone, which compaction may already have deleted.
 */
export function mustKeepPrevious(bounds: HistoryBounds, { id, previous, version }: ChangeLink): boolean {
  return previous >= bounds.uncompactedFrom || (id >= bounds.contiguousFrom && version !== 1n);
}

function checkKeys(database: Database, tables: StateTables, bounds: HistoryBounds, balance: ReferenceBalance): void {
  const all = database.rawStatement<[], StoredKeyRow>(`SELECT ${keyColumns} FROM cur c ORDER BY key`);
  // A recent change takes over the reference from the index row that it replaces.
  for (const { row, replacedId } of tables.recent.all()) {
    const storedId = tables.storedKeys.get(row.key)?.id;
    // Compaction may have removed the row of a key that was deleted and then recreated.
    const isReplaced = storedId === replacedId || (storedId === undefined && !tables.revisions.has(replacedId));
    assertConsistent(isReplaced, () => "its key index does not match its record of merged changes");
    if (storedId !== undefined) balance.add(crc32(row.key), storedId, 1);
    balance.add(crc32(row.key), row.id, -1);
    checkLease(tables, bounds, row);
  }
  let preceding: Uint8Array | undefined;
  for (const stored of all.iterate()) {
    const row = tables.storedKeys.checked(stored);
    const isNext = preceding === undefined || Buffer.compare(preceding, row.key) < 0;
    assertConsistent(isNext, () => "a key is stored twice or out of order");
    preceding = row.key;
    balance.add(crc32(row.key), row.id, -1);
    if (tables.recent.get(row.key) === undefined) checkLease(tables, bounds, row);
    // A valid checksum shows that the row's columns belong to its change id. Rows from schema versions 1 and 2 have no checksum, so compare
    // each of those rows with the change that it points to.
    if (stored.at(-1) === null) checkNewestChange(tables, row);
  }
}

/** Checks that a key's lease exists. Keys that were converted from etcd are exempt, because etcd tolerates a key whose lease is gone. */
export function checkLease({ leases }: StateTables, { convertedRevision }: HistoryBounds, row: KeyRow): void {
  if (row.lease === 0n || row.createRevision <= convertedRevision) return;
  const lease = (): string => BigInt.asUintN(64, row.lease).toString(16);
  assertConsistent(leases.get(row.lease) !== undefined, () => `a key is attached to the missing lease ${lease()}`);
}

/** Returns the change that a key's row points to, after verifying that the change belongs to that key and matches the row. */
export function checkNewestChange({ revisions }: StateTables, row: KeyRow & KeyRef): StoredRevision {
  const change = revisions.find(row.id);
  if (change === undefined) throw new Inconsistent(danglingKeyMessage(row.id));
  const pair = decodeStored(change.kv);
  const same =
    change.deleted === row.dead &&
    Buffer.compare(pair.key, row.key) === 0 &&
    pair.createRevision === row.createRevision &&
    pair.version === row.version &&
    pair.lease === row.lease;
  assertConsistent(
    same,
    () => `a key's index entry does not match the key's latest change (revision ${revisionOf(row.id)})`,
  );
  return change;
}

function danglingKeyMessage(id: bigint): string {
  return `a key points to a change at revision ${revisionOf(id)} that is missing from the history`;
}

/**
 * Explains why the changes and their references do not match. This runs only for a file that has already failed the check, so looking up
 * every key is acceptable.
 */
function describeImbalance(database: Database): string {
  const dangling = "SELECT id FROM cur c WHERE NOT EXISTS (SELECT 1 FROM rev WHERE id = c.id) LIMIT 1";
  const [id] = database.rawStatement<[], [bigint]>(dangling).get() ?? [];
  return id === undefined ? "its keys do not match its history of changes" : danglingKeyMessage(id);
}

const idView = new DataView(new ArrayBuffer(8));

/** A sum of the 64-bit hashes of (key, change id) tuples. The sum is zero if every tuple was added as often as it was subtracted. */
class ReferenceBalance {
  #low = 0;
  #high = 0;

  add(keyHash: number, id: bigint, sign: 1 | -1): void {
    idView.setBigInt64(0, id);
    const [upper, lower] = [idView.getInt32(0), idView.getInt32(4)];
    this.#low = (this.#low + sign * mix(mix(mix(keyHash) ^ upper) ^ lower)) | 0;
    this.#high = (this.#high + sign * mix(mix(mix(~lower) ^ keyHash) ^ upper)) | 0;
  }

  isZero(): boolean {
    return this.#low === 0 && this.#high === 0;
  }
}

/** The finalizer of MurmurHash3: a bijection in which each input bit affects every output bit. */
function mix(value: number): number {
  const first = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
