/**
 * An MSD radix sort for the nodes of a skip list. It reads each node once per key word. A comparison sort of a large memtable takes as long
 * as inserting the keys one by one, because most comparisons miss the CPU cache.
 */

export interface SortKeys {
  /** Returns the key's word at `depth` as an unsigned number, or 0 after the end of the key. */
  readonly word: (node: number, depth: number) => number;
  readonly compare: (a: number, b: number) => number;
}

/** Shorter runs, and runs whose keys share this many words, are sorted by comparison. */
const [runMin, depthMax] = [8, 64];
/** A sort entry is `word * runMax + index`, which a float64 holds exactly. */
const runMax = 2 ** 21;

/** Sorts `nodes` in place. The first `depth` words of their keys must be equal. */
export function radixSort(nodes: Int32Array, keys: SortKeys, depth = 0): void {
  const { length } = nodes;
  if (length < runMin || length > runMax || depth >= depthMax) return nodes.set(nodes.toSorted(keys.compare));
  const entries = new Float64Array(length);
  let isCommon = true;
  for (let at = 0; at < length; at++) {
    const entry = keys.word(nodes[at] ?? 0, depth) * runMax;
    entries[at] = entry + at;
    isCommon &&= entry === entries[0];
  }
  if (isCommon) return radixSort(nodes, keys, depth + 1);
  entries.sort();
  const unsorted = nodes.slice();
  for (let from = 0, to = 0; from < length; from = to) {
    const base = Math.floor((entries[from] ?? 0) / runMax) * runMax;
    for (; to < length && (entries[to] ?? 0) < base + runMax; to++)
      nodes[to] = unsorted[(entries[to] ?? 0) - base] ?? 0;
    if (to - from > 1) radixSort(nodes.subarray(from, to), keys, depth + 1);
  }
}
