/**
 * Changes the page size of an open database in place. SQLite can do that only with VACUUM, and only outside WAL mode. VACUUM is a
 * transaction with a rollback journal, so a crash leaves either the old or the new file. The file keeps its inode, and a connection in
 * exclusive locking mode keeps its lock throughout.
 */
import { existsSync, statfsSync } from "node:fs";
import type BetterSqlite3 from "better-sqlite3";
import { freeBytesIn } from "../../base/files/free-space.js";
import { invariant } from "../../base/invariant.js";
import { asFailure, isDiskFull } from "./storage-errors.js";

/** The page size of state files. */
export const standardPageBytes = 4096;

/** The conversion needs space for a checkpoint, the journal and the new pages. Each of the three is about the size of the database. */
const spaceFactor = 4;

/**
 * Rewrites the database with pages of `pageBytes`. If the disk lacks the space, the page size stays as it is. The connection must be the
 * only one, and must be in WAL mode and outside a transaction. It is in WAL mode again on return, but with a new WAL file. Throws the
 * driver's errors.
 */
export function rewritePages(connection: BetterSqlite3.Database, path: string, pageBytes: number): void {
  const read = (name: string): unknown => connection.pragma(name, { simple: true });
  const databaseBytes = Number(read("page_count")) * Number(read("page_size"));
  if (!existsSync(path) || freeBytesIn(statfsSync(path)) < spaceFactor * databaseBytes) return;
  const synchronous = Number(read("synchronous"));
  // With a rollback journal, only EXTRA is safe against power loss. It also syncs the deletion of the journal.
  if (synchronous !== 0) connection.pragma("synchronous = EXTRA");
  try {
    connection.exec(`PRAGMA journal_mode = DELETE; PRAGMA page_size = ${pageBytes}; VACUUM`);
  } catch (error) {
    // Another process has used up the space. SQLite has rolled the transaction back.
    if (!isDiskFull(asFailure(error, path))) throw error;
  }
  // `exec` runs the statement to its end, so that a failed commit is reported.
  connection.exec("PRAGMA journal_mode = WAL");
  invariant(read("journal_mode") === "wal", "a database must return to WAL mode", { path });
  connection.pragma(`synchronous = ${synchronous}`);
}
