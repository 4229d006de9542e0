/** A connection to one SQLite file, with verified pragmas, cached prepared statements, WAL checkpoints and fail-stop error handling. */
import { closeSync, openSync, statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import type BetterSqlite3 from "better-sqlite3";
import { syncData, syncDataAsync } from "../../base/disk-sync.js";
import { isError } from "../../base/error-values.js";
import { freeBytesIn } from "../../base/free-space.js";
import { invariant } from "../../base/invariant.js";
import { compareVersions } from "../../base/versions.js";
import { companionPath, createFile, reserveFreeSpace } from "./data-directory-files.js";
import { type Access, openSqlite } from "./driver.js";
import { migrateDown, migrateUp, type Schema } from "./migrations.js";
import { asFailure, isDiskFull, StorageFailure, StorageRefused } from "./storage-errors.js";

export type Statement<Parameters extends unknown[] = unknown[], Row = unknown> = BetterSqlite3.Statement<
  Parameters,
  Row
>;

/** Minimum SQLite version. Older versions can lose commits when a checkpoint races with a writer. */
const sqliteVersionMin = "3.51.3";

export type Synchronous = "OFF" | "NORMAL" | "FULL";
const synchronousCode: Readonly<Record<Synchronous, number>> = { OFF: 0, NORMAL: 1, FULL: 2 };

export interface DatabaseOptions {
  readonly path: string;
  /**
   * Defaults to `readWrite`. A read-only connection never creates the file or the schema. It never runs a checkpoint either, even if it is
   * the last connection to close.
   */
  readonly access?: Access;
  readonly synchronous: Synchronous;
  /** `exclusive` locks out every other connection, which keeps a second server from opening the file. */
  readonly lockingMode: "exclusive" | "normal";
  /** A commit runs a checkpoint once the WAL has this many pages. 0 disables automatic checkpoints. */
  readonly walAutocheckpointPages: number;
  /** Size to which the WAL is truncated after it has grown. */
  readonly journalSizeLimitBytes: number;
  readonly cacheSizeKib: number;
  readonly busyTimeoutMs: number;
  /** Whether this connection will be the last to close. SQLite runs a checkpoint when the last connection closes. */
  readonly closesLast?: boolean;
  /** The file's schema. A read-write connection creates this schema in a new file, or migrates an older file to this schema. */
  readonly schema: Schema;
  /**
   * How a read-only connection handles a file with an older schema. Defaults to `refused`. Pass `read` only if the connection reads just
   * those tables that are the same in all schema versions.
   */
  readonly older?: "refused" | "read";
  /**
   * Called with every {@link StorageFailure} before it is thrown. This lets the member react to a failed read, which would otherwise be
   * reported only to the client.
   */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/** Options for a read-only connection. */
export const readOnlyOptions = {
  access: "readOnly",
  synchronous: "NORMAL",
  lockingMode: "normal",
  walAutocheckpointPages: 0,
  journalSizeLimitBytes: 0,
} as const;

/**
 * Owns one connection. Every call to SQLite goes through {@link Database.read} or {@link Database.write}, which convert driver errors to
 * {@link StorageFailure}. After a failed write, every operation throws and `close` does nothing.
 */
export class Database {
  readonly path: string;
  readonly #connection: BetterSqlite3.Database;
  readonly #statements = new Map<string, Statement>();
  readonly #begin: Statement;
  readonly #commit: Statement;
  readonly #beginRead: Statement;
  readonly #version: Statement<[], number>;
  readonly #synchronous: Synchronous;
  readonly #schema: Schema;
  readonly #closesLast: boolean;
  readonly #onFailure: ((failure: StorageFailure) => void) | undefined;
  #failed = false;
  /** Descriptor of the WAL file. It is opened by the first call to `syncWal` or `syncWalAsync`. */
  #walDescriptor: number | undefined;
  /** Number of asynchronous WAL syncs in flight. If the database is closed during a sync, the last sync to finish closes the descriptor. */
  #walSyncs = 0;

  constructor(options: DatabaseOptions) {
    this.path = options.path;
    this.#synchronous = options.synchronous;
    this.#schema = options.schema;
    this.#closesLast = options.closesLast === true;
    this.#onFailure = options.onFailure;
    this.#connection = openConnection(options);
    this.#begin = this.#connection.prepare("BEGIN IMMEDIATE");
    this.#commit = this.#connection.prepare("COMMIT");
    this.#beginRead = this.#connection.prepare("BEGIN");
    this.#version = this.#connection.prepare<[], number>("PRAGMA data_version").pluck();
  }

  /** Returns a prepared statement, cached by SQL text. Integers are returned as `number`. */
  statement<Parameters extends unknown[], Row>(sql: string): Statement<Parameters, Row> {
    return this.#prepared(sql, "number") as Statement<Parameters, Row>;
  }

  /** Like {@link Database.statement}, but returns rows as arrays and integers as `bigint`, for 64-bit IDs. */
  rawStatement<Parameters extends unknown[], Row>(sql: string): Statement<Parameters, Row> {
    return this.#prepared(sql, "bigint") as Statement<Parameters, Row>;
  }

  #prepared(sql: string, integers: "number" | "bigint"): Statement {
    const key = integers === "number" ? sql : `raw ${sql}`;
    const cached = this.#statements.get(key);
    if (cached !== undefined) return cached;
    const statement = this.#prepare(sql);
    if (integers === "bigint") statement.safeIntegers(true).raw(true);
    this.#statements.set(key, statement);
    return statement;
  }

  /**
   * Prepares a statement. Every statement is valid for the current schema, so an SQL error here means that the file's schema is corrupt.
   */
  #prepare(sql: string): Statement {
    try {
      return this.#connection.prepare(sql);
    } catch (error) {
      if ((error as { code?: unknown }).code !== "SQLITE_ERROR") throw this.#failure(error);
      const problem = `its tables are damaged (${(error as Error).message}); replace this member`;
      throw this.#failure(new StorageFailure("corrupt", `${this.path}: ${problem}`, { cause: error }));
    }
  }

  /** Runs reads, converting SQLite errors to {@link StorageFailure}. */
  read<T>(work: () => T): T {
    this.#assertUsable();
    try {
      return work();
    } catch (error) {
      throw this.#failure(error);
    }
  }

  /** Runs `work` in one read transaction, and passes it SQLite's data version. The version changes whenever another connection commits. */
  readSnapshot<T>(work: (version: number) => T): T {
    return this.read(() => {
      const version = this.holdSnapshot();
      try {
        return work(version);
      } finally {
        this.releaseSnapshot();
      }
    });
  }

  /** Begins a read transaction that lasts until {@link Database.releaseSnapshot}. Returns SQLite's data version; see `readSnapshot`. */
  holdSnapshot(): number {
    return this.read(() => {
      this.#beginRead.run();
      return this.#version.get() ?? 0;
    });
  }

  releaseSnapshot(): void {
    // An I/O error may already have ended the transaction. COMMIT would then fail and hide the original error.
    if (this.#connection.open && this.#connection.inTransaction) this.read(() => this.#commit.run());
  }

  /** Runs `work` in one transaction. Any exception makes this database unusable; there is no rollback. */
  write<T>(work: () => T): T {
    this.#assertUsable();
    try {
      this.#begin.run();
      const result = work();
      this.#commit.run();
      return result;
    } catch (error) {
      this.#failed = true;
      throw this.#failure(error);
    }
  }

  #failure(error: unknown): unknown {
    const failure = asFailure(error, this.path);
    if (failure instanceof StorageFailure) this.#onFailure?.(failure);
    return failure;
  }

  /** Like {@link Database.write}, but durable on return. The sync also covers all earlier commits. */
  writeDurably<T>(work: () => T): T {
    if (this.#synchronous !== "NORMAL") return this.write(work);
    this.read(() => assertPragma(this.#connection, "synchronous", "FULL", synchronousCode.FULL));
    const result = this.write(work);
    this.read(() => assertPragma(this.#connection, "synchronous", "NORMAL", synchronousCode.NORMAL));
    return result;
  }

  /**
   * Makes all earlier commits durable by syncing the WAL's data. This is faster than `writeDurably`, where SQLite also syncs the file's
   * modification time. On ext4, syncing the modification time has to wait for data that was appended to other files.
   */
  syncWal(): void {
    this.#assertUsable();
    if (this.#synchronous === "OFF") return;
    try {
      syncData(this.#openWal());
    } catch (error) {
      throw this.#syncFailure(error);
    }
  }

  /** Runs {@link Database.syncWal} on Node's thread pool. Calls `done` on completion, with a StorageFailure if the sync failed. */
  syncWalAsync(done: (failure?: unknown) => void): void {
    this.#assertUsable();
    if (this.#synchronous === "OFF") return done();
    const descriptor = this.#openWal();
    this.#walSyncs++;
    syncDataAsync(descriptor, (error) => {
      if (--this.#walSyncs === 0 && !this.#connection.open) closeSync(descriptor);
      done(error === null ? undefined : this.#syncFailure(error));
    });
  }

  #openWal(): number {
    this.#walDescriptor ??= openSync(companionPath(this.path, "-wal"), "r+");
    return this.#walDescriptor;
  }

  /** After a failed sync the contents of the disk are unknown, so the database becomes unusable. */
  #syncFailure(error: unknown): unknown {
    this.#failed = true;
    return this.#failure(asFailure(error, `${this.path}-wal`));
  }

  /**
   * Writes a copy of the database, without free pages, to the empty file at `path`. Must be called outside any transaction. Errors are
   * handled as in {@link Database.writeCopy}.
   */
  vacuumInto(path: string): void {
    this.writeCopy(() => this.#connection.prepare("VACUUM INTO ?").run(path));
  }

  /**
   * Like {@link Database.read}, for work that writes to a copy of the database. A disk-full error is thrown, but is not reported to
   * `onFailure`.
   */
  writeCopy(work: () => void): void {
    this.#assertUsable();
    try {
      work();
    } catch (error) {
      const failure = asFailure(error, this.path);
      throw isDiskFull(failure) ? failure : this.#failure(failure);
    }
  }

  /** Downgrades the schema so that litecd version `release` (x.y) can read the file. Afterwards the database can only be closed. */
  downgradeTo(release: string): void {
    this.read(() => migrateDown(this.#connection, this.#schema, release));
  }

  /**
   * Memory-maps the first `bytes` of the file, so that a reader needs no system call per page. Mapping does not pay off while another
   * connection is writing, because SQLite remaps the whole file after each commit. An I/O error on a mapped page kills the process with a
   * signal.
   */
  map(bytes: number): void {
    this.read(() => assertPragma(this.#connection, "mmap_size", bytes, bytes));
  }

  /** Whether the file's structure is intact. Does not verify the stored data. */
  quickCheck(): boolean {
    return this.read(() => this.#connection.pragma("quick_check(1)", { simple: true }) === "ok");
  }

  /** Like `quickCheck`, for a single table. */
  quickCheckTable(table: string): boolean {
    return this.read(() => this.#connection.pragma(`quick_check(${table})`, { simple: true }) === "ok");
  }

  pragma(name: string): number {
    return this.read(() => Number(this.#connection.pragma(name, { simple: true })));
  }

  /**
   * Returns the number of frames in the WAL (`all`) and the number that are already checkpointed (`moved`). The call is cheap, because it
   * runs a no-op checkpoint.
   */
  walFrames(): { readonly all: number; readonly moved: number } {
    const [, all, moved] = this.read(() => this.#runCheckpoint("NOOP"));
    return { all, moved };
  }

  /** Returns the number of WAL frames that are not checkpointed yet. */
  pendingWalFrames(): number {
    const { all, moved } = this.walFrames();
    return all - moved;
  }

  /**
   * Copies frames from the WAL to the database file. PASSIVE does not wait for readers. TRUNCATE also empties the WAL.
   *
   * Callers must not assume that a checkpoint makes progress. A reader can prevent it from completing. If the disk is full, the frames stay
   * in the WAL and no error is thrown. A member can therefore start on a full disk, which lets the operator delete data.
   */
  checkpoint(mode: "PASSIVE" | "TRUNCATE"): void {
    this.#assertUsable();
    try {
      if (this.#hasSpaceToGrow()) this.#runCheckpoint(mode);
    } catch (error) {
      if (!isDiskFull(asFailure(error, this.path))) throw this.#failure(error);
    }
  }

  /**
   * Whether the disk has enough free space for a checkpoint. A checkpoint that runs out of space uses up the rest of the disk and still
   * does not shrink the WAL.
   */
  #hasSpaceToGrow(): boolean {
    // The file is missing once a defragmentation has replaced it.
    const fileBytes = statSync(this.path, { throwIfNoEntry: false })?.size ?? Infinity;
    const growthBytes = Number(this.#connection.pragma("page_count", { simple: true })) * 4096 - fileBytes;
    if (growthBytes <= 0) return true;
    return freeBytesIn(statfsSync(dirname(this.path))) > growthBytes;
  }

  /**
   * Truncates the WAL. Waits up to `waitMs` for readers to stop using the WAL, and gives up after that. Writers are blocked during the
   * wait.
   */
  truncateWal(waitMs: number): void {
    const previousMs = this.pragma("busy_timeout");
    this.read(() => assertPragma(this.#connection, "busy_timeout", waitMs, waitMs));
    this.checkpoint("TRUNCATE");
    this.read(() => assertPragma(this.#connection, "busy_timeout", previousMs, previousMs));
  }

  /** Changes {@link DatabaseOptions.walAutocheckpointPages}. */
  setAutocheckpoint(pages: number): void {
    this.read(() => assertPragma(this.#connection, "wal_autocheckpoint", pages, pages));
  }

  #runCheckpoint(mode: "NOOP" | "PASSIVE" | "TRUNCATE"): readonly [busy: number, frames: number, moved: number] {
    const rows = this.#connection.pragma(`wal_checkpoint(${mode})`) as {
      busy: number;
      log: number;
      checkpointed: number;
    }[];
    const row = rows[0];
    invariant(row !== undefined, "PRAGMA wal_checkpoint must return a row", { path: this.path });
    return [row.busy, row.log, row.checkpointed];
  }

  /** Closes the file. Does nothing after a failure, because closing would checkpoint pages that cannot be trusted. */
  close(): void {
    if (this.#failed || !this.#connection.open) return;
    if (this.#walDescriptor !== undefined && this.#walSyncs === 0) closeSync(this.#walDescriptor);
    try {
      // SQLite always runs a checkpoint on close. If the disk is too full for that checkpoint, it would use up the remaining space and then
      // fail. Reserve that space while closing, so that it is still free at the next start.
      using _ = this.#closesLast && !this.#hasSpaceToGrow() ? reserveFreeSpace(this.path) : undefined;
      this.#connection.close();
    } catch (error) {
      throw asFailure(error, this.path);
    }
  }

  /**
   * Closes the connection even after a failure. Use it only if other connections still have the file open, or if the file is being
   * discarded.
   */
  abandon(): void {
    this.#failed = true;
    if (this.#connection.open) this.#connection.close();
  }

  /** Throws after an earlier failure. Does not call `onFailure`, which was already called for that failure. */
  #assertUsable(): void {
    if (this.#failed) throw new StorageFailure("other", `${this.path}: the database cannot be used after a failure`);
  }
}

function openConnection(options: DatabaseOptions): BetterSqlite3.Database {
  let connection: BetterSqlite3.Database | undefined;
  try {
    if (options.access !== "readOnly") createFile(options.path);
    connection = openSqlite(options.path, options.access);
    if (options.access === "readOnly") setReaderPragmas(connection, options);
    else setPragmas(connection, options);
    assertSqliteVersion(connection);
    migrateUp(connection, options);
    return connection;
  } catch (error) {
    connection?.close();
    if (isBusy(error)) {
      throw new StorageRefused("inUse", `${options.path} is in use by another process`, { cause: error });
    }
    throw asFailure(error, options.path);
  }
}

function setPragmas(connection: BetterSqlite3.Database, options: DatabaseOptions): void {
  const set = (name: string, value: string | number, expected: string | number = value): void =>
    assertPragma(connection, name, value, expected);
  set("busy_timeout", options.busyTimeoutMs);
  // The locking mode must be set before the first access to the file. The exclusive lock keeps a second server out of the directory.
  set("locking_mode", options.lockingMode);
  set("journal_mode", "wal");
  set("synchronous", options.synchronous, synchronousCode[options.synchronous]);
  // On macOS, fsync does not flush the drive's volatile cache. Other systems ignore these two pragmas.
  const full = options.synchronous === "OFF" ? 0 : 1;
  set("fullfsync", full);
  set("checkpoint_fullfsync", full);
  set("wal_autocheckpoint", options.walAutocheckpointPages);
  set("journal_size_limit", options.journalSizeLimitBytes);
  set("cache_size", -options.cacheSizeKib);
  // Writers do not use mmap, so that a disk problem causes an error instead of killing the process.
  set("mmap_size", 0);
  set("foreign_keys", "OFF", 0);
  set("temp_store", "MEMORY", 2);
  set("trusted_schema", "OFF", 0);
  invariant(connection.pragma("page_size", { simple: true }) === 4096, "page_size must be 4096", {
    path: options.path,
  });
}

function setReaderPragmas(connection: BetterSqlite3.Database, options: DatabaseOptions): void {
  assertPragma(connection, "busy_timeout", options.busyTimeoutMs, options.busyTimeoutMs);
  assertPragma(connection, "query_only", "ON", 1);
  assertPragma(connection, "cache_size", -options.cacheSizeKib, -options.cacheSizeKib);
  assertPragma(connection, "mmap_size", 0, 0);
  assertPragma(connection, "temp_store", "MEMORY", 2);
  assertPragma(connection, "trusted_schema", "OFF", 0);
}

/** Sets a pragma and reads it back, because SQLite silently ignores unknown pragmas and values. */
function assertPragma(
  connection: BetterSqlite3.Database,
  name: string,
  value: string | number,
  expected: string | number,
): void {
  connection.pragma(`${name} = ${value}`);
  const actual: unknown = connection.pragma(name, { simple: true });
  // SQLite built without mmap support returns nothing for mmap_size.
  const unmapped = name === "mmap_size" && actual === undefined;
  invariant(actual === expected || unmapped, "a pragma must have the value that was just set", {
    name,
    expected,
    actual,
  });
}

function assertSqliteVersion(connection: BetterSqlite3.Database): void {
  const version = String(connection.prepare("SELECT sqlite_version()").pluck().get());
  if (compareVersions(version, sqliteVersionMin) >= 0) return;
  throw new StorageRefused("missingDriver", `SQLite ${version} is too old: at least ${sqliteVersionMin} is needed`);
}

function isBusy(error: unknown): boolean {
  return isError(error) && String((error as { code?: unknown }).code).startsWith("SQLITE_BUSY");
}

/** Progress made by one step of an incremental check of a file. */
export interface CheckStep {
  readonly rows: number;
  readonly bytes: number;
  /** Whether the pass is complete. The next step starts a new pass. */
  readonly done: boolean;
}
