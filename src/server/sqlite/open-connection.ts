/** Opens a SQLite connection: sets and verifies its pragmas, and migrates the file's schema. */
import type BetterSqlite3 from "better-sqlite3";
import { errorCode } from "../../base/error-values.js";
import { invariant } from "../../base/invariant.js";
import { compareVersions } from "../../base/versions.js";
import { createFile } from "./data-directory-files.js";
import { openSqlite } from "./driver.js";
import { migrateUp, type SchemaTarget } from "./migrations.js";
import { standardPageBytes } from "./page-size.js";
import { asFailure, type StorageFailure, StorageRefused } from "./storage-errors.js";

/** Minimum SQLite version. Older versions can lose commits when a checkpoint races with a writer. */
const sqliteVersionMin = "3.51.3";

export type Synchronous = "OFF" | "NORMAL" | "FULL";
export const synchronousCode: Readonly<Record<Synchronous, number>> = { OFF: 0, NORMAL: 1, FULL: 2 };

export interface DatabaseOptions extends SchemaTarget {
  readonly synchronous: Synchronous;
  /** `exclusive` locks out every other connection, which keeps a second server from opening the file. */
  readonly lockingMode: "exclusive" | "normal";
  /** Defaults to `wal`. With `delete`, a rollback journal, new pages are written only once, but a write blocks all other connections. */
  readonly journalMode?: "wal" | "delete";
  /** Page size of a new file. Defaults to the standard size. */
  readonly newPageBytes?: number;
  /** A commit runs a checkpoint once the WAL has this many pages. 0 disables automatic checkpoints. */
  readonly walAutocheckpointPages: number;
  /** Size to which the WAL is truncated after it has grown. */
  readonly journalSizeLimitBytes: number;
  readonly cacheSizeKib: number;
  readonly busyTimeoutMs: number;
  /** Whether this connection will be the last to close. SQLite runs a checkpoint when the last connection closes. */
  readonly closesLast?: boolean;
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

export function openConnection(options: DatabaseOptions): BetterSqlite3.Database {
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
    if (errorCode(error).startsWith("SQLITE_BUSY")) {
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
  if (options.newPageBytes !== undefined) connection.pragma(`page_size = ${options.newPageBytes}`);
  // A change of the journal mode is a transaction, which would sync the whole file.
  if (options.synchronous === "OFF") set("synchronous", "OFF", synchronousCode.OFF);
  set("journal_mode", options.journalMode ?? "wal");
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
  const isStandard = connection.pragma("page_size", { simple: true }) === standardPageBytes;
  invariant(isStandard || options.schema.allowsAnyPageSize === true, "page_size must be 4096", { path: options.path });
}

function setReaderPragmas(connection: BetterSqlite3.Database, options: DatabaseOptions): void {
  assertPragma(connection, "busy_timeout", options.busyTimeoutMs);
  assertPragma(connection, "query_only", "ON", 1);
  assertPragma(connection, "cache_size", -options.cacheSizeKib);
  assertPragma(connection, "mmap_size", 0);
  assertPragma(connection, "temp_store", "MEMORY", 2);
  assertPragma(connection, "trusted_schema", "OFF", 0);
}

/** Sets a pragma and reads it back, because SQLite silently ignores unknown pragmas and values. */
export function assertPragma(
  connection: BetterSqlite3.Database,
  name: string,
  value: string | number,
  expected: string | number = value,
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
