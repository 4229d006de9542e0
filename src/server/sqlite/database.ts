/** One SQLite file: opened with pragmas that are read back, used through prepared statements, stopped by any failure. */
import { closeSync, openSync, statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import type BetterSqlite3 from "better-sqlite3";
import { syncData, syncDataAsync } from "../../base/disk-sync.js";
import { freeBytesIn } from "../../base/free-space.js";
import { invariant } from "../../base/invariant.js";
import { compareVersions } from "../../base/versions.js";
import { type Access, openSqlite } from "./driver.js";
import { asFailure, isDiskFull, StorageFailure, StorageRefused } from "./failure.js";
import { companionOf, createFile, holdFreeSpace } from "./files.js";
import { bringUpToDate, goBack, type Schema } from "./migrations.js";

export type Statement<Parameters extends unknown[] = unknown[], Row = unknown> = BetterSqlite3.Statement<
  Parameters,
  Row
>;

/** Older versions can lose commits when a checkpoint meets a writer. */
const sqliteVersionMin = "3.51.3";

export type Synchronous = "OFF" | "NORMAL" | "FULL";
const synchronousCode: Readonly<Record<Synchronous, number>> = { OFF: 0, NORMAL: 1, FULL: 2 };

/** How a file is opened. */
export interface DatabaseOptions {
  readonly path: string;
  /** `readWrite` if undefined. A reader makes no file, no schema and no checkpoint, not even when it closes last. */
  readonly access?: Access;
  readonly synchronous: Synchronous;
  /** `exclusive` keeps every other connection out, that of a second server above all. */
  readonly lockingMode: "exclusive" | "normal";
  /** A commit that finds so many pages in the write-ahead log moves them into the file; 0: none does. */
  readonly walAutocheckpointPages: number;
  /** To this size the write-ahead log shrinks again after it had to grow. */
  readonly journalSizeLimitBytes: number;
  readonly cacheSizeKib: number;
  readonly busyTimeoutMs: number;
  /** Whether this is the last connection to the file that closes, and so the one that makes a checkpoint then. */
  readonly closesLast?: boolean;
  /** The tables. A writer makes them in a new file and brings an older one up to date. */
  readonly schema: Schema;
  /** What a reader does with an older file; `refused` if undefined. `read` is for tables that are the same in all versions. */
  readonly older?: "refused" | "read";
  /** Told about every {@link StorageFailure}, before it is thrown: a read hands it to a client, which cannot act on it. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/** What a connection needs that only reads. */
export const neverWriting = {
  access: "readOnly",
  synchronous: "NORMAL",
  lockingMode: "normal",
  walAutocheckpointPages: 0,
  journalSizeLimitBytes: 0,
} as const;

/**
 * Owns one connection. Every call that touches SQLite goes through {@link Database.read} or {@link Database.write}, which
 * turn the driver's errors into {@link StorageFailure}. After a failed write nothing works any more, close included.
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
  /** The file of the write-ahead log, once it was to be synced apart from a commit. */
  #walDescriptor: number | undefined;
  /** Syncs in flight. If the database is closed meanwhile, the last one closes the descriptor. */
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

  /** A prepared statement, one per text. Integers come back as `number`. */
  statement<Parameters extends unknown[], Row>(sql: string): Statement<Parameters, Row> {
    return this.#prepared(sql, "number") as Statement<Parameters, Row>;
  }

  /** Like {@link Database.statement}, with rows as arrays and integers as `bigint`: for ids of 64 bits. */
  rawStatement<Parameters extends unknown[], Row>(sql: string): Statement<Parameters, Row> {
    return this.#prepared(sql, "bigint") as Statement<Parameters, Row>;
  }

  #prepared(sql: string, integers: "number" | "bigint"): Statement {
    const key = integers === "number" ? sql : `raw ${sql}`;
    const known = this.#statements.get(key);
    if (known !== undefined) return known;
    const statement = this.#prepare(sql);
    if (integers === "bigint") statement.safeIntegers(true).raw(true);
    this.#statements.set(key, statement);
    return statement;
  }

  /** All statements fit the tables of this version, so one that does not has met damaged ones. */
  #prepare(sql: string): Statement {
    try {
      return this.#connection.prepare(sql);
    } catch (error) {
      if ((error as { code?: unknown }).code !== "SQLITE_ERROR") throw this.#failure(error);
      const problem = `its tables are damaged (${(error as Error).message}); replace this member`;
      throw this.#failure(new StorageFailure("corrupt", `${this.path}: ${problem}`, { cause: error }));
    }
  }

  /** Runs reads; an error of SQLite becomes a {@link StorageFailure}. */
  read<T>(work: () => T): T {
    this.#assertUsable();
    try {
      return work();
    } catch (error) {
      throw this.#failure(error);
    }
  }

  /**
   * Runs reads that all see the same commit. `version` differs from the one before if another connection has committed in
   * between.
   */
  readSnapshot<T>(work: (version: number) => T): T {
    return this.read(() => {
      const version = this.holdSnapshot();
      try {
        return work(version);
      } finally {
        this.letGo();
      }
    });
  }

  /** From here on all reads see the same commit, until {@link Database.letGo}. Returns its version, as `readSnapshot` does. */
  holdSnapshot(): number {
    return this.read(() => {
      this.#beginRead.run();
      return this.#version.get() ?? 0;
    });
  }

  letGo(): void {
    // An I/O error has ended the transaction already, and must not be hidden by another error.
    if (this.#connection.open && this.#connection.inTransaction) this.read(() => this.#commit.run());
  }

  /** Runs `work` in one transaction. Whatever it throws ends the use of this database: there is no rollback. */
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

  /** Like {@link Database.write}, but on disk when it returns; the sync covers every earlier commit too. */
  writeDurably<T>(work: () => T): T {
    if (this.#synchronous !== "NORMAL") return this.write(work);
    this.read(() => assertPragma(this.#connection, "synchronous", "FULL", synchronousCode.FULL));
    const result = this.write(work);
    this.read(() => assertPragma(this.#connection, "synchronous", "NORMAL", synchronousCode.NORMAL));
    return result;
  }

  /**
   * Makes all that was committed before durable, as `writeDurably` does, and waits for less: SQLite's own sync also writes the time of
   * the last change, for which ext4 first writes whatever other files have grown by.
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

  /** {@link Database.syncWal} in a thread of Node's pool. Calls `done` when it has ended, with a StorageFailure if it has failed. */
  syncWalAside(done: (failure?: unknown) => void): void {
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
    this.#walDescriptor ??= openSync(companionOf(this.path, "-wal"), "r+");
    return this.#walDescriptor;
  }

  /** It is unknown what is on disk. */
  #syncFailure(error: unknown): unknown {
    this.#failed = true;
    return this.#failure(asFailure(error, `${this.path}-wal`));
  }

  /** Writes a compact copy to an empty file, outside any transaction. Fails like {@link Database.writeCopy}. */
  vacuumInto(path: string): void {
    this.writeCopy(() => this.#connection.prepare("VACUUM INTO ?").run(path));
  }

  /** Like {@link Database.read}, for work that writes only to a copy: a full disk is thrown, but not reported to `onFailure`. */
  writeCopy(work: () => void): void {
    this.#assertUsable();
    try {
      work();
    } catch (error) {
      const failure = asFailure(error, this.path);
      throw isDiskFull(failure) ? failure : this.#failure(failure);
    }
  }

  /** Gives the file the tables that members of a minor version (x.y) read. After that it can only be closed. */
  leaveTo(release: string): void {
    this.read(() => goBack(this.#connection, this.#schema, release));
  }

  /**
   * Lets a reader have so much of the file's beginning mapped into memory, where a page costs no call of the system. After each commit of
   * another connection SQLite maps all anew, which costs more than it saves. An I/O error on a mapped page ends the process by a signal.
   */
  map(bytes: number): void {
    this.read(() => assertPragma(this.#connection, "mmap_size", bytes, bytes));
  }

  /** Whether the file's structure is sound; says nothing about what is stored in it. */
  quickCheck(): boolean {
    return this.read(() => this.#connection.pragma("quick_check(1)", { simple: true }) === "ok");
  }

  /** The same of one table alone. */
  quickCheckOf(table: string): boolean {
    return this.read(() => this.#connection.pragma(`quick_check(${table})`, { simple: true }) === "ok");
  }

  pragma(name: string): number {
    return this.read(() => Number(this.#connection.pragma(name, { simple: true })));
  }

  /** All frames in the write-ahead log, and how many of them are in the file already. Costs nothing: it only looks. */
  walFrames(): { readonly all: number; readonly moved: number } {
    const [, all, moved] = this.read(() => this.#runCheckpoint("NOOP"));
    return { all, moved };
  }

  /** Frames in the write-ahead log that are not in the file yet. */
  pendingWalFrames(): number {
    const { all, moved } = this.walFrames();
    return all - moved;
  }

  /**
   * Moves frames from the write-ahead log into the file. PASSIVE does not wait for readers; TRUNCATE also empties the log. On a
   * full disk they stay where they are, and that is no failure: on such a disk a member has to open, or nothing could be deleted.
   * A reader may also leave it incomplete, so no caller relies on how far it got.
   */
  checkpoint(mode: "PASSIVE" | "TRUNCATE"): void {
    this.#assertUsable();
    try {
      if (this.#hasSpaceToGrow()) this.#runCheckpoint(mode);
    } catch (error) {
      if (!isDiskFull(asFailure(error, this.path))) throw this.#failure(error);
    }
  }

  /** A checkpoint that cannot finish would take the last free space, and free none of the write-ahead log's. */
  #hasSpaceToGrow(): boolean {
    // The file is missing once a defragmentation has replaced it.
    const fileBytes = statSync(this.path, { throwIfNoEntry: false })?.size ?? Infinity;
    const growthBytes = Number(this.#connection.pragma("page_count", { simple: true })) * 4096 - fileBytes;
    if (growthBytes <= 0) return true;
    return freeBytesIn(statfsSync(dirname(this.path))) > growthBytes;
  }

  /** Empties the write-ahead log's file, unless a reader uses it for longer than `waitMs`. Writers are blocked meanwhile. */
  truncateWal(waitMs: number): void {
    const usualMs = this.pragma("busy_timeout");
    this.read(() => assertPragma(this.#connection, "busy_timeout", waitMs, waitMs));
    this.checkpoint("TRUNCATE");
    this.read(() => assertPragma(this.#connection, "busy_timeout", usualMs, usualMs));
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
    invariant(row !== undefined, "a checkpoint gave no answer", { path: this.path });
    return [row.busy, row.log, row.checkpointed];
  }

  /** Closes the file. Does nothing after a failure: closing would checkpoint pages that can not be trusted. */
  close(): void {
    if (this.#failed || !this.#connection.open) return;
    if (this.#walDescriptor !== undefined && this.#walSyncs === 0) closeSync(this.#walDescriptor);
    try {
      // SQLite's checkpoint at the close cannot be turned off. If it fails, it must not have taken the space for the next start.
      using _ = this.#closesLast && !this.#hasSpaceToGrow() ? holdFreeSpace(this.path) : undefined;
      this.#connection.close();
    } catch (error) {
      throw asFailure(error, this.path);
    }
  }

  /** Closes a file that other connections have open too, or that is of no use any more: also after a failure. */
  abandon(): void {
    this.#failed = true;
    if (this.#connection.open) this.#connection.close();
  }

  /** Not told to `onFailure`: what failed first was. */
  #assertUsable(): void {
    if (this.#failed) throw new StorageFailure("other", `${this.path}: used after a failure`);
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
    bringUpToDate(connection, options);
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
  // Before the first access: an exclusive lock taken here is what keeps a second server out of the directory.
  set("locking_mode", options.lockingMode);
  set("journal_mode", "wal");
  set("synchronous", options.synchronous, synchronousCode[options.synchronous]);
  // On macOS fsync stops at the drive's cache, which loses power with the machine. Other systems ignore these two.
  const full = options.synchronous === "OFF" ? 0 : 1;
  set("fullfsync", full);
  set("checkpoint_fullfsync", full);
  set("wal_autocheckpoint", options.walAutocheckpointPages);
  set("journal_size_limit", options.journalSizeLimitBytes);
  set("cache_size", -options.cacheSizeKib);
  // What writes says what is wrong with a disk.
  set("mmap_size", 0);
  set("foreign_keys", "OFF", 0);
  set("temp_store", "MEMORY", 2);
  set("trusted_schema", "OFF", 0);
  invariant(connection.pragma("page_size", { simple: true }) === 4096, "page_size is not 4096", { path: options.path });
}

function setReaderPragmas(connection: BetterSqlite3.Database, options: DatabaseOptions): void {
  assertPragma(connection, "busy_timeout", options.busyTimeoutMs, options.busyTimeoutMs);
  assertPragma(connection, "query_only", "ON", 1);
  assertPragma(connection, "cache_size", -options.cacheSizeKib, -options.cacheSizeKib);
  assertPragma(connection, "mmap_size", 0, 0);
  assertPragma(connection, "temp_store", "MEMORY", 2);
  assertPragma(connection, "trusted_schema", "OFF", 0);
}

/** Sets a pragma and reads it back: SQLite accepts what it does not know in silence. */
function assertPragma(
  connection: BetterSqlite3.Database,
  name: string,
  value: string | number,
  expected: string | number,
): void {
  connection.pragma(`${name} = ${value}`);
  const actual: unknown = connection.pragma(name, { simple: true });
  // A library without memory mapping has no mmap_size to read.
  const unmapped = name === "mmap_size" && actual === undefined;
  invariant(actual === expected || unmapped, "a pragma did not take effect", { name, expected, actual });
}

function assertSqliteVersion(connection: BetterSqlite3.Database): void {
  const version = String(connection.prepare("SELECT sqlite_version()").pluck().get());
  if (compareVersions(version, sqliteVersionMin) >= 0) return;
  throw new StorageRefused("missingDriver", `SQLite ${version} is too old: at least ${sqliteVersionMin} is needed`);
}

function isBusy(error: unknown): boolean {
  return error instanceof Error && String((error as { code?: unknown }).code).startsWith("SQLITE_BUSY");
}

/** What was looked at in one step of a walk through a file. */
export interface CheckStep {
  readonly rows: number;
  readonly bytes: number;
  /** Nothing is left: the next step begins anew. */
  readonly done: boolean;
}
