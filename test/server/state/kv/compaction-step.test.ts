/** Tests of compaction: which revisions stay readable, which rows are deleted, and resuming after a restart. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { failure, none, range, StateFixture } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

/** Returns `revision.position` of every change in the file. */
function changesLeft(): string[] {
  return fixture
    .rows("SELECT (id >> 20) || '.' || (id & 1048575) FROM rev ORDER BY id")
    .map((row) => (row as string[])[0] ?? "");
}

describe("a compaction", () => {
  it("returns the current revision and does not increment it", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    const applied = fixture.compact(2);
    expect(applied.result).toEqual({ kind: "ok", revision: 3, response: { kind: "compact" } });
    expect([fixture.reader.compactRevision(), applied.changes]).toEqual([2, undefined]);
  });

  it("rejects a future revision and an already compacted revision", () => {
    fixture.put("a", "1");
    expect(failure(fixture.compact(3))).toBe(status.FutureRev.message);
    expect(failure(fixture.compact(2))).toBeUndefined();
    expect(failure(fixture.compact(2))).toBe(status.Compacted.message);
    expect(failure(fixture.compact(1))).toBe(status.Compacted.message);
  });

  it("accepts revision 0 once, as etcd does, and never a negative revision", () => {
    expect(fixture.reader.compactRevision()).toBe(-1);
    expect(failure(fixture.compact(-5))).toBe(status.Compacted.message);
    expect(failure(fixture.compact(0))).toBeUndefined();
    expect(failure(fixture.compact(0))).toBe(status.Compacted.message);
  });

  it("makes older revisions unreadable immediately, before any row is deleted", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.compact(3);
    expect(changesLeft()).toEqual(["2.0", "3.0"]);
    expect(() => fixture.list("a", none, { revision: 2n })).toThrow(status.Compacted.message);
  });

  it("keeps each key's newest change at or before the compact revision, and all later changes", () => {
    fixture.put("a", "1"); // 2
    fixture.put("a", "2"); // 3
    fixture.put("b", "1"); // 4
    fixture.put("a", "3"); // 5
    fixture.compact(4);
    fixture.sweep();
    expect(changesLeft()).toEqual(["3.0", "4.0", "5.0"]);
    expect(fixture.list("a", "c", { revision: 4n })).toEqual(["a=2", "b=1"]);
  });

  it("deletes an earlier tombstone with its key, and keeps a tombstone at the compact revision until the next compaction", () => {
    fixture.put("a", "1"); // 2
    fixture.del("a"); // 3
    fixture.put("b", "1"); // 4
    fixture.del("b"); // 5
    fixture.compact(5);
    fixture.sweep();
    expect(changesLeft()).toEqual(["5.0"]);
    expect(fixture.rows("SELECT count(*) FROM cur")).toEqual([[1]]);
    fixture.put("c", "1"); // 6
    fixture.compact(6);
    fixture.sweep();
    expect(changesLeft()).toEqual(["6.0"]);
    expect(fixture.rows("SELECT count(*) FROM cur")).toEqual([[1]]);
  });

  it("keeps a key that was put again after its tombstone", () => {
    fixture.put("a", "1"); // 2
    fixture.del("a"); // 3
    fixture.put("a", "2"); // 4
    fixture.compact(4);
    fixture.sweep();
    expect(changesLeft()).toEqual(["4.0"]);
    expect(fixture.list("a")).toEqual(["a=2"]);
    expect(fixture.put("a", "3")).toBe(5);
    expect(fixture.reader.range(range("a")).kvs[0]?.version).toBe(2n);
  });

  it("never lowers the revision, even if it deletes the newest change", () => {
    fixture.put("a", "1"); // 2
    fixture.del("a"); // 3
    fixture.put("b", "1"); // 4
    fixture.del("b"); // 5
    fixture.compact(5);
    fixture.sweep();
    fixture.txn({}); // advances the applied index but not the revision
    fixture.reopen();
    expect(fixture.reader.revision()).toBe(5);
    expect(fixture.put("c", "1")).toBe(6);
  });

  it("resumes after a restart, even if a second compaction was requested meanwhile", () => {
    for (let n = 0; n < 20; n++) fixture.put("a", String(n));
    fixture.compact(10);
    expect(fixture.state.compactStep(4)).toBe(true);
    fixture.compact(20);
    fixture.reopen();
    expect(fixture.reader.compactRevision()).toBe(20);
    fixture.sweep();
    expect(changesLeft()).toEqual(["20.0", "21.0"]);
    expect(fixture.state.compactStep()).toBe(false);
  });

  it("runs in steps of a bounded number of rows, which may split a revision", () => {
    for (let n = 0; n < 9; n++) fixture.put(`k${n}`, "1");
    fixture.del("k", "l"); // 11: nine tombstones
    fixture.put("z", "1"); // 12
    fixture.compact(12);
    fixture.merge();
    let steps = 0;
    while (fixture.state.compactStep(4)) steps += 1;
    expect(steps).toBe(5);
    expect(changesLeft()).toEqual(["12.0"]);
  });
});

it.each([1, 2, 5])("has every change from the swept revision on, after each step of %i rows", (rowsMax) => {
  for (let round = 0; round < 3; round += 1) {
    for (const key of ["a", "b", "c", "a"]) fixture.put(key, "v");
    fixture.del("a", "z");
  }
  const page = { position: 0, changesMax: 100, bytesMax: Infinity, readsUnswept: true };
  const read = (from: number) =>
    fixture.reader
      .changesSince(from, 100, Infinity, page)
      .flatMap(({ revision, changes }) =>
        changes.map((change) => ({ revision, kv: change.kv, previous: change.previous() })),
      );
  const all = read(2);
  for (const target of [6, 14, 16]) {
    fixture.compact(target);
    expect(fixture.reader.sweptRevision()).toBeLessThan(target);
    do {
      const swept = fixture.reader.sweptRevision();
      const left = all.filter(({ revision }) => revision >= swept);
      expect(read(swept)).toEqual(left.map((one) => (one.revision === swept ? { ...one, previous: undefined } : one)));
      expect(() => read(swept - 1)).toThrow(status.Compacted.message);
    } while (fixture.state.compactStep(rowsMax));
  }
});
