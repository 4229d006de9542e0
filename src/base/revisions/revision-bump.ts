/** The revision after a restore or recovery, which makes running clients notice that writes may have been lost. */
import type { Skip } from "./skips.js";

/** Exceeds the writes that a lost cluster can have made after its last snapshot or upload, even during a long outage of the store. */
export const revisionMargin = 1_000_000_000;
/** A raised revision follows the clock. Between August 2026 and 2050, that exceeds the revisions of other stores, and stays below the limit. */
const clock = { epochMs: Date.UTC(2026, 0), revisionsPerMs: 10, min: 200_000_000_000, max: 7_600_000_000_000 } as const;
/** If the clock is unusable, only the last digits follow it. They wrap around after 11 days. */
const cycle = 10_000_000_000;
/** The most that {@link raisedRevision} adds beyond the clock. */
export const raiseMax = revisionMargin + cycle;
/** A member that lags by more revisions than this sends its watchers to reload. */
const lagRevisionsMax = 100_000;

/**
 * Returns the revision at which a recovered cluster continues. `known` is the highest revision that the old cluster may have
 * reached. The clock runs faster than most clusters write, so the result also exceeds the revisions of earlier recoveries that this copy does
 * not know. Kubernetes needs that: its controllers wait for ever if the revision falls.
 */
export function raisedRevision(known: number, nowMs: number): number {
  const byClock = Math.floor(nowMs - clock.epochMs) * clock.revisionsPerMs;
  if (Math.max(known, clock.min) < byClock && byClock < clock.max) return byClock;
  const lastDigits = (Math.floor(Math.abs(nowMs)) * clock.revisionsPerMs) % cycle;
  return lastDigits + Math.ceil((known + revisionMargin - lastDigits) / cycle) * cycle;
}

/**
 * Returns the revision that the cluster of a copy may have reached. A busy cluster can overtake the clock, so this allows for ten times the
 * writes that the copy has seen since its last skip.
 */
export function mayHaveReached(skips: readonly Skip[], revision: number): number {
  return revision + Math.min(revisionMargin, 10 * (revision - (skips.at(-1)?.next ?? revision)));
}

/** Whether a client's revision is so far ahead of a restored store's that it must come from another restore. */
export function isFromOtherRestore(revision: number, current: number): boolean {
  return current > revisionMargin && revision - current > lagRevisionsMax;
}
