/** Filters and sorts recently changed keys in the same way as scan-sql.ts does for the rows of the key index. */
import type { Revisions } from "../index/memtable.js";
import type { RecentKey, Selector } from "../index/view.js";
import { revisionOf } from "./revision-table.js";
import { type Filter, needsSort, type ScanOrder, type SortedOrder } from "./scan-sql.js";

interface Selection {
  readonly order: ScanOrder;
  readonly filter: Filter | undefined;
  readonly rowsMax: number;
}

/** Returns a function that rejects keys that cannot be in the result, or undefined if any key can. Call it in ascending key order. */
export function recentKeySelector({ order, filter, rowsMax }: Selection): Selector | undefined {
  const passes = filter && filterSelector(filter);
  if (!needsSort(order) || rowsMax < 0) return passes;
  const mayBeFirst = limitSelector(order, rowsMax);
  return (revisions) => passes?.(revisions) !== false && mayBeFirst(revisions);
}

function filterSelector(filter: Filter): Selector {
  const [modMin, modMax] = [Number(filter.modMin), Number(filter.modMax)];
  const [createMin, createMax] = [Number(filter.createMin), Number(filter.createMax)];
  return ({ mod, create }) => mod >= modMin && mod <= modMax && create >= createMin && create <= createMax;
}

/** Rejects a key if `count` earlier keys are known to sort before it. */
function limitSelector(order: SortedOrder, count: number): Selector {
  const [field, sign] = [sortField(order), sortSign(order)];
  let ranks: number[] = [];
  let rejectedFrom = Number.POSITIVE_INFINITY;
  return (revisions) => {
    const rank = sign * revisions[field];
    if (rank >= rejectedFrom) return false;
    if (ranks.push(rank) < 2 * count) return true;
    ranks = ranks.toSorted((a, b) => a - b).slice(0, count);
    rejectedFrom = ranks.at(-1) ?? rejectedFrom;
    return true;
  };
}

/** Merges the keys of the index with the recent ones, which are only sorted by key. */
export function mergeKeys(stored: readonly RecentKey[], recent: readonly RecentKey[], order: ScanOrder): RecentKey[] {
  const compare = comparator(order);
  const merged: RecentKey[] = [];
  let taken = 0;
  for (const key of needsSort(order) ? recent.toSorted(compare) : recent) {
    for (let next = stored[taken]; next !== undefined && compare(next, key) < 0; next = stored[++taken])
      merged.push(next);
    merged.push(key);
  }
  return merged.concat(stored.slice(taken));
}

function comparator(order: ScanOrder): (a: RecentKey, b: RecentKey) => number {
  const sign = sortSign(order);
  if (!needsSort(order)) return (a, b) => sign * Buffer.compare(a.key, b.key);
  const field = fieldsOfKey[sortField(order)];
  return (a, b) => sign * (field(a) - field(b)) || Buffer.compare(a.key, b.key);
}

const fieldsOfKey: Readonly<Record<keyof Revisions, (key: RecentKey) => number>> = {
  create: ({ createRevision }) => Number(createRevision),
  mod: ({ id }) => revisionOf(id),
  version: ({ version }) => Number(version),
};

function sortField(order: SortedOrder): keyof Revisions {
  return order.replace(/[A-Z].*/, "") as keyof Revisions;
}

function sortSign(order: ScanOrder): number {
  return order.endsWith("Descending") ? -1 : 1;
}
