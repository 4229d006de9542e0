/** A state file: its transactions, and how it is copied, made durable and kept small. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { Database, neverWriting } from "../sqlite/database.js";
import { ExportFailed, isDiskFull, type StorageFailure, StorageRefused } from "../sqlite/failure.js";
import { createNewFile, removeDatabase, syncDirectory, syncFile } from "../sqlite/files.js";
import { versionFor, versionOf } from "../sqlite/migrations.js";
import { leaveFileTo } from "../sqlite/older-files.js";
import { PermissionTable, RoleTable, UserTable } from "./auth.js";
import { KeyTable, type YoungKeys } from "./keys.js";
import { SpanTable } from "./milliseconds.js";
import { MomentTable } from "./moments.js";
import { RevisionTable } from "./revisions.js";
import { Scanner } from "./scan.js";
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
import type { CheckpointPart, HeldReadPoint, StateSize } from "./types.js";

export interface StateStoreOptions {
  readonly dir: string;
  /** File name, as the pointer in raft.db has it. */
  readonly file: string;
  /**
   * `create` makes a new file if there is none; `existing` refuses then. `beside` is a further connection to a file that
   * another one in this process writes: for copies and checkpoints.
   */
  readonly mode: "create" | "existing" | "beside";
  /** For tests; as the sizes of the caches want it if undefined. */
  readonly youngKeys?: YoungKeys | undefined;
  /** Never waits for the disk. For tests. */
  readonly unsafeNoFsync?: boolean | undefined;
  /** Told about every StorageFailure, reads included, before it is thrown. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/** Frames in the write-ahead log that make a checkpoint worth its time (about 6 ms each thousand). */
const checkpointFramesMin = 1000;
/** From this length on the write-ahead log is to begin anew soon. */
const longWalFrames = 20_000;
/** A commit that finds this many pages waiting checkpoints by itself, so that the log can not grow for ever. */
const checkpointFencePages = 32_000;

/** Maximum wait for readers before the write-ahead log is truncated. Nothing is applied meanwhile. */
const truncateWaitMs = 50;

/** What a member writes to again and again; the system keeps the rest of the file. */
const writerCacheKib = 32 * 1024;
/** Checkpoints, copies and hashes meet each page once. */
const besideCacheKib = 8 * 1024;

/** The tables of the file that is open now; do not keep it across a switch of files. */
export interface StateTables {
  readonly revisions: RevisionTable;
  readonly keys: KeyTable;
  readonly moments: MomentTable;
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

/** What can be read of a state file, by the connection that writes it or by another one. */
export interface StateSource {
  readonly tables: StateTables;
  /** Runs reads; nested calls are one. */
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
    if (mode !== "beside" && this.#database.pendingWalFrames() > 0) this.#database.checkpoint("TRUNCATE");
    this.#tables = openTables(this.#database, options.youngKeys);
  }

  get options(): Pick<StateStoreOptions, "youngKeys" | "unsafeNoFsync"> {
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
   * Goes over to another file of the same directory. `commit` makes the change known (the pointer in raft.db); until it has
   * returned, the old file stays in use, and it is deleted only afterwards.
   */
  switchTo(file: string, commit: () => void): void {
    // What is left in its write-ahead log stays there: no more than the switch is to be waited for.
    const database = openDatabase(join(this.dir, file), this.#options);
    const tables = openTables(database, this.#options.youngKeys);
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

  /** Runs reads that all see the same commit, whatever another connection writes meanwhile. */
  readSnapshot<T>(work: () => T): T {
    return this.#database.readSnapshot(work);
  }

  /** One transaction; what it throws ends the use of this store. */
  write<T>(work: () => T): T {
    return this.#database.write(() => this.tables.keys.write(work));
  }

  /** One transaction that is on disk, with everything before it, when this returns. */
  writeDurably<T>(work: () => T): T {
    return this.#database.writeDurably(work);
  }

  /** Bytes of the file as SQLite sees it, the write-ahead log not counted. */
  size(): StateSize {
    return sizeOf(this.#database);
  }

  /** Whether the file's pages fit together; see {@link Database.quickCheck}. */
  quickCheck(): boolean {
    return this.#database.quickCheck();
  }

  /** Whether the pages of all tables that hold neither keys nor changes fit together: they are small. */
  quickCheckSmallTables(): boolean {
    return smallTables.every((table) => this.#database.quickCheckOf(table));
  }

  /**
   * Copies what is waiting in the write-ahead log into the file, if it is worth it. While another connection writes, some is always left
   * (`most`), and the write-ahead log grows; when the one that writes copies the `rest`, it begins anew.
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
    database.setAutocheckpoint(checkpointFencePages);
  }

  /**
   * See `State.holdReadPoint`. Only for the connection that writes: no commit can then come between the start of the read transaction
   * and the count of its frames. After the last release, a checkpoint with `truncate` must follow.
   */
  holdReadPoint(): HeldReadPoint | undefined {
    const { meta } = this.#tables;
    const release = this.read(() => meta.text("cluster_version"));
    if (release !== undefined && versionFor(stateSchema, release) !== versionOf(stateSchema)) return undefined;
    const [database, readPoints] = [this.#database, this.#readPoints];
    const limits = { cacheSizeKib: 100, busyTimeoutMs: 5000 };
    const reader = new Database({ path: database.path, ...neverWriting, ...limits, schema: stateSchema });
    reader.holdSnapshot();
    readPoints.add(reader);
    // Each commit would otherwise sort the whole write-ahead log for a checkpoint that the reader blocks.
    database.setAutocheckpoint(0);
    const { all, moved } = database.walFrames();
    const [index = 0, term = 0] = this.read(() => [meta.number("applied_index"), meta.number("applied_term")]);
    return {
      // Once all frames are in the file, the reader may be ignoring the write-ahead log, and the next commit may overwrite it.
      facts: { index, term, pageCount: reader.pragma("page_count"), walFrames: moved === all ? 0 : all },
      release: () => {
        readPoints.delete(reader);
        reader.close();
      },
    };
  }

  /**
   * Writes a compact copy to a path that must not exist; it is durable when this returns, and every member that the cluster's
   * version allows can read it. Throws {@link ExportFailed} (and leaves nothing behind) if the target is to blame,
   * StorageFailure if the state can not be read.
   */
  exportTo(path: string): void {
    try {
      createNewFile(path);
    } catch (error) {
      // The name is taken, or the disk is full or failing. The state itself is untouched.
      throw new ExportFailed(`cannot create ${path}: ${String(error)}`, { cause: error });
    }
    try {
      this.#database.vacuumInto(path);
      const release = this.read(() => this.#tables.meta.text("cluster_version"));
      if (release !== undefined) leaveFileTo(release, path, stateSchema);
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

  /** Instead of {@link StateStore.close}, for a file that other connections have open too, or that is of no use any more. */
  abandon(): void {
    this.#database.abandon();
  }
}

/** Bytes of a file as SQLite sees it, the write-ahead log not counted. */
export function sizeOf(database: Database): StateSize {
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
    walAutocheckpointPages: checkpointFencePages,
    closesLast: mode !== "beside",
    journalSizeLimitBytes: 256 * 1024 * 1024,
    cacheSizeKib: mode === "beside" ? besideCacheKib : writerCacheKib,
    busyTimeoutMs: 5000,
    schema: stateSchema,
    onFailure,
  });
}

export function openTables(database: Database, youngKeys?: YoungKeys): StateTables {
  const revisions = new RevisionTable(database);
  const keys = new KeyTable(database, youngKeys);
  return {
    revisions,
    keys,
    moments: new MomentTable(database),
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
