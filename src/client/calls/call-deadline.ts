/** Tracks the deadline and the abort signals of one call. The deadline uses a monotonic clock. */
import { type LinkedSignal, linkSignals, onAbort, sleep } from "../../base/async/abort.js";
import { timerMsMax } from "../../base/async/timers.js";
import type { MonotonicClock } from "../options.js";

/** The time limit of a call. If `endless` is true, the call may make any number of attempts and may wait indefinitely for a leader. */
export interface CallTime {
  readonly timeoutMs: number;
  readonly endless?: boolean;
  /** The call's start time on the client's clock. Defaults to the current time. */
  readonly startedMs?: number | undefined;
}

/** The parts of a `ClientContext` that a scope needs. */
interface ScopeContext {
  readonly settings: { readonly clock: MonotonicClock };
  readonly closing: AbortSignal;
}

export class CallScope {
  /** Aborts when the caller's signal aborts or the client closes. */
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly endless: boolean;
  /** Whether the call has waited for anything before it could send its request, such as a connection or a retry. */
  hasWaited = false;
  private readonly clock: MonotonicClock;
  private readonly startedMs: number;
  private readonly link: LinkedSignal;

  constructor({ settings: { clock }, closing }: ScopeContext, time: CallTime, caller: AbortSignal | undefined) {
    this.clock = clock;
    this.timeoutMs = time.timeoutMs;
    this.endless = time.endless ?? false;
    this.startedMs = time.startedMs ?? clock.now();
    this.link = linkSignals(closing, caller);
    this.signal = this.link.signal;
  }

  /** Returns the remaining time, which is never negative. Infinity if there is no deadline. */
  remainingMs(): number {
    return Math.max(0, this.timeoutMs - (this.clock.now() - this.startedMs));
  }

  /** Settles like `promise`, or resolves with undefined if the deadline passes or the signal aborts first. */
  within<T>(promise: Promise<T>): Promise<T | undefined> {
    this.hasWaited = true;
    return new Promise((resolve, reject) => {
      let timer: NodeJS.Timeout | undefined;
      let unsubscribe: (() => void) | undefined;
      const settle = (act: () => void): void => {
        clearTimeout(timer);
        unsubscribe?.();
        act();
      };
      const stopWaiting = (): void => settle(() => resolve(undefined));
      // Check the remaining time whenever the timer fires. A timer can fire slightly early, and its delay is capped at `timerMsMax`.
      const arm = (): void => {
        if (this.remainingMs() === 0) stopWaiting();
        else timer = setTimeout(arm, Math.min(this.remainingMs(), timerMsMax));
      };
      arm();
      unsubscribe = onAbort(this.signal, stopWaiting);
      promise.then(
        (value) => settle(() => resolve(value)),
        (error: unknown) => settle(() => reject(error)),
      );
    });
  }

  async sleep(ms: number): Promise<void> {
    this.hasWaited = true;
    await sleep(Math.min(ms, this.remainingMs()), this.signal);
  }

  dispose(): void {
    this.link.dispose();
  }
}

/**
 * Makes `timeoutMs` cover several calls together. The returned function gives the options for the next call, with the time that remains.
 * Without `timeoutMs`, each call has the client's default timeout.
 */
export function sharedDeadline<Options extends { readonly timeoutMs?: number | undefined }>(
  { settings: { clock } }: ScopeContext,
  options: Options,
): () => Options & { readonly totalMs?: number } {
  const { timeoutMs: totalMs } = options;
  if (totalMs === undefined) return () => options;
  const endMs = clock.now() + totalMs;
  return () => ({ ...options, totalMs, timeoutMs: Math.max(0, endMs - clock.now()) });
}
