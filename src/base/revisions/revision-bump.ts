/** The default revision after a restore, which makes running clients notice the restore. */

/** Exceeds the writes that a lost cluster can have made after its last snapshot or upload, even during a long outage of the store. */
const revisionMargin = 1_000_000_000;
/** The distance between the revisions that different states get in a restore, and the number of such revisions. */
const [revisionStep, stepCount] = [100_000_000, 1000];

/**
 * Returns the default amount by which a restore raises `revision`. `known` is the highest revision that the old cluster is known to have
 * reached. The result depends on the last digits of `revision`, so that a restore of another state does not reuse the same revisions.
 */
export function bumpFor(revision: number, known = revision): bigint {
  const round = (Math.ceil(Math.max(known, revision) / revisionMargin) + 1) * revisionMargin;
  return BigInt(round + (revision % stepCount) * revisionStep - revision);
}

/** Whether a client's revision is so far ahead of a restored store's that it must come from another restore. */
export function isFromOtherRestore(revision: number, current: number): boolean {
  return current > revisionMargin && revision - current > revisionStep / 2;
}
