/** Unit tests of the cache's key ordering, key ranges and sorted map. */

import { describe, expect, it } from "vitest";
import { rangeInterval } from "../../../src/base/keys/key-range.js";
import { contains } from "../../../src/base/keys/keys.js";
import { covers, firstKey, SortedMap, toKeyText, validateRange } from "../../../src/client/cache/content.js";
import type { KeyRange } from "../../../src/client/index.js";
import { keyBytes } from "../../../src/client/index.js";
import { fc } from "../../support/fast-check.js";

const everything = { start: "", end: undefined };

function inside(outer: KeyRange, inner: KeyRange): boolean {
  return covers(rangeInterval(outer, keyBytes), rangeInterval(inner, keyBytes));
}

function keyAt(index: number): string {
  return String(index).padStart(5, "0");
}

describe("cache keys and ranges", () => {
  it("sorts keys in byte order", () => {
    const key = fc.oneof(fc.uint8Array({ minLength: 1, maxLength: 6 }), fc.string({ minLength: 1, unit: "binary" }));
    fc.assert(
      fc.property(key, key, (a, b) => {
        const bytes = Math.sign(Buffer.compare(Buffer.from(a), Buffer.from(b)));
        const [one, other] = [toKeyText(a), toKeyText(b)];
        expect(one === other ? 0 : one < other ? -1 : 1).toBe(bytes);
      }),
    );
  });

  it("accepts only keys and ranges", () => {
    for (const range of ["k", { all: true }, { prefix: "k" }, { from: "k" }] as const)
      expect(validateRange(range)).toBe(range);
    expect(validateRange(new Uint16Array([1]) as never)).toEqual(Uint8Array.of(1, 0));
    for (const nothing of [{ all: false }, {}, undefined, null, 1]) {
      expect(() => validateRange(nothing as never)).toThrow(TypeError);
    }
  });

  it("finds a key in exactly the ranges that contain it", () => {
    const bytes = fc.uint8Array({ minLength: 0, maxLength: 3, min: 253 });
    fc.assert(
      fc.property(bytes, bytes, bytes, (key, start, end) => {
        const buffer = Buffer.from(key);
        const from = Buffer.compare(buffer, start) >= 0;
        expect(contains(rangeInterval({ prefix: start }, keyBytes), toKeyText(key))).toBe(
          buffer.subarray(0, start.length).equals(start),
        );
        expect(contains(rangeInterval({ from: start, to: end }, keyBytes), toKeyText(key))).toBe(
          from && Buffer.compare(buffer, end) < 0,
        );
        expect(contains(rangeInterval({ from: start }, keyBytes), toKeyText(key))).toBe(from);
        expect(contains(rangeInterval(start, keyBytes), toKeyText(key))).toBe(buffer.equals(start));
        expect(contains(rangeInterval({ all: true }, keyBytes), toKeyText(key))).toBe(true);
      }),
    );
  });

  it("determines whether one range covers another", () => {
    expect(inside({ prefix: "a/" }, { prefix: "a/b" })).toBe(true);
    expect(inside({ prefix: "a/" }, "a/")).toBe(true);
    expect(inside({ prefix: "a/" }, { from: "a/", to: "a0" })).toBe(true);
    expect(inside({ prefix: "a/" }, { from: "a/", to: "a1" })).toBe(false);
    expect(inside({ prefix: "a/" }, { from: "a/" })).toBe(false);
    expect(inside({ prefix: "a/" }, { prefix: "a" })).toBe(false);
    expect(inside({ from: "a" }, { from: "b" })).toBe(true);
    expect(inside({ all: true }, { from: "b" })).toBe(true);
    expect(inside("a", "a")).toBe(true);
    expect(inside("a", { prefix: "a" })).toBe(false);
  });

  it("returns a first key for each range, which a user with access to the range may read", () => {
    expect([firstKey("a"), firstKey({ prefix: "p" }), firstKey({ from: "f" })].map(String)).toEqual(["a", "p", "f"]);
    expect([firstKey({ all: true }), firstKey({ prefix: "" }), firstKey({ from: "" })]).toEqual(["\0", "\0", "\0"]);
  });
});

describe("the sorted map", () => {
  it("behaves like an ordered map under random operations", () => {
    const step = fc.tuple(fc.constantFrom("set", "delete", "run"), fc.nat(3_000), fc.nat(900));
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const map = new SortedMap<number>();
        const model = new Map<string, number>();
        const set = (key: string, value: number): void => {
          expect(map.set(key, value)).toBe(model.get(key));
          model.set(key, value);
        };
        const remove = (key: string): void => {
          expect(map.delete(key)).toBe(model.get(key));
          model.delete(key);
        };
        for (const [kind, at, count] of steps) {
          if (kind === "set") set(keyAt(at), count);
          else if (kind === "delete") for (let index = at; index < at + count; index++) remove(keyAt(index));
          else for (let index = at; index < at + count; index++) set(keyAt(index), index);
        }
        const sorted = [...model].toSorted(([a], [b]) => (a < b ? -1 : 1));
        expect([...map.entries(everything)]).toEqual(sorted);
        expect(map.size).toBe(model.size);
        const interval = { start: keyAt(700), end: keyAt(1_900) };
        expect([...map.entries(interval)]).toEqual(sorted.filter(([key]) => contains(interval, key)));
        for (const [key, value] of sorted) expect(map.get(key)).toBe(value);
        expect(map.get("beyond")).toBeUndefined();
      }),
      { numRuns: 40 },
    );
  });

  it("keeps its order over many chunks, filled from either end", () => {
    for (const order of [1, -1]) {
      const map = new SortedMap<number>();
      const indexes = Array.from({ length: 5_000 }, (_, index) => (order === 1 ? index : 4_999 - index));
      for (const index of indexes) map.set(keyAt(index), index);
      expect(Array.from(map.entries(everything), ([, value]) => value)).toEqual(indexes.toSorted((a, b) => a - b));
    }
  });
});
