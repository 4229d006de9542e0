/** The files of a state whose key index lags: which ones are merged, how their lag is recorded, and how damage to them is reported. */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import type { RequestOp } from "../../../../proto/gen/etcd/rpc.js";
import { hashKvAt, snapshotStatus } from "../../../../src/server/offline/snapshot-status.js";
import { Database } from "../../../../src/server/sqlite/database.js";
import { checkStateFile, receiveStateFile } from "../../../../src/server/state/file/inspect-state-file.js";
import { openStateReader } from "../../../../src/server/state/file/open-reader.js";
import type { StateOptions } from "../../../../src/server/state/file/open-state.js";
import { restoreState } from "../../../../src/server/state/file/restore.js";
import { privateRecentMemory } from "../../../../src/server/state/index/memory.js";
import { SkipList } from "../../../../src/server/state/index/skip-list.js";
import { RevisionTable } from "../../../../src/server/state/kv/revision-table.js";
import { op, range, StateFixture, stageKeys, text, tinyLimits, toEnd } from "../state-fixture.js";

let fixture: StateFixture;
let path: string;
const pairs = ["a=3", "c=2", "d=1", "e=1", "f=1"];

/** Leaves the watermark at revision 3, a merge up to revision 7 that has written `a` and `b`, and an active memtable up to revision 9. */
beforeEach(() => {
  fixture = new StateFixture({ groupCommit: true });
  path = join(fixture.dir, "state-1.db");
  fixture.grant(5n);
  fixture.put("a", "1");
  fixture.put("c", "1");
  fixture.merge();
  fixture.put("a", "2");
  fixture.put("b", "1");
  fixture.put("c", "2", { lease: 5n });
  fixture.put("d", "1");
  fixture.state.mergeStep(2);
  fixture.txn({ success: [op.put("a", "3"), op.del("b"), op.put("e", "1", { lease: 5n })] });
  fixture.put("f", "1");
  fixture.state.commit();
});
afterEach(() => {
  vi.restoreAllMocks();
  fixture.close();
});

const corrupt = expect.objectContaining({ reason: "corrupt", message: expect.stringContaining("replace this member") });

function restartAfterCrash(options: Partial<StateOptions> = {}): StateFixture {
  const restarted = new StateFixture(options, fixture);
  onTestFinished(() => restarted.close());
  return restarted;
}

/** Returns what plain SQL shows: the version in the header, the lag record, and the live keys with their mod revisions. */
function plainView(file: string): unknown {
  const database = new BetterSqlite3(file, { readonly: true });
  const column = (sql: string): unknown[] => database.prepare(sql).pluck().all();
  const view = {
    version: database.pragma("user_version", { simple: true }),
    lag: column("SELECT k || '=' || v FROM meta WHERE k = 'indexed_revision' OR k LIKE 'merge%' ORDER BY k"),
    keys: column("SELECT key || '@' || (id >> 20) FROM cur WHERE NOT dead ORDER BY key"),
  };
  database.close();
  return view;
}

const merged = { version: 7, lag: [], keys: ["a@8", "c@6", "d@7", "e@8", "f@9"] };
const lagging = {
  version: 7,
  lag: ["indexed_revision=3", "merge_key=b", "merge_revision=7"],
  keys: ["a@4", "b@5", "c@3"],
};

describe("plain SQL", () => {
  it("shows the record of the lag while the index lags", () => {
    expect(plainView(path)).toEqual(lagging);
  });

  it("shows a complete index in a file that was closed cleanly", () => {
    fixture.state.close();
    expect(plainView(path)).toEqual(merged);
  });

  it("shows a complete index in an export, whose original still lags", () => {
    fixture.state.exportTo(join(fixture.dir, "copy.db"));
    expect([plainView(join(fixture.dir, "copy.db")), plainView(path)]).toEqual([merged, lagging]);
  });

  it("shows a complete index at a read point, including the uncommitted batches", () => {
    fixture.put("g", "1");
    const held = fixture.state.holdReadPoint();
    expect(held?.facts.index).toBe(fixture.reader.appliedIndex());
    expect(plainView(path)).toEqual({ ...merged, keys: [...merged.keys, "g@10"] });
    held?.release();
  });

  it("shows a complete index in a defragmentation's copy once the copy is durable", () => {
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    const copy = fixture.state.openCopy("state-2.db");
    copy.apply(
      [fixture.entry({ $case: "txn", value: { compare: [], success: [op.del("f")], failure: [] } })],
      "paused",
    );
    copy.makeDurable("throttled");
    copy.close();
    expect(plainView(join(fixture.dir, "state-2.db"))).toEqual({ ...merged, keys: merged.keys.slice(0, -1) });
  });

  it("shows a lagging index in a copy that was made durable during the pause, and the state can switch to that copy", () => {
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    const copy = fixture.state.openCopy("state-2.db");
    const entry = fixture.entry({ $case: "txn", value: { compare: [], success: [op.del("f")], failure: [] } });
    fixture.state.apply([entry]);
    copy.apply([entry], "paused");
    copy.makeDurable("paused");
    expect(plainView(join(fixture.dir, "state-2.db"))).toEqual({
      ...merged,
      lag: ["indexed_revision=9"],
    });
    fixture.state.switchFile("state-2.db", () => undefined);
    copy.close();
    expect(fixture.list("a", toEnd)).toEqual(pairs.slice(0, -1));
  });

  it("shows a complete index after a lagging file is restored as a snapshot", () => {
    const database = new BetterSqlite3(path, { readonly: true });
    writeFileSync(join(fixture.dir, "raw.db"), database.serialize());
    database.close();
    restoreState({ dir: fixture.dir, file: "raw.db", clusterId: 1n, members: [], bumpRevision: 100n });
    expect(plainView(join(fixture.dir, "raw.db"))).toEqual(merged);
  });
});

describe("an export of a lagging file", () => {
  it("is in rollback journal mode like any snapshot, so that SQLite can open it on read-only media", () => {
    fixture.state.exportTo(join(fixture.dir, "copy.db"));
    expect([...readFileSync(join(fixture.dir, "copy.db")).subarray(18, 20)]).toEqual([1, 1]);
  });
});

describe("a restart", () => {
  it("after a crash resumes the merge, and needs no disk space to start", () => {
    const restarted = restartAfterCrash();
    expect(statSync(join(restarted.dir, "state-1.db-wal")).size).toBe(0);
    expect(plainView(join(restarted.dir, "state-1.db"))).toEqual(lagging);
    expect([restarted.list("a", toEnd), restarted.reader.leaseKeys(5n).map(text)]).toEqual([pairs, ["c", "e"]]);
    restarted.merge();
    expect(plainView(join(restarted.dir, "state-1.db"))).toEqual(merged);
  });

  it.each([384, 512])("with memtables of %i bytes merges the changes that do not fit", (tableBytes) => {
    const restarted = restartAfterCrash({ recent: privateRecentMemory({ ...tinyLimits, tableBytes }) });
    expect(plainView(join(restarted.dir, "state-1.db"))).toEqual(merged);
  });

  it.each([384, 512])("uses the large memtables if the changes do not fit in %i bytes", (smallTableBytes) => {
    const restarted = restartAfterCrash({
      recent: privateRecentMemory({ ...tinyLimits, smallTableBytes, tableBytes: 4096 }),
    });
    expect(statSync(join(restarted.dir, "state-1.db-wal")).size).toBe(0);
    expect(restarted.list("a", toEnd)).toEqual(pairs);
    restarted.merge();
    expect(plainView(join(restarted.dir, "state-1.db"))).toEqual(merged);
  });

  it("after a shutdown on a nearly full disk finds the last batch, and an index that still lags", () => {
    fixture.put("g", "1");
    vi.spyOn(Database.prototype, "freeBytes").mockReturnValue(4096);
    fixture.state.close();
    expect(plainView(path)).toEqual(lagging);
    fixture.reopen();
    expect(fixture.list("a", toEnd)).toEqual([...pairs, "g=1"]);
  });
});

it("physical compaction never passes the watermark, and finishes although writes continue", () => {
  fixture.compact(9);
  let steps = 0;
  for (; fixture.state.compactStep(2); steps++) {
    expect(steps).toBeLessThan(50);
    fixture.state.commit();
    const [[watermark, dangling, tail]] = fixture.rows(`SELECT v,
      (SELECT count(*) FROM cur WHERE id NOT IN (SELECT id FROM rev)),
      (SELECT count(DISTINCT id >> 20) FROM rev WHERE id >> 20 > v)
      FROM (SELECT min(v) v FROM meta WHERE k IN ('indexed_revision', 'revision'))`) as [[number, number, number]];
    expect({ dangling, tail }).toEqual({ dangling: 0, tail: fixture.reader.revision() - watermark });
    fixture.put("z", `${steps}`);
  }
  expect(fixture.rows("SELECT count(*) FROM rev WHERE id >> 20 <= 9")).toEqual([[pairs.length]]);
});

const putAll = (value: string) => Array.from({ length: 100 }, (_, n) => op.put(`k${100 + n}`, value));

it("a descending range with a limit reads only as many recent keys as it needs", () => {
  fixture.txn({ success: putAll("1") });
  const copies = vi.spyOn(SkipList.prototype, "key");
  const { kvs, count } = fixture.reader.range({ ...range("a", toEnd), sortOrder: 2, limit: 2n });
  expect([kvs.map(({ key }) => text(key)), count]).toEqual([["k199", "k198"], 105]);
  // Only the key that ends the window is copied.
  expect(copies).toHaveBeenCalledTimes(1);
});

it.each([0n, 11n])("a range at revision %i does not load the old values of recently overwritten keys", (revision) => {
  fixture.txn({ success: putAll("1") });
  fixture.merge();
  fixture.txn({ success: putAll("2").filter((_, n) => n % 2 === 0) });
  fixture.put("z", "1");
  const loads = vi.spyOn(RevisionTable.prototype, "assertChecksum");
  const { kvs } = fixture.reader.range({ ...range("k", toEnd), limit: 3n, revision });
  expect(kvs.map(({ key, value }) => `${text(key)}=${text(value)}`)).toEqual(["k100=2", "k101=1", "k102=2"]);
  // One more key shows whether the range continues.
  expect(loads).toHaveBeenCalledTimes(4);
});

it("sorted and filtered ranges over many recent changes give the same results as after a merge", () => {
  const keys = Array.from({ length: 600 }, (_, n) => `k${1000 + ((n * 37) % 600)}`);
  const change = (part: readonly string[], operation: (key: string) => RequestOp): void => {
    for (let at = 0; at < part.length; at += 7) fixture.txn({ success: part.slice(at, at + 7).map(operation) });
  };
  change(keys, (key) => op.put(key, "1"));
  fixture.merge();
  // The oldest index rows are all out of date, and the newest are mostly current.
  change([...keys.slice(0, 250), ...keys.filter((_, n) => n > 250 && n % 9 === 0)], (key) => op.put(key, "2"));
  fixture.state.mergeStep(60);
  change(keys.slice(200, 300), (key) => op.del(key));
  change(keys.slice(280, 320), (key) => op.put(key, "3"));
  const requests = [0, 1, 2, 3].flatMap((sortTarget) =>
    [1, 2].flatMap((sortOrder) =>
      [0n, 1n, 20n, 300n].flatMap((limit) =>
        [{}, { keysOnly: true }, { minModRevision: 90n }, { maxCreateRevision: 50n }].map((rest) =>
          Object.assign(range("k", toEnd), { sortTarget, sortOrder, limit }, rest),
        ),
      ),
    ),
  );
  const results = (): unknown[] =>
    requests.map((request) =>
      fixture.reader.range(request).kvs.map(({ key, modRevision }) => `${text(key)}@${modRevision}`),
    );
  const lagged = results();
  fixture.merge();
  expect(lagged).toEqual(results());
});

function damage(sql: string): void {
  const database = new BetterSqlite3(path);
  database.exec(sql);
  database.close();
}

function readOffline(): unknown {
  const handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
  onTestFinished(() => handle.close());
  return handle.reader.range(range("a", toEnd));
}

describe("a lagging file", () => {
  it("is read correctly by the offline tools", async () => {
    expect(await snapshotStatus(path)).toMatchObject({ revision: 9, keys: 5, hash: fixture.reader.hashAll() });
    expect(await hashKvAt(path, 6)).toEqual(fixture.reader.hashKv(6));
  });

  it.each([
    ["no watermark", "DELETE FROM meta WHERE k = 'indexed_revision'"],
    ["a changed watermark", "UPDATE meta SET v = 4 WHERE k = 'indexed_revision'"],
    ["a changed merge revision", "UPDATE meta SET v = 6 WHERE k = 'merge_revision'"],
    ["a changed merge key", "UPDATE meta SET v = x'63' WHERE k = 'merge_key'"],
    ["a damaged name of the merge key", "UPDATE meta SET k = 'merge_kex' WHERE k = 'merge_key'"],
    ["no merge revision", "DELETE FROM meta WHERE k = 'merge_revision'"],
    ["no merge key", "DELETE FROM meta WHERE k = 'merge_key'"],
    ["no checksum", "DELETE FROM meta WHERE k = 'lag_checksum'"],
    ["no first change after the watermark", "DELETE FROM rev WHERE id >> 20 = 4"],
    ["no last change of the merge", "DELETE FROM rev WHERE id >> 20 = 7"],
    ["a gap inside a revision", "DELETE FROM rev WHERE id = (8 << 20) + 1"],
    ["no last change of a transaction", "DELETE FROM rev WHERE id = (8 << 20) + 2"],
    ["no newest change", "DELETE FROM rev WHERE id >> 20 = 9"],
    ["a damaged change", "UPDATE rev SET del = 1 WHERE id >> 20 = 6"],
  ])("with %s is reported as corrupt", (_what, sql) => {
    damage(sql);
    expect(readOffline).toThrow(corrupt);
    expect(checkStateFile(path)).toMatchObject({ kind: "refused" });
    expect(() => restartAfterCrash()).toThrow(corrupt);
  });
});

describe("a file of an earlier release with keys in the staging table", () => {
  it("is read correctly without a writer, and a writer moves them to the key index", async () => {
    fixture.compact(6);
    const expected = [fixture.reader.hashAll(), fixture.reader.hashKv(0), fixture.reader.hashKv(7)] as const;
    fixture.state.close();
    stageKeys(path, "key IN (x'62', x'63', x'66')");
    expect(await snapshotStatus(path)).toMatchObject({ keys: 5, hash: expected[0] });
    expect([await hashKvAt(path, 0), await hashKvAt(path, 7)]).toEqual(expected.slice(1));
    expect(fixture.rows("SELECT count(*) FROM young")).toEqual([[3]]);
    fixture.reopen();
    expect(plainView(path)).toEqual(merged);
    expect([fixture.reader.hashAll(), fixture.reader.leaseKeys(5n).map(text)]).toEqual([expected[0], ["c", "e"]]);
  });

  it("keeps them when it is installed as a snapshot", () => {
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    stageKeys(join(fixture.dir, "state-2.db"));
    expect(receiveStateFile(join(fixture.dir, "state-2.db"))).toMatchObject({ kind: "intact" });
    fixture.state.switchFile("state-2.db", () => undefined);
    expect(fixture.list("a", toEnd)).toEqual(pairs);
  });
});

it("a lagging file of schema 5, whose header has the version 1005, opens with the same content", async () => {
  const hash = fixture.reader.hashAll();
  damage("DROP TABLE dictionary; CREATE TABLE young AS SELECT * FROM cur LIMIT 0; PRAGMA user_version = 1005");
  expect(await snapshotStatus(path)).toMatchObject({ revision: 9, keys: 5, hash });
  const restarted = restartAfterCrash();
  expect(plainView(join(restarted.dir, "state-1.db"))).toEqual(lagging);
  expect([restarted.list("a", toEnd), restarted.reader.hashAll()]).toEqual([pairs, hash]);
});
