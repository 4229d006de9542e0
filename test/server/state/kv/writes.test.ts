/** Tests of puts and deletions: their responses, and the changes that watchers receive. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import type { AppliedChanges, Change, ChangePage } from "../../../../src/server/state/types.js";
import { show as showPair } from "../model.js";
import { bytes, del, failure, none, op, put, range, StateFixture, text, toEnd } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

function show(change: Change): string {
  const { kind, kv } = change;
  const previousKv = change.previous();
  return `${kind} ${text(kv.key)}=${text(kv.value)}${previousKv === undefined ? "" : ` was ${text(previousKv.value)}`}`;
}

function shown(revisions: readonly Omit<AppliedChanges, "counts">[]): [number, string[]][] {
  return revisions.map(({ revision, changes }) => [revision, Array.from(changes, show)]);
}

function readPage(from: number, revisionsMax: number, page: Partial<ChangePage>) {
  return fixture.reader
    .changesSince(from, revisionsMax, undefined, { position: 0, changesMax: 100, bytesMax: 1e6, ...page })
    .map(({ revision, changes, next }) => [revision, changes.map(({ kv }) => text(kv.key)).join(""), next]);
}

/** Formats the kind and pair of each change, without the previous pair. */
function plain(revisions: readonly Omit<AppliedChanges, "counts">[]): unknown {
  return revisions.map(({ revision, changes }) => [
    revision,
    Array.from(changes, ({ kind, kv }) => `${kind} ${showPair(kv)}`),
  ]);
}

function numbers(revisions: readonly Omit<AppliedChanges, "counts">[]): number[] {
  return revisions.map(({ revision }) => revision);
}

describe("a put", () => {
  it("counts versions from 1, and again after a deletion", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.del("a");
    fixture.put("a", "3");
    const versions = [2n, 3n, 5n].map((revision) => fixture.reader.range(range("a", none, { revision })).kvs[0]);
    expect(versions.map((kv) => [kv?.createRevision, kv?.modRevision, kv?.version])).toEqual([
      [2n, 2n, 1n],
      [2n, 3n, 2n],
      [5n, 5n, 1n],
    ]);
  });

  it("increments the revision even if the value is unchanged", () => {
    fixture.put("a", "1");
    expect(fixture.put("a", "1")).toBe(3);
  });

  it("returns the previous pair with prev_kv, and none for a new key", () => {
    const previous = (value: string): unknown =>
      fixture.ok<"put">({ $case: "put", value: put("a", value, { prevKv: true }) }).previous;
    expect(previous("1")).toBeUndefined();
    expect(previous("2")).toMatchObject({ value: Buffer.from("1"), modRevision: 2n });
    fixture.del("a");
    expect(previous("3")).toBeUndefined();
  });

  it("keeps the value with ignore_value and the lease with ignore_lease", () => {
    fixture.grant(7n);
    fixture.put("a", "1", { lease: 7n });
    fixture.put("a", "", { ignoreValue: true });
    expect(fixture.reader.range(range("a")).kvs[0]).toMatchObject({ value: Buffer.from("1"), lease: 0n, version: 2n });
    fixture.put("a", "2", { lease: 7n });
    fixture.put("a", "3", { ignoreLease: true });
    expect(fixture.reader.range(range("a")).kvs[0]).toMatchObject({ value: Buffer.from("3"), lease: 7n });
  });

  it("rejects ignore_value and ignore_lease for a missing key, and checks the lease first", () => {
    const apply = (more: Parameters<typeof put>[2]): string | undefined =>
      failure(fixture.apply({ $case: "put", value: put("a", "", more) }));
    expect(apply({ ignoreValue: true })).toBe(status.KeyNotFound.message);
    expect(apply({ ignoreLease: true })).toBe(status.KeyNotFound.message);
    expect(apply({ ignoreValue: true, lease: 9n })).toBe(status.LeaseNotFound.message);
    fixture.put("a", "1");
    fixture.del("a");
    expect(apply({ ignoreValue: true })).toBe(status.KeyNotFound.message);
  });

  it("stores an empty value and a 1 MiB value", () => {
    fixture.put("a", "");
    const large = "x".repeat(2 ** 20);
    fixture.put("b", large);
    expect(fixture.list("a", "c")).toEqual(["a=", `b=${large}`]);
  });
});

describe("a deletion", () => {
  it("counts the deleted keys, and returns them in key order with prev_kv", () => {
    for (const key of ["b", "a", "c"]) fixture.put(key, key);
    const response = fixture.ok<"deleteRange">({ $case: "deleteRange", value: del("a", "c", true) });
    expect([response.deleted, response.previous.map(({ key }) => text(key))]).toEqual([2, ["a", "b"]]);
    expect(fixture.list("\0", toEnd)).toEqual(["c=c"]);
  });

  it("that matches no key does not increment the revision or produce events", () => {
    fixture.put("a", "1");
    fixture.del("a");
    const applied = fixture.apply({ $case: "deleteRange", value: del("a", toEnd) });
    expect([applied.result.revision, applied.changes]).toEqual([3, undefined]);
  });

  it("detaches the lease, so a recreated key has none", () => {
    fixture.grant(7n);
    fixture.put("a", "1", { lease: 7n });
    fixture.del("a");
    fixture.put("a", "2");
    expect(fixture.reader.leaseKeys(7n)).toEqual([]);
  });
});

describe("the changes for watchers", () => {
  it("contain the new pair, or the key and revision of a deletion, in operation order", () => {
    fixture.put("a", "1");
    const { changes } = fixture.txn({ success: [op.put("b", "2"), op.del("a")] });
    expect(changes).toMatchObject({
      revision: 3,
      changes: [
        { kind: "put", kv: { key: bytes("b"), createRevision: 3n, modRevision: 3n, version: 1n, value: bytes("2") } },
        {
          kind: "delete",
          kv: { key: bytes("a"), createRevision: 0n, modRevision: 3n, version: 0n, value: none, lease: 0n },
        },
      ],
    });
  });

  it("are the same when they are read from the history later", () => {
    fixture.grant(7n);
    const live = [
      fixture.apply({ $case: "put", value: put("a", "1", { lease: 7n }) }).changes,
      fixture.apply({ $case: "put", value: put("a", "2") }).changes,
      fixture.txn({ success: [op.put("b", "1"), op.del("a", toEnd)] }).changes,
    ].flatMap((changes) => changes ?? []);
    const later = fixture.reader.changesSince(2, 100);
    expect(plain(later)).toEqual(plain(live));
    expect(shown(later)).toEqual(shown(live));
  });

  it("have the previous pair as of the preceding revision", () => {
    fixture.put("a", "1");
    const { changes } = fixture.txn({
      success: [op.txn({ success: [op.put("a", "2")] }), op.txn({ success: [op.del("a")] })],
    });
    expect(shown(changes === undefined ? [] : [changes])).toEqual([[3, ["put a=2 was 1", "delete a= was 1"]]]);
  });

  it("have no previous pair for a key that was created in the same revision", () => {
    const { changes } = fixture.txn({
      success: [op.txn({ success: [op.put("a", "2")] }), op.txn({ success: [op.del("a")] })],
    });
    expect(shown(changes === undefined ? [] : [changes])).toEqual([[2, ["put a=2", "delete a="]]]);
  });

  it("keep a compacted previous pair while its row is in the file, but a read of the history does not get it", () => {
    fixture.put("a", "1"); // 2
    const [change] = fixture.apply({ $case: "put", value: put("a", "2") }).changes?.changes ?? []; // 3
    fixture.put("a", "3"); // 4
    expect(change?.previous()?.modRevision).toBe(2n);
    fixture.compact(2);
    expect(change?.previous()?.modRevision).toBe(2n);
    fixture.compact(3);
    expect(change?.previous()?.modRevision).toBe(2n);
    expect(shown(fixture.reader.changesSince(3, 100))).toEqual([
      [3, ["put a=2"]],
      [4, ["put a=3 was 2"]],
    ]);
  });

  it("are read in whole revisions, limited by count and by bytes", () => {
    for (let n = 0; n < 5; n++) fixture.txn({ success: [op.put("a", "x".repeat(100)), op.put("b", "y".repeat(100))] });
    expect(numbers(fixture.reader.changesSince(3, 2))).toEqual([3, 4]);
    expect(numbers(fixture.reader.changesSince(2, 100, 1))).toEqual([2]);
    expect(numbers(fixture.reader.changesSince(2, 100, 300))).toEqual([2, 3]);
    expect(numbers(fixture.reader.changesSince(2, 100))).toEqual([2, 3, 4, 5, 6]);
    expect(fixture.reader.changesSince(2, 1)[0]?.changes).toHaveLength(2);
    expect(fixture.reader.changesSince(7, 10)).toEqual([]);
  });

  it("can be read in pages, which may end inside a revision", () => {
    const long = "x".repeat(20_000);
    for (const value of ["1", long]) fixture.txn({ success: ["a", "b", "c"].map((key) => op.put(key, value)) });
    expect(readPage(2, 9, { changesMax: 2 })).toEqual([[2, "ab", { revision: 2, position: 2 }]]);
    expect(readPage(2, 9, { position: 2, changesMax: 1 })).toEqual([[2, "c", { revision: 3, position: 0 }]]);
    expect(readPage(2, 1, { position: 2, changesMax: 1 })).toEqual([[2, "c", undefined]]);
    expect(readPage(2, 9, { position: 2, bytesMax: 30_000 })).toEqual([
      [2, "c", undefined],
      [3, "ab", { revision: 3, position: 2 }],
    ]);
    expect(readPage(3, 9, { position: 2, changesMax: 1 })).toEqual([[3, "c", undefined]]);
  });

  it("cannot be read from before the compact revision, but can be read starting at it", () => {
    fixture.put("a", "1");
    fixture.del("a"); // 3
    fixture.put("b", "1");
    fixture.compact(3);
    fixture.sweep();
    expect(() => fixture.reader.changesSince(2, 10)).toThrow(status.Compacted.message);
    expect(shown(fixture.reader.changesSince(3, 10))).toEqual([
      [3, ["delete a="]],
      [4, ["put b=1"]],
    ]);
  });
});
