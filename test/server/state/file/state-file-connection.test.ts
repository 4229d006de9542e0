/** Tests of the state file: opening, checkpoints, copies, switching files and removing stray files. */
import { copyFileSync, existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import {
  firstStateFile,
  nextStateFile,
  removeStrayStateFiles,
} from "../../../../src/server/sqlite/data-directory-files.js";
import { ExportFailed } from "../../../../src/server/sqlite/storage-errors.js";
import { StateStore, type StateStoreOptions } from "../../../../src/server/state/file/state-file-connection.js";
import { revisionId, revisionOf } from "../../../../src/server/state/kv/revision-table.js";

let dir: string;
let open: StateStore[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-store-"));
  open = [];
});
afterEach(() => {
  for (const store of open) store.close();
  rmSync(dir, { recursive: true });
});

function openStore(more: Partial<StateStoreOptions> = {}): StateStore {
  const store = new StateStore({ dir, file: firstStateFile, mode: "create", ...more });
  open.push(store);
  return store;
}

function fill(store: StateStore, rows: number): void {
  store.write(() => {
    for (let n = 1; n <= rows; n++) {
      const kv = Buffer.alloc(3000, n);
      store.tables.revisions.insert({ id: revisionId(n, 0), previous: 0n, deleted: false, kv });
    }
  });
}

const walBytes = (): number => statSync(join(dir, `${firstStateFile}-wal`)).size;

describe("a state store", () => {
  it("is created with permissions for its owner only", () => {
    openStore();
    const path = join(dir, firstStateFile);
    expect(statSync(path).mode & 0o777).toBe(0o600);
    expect(statSync(`${path}-wal`).mode & 0o777).toBe(0o600);
  });

  it("is not created if it should already exist", () => {
    expect(() => openStore({ mode: "existing" })).toThrow("state-1.db is missing; replace this member");
    expect(readdirSync(dir)).toEqual([]);
  });

  it("preserves IDs that exceed the precision of a JS number", () => {
    const store = openStore();
    const id = revisionId(2 ** 43 - 1, 2 ** 20 - 1);
    expect(id).toBe(2n ** 63n - 1n);
    store.write(() => store.tables.revisions.insert({ id, previous: id - 1n, deleted: true, kv: Buffer.from("kv") }));
    expect(store.read(() => store.tables.revisions.get(id))).toEqual({
      id,
      previous: id - 1n,
      deleted: true,
      kv: Buffer.from("kv"),
    });
    expect(revisionOf(id)).toBe(2 ** 43 - 1);
  });

  it("refuses values of the wrong type instead of rounding them", () => {
    const store = openStore();
    expect(() =>
      store.write(() => store.tables.leases.insert({ id: 7n, ttlSeconds: 1.5, remainingSeconds: 0 })),
    ).toThrow("SQLITE_CONSTRAINT");
  });

  it.each([
    ["kv", "UPDATE rev SET kv = x'00' WHERE id >> 20 = 2"],
    ["prev", "UPDATE rev SET prev = 5 WHERE id >> 20 = 2"],
    ["del", "UPDATE rev SET del = 1 WHERE id >> 20 = 2"],
    ["crc", "UPDATE rev SET crc = crc + 1 WHERE id >> 20 = 2"],
    ...["1 << 32", "1 << 33", "1 << 50", "-(1 << 33)"].map((added) => [
      `crc (out of range by ${added})`,
      `UPDATE rev SET crc = crc + (${added}) WHERE id >> 20 = 2`,
    ]),
    ["id", "UPDATE rev SET id = id + 1 WHERE id >> 20 = 2"],
  ])("detects a modified %s column", (_column, sql) => {
    const store = openStore();
    fill(store, 3);
    const other = new BetterSqlite3(join(dir, firstStateFile));
    other.exec(sql);
    other.close();
    const read = (): unknown => store.read(() => [...store.tables.revisions.between(0n, revisionId(9, 0))]);
    expect(read).toThrow(expect.objectContaining({ name: "StorageFailure", reason: "corrupt" }));
  });

  it("reports its allocated size and its size in use", () => {
    const store = openStore();
    const empty = store.size();
    fill(store, 100);
    const full = store.size();
    expect(full.allocatedBytes).toBeGreaterThan(empty.allocatedBytes + 300_000);
    expect(full.inUseBytes).toBe(full.allocatedBytes);
    store.write(() => store.tables.revisions.dropPrevious(0n, 0n));
    const other = new BetterSqlite3(join(dir, firstStateFile));
    other.exec("DELETE FROM rev");
    other.close();
    expect(store.size().allocatedBytes).toBe(full.allocatedBytes);
    expect(store.size().inUseBytes).toBeLessThan(empty.inUseBytes + 10_000);
  });

  it("checkpoints only once enough WAL frames are pending", () => {
    const store = openStore();
    const path = join(dir, firstStateFile);
    fill(store, 100);
    const before = statSync(path).size;
    store.checkpoint("most");
    expect(statSync(path).size).toBe(before);
    store.write(() => {
      for (let n = 1000; n < 3000; n++) {
        store.tables.revisions.insert({
          id: revisionId(n, 0),
          previous: 0n,
          deleted: false,
          kv: Buffer.alloc(3000),
        });
      }
    });
    store.checkpoint("most");
    expect(statSync(path).size).toBeGreaterThan(6_000_000);
  });
});

describe("a WAL that grows during a long read", () => {
  const mebibyte = 1024 * 1024;

  it("is not checkpointed by a commit while checkpoints are suspended", () => {
    const store = openStore({ unsafeNoFsync: true });
    store.checkpoint("suspend");
    fill(store, 32_000);
    expect(statSync(join(dir, firstStateFile)).size).toBeLessThan(mebibyte);
  });

  it("shrinks by 4 MiB per step after a restart, down to the frames in use", () => {
    const store = openStore();
    fill(store, 2500);
    const full = walBytes();
    const step = (): number => {
      store.checkpoint("shrink");
      return walBytes();
    };
    expect(step()).toBe(full);
    store.checkpoint("restart");
    store.write(() => store.tables.meta.putNumber("applied_index", 7));
    const used = 32 + (store.walFrames() ?? 0) * (24 + 4096);
    expect([walBytes(), step(), step(), step(), step()]).toEqual([
      full,
      full - 4 * mebibyte,
      full - 8 * mebibyte,
      used,
      used,
    ]);
    // Open the files as a crash would leave them.
    for (const suffix of ["", "-wal"])
      copyFileSync(join(dir, firstStateFile + suffix), join(dir, `state-2.db${suffix}`));
    const { tables } = openStore({ file: "state-2.db", mode: "existing" });
    expect(tables.meta.number("applied_index")).toBe(7);
    expect([...tables.revisions.between(0n, revisionId(9999, 0))]).toHaveLength(2500);
  });

  it("keeps its size while a reader needs its frames", () => {
    const store = openStore();
    const reader = new BetterSqlite3(join(dir, firstStateFile));
    fill(store, 2500);
    reader.exec("BEGIN; SELECT * FROM meta");
    const full = walBytes();
    store.checkpoint("restart");
    store.checkpoint("shrink");
    expect(walBytes()).toBeGreaterThanOrEqual(full);
    expect(reader.prepare("SELECT sum(length(kv)) FROM rev").pluck().get()).toBe(2500 * 3000);
    reader.close();
  });
});

describe("a secondary connection", () => {
  it("does not checkpoint on open, and can export and checkpoint on request", () => {
    const store = openStore();
    fill(store, 1500);
    const path = join(dir, firstStateFile);
    const [file, log] = [statSync(path).size, statSync(`${path}-wal`).size];
    const secondary = openStore({ mode: "secondary" });
    expect([statSync(path).size, statSync(`${path}-wal`).size]).toEqual([file, log]);
    store.write(() => store.tables.meta.putNumber("applied_index", 7));
    secondary.exportTo(join(dir, "state-2.db"));
    const copy = openStore({ file: "state-2.db", mode: "existing" });
    expect(copy.read(() => copy.tables.meta.number("applied_index"))).toBe(7);
    secondary.checkpoint("most");
    expect(statSync(path).size).toBeGreaterThan(file + 4_000_000);
    store.write(() => store.tables.meta.putNumber("applied_index", 8));
    expect(secondary.read(() => secondary.tables.meta.number("applied_index"))).toBe(8);
  });

  it("leaves the end of a long WAL for the writer to checkpoint, which then resets the WAL", () => {
    const store = openStore({ unsafeNoFsync: true });
    fill(store, 21_000);
    const secondary = openStore({ mode: "secondary", unsafeNoFsync: true });
    const other = new BetterSqlite3(join(dir, firstStateFile));
    const frames = (): number => (other.pragma("wal_checkpoint(NOOP)") as { log: number }[])[0]?.log ?? Number.NaN;
    const write = (index: number): void => store.write(() => store.tables.meta.putNumber("applied_index", index));
    // Simulate a write that arrives during the checkpoint.
    other.exec("BEGIN; SELECT * FROM meta");
    write(7);
    secondary.checkpoint("most");
    other.exec("COMMIT");
    write(8);
    expect(frames()).toBeGreaterThan(20_000);
    store.checkpoint("rest");
    write(9);
    expect(frames()).toBeLessThan(10);
    other.close();
  });

  it("does not create a missing file", () => {
    expect(() => openStore({ mode: "secondary" })).toThrow("state-1.db is missing");
    expect(readdirSync(dir)).toEqual([]);
  });
});

describe("a copy", () => {
  it("is compact, readable only by its owner, and opens like the original", () => {
    const store = openStore();
    fill(store, 10);
    const path = join(dir, "state-2.db");
    store.exportTo(path);
    expect(statSync(path).mode & 0o777).toBe(0o600);
    const copy = openStore({ file: "state-2.db", mode: "existing" });
    expect(copy.read(() => [...copy.tables.revisions.between(0n, revisionId(99, 0))])).toHaveLength(10);
  });

  it("does not overwrite an existing file", () => {
    const store = openStore();
    const path = join(dir, "precious");
    writeFileSync(path, "precious");
    expect(() => store.exportTo(path)).toThrow(ExportFailed);
    expect(statSync(path).size).toBe(8);
  });

  it("that cannot be written leaves the store usable", () => {
    const store = openStore();
    expect(() => store.exportTo(join(dir, "missing", "copy.db"))).toThrow(ExportFailed);
    fill(store, 1);
    expect(store.read(() => store.tables.revisions.get(revisionId(1, 0)).id)).toBe(revisionId(1, 0));
  });
});

describe("switching to another file", () => {
  it("uses the new file, and deletes the old file only after the switch is committed", () => {
    const store = openStore();
    fill(store, 3);
    store.exportTo(join(dir, "state-2.db"));
    let filesAtCommit: string[] = [];
    store.switchTo("state-2.db", () => {
      filesAtCommit = readdirSync(dir).filter((name) => name.endsWith(".db"));
    });
    expect(filesAtCommit.toSorted()).toEqual(["state-1.db", "state-2.db"]);
    expect(existsSync(join(dir, "state-1.db"))).toBe(false);
    expect(existsSync(join(dir, "state-1.db-wal"))).toBe(false);
    expect(store.file).toBe("state-2.db");
    expect(store.read(() => store.tables.revisions.get(revisionId(3, 0)).deleted)).toBe(false);
  });

  it("keeps using the old file if committing the switch fails", () => {
    const store = openStore();
    fill(store, 3);
    store.exportTo(join(dir, "state-2.db"));
    expect(() =>
      store.switchTo("state-2.db", () => {
        throw new Error("no pointer");
      }),
    ).toThrow("no pointer");
    expect(store.file).toBe("state-1.db");
    expect(store.read(() => store.tables.revisions.get(revisionId(3, 0)).deleted)).toBe(false);
  });
});

describe("state files", () => {
  it("are numbered consecutively", () => {
    expect([nextStateFile("state-1.db"), nextStateFile("state-9.db")]).toEqual(["state-2.db", "state-10.db"]);
    expect(() => nextStateFile("other.db")).toThrow("must be named state-<number>.db");
  });

  it("other than the current one are removed, and unrelated files are left alone", () => {
    const retained = ["raft.db", "raft.db-wal", "state-2.db", "state-2.db-wal", "state-x.db", "notes.txt"];
    const strays = ["state-1.db", "state-1.db-wal", "state-3.db", "state-3.db-shm", "state-12.db-journal"];
    for (const name of [...retained, ...strays]) writeFileSync(join(dir, name), "");
    expect([...removeStrayStateFiles(dir, "state-2.db")].toSorted()).toEqual(strays.toSorted());
    expect(readdirSync(dir).toSorted()).toEqual(retained.toSorted());
  });
});
