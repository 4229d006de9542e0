/** Torn state files are refused even though every row has a valid checksum. Consistent files are accepted. */

import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { SelfCheck } from "../../../../src/server/state/checks/self-check.js";
import { checkStateFile, receiveStateFile } from "../../../../src/server/state/file/inspect-state-file.js";
import { restoreState } from "../../../../src/server/state/file/restore.js";
import { StateStore } from "../../../../src/server/state/file/state-file-connection.js";
import { StateLoader } from "../../../../src/server/state/file/state-loader.js";
import { bytes, StateFixture, toSchema5 } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture({ markIntervalEntries: 4 });
  fixture.grant(5n);
  for (const key of ["a", "b", "c", "d", "e", "f"]) fixture.put(key, "old", { lease: key === "c" ? 5n : 0n });
  fixture.del("b");
  fixture.put("a", "second");
});
afterEach(() => fixture.close());

const at = (name: string): string => join(fixture.dir, name);

/** Merges the key index and copies the state file, preserving its page layout. */
function save(name: string): void {
  fixture.merge();
  const database = new BetterSqlite3(at(fixture.state.file));
  database.pragma("wal_checkpoint(TRUNCATE)");
  database.close();
  copyFileSync(at(fixture.state.file), at(name));
}

/** Writes torn.db: the state after `write`, with the pages of some tables or indexes from before it. */
function tear(write: () => void, stale: readonly string[]): void {
  save("old.db");
  write();
  save("torn.db");
  const database = new BetterSqlite3(at("old.db"));
  const pages = stale.flatMap((name) => database.prepare("SELECT pageno FROM dbstat WHERE name = ?").pluck().all(name));
  database.close();
  const [old, torn] = [readFileSync(at("old.db")), readFileSync(at("torn.db"))];
  for (const page of pages as number[]) old.copy(torn, (page - 1) * 4096, (page - 1) * 4096, page * 4096);
  writeFileSync(at("torn.db"), torn);
}

function scrub(file: string): void {
  const store = new StateStore({ dir: fixture.dir, file, mode: "secondary" });
  try {
    const check = new SelfCheck(store);
    while (!store.readSnapshot(() => check.step(3)).done);
  } finally {
    store.close();
  }
}

function expectConsistent(file: string): void {
  expect(checkStateFile(at(file))).toMatchObject({ kind: "intact" });
  scrub(file);
}

const overwrite = (): void => void fixture.put("a", "new");

function leaseNewKey(): void {
  fixture.grant(6n);
  fixture.put("a", "leased", { lease: 6n });
}

function compactAll(): void {
  fixture.compact(fixture.reader.revision());
  fixture.sweep();
}

function grantSeveral(): void {
  for (const id of [10n, 11n, 12n, 13n]) fixture.grant(id);
}

it.each([
  "id = 0",
  "id = -id",
  "prev = 7",
  "del = 2",
  "crc = crc + (1 << 32)",
  "crc = -1",
  "kv = x''",
  "kv = zeroblob(20000)",
])("refuses a file whose oldest change has %s", (damage) => {
  save("damaged.db");
  const database = new BetterSqlite3(at("damaged.db"));
  database.exec(`UPDATE rev SET ${damage} WHERE id = (SELECT min(id) FROM rev)`);
  database.close();
  expect(checkStateFile(at("damaged.db"))).toEqual({ kind: "refused", why: "it is damaged or not a state file" });
});

describe("a torn file", () => {
  it.each([
    [
      "a stale revision counter",
      overwrite,
      ["meta"],
      "it contains a change at revision 10, but its current revision is only 9",
    ],
    ["a stale history", overwrite, ["rev"], "its history has no change at the current revision 10"],
    [
      "keys newer than its history and revision",
      overwrite,
      ["rev", "meta"],
      "a key points to a change at revision 10 that is missing from the history",
    ],
    ["stale keys", overwrite, ["cur"], "its keys do not match its history"],
    ["stale leases", leaseNewKey, ["lease"], "a key is attached to the missing lease 6"],
    ["a stale lease index", leaseNewKey, ["cur_lease"], "its pages or indexes are corrupt"],
    ["a stale compact revision", compactAll, ["meta"], "its history has a gap"],
    ["keys from before a compaction", compactAll, ["cur"], "that is missing from the history"],
    ["a stale applied index", grantSeveral, ["meta"], "but its applied index is only 10"],
  ])("with %s is refused, and detected by the scrubber", (_, write, stale, problem) => {
    tear(write, stale);
    expect(checkStateFile(at("torn.db"))).toEqual({ kind: "refused", why: expect.stringContaining(problem) });
    expect(() => scrub("torn.db")).toThrow(/torn snapshot.*replace this member.*litectl snapshot verify/);
  });

  it("of schema 5 with a key in both the key index and the staging table is refused", () => {
    save("torn.db");
    toSchema5(at("torn.db"));
    const database = new BetterSqlite3(at("torn.db"));
    database.exec("INSERT INTO young SELECT * FROM cur LIMIT 1");
    database.close();
    expect(receiveStateFile(at("torn.db"))).toMatchObject({ why: expect.stringContaining("damaged") });
  });

  it("with authentication enabled and no root user is refused", () => {
    save("torn.db");
    const store = new StateStore({ dir: fixture.dir, file: "torn.db", mode: "existing" });
    store.writeDurably(() => store.tables.meta.putNumber("auth_enabled", 1));
    store.close();
    expect(checkStateFile(at("torn.db"))).toMatchObject({ why: expect.stringContaining("the user root is missing") });
  });

  it("is refused as a member's state at startup", () => {
    tear(overwrite, ["meta"]);
    expect(() => fixture.reopen({ file: "torn.db" })).toThrow("torn.db is inconsistent");
  });
});

describe("a consistent file is accepted", () => {
  it("at every step of overlapping compactions, with keys that are created again", () => {
    for (const key of ["b", "a", "b"]) {
      fixture.compact(fixture.reader.revision());
      fixture.put(key, "again");
      fixture.del(key);
      for (let steps = 0; steps < 3; steps++) {
        fixture.state.compactStep(2);
        expectConsistent(fixture.state.file);
      }
    }
    fixture.sweep();
    expectConsistent(fixture.state.file);
  });

  it("after its revision was bumped", () => {
    save("bumped.db");
    restoreState({ dir: fixture.dir, file: "bumped.db", clusterId: 1n, members: [], bumpRevision: 1000n });
    expectConsistent("bumped.db");
  });

  it("when it was converted from etcd, with revision gaps and a key whose lease no longer exists", () => {
    const loader = new StateLoader({ dir: fixture.dir, file: "etcd.db" });
    const pair = { key: bytes("k"), value: bytes("v"), createRevision: 3, modRevision: 7, version: 4, lease: 9n };
    loader.add([{ kind: "put", position: 2, pair }]);
    const auth = { enabled: false, revision: 1, users: [], roles: [], permissions: [] };
    loader.finish({ revision: 20, compactRevision: 5, leases: [], auth });
    loader.close();
    restoreState({ dir: fixture.dir, file: "etcd.db", clusterId: 1n, members: [], bumpRevision: 0n });
    expectConsistent("etcd.db");
  });
});
