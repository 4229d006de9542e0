/** Tests of schema migrations: a new file and a migrated file have the same tables, a migration is atomic, and a newer file is refused. */
import { copyFileSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { hashKvAt, snapshotStatus } from "../../../src/server/offline/snapshot-status.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { logSchema } from "../../../src/server/raft-log/schema.js";
import { Database } from "../../../src/server/sqlite/database.js";
import { upgradeFile } from "../../../src/server/sqlite/migrate-file.js";
import { latestSchemaVersion, type MigrationConnection, type Schema } from "../../../src/server/sqlite/migrations.js";
import { receiveStateFile } from "../../../src/server/state/file/inspect-state-file.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import { stateSchema } from "../../../src/server/state/schema.js";
import { Archive } from "../../cluster/released/archives.js";
import { inspectStateFile } from "../state/state-fixture.js";

/** The data of the first release: both files have schema version 3. */
let archive: Archive;
let dir: string;
beforeEach(() => {
  archive = Archive.unpack("2caef0a", "1-SIGTERM");
  dir = archive.path("m1/member");
});
afterEach(() => archive[Symbol.dispose]());

function open(path: string, schema: Schema): Database {
  const [synchronous, lockingMode] = ["FULL", "normal"] as const;
  const limits = { walAutocheckpointPages: 0, journalSizeLimitBytes: 0, cacheSizeKib: 1024, busyTimeoutMs: 0 };
  return new Database({ path, synchronous, lockingMode, ...limits, schema });
}

function versionIn(path: string): unknown {
  return inFile(path, (database) => database.pragma("user_version", { simple: true }));
}

function inFile<T>(path: string, work: (database: BetterSqlite3.Database) => T): T {
  const database = new BetterSqlite3(path);
  try {
    return work(database);
  } finally {
    database.close();
  }
}

/** Returns the tables with their columns, kinds and indexes, ignoring the CREATE TABLE text and the column order. */
function describeTables(path: string): unknown {
  return inFile(path, (database) => {
    const rows = (sql: string): unknown[] => database.prepare(sql).all();
    const columns = `SELECT t.name AS "table", c.name, c.type, c."notnull", c.pk FROM pragma_table_list t, pragma_table_xinfo(t.name) c
      WHERE t.schema = 'main' AND t.name NOT LIKE 'sqlite_%' ORDER BY t.name, c.name`;
    const kinds = "SELECT name, type, wr, strict FROM pragma_table_list WHERE schema = 'main' ORDER BY name";
    return [rows(kinds), rows(columns), rows("SELECT name, sql FROM sqlite_schema WHERE type = 'index' ORDER BY name")];
  });
}

describe.each([
  ["raft.db", logSchema],
  ["state-1.db", stateSchema],
])("%s", (name, schema) => {
  it("has the same tables whether it is new or migrated from the first release", () => {
    const [old, fresh] = [join(dir, name), join(dir, "new.db")];
    expect(versionIn(old)).toBe(3);
    upgradeFile(old, schema);
    open(fresh, schema).close();
    expect(versionIn(old)).toBe(latestSchemaVersion(schema));
    expect(versionIn(fresh)).toBe(latestSchemaVersion(schema));
    expect(describeTables(old)).toEqual(describeTables(fresh));
  });

  it("is refused if it is older than any release", () => {
    inFile(join(dir, name), (database) => database.pragma("user_version = 2"));
    expect(() => open(join(dir, name), schema)).toThrow("schema version 2, which no release has used");
  });

  it("is refused if it is newer, with both versions and advice in the error", () => {
    const path = join(dir, name);
    const known = latestSchemaVersion(schema);
    inFile(path, (database) => database.pragma(`user_version = ${known + 3}`));
    const before = readFileSync(path);
    const expectedMessage =
      `${path} has schema version ${known + 3}, but this litecd supports only versions up to ${known}: ` +
      "upgrade litecd, or prepare a downgrade with the newer version (litectl downgrade enable)";
    expect(() => open(path, schema)).toThrow(
      expect.objectContaining({ name: "StorageRefused", reason: "unsupportedVersion", message: expectedMessage }),
    );
    expect(readFileSync(path).equals(before)).toBe(true);
  });
});

describe("a migration", () => {
  const two: Schema = {
    create: "",
    oldest: 3,
    steps: [{ forward: (database) => database.exec("CREATE TABLE second(n)") }],
  };

  it("that fails midway leaves the old version, which can be opened again", () => {
    const path = join(dir, "state-1.db");
    const broken: Schema = { ...two, steps: [...two.steps, { forward: (database) => database.exec("nonsense") }] };
    expect(() => open(path, broken)).toThrow("nonsense");
    expect(versionIn(path)).toBe(3);
    expect(() => inFile(path, (database) => database.prepare("SELECT * FROM second"))).toThrow("no such table");
    open(path, two).close();
    expect(versionIn(path)).toBe(4);
  });

  it("that is interrupted by a power loss at any step leaves the old version", () => {
    const path = join(dir, "state-1.db");
    const crashCopies: string[] = [];
    /** Copies the files as a power loss at this point would leave them. */
    const copyAsCrashed = (): void => {
      const copy = join(dir, `cut-${crashCopies.length}.db`);
      for (const companion of ["", "-wal"])
        if (existsSync(path + companion)) copyFileSync(path + companion, copy + companion);
      crashCopies.push(copy);
    };
    const rows = "WITH RECURSIVE many(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM many WHERE n < 3000)";
    // Write more than the cache holds, so that pages are spilled before the commit.
    const fill = (database: MigrationConnection): unknown =>
      database.exec(`${rows} INSERT INTO second SELECT randomblob(1000) FROM many`);
    const steps = [
      { forward: copyAsCrashed },
      ...two.steps,
      { forward: copyAsCrashed },
      { forward: fill },
      { forward: copyAsCrashed },
    ];
    open(path, { create: "", oldest: 3, steps }).close();
    copyAsCrashed();
    expect(crashCopies.map(versionIn)).toEqual([3, 3, 3, steps.length + 3]);
  });
});

describe("the data of the first release", () => {
  it("has a log whose commands replay to the same state", () => {
    const log = openLogStore({ dir });
    const { identity, entries } = log.initial;
    const known = openState({ dir, file: "state-1.db", clusterId: identity.clusterId });
    const bootstrap = stateBootstrapFromLog(log.initial)!;
    const again = openState({ dir, file: "state-2.db", clusterId: identity.clusterId, bootstrap });
    again.apply(entries);
    expect(again.reader.hashKv(0)).toEqual(known.reader.hashKv(0));
    for (const opened of [known, again, log]) opened.close();
  });

  it("is inspected and hashed without being modified", async () => {
    const path = join(dir, "state-1.db");
    const [before, names] = [readFileSync(path), readdirSync(dir)];
    expect(await snapshotStatus(path)).toMatchObject({ revision: 16, keys: 21 });
    expect(await hashKvAt(path, 0)).toMatchObject({ compactRevision: 3, hashRevision: 16 });
    expect(readFileSync(path).equals(before)).toBe(true);
    expect(readdirSync(dir)).toEqual(names);
  });

  it("is migrated when it is received as a snapshot, and refused if it is damaged or newer", () => {
    const path = join(dir, "state-1.db");
    expect(() => inspectStateFile(path)).toThrow(
      `has schema version 3 and has not been upgraded to ${latestSchemaVersion(stateSchema)} yet`,
    );
    const damaged = readFileSync(path);
    damaged.fill(0xff, 4096 * 2, 4096 * 2 + 100);
    expect(receiveStateFile(path)).toMatchObject({ kind: "intact", facts: { revision: 16 } });
    expect(versionIn(path)).toBe(latestSchemaVersion(stateSchema));
    inFile(path, (database) => database.pragma("user_version = 99"));
    expect(receiveStateFile(path)).toMatchObject({
      kind: "refused",
      why: expect.stringContaining("schema version 99"),
    });
    writeFileSync(path, damaged);
    expect(receiveStateFile(path)).toEqual({
      kind: "refused",
      why: "it is inconsistent: its pages or indexes are corrupt",
    });
  });
});
