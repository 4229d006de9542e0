/**
 * Decides whether the leader may use its wall clock for revision timestamps after the clock has jumped backwards.
 *
 * A backward jump has two possible causes: the clock is wrong now, or it was ahead before and has been corrected. Recording a wrong time
 * can make the state machine permanently mark correct timestamps as unreliable. To avoid that, the clock is "suspect" after a backward
 * jump. The leader records no timestamps while the clock is suspect.
 *
 * The clock is trusted again in three cases: it catches up with the latest trusted time, the jump only undoes an earlier forward jump, or
 * five minutes have passed.
 */
import { driftSecondsMax } from "../state/time/timestamp-recorder.js";

/** Maximum time for which the clock is suspect, in ms. After this long, a backward jump is accepted as a correction. */
const suspectMsMax = 5 * 60_000;
const jumpMsMin = driftSecondsMax * 1000;

export class ClockJumpCheck {
  /** The latest trusted time, in Unix ms. */
  private latestTrustedMs = 0;
  /** Wall clock minus monotonic clock at the last check. This difference changes only when the wall clock is set. */
  private offsetMs: number | undefined;
  private offsetBeforeForwardJumpMs: number | undefined;
  private suspectSinceMs: number | undefined;

  /**
   * Sets the latest trusted time when this member starts to record timestamps as the leader. `seconds` is the latest reliable timestamp in
   * the state.
   */
  startFrom(seconds: number): void {
    this.latestTrustedMs = Math.max(seconds * 1000, this.suspectSinceMs === undefined ? 0 : this.latestTrustedMs);
  }

  isSuspect({ wallMs, monotonicMs }: { readonly wallMs: number; readonly monotonicMs: number }): boolean {
    const offsetMs = wallMs - monotonicMs;
    const jumpMs = offsetMs - (this.offsetMs ?? offsetMs);
    if (this.suspectSinceMs === undefined) {
      if (jumpMs > jumpMsMin) this.offsetBeforeForwardJumpMs = this.offsetMs;
      // After a backward jump, treat the time just before the jump as trusted. Comparing only with recorded timestamps could miss the jump,
      // because an idle cluster has no recent timestamp.
      if (jumpMs < -jumpMsMin) this.latestTrustedMs = Math.max(this.latestTrustedMs, wallMs - jumpMs);
    }
    this.offsetMs = offsetMs;
    // A small lag does not make the clock suspect, but a suspect clock must catch up completely.
    const toleranceMs = this.suspectSinceMs === undefined ? jumpMsMin : 0;
    if (wallMs < this.latestTrustedMs - toleranceMs) {
      this.suspectSinceMs ??= monotonicMs;
      const undoesJump = Math.abs(offsetMs - (this.offsetBeforeForwardJumpMs ?? Infinity)) <= jumpMsMin;
      if (!undoesJump && monotonicMs - this.suspectSinceMs < suspectMsMax) return true;
      this.latestTrustedMs = wallMs;
      this.offsetBeforeForwardJumpMs = undefined;
    }
    this.latestTrustedMs = Math.max(this.latestTrustedMs, wallMs);
    this.suspectSinceMs = undefined;
    return false;
  }
}
