/**
 * Bounds the memory of large batches of watch events, from their first bytes until every client has read them. One delete can send hundreds
 * of megabytes to each upstream watch, and a revision cannot be split.
 *
 * Large batches share a pool. One more batch, of any size, can use the overflow slot. All others wait at the member, held back by HTTP/2
 * flow control. The batch in the slot never waits, so batches that arrive in fragments cannot deadlock.
 */
import { after, type Timer } from "../base/async/timers.js";
import { Contention, contentionTickMs } from "../serving/watch-contention.js";

const poolBytesMax = 64 << 20;

/** Called periodically to ask a holder of a batch to release it. See {@link Contention.unreadMsMax}, which is Infinity if nothing waits. */
export type Review = (unreadMsMax: number) => void;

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
  private readonly waiting = new Map<Reservation, { readonly bytes: number; readonly resume: () => void }>();
  private overflow: Reservation | undefined;
  private contention = new Contention();
  private timer: Timer | undefined;
  bytes = 0;

  /** Grows a reservation to `bytes`. If that is not possible now, returns false and calls `resume` later. */
  reserve(reservation: Reservation, bytes: number, resume: () => void): boolean {
    if (this.grant(reservation, bytes)) return true;
    this.waiting.set(reservation, { bytes, resume });
    return false;
  }

  free(reservation: Reservation): void {
    this.waiting.delete(reservation);
    if (!this.granted.delete(reservation)) return;
    this.bytes -= reservation.bytes;
    if (this.overflow === reservation) this.overflow = undefined;
    for (const [next, { bytes, resume }] of this.waiting) if (this.grant(next, bytes)) resume();
  }

  private grant(reservation: Reservation, bytes: number): boolean {
    const total = this.bytes + bytes - reservation.bytes;
    if (total - (this.overflow?.bytes ?? 0) > poolBytesMax) {
      this.overflow ??= reservation;
      if (this.overflow !== reservation) return false;
    }
    this.bytes = total;
    reservation.bytes = bytes;
    this.granted.add(reservation);
    this.waiting.delete(reservation);
    this.timer ??= after(contentionTickMs, () => this.review()).unref();
    return true;
  }

  private review(): void {
    const { contention, granted, waiting } = this;
    if (waiting.size > 0) contention.tick(performance.now());
    for (const reservation of granted) {
      if (waiting.has(reservation)) continue;
      for (const review of reservation.holders) review(waiting.size > 0 ? contention.unreadMsMax(review) : Infinity);
    }
    if (granted.size === 0) this.contention = new Contention();
    this.timer = this.granted.size === 0 ? undefined : after(contentionTickMs, () => this.review()).unref();
  }
}
