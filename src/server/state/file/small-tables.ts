/**
 * Reads and writes the small tables of a state file: meta, mark, lease, member, removed and alarm. Every row's checksum is verified when
 * the row is read.
 */

import type { Membership } from "../../raft/types.js";
import type { StoredMember } from "../../raft-log/types.js";
import { decodeId, encodeId, RowCheck, rowChecksum } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";
import type { Lease, StateMark } from "../types.js";

/** Keys of the numeric values in `meta`. A value that was never written has no row. */
export type MetaNumber =
  | "applied_index"
  | "applied_term"
  | "revision"
  | "compact_revision"
  /** The last revision that was imported from another store. Imported revisions may have no changes. */
  | "gaps_until"
  | "durable_index"
  | "state_hash"
  | "auth_enabled"
  | "auth_revision"
  | "auth_version"
  | "trust_version"
  /** The time of the cluster's first time mark, in Unix ms. */
  | "created_ms"
  /** The timestamp for new revisions, in Unix seconds; 0 if unknown. */
  | "time"
  /** The latest timestamp that came from a reliable clock, in Unix seconds. */
  | "time_sure"
  /**
   * The first revision that has no timestamp yet, or 0 if there is none. The timestamp is assigned when the leader next records its clock
   * in the log.
   */
  | "time_waiting"
  /** The millisecond timestamp for new revisions, as a packed `TimeSpan`; 0 if there is none. */
  | "time_ms"
  /** The bytes that compression saves in `rev`. Exists only while a value is compressed. */
  | "saved_bytes"
  /** These three and `merge_key` exist only while the key index lags; see index/index-lag.ts. */
  | "indexed_revision"
  | "merge_revision"
  | "lag_checksum";

/** `raised_to` exists only in a file from an earlier release's `backup restore`. A restore deletes it. */
type MetaText =
  | "cluster_version"
  | "downgrade_target"
  | "history_gaps"
  | "trust"
  | "backup_timeline"
  | "raised_to"
  | "skips"
  | "planned_skip"
  | "moved";

interface MetaRow {
  readonly k: string;
  readonly v: string | number | Uint8Array;
  readonly crc: number | null;
}

export class MetaTable {
  readonly #check: RowCheck;
  readonly #get: Statement<[string], MetaRow>;
  readonly #all: Statement<[], MetaRow>;
  readonly #put: Statement<[string, bigint | string | Uint8Array, number]>;
  readonly #remove: Statement<[string]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "meta");
    this.#get = database.statement(metaSql.get);
    this.#all = database.statement(metaSql.all);
    this.#put = database.statement(metaSql.put);
    this.#remove = database.statement("DELETE FROM meta WHERE k = ?");
  }

  /** Verifies the checksums of all rows. Lookups alone would miss a row whose key is damaged. Throws StorageFailure `corrupt`. */
  verify(): void {
    this.#check.assertPages();
    for (const { k, v, crc } of this.#all.all()) this.#assert(k, v, crc);
  }

  #assert(key: string, value: MetaRow["v"], crc: number | null): void {
    // The scrubber computes this figure again.
    if (key !== "saved_bytes") this.#check.assert(crc, [key, value]);
  }

  number(key: MetaNumber): number | undefined {
    const value = this.#value(key);
    return value === undefined ? undefined : Number(value);
  }

  putNumber(key: MetaNumber, value: number): void {
    // Bind as a bigint, because a JS number would be stored as floating point in a column of type ANY.
    this.#store(key, BigInt(value));
  }

  text(key: MetaText): string | undefined {
    const value = this.#value(key);
    return typeof value === "string" ? value : undefined;
  }

  putText(key: MetaText, value: string): void {
    this.#store(key, value);
  }

  removeText(key: MetaText): void {
    this.#remove.run(key);
  }

  bytes(key: "cluster_id" | "merge_key"): Uint8Array | undefined {
    const value = this.#value(key);
    return value instanceof Uint8Array ? value : undefined;
  }

  putOrRemove(key: MetaNumber | "merge_key", value: number | Uint8Array | undefined): void {
    if (value === undefined) this.#remove.run(key);
    else this.#store(key, typeof value === "number" ? BigInt(value) : value);
  }

  clusterId(): bigint | undefined {
    const value = this.bytes("cluster_id");
    return value === undefined ? undefined : decodeId(value);
  }

  putClusterId(id: bigint): void {
    this.#store("cluster_id", encodeId(id));
  }

  #value(key: string): MetaRow["v"] | undefined {
    const row = this.#get.get(key);
    if (row === undefined) return undefined;
    this.#assert(key, row.v, row.crc);
    return row.v;
  }

  #store(key: string, value: bigint | string | Uint8Array): void {
    this.#put.run(key, value, rowChecksum([key, value]));
  }
}

export const metaSql = {
  get: "SELECT k, v, crc FROM meta WHERE k = ?",
  all: "SELECT k, v, crc FROM meta",
  put: "INSERT INTO meta(k, v, crc) VALUES (?, ?, ?) ON CONFLICT(k) DO UPDATE SET v = excluded.v, crc = excluded.crc",
} as const;

const cursorName = "compact_cursor";

/**
 * The id of the next change that physical compaction will examine. The cursor is a row of `meta`, which is absent when compaction has
 * nothing left to do.
 */
export class CompactCursor {
  readonly #check: RowCheck;
  readonly #get: Statement<[string], [k: string, v: bigint, crc: bigint | null]>;
  readonly #put: Statement<[string, bigint, number]>;
  readonly #remove: Statement<[string]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "meta");
    this.#get = database.rawStatement(metaSql.get);
    this.#put = database.statement(metaSql.put);
    this.#remove = database.statement("DELETE FROM meta WHERE k = ?");
  }

  get(): bigint | undefined {
    const row = this.#get.get(cursorName);
    if (row === undefined) return undefined;
    const [, next, crc] = row;
    this.#check.assert(crc, [cursorName, next]);
    return next;
  }

  put(next: bigint): void {
    this.#put.run(cursorName, next, rowChecksum([cursorName, next]));
  }

  remove(): void {
    this.#remove.run(cursorName);
  }
}

/** Number of marks to retain. */
const marksMax = 8;

export class MarkTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], StateMark & { readonly crc: number | null }>;
  readonly #insert: Statement<[number, number, number]>;
  readonly #dropOld: Statement<[]>;
  readonly #clear: Statement<[]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "mark");
    this.#all = database.statement('SELECT idx AS "index", hash, crc FROM mark ORDER BY idx');
    this.#insert = database.statement("INSERT INTO mark(idx, hash, crc) VALUES (?, ?, ?)");
    this.#dropOld = database.statement(
      `DELETE FROM mark WHERE idx NOT IN (SELECT idx FROM mark ORDER BY idx DESC LIMIT ${marksMax})`,
    );
    this.#clear = database.statement("DELETE FROM mark");
  }

  /** Oldest first. */
  all(): readonly StateMark[] {
    this.#check.assertPages();
    return this.#all.all().map(({ index, hash, crc }, at, rows) => {
      // A damaged record header can shift the columns, which leaves no checksum. Only the oldest marks can predate checksums.
      if (crc === null && at > 0 && rows[at - 1]?.crc !== null) this.#check.fail("has no checksum");
      this.#check.assert(crc, [index, hash]);
      return { index, hash };
    });
  }

  /** Adds a mark, and drops the oldest mark if there are too many. */
  insert({ index, hash }: StateMark): void {
    this.#insert.run(index, hash, rowChecksum([index, hash]));
    this.#dropOld.run();
  }

  clear(): void {
    this.#clear.run();
  }
}

type LeaseRow = [id: bigint, ttl: bigint, remaining: bigint, crc: bigint | null];

export class LeaseTable {
  readonly #check: RowCheck;
  readonly #get: Statement<[bigint], LeaseRow>;
  readonly #beside: Statement<[bigint, bigint], LeaseRow>;
  readonly #all: Statement<[], LeaseRow>;
  readonly #atOffset: Statement<[number], [bigint]>;
  readonly #insert: Statement<[bigint, number, number, number]>;
  readonly #checkpoint: Statement<[number, number, bigint]>;
  readonly #remove: Statement<[bigint]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "lease");
    this.#get = database.rawStatement("SELECT id, ttl, remaining, crc FROM lease WHERE id = ?");
    this.#beside =
      database.rawStatement(`SELECT * FROM (SELECT id, ttl, remaining, crc FROM lease WHERE id < ? ORDER BY id DESC LIMIT 1)
    UNION ALL SELECT * FROM (SELECT id, ttl, remaining, crc FROM lease WHERE id > ? ORDER BY id LIMIT 1)`);
    this.#all = database.rawStatement("SELECT id, ttl, remaining, crc FROM lease ORDER BY id");
    this.#atOffset = database.rawStatement("SELECT 1 FROM lease LIMIT 1 OFFSET +?");
    this.#insert = database.statement("INSERT INTO lease(id, ttl, remaining, crc) VALUES (?, ?, ?, ?)");
    this.#checkpoint = database.statement("UPDATE lease SET remaining = ?, crc = ? WHERE id = ?");
    this.#remove = database.statement("DELETE FROM lease WHERE id = ?");
  }

  get(id: bigint): Lease | undefined {
    const row = this.#get.get(id);
    if (row !== undefined) return this.#checked(row);
    // The lease may seem absent only because corruption altered its ID. The damaged row would be next to this position, so verify both
    // neighbours.
    for (const neighbour of this.#beside.all(id, id)) this.#checked(neighbour);
    return undefined;
  }

  all(): readonly Lease[] {
    this.#check.assertPages();
    return this.#all.all().map((row) => this.#checked(row));
  }

  hasMore(than: number): boolean {
    return this.#atOffset.get(than) !== undefined;
  }

  insert({ id, ttlSeconds, remainingSeconds }: Lease): void {
    this.#insert.run(id, ttlSeconds, remainingSeconds, rowChecksum([id, ttlSeconds, remainingSeconds]));
  }

  /** Stores a lease's remaining TTL. 0 clears the checkpoint. */
  checkpoint({ id, ttlSeconds, remainingSeconds }: Lease): void {
    this.#checkpoint.run(remainingSeconds, rowChecksum([id, ttlSeconds, remainingSeconds]), id);
  }

  #checked([id, ttl, remaining, crc]: LeaseRow): Lease {
    this.#check.assert(crc, [id, ttl, remaining]);
    // A damaged record header can shift the checksum into `remaining`. A leader change extends a lease by far less than a day.
    if (crc === null && remaining > ttl + 86_400n) this.#check.fail("has no checksum");
    return { id, ttlSeconds: Number(ttl), remainingSeconds: Number(remaining) };
  }

  remove(id: bigint): void {
    this.#remove.run(id);
  }
}

/** Returns the Raft configuration that consists of these members. */
export function toMembership(members: readonly StoredMember[]): Membership {
  return {
    voters: members.filter(({ learner }) => !learner).map(({ id }) => id),
    learners: members.filter(({ learner }) => learner).map(({ id }) => id),
  };
}

interface MemberRow {
  readonly id: Buffer;
  readonly name: string;
  readonly peer_urls: string;
  readonly client_urls: string;
  readonly learner: number;
  readonly crc: number | null;
}

export class MemberTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], MemberRow>;
  readonly #remove: Statement<[Uint8Array]>;
  readonly #put: Statement<[Uint8Array, string, string, string, number, number]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "member");
    this.#all = database.statement("SELECT id, name, peer_urls, client_urls, learner, crc FROM member ORDER BY id");
    this.#remove = database.statement("DELETE FROM member WHERE id = ?");
    this.#put = database.statement(
      "REPLACE INTO member(id, name, peer_urls, client_urls, learner, crc) VALUES (?, ?, ?, ?, ?, ?)",
    );
  }

  /** Sorted by ID. */
  all(): readonly StoredMember[] {
    this.#check.assertPages();
    return this.#all.all().map(({ id, name, peer_urls, client_urls, learner, crc }) => {
      this.#check.assert(crc, [id, name, peer_urls, client_urls, learner]);
      return {
        id: decodeId(id),
        name,
        peerUrls: JSON.parse(peer_urls) as string[],
        clientUrls: JSON.parse(client_urls) as string[],
        learner: learner === 1,
      };
    });
  }

  put({ id, name, peerUrls, clientUrls, learner }: StoredMember): void {
    const fields = [encodeId(id), name, JSON.stringify(peerUrls), JSON.stringify(clientUrls), learner ? 1 : 0] as const;
    this.#put.run(...fields, rowChecksum(fields));
  }

  remove(id: bigint): void {
    this.#remove.run(encodeId(id));
  }
}

/** IDs of removed members, which can never rejoin. */
export class RemovedTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], { readonly id: Buffer; readonly crc: number | null }>;
  readonly #insert: Statement<[Uint8Array, number]>;
  readonly #clear: Statement<[]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "removed");
    this.#all = database.statement("SELECT id, crc FROM removed ORDER BY id");
    this.#insert = database.statement("INSERT INTO removed(id, crc) VALUES (?, ?)");
    this.#clear = database.statement("DELETE FROM removed");
  }

  has(id: bigint): boolean {
    return this.all().includes(id);
  }

  /** Sorted by ID. */
  all(): readonly bigint[] {
    this.#check.assertPages();
    return this.#all.all().map(({ id, crc }) => {
      this.#check.assert(crc, [id]);
      return decodeId(id);
    });
  }

  insert(id: bigint): void {
    const stored = encodeId(id);
    this.#insert.run(stored, rowChecksum([stored]));
  }

  clear(): void {
    this.#clear.run();
  }
}

/** `type` is the protobuf enum value. */
export interface StoredAlarm {
  readonly memberId: bigint;
  readonly type: number;
}

export class AlarmTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], { readonly member: Buffer; readonly type: number; readonly crc: number | null }>;
  readonly #insert: Statement<[Uint8Array, number, number]>;
  readonly #remove: Statement<[Uint8Array, number]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "alarm");
    this.#all = database.statement("SELECT member, type, crc FROM alarm ORDER BY member, type");
    this.#insert = database.statement("INSERT INTO alarm(member, type, crc) VALUES (?, ?, ?) ON CONFLICT DO NOTHING");
    this.#remove = database.statement("DELETE FROM alarm WHERE member = ? AND type = ?");
  }

  /** Sorted by member ID, then type. */
  all(): readonly StoredAlarm[] {
    this.#check.assertPages();
    return this.#all.all().map(({ member, type, crc }) => {
      this.#check.assert(crc, [member, type]);
      return { memberId: decodeId(member), type };
    });
  }

  insert({ memberId, type }: StoredAlarm): void {
    const member = encodeId(memberId);
    this.#insert.run(member, type, rowChecksum([member, type]));
  }

  /** Returns true if the alarm existed. */
  remove({ memberId, type }: StoredAlarm): boolean {
    return this.#remove.run(encodeId(memberId), type).changes > 0;
  }
}
