/** Upgrades or downgrades the schema of a file that no process has open. */
import { Database } from "./database.js";
import { latestSchemaVersion, type Schema, schemaVersionFor } from "./migrations.js";

/** Upgrades a file to the latest schema. The change is durable on return. Throws the same errors as the `Database` constructor. */
export function upgradeFile(path: string, schema: Schema): void {
  open(path, schema).close();
}

/** Downgrades a file so that litecd version `release` (x.y) can read it. The change is durable on return. */
export function downgradeFile(release: string, path: string, schema: Schema): void {
  if (schemaVersionFor(schema, release) === latestSchemaVersion(schema)) return;
  const database = open(path, schema);
  try {
    database.downgradeTo(release);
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
