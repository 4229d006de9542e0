/** Key ranges as etcd's messages have them: a first key and an end, where an end of one zero byte means no end. */
import { rangeObjectInterval } from "../base/key-range.js";
import { type Interval, isEmpty, type KeyText, prefixEnd } from "../base/keys.js";
import { type Bytes, isBytes, type Key, keyBytes, kindOf } from "./bytes.js";

/**
 * One key, everything under a prefix, `from <= key < to` (no upper end without `to`), or everything. A prefix with bounds selects the
 * keys that satisfy both, which may be none. Any other field is a TypeError.
 */
export type KeyRange =
  | Key
  | {
      /** What the keys begin with. */
      readonly prefix: Key;
      /** Inclusive lower bound: a whole key, including the prefix. None if absent. */
      readonly from?: Key | undefined;
      /** Exclusive upper bound: a whole key, including the prefix. None if absent. */
      readonly to?: Key | undefined;
    }
  | {
      /** Inclusive lower bound. */
      readonly from: Key;
      /** Exclusive upper bound. None if absent. */
      readonly to?: Key;
    }
  | { readonly all: true };

export interface WireRange {
  readonly key: Bytes;
  /** Empty for a single key. */
  readonly rangeEnd: Bytes;
}

const none = new Uint8Array(0);
const zero = Uint8Array.of(0);

/** Throws a TypeError for what is not a range. */
export function wireRange(range: KeyRange): WireRange {
  if (isSingleKey(range)) return { key: keyBytes(range), rangeEnd: none };
  const interval = checkedInterval(range);
  // Servers refuse an empty key; the smallest possible one is a zero byte.
  const start = interval.start === "" ? "\0" : interval.start;
  const { end } = interval;
  if (isEmpty({ start, end }))
    return emptyRange("prefix" in range && range.prefix !== undefined ? keyBytes(range.prefix) : none, start);
  return { key: bytesOf(start), rangeEnd: end === undefined ? zero : bytesOf(end) };
}

/**
 * A range without keys. Its own bounds cannot be sent: an empty end means a single key, and a zero byte means no end. It lies inside
 * the prefix, or else just after the start, where etcd allows it to a user who has permission for those keys.
 */
function emptyRange(prefix: Bytes, start: KeyText): WireRange {
  const point = keyAfter(prefix.length > 0 ? prefix : bytesOf(start));
  return { key: point, rangeEnd: point };
}

function bytesOf(key: KeyText): Bytes {
  return new Uint8Array(Buffer.from(key, "latin1"));
}

/** True if the range names exactly one key. */
export function isSingleKey(range: KeyRange): range is Key {
  return typeof range === "string" || isBytes(range);
}

/** Throws a TypeError for what is not a key, with the text `isRange` if it is a range. */
export function checkKey(key: KeyRange, isRange: string): asserts key is Key {
  if (isSingleKey(key)) return;
  checkedInterval(key);
  throw new TypeError(isRange);
}

function checkedInterval(range: Exclude<KeyRange, Key>): Interval {
  if (typeof range === "object" && range !== null) return rangeObjectInterval(range, keyBytes);
  throw new TypeError(`a range is a key, { prefix }, { from, to } or { all: true }, and not ${kindOf(range)}`);
}

/** The range of a namespace as a range of the whole store. All its keys begin with `prefix`. */
export function rangeInside(prefix: Bytes, { key, rangeEnd }: WireRange): WireRange {
  const end = rangeEnd.length === 0 ? none : isNoEnd(rangeEnd) ? prefixEnd(prefix) : concat(prefix, rangeEnd);
  return { key: concat(prefix, key), rangeEnd: end };
}

/** The smallest key that is greater than this one. */
export function keyAfter(key: Bytes): Bytes {
  return concat(key, zero);
}

export function startsWith(key: Bytes, prefix: Bytes): boolean {
  return key.length >= prefix.length && prefix.every((byte, index) => key[index] === byte);
}

export function concat(first: Bytes, second: Bytes): Bytes {
  const joined = new Uint8Array(first.length + second.length);
  joined.set(first);
  joined.set(second, first.length);
  return joined;
}

/** Whether one end of a range comes before another one. */
export function isBelowEnd(one: Bytes, other: Bytes): boolean {
  return !isNoEnd(one) && (isNoEnd(other) || isBelow(one, other));
}

/** Compares bytes, by which servers order keys. */
function isBelow(one: Bytes, other: Bytes): boolean {
  const differs = other.findIndex((byte, index) => one[index] !== byte);
  return differs >= 0 && (differs >= one.length || (one[differs] ?? 0) < (other[differs] ?? 0));
}

function isNoEnd(rangeEnd: Bytes): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}
