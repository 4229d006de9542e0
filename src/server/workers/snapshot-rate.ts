/**
 * Limits the rate at which snapshots are read while entries are being applied. At full speed, hashing and sending a snapshot fills the main
 * thread, and every put has to wait for it. The limit is a rate and not a fixed pause, so that it adds no delay when a heavy load already
 * slows down the transfer.
 */
import { pace, RateLimiter } from "../../base/files/pacing.js";

/** The limit ends this long after the last applied entry. */
const busyMs = 250;

export class SnapshotRate {
  private appliedMs = Number.NEGATIVE_INFINITY;
  private readonly limiter = new RateLimiter(pace.snapshotRead);

  applied(nowMs: number): void {
    this.appliedMs = nowMs;
  }

  /** Call when a read starts. Returns the time before which it should not complete. */
  reserve(bytes: number, nowMs: number): number {
    return nowMs - this.appliedMs < busyMs ? this.limiter.reserve(bytes, nowMs) : nowMs;
  }
}
