/** Keys that are read in pages: their ranges, and values that are not copied. */
import { rangeObjectInterval } from "../../base/key-range.js";
import { type Interval, intervalOf, keyBytes } from "../../base/keys.js";
import type { Codec, EtcdClient, KeyRange, Kv, RangeResult } from "../../client/index.js";

/** What keys are read through: a client, or the part of one that a user may read. */
export interface KeyReader {
  count: EtcdClient["count"];
  list(
    range: KeyRange,
    options: Parameters<EtcdClient["list"]>[1],
  ): Promise<Pick<RangeResult<unknown>, "header" | "count">>;
  as(codec: Codec<Uint8Array>): Pick<Kv<Uint8Array>, "scan">;
}

/** For values that are used before the next part is read, and so need not be copied. */
export const borrowed: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => value, borrows: true };

/** All keys under a prefix, as the SDK wants to be told; an empty prefix stands for all keys there are. */
export function scanRange(prefix: Uint8Array): { readonly all: true } | { readonly prefix: Uint8Array } {
  return prefix.length === 0 ? { all: true } : { prefix };
}

/** The interval of a range. */
export function intervalIn(range: KeyRange): Interval {
  if (typeof range === "string" || range instanceof Uint8Array) return intervalOf(Buffer.from(range), new Uint8Array());
  return rangeObjectInterval(range, (key) => Buffer.from(key));
}

/** The same for an interval. */
export function intervalRange({ start, end }: Interval): KeyRange {
  return { from: keyBytes(start), ...(end === undefined ? {} : { to: keyBytes(end) }) };
}
