/** Key ranges and a zero-copy codec for paginated scans. */
import { rangeInterval } from "../../base/keys/key-range.js";
import { type Interval, keyBytes } from "../../base/keys/keys.js";
import type { Codec, EtcdClient, KeyRange, RangeResult, Scan, ScanOptions } from "../../client/index.js";

/**
 * The methods needed to read keys. The client implements this interface. So does `ReadablePart`, which skips the keys that the user has no
 * permission to read.
 */
export interface KeyReader {
  count: EtcdClient["count"];
  list(
    range: KeyRange,
    options: Parameters<EtcdClient["list"]>[1],
  ): Promise<Pick<RangeResult<unknown>, "header" | "count">>;
  as(codec: Codec<Uint8Array>): { scan(range: KeyRange, options?: ScanOptions): Pick<Scan<Uint8Array>, "pages"> };
}

/** A zero-copy codec. A decoded value is valid only until the next page is read. */
export const borrowed: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => value, borrows: true };

/** Returns the SDK range for a prefix. An empty prefix means all keys. */
export function scanRange(prefix: Uint8Array): { readonly all: true } | { readonly prefix: Uint8Array } {
  return prefix.length === 0 ? { all: true } : { prefix };
}

/** Converts an SDK key range to an interval with a start and an exclusive end. */
export function keyRangeToInterval(range: KeyRange): Interval {
  return rangeInterval(range, (key) => Buffer.from(key));
}

/** Converts an interval to an SDK key range. */
export function intervalToKeyRange({ start, end }: Interval): KeyRange {
  return { from: keyBytes(start), ...(end === undefined ? {} : { to: keyBytes(end) }) };
}
