/** Arithmetic on revisions, of which restores and recoveries may have skipped some. Lists of skips are ordered oldest first. */

export interface Skip {
  /** The last revision that the old cluster is known to share. Its clients may have seen other changes from here up to `last`. */
  readonly shared: number;
  /** The last revision before the skip. */
  readonly last: number;
  /** The first revision after the skip. It has no changes. */
  readonly next: number;
}

/** A skip that a restore leaves to the first leader, because members that restore separately cannot agree on a time. */
export interface PlannedSkip extends Pick<Skip, "shared"> {
  /** The highest revision that the old cluster may have reached. */
  readonly known: number;
}

/** Returns the revision itself if it exists, and otherwise the first after its skip. */
export function unskipped(skips: readonly Skip[] | undefined, revision: number): number {
  return skips?.find(({ last, next }) => last < revision && revision < next)?.next ?? revision;
}

/** Returns the number of revisions that were skipped after `from`, up to `to`. Neither may be inside a skip. */
export function countSkipped(skips: readonly Skip[], from: number, to: number): number {
  return skips.reduce((sum, { last, next }) => sum + (from < next && next <= to ? next - last : 0), 0);
}

/** Returns the revision that is `count` existing revisions before `revision`. */
export function countBack(skips: readonly Skip[], revision: number, count: number): number {
  return skips.reduceRight((found, { last, next }) => (found < next ? found - (next - last) : found), revision - count);
}
