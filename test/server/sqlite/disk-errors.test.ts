/** How a database and the file functions handle I/O errors and a full disk. The errors are injected. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { createScratchDirectory, reserveFreeSpace } from "../../../src/server/sqlite/data-directory-files.js";
import { Database, type DatabaseOptions } from "../../../src/server/sqlite/database.js";
import { describeSystemError } from "../../../src/server/sqlite/system-errors.js";
import { systemError, throwing } from "../../support/files/system-error.js";

vi.mock("node:fs", { spy: true });

let dir: string;
const databases: Database[] = [];
const onFailure = vi.fn();

beforeEach(() => {
  dir = fs.mkdtempSync(join(tmpdir(), "litecd-disk-errors-"));
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.resetAllMocks();
  vi.unstubAllEnvs();
  for (const database of databases.splice(0)) database.abandon();
  fs.rmSync(dir, { recursive: true });
});

/** A database with a table that is only in the WAL so far. */
function open(options: Partial<DatabaseOptions> = {}): Database {
  const database = new Database({
    path: join(dir, "test.db"),
    synchronous: "NORMAL",
    lockingMode: "normal",
    walAutocheckpointPages: 0,
    journalSizeLimitBytes: 0,
    cacheSizeKib: 100,
    busyTimeoutMs: 0,
    schema: { create: "CREATE TABLE t(n INTEGER) STRICT", oldest: 1, steps: [] },
    onFailure,
    ...options,
  });
  databases.push(database);
  return database;
}

function failure(reason: string, text = ""): unknown {
  return expect.objectContaining({ name: "StorageFailure", reason, message: expect.stringContaining(text) });
}

function failNext(method: "prepare" | "pragma", code: string): void {
  const error = new BetterSqlite3.SqliteError("injected", code);
  vi.spyOn(BetterSqlite3.prototype, method).mockImplementationOnce(throwing(error));
}

describe("a WAL sync", () => {
  it("is skipped only with synchronous = OFF", () => {
    open({ path: join(dir, "unsafe.db"), synchronous: "OFF" }).syncWal();
    expect(fs.fdatasyncSync).not.toHaveBeenCalled();
    const database = open();
    database.syncWal();
    const synced = vi.mocked(fs.fdatasyncSync).mock.calls.map(([descriptor]) => fs.fstatSync(descriptor).ino);
    expect(synced).toEqual([fs.statSync(`${database.path}-wal`).ino]);
  });

  it("that fails is not retried, and prevents further writes and the checkpoint at close", () => {
    const database = open();
    vi.mocked(fs.fdatasyncSync).mockImplementationOnce(throwing(systemError("EIO")));
    expect(() => database.syncWal()).toThrow(failure("io", "test.db-wal"));
    expect(() => database.syncWal()).toThrow("used after a failure");
    expect(() => database.write(() => undefined)).toThrow("used after a failure");
    expect(onFailure.mock.calls).toEqual([[failure("io")]]);
    database.close();
    expect(fs.existsSync(`${database.path}-wal`)).toBe(true);
  });

  it("has its own descriptor in the background, so that it cannot take an error from a blocking one", async () => {
    const database = open();
    await new Promise((resolve) => database.syncWalAsync(resolve));
    database.syncWal();
    const descriptors = [fs.fdatasync, fs.fdatasyncSync].map((sync) => vi.mocked(sync).mock.lastCall?.[0] ?? -1);
    expect([...new Set(descriptors)].map((one) => fs.fstatSync(one).ino)).toEqual(
      Array(2).fill(fs.statSync(`${database.path}-wal`).ino),
    );
  });

  it("that fails asynchronously prevents further writes", async () => {
    const database = open();
    vi.mocked(fs.fdatasync).mockImplementationOnce((_descriptor, done) => done(systemError("EIO")));
    expect(await new Promise((resolve) => database.syncWalAsync(resolve))).toEqual(failure("io", "test.db-wal"));
    expect(() => database.write(() => undefined)).toThrow("used after a failure");
  });
});

describe("a database", () => {
  it("reports a missing table as corruption", () => {
    expect(() => open().statement("SELECT * FROM missing")).toThrow(failure("corrupt", "tables are damaged"));
    expect(onFailure).toHaveBeenCalledOnce();
  });

  it("does not report an I/O error as corruption when it prepares a statement", () => {
    const database = open();
    failNext("prepare", "SQLITE_IOERR_READ");
    expect(() => database.statement("SELECT * FROM t")).toThrow(failure("io"));
  });

  it("tolerates a full disk during a checkpoint, but not an I/O error", () => {
    const database = open();
    failNext("pragma", "SQLITE_FULL");
    database.checkpoint("PASSIVE");
    expect(onFailure).not.toHaveBeenCalled();
    failNext("pragma", "SQLITE_IOERR_FSYNC");
    expect(() => database.checkpoint("PASSIVE")).toThrow(failure("io"));
    expect(onFailure).toHaveBeenCalledOnce();
  });

  it("throws a StorageFailure if an I/O error occurs at close", () => {
    const database = open({ closesLast: true });
    vi.mocked(fs.statSync).mockImplementationOnce(throwing(systemError("EIO")));
    expect(() => database.close()).toThrow(failure("io"));
  });

  it("refuses a version of SQLite that can lose commits", () => {
    const pragma = vi.spyOn(BetterSqlite3.prototype, "pragma");
    pragma.mockImplementationOnce(function (this: BetterSqlite3.Database, source: string) {
      this.function("sqlite_version", () => "3.51.2");
      return this.pragma(source);
    });
    expect(() => open()).toThrow("SQLite 3.51.2 is too old");
  });
});

describe("reserveFreeSpace", () => {
  it("fills the disk with an unlinked file, and closes the file when disposed", () => {
    vi.mocked(fs.writeFileSync)
      .mockReturnValueOnce()
      .mockImplementationOnce(throwing(systemError("ENOSPC")));
    const held = reserveFreeSpace(join(dir, "test.db"));
    expect(fs.readdirSync(dir)).toEqual([]);
    expect(fs.writeFileSync).toHaveBeenCalledTimes(2);
    expect(fs.closeSync).not.toHaveBeenCalled();
    held[Symbol.dispose]();
    expect(fs.closeSync).toHaveBeenCalledOnce();
  });

  it("throws errors other than a full disk", () => {
    expect(() => reserveFreeSpace(join(dir, "missing", "test.db"))).toThrow("ENOENT");
  });
});

it("creates a scratch directory if the temporary directory may not be listed, and throws other errors", () => {
  vi.stubEnv("TMPDIR", dir);
  vi.mocked(fs.readdirSync).mockImplementationOnce(throwing(systemError("EACCES")));
  expect(fs.existsSync(createScratchDirectory())).toBe(true);
  vi.mocked(fs.readdirSync).mockImplementationOnce(throwing(systemError("EIO")));
  expect(() => createScratchDirectory()).toThrow("EIO");
});

describe("the message for a system error", () => {
  it("names the mode of the nearest existing directory for EACCES", () => {
    fs.chmodSync(dir, 0o500);
    const message = describeSystemError(systemError("EACCES", join(dir, "member", "raft.db")));
    fs.chmodSync(dir, 0o700);
    expect(message).toBe(`permission denied: ${dir} has mode 500`);
  });

  it("suggests the immutable attribute for EPERM", () => {
    expect(describeSystemError(systemError("EPERM", dir))).toContain(`${dir} may be immutable`);
  });
});
