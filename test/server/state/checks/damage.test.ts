/**
 * Tests with corrupt rows in a state file. A member that reads one must stop, and must never report a key as missing because the key's
 * bytes are corrupt.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { rowChecksum } from "../../../../src/server/sqlite/checksum.js";
import { StorageFailure } from "../../../../src/server/sqlite/storage-errors.js";
import { SelfCheck } from "../../../../src/server/state/checks/self-check.js";
import { openStateReader } from "../../../../src/server/state/file/open-reader.js";
import { StateStore } from "../../../../src/server/state/file/state-file-connection.js";
import { range, StateFixture, stageKeys, toEnd } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
  fixture.grant(5n);
  fixture.grant(9n);
  for (const key of ["a", "b", "c", "b", "d"]) fixture.put(key, `of ${key}`, { lease: key === "c" ? 5n : 0n });
  fixture.del("d");
  fixture.merge();
});
afterEach(() => fixture.close());

const corrupt = expect.objectContaining({ reason: "corrupt", message: expect.stringContaining("replace this member") });

/** Corrupts the file by running SQL on it directly. */
function damage(sql: string): void {
  const database = new BetterSqlite3(join(fixture.dir, fixture.state.file));
  database.exec(sql);
  database.close();
}

/** Runs the scrubber's self-check over the whole file. */
function check(rowsMax = 2, file = fixture.state.file): void {
  const store = new StateStore({ dir: fixture.dir, file, mode: "secondary" });
  try {
    const selfCheck = new SelfCheck(store);
    while (!store.readSnapshot(() => selfCheck.step(rowsMax)).done);
  } finally {
    store.close();
  }
}

/** Runs a range on a read-only connection. */
function readOnlyRange(...args: Parameters<typeof range>): void {
  const handle = openStateReader({ dir: fixture.dir, file: fixture.state.file });
  try {
    handle.reader.range(range(...args));
  } finally {
    handle.close();
  }
}

const keyDamages = [
  ["has different key bytes", "SET key = x'6262' WHERE key = x'62'"],
  ["points to its previous change", "SET id = 3 << 20 WHERE key = x'62'"],
  ["has a different version", "SET ver = 7 WHERE key = x'62'"],
  ["is marked as deleted", "SET dead = 1 WHERE key = x'62'"],
];

describe("a corrupt key", () => {
  it.each(keyDamages)("that %s is neither served nor overwritten", (_what, change) => {
    damage(`UPDATE cur ${change}`);
    expect(() => readOnlyRange("b")).toThrow(corrupt);
    expect(() => check()).toThrow(corrupt);
    expect(() => (fixture.reopen(), fixture.put("b", "new"))).toThrow(corrupt);
  });

  it("that points to the change of another key is detected by a range", () => {
    damage("UPDATE cur SET id = 2 << 20 WHERE key = x'62'");
    expect(() => readOnlyRange("a", toEnd)).toThrow(corrupt);
    expect(() => readOnlyRange("b", "c")).toThrow(corrupt);
  });

  it("that points to a missing change is detected by a range", () => {
    damage("UPDATE cur SET id = 99 << 20 WHERE key = x'62'");
    expect(() => readOnlyRange("a", toEnd)).toThrow(corrupt);
  });

  it("is detected by a keys-only range", () => {
    damage("UPDATE cur SET crt = 2 WHERE key = x'62'");
    expect(() => readOnlyRange("a", toEnd, { keysOnly: true })).toThrow(corrupt);
  });
});

it("a corrupt key is not overwritten by a writer that already has the file open", () => {
  damage("UPDATE cur SET key = x'6262' WHERE key = x'62'");
  expect(() => fixture.put("b", "new")).toThrow(corrupt);
});

it.each(keyDamages)("a key in the staging table of schema 5 that %s is not moved to the key index", (_what, change) => {
  fixture.state.close();
  stageKeys(join(fixture.dir, fixture.state.file));
  damage(`UPDATE young ${change}`);
  expect(() => fixture.reopen()).toThrow(corrupt);
  expect(fixture.rows("SELECT count(*) FROM cur")).toEqual([[0]]);
});

describe("a corrupt row", () => {
  it.each([
    ["lease", "UPDATE lease SET ttl = 61 WHERE id = 5", () => fixture.reader.lease(5n)],
    ["lease header", "UPDATE lease SET ttl = remaining, remaining = crc, crc = NULL", () => fixture.reader.lease(5n)],
    [
      "mark header",
      `INSERT INTO mark VALUES (1, 7, ${rowChecksum([1, 7])}), (2, 8, NULL)`,
      () => fixture.reader.stateMarks(),
    ],
    ["lease ID", "UPDATE lease SET id = 7 WHERE id = 5", () => fixture.reader.lease(5n)],
    ["member", "UPDATE member SET peer_urls = '[]'", () => fixture.reader.members()],
    ["cluster ID", "UPDATE meta SET v = x'0000000000000001' WHERE k = 'cluster_id'", () => fixture.reopen()],
    ["revision", "UPDATE meta SET v = 4 WHERE k = 'revision'", () => fixture.reopen()],
    ["counter name", "UPDATE meta SET k = 'revisiom' WHERE k = 'revision'", () => fixture.reopen()],
  ])("with a wrong %s fails to read", (_what, sql, read) => {
    damage(sql);
    expect(read).toThrow(corrupt);
  });

  it("whose key has become an integer fails to read", () => {
    const store = new StateStore({ dir: fixture.dir, file: fixture.state.file, mode: "secondary" });
    expect(() => store.tables.storedKeys.checked([7n as never, 1n, 1n, 1n, 0n, 0n, 1n])).toThrow(corrupt);
    store.close();
  });

  it("without a checksum, from an older litecd, is readable and gets a checksum when it changes", () => {
    damage("UPDATE cur SET crc = NULL; UPDATE lease SET crc = NULL; UPDATE meta SET crc = NULL");
    fixture.reopen();
    expect(fixture.list("a", toEnd)).toEqual(["a=of a", "b=of b", "c=of c"]);
    fixture.put("b", "new");
    fixture.merge();
    damage("UPDATE cur SET ver = 1");
    expect(fixture.list("a")).toEqual(["a=of a"]);
    expect(() => fixture.list("b")).toThrow(corrupt);
  });
});

/** Returns the results of a set of queries on a newly opened reader. */
function queryAll(file: string): Readonly<Record<string, unknown>> {
  const opened = openStateReader({ dir: fixture.dir, file });
  const { reader } = opened;
  try {
    const everything = range("", toEnd);
    return {
      pairs: reader.range(everything),
      keys: reader.range({ ...everything, keysOnly: true }),
      count: reader.range({ ...everything, countOnly: true }),
      earlier: reader.range({ ...everything, revision: 5n }),
      history: reader.changesSince(2, 100).map(({ changes }) => changes.map((one) => [one.kv, one.previous()])),
      leases: [reader.leases(), reader.lease(9n), reader.leaseKeys(5n)],
      members: reader.members(),
    };
  } finally {
    opened.close();
  }
}

/**
 * Returns the bits in the header and cell pointer array of a table's first page whose flip makes a reader return wrong results, and for
 * each whether the scrubber detects it.
 */
function misleadingBits(table: string): readonly { readonly bit: number; readonly isFound: boolean }[] {
  const file = "state-2.db";
  const copy = join(fixture.dir, file);
  fixture.state.exportTo(copy);
  const expected = queryAll(file);
  const intact = readFileSync(copy);
  const head = (firstPageNumber(copy, table) - 1) * 4096;
  const cells = intact.readUInt16BE(head + 3);
  expect(cells).toBeGreaterThan(0);
  const misleads = (bit: number): boolean => {
    const content = Buffer.from(intact);
    const at = head + (bit >> 3);
    content.writeUInt8(intact.readUInt8(at) ^ (1 << (bit & 7)), at);
    writeFileSync(copy, content);
    return succeeds(() => !isDeepStrictEqual(queryAll(file), expected));
  };
  const bits = Array.from({ length: (8 + 2 * cells) * 8 }, (_, bit) => bit).filter(misleads);
  return bits.map((bit) => ({ bit, isFound: misleads(bit) && !succeeds(() => (check(1000, file), true)) }));
}

function firstPageNumber(path: string, table: string): number {
  const database = new BetterSqlite3(path, { readonly: true });
  const { pageno } = database.prepare("SELECT pageno FROM dbstat WHERE name = ?").get(table) as { pageno: number };
  database.close();
  return pageno;
}

/** Returns the result of `work`, or false if it throws a `StorageFailure`. */
function succeeds(work: () => boolean): boolean {
  try {
    return work();
  } catch (error) {
    if (error instanceof StorageFailure) return false;
    throw error;
  }
}

describe("a corrupt page", () => {
  it.each(["rev", "lease", "member"])("of table %s never causes a wrong result", (table) => {
    expect(misleadingBits(table)).toEqual([]);
  });

  it("of the key table can hide a key, but the scrubber detects it", () => {
    for (const { bit, isFound } of misleadingBits("cur")) expect(isFound, `bit ${bit}`).toBe(true);
  });
});

describe("a corrupt history", () => {
  it("with a missing change is not delivered to watchers", () => {
    damage("DELETE FROM rev WHERE id >> 20 = 3");
    expect(() => fixture.reader.changesSince(2, 100)).toThrow(corrupt);
    expect(() => fixture.reader.changesSince(3, 100)).toThrow(corrupt);
    expect(fixture.reader.changesSince(4, 100)).toHaveLength(4);
    expect(() => check()).toThrow(corrupt);
  });
});

describe("the self-check", () => {
  it("passes after deletions, leases and compactions, and in the middle of a compaction", () => {
    check();
    for (let n = 0; n < 30; n += 1) fixture.put(`k${n % 7}`, `${n}`, { lease: n % 3 === 0 ? 9n : 0n });
    fixture.del("k1");
    fixture.compact(20);
    for (let more = true; more; more = fixture.state.compactStep(3)) check();
    check(1000);
    fixture.reopen();
  });
});
