/** The revision after a restore or recovery, which makes running clients notice that writes may have been lost. */

/** Exceeds the writes that a lost cluster can have made after its last snapshot or upload, even during a long outage of the store. */
export const revisionMargin = 1_000_000_000;
/** The last digits of a raised revision follow the clock. They wrap around after 11 days. */
const clock = { revisionsPerMs: 10, cycle: 10_000_000_000 } as const;
/** The most that {@link raisedRevision} adds. */
export const raiseMax = revisionMargin + clock.cycle;
/** A member that lags by more revisions than this sends its watchers to reload. */
const lagRevisionsMax = 1_000_000;

/**
 * Returns the revision at which a recovered cluster continues. `known` is the highest revision that the old cluster is known to have
 * reached. The result depends on the time, so that a second recovery from the same copy passes the revisions of the first.
 */
export function raisedRevision(known: number, nowMs: number): number {
  const lowest = known + revisionMargin;
  const lastDigits = (Math.floor(Math.abs(nowMs)) * clock.revisionsPerMs) % clock.cycle;
  return lastDigits + Math.ceil((lowest - lastDigits) / clock.cycle) * clock.cycle;
}

/** Whether a client's revision is so far ahead of a restored store's that it must come from another restore. */
export function isFromOtherRestore(revision: number, current: number): boolean {
  return current > revisionMargin && revision - current > lagRevisionsMax;
}
