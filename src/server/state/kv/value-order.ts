/**
 * Sorts stored pairs by their original values, in bounded memory. Each value is inflated once and compared with one of them, the pivot. Only
 * the part that follows their common prefix is retained, up to an equal share of the memory. Values that are alike in that part too are
 * sorted again among themselves, with a larger share and their own pivot.
 */
import { inflated, type StoredKeyValue, valueBytes } from "./key-value-codec.js";

const shareBytesMin = 256;
const blockBytes = 4096;

export interface ValueSort {
  readonly sign: 1 | -1;
  readonly retainedBytesMax?: number | undefined;
  /** Called for each value. Throws to end the sort. */
  readonly onProgress?: (() => void) | undefined;
}

/** The sort is stable. */
export function sortByValue(kvs: readonly StoredKeyValue[], sort: ValueSort): readonly StoredKeyValue[] {
  return sortIntoGroups(kvs, sort).flatMap((group) => (group.length > 1 ? sortByValue(group, sort) : group));
}

/** The order within a group is still unknown. */
function sortIntoGroups(kvs: readonly StoredKeyValue[], sort: ValueSort): StoredKeyValue[][] {
  const { sign, retainedBytesMax = 32 * 2 ** 20, onProgress } = sort;
  const middle = kvs[kvs.length >> 1];
  if (middle === undefined) return [];
  const pivot = inflated(middle).value;
  const fits = kvs.reduce((sum, kv) => sum + valueBytes(kv) - kv.value.length, 0) <= retainedBytesMax;
  const shareBytes = fits ? Infinity : Math.max(shareBytesMin, Math.floor(retainedBytesMax / kvs.length));
  const items = kvs.map((kv) => {
    onProgress?.();
    const value = kv === middle ? pivot : inflated(kv).value;
    if (fits) return { kv, distance: 0, part: value };
    const common = commonBytes(value, pivot);
    // The earlier a value differs from the pivot, the further from it the value sorts.
    const distance = Buffer.compare(value, pivot) * (pivot.length + 1 - common);
    return { kv, distance, part: Buffer.from(value.subarray(common, common + shareBytes)) };
  });
  type Item = (typeof items)[number];
  const compare = (a: Item, b: Item): number => sign * (a.distance - b.distance || Buffer.compare(a.part, b.part));
  const sorted = items.toSorted(compare);
  const groups: StoredKeyValue[][] = [];
  for (const [at, item] of sorted.entries()) {
    const before = sorted[at - 1];
    if (item.part.length === shareBytes && before && compare(before, item) === 0) groups.at(-1)?.push(item.kv);
    else groups.push([item.kv]);
  }
  return groups;
}

function commonBytes(a: Uint8Array, b: Uint8Array): number {
  const end = Math.min(a.length, b.length);
  let at = 0;
  while (
    at + blockBytes <= end &&
    Buffer.compare(a.subarray(at, at + blockBytes), b.subarray(at, at + blockBytes)) === 0
  )
    at += blockBytes;
  while (at < end && a[at] === b[at]) at++;
  return at;
}
