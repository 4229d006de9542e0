/** Key ranges as intervals, for the libraries that keep keys in memory. */
import { rangeObjectInterval } from "../base/key-range.js";
import { type Interval, rangeToInterval } from "../base/keys.js";
import { type KeyRange, keyBytes } from "./index.js";

export function rangeInterval(range: KeyRange): Interval {
  const isSingleKey = typeof range === "string" || range instanceof Uint8Array;
  return isSingleKey ? rangeToInterval(keyBytes(range), new Uint8Array()) : rangeObjectInterval(range, keyBytes);
}
