/** Coverage feedback for the fuzzer: reads the branch counters of the instrumented source after each input. */

/** The global that instrumented files write to. */
export const counterVariable = "__litecdFuzzCounters";

interface FileCounters {
  /** For each branch statement, the hit count of each branch. */
  readonly b: Readonly<Record<string, number[]>>;
  /** How often each function was called. */
  readonly f: Record<string, number>;
}

/** Upper bounds of the hit count buckets. Larger counts share one more bucket. */
const bounds = [1, 2, 3, 7, 15, 31, 127] as const;

/** Accumulates the coverage of all inputs so far. */
export class Coverage {
  /** The counters of all files, each with a bit mask of the buckets seen so far. */
  readonly #lists: readonly { readonly counts: number[]; readonly seen: Uint8Array }[];
  #reached = 0;

  constructor() {
    const files = (globalThis as Record<string, unknown>)[counterVariable] as Record<string, FileCounters> | undefined;
    const lists = Object.values(files ?? {}).flatMap(({ b }) => Object.values(b));
    this.#lists = lists.map((counts) => ({ counts, seen: new Uint8Array(counts.length) }));
    this.takeNew();
  }

  /** Number of distinct pairs of branch and bucket seen so far. */
  get reached(): number {
    return this.#reached;
  }

  /** Returns whether the counters show new coverage, and resets them to zero. */
  takeNew(): boolean {
    const before = this.#reached;
    for (const { counts, seen } of this.#lists) {
      for (let branch = 0; branch < counts.length; branch += 1) {
        const count = counts[branch] ?? 0;
        if (count === 0) continue;
        counts[branch] = 0;
        const mark = 1 << bucketIndex(count);
        if (((seen[branch] ?? 0) & mark) !== 0) continue;
        seen[branch] = (seen[branch] ?? 0) | mark;
        this.#reached += 1;
      }
    }
    return this.#reached > before;
  }
}

function bucketIndex(count: number): number {
  const index = bounds.findIndex((bound) => count <= bound);
  return index === -1 ? bounds.length : index;
}
