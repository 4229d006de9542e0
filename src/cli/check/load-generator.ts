/** Load generator for `check`: concurrent writers, a rate limiter and latency statistics. */
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../admin/error-text.js";

interface WritersOptions {
  readonly clients: number;
  /** Resolves with true when the next write may start, or with false to stop the writer. */
  readonly nextSlot: () => boolean | Promise<boolean>;
  readonly write: () => Promise<unknown>;
  readonly clock: Pick<Clock, "now">;
}

/** Throughput and latency of the successful writes, and error counts by message. */
export interface Summary {
  readonly perSecond: number;
  readonly slowestSeconds: number;
  readonly stddevSeconds: number;
  readonly errors: ReadonlyMap<string, number>;
}

/** Runs concurrent writers and collects their results. */
export class Writers {
  private readonly options: WritersOptions;
  private readonly latenciesMs: number[] = [];
  private readonly errors = new Map<string, number>();
  private lastResponseMs = 0;

  constructor(options: WritersOptions) {
    this.options = options;
  }

  /** Number of completed writes, including failed ones. */
  get done(): number {
    return this.latenciesMs.length + [...this.errors.values()].reduce((sum, count) => sum + count, 0);
  }

  /** Resolves when all writers have stopped. */
  async run(): Promise<Summary> {
    const { clock, clients } = this.options;
    const startedMs = clock.now();
    await Promise.all(Array.from({ length: clients }, () => this.writer()));
    return summary(this.latenciesMs, this.lastResponseMs - startedMs, this.errors);
  }

  private async writer(): Promise<void> {
    const { nextSlot, write, clock } = this.options;
    while (await nextSlot()) {
      const startedMs = clock.now();
      try {
        await write();
        this.latenciesMs.push(clock.now() - startedMs);
      } catch (error) {
        const message = errorText(error);
        this.errors.set(message, (this.errors.get(message) ?? 0) + 1);
      }
      this.lastResponseMs = clock.now();
    }
  }
}

function summary(latenciesMs: readonly number[], tookMs: number, errors: ReadonlyMap<string, number>): Summary {
  const count = latenciesMs.length;
  if (count === 0) return { perSecond: 0, slowestSeconds: 0, stddevSeconds: 0, errors };
  const mean = latenciesMs.reduce((sum, ms) => sum + ms, 0) / count;
  const variance = latenciesMs.reduce((sum, ms) => sum + (ms - mean) ** 2, 0) / count;
  const slowestMs = latenciesMs.reduce((slowest, ms) => Math.max(slowest, ms), 0);
  return {
    perSecond: (count * 1_000) / tookMs,
    slowestSeconds: slowestMs / 1_000,
    stddevSeconds: Math.sqrt(variance) / 1_000,
    errors,
  };
}

/** A time source that tests can replace. */
export interface Clock {
  /** Monotonic time in milliseconds. */
  now(): number;
  sleep(ms: number): Promise<unknown>;
}

export const realClock: Clock = { now: () => performance.now(), sleep: (ms) => delay(ms) };

interface RateLimiterOptions {
  readonly perSecond: number;
  readonly durationMs: number;
  /**
   * Maximum number of missed slots that are still granted late. A slot is permission to start one write, and is missed when all writers are
   * busy. Older missed slots are dropped.
   */
  readonly backlogMax: number;
  readonly clock: Clock;
  /** When this signal aborts, no more slots are granted. A wait that is in progress is not cut short. */
  readonly signal: AbortSignal;
}

/** A rate limiter shared by all writers. */
export class RateLimiter {
  private readonly options: RateLimiterOptions;
  private readonly intervalMs: number;
  private readonly endMs: number;
  private nextMs: number;

  constructor(options: RateLimiterOptions) {
    this.options = options;
    this.intervalMs = 1_000 / options.perSecond;
    this.nextMs = options.clock.now();
    this.endMs = this.nextMs + options.durationMs;
  }

  /** Waits for the caller's next slot. Returns false when the run is over. */
  async nextSlot(): Promise<boolean> {
    const { backlogMax, clock, signal } = this.options;
    const nowMs = clock.now();
    const atMs = Math.max(this.nextMs, nowMs - backlogMax * this.intervalMs);
    this.nextMs = atMs + this.intervalMs;
    if (Math.max(atMs, nowMs) >= this.endMs || signal.aborted) return false;
    if (atMs > nowMs) await clock.sleep(atMs - nowMs);
    return !signal.aborted;
  }
}
