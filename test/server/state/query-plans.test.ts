/** Pins SQLite's query plans, so that a statement that starts to scan or sort fails here and not in production. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { keySql } from "../../../src/server/state/key-index.js";
import { type Interval, type Scan, type ScanOrder, scanSql } from "../../../src/server/state/range-scan.js";
import { packed, revisionSql } from "../../../src/server/state/revision-table.js";
import { stateSchema } from "../../../src/server/state/schema.js";
import { timestampSql } from "../../../src/server/state/timestamp-table.js";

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

function scan(interval: Interval, order: ScanOrder = "keyAscending", filtered = false): Scan {
  return { interval, order, filter: filtered ? filter : undefined, rowsMax: 10 };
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

/** The plan for an ordered merge of both key tables. */
function merged(...steps: string[]): string[] {
  return ["MERGE (UNION ALL)", "LEFT", ...steps, "RIGHT", ...steps];
}

/** The plan for reading both key tables in sequence. */
function both(...steps: string[]): string[] {
  return ["COMPOUND QUERY", "LEFT-MOST SUBQUERY", ...steps, "UNION ALL", ...steps];
}

function within(steps: readonly string[]): string[] {
  return ["CO-ROUTINE (subquery-2)", ...steps, "SCAN (subquery-2)"];
}

function attached(table: string): string {
  return `SEARCH ${table} USING COVERING INDEX ${table}_lease (lease=?)`;
}

describe("reading the newest state", () => {
  it.each([
    ["get", scanSql.latestOne, both(exactKey, joined)],
    ["one key", scanSql.latest(scan(one)), within(merged(exactKey, joined))],
    ["a range", scanSql.latest(scan(between)), within(merged(byKey, joined))],
    ["a range as one row", packed(scanSql.latest(scan(between))), within(merged(byKey, joined))],
    ["an unbounded range", scanSql.latest(scan(from)), within(merged(fromKey, joined))],
    ["a range in descending order", scanSql.latest(scan(between, "keyDescending")), within(merged(byKey, joined))],
    ["a filtered range", scanSql.latest(scan(between, "keyAscending", true)), within(merged(byKey, joined))],
    ["keys only", scanSql.latestKeys(scan(between)), merged(byKey)],
    ["the references for a deletion", scanSql.latestRefs(between), merged(byKey)],
    [
      "count",
      scanSql.countLatest(between),
      ["SCAN CONSTANT ROW", "SCALAR SUBQUERY 1", byKey, "SCALAR SUBQUERY 2", byKey],
    ],
    [
      "count up to a limit",
      scanSql.countUpTo(from),
      [
        "SCAN CONSTANT ROW",
        ...[2, 4].flatMap((n) => [
          `SCALAR SUBQUERY ${n}`,
          `CO-ROUTINE (subquery-${n - 1})`,
          fromKey,
          `SCAN (subquery-${n - 1})`,
        ]),
      ],
    ],
    ["sorted ids", scanSql.latestIds(scan(between, "modDescending")), [...within(both(byKey)), sort]],
    ["sorted keys only", scanSql.latestKeys(scan(from, "createAscending")), merged(fromKey, sort)],
  ])("%s seeks, and sorts only what has to be sorted", (_what, sql, expected) => {
    expect(plan(sql)).toEqual(expected);
  });

  it.each([
    ["get", scanSql.latestOne],
    ["one key", scanSql.latest(scan(one))],
    ["a range", scanSql.latest(scan(between))],
    ["keys only", scanSql.latestKeys(scan(between))],
    ["sorted ids", scanSql.latestIds(scan(between, "modDescending"))],
    ["an older range", scanSql.past(scan(between))],
    ["the end of a compaction step", revisionSql.stepEnd],
  ])("%s is not prepared again for other parameters", (_what, sql) => {
    expect(sql).not.toMatch(/LIMIT \?/);
    if (sql.includes("JOIN")) expect(sql).not.toMatch(/ = \?/);
  });

  it("finds the keys of a lease through the partial indexes", () => {
    expect(plan(keySql.get)).toEqual(both(exactKey));
    expect(plan(keySql.ofLease)).toEqual(["MERGE (UNION ALL)", "LEFT", attached("cur"), "RIGHT", attached("young")]);
    expect(plan(keySql.leaseNeighbours).filter((line) => /^SEARCH (cur|young)/.test(line))).toEqual(
      ["cur", "young"].flatMap((table) =>
        ["<", ">"].map((side) => `SEARCH ${table} USING COVERING INDEX ${table}_lease (lease${side}?)`),
      ),
    );
  });

  it("seeks to a key inside a lease, without sorting", () => {
    expect(plan(keySql.aroundInLease).filter((line) => /^(SEARCH|SCAN) (cur|young)|TEMP/.test(line))).toEqual(
      ["cur", "young"].flatMap((table) =>
        ["<", ">"].map((side) => `SEARCH ${table} USING COVERING INDEX ${table}_lease ((lease,key)${side}(?,?))`),
      ),
    );
  });

  it("seeks by key when moving keys out of the staging table", () => {
    expect(plan(keySql.nextStaged)).toEqual([fromKey]);
    expect(plan(keySql.move)).toEqual(["SEARCH young USING PRIMARY KEY (key>? AND key<?)"]);
    expect(plan(keySql.dropMoved)).toEqual(["SEARCH young USING PRIMARY KEY (key>? AND key<?)"]);
  });
});

describe("reading an older state", () => {
  it.each([
    ["a range", scanSql.past(scan(between)), byKey],
    ["a range in descending order", scanSql.past(scan(between, "keyDescending")), byKey],
    ["count", scanSql.countPast(from), fromKey],
  ])("%s iterates over the keys and follows their version chains", (_what, sql, seek) => {
    const found = plan(sql);
    expect(found.filter((line) => line === seek)).toHaveLength(2);
    expect(found.filter((line) => line === byId)).toHaveLength(2);
    expect(found).toEqual(expect.arrayContaining(chain));
    expect(found.filter((line) => /^SCAN (cur|young|c|r|rev)\b/.test(line))).toEqual([]);
    expect(found).not.toContain(sort);
  });
});

describe("the history", () => {
  it.each([
    ["one change", revisionSql.get, [byId]],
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
