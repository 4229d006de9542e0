/** Files that no process has open: those of an older litecd brought up to date, and ours left to an older one. */
import { Database } from "./database.js";
import { type Schema, versionFor, versionOf } from "./migrations.js";

/** Durable when it returns. Throws what opening a database throws. */
export function bringFileUpToDate(path: string, schema: Schema): void {
  open(path, schema).close();
}

/** Gives a file the tables that members of a minor version (x.y) read. Durable when it returns. */
export function leaveFileTo(release: string, path: string, schema: Schema): void {
  if (versionFor(schema, release) === versionOf(schema)) return;
  const database = open(path, schema);
  try {
    database.leaveTo(release);
  } finally {
    database.close();
  }
}

function open(path: string, schema: Schema): Database {
  return new Database({
    path,
    synchronous: "FULL",
    lockingMode: "normal",
    walAutocheckpointPages: 1000,
    journalSizeLimitBytes: 0,
    cacheSizeKib: 16 * 1024,
    busyTimeoutMs: 0,
    schema,
  });
}
