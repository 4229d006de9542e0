/** Key ranges and their wire form: a start key and a range end, where a single zero byte means no upper bound. */
import { rangeObjectInterval } from "../base/keys/key-range.js";
import { type Interval, isEmpty, isOpenEnd, type KeyText, keyBytesAfter, prefixEnd } from "../base/keys/keys.js";
import { type Bytes, describeType, isBytes, type Key, keyBytes } from "./bytes.js";

/**
 * A range of keys: a single key, `{ prefix }`, `{ from, to }` or `{ all: true }`. `{ from, to }` selects `from <= key < to`, and has no
 * upper bound if `to` is omitted. Combining `prefix` with `from` or `to` selects the keys that satisfy all of them. Any other field causes
 * a TypeError.
 */
export type KeyRange =
  | Key
  | {
      /** The prefix of the keys. */
      readonly prefix: Key;
      /** The inclusive lower bound, as a full key including the prefix. Unbounded if absent. */
      readonly from?: Key | undefined;
      /** The exclusive upper bound, as a full key including the prefix. Unbounded if absent. */
      readonly to?: Key | undefined;
    }
  | {
      /** The inclusive lower bound. */
      readonly from: Key;
      /** The exclusive upper bound. Unbounded if absent. */
      readonly to?: Key;
    }
  | { readonly all: true };

export interface WireRange {
  readonly key: Bytes;
  /** Empty for a single key. */
  readonly rangeEnd: Bytes;
}

const emptyBytes = new Uint8Array(0);
const zeroByte = Uint8Array.of(0);

/** Converts a range to its wire form. Throws a TypeError if it is invalid. */
export function wireRange(range: KeyRange): WireRange {
  if (isSingleKey(range)) return { key: keyBytes(range), rangeEnd: emptyBytes };
  const interval = checkedInterval(range);
  // Servers reject an empty key, so use the smallest possible key, a zero byte.
  const start = interval.start === "" ? "\0" : interval.start;
  const { end } = interval;
  if (isEmpty({ start, end }))
    return emptyRange("prefix" in range && range.prefix !== undefined ? keyBytes(range.prefix) : emptyBytes, start);
  return { key: keyTextToBytes(start), rangeEnd: end === undefined ? zeroByte : keyTextToBytes(end) };
}

/**
 * Returns a wire range that matches no keys, for bounds with start >= end. Sending the original bounds is unsafe, because etcd gives a
 * special meaning to an empty end (single key) and to "\0" (no upper bound). The result lies inside `prefix`, or just after `start` if
 * there is no prefix. etcd checks permissions even for an empty range, and the caller is likely to have access there.
 */
function emptyRange(prefix: Bytes, start: KeyText): WireRange {
  const point = keyBytesAfter(prefix.length > 0 ? prefix : keyTextToBytes(start));
  return { key: point, rangeEnd: point };
}

function keyTextToBytes(key: KeyText): Bytes {
  return new Uint8Array(Buffer.from(key, "latin1"));
}

/** Whether the range is a single key. */
export function isSingleKey(range: KeyRange): range is Key {
  return typeof range === "string" || isBytes(range);
}

/** Throws a TypeError unless `key` is a single key. If `key` is a valid range, the error's message is `rangeMessage`. */
export function checkKey(key: KeyRange, rangeMessage: string): asserts key is Key {
  if (isSingleKey(key)) return;
  checkedInterval(key);
  throw new TypeError(rangeMessage);
}

function checkedInterval(range: Exclude<KeyRange, Key>): Interval {
  if (typeof range === "object" && range !== null) return rangeObjectInterval(range, keyBytes);
  throw new TypeError(`a range must be a key, { prefix }, { from, to } or { all: true }, not ${describeType(range)}`);
}

/** Maps a range within a namespace to the store's key space by adding `prefix`. */
export function rangeInside(prefix: Bytes, { key, rangeEnd }: WireRange): WireRange {
  const end = rangeEnd.length === 0 ? emptyBytes : isOpenEnd(rangeEnd) ? prefixEnd(prefix) : concat(prefix, rangeEnd);
  return { key: concat(prefix, key), rangeEnd: end };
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

/** Whether the first range end sorts before the second. A single zero byte means no upper bound, and sorts last. */
export function isBelowEnd(one: Bytes, other: Bytes): boolean {
  return !isOpenEnd(one) && (isOpenEnd(other) || Buffer.compare(one, other) < 0);
}
