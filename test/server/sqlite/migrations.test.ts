/** Tests of schema migrations: a new file and a migrated file have the same tables, a migration is atomic, and a newer file is refused. */
import { copyFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { hashKvAt, snapshotStatus } from "../../../src/server/offline/snapshot-status.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { logSchema } from "../../../src/server/raft-log/schema.js";
import { Database } from "../../../src/server/sqlite/database.js";
import { downgradeFile, upgradeFile } from "../../../src/server/sqlite/migrate-file.js";
import { latestSchemaVersion, type MigrationConnection, type Schema } from "../../../src/server/sqlite/migrations.js";
import { receiveStateFile } from "../../../src/server/state/file/inspect-state-file.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import { stateSchema } from "../../../src/server/state/schema.js";
import { inspectStateFile, StateFixture, stageKeys } from "../state/state-fixture.js";

/** Data written by the first litecd: both files at schema version 1, keys `greeting` and `leased`, compacted at revision 3. */
const firstMember = new URL("first-member/", import.meta.url);

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-schema-"));
  for (const name of readdirSync(firstMember)) {
    writeFileSync(join(dir, name.slice(0, -".gz".length)), gunzipSync(readFileSync(new URL(name, firstMember))));
  }
});
afterEach(() => rmSync(dir, { recursive: true }));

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
  it("has the same tables whether it is new or migrated from the first version", () => {
    const [old, fresh] = [join(dir, name), join(dir, "new.db")];
    expect(versionIn(old)).toBe(1);
    upgradeFile(old, schema);
    open(fresh, schema).close();
    expect(versionIn(old)).toBe(latestSchemaVersion(schema));
    expect(versionIn(fresh)).toBe(latestSchemaVersion(schema));
    expect(describeTables(old)).toEqual(describeTables(fresh));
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
  const two: Schema = { create: "", steps: [{ forward: (database) => database.exec("CREATE TABLE second(n)") }] };

  it("that fails midway leaves the old version, which can be opened again", () => {
    const path = join(dir, "state-1.db");
    const broken: Schema = { ...two, steps: [...two.steps, { forward: (database) => database.exec("nonsense") }] };
    expect(() => open(path, broken)).toThrow("nonsense");
    expect(versionIn(path)).toBe(1);
    expect(() => inFile(path, (database) => database.prepare("SELECT * FROM second"))).toThrow("no such table");
    open(path, two).close();
    expect(versionIn(path)).toBe(2);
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
    open(path, { create: "", steps }).close();
    copyAsCrashed();
    expect(crashCopies.map(versionIn)).toEqual([1, 1, 1, steps.length + 1]);
  });
});

/** Returns the number of keys, the sum of their lease IDs, and whether the staging table exists. */
function keysIn(database: BetterSqlite3.Database): unknown {
  const tables = "SELECT count(*) FROM sqlite_schema WHERE name = 'young'";
  return database.prepare(`SELECT count(*), sum(lease), (${tables}) FROM cur`).raw().get();
}

describe("keys in the staging table", () => {
  it("are moved to the main table by a downgrade, and are intact after upgrading again", () => {
    const fixture = new StateFixture();
    const path = join(fixture.dir, "state-1.db");
    fixture.ok({ $case: "clusterVersionSet", value: { version: "3.7.0" } });
    fixture.grant(5n);
    for (let n = 0; n < 20; n += 1) fixture.put(`k${(n * 7) % 20}`, `${n}`, { lease: n % 2 === 0 ? 5n : 0n });
    const before = [fixture.list("k", "l"), fixture.reader.leaseKeys(5n), fixture.reader.hashAll()];
    fixture.state.close();
    stageKeys(path, "id % 3 = 0");
    expect(fixture.rows("SELECT count(*) FROM young")).toEqual([[7]]);
    downgradeFile("3.7", path, stateSchema);
    expect(versionIn(path)).toBe(3);
    expect(inFile(path, keysIn)).toEqual([20, 50, 0]);
    fixture.reopen();
    expect([fixture.list("k", "l"), fixture.reader.leaseKeys(5n), fixture.reader.hashAll()]).toEqual(before);
    fixture.close();
  });
});

describe("the data of the first litecd version", () => {
  it("can be opened, with its log and state intact", () => {
    const log = openLogStore({ dir });
    const { stateFile, identity, entries, initialMembers } = log.initial;
    expect([entries.length, initialMembers]).toEqual([10, []]);
    const state = openState({
      dir,
      file: stateFile,
      clusterId: identity.clusterId,
      bootstrap: stateBootstrapFromLog(log.initial),
    });
    expect([state.reader.revision(), state.reader.compactRevision(), state.reader.leases().length]).toEqual([6, 3, 1]);
    state.close();
    log.close();
  });

  it("has a log whose commands replay to the same state", () => {
    const log = openLogStore({ dir });
    const { identity, entries } = log.initial;
    const known = openState({ dir, file: "state-1.db", clusterId: identity.clusterId });
    const again = openState({ dir, file: "state-2.db", clusterId: identity.clusterId, bootstrap: { kind: "join" } });
    again.apply(entries);
    expect(again.reader.hashKv(0)).toEqual(known.reader.hashKv(0));
    for (const opened of [known, again, log]) opened.close();
  });

  it("is inspected and hashed without being modified", async () => {
    const path = join(dir, "state-1.db");
    const [before, names] = [readFileSync(path), readdirSync(dir)];
    expect(await snapshotStatus(path)).toMatchObject({ revision: 6, keys: 2 });
    expect(await hashKvAt(path, 0)).toMatchObject({ compactRevision: 3, hashRevision: 6 });
    expect(readFileSync(path).equals(before)).toBe(true);
    expect(readdirSync(dir)).toEqual(names);
  });

  it("is migrated when it is received as a snapshot, and refused if it is damaged or newer", () => {
    const path = join(dir, "state-1.db");
    expect(() => inspectStateFile(path)).toThrow(
      `has schema version 1 and has not been upgraded to ${latestSchemaVersion(stateSchema)} yet`,
    );
    const damaged = readFileSync(path);
    damaged.fill(0xff, 4096 * 2, 4096 * 2 + 100);
    expect(receiveStateFile(path)).toMatchObject({ kind: "intact", facts: { revision: 6 } });
    expect(versionIn(path)).toBe(latestSchemaVersion(stateSchema));
    inFile(path, (database) => database.pragma("user_version = 99"));
    expect(receiveStateFile(path)).toMatchObject({
      kind: "refused",
      why: expect.stringContaining("schema version 99"),
    });
    writeFileSync(path, damaged);
    expect(receiveStateFile(path)).toEqual({ kind: "refused", why: "it is damaged or not a state file" });
  });
});
