/** Property test of merged permission intervals against a model that checks every key of a small universe. */

import { expect, it } from "vitest";
import type { KeyRange } from "../../../../src/server/state/auth/auth-types.js";
import { KeySet } from "../../../../src/server/state/auth/permissions.js";
import { fc } from "../../../support/fast-check.js";

/** A small alphabet and short keys, so that intervals overlap, touch, nest or miss each other by one key. Byte 0 is the edge case. */
const alphabet = [0, 1, 2];
const keyLengthMax = 3;

/** All keys of up to four bytes. That is one byte more than a bound has, so there are keys between any two bounds. */
const universe: readonly Buffer[] = keysUpTo(keyLengthMax + 1);

function keysUpTo(length: number): Buffer[] {
  if (length === 0) return [Buffer.alloc(0)];
  const shorter = keysUpTo(length - 1);
  const longest = shorter.filter((key) => key.length === length - 1);
  return [...shorter, ...longest.flatMap((key) => alphabet.map((byte) => Buffer.from([...key, byte])))];
}

const bytes = (minLength: number) =>
  fc.array(fc.constantFrom(...alphabet), { minLength, maxLength: keyLengthMax }).map((list) => Buffer.from(list));

const range: fc.Arbitrary<KeyRange> = fc.record({
  key: bytes(1),
  rangeEnd: fc.oneof(bytes(0), fc.constant(Buffer.alloc(1)), bytes(1)),
});

/** Returns whether a key is in a range, following etcd's documentation literally. */
function contains({ key, rangeEnd }: KeyRange, candidate: Buffer): boolean {
  if (rangeEnd.length === 0) return candidate.equals(key);
  const afterStart = Buffer.compare(candidate, key) >= 0;
  const openEnd = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return afterStart && (openEnd || Buffer.compare(candidate, rangeEnd) < 0);
}

it("covers a range exactly when it is not empty and each of its keys is in a granted range", () => {
  let covered = 0;
  const property = fc.property(fc.array(range, { maxLength: 6 }), range, (granted, requested) => {
    const keys = universe.filter((key) => contains(requested, key));
    // An unbounded range also contains keys outside the universe, which only another unbounded range grants.
    const isUnbounded = requested.rangeEnd.length === 1 && requested.rangeEnd[0] === 0;
    const beyond = !isUnbounded || granted.some(({ rangeEnd }) => rangeEnd.length === 1 && rangeEnd[0] === 0);
    const expected = keys.length > 0 && beyond && keys.every((key) => granted.some((one) => contains(one, key)));
    if (expected) covered += 1;
    return new KeySet(granted).covers(requested) === expected;
  });
  fc.assert(property, { numRuns: 3000 });
  expect(covered).toBeGreaterThan(300);
});

const text = (key: string, rangeEnd = ""): KeyRange => ({ key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });

it.each([
  ["two adjacent ranges", [text("a", "c"), text("c", "e")], text("a", "e"), true],
  ["two ranges with a key between them", [text("a", "c"), text("c\0", "e")], text("a", "e"), false],
  ["a key and the range that follows it", [text("a"), text("a\0", "b")], text("a", "b"), true],
  ["one key granted, an unbounded range requested", [text("a")], text("a", "\0"), false],
  ["a large range granted, an unbounded range requested", [text("a", "\xff")], text("a", "\0"), false],
  ["an unbounded range granted", [text("a", "\0")], text("b", "\0"), true],
  ["an unbounded range granted, earlier keys requested", [text("b", "\0")], text("a", "c"), false],
  ["all keys granted, a reversed range requested", [text("\0", "\0")], text("b", "a"), false],
  ["all keys granted, an empty range requested", [text("\0", "\0")], text("b", "b"), false],
  ["nothing", [], text("a"), false],
  ["a range end of two zero bytes, which is an ordinary bound", [text("a", "\0\0")], text("a"), false],
])("%s", (_name, granted, requested, covered) => {
  expect(new KeySet(granted).covers(requested)).toBe(covered);
});
