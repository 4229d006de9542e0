/**
 * Decides when to reset a watch stream whose unread events hold memory that other watches are waiting for. A message cannot be withdrawn
 * in any other way. The client resumes behind the others, and loses nothing.
 *
 * The limits grow while the contention lasts. Slow clients would otherwise displace each other forever.
 */

/** The interval at which the owner calls {@link Contention.tick}. */
export const contentionTickMs = 250;

/** No stream is reset in a contention shorter than this. */
const graceMs = 5000;
const unread = { msMin: 1000, msMax: 10_000, share: 1 / 20 } as const;
/** The time in which a client must read one large message. The first slice ends well before a compaction stops waiting for watchers. */
const timeSlice = { msMin: 10_000, share: 1 / 2 } as const;

/** One period of contention. It ends when no large events are held. */
export class Contention {
  private waitedMs = 0;
  private tickMs = -Infinity;
  /** After a stall of this process, even a fast client has read nothing. */
  private isTickLate = false;
  private readonly sliceLeftMs = new WeakMap<object, number>();

  /** Call only while a watch is waiting. */
  tick(nowMs: number): void {
    this.isTickLate = nowMs - this.tickMs > unread.msMin / 2;
    this.tickMs = nowMs;
    this.waitedMs += contentionTickMs;
  }

  /** Call after a tick, once for each holder. Returns for how long its client may have read nothing, which is 0 if its slice is over. */
  unreadMsMax(holder: object): number {
    const { waitedMs } = this;
    const leftMs = (this.sliceLeftMs.get(holder) ?? timeSlice.msMin + timeSlice.share * waitedMs) - contentionTickMs;
    this.sliceLeftMs.set(holder, leftMs);
    if (leftMs <= 0) return 0;
    if (waitedMs < graceMs || this.isTickLate) return Infinity;
    return Math.min(Math.max(unread.share * waitedMs, unread.msMin), unread.msMax);
  }
}
