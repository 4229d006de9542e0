/** Judges from samples whether a mirror keeps up. No I/O. */

/** A mirror that has not reduced its lag within this time cannot catch up. */
const trendMs = 30_000;

export class LagMeter {
  /** The number of revisions that the destination lacked at the last sample. */
  lag = 0n;
  private sourceBefore: bigint | undefined;
  /** The start of the current interval in which the mirror has been behind. */
  private behind: { readonly sinceMs: number; readonly lag: bigint } | undefined;

  /** "caught-up" means that the destination has all that the source had at the sample before. "losing" is returned once per interval. */
  sample(nowMs: number, source: bigint, applied: bigint): "caught-up" | "behind" | "losing" {
    const isCaughtUp = applied >= (this.sourceBefore ?? source);
    this.sourceBefore = source;
    this.lag = source > applied ? source - applied : 0n;
    const earlier = isCaughtUp ? undefined : this.behind;
    const isOver = earlier !== undefined && nowMs - earlier.sinceMs >= trendMs;
    if (earlier === undefined || isOver) this.behind = isCaughtUp ? undefined : { sinceMs: nowMs, lag: this.lag };
    if (isCaughtUp) return "caught-up";
    return isOver && this.lag >= earlier.lag ? "losing" : "behind";
  }
}
