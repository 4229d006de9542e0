/**
 * Bounds the memory of large batches of watch events, from their first bytes until every client has read them. One delete can send hundreds
 * of megabytes to each upstream watch, and a revision cannot be split.
 *
 * Large batches share a pool. One more batch, of any size, can use the overflow slot. All others wait at the member, held back by HTTP/2
 * flow control. The batch in the slot never waits, so batches that arrive in fragments cannot deadlock.
 */
import { after, type Timer } from "../base/timers.js";

const poolBytesMax = 64 << 20;
/** Maximum wait behind any one batch. */
const waitMsMax = 60_000;
const reviewMs = 100;

/** Called periodically to ask a holder of a batch to release it. `isBlocking` is true if other batches are waiting. */
export type Review = (isBlocking: boolean) => void;

export interface Waiter {
  readonly resume: () => void;
  readonly onTimeout: () => void;
}

/** The memory of one batch. */
export class Reservation {
  private readonly pool: LargeBatches;
  readonly holders = new Set<Review>();
  bytes = 0;

  constructor(pool: LargeBatches) {
    this.pool = pool;
  }

  /** Keeps the memory reserved until the returned function is called. */
  hold(review: Review): () => void {
    this.holders.add(review);
    return () => {
      if (this.holders.delete(review) && this.holders.size === 0) this.pool.free(this);
    };
  }
}

export class LargeBatches {
  private readonly granted = new Set<Reservation>();
  /** In order of arrival. */
  private readonly waiting = new Map<Reservation, Waiter & { readonly bytes: number; readonly sinceMs: number }>();
  private overflow: { readonly reservation: Reservation; readonly sinceMs: number } | undefined;
  private timer: Timer | undefined;
  bytes = 0;

  /** Grows a reservation to `bytes`. If that is not possible now, returns false and notifies the waiter later. */
  reserve(reservation: Reservation, bytes: number, waiter: Waiter): boolean {
    if (this.grant(reservation, bytes)) return true;
    this.waiting.set(reservation, { ...waiter, bytes, sinceMs: performance.now() });
    return false;
  }

  free(reservation: Reservation): void {
    this.waiting.delete(reservation);
    if (!this.granted.delete(reservation)) return;
    this.bytes -= reservation.bytes;
    if (this.overflow?.reservation === reservation) this.overflow = undefined;
    for (const [next, { bytes, resume }] of this.waiting) if (this.grant(next, bytes)) resume();
  }

  private grant(reservation: Reservation, bytes: number): boolean {
    const total = this.bytes + bytes - reservation.bytes;
    if (total - (this.overflow?.reservation.bytes ?? 0) > poolBytesMax) {
      this.overflow ??= { reservation, sinceMs: performance.now() };
      if (this.overflow.reservation !== reservation) return false;
    }
    this.bytes = total;
    reservation.bytes = bytes;
    this.granted.add(reservation);
    this.waiting.delete(reservation);
    this.timer ??= after(reviewMs, () => this.review()).unref();
    return true;
  }

  private review(): void {
    for (const { holders } of this.granted) for (const review of holders) review(this.waiting.size > 0);
    for (const { sinceMs, onTimeout } of this.waiting.values())
      if (performance.now() - Math.max(sinceMs, this.overflow?.sinceMs ?? 0) >= waitMsMax) onTimeout();
    this.timer = this.granted.size === 0 ? undefined : after(reviewMs, () => this.review()).unref();
  }
}
