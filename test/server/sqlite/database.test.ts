/** Tests of the SQLite database wrapper: pragmas, fail-stop behaviour and error classification. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { compareVersions } from "../../../src/base/versions.js";
import { Database, type DatabaseOptions } from "../../../src/server/sqlite/database.js";
import { assertCollectable, assertLoadable } from "../../../src/server/sqlite/driver.js";
import { asFailure, type FailureReason, StorageFailure } from "../../../src/server/sqlite/storage-errors.js";

let dir: string;
let open: Database[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-database-"));
  open = [];
});
afterEach(() => {
  for (const database of open) database.close();
  rmSync(dir, { recursive: true });
});

function openDatabase(more: Partial<DatabaseOptions> = {}): Database {
  const database = new Database({
    path: join(dir, "test.db"),
    synchronous: "FULL",
    lockingMode: "normal",
    walAutocheckpointPages: 1000,
    journalSizeLimitBytes: 64 * 1024 * 1024,
    cacheSizeKib: 8 * 1024,
    busyTimeoutMs: 0,
    schema: { create: "CREATE TABLE t(n INTEGER NOT NULL) STRICT", oldest: 1, steps: [] },
    ...more,
  });
  open.push(database);
  return database;
}

function count(database: Database): number {
  return database.read(() => database.statement<[], { n: number }>("SELECT count(*) AS n FROM t").get()?.n ?? -1);
}

function insert(database: Database, n: number | string): void {
  database.write(() => database.statement<[number | string], unknown>("INSERT INTO t VALUES (?)").run(n));
}

describe("pragmas", () => {
  it.each([
    ["FULL", 2],
    ["NORMAL", 1],
    ["OFF", 0],
  ] as const)("synchronous = %s reads back as %i", (synchronous, code) => {
    expect(openDatabase({ synchronous }).pragma("synchronous")).toBe(code);
  });

  it.each([
    ["FULL", 1],
    ["NORMAL", 1],
    ["OFF", 0],
  ] as const)("synchronous = %s sets fullfsync, for macOS, to %i", (synchronous, full) => {
    const database = openDatabase({ synchronous });
    expect(["fullfsync", "checkpoint_fullfsync"].map((name) => database.pragma(name))).toEqual([full, full]);
  });

  it("are set from the database options", () => {
    const database = openDatabase({ walAutocheckpointPages: 16_000, cacheSizeKib: 1024, busyTimeoutMs: 5000 });
    const values = [
      "wal_autocheckpoint",
      "cache_size",
      "busy_timeout",
      "journal_size_limit",
      "page_size",
      "temp_store",
    ];
    expect(values.map((name) => database.pragma(name))).toEqual([16_000, -1024, 5000, 67_108_864, 4096, 2]);
    expect(["trusted_schema", "foreign_keys", "auto_vacuum"].map((name) => database.pragma(name))).toEqual([0, 0, 0]);
  });

  it("enable WAL mode", () => {
    insert(openDatabase(), 1);
    expect(statSync(join(dir, "test.db-wal")).size).toBeGreaterThan(0);
  });
});

describe("a write transaction", () => {
  it("commits the changes of its callback", () => {
    const database = openDatabase();
    insert(database, 1);
    expect(count(database)).toBe(1);
  });

  it("uses synchronous = FULL in writeDurably and then restores the previous setting", () => {
    const database = openDatabase({ synchronous: "NORMAL" });
    const during = database.writeDurably(() => database.pragma("synchronous"));
    expect([during, database.pragma("synchronous")]).toEqual([2, 1]);
  });

  it("that fails disables the database: no rollback, no retry, no checkpoint", () => {
    const database = openDatabase();
    insert(database, 1);
    expect(() => insert(database, "not a number")).toThrow(StorageFailure);
    expect(() => insert(database, 2)).toThrow("used after a failure");
    expect(() => count(database)).toThrow("used after a failure");
    database.close();
    expect(statSync(join(dir, "test.db-wal")).size).toBeGreaterThan(0);
  });

  it("rethrows errors that are not storage errors", () => {
    const database = openDatabase();
    const error = new Error("ours");
    expect(() =>
      database.write(() => {
        throw error;
      }),
    ).toThrow(error);
  });

  it("leaves no changes behind if it fails", () => {
    const database = openDatabase();
    expect(() =>
      database.write(() => {
        database.statement("INSERT INTO t VALUES (1)").run();
        throw new Error("in the middle");
      }),
    ).toThrow("in the middle");
    expect(count(openDatabase())).toBe(0);
  });
});

describe("checkpoints", () => {
  it("clear the pending WAL frames", () => {
    const database = openDatabase();
    database.checkpoint("TRUNCATE");
    expect(database.pendingWalFrames()).toBe(0);
    insert(database, 1);
    expect(database.pendingWalFrames()).toBeGreaterThan(0);
    database.checkpoint("PASSIVE");
    expect(database.pendingWalFrames()).toBe(0);
  });
});

describe("opening", () => {
  it("refuses a database that another application created", () => {
    const other = new BetterSqlite3(join(dir, "test.db"));
    other.exec("CREATE TABLE theirs(n)");
    other.close();
    expect(() => openDatabase()).toThrow(expect.objectContaining({ reason: "foreign" }));
  });

  it("refuses a file that is not a database, and a path that is not a file", () => {
    writeFileSync(join(dir, "test.db"), "x".repeat(5000));
    expect(() => openDatabase()).toThrow(expect.objectContaining({ reason: "corrupt" }));
    expect(() => openDatabase({ path: dir })).toThrow(StorageFailure);
    expect(() => openDatabase({ path: join(dir, "missing", "test.db") })).toThrow(
      expect.objectContaining({ name: "StorageFailure", reason: "io" }),
    );
  });
});

function sqlite(code: string): Error {
  return new BetterSqlite3.SqliteError("it broke", code);
}

describe("failures", () => {
  it.each<[string, FailureReason]>([
    ["SQLITE_IOERR", "io"],
    ["SQLITE_IOERR_FSYNC", "io"],
    ["SQLITE_CANTOPEN", "io"],
    ["SQLITE_FULL", "full"],
    ["SQLITE_CORRUPT", "corrupt"],
    ["SQLITE_CORRUPT_VTAB", "corrupt"],
    ["SQLITE_NOTADB", "corrupt"],
    ["SQLITE_CONSTRAINT_DATATYPE", "corrupt"],
    ["SQLITE_CONSTRAINT_PRIMARYKEY", "other"],
    ["ENOSPC", "full"],
    ["EIO", "io"],
  ])("%s is classified as %s, with exit code 70", (code, reason) => {
    const error = code.startsWith("SQLITE") ? sqlite(code) : Object.assign(new Error("it broke"), { code });
    const failure = asFailure(error, "a.db");
    expect(failure).toBeInstanceOf(StorageFailure);
    expect(failure).toMatchObject({ reason, exitCode: 70, cause: error });
    const adviceByReason: Partial<Record<FailureReason, string>> = {
      corrupt: "; replace this member",
      full: "; free up space on this disk, then restart the member",
    };
    const advice = adviceByReason[reason] ?? "";
    expect(failure).toHaveProperty("message", `a.db: it broke (${code})${advice}`);
  });

  it("of other kinds are returned unchanged", () => {
    const own = new TypeError("ours");
    expect(asFailure(own, "a.db")).toBe(own);
    const known = new StorageFailure("io", "known");
    expect(asFailure(known, "a.db")).toBe(known);
  });
});

describe("the driver", () => {
  it("is rejected with an explanation on runtimes where loading it would crash the process", () => {
    expect(() => assertLoadable("13.2.0", 9)).toThrow(/better-sqlite3 13\.2\.0 needs Node-API 10, but this Node has 9/);
    expect(() => assertLoadable("13.2.0", 10)).not.toThrow();
    expect(() => assertLoadable("12.11.1", 9)).not.toThrow();
    expect(() => assertLoadable("12.11.1", 10, "Deno")).toThrow(/Deno cannot load .* install better-sqlite3@13$/);
    expect(() => assertLoadable("13.2.0", 10, "Bun")).not.toThrow();
  });

  it("is rejected if it removes cleanup hooks, on the Node versions that abort when it does", () => {
    const hooked = Buffer.from("\0_ZN4node28RemoveEnvironmentCleanupHookEPN2v87IsolateE\0");
    const plain = Buffer.from("\0_ZN4node25AddEnvironmentCleanupHookEPN2v87IsolateE\0");
    for (const node of ["24.0.0", "24.19.0", "24.21.0", "26.3.1"]) {
      expect(() => assertCollectable("12.11.1", node, () => hooked)).toThrow(`abort the process on Node ${node}`);
      expect(() => assertCollectable("12.11.1", node, () => plain)).not.toThrow();
    }
    for (const node of ["20.19.0", "22.14.0", "24.22.0", "25.0.0", "26.4.0"])
      expect(() => assertCollectable("12.11.1", node, () => hooked)).not.toThrow();
  });

  it("has its version compared numerically", () => {
    expect(compareVersions("3.51.3", "3.51.3")).toBe(0);
    expect(compareVersions("3.51.2", "3.51.3")).toBeLessThan(0);
    expect(compareVersions("3.100.0", "3.51.3")).toBeGreaterThan(0);
    expect(compareVersions("3.52", "3.51.3")).toBeGreaterThan(0);
  });
});

it("spares a reader any write to the -shm file, which would block on a frozen file system", () => {
  const writer = openDatabase();
  const reader = openDatabase({ access: "readOnly" });
  for (let rows = 1; rows <= 6; rows++) {
    insert(writer, rows);
    if (rows % 2 === 0) writer.checkpoint(rows === 4 ? "TRUNCATE" : "PASSIVE");
    const before = readFileSync(`${writer.path}-shm`);
    expect(count(reader)).toBe(rows);
    expect(readFileSync(`${writer.path}-shm`).equals(before)).toBe(true);
  }
});
