/** Schema migrations: creates the schema in a new file, upgrades an older file, and downgrades a file for an older litecd. */
import type BetterSqlite3 from "better-sqlite3";
import { compareVersions } from "../../base/versions.js";
import type { Access } from "./driver.js";
import { StorageRefused } from "./storage-errors.js";

/** The SQLite connection that a migration step receives. A transaction is already open. */
export type MigrationConnection = Pick<BetterSqlite3.Database, "name" | "exec" | "prepare" | "unsafeMode">;

/** Migrates a file from one version to the next. The first entry of {@link Schema.steps} starts from {@link Schema.oldest}. */
export interface SchemaStep {
  readonly forward: (database: MigrationConnection) => void;
  /** Reverts this step. Undefined if no downgrade can reach a release with the previous schema version. */
  readonly downMigration?: DownMigration | undefined;
}

export interface DownMigration {
  /** The latest `memberVersion` (x.y) that lacks this step. That version cannot read the schema that the step produces. */
  readonly lastWithout: string;
  readonly back: (database: MigrationConnection) => void;
}

/** The schema of one kind of file. Its version is stored in the file's `user_version`. */
export interface Schema {
  /** SQL that creates the latest schema in an empty file. */
  readonly create: string;
  /** The first version that a release has used. */
  readonly oldest: number;
  readonly steps: readonly SchemaStep[];
  /** Whether a file may have another page size than the standard one. */
  readonly allowsAnyPageSize?: boolean;
}

/** ASCII "lite". Distinguishes litecd's files from other SQLite databases. */
export const applicationId = 0x6c697465;

/** Returns the latest schema version, which is the one that this litecd uses. */
export function latestSchemaVersion({ oldest, steps }: Schema): number {
  return oldest + steps.length;
}

export interface SchemaTarget {
  readonly path: string;
  /**
   * Defaults to `readWrite`. A read-only connection never creates the file or the schema. It never runs a checkpoint either, even if it is
   * the last connection to close.
   */
  readonly access?: Access;
  /** The file's schema. A read-write connection creates this schema in a new file, or migrates an older file to this schema. */
  readonly schema: Schema;
  /**
   * How a read-only connection handles a file with an older schema. Defaults to `refused`. Pass `read` only if the connection reads just
   * those tables that are the same in all schema versions.
   */
  readonly older?: "refused" | "read";
}

/**
 * Creates the latest schema in an empty file, or applies all pending migrations to an older file in one transaction. Throws StorageRefused
 * with one of these reasons:
 *
 * - `unsupportedVersion`: the file has a newer schema, or one from before the first release.
 * - `foreign`: the file belongs to another application.
 * - `olderVersion`: the file has an older schema, and the connection is read-only.
 */
export function migrateUp(connection: BetterSqlite3.Database, { path, schema, access, older }: SchemaTarget): void {
  const [found, known] = [storedVersion(connection), latestSchemaVersion(schema)];
  if (found === 0 && access !== "readOnly" && isEmpty(connection)) {
    connection.exec(`BEGIN IMMEDIATE; ${schema.create}; ${setVersionSql(known)}; COMMIT`);
    return;
  }
  if (connection.pragma("application_id", { simple: true }) !== applicationId || found < 1) {
    throw new StorageRefused("foreign", `${path} is not a litecd database`);
  }
  if (found < schema.oldest)
    throw new StorageRefused(
      "unsupportedVersion",
      `${path} has schema version ${found}, which no release has used: open it with litecd 1.1 first`,
    );
  if (found === known) return;
  if (found > known) throw new StorageRefused("unsupportedVersion", tooNewMessage(path, found, known));
  if (access === "readOnly") {
    if (older === "read") return;
    throw new StorageRefused(
      "olderVersion",
      `${path} has schema version ${found} and has not been upgraded to ${known} yet`,
    );
  }
  migrate(connection, known, () => {
    for (const step of schema.steps.slice(found - schema.oldest)) step.forward(connection);
  });
}

/**
 * Returns the schema version that litecd `release` (x.y) uses. If the down migrations cannot go back that far, returns the oldest schema
 * version that they can reach.
 */
export function schemaVersionFor(schema: Schema, release: string): number {
  const lastRetainedStep = schema.steps.findLastIndex(({ downMigration }) => {
    return downMigration === undefined || compareVersions(downMigration.lastWithout, release) < 0;
  });
  return schema.oldest + lastRetainedStep + 1;
}

/**
 * Downgrades an up-to-date file, in one transaction, so that litecd `release` (x.y) can read it. A running member supports only the latest
 * schema. Its own files are therefore downgraded at shutdown, and copies are downgraded when they are exported.
 */
export function migrateDown(connection: BetterSqlite3.Database, schema: Schema, release: string): void {
  const version = schemaVersionFor(schema, release);
  if (version === latestSchemaVersion(schema)) return;
  migrate(connection, version, () => {
    for (const { downMigration } of schema.steps.slice(version - schema.oldest).toReversed())
      downMigration?.back(connection);
  });
}

function tooNewMessage(path: string, found: number, known: number): string {
  return (
    `${path} has schema version ${found}, but this litecd supports only versions up to ${known}: ` +
    "upgrade litecd, or prepare a downgrade with the newer version (litectl downgrade enable)"
  );
}

/** Returns the file's schema version. Up to state schema 5, 1000 was added while the key index lagged. */
export function storedVersion(connection: BetterSqlite3.Database): number {
  const version = Number(connection.pragma("user_version", { simple: true }));
  return version === 1005 ? 5 : version;
}

function isEmpty(connection: BetterSqlite3.Database): boolean {
  return connection.prepare("SELECT count(*) FROM sqlite_schema").pluck().get() === 0;
}

/**
 * Runs `work` and sets the schema version in one transaction. There is no explicit rollback, because the caller closes the connection after
 * a failure.
 */
function migrate(connection: BetterSqlite3.Database, version: number, work: () => void): void {
  connection.exec("BEGIN IMMEDIATE");
  work();
  connection.exec(`${setVersionSql(version)}; COMMIT`);
}

/** Returns SQL that sets the file's application ID and schema version. */
function setVersionSql(version: number): string {
  return `PRAGMA application_id = ${applicationId}; PRAGMA user_version = ${version}`;
}
