/** The schedule of `snapshot agent` must survive both a clock that is set back and a system suspend. */
import { setTimeout as delay } from "node:timers/promises";

/** Maximum time to sleep before checking the clocks again. A single long sleep would miss a system suspend. */
const sleepMsMax = 60_000;

/** A time that is reached when either clock reaches it. The wall clock can be set back, and the monotonic clock stops during a suspend. */
export class DueTime {
  readonly #wallMs: number;
  readonly #monotonicMs: number;

  constructor(delayMs: number) {
    this.#wallMs = Date.now() + delayMs;
    this.#monotonicMs = performance.now() + delayMs;
  }

  get leftMs(): number {
    return Math.min(this.#wallMs - Date.now(), this.#monotonicMs - performance.now());
  }

  toISOString(): string {
    return new Date(this.#wallMs).toISOString();
  }

  /** Sleeps until this time and returns true, or returns false if the signal aborts. */
  async wait(signal: AbortSignal): Promise<boolean> {
    while (!signal.aborted) {
      const { leftMs } = this;
      if (leftMs <= 0) return true;
      // The delay rejects only when the signal aborts, which ends the loop.
      await delay(Math.min(leftMs, sleepMsMax), undefined, { signal }).catch(() => undefined);
    }
    return false;
  }
}
