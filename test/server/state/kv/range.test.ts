/** Tests of Range: intervals, revisions, limits, filters and sorting. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import type { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import { bytes, none, put, range, StateFixture, text, toEnd } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

const order = { NONE: 0, ASCEND: 1, DESCEND: 2 } as const;
const target = { KEY: 0, VERSION: 1, CREATE: 2, MOD: 3, VALUE: 4 } as const;

function name(at: number): string {
  return `v${String(at).padStart(2, "0")}`;
}

/** Runs a range over all keys and returns the keys, separated by spaces. */
function listKeys(more: { readonly [K in keyof RangeRequest]?: RangeRequest[K] }): string {
  return fixture.reader
    .range(range("\0", toEnd, more))
    .kvs.map(({ key }) => text(key))
    .join(" ");
}

describe("the interval", () => {
  beforeEach(() => {
    for (const key of ["a", "aa", "b", "c"]) fixture.put(key, "1");
  });

  it.each([
    ["one key", "a", none, "a"],
    ["nothing for a missing key", "x", none, ""],
    ["a range that excludes its end", "a", bytes("b"), "a aa"],
    ["all keys starting at a given key", "aa", toEnd, "aa b c"],
    ["every key", "\0", toEnd, "a aa b c"],
    ["nothing if the end is before the start", "c", bytes("a"), ""],
    ["nothing if the end equals the start", "a", bytes("a"), ""],
    ["nothing for an end of two zero bytes, which is an ordinary bound", "\0", Uint8Array.of(0, 0), ""],
  ])("selects %s", (_what, key, rangeEnd, expected) => {
    const found = fixture.reader.range(range(key, rangeEnd));
    expect(found.kvs.map((kv) => text(kv.key)).join(" ")).toBe(expected);
    expect(found.count).toBe(found.kvs.length);
  });

  it("returns values of any content and length, with and without a limit", () => {
    const sizes = [0, 1, 2, 255, 4_000, 16_300, 16_384, 16_385, 40_000, 1_000_000, 3];
    const values = sizes.map((size, at) =>
      Buffer.from(Uint8Array.from({ length: size }, (_, n) => (n * 7 + at) & 0xff)),
    );
    for (const [at, value] of values.entries()) fixture.apply({ $case: "put", value: { ...put(name(at), ""), value } });
    const wrong = (kvs: readonly KeyValue[], all: readonly Buffer[]): number[] =>
      all.flatMap((value, at) =>
        text(kvs[at]?.key ?? none) === name(at) && value.equals(kvs[at]?.value ?? none) ? [] : [at],
      );
    for (const more of [{}, { limit: 20n }, { limit: 20n, revision: BigInt(fixture.reader.revision()) }]) {
      const { kvs } = fixture.reader.range(range("v", "w", more));
      expect([kvs.length, wrong(kvs, values)]).toEqual([values.length, []]);
    }
    fixture.put(name(0), "newer");
    const past = fixture.reader.range(range("v", "w", { limit: 5n, revision: BigInt(fixture.reader.revision() - 1) }));
    expect([past.kvs.length, wrong(past.kvs, values.slice(0, 5))]).toEqual([5, []]);
  });

  it("sorts keys bytewise, with a prefix before its extensions", () => {
    for (const key of [[0xff], [0xff, 0], [0x80], [0x7f, 0xff]]) {
      const request = { key: Uint8Array.from(key), value: none, lease: 0n, prevKv: false };
      fixture.apply({ $case: "put", value: { ...request, ignoreValue: false, ignoreLease: false } });
    }
    const found = fixture.reader.range({ ...range("x", toEnd), key: Uint8Array.of(0x7e) });
    expect(found.kvs.map(({ key }) => [...key])).toEqual([[0x7f, 0xff], [0x80], [0xff], [0xff, 0]]);
  });
});

describe("the revision", () => {
  it("selects the state of the store at that revision", () => {
    fixture.put("a", "1"); // 2
    fixture.put("a", "2"); // 3
    fixture.del("a"); // 4
    fixture.put("a", "3"); // 5
    const at = (revision: number): string[] => fixture.list("a", none, { revision: BigInt(revision) });
    expect([1, 2, 3, 4, 5].map(at)).toEqual([[], ["a=1"], ["a=2"], [], ["a=3"]]);
    const kv = fixture.reader.range(range("a")).kvs[0];
    expect(kv).toMatchObject({ createRevision: 5n, modRevision: 5n, version: 1n, lease: 0n });
  });

  it("in the header is always the newest, whichever was requested", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    expect(fixture.reader.range(range("a", none, { revision: 2n })).revision).toBe(3);
    expect(fixture.reader.range(range("x")).revision).toBe(3);
  });

  it("means the newest if it is zero or negative", () => {
    fixture.put("a", "1");
    expect(fixture.list("a", none, { revision: -5n })).toEqual(["a=1"]);
  });

  it("is rejected if it is in the future or compacted, but may be the compact revision", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.put("a", "3");
    fixture.compact(3);
    expect(() => fixture.list("a", none, { revision: 5n })).toThrow(status.FutureRev.message);
    expect(() => fixture.list("a", none, { revision: 2n })).toThrow(status.Compacted.message);
    expect(fixture.list("a", none, { revision: 3n })).toEqual(["a=2"]);
  });
});

describe("limit, count and more", () => {
  beforeEach(() => {
    for (const key of ["a", "b", "c", "d"]) fixture.put(key, "1");
  });

  it.each([
    [0n, 4, false],
    [-1n, 4, false],
    [3n, 3, true],
    [4n, 4, false],
    [5n, 4, false],
    [9223372036854775807n, 4, false],
  ])("limit %s returns %i pairs, more: %s, and the full count", (limit, pairs, more) => {
    const found = fixture.reader.range(range("\0", toEnd, { limit }));
    expect([found.kvs.length, found.more, found.count]).toEqual([pairs, more, 4]);
  });

  it("counts at an older revision", () => {
    const found = fixture.reader.range(range("\0", toEnd, { limit: 1n, revision: 4n }));
    expect([found.kvs.length, found.more, found.count]).toEqual([1, true, 3]);
  });

  it("returns only the count with countOnly", () => {
    const request = { countOnly: true, limit: 1n, minModRevision: 4n };
    expect(fixture.reader.range(range("\0", toEnd, request))).toEqual({ kvs: [], count: 4, more: false, revision: 5 });
    expect(fixture.reader.range(range("a", none, { countOnly: true })).count).toBe(1);
    expect(fixture.reader.range(range("\0", toEnd, { countOnly: true, revision: 3n })).count).toBe(2);
  });

  it("computes more after the filters, and count before them", () => {
    const found = fixture.reader.range(range("\0", toEnd, { limit: 2n, maxModRevision: 3n }));
    expect([found.kvs.length, found.more, found.count]).toEqual([2, false, 4]);
  });
});

describe("filters", () => {
  beforeEach(() => {
    fixture.put("a", "1"); // create 2
    fixture.put("b", "1"); // create 3
    fixture.put("a", "2"); // mod 4
    fixture.put("c", "1"); // create 5
  });

  it.each([
    [{ minModRevision: 4n }, "a c"],
    [{ maxModRevision: 4n }, "a b"],
    [{ minCreateRevision: 3n }, "b c"],
    [{ maxCreateRevision: 3n }, "a b"],
    [{ minModRevision: 4n, maxCreateRevision: 2n }, "a"],
    [{ maxModRevision: -1n }, ""],
    [{ minModRevision: -1n }, "a b c"],
  ])("%o returns %s", (filter, expected) => {
    expect(listKeys(filter)).toBe(expected);
    expect(listKeys({ ...filter, revision: 5n })).toBe(expected);
    expect(listKeys({ ...filter, limit: 9n, keysOnly: true })).toBe(expected);
  });

  it("apply to the pair as of the requested revision", () => {
    expect(listKeys({ minModRevision: 3n, revision: 3n })).toBe("b");
  });
});

describe("sorting", () => {
  beforeEach(() => {
    fixture.put("z", "20"); // mod 2, version 1
    fixture.put("a", "3"); // then mod 5
    fixture.put("b", "10"); // mod 4
    fixture.put("a", "30"); // mod 5, version 2, create 3
  });

  it.each([
    [target.KEY, "a b z"],
    [target.VERSION, "b z a"],
    [target.CREATE, "z a b"],
    [target.MOD, "z b a"],
    [target.VALUE, "b z a"],
  ])("by target %i ascending gives %s, also at an older revision", (sortTarget, expected) => {
    expect(listKeys({ sortTarget, sortOrder: order.ASCEND })).toBe(expected);
    fixture.del("\0", toEnd);
    expect(listKeys({ sortTarget, sortOrder: order.ASCEND, revision: 5n })).toBe(expected);
  });

  it.each([
    [target.KEY, "z b a"],
    [target.VERSION, "a b z"],
    [target.CREATE, "b a z"],
    [target.MOD, "a b z"],
    [target.VALUE, "a z b"],
  ])("by target %i descending gives %s, ties in key order", (sortTarget, expected) => {
    expect(listKeys({ sortTarget, sortOrder: order.DESCEND })).toBe(expected);
    expect(listKeys({ sortTarget, sortOrder: order.DESCEND, keysOnly: true })).toBe(expected);
  });

  it("applies the limit after the sort", () => {
    expect(listKeys({ sortTarget: target.KEY, sortOrder: order.DESCEND, limit: 2n })).toBe("z b");
    expect(listKeys({ sortTarget: target.MOD, sortOrder: order.ASCEND, limit: 1n })).toBe("z");
    expect(listKeys({ sortTarget: target.VALUE, sortOrder: order.ASCEND, limit: 1n })).toBe("b");
  });

  it("with a target but no order takes limit + 1 keys before sorting, as etcd does", () => {
    expect(listKeys({ sortTarget: target.MOD, limit: 1n })).toBe("b");
    expect(listKeys({ sortTarget: target.MOD, limit: 2n })).toBe("z b");
    expect(listKeys({ sortTarget: target.MOD })).toBe("z b a");
  });

  it("with a target and a filter but no order sorts all keys before the limit", () => {
    expect(listKeys({ sortTarget: target.MOD, limit: 1n, minModRevision: 1n })).toBe("z");
    expect(listKeys({ sortTarget: target.MOD, limit: 1n, minModRevision: 1n, revision: 5n })).toBe("z");
  });
});

describe("keys only", () => {
  beforeEach(() => {
    fixture.grant(7n);
    fixture.put("a", "2", { lease: 7n });
    fixture.put("b", "1", { lease: 7n });
  });

  it("omits the value and keeps the lease", () => {
    const expected = [
      { key: "a", value: "", lease: 7n, createRevision: 2n, version: 1n },
      { key: "b", value: "", lease: 7n, createRevision: 3n, version: 1n },
    ];
    for (const revision of [0n, 3n]) {
      fixture.put("x", "");
      const { kvs } = fixture.reader.range(range("a", "c", { keysOnly: true, revision }));
      expect(kvs.map((kv) => ({ ...kv, key: text(kv.key), value: text(kv.value) }))).toMatchObject(expected);
    }
  });

  it("sorted by value drops the value after the sort", () => {
    const request = { keysOnly: true, sortTarget: target.VALUE, sortOrder: order.ASCEND };
    const { kvs } = fixture.reader.range(range("a", "c", request));
    expect(kvs.map(({ key, value, lease }) => [text(key), text(value), lease])).toEqual([
      ["b", "", 7n],
      ["a", "", 7n],
    ]);
  });
});
