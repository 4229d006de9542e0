/** Tests of a reader that runs concurrently with the writer thread. It sees the latest commit, and never a partial one. */

import { once } from "node:events";
import { existsSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { WireError } from "../../../../proto/status.js";
import { InvariantError } from "../../../../src/base/invariant.js";
import type { StorageFailure } from "../../../../src/server/sqlite/storage-errors.js";
import { openStateReader, type StateReaderHandle } from "../../../../src/server/state/file/open-reader.js";
import { toMembership } from "../../../../src/server/state/file/small-tables.js";
import { sharedRecentMemory } from "../../../../src/server/state/index/memory.js";
import { startThread } from "../bundled-thread.js";
import { clusterId, memberId, op, range, StateFixture, text, toEnd, txn } from "../state-fixture.js";
import type { WriterData } from "../writer-thread.js";

let fixture: StateFixture;
let handle: StateReaderHandle;
beforeEach(() => {
  fixture = new StateFixture();
  handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
});
afterEach(() => {
  handle.close();
  fixture.close();
});

function values(prefix = "\0"): string[] {
  return handle.reader.range(range(prefix, toEnd)).kvs.map(({ key, value }) => `${text(key)}=${text(value)}`);
}

/** Returns the results of all of a reader's queries. */
function queryAll({ reader }: Pick<StateReaderHandle, "reader">): unknown {
  return [
    reader.range(range("a", toEnd)),
    reader.readTxn(txn({ success: [op.range("a")] })),
    reader.changesSince(2, 10).map(({ revision, changes }) => [revision, changes.map((one) => [one.kind, one.kv])]),
    [reader.leases(), reader.lease(7n), reader.leaseKeys(7n)],
    [reader.members(), toMembership(reader.members()), reader.isRemoved(5n), reader.isRemoved(memberId)],
    [reader.alarms(), reader.clusterVersion(), reader.downgradeTarget()],
    [reader.hashKv(0), reader.hashAll(), reader.stateMarks(), reader.size()],
    [reader.revision(), reader.compactRevision(), reader.appliedIndex(), reader.appliedTerm()],
  ];
}

/** Returns whether this process has memory-mapped the database file itself. The WAL index is always mapped. */
function isMapped(): boolean {
  return /state-1\.db$/m.test(readFileSync("/proc/self/maps", "utf8"));
}

/** Checkpoints the WAL into the database file. */
function checkpoint(): void {
  const database = new BetterSqlite3(join(fixture.dir, "state-1.db"));
  database.pragma("wal_checkpoint(PASSIVE)");
  database.close();
}

function alarm(action: 1 | 2): void {
  fixture.apply({ $case: "alarm", value: { action, memberID: memberId, alarm: 1 } });
}

describe("a reader with its own connection", () => {
  it("sees every commit immediately, both rows and counters", () => {
    const { reader } = handle;
    expect([reader.revision(), reader.appliedIndex(), values()]).toEqual([1, 1, []]);
    fixture.put("a", "1");
    expect(values()).toEqual(["a=1"]);
    expect([reader.revision(), reader.appliedIndex(), reader.appliedTerm()]).toEqual([2, 2, 1]);
    fixture.put("b", "1");
    // Counters that are read on their own are cached from the last read.
    expect(reader.revision()).toBe(2);
    handle.invalidate("no auth");
    expect([reader.revision(), reader.appliedIndex()]).toEqual([3, 3]);
  });

  it("returns the same results as the writer's own reader", () => {
    fixture.grant(7n, 30);
    fixture.put("a", "1", { lease: 7n });
    fixture.put("a", "2", { lease: 7n });
    alarm(1);
    fixture.apply({ $case: "clusterVersionSet", value: { version: "3.7.0" } });
    fixture.apply({ $case: "downgrade", value: { action: 1, version: "3.6.0" } });
    fixture.change("addLearner", 5n, {
      $case: "memberAdd",
      value: { id: 5n, peerUrls: ["http://b:1"], learner: true },
    });
    fixture.change("remove", 5n, { $case: "memberRemove", value: { id: 5n } });
    fixture.compact(2);
    expect(queryAll(handle)).toEqual(queryAll({ reader: fixture.reader }));
  });

  it("drops cached alarms when they are disarmed", () => {
    expect(handle.reader.alarms()).toEqual([]);
    alarm(1);
    expect(handle.reader.alarms()).toEqual([{ memberId, type: "NOSPACE" }]);
    alarm(2);
    expect(handle.reader.alarms()).toEqual([]);
  });

  it("stays usable after a rejected read", () => {
    fixture.put("a", "1");
    expect(() => handle.reader.range(range("a", "", { revision: 9n }))).toThrow(WireError);
    expect(values()).toEqual(["a=1"]);
  });

  it("memory-maps an idle file, and still sees every commit, including checkpointed ones", () => {
    const expected = new Map<string, string>();
    for (let round = 0; round < 4; round += 1) {
      for (let n = 0; n < 50; n += 1) {
        const [key, value] = [`k${String((n * 7 + round) % 120).padStart(3, "0")}`, "x".repeat(2000 + round)];
        fixture.put(key, value);
        expected.set(key, value);
      }
      if (round % 2 === 1) checkpoint();
      const pairs = [...expected].toSorted(([a], [b]) => (a < b ? -1 : 1)).map((pair) => pair.join("="));
      expect([values(), values()]).toEqual([pairs, pairs]);
      expect(isMapped()).toBe(false);
      for (let read = 0; read < 250; read += 1) expect(values().length).toBe(pairs.length);
      expect(isMapped()).toBe(true);
      expect(values()).toEqual(pairs);
    }
  });

  it("holds no snapshot between reads, so the WAL can be truncated", () => {
    for (let n = 0; n < 50; n++) fixture.put("a", "x".repeat(1000));
    expect(values()).toHaveLength(1);
    const other = new BetterSqlite3(join(fixture.dir, "state-1.db"));
    expect(other.pragma("wal_checkpoint(TRUNCATE)")).toEqual([{ busy: 0, log: 0, checkpointed: 0 }]);
    other.close();
    expect(statSync(join(fixture.dir, "state-1.db-wal")).size).toBe(0);
    expect(values()).toHaveLength(1);
  });

  it("reuses one snapshot within an event-loop iteration, unless it is notified of a newer commit", () => {
    const ends: (() => void)[] = [];
    handle.close();
    handle = openStateReader({ dir: fixture.dir, file: "state-1.db", afterIteration: (work) => ends.push(work) });
    const endIteration = (): void => ends.splice(0).forEach((work) => work());
    fixture.put("a", "1");
    handle.invalidate("no auth");
    expect(values()).toEqual(["a=1"]);
    fixture.put("a", "2");
    expect(values()).toEqual(["a=1"]);
    expect(() => handle.reader.range(range("a", "", { revision: 9n }))).toThrow(WireError);
    expect(values()).toEqual(["a=2"]);
    fixture.put("a", "3");
    handle.invalidate("no auth");
    expect([values(), handle.reader.revision()]).toEqual([["a=3"], 4]);
    fixture.put("a", "4");
    endIteration();
    const other = new BetterSqlite3(join(fixture.dir, "state-1.db"));
    expect(other.pragma("wal_checkpoint(TRUNCATE)")).toEqual([{ busy: 0, log: 0, checkpointed: 0 }]);
    other.close();
    expect(values()).toEqual(["a=4"]);
    handle.close();
    endIteration();
    handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
  });

  it("does not write, and does not checkpoint the file when it closes", () => {
    fixture.put("a", "1");
    const path = join(fixture.dir, "state-1.db");
    const before = statSync(path).size;
    fixture.state.close();
    const wal = new BetterSqlite3(path);
    wal.pragma("wal_autocheckpoint = 0");
    wal.exec("CREATE TABLE probe(n)");
    const late = openStateReader({ dir: fixture.dir, file: "state-1.db" });
    // Keep this connection from checkpointing anything into the file.
    wal.pragma("query_only = 1");
    expect(late.reader.revision()).toBe(2);
    handle.close();
    late.close();
    expect(existsSync(`${path}-wal`)).toBe(true);
    wal.close();
    expect(statSync(path).size).toBeGreaterThanOrEqual(before);
    fixture.reopen();
    handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
  });

  it("switches to another file, and throws if that file is older", () => {
    fixture.put("a", "1");
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    fixture.put("a", "2");
    expect(values()).toEqual(["a=2"]);
    expect(() => handle.switchFile("state-2.db")).toThrow(InvariantError);
    handle.close();
    handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
    fixture.state.exportTo(join(fixture.dir, "state-3.db"));
    handle.switchFile("state-3.db");
    expect([values(), handle.reader.revision()]).toEqual([["a=2"], 3]);
  });

  it("reports corruption to onFailure", () => {
    const failures: StorageFailure[] = [];
    fixture.put("a", "good");
    const watching = openStateReader({ dir: fixture.dir, file: "state-1.db", onFailure: (one) => failures.push(one) });
    const database = new BetterSqlite3(join(fixture.dir, "state-1.db"));
    database.exec("UPDATE rev SET crc = crc + 1");
    database.close();
    expect(() => watching.reader.range(range("a"))).toThrow(expect.objectContaining({ reason: "corrupt" }));
    expect(failures).toHaveLength(1);
    watching.close();
  });

  it("fails on a missing file instead of creating it", () => {
    expect(() => openStateReader({ dir: fixture.dir, file: "state-9.db" })).toThrow("SQLITE_CANTOPEN");
    expect(existsSync(join(fixture.dir, "state-9.db"))).toBe(false);
  });
});

const rows = 10;

/** Summarizes one range read. All of its values must come from one commit. */
function readRows(): { revision: number; newest: number; values: Set<string>; count: number } {
  const { kvs, revision, count } = handle.reader.range(range("row/", "row0"));
  const newest = Math.max(...kvs.map(({ modRevision }) => Number(modRevision)));
  return { revision, newest, values: new Set(kvs.map(({ value }) => text(value))), count };
}

/** Reads, in one txn, two keys that are written together. Returns their mod revisions and the revision of the read. */
function readInTxn(): number[] {
  const { response, revision } = handle.reader.readTxn(txn({ success: [op.range("row/1"), op.range("row/7")] }));
  const found = response.responses.flatMap(({ response: one }) =>
    one?.$case === "responseRange" ? one.value.kvs.map(({ modRevision }) => Number(modRevision)) : [],
  );
  return [...found, revision];
}

/** Returns the version and previous version of each change in a revision, or `undefined` if the revision is compacted. */
function changeVersions(revision: number): [number, number | undefined][] | undefined {
  try {
    const [found] = handle.reader.changesSince(revision, 1);
    return found?.changes.map((change) => [Number(change.kv.version), toNumber(change.previous()?.version)]);
  } catch (error) {
    if (error instanceof WireError) return undefined;
    throw error;
  }
}

function toNumber(value: bigint | undefined): number | undefined {
  return value === undefined ? undefined : Number(value);
}

describe("with a concurrent thread that writes, checkpoints and compacts", () => {
  it("every read sees a single commit, and counters never decrease", async () => {
    fixture.state.close();
    handle.close();
    const recent = sharedRecentMemory();
    handle = openStateReader({ dir: fixture.dir, file: "state-1.db", recent });
    const stop = new Int32Array(new SharedArrayBuffer(4));
    const writer = startThread("writer-thread.ts", {
      dir: fixture.dir,
      clusterId,
      rows,
      recent,
      stop,
    } satisfies WriterData);
    const ended = once(writer, "message");
    const { reader } = handle;
    let before = [0, 0, -1];
    let replaced = 0;
    const seen = new Set<number>();
    while (seen.size < 300 || reader.compactRevision() < 1) {
      // Lets a failure of the writer, or the test's timeout, end the loop.
      await Promise.race([ended, setImmediate()]);
      handle.invalidate("no auth");
      if (reader.revision() === 1) continue;
      const { revision, newest, values: distinct, count } = readRows();
      // The transaction is the last command in a batch, so it has the newest revision.
      expect([newest, distinct.size, count]).toEqual([revision, 1, rows]);
      const got = reader.range(range("row/3"));
      expect(Number(got.kvs[0]?.modRevision)).toBe(got.revision);
      const revisions = readInTxn();
      expect(new Set(revisions).size).toBe(1);
      for (const [version, previous] of changeVersions(got.revision) ?? []) {
        if (previous === undefined) continue;
        expect(previous).toBe(version - 1);
        replaced += 1;
      }
      const now = [reader.revision(), reader.appliedIndex(), reader.compactRevision()];
      expect(now[0]).toBeGreaterThanOrEqual(Math.max(revision, got.revision, ...revisions));
      for (const [at, value] of now.entries()) expect(value).toBeGreaterThanOrEqual(before[at] ?? Number.NaN);
      before = now;
      seen.add(revision);
    }
    Atomics.store(stop, 0, 1);
    const [rounds] = (await ended) as [number];
    expect(rounds).toBeGreaterThan(300);
    expect(replaced).toBeGreaterThan(1000);
    fixture.reopen({ bootstrap: undefined });
  });
});
