/** Copies a database like `VACUUM INTO`, which cannot be slowed down because it never returns to its caller before it is done. */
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

/** The copy is only appended to. With a small cache, its pages reach the file as they fill up. */
const cacheSizeKib = 2048;

/**
 * Copies the schema, the header fields and all rows to the empty file at `path`, as of one commit. The caller must sync the copy, or delete
 * it after a failure. The connection must not be in a transaction.
 */
export function copyRows(connection: BetterSqlite3.Database, path: string, throttle: Throttle): void {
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
      throttle.pause(flush);
      return 1;
    });
    connection.prepare("ATTACH ? AS copy").run(path);
    try {
      fillCopy(connection);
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

function fillCopy(connection: BetterSqlite3.Database): void {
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
    if (type === "table") connection.exec(`INSERT INTO copy.${table} SELECT * FROM main.${table} WHERE throttle()`);
  }
  connection.exec("COMMIT");
}
