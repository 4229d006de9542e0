/** Timers that never fire early, exponential backoff, and waiting for pending I/O events. */

/** Maximum delay of a Node timer. With a longer delay, the timer fires immediately. */
export const timerMsMax: number = 2 ** 31 - 1;

export interface Timer {
  readonly cancel: () => void;
  /** Allows the process to exit while the timer is pending. */
  readonly unref: () => Timer;
}

/**
 * Calls `callback` after at least `ms`. A plain Node timer can fire about 1 ms early, because Node truncates fractional delays and counts
 * from the start of the event-loop iteration. If `ms` exceeds `timerMsMax`, `callback` is never called.
 */
export function after(ms: number, callback: () => void): Timer {
  const dueMs = performance.now() + ms;
  let keepsProcess = true;
  let timeout: NodeJS.Timeout | undefined;
  const arm = (leftMs: number): void => {
    timeout = setTimeout(onTimeout, Math.ceil(leftMs));
    if (!keepsProcess) timeout.unref();
  };
  const onTimeout = (): void => {
    const leftMs = dueMs - performance.now();
    if (leftMs > 0) arm(leftMs);
    else callback();
  };
  if (ms <= timerMsMax) arm(ms);
  const timer: Timer = {
    cancel: () => clearTimeout(timeout),
    unref: () => {
      keepsProcess = false;
      timeout?.unref();
      return timer;
    },
  };
  return timer;
}

/**
 * Returns a delay that doubles with each earlier failure. `jitter` is the share of it that is random, so that callers that failed together
 * do not retry together.
 */
export function backoffMs(
  limits: { readonly baseMs: number; readonly maxMs: number },
  earlierFailures: number,
  jitter = 0,
): number {
  const longestMs = Math.min(limits.maxMs, limits.baseMs * 2 ** Math.min(earlierFailures, 20));
  return jitter === 0 ? longestMs : longestMs * (1 - jitter + jitter * Math.random());
}

/** Returns the delay before retrying a write that has conflicted `conflicts` times. */
export function conflictBackoffMs(conflicts: number): number {
  return backoffMs({ baseMs: 5, maxMs: 500 }, conflicts, 1);
}

/**
 * Resolves once pending key presses and signals have been delivered. Waits for two event-loop iterations, because the first may end without
 * polling for I/O.
 */
export async function drainPendingEvents(): Promise<void> {
  for (let iteration = 0; iteration < 2; iteration++) await new Promise(setImmediate);
}
