/** Key intervals as defined by `key` and `range_end`. */

import { describe, expect, it } from "vitest";
import {
  contains,
  isEmpty,
  isSingleKey,
  keyBytes,
  keyText,
  prefixEnd,
  rangeToInterval,
} from "../../../src/base/keys/keys.js";
import { fc } from "../../support/fast-check.js";

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const anyKey = fc.uint8Array({ maxLength: 4 });

describe("an interval", () => {
  it("with an empty range end contains only the key", () => {
    const interval = rangeToInterval(bytes(1, 2), bytes());
    expect(isSingleKey(interval)).toBe(true);
    expect(contains(interval, keyText(bytes(1, 2)))).toBe(true);
    expect(contains(interval, keyText(bytes(1, 2, 0)))).toBe(false);
    expect(contains(interval, keyText(bytes(1)))).toBe(false);
  });

  it("with a range end of one zero byte contains the key and all greater keys", () => {
    const interval = rangeToInterval(bytes(7), bytes(0));
    expect(contains(interval, keyText(bytes(255, 255)))).toBe(true);
    expect(contains(interval, keyText(bytes(6, 255)))).toBe(false);
    expect(isEmpty(interval)).toBe(false);
  });

  it("treats two zero bytes as an ordinary range end", () => {
    const interval = rangeToInterval(bytes(0), bytes(0, 0));
    expect(contains(interval, keyText(bytes(0)))).toBe(true);
    expect(contains(interval, keyText(bytes(1)))).toBe(false);
    expect(isEmpty(rangeToInterval(bytes(1), bytes(0, 0)))).toBe(true);
  });

  it("is empty when the range end is not greater than the key", () => {
    expect(isEmpty(rangeToInterval(bytes(5), bytes(5)))).toBe(true);
    expect(isEmpty(rangeToInterval(bytes(5), bytes(4)))).toBe(true);
    expect(isEmpty(rangeToInterval(bytes(5), bytes(5, 0)))).toBe(false);
  });

  it("compares keys bytewise, with a prefix sorting first", () => {
    fc.assert(
      fc.property(anyKey, anyKey, anyKey, (key, end, probe) => {
        fc.pre(end.length > 1);
        const inside = Buffer.compare(key, probe) <= 0 && Buffer.compare(probe, end) < 0;
        expect(contains(rangeToInterval(key, end), keyText(probe))).toBe(inside);
      }),
    );
  });
});

describe("a prefix", () => {
  it.each([
    [bytes(97), bytes(98)],
    [bytes(97, 255), bytes(98)],
    [bytes(97, 254), bytes(97, 255)],
    [bytes(255, 255), bytes(0)],
    [bytes(), bytes(0)],
  ])("%o has the range end %o", (prefix, end) => {
    expect(prefixEnd(prefix)).toEqual(end);
  });

  it("covers exactly the keys that start with it", () => {
    fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 3 }), anyKey, (prefix, probe) => {
        const starts = Buffer.compare(probe.subarray(0, prefix.length), prefix) === 0;
        expect(contains(rangeToInterval(prefix, prefixEnd(prefix)), keyText(probe))).toBe(starts);
      }),
    );
  });
});

it("converts keys to strings and back without loss", () => {
  fc.assert(
    fc.property(fc.uint8Array(), (key) => {
      expect([...keyBytes(keyText(key))]).toEqual([...key]);
    }),
  );
});
