/** Runs one kind of backup work at a time, with exponential backoff after a failure. */

import { backoffMs } from "../../base/async/timers.js";
import type { Clock } from "../../runtime/clock.js";

interface LaneOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly backoffMsMax: number;
  /** Not called for work that was cancelled. */
  readonly onFailure: (error: unknown) => void;
  /** Called when the work has ended, however it ended. */
  readonly onEnd: () => void;
}

const backoffMsMin = 250;

export class Lane {
  /** Whether the last work that was not cancelled failed. */
  hasFailed = false;
  readonly #options: LaneOptions;
  #running: { readonly ended: Promise<void>; readonly controller: AbortController } | undefined;
  #failures = 0;
  #retryAtMs = 0;
  #startedMs = 0;

  constructor(options: LaneOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Whether the running work began before this monotonic time. */
  isRunningSince(monotonicMs: number): boolean {
    return this.isRunning && this.#startedMs <= monotonicMs;
  }

  get isBackingOff(): boolean {
    return this.#options.clock.monotonicMs() < this.#retryAtMs;
  }

  /** Starts the work, unless other work is running or the lane is backing off. */
  start(work: (signal: AbortSignal) => Promise<void>): void {
    if (this.isRunning || this.isBackingOff) return;
    this.#startedMs = this.#options.clock.monotonicMs();
    const controller = new AbortController();
    const ended = Promise.resolve().then(() => this.#run(work, controller.signal));
    this.#running = { ended, controller };
  }

  /** Ends the backoff. */
  allowRetry(): void {
    this.#retryAtMs = 0;
  }

  /** Cancels the running work, and resolves when it has ended. */
  async cancel(): Promise<void> {
    this.#running?.controller.abort();
    await this.#running?.ended;
  }

  async #run(work: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    const { clock, backoffMsMax, onFailure, onEnd } = this.#options;
    try {
      await work(signal);
      this.hasFailed = false;
      this.#failures = 0;
    } catch (error) {
      if (!signal.aborted) {
        this.hasFailed = true;
        this.#retryAtMs =
          clock.monotonicMs() + backoffMs({ baseMs: backoffMsMin, maxMs: backoffMsMax }, this.#failures++);
        onFailure(error);
      }
    }
    this.#running = undefined;
    onEnd();
  }
}
