/**
 * Decides whether to trust the leader's wall clock after it jumps backwards. The clock is either wrong now or was ahead before, and the
 * state cannot recover earlier timestamps once it has discarded them. So the clock is suspect until it catches up again or has stayed on
 * its new time for a while.
 */
import { driftSecondsMax } from "../state/timestamp-recorder.js";

/** After this long, a backward jump is accepted as a correction. */
const probationMs = 5 * 60_000;
const stepMsMin = driftSecondsMax * 1000;

export class ClockCheck {
  /** The latest trusted time, in Unix seconds. */
  private latestSeconds = 0;
  /** Wall clock minus monotonic clock, which changes only when the wall clock is set. */
  private offsetMs: number | undefined;
  private offsetBeforeJumpMs: number | undefined;
  private suspectSinceMs: number | undefined;

  /** Called at the start of a term. `seconds` is the latest reliable time in the state. */
  startFrom(seconds: number): void {
    this.latestSeconds = this.suspectSinceMs === undefined ? seconds : Math.max(seconds, this.latestSeconds);
  }

  isSuspect({ wallMs, monotonicMs }: { readonly wallMs: number; readonly monotonicMs: number }): boolean {
    const seconds = Math.floor(wallMs / 1000);
    const offsetMs = wallMs - monotonicMs;
    const stepMs = offsetMs - (this.offsetMs ?? offsetMs);
    if (this.suspectSinceMs === undefined) {
      if (stepMs > stepMsMin) this.offsetBeforeJumpMs = this.offsetMs;
      // An idle cluster has no recent timestamp that would reveal the jump.
      if (stepMs < -stepMsMin) this.latestSeconds = Math.max(this.latestSeconds, Math.floor((wallMs - stepMs) / 1000));
    }
    this.offsetMs = offsetMs;
    if (seconds < this.latestSeconds - driftSecondsMax) {
      this.suspectSinceMs ??= monotonicMs;
      const undoesJump = Math.abs(offsetMs - (this.offsetBeforeJumpMs ?? Infinity)) <= stepMsMin;
      if (!undoesJump && monotonicMs - this.suspectSinceMs < probationMs) return true;
      this.latestSeconds = seconds;
      this.offsetBeforeJumpMs = undefined;
    }
    this.latestSeconds = Math.max(this.latestSeconds, seconds);
    this.suspectSinceMs = undefined;
    return false;
  }
}
