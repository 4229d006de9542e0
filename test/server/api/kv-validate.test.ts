/** Validation of KV requests before any read or proposal: the order of the checks and the error messages. */
import { describe, expect, it, vi } from "vitest";
import type { RequestOp } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import {
  isSerializable,
  validateCompaction,
  validatePut,
  validateRange,
  validateTxn,
} from "../../../src/server/api/kv-validate.js";
import { isReadOnly } from "../../../src/server/state/kv/txn.js";
import { bytes, compare, type Fields, like, op, open, put, range, times, txn } from "./wire.js";

/** Counts the comparisons of a key with an interval. */
const comparisons = vi.hoisted(() => ({ count: 0 }));
vi.mock(import("../../../src/base/keys/keys.js"), async (importOriginal) => {
  const keys = await importOriginal();
  const contains: typeof keys.contains = (interval, key) => {
    comparisons.count += 1;
    return keys.contains(interval, key);
  };
  return { ...keys, contains };
});

const opsMax = 128;
const unknown = 9 as never;

function check(parts: Fields<ReturnType<typeof txn>>): () => void {
  return () => validateTxn(txn(parts), opsMax);
}

/** Returns a list of 64 operations, the first of which is a transaction with `nested` puts. */
function withNestedPuts(nested: number): RequestOp[] {
  return [op.txn({ success: times(nested, (n) => op.put(`n${n}`)) }), ...times(63, (n) => op.put(`p${n}`))];
}

/** Returns a list of 128 operations, the first of which is a transaction with `nested` ranges. */
function withNestedRanges(nested: number): RequestOp[] {
  return [op.txn({ success: times(nested, () => op.range("a")) }), ...times(127, () => op.range("a"))];
}

/** Returns a nested transaction that puts every even key in an interval and deletes every odd key. */
function evenAndOdd(first: number): RequestOp {
  return op.txn({
    success: times(42, (n) => op.put(paddedKey(2 * (first + n)))),
    failure: times(42, (n) => op.del(paddedKey(2 * (first + n) + 1))),
  });
}

function paddedKey(n: number): string {
  return String(n).padStart(6, "0");
}

describe("a range", () => {
  it("requires a key even if it has a range end", () => {
    expect(() => validateRange(range("", "z"))).toThrow(status.EmptyKey.message);
  });

  it("rejects unknown sort options, after checking the key", () => {
    for (const invalid of [{ sortOrder: unknown }, { sortTarget: unknown }, { sortTarget: -1 as never }]) {
      expect(() => validateRange(range("a", "", invalid))).toThrow(status.InvalidSortOption.message);
      expect(() => validateRange(range("", "", invalid))).toThrow(status.EmptyKey.message);
    }
    expect(() => validateRange(range("a", "", { sortOrder: 2, sortTarget: 4 }))).not.toThrow();
  });
});

describe("a put", () => {
  it("is checked for key, value and lease, in this order", () => {
    const wrong = { ignoreValue: true, ignoreLease: true, lease: 1n };
    expect(() => validatePut(put("", "v", wrong))).toThrow(status.EmptyKey.message);
    expect(() => validatePut(put("a", "v", wrong))).toThrow(status.ValueProvided.message);
    expect(() => validatePut(put("a", "", wrong))).toThrow(status.LeaseProvided.message);
    expect(() => validatePut(put("a", "", { ...wrong, lease: 0n }))).not.toThrow();
  });
});

describe("a compaction", () => {
  it.each([0n, -5n])("at revision %s is rejected as already compacted", (revision) => {
    expect(() => validateCompaction({ revision, physical: false })).toThrow(status.Compacted.message);
  });
});

describe("the operation limit", () => {
  it.each(["compare", "success", "failure"] as const)("applies to the %s list separately", (list) => {
    const many = (count: number) => ({ [list]: Array.from({ length: count }, (_, n) => entry(n)) });
    const entry = (n: number) => (list === "compare" ? compare(`k${n}`) : op.put(`k${n}`));
    expect(check(many(opsMax))).not.toThrow();
    expect(check(many(opsMax + 1))).toThrow(status.TooManyOps.message);
  });

  it("is checked before everything else", () => {
    expect(check({ success: times(opsMax + 1, () => op.none) })).toThrow(status.TooManyOps.message);
  });

  it("gives a nested transaction the budget that its parent did not use", () => {
    expect(check({ success: withNestedPuts(64) })).not.toThrow();
    expect(check({ success: withNestedPuts(65) })).toThrow(status.TooManyOps.message);
    expect(check({ success: withNestedRanges(0) })).not.toThrow();
    expect(check({ success: withNestedRanges(1) })).toThrow(status.TooManyOps.message);
  });

  it("rejects very deep nesting without overflowing the stack", () => {
    let deep = op.put("a");
    for (let depth = 0; depth < 5000; depth += 1) deep = op.txn({ success: [deep] });
    expect(check({ success: [deep] })).toThrow(status.TooManyOps.message);
  });
});

describe("the parts of a transaction", () => {
  it("are validated in order: compare, success, failure", () => {
    const parts = { compare: [compare("")], success: [op.none], failure: [op.range("", "", { sortTarget: unknown })] };
    expect(check(parts)).toThrow(status.EmptyKey.message);
    expect(check({ ...parts, compare: [] })).toThrow(status.KeyNotFound.message);
    expect(check({ ...parts, compare: [], success: [] })).toThrow(status.EmptyKey.message);
  });

  it("are validated in nested transactions too, before the overlap check", () => {
    const twice = [op.put("a"), op.put("a")];
    expect(check({ success: [...twice, op.txn({ failure: [op.put("")] })] })).toThrow(status.EmptyKey.message);
    expect(check({ success: [op.txn({ compare: [compare("a", { result: unknown })] })] })).toThrow(
      status.InvalidCompare.message,
    );
  });

  it("must use known compare targets and results", () => {
    expect(check({ compare: [compare("a", { target: unknown })] })).toThrow(status.InvalidCompare.message);
    expect(check({ compare: [compare("a", { result: 3, target: 4 })] })).not.toThrow();
  });
});

describe("the check for overlapping writes", () => {
  const duplicate = status.DuplicateKey.message;

  it.each<[string, Parameters<typeof check>[0]]>([
    ["two puts", { success: [op.put("a"), op.put("a")] }],
    ["two puts in the failure list", { failure: [op.put("a"), op.put("a")] }],
    ["a delete and a put of its key", { success: [op.del("a"), op.put("a")] }],
    ["a put and a later delete that covers its key", { success: [op.put("b"), op.del("a", "c")] }],
    ["a put and an open-ended delete", { success: [op.put("x"), op.del("a", open)] }],
    ["a put and a nested delete", { success: [op.put("a"), op.txn({ success: [op.del("a")] })] }],
    ["a nested put and an outer delete", { success: [op.txn({ failure: [op.put("a")] }), op.del("a")] }],
    [
      "a put and a put nested twice",
      { success: [op.put("a"), op.txn({ success: [op.txn({ success: [op.put("a")] })] })] },
    ],
    [
      "puts in two sibling transactions",
      { success: [op.txn({ success: [op.put("a")] }), op.txn({ failure: [op.put("a")] })] },
    ],
    [
      "a sibling's delete and a later sibling's put",
      { success: [op.txn({ success: [op.del("a")] }), op.txn({ success: [op.put("a")] })] },
    ],
    ["two puts inside a nested branch", { success: [op.txn({ failure: [op.put("a"), op.put("a")] })] }],
  ])("rejects %s", (_what, parts) => {
    expect(check(parts)).toThrow(duplicate);
  });

  it.each<[string, Parameters<typeof check>[0]]>([
    ["the same key in both top-level branches", { success: [op.put("a")], failure: [op.put("a")] }],
    [
      "the same key in both branches of a nested transaction",
      { success: [op.txn({ success: [op.put("a")], failure: [op.put("a")] })] },
    ],
    ["two deletes", { success: [op.del("a"), op.del("a", "c")] }],
    ["ranges", { success: [op.put("a"), op.range("a"), op.range("a", open)] }],
    [
      "a sibling's put and a later sibling's delete",
      { success: [op.txn({ success: [op.put("a")] }), op.txn({ success: [op.del("a")] })] },
    ],
    ["a put at the exclusive end of a delete", { success: [op.put("c"), op.del("a", "c")] }],
    ["a put inside a reversed delete range", { success: [op.put("b"), op.del("c", "a")] }],
  ])("accepts %s", (_what, parts) => {
    expect(check(parts)).not.toThrow();
  });

  it("handles 150 000 operations without comparing each put with each delete", () => {
    const success = times(42, (a) => op.txn({ success: times(42, (b) => evenAndOdd(42 * (42 * a + b))) }));
    comparisons.count = 0;
    expect(check({ success })).not.toThrow();
    expect(comparisons.count).toBeGreaterThan(0);
    expect(comparisons.count).toBeLessThan(150_000 * 50);
  });
});

describe("a transaction is", () => {
  it("read-only if it has only ranges, and serializable if all of them are serializable", () => {
    const local = op.range("a", "", { serializable: true });
    const cases: readonly [Fields<ReturnType<typeof txn>>, boolean, boolean][] = [
      [{ success: [local], failure: [local] }, true, true],
      [{ success: [local], failure: [op.range("a")] }, true, false],
      [{ success: [op.put("a")] }, false, false],
      [{ success: [op.txn({ success: [local] })] }, false, false],
      [{ failure: [op.del("a")] }, false, false],
      [{}, true, false],
      [{ compare: [compare("a")] }, true, false],
    ];
    for (const [parts, readOnly, serializable] of cases) {
      expect([isReadOnly(txn(parts)), isSerializable(txn(parts))]).toEqual([readOnly, serializable]);
    }
  });
});

it("rejects with the status code that belongs to the message", () => {
  expect.assertions(1);
  try {
    validatePut({ ...put("a"), key: bytes("") });
  } catch (error) {
    expect(error).toMatchObject(like(status.EmptyKey));
  }
});
