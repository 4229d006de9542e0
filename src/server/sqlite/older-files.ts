/** Upgrades or downgrades the schema of a file that no process has open. */
import { Database } from "./database.js";
import { type Schema, versionFor, versionOf } from "./migrations.js";

/** Durable on return. Throws the same errors as opening a database. */
export function bringFileUpToDate(path: string, schema: Schema): void {
  open(path, schema).close();
}

/** Downgrades a file to the schema that minor version `release` (x.y) reads. Durable on return. */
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
