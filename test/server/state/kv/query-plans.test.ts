/** Pins SQLite's query plans, so that a statement that starts to scan or sort fails here and not in production. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { keySql } from "../../../../src/server/state/index/key-table.js";
import type { Interval } from "../../../../src/server/state/kv/range-scan.js";
import { revisionSql } from "../../../../src/server/state/kv/revision-table.js";
import { type ScanOrder, type ScanShape, scanSql } from "../../../../src/server/state/kv/scan-sql.js";
import { stateSchema } from "../../../../src/server/state/schema.js";
import { timestampSql } from "../../../../src/server/state/time/timestamp-table.js";

let dir: string;
let database: BetterSqlite3.Database;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-plans-"));
  database = new BetterSqlite3(join(dir, "state.db"));
  database.exec(stateSchema.create);
});
afterAll(() => {
  database.close();
  rmSync(dir, { recursive: true });
});

function plan(sql: string): string[] {
  const named = Object.fromEntries([...sql.matchAll(/@(\w+)/g)].map(([, name]) => [name, 1n]));
  const anonymous = Array.from({ length: sql.split("?").length - 1 }, () => 1n);
  const parameters = Object.keys(named).length > 0 ? [...anonymous, named] : anonymous;
  const rows = database.prepare(`EXPLAIN QUERY PLAN ${sql}`).all(...parameters) as { detail: string }[];
  return rows.map(({ detail }) => detail);
}

const key = Buffer.from("k");
const one: Interval = { kind: "one", key };
const between: Interval = { kind: "between", from: key, to: key };
const from: Interval = { kind: "from", from: key };
const filter = { modMin: 1n, modMax: 2n, createMin: 3n, createMax: 4n };

function scan(interval: Interval, order: ScanOrder = "keyAscending", filtered = false): ScanShape {
  return { interval, order, filter: filtered ? filter : undefined, skips: false };
}

const byKey = "SEARCH c USING PRIMARY KEY (key>? AND key<?)";
const fromKey = "SEARCH c USING PRIMARY KEY (key>?)";
const exactKey = "SEARCH c USING PRIMARY KEY (key=?)";
const byId = "SEARCH r USING INTEGER PRIMARY KEY (rowid=?)";
const joined = `${byId} LEFT-JOIN`;
const sort = "USE TEMP B-TREE FOR ORDER BY";
const chain = [
  "CO-ROUTINE chain",
  "SETUP",
  "SEARCH rev USING INTEGER PRIMARY KEY (rowid=?)",
  "RECURSIVE STEP",
  "SCAN chain",
  "SEARCH o USING INTEGER PRIMARY KEY (rowid=?)",
  "SCAN chain",
];

const listed = "SCAN j VIRTUAL TABLE INDEX 1:";
/** The list of replaced rows is built once per scan. A `CORRELATED` list would be built again for every row. */
const replacedList = [expect.stringMatching(/^LIST SUBQUERY \d$/), "SCAN json_each VIRTUAL TABLE INDEX 1:"];
const isBloomFilter = (line: string): boolean => line.includes("BLOOM FILTER");

function within(steps: readonly string[]): string[] {
  return ["CO-ROUTINE (subquery-1)", ...steps, "SCAN (subquery-1)"];
}

describe("reading the newest state", () => {
  const scans = [
    ["one key", scanSql.latest, scan(one), [exactKey, joined]],
    ["a range", scanSql.latest, scan(between), [byKey, joined]],
    ["an unbounded range", scanSql.latest, scan(from), [fromKey, joined]],
    ["a range in descending order", scanSql.latest, scan(between, "keyDescending"), [byKey, joined]],
    ["a filtered range", scanSql.latest, scan(between, "keyAscending", true), [byKey, joined]],
    ["the size of a range", scanSql.bytesLatest, scan(between), [byKey, byId]],
    ["keys only", scanSql.latestKeys, scan(between), [byKey]],
    ["sorted keys", scanSql.latestKeys, scan(between, "modDescending"), [byKey, sort]],
    ["sorted keys of an unbounded range", scanSql.latestKeys, scan(from, "createAscending"), [fromKey, sort]],
  ] as const;

  it.each(scans)("%s seeks, and sorts only what has to be sorted", (_what, select, shape, expected) => {
    expect(plan(select(shape))).toEqual(expected);
  });

  it.each(scans)("%s skips replaced rows without changing the rest of its plan", (_what, select, shape, steps) => {
    const [seek, ...rest] = steps;
    const found = plan(select({ ...shape, skips: true })).filter((line) => !isBloomFilter(line));
    expect(found).toEqual([seek, ...replacedList, ...rest]);
  });

  it.each([
    ["get", scanSql.latestOne, [exactKey, joined]],
    ["a range as one row", scanSql.latestPacked(scan(between)), within([byKey, joined])],
    ["the ids of a range", scanSql.latestIds(scan(between)), within([byKey])],
    ["count", scanSql.countLatest(between), [byKey]],
    ["count up to a limit", scanSql.countUpTo(from), within([fromKey])],
    ["count later changes", scanSql.countChangesUpTo(between), chain.with(2, byKey)],
    ["a lookup in the key index", keySql.get, [exactKey]],
  ])("%s seeks", (_what, sql, expected) => {
    expect(plan(sql)).toEqual(expected);
  });

  it.each([
    ["get", scanSql.latestOne],
    ["one key", scanSql.latest(scan(one))],
    ["a range", scanSql.latest(scan(between))],
    ["a range with recent changes", scanSql.latest({ ...scan(between), skips: true })],
    ["keys only", scanSql.latestKeys(scan(between))],
    ["sorted keys", scanSql.latestKeys(scan(between, "modDescending"))],
    ["an older range", scanSql.past(scan(between))],
    ["the ids of a range", scanSql.latestIds(scan(between))],
    ["the ids of an older range", scanSql.pastIds(scan(between))],
    ["a list of changes", revisionSql.listed],
    ["the end of a compaction step", revisionSql.stepEnd],
  ])("%s is not prepared again for other parameters", (_what, sql) => {
    expect(sql).not.toMatch(/LIMIT \?/);
    if (sql.includes("JOIN")) expect(sql).not.toMatch(/ = \?/);
  });

  it("reads the changes for a hash by id, without sorting their values in memory", () => {
    expect(plan(revisionSql.listedPuts)).toEqual([expect.stringContaining("SCAN j"), byId]);
    expect(plan(scanSql.pastChangeIds).filter((step) => step === "RECURSIVE STEP")).toHaveLength(1);
  });

  it("finds the keys of a lease through the partial index", () => {
    expect(plan(keySql.ofLease)).toEqual(["SEARCH cur USING COVERING INDEX cur_lease (lease=? AND key>?)"]);
    expect(plan(keySql.leaseNeighbours).filter((line) => /^(SEARCH|SCAN) cur|TEMP/.test(line))).toEqual(
      ["<", ">"].map((side) => `SEARCH cur USING COVERING INDEX cur_lease (lease${side}?)`),
    );
  });

  it("seeks to a key inside a lease, without sorting", () => {
    expect(plan(keySql.aroundInLease).filter((line) => /^(SEARCH|SCAN) cur|TEMP/.test(line))).toEqual(
      ["<", ">"].map((side) => `SEARCH cur USING COVERING INDEX cur_lease ((lease,key)${side}(?,?))`),
    );
  });
});

describe("reading an older state", () => {
  it.each([
    ["a range", scanSql.past(scan(between)), byKey],
    ["a range with recent changes", scanSql.past({ ...scan(between), skips: true }), byKey],
    ["a range in descending order", scanSql.past(scan(between, "keyDescending")), byKey],
    ["the size of a range with recent changes", scanSql.bytesPast({ ...scan(between), skips: true }), byKey],
    ["count", scanSql.countPast(from), fromKey],
  ])("%s iterates over the keys and follows their version chains", (_what, sql, seek) => {
    const found = plan(sql);
    expect(found.filter((line) => line === seek)).toHaveLength(1);
    expect(found.filter((line) => line === byId)).toHaveLength(1);
    expect(found).toEqual(expect.arrayContaining(chain));
    expect(found.filter((line) => /^SCAN (cur|c|r|rev)\b|^CORRELATED LIST/.test(line))).toEqual([]);
    expect(found).not.toContain(sort);
  });
});

describe("the history", () => {
  it.each([
    ["one change", revisionSql.get, [byId]],
    ["a list of changes, in the order of the list,", revisionSql.listed, [listed, joined]],
    ["the size of a list of changes", revisionSql.listedBytes, [listed, byId]],
    ["changes since", revisionSql.since, ["SEARCH r USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)"]],
    ["tombstones", revisionSql.tombstones, ["SEARCH r USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)"]],
    ["deleting tombstones", revisionSql.dropTombstones, ["SEARCH rev USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)"]],
    [
      "deleting predecessors",
      revisionSql.dropPrevious,
      [
        "SEARCH rev USING INTEGER PRIMARY KEY (rowid=?)",
        "LIST SUBQUERY 1",
        "SEARCH rev USING INTEGER PRIMARY KEY (rowid>? AND rowid<?)",
      ],
    ],
  ])("%s seeks by id", (_what, sql, expected) => {
    expect(plan(sql)).toEqual(expected);
  });

  it("never scans a table to find where a compaction step ends", () => {
    expect(plan(revisionSql.stepEnd).filter((line) => /^SCAN (rev|r|o|cur|c)\b/.test(line))).toEqual([]);
  });
});

describe("revision timestamps", () => {
  const { newest, ...others } = timestampSql;

  it.each(Object.entries(others))("are never scanned for '%s'", (_name, sql) => {
    expect(plan(sql).filter((line) => /^SCAN (moment|rev)\b/.test(line))).toEqual([]);
  });

  it("are read in descending order with LIMIT 1 for the newest one", () => {
    expect([plan(newest), newest]).toEqual([["SCAN moment"], expect.stringMatching(/ORDER BY first DESC LIMIT 1$/)]);
  });
});
