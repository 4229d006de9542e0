/**
 * The SQLite connection to a state file: transactions, WAL checkpoints, exports and read points. A read point is an open read transaction
 * that pins one SQLite commit, so that the commit's pages can be streamed as a snapshot.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { createNewFile, removeDatabase, syncDirectory, syncFile } from "../sqlite/data-directory-files.js";
import { Database, readOnlyOptions } from "../sqlite/database.js";
import { downgradeFile } from "../sqlite/migrate-file.js";
import { latestSchemaVersion, schemaVersionFor } from "../sqlite/migrations.js";
import { ExportFailed, isDiskFull, type StorageFailure, StorageRefused } from "../sqlite/storage-errors.js";
import { PermissionTable, RoleTable, UserTable } from "./auth-tables.js";
import { KeyTable, type StagingLimits } from "./key-index.js";
import { Scanner } from "./range-scan.js";
import { RevisionTable } from "./revision-table.js";
import { smallTables, stateSchema } from "./schema.js";
import {
  AlarmTable,
  CompactCursor,
  LeaseTable,
  MarkTable,
  MemberTable,
  MetaTable,
  RemovedTable,
} from "./small-tables.js";
import { SpanTable } from "./timestamp-milliseconds.js";
import { TimestampTable } from "./timestamp-table.js";
import type { CheckpointPart, HeldReadPoint, StateSize } from "./types.js";

export interface StateStoreOptions {
  readonly dir: string;
  /** Name of the state file, as recorded in raft.db. */
  readonly file: string;
  /**
   * How to open the file:
   *
   * - `create` creates the file if it is missing.
   * - `existing` throws if the file is missing.
   * - `secondary` opens an additional connection, for copies and checkpoints. Another connection in this process writes the file.
   */
  readonly mode: "create" | "existing" | "secondary";
  /** Limits of the staging table for new keys. Only tests set this, since the default is tuned to the cache sizes. */
  readonly stagingLimits?: StagingLimits | undefined;
  /** Disables fsync. For tests. */
  readonly unsafeNoFsync?: boolean | undefined;
  /** Called with every StorageFailure before it is thrown, because corruption found by a read must also end the process. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/** Minimum number of pending WAL frames for a checkpoint to be worthwhile. A checkpoint takes about 6 ms per thousand frames. */
const checkpointFramesMin = 1000;
/** A `rest` checkpoint runs only once the WAL has this many frames. That checkpoint allows SQLite to reset the WAL. */
const longWalFrames = 20_000;
/** A commit checkpoints automatically once the WAL has this many pages, so that the WAL cannot grow without bound. */
const autoCheckpointPages = 32_000;

/** Maximum time that a WAL truncation waits for readers. No entries are applied during the wait. */
const truncateWaitMs = 50;

/**
 * Page cache size of the writing connection. The cache only needs to hold the frequently written pages, because the OS caches the rest of
 * the file.
 */
const writerCacheKib = 32 * 1024;
/** Page cache of a secondary connection. It is small, because checkpoints, copies and hashes visit each page only once. */
const secondaryCacheKib = 8 * 1024;

/** The tables of the currently open file. These objects become invalid when the store switches to another file. */
export interface StateTables {
  readonly revisions: RevisionTable;
  readonly keys: KeyTable;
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
}

/** Owns the connection to a member's current state file. */
export class StateStore implements StateSource {
  readonly dir: string;
  readonly #options: StateStoreOptions;
  #file: string;
  #database: Database;
  #tables: StateTables;
  /** The connections that hold read points in the open file. */
  #readPoints = new Set<Database>();

  /** Throws StorageRefused (`notInitialized`, `unsupportedVersion`) and StorageFailure. */
  constructor(options: StateStoreOptions) {
    const { dir, file, mode } = options;
    this.dir = dir;
    this.#options = options;
    const path = join(dir, file);
    if (mode !== "create" && !existsSync(path)) {
      throw new StorageRefused("notInitialized", `state file ${path} is missing; replace this member`);
    }
    this.#file = file;
    this.#database = openDatabase(path, options);
    if (mode !== "secondary" && this.#database.pendingWalFrames() > 0) this.#database.checkpoint("TRUNCATE");
    this.#tables = openTables(this.#database, options.stagingLimits);
  }

  get options(): Pick<StateStoreOptions, "stagingLimits" | "unsafeNoFsync"> {
    return this.#options;
  }

  /** File name, without the directory. */
  get file(): string {
    return this.#file;
  }

  get tables(): StateTables {
    return this.#tables;
  }

  /**
   * Switches to another file in the same directory. The `commit` callback must record the new file name in raft.db. The old file stays in
   * use until `commit` returns, and is deleted only afterwards.
   */
  switchTo(file: string, commit: () => void): void {
    // Skip the checkpoint that the constructor runs. The switch must be quick, because no entries are applied until it ends.
    const database = openDatabase(join(this.dir, file), this.#options);
    const tables = openTables(database, this.#options.stagingLimits);
    commit();
    const old = this.#database;
    this.#file = file;
    this.#database = database;
    this.#tables = tables;
    this.#readPoints = new Set();
    old.close();
    removeDatabase(old.path);
  }

  read<T>(work: () => T): T {
    return this.#database.read(work);
  }

  /** Runs reads that all see the same SQLite commit, even if another connection writes concurrently. */
  readSnapshot<T>(work: () => T): T {
    return this.#database.readSnapshot(work);
  }

  /** Runs one transaction. Any exception makes this store unusable. */
  write<T>(work: () => T): T {
    return this.#database.write(() => this.tables.keys.write(work));
  }

  /** Runs one transaction. On return, this transaction and all earlier transactions are durable. */
  writeDurably<T>(work: () => T): T {
    return this.#database.writeDurably(work);
  }

  /** Returns the database size according to SQLite, excluding the WAL. */
  size(): StateSize {
    return databaseSize(this.#database);
  }

  /** Whether the file's structure is intact; see {@link Database.quickCheck}. */
  quickCheck(): boolean {
    return this.#database.quickCheck();
  }

  /** Whether the structure of all small tables is intact. */
  quickCheckSmallTables(): boolean {
    return smallTables.every((table) => this.#database.quickCheckTable(table));
  }

  /**
   * Checkpoints the WAL. `part` selects the kind of checkpoint:
   *
   * - `most` runs if enough frames are pending. Another connection keeps writing meanwhile, so some frames remain and the WAL is not reset.
   * - `rest` runs on the writing connection if the WAL is long. It checkpoints the remaining frames, so that SQLite can reset the WAL.
   * - `truncate` also runs on the writing connection, and empties the WAL.
   *
   * `rest` and `truncate` do nothing while a read point is held.
   */
  checkpoint(part: CheckpointPart): void {
    const database = this.#database;
    if (part === "most") {
      if (database.pendingWalFrames() >= checkpointFramesMin) database.checkpoint("PASSIVE");
      return;
    }
    if (this.#readPoints.size > 0) return;
    if (part === "rest") {
      if (database.walFrames().all >= longWalFrames) database.checkpoint("PASSIVE");
      return;
    }
    database.truncateWal(truncateWaitMs);
    database.setAutocheckpoint(autoCheckpointPages);
  }

  /**
   * Opens a read point; see `State.holdReadPoint`. Call this only on the writing connection, so that nothing can commit between starting
   * the read transaction and counting the WAL frames. After the last read point is released, the caller must run a `truncate` checkpoint.
   */
  holdReadPoint(): HeldReadPoint | undefined {
    const { meta } = this.#tables;
    const release = this.read(() => meta.text("cluster_version"));
    if (release !== undefined && schemaVersionFor(stateSchema, release) !== latestSchemaVersion(stateSchema))
      return undefined;
    const [database, readPoints] = [this.#database, this.#readPoints];
    const limits = { cacheSizeKib: 100, busyTimeoutMs: 5000 };
    const reader = new Database({ path: database.path, ...readOnlyOptions, ...limits, schema: stateSchema });
    reader.holdSnapshot();
    readPoints.add(reader);
    // Disable automatic checkpoints. They cannot progress past the read point, but each attempt would still sort the whole WAL.
    database.setAutocheckpoint(0);
    const { all, moved } = database.walFrames();
    const [index = 0, term = 0] = this.read(() => [meta.number("applied_index"), meta.number("applied_term")]);
    return {
      // If all frames are checkpointed, report an empty WAL. In that case the read transaction may not pin the WAL, so the next commit
      // could overwrite the frames.
      facts: { index, term, pageCount: reader.pragma("page_count"), walFrames: moved === all ? 0 : all },
      release: () => {
        readPoints.delete(reader);
        reader.close();
      },
    };
  }

  /**
   * Writes a copy of the state, without free pages, to `path`, which must not exist. The copy is durable on return. Its schema is
   * downgraded to match the cluster version, so that every member can read the copy.
   *
   * If the destination causes a failure, throws {@link ExportFailed} and leaves nothing behind. Throws StorageFailure if the state cannot
   * be read.
   */
  exportTo(path: string): void {
    try {
      createNewFile(path);
    } catch (error) {
      // The path exists, or the disk is full or failing. The state itself is unaffected.
      throw new ExportFailed(`cannot create ${path}: ${String(error)}`, { cause: error });
    }
    try {
      this.#database.vacuumInto(path);
      const release = this.read(() => this.#tables.meta.text("cluster_version"));
      if (release !== undefined) downgradeFile(release, path, stateSchema);
      this.#database.writeCopy(() => syncFile(path));
      this.#database.writeCopy(() => syncDirectory(dirname(path)));
    } catch (error) {
      removeDatabase(path);
      if (isDiskFull(error)) {
        throw new ExportFailed(`no space for ${path}`, { cause: error });
      }
      throw error;
    }
  }

  close(): void {
    this.#database.close();
  }

  /** Use instead of {@link StateStore.close} for a file that other connections still have open, or that is being discarded. */
  abandon(): void {
    this.#database.abandon();
  }
}

/** Returns the database size according to SQLite, excluding the WAL. */
export function databaseSize(database: Database): StateSize {
  const pageBytes = database.pragma("page_size");
  const pages = database.pragma("page_count");
  const freePages = database.pragma("freelist_count");
  return { allocatedBytes: pages * pageBytes, inUseBytes: (pages - freePages) * pageBytes };
}

function openDatabase(path: string, { mode, unsafeNoFsync, onFailure }: StateStoreOptions): Database {
  return new Database({
    path,
    synchronous: unsafeNoFsync === true ? "OFF" : "NORMAL",
    lockingMode: "normal",
    walAutocheckpointPages: autoCheckpointPages,
    closesLast: mode !== "secondary",
    journalSizeLimitBytes: 256 * 1024 * 1024,
    cacheSizeKib: mode === "secondary" ? secondaryCacheKib : writerCacheKib,
    busyTimeoutMs: 5000,
    schema: stateSchema,
    onFailure,
  });
}

export function openTables(database: Database, stagingLimits?: StagingLimits): StateTables {
  const revisions = new RevisionTable(database);
  const keys = new KeyTable(database, stagingLimits);
  return {
    revisions,
    keys,
    timestamps: new TimestampTable(database),
    spans: new SpanTable(database),
    scanner: new Scanner(database, revisions, keys),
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
