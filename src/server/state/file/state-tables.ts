/** The tables of a state file, as one connection sees them, and read-only connections to the file. */
import { basename } from "node:path";
import { Database, type DatabaseOptions, readOnlyOptions } from "../../sqlite/database.js";
import { withCompanionCleanup } from "../../sqlite/read-offline.js";
import { PermissionTable, RoleTable, UserTable } from "../auth/auth-tables.js";
import { KeyIndex } from "../index/key-index.js";
import { KeyTable } from "../index/key-table.js";
import type { RecentMemory } from "../index/memory.js";
import { RecentReader } from "../index/reader.js";
import { RecentView } from "../index/view.js";
import { Scanner } from "../kv/range-scan.js";
import { RevisionTable } from "../kv/revision-table.js";
import { stateSchema } from "../schema.js";
import { SpanTable } from "../time/timestamp-milliseconds.js";
import { TimestampTable } from "../time/timestamp-table.js";
import type { StateSize } from "../types.js";
import {
  AlarmTable,
  CompactCursor,
  LeaseTable,
  MarkTable,
  MemberTable,
  MetaTable,
  RemovedTable,
} from "./small-tables.js";

/** The tables of the currently open file. These objects become invalid when the store switches to another file. */
export interface StateTables {
  readonly revisions: RevisionTable;
  readonly keys: KeyIndex;
  /** The two parts of `keys`. */
  readonly storedKeys: KeyTable;
  readonly recent: RecentView;
  readonly timestamps: TimestampTable;
  readonly spans: SpanTable;
  readonly scanner: Scanner;
  readonly meta: MetaTable;
  readonly compactCursor: CompactCursor;
  readonly leases: LeaseTable;
  readonly members: MemberTable;
  readonly removed: RemovedTable;
  readonly marks: MarkTable;
  readonly alarms: AlarmTable;
  readonly users: UserTable;
  readonly roles: RoleTable;
  readonly permissions: PermissionTable;
}

/** Read access to a state file, through the writing connection or any other connection. */
export interface StateSource {
  readonly tables: StateTables;
  /** Runs reads. Nested calls are part of the outer read. */
  read<T>(work: () => T): T;
  size(): StateSize;
  /** Called for each value that a read sorts or compares. Throws to end the read. */
  readonly onProgress?: (() => void) | undefined;
}

export function openTables(database: Database): StateTables {
  const recent = new RecentView();
  const revisions = new RevisionTable(database, recent);
  const storedKeys = new KeyTable(database);
  return {
    revisions,
    keys: new KeyIndex(storedKeys, recent),
    storedKeys,
    recent,
    timestamps: new TimestampTable(database),
    spans: new SpanTable(database),
    scanner: new Scanner(database, revisions, storedKeys, recent),
    meta: new MetaTable(database),
    compactCursor: new CompactCursor(database),
    leases: new LeaseTable(database),
    members: new MemberTable(database),
    removed: new RemovedTable(database),
    marks: new MarkTable(database),
    alarms: new AlarmTable(database),
    users: new UserTable(database),
    roles: new RoleTable(database),
    permissions: new PermissionTable(database),
  };
}

/** The tables of a connection that does not write. They may be read only while `recent` holds a snapshot. */
export class SnapshotTables {
  readonly tables: StateTables;
  readonly recent: RecentReader;
  readonly #database: Database;

  /** `memory` is shared with the writing connection, if there is one. */
  constructor(database: Database, memory: RecentMemory | undefined) {
    this.#database = database;
    this.tables = openTables(database);
    const { meta, revisions, recent: view } = this.tables;
    this.recent = new RecentReader({ database, meta, revisions, view, memory, file: basename(database.path) });
  }

  /** Runs reads that all see the last SQLite commit, even if another connection writes concurrently. */
  atLastCommit<T>(work: () => T): T {
    try {
      this.recent.hold("committed");
      return this.#database.read(work);
    } finally {
      this.recent.release();
    }
  }
}

/** Returns the database size according to SQLite, excluding the WAL. */
export function databaseSize(database: Database): StateSize {
  const pageBytes = database.pragma("page_size");
  const pages = database.pragma("page_count");
  const freePages = database.pragma("freelist_count");
  return { allocatedBytes: pages * pageBytes, inUseBytes: (pages - freePages) * pageBytes };
}

type ReadOptions = Pick<DatabaseOptions, "cacheSizeKib" | "older" | "onFailure">;

export function openReadOnly(path: string, options: ReadOptions, busyTimeoutMs = 5000): Database {
  return new Database({ path, ...readOnlyOptions, ...options, busyTimeoutMs, schema: stateSchema });
}

/** Reads a state file that no connection is writing, and leaves no companion files behind. */
export function withIdleFile<T>(path: string, options: ReadOptions, work: (database: Database) => T): T {
  return withCompanionCleanup(path, () => {
    const database = openReadOnly(path, options, 0);
    try {
      return work(database);
    } finally {
      database.close();
    }
  });
}
