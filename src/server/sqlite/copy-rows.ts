/** Copies a database like `VACUUM INTO`, which can neither be slowed down nor convert rows. */
import { closeSync, fstatSync, openSync } from "node:fs";
import type BetterSqlite3 from "better-sqlite3";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { syncData } from "../../base/files/disk-sync.js";
import { StorageFailure } from "./storage-errors.js";

/** Slows down long work on a worker thread. */
export interface Throttle {
  /**
   * Call often. Blocks the thread from time to time, by calling `flush` if there is one. `flush` returns the bytes written since its last
   * call. Throws to abort the work.
   */
  pause(flush?: () => number): void;
  /** True while the work has to run at full speed. */
  readonly isSuspended: boolean;
}

/** Changes some columns in some rows of one table. */
export interface RowConversion {
  readonly table: string;
  /** SQL that selects the rows. */
  readonly where: string;
  /** All columns of the table, in order. The last ones are replaced. */
  readonly kept: readonly string[];
  readonly replaced: readonly string[];
  /** Receives all columns of a row, with integers as `bigint`, and returns the replaced ones. */
  convert(row: readonly unknown[]): readonly unknown[];
}

/** The copy is only appended to. With a small cache, its pages reach the file as they fill up. */
const cacheSizeKib = 2048;

/**
 * Copies the schema, the header fields and all rows to the empty file at `path`, as of one commit. The caller must sync the copy, or delete
 * it after a failure. The connection must not be in a transaction.
 */
export function copyRows(
  connection: BetterSqlite3.Database,
  path: string,
  throttle?: Throttle,
  conversion?: RowConversion,
): void {
  const descriptor = openSync(path, "r+");
  let flushedBytes = 0;
  const flush = (): number => {
    syncData(descriptor);
    const before = flushedBytes;
    flushedBytes = fstatSync(descriptor).size;
    return flushedBytes - before;
  };
  try {
    connection.function("throttle", { directOnly: true }, () => {
      throttle?.pause(flush);
      return 1;
    });
    connection.prepare("ATTACH ? AS copy").run(path);
    try {
      fillCopy(connection, throttle === undefined ? "" : "WHERE throttle()", conversion);
    } finally {
      if (connection.inTransaction) connection.exec("ROLLBACK");
      connection.exec("DETACH copy");
    }
  } catch (error) {
    // The same constraints hold in the original, so only damage can violate them.
    if (!errorCode(error).startsWith("SQLITE_CONSTRAINT")) throw error;
    const problem = `a row is damaged (${errorMessage(error)}); replace this member`;
    throw new StorageFailure("corrupt", `${connection.name}: ${problem}`, { cause: error });
  } finally {
    closeSync(descriptor);
  }
}

interface SchemaRow {
  readonly type: string;
  readonly name: string;
  readonly sql: string;
}

function fillCopy(connection: BetterSqlite3.Database, pacing: string, conversion: RowConversion | undefined): void {
  const copyPragma = (name: string): unknown =>
    connection.pragma(`copy.${name} = ${Number(connection.pragma(`main.${name}`, { simple: true }))}`);
  copyPragma("page_size");
  connection.exec(`
    PRAGMA copy.journal_mode = MEMORY; PRAGMA copy.synchronous = OFF; PRAGMA copy.cache_size = -${cacheSizeKib};
    BEGIN`);
  // The first read begins the read transaction.
  const schema = connection
    .prepare<[], SchemaRow>(
      "SELECT type, name, sql FROM main.sqlite_schema WHERE name NOT GLOB 'sqlite_*' ORDER BY rowid",
    )
    .all();
  copyPragma("application_id");
  copyPragma("user_version");
  // Indexes are created before the rows are copied. Building one afterwards would sort it in memory, without a pause.
  for (const { sql } of schema) connection.exec(sql.replace(/^CREATE (UNIQUE )?\w+ /, "$&copy."));
  for (const { type, name } of schema) {
    const table = `"${name.replaceAll('"', '""')}"`;
    const columns = name === conversion?.table ? convertedColumns(connection, conversion) : "*";
    if (type === "table") connection.exec(`INSERT INTO copy.${table} SELECT ${columns} FROM main.${table} ${pacing}`);
  }
  connection.exec("COMMIT");
}

/** An SQL function returns one value, so the first call for a row converts it, and the others use that result. */
function convertedColumns(connection: BetterSqlite3.Database, conversion: RowConversion): string {
  const { where, kept, replaced } = conversion;
  let last: { readonly rowid: unknown; readonly values: readonly unknown[] } | undefined;
  const options = { directOnly: true, varargs: true, safeIntegers: true };
  connection.function("converted", options, (at: unknown, rowid: unknown, ...row: unknown[]) => {
    if (last === undefined || last.rowid !== rowid) last = { rowid, values: conversion.convert(row) };
    return last.values[Number(at)];
  });
  const all = [...kept, ...replaced].join();
  return [...kept, ...replaced.map((name, at) => `iif(${where}, converted(${at}, rowid, ${all}), ${name})`)].join();
}
