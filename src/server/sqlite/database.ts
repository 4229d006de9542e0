/** A connection to one SQLite file, with verified pragmas, cached prepared statements, WAL checkpoints and fail-stop error handling. */
import { closeSync, fstatSync, ftruncateSync, openSync, statfsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import type BetterSqlite3 from "better-sqlite3";
import { syncData, syncDataAsync } from "../../base/files/disk-sync.js";
import { freeBytesIn } from "../../base/files/free-space.js";
import { invariant } from "../../base/invariant.js";
import { copyRows, type RowConversion, type Throttle } from "./copy-rows.js";
import { companionPath, followLink, reserveFreeSpace } from "./data-directory-files.js";
import { migrateDown, type Schema } from "./migrations.js";
import {
  assertPragma,
  type DatabaseOptions,
  openConnection,
  type Synchronous,
  synchronousCode,
} from "./open-connection.js";
import { rewritePages } from "./page-size.js";
import { asFailure, isDiskFull, StorageFailure } from "./storage-errors.js";

export { type DatabaseOptions, readOnlyOptions } from "./open-connection.js";

export type Statement<Parameters extends unknown[] = unknown[], Row = unknown> = BetterSqlite3.Statement<
  Parameters,
  Row
>;

/** Sizes in SQLite's WAL format. */
export const walHeaderBytes = 32;
export const frameHeaderBytes = 24;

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
  readonly #isShared: boolean;
  readonly #onFailure: ((failure: StorageFailure) => void) | undefined;
  #failed = false;
  #isWriting = false;
  /** If set, code that reads or writes many rows calls this often. It must not use this connection. */
  onProgress: (() => void) | undefined;
  /**
   * Descriptors of the WAL file, opened on first use. Linux reports a write error once per descriptor. With a shared one, a blocking sync
   * could succeed because a concurrent background sync has received the error.
   */
  #walDescriptors: Readonly<Record<"blocking" | "background", number>> | undefined;
  /** Number of asynchronous WAL syncs in flight. If the database is closed during a sync, the last sync to finish closes the descriptors. */
  #walSyncs = 0;

  constructor(options: DatabaseOptions) {
    this.path = options.path;
    this.#synchronous = options.synchronous;
    this.#schema = options.schema;
    this.#closesLast = options.closesLast === true;
    this.#isShared = options.lockingMode === "normal";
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

  /**
   * Begins a read transaction that lasts until {@link Database.releaseSnapshot}. Returns SQLite's data version, which changes whenever
   * another connection commits.
   */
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

  /**
   * Runs `work` in the open transaction, or in a new one. With `leave open`, the transaction is not committed, and the next call continues
   * it. Any exception makes this database unusable; there is no rollback.
   */
  write<T>(work: () => T, end: "commit" | "leave open" = "commit"): T {
    this.#assertUsable();
    try {
      if (!this.#isWriting) this.#begin.run();
      this.#isWriting = end === "leave open";
      const result = work();
      if (end === "commit") this.#commitForReaders();
      return result;
    } catch (error) {
      this.#failed = true;
      throw this.#failure(error);
    }
  }

  /**
   * The first reader of each commit stores a read mark in the memory-mapped -shm file. That store waits for the disk while the page is
   * written back or the file system is frozen. The writer therefore reads first, so that the main thread finds the mark and stores nothing.
   */
  #commitForReaders(): void {
    this.#commit.run();
    if (this.#isShared) this.#version.get();
  }

  /** Whether a write transaction was left open. */
  get isWriting(): boolean {
    return this.#isWriting;
  }

  /** False after a failure, and after `close`. */
  get isUsable(): boolean {
    return !this.#failed && this.#connection.open;
  }

  /** Rewrites the first page without changing it. Must be called inside a write transaction. */
  touch(): void {
    this.#connection.pragma(`user_version = ${this.pragma("user_version")}`);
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
      syncData(this.#openWal().blocking);
    } catch (error) {
      throw this.#syncFailure(error);
    }
  }

  /** Runs {@link Database.syncWal} on Node's thread pool. Calls `done` on completion, with a StorageFailure if the sync failed. */
  syncWalAsync(done: (failure?: unknown) => void): void {
    this.#assertUsable();
    if (this.#synchronous === "OFF") return done();
    const descriptor = this.#openWal().background;
    this.#walSyncs++;
    syncDataAsync(descriptor, (error) => {
      if (--this.#walSyncs === 0 && !this.#connection.open) this.#closeWal();
      done(error === null ? undefined : this.#syncFailure(error));
    });
  }

  #openWal(): Readonly<Record<"blocking" | "background", number>> {
    const open = (): number => openSync(companionPath(this.path, "-wal"), "r+");
    this.#walDescriptors ??= { blocking: open(), background: open() };
    return this.#walDescriptors;
  }

  #closeWal(): void {
    for (const descriptor of Object.values(this.#walDescriptors ?? {})) closeSync(descriptor);
    this.#walDescriptors = undefined;
  }

  /** After a failed sync the contents of the disk are unknown, so the database becomes unusable. */
  #syncFailure(error: unknown): unknown {
    this.#failed = true;
    return this.#failure(asFailure(error, `${this.path}-wal`));
  }

  /**
   * Writes a copy of the database, without free pages, to the empty file at `path`. Must be called outside any transaction. Errors are
   * handled as in {@link Database.writeCopy}. With a throttle, the copy takes longer, and its indexes are packed less tightly.
   */
  vacuumInto(path: string, throttle?: Throttle, conversion?: RowConversion): void {
    this.writeCopy(() => copyRows(this.#connection, path, throttle, conversion));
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
    this.read(() => assertPragma(this.#connection, "mmap_size", bytes));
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
    return this.read(() => this.#runCheckpoint("NOOP"));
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
  checkpoint(mode: "PASSIVE" | "RESTART" | "TRUNCATE"): void {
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
    const growthBytes = this.checkpointGrowthBytes();
    return growthBytes === 0 || this.freeBytes() > growthBytes;
  }

  /** Returns the number of bytes that a complete checkpoint would add to the file. */
  checkpointGrowthBytes(): number {
    // The file is missing once a defragmentation has replaced it.
    const fileBytes = statSync(this.path, { throwIfNoEntry: false })?.size ?? Infinity;
    const read = (name: string): number => Number(this.#connection.pragma(name, { simple: true }));
    return Math.max(0, read("page_count") * read("page_size") - fileBytes);
  }

  /** Returns the free space on the file's disk. With `--wal-dir`, raft.db is a symlink to another disk. */
  freeBytes(): number {
    return freeBytesIn(statfsSync(dirname(followLink(this.path))));
  }

  /**
   * Checkpoints the whole WAL, so that the next write starts at its first frame. TRUNCATE also empties the file. Waits up to `waitMs` for
   * readers to stop using the WAL, and gives up after that. Writers are blocked during the wait.
   */
  resetWal(mode: "RESTART" | "TRUNCATE", waitMs: number): void {
    const previousMs = this.pragma("busy_timeout");
    this.read(() => assertPragma(this.#connection, "busy_timeout", waitMs));
    this.checkpoint(mode);
    this.read(() => assertPragma(this.#connection, "busy_timeout", previousMs));
  }

  /**
   * Cuts up to `bytes` off the unused end of the WAL file. Call this on the only connection that writes, outside a transaction.
   *
   * The unused frames date from before the last reset. SQLite syncs the WAL's new header before it writes the first frame, and that header
   * invalidates them. Until then, a recovery could replay the remaining old frames over newer pages, so an empty WAL is left alone.
   */
  shrinkWal(bytes: number): void {
    invariant(!this.#isWriting, "the WAL must not be shrunk during a transaction");
    const frames = this.walFrames().all;
    if (frames === 0) return;
    const usedBytes = walHeaderBytes + frames * (frameHeaderBytes + this.pragma("page_size"));
    try {
      const { size } = fstatSync(this.#openWal().blocking);
      if (size > usedBytes) ftruncateSync(this.#openWal().blocking, Math.max(usedBytes, size - bytes));
    } catch (error) {
      if (!isDiskFull(asFailure(error, this.path))) throw this.#syncFailure(error);
    }
  }

  /** Changes {@link DatabaseOptions.journalSizeLimitBytes}. -1 means no limit. */
  setWalSizeLimit(bytes: number): void {
    this.read(() => assertPragma(this.#connection, "journal_size_limit", bytes));
  }

  /** Changes the page size if the disk has space for that (see page-size.ts). Does nothing after a failure or during a sync. */
  changePageSize(bytes: number): void {
    if (this.#failed || !this.#connection.open || this.#walSyncs > 0 || this.pragma("page_size") === bytes) return;
    this.#closeWal();
    try {
      rewritePages(this.#connection, this.path, bytes);
    } catch (error) {
      this.#failed = true;
      throw this.#failure(error);
    }
  }

  /** Changes {@link DatabaseOptions.walAutocheckpointPages}. */
  setAutocheckpoint(pages: number): void {
    this.read(() => assertPragma(this.#connection, "wal_autocheckpoint", pages));
  }

  #runCheckpoint(mode: "NOOP" | "PASSIVE" | "RESTART" | "TRUNCATE"): { all: number; moved: number } {
    const [row] = this.#connection.pragma(`wal_checkpoint(${mode})`) as { log: number; checkpointed: number }[];
    invariant(row !== undefined, "PRAGMA wal_checkpoint must return a row", { path: this.path });
    return { all: row.log, moved: row.checkpointed };
  }

  /** Closes the file. Does nothing after a failure, because closing would checkpoint pages that cannot be trusted. */
  close(): void {
    if (this.#failed || !this.#connection.open) return;
    if (this.#walSyncs === 0) this.#closeWal();
    try {
      // SQLite always runs a checkpoint on close. If the disk is too full for that checkpoint, it would use up the remaining space and then
      // fail. Reserve that space while closing, so that it is still free at the next start.
      using _ = this.#closesLast && !this.#hasSpaceToGrow() ? reserveFreeSpace(followLink(this.path)) : undefined;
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

/** Progress made by one step of an incremental check of a file. */
export interface CheckStep {
  readonly rows: number;
  readonly bytes: number;
  /** Whether the pass is complete. The next step starts a new pass. */
  readonly done: boolean;
}
