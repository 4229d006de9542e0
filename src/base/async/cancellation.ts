/** Cancellation and deadlines for the calls that a server or proxy handles. Failures are WireErrors, which can be sent to the client. */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { unlessAborted } from "./abort.js";

/** The timers of a real or simulated clock. `after` returns a function that cancels the timer. */
export interface Timers {
  after(delayMs: number, callback: () => void): () => void;
}

/**
 * Returns the error for an aborted call. If the abort reason is a WireError, returns the reason. Otherwise returns a new WireError with
 * `fallbackStatus`.
 */
export function abortErrorOr(signal: AbortSignal, fallbackStatus: WireStatus): WireError {
  return signal.reason instanceof WireError ? signal.reason : new WireError(fallbackStatus, { cause: signal.reason });
}

/** Like {@link abortErrorOr}, with etcd's "request canceled" as the fallback. */
export function abortError(signal: AbortSignal): WireError {
  return abortErrorOr(signal, status.Canceled);
}

/** Returns the error for a cancelled call, or undefined if the call was not cancelled. */
export function errorIfAborted(options: {
  readonly signal?: AbortSignal;
  readonly isAborted?: boolean;
}): WireError | undefined {
  const isAborted = options.isAborted ?? options.signal?.aborted;
  return isAborted === true && options.signal !== undefined ? abortError(options.signal) : undefined;
}

/** Resolves or rejects with the outcome of `work`. If the signal aborts first, rejects immediately and ignores `work`. */
export function orAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return signal === undefined ? work : unlessAborted(work, signal, abortError);
}

/** Resolves after `delayMs`, or cancels the timer and rejects as soon as the signal aborts. */
export function pause(clock: Timers, delayMs: number, signal?: AbortSignal): Promise<void> {
  let cancel: (() => void) | undefined;
  const paused = orAborted(
    new Promise<void>((resolve) => {
      cancel = clock.after(delayMs, resolve);
    }),
    signal,
  );
  paused.catch(() => cancel?.());
  return paused;
}

/** Returns a signal that aborts with Timeout after `delayMs`. The caller must call `cancel` when it is done. */
export function deadline(
  clock: Timers,
  delayMs: number,
): { readonly signal: AbortSignal; readonly cancel: () => void } {
  const controller = new AbortController();
  const cancel = clock.after(delayMs, () => controller.abort(new WireError(status.Timeout)));
  return { signal: controller.signal, cancel };
}

/** Yields to the event loop. */
export function yieldToEventLoop(clock: Timers): Promise<void> {
  return new Promise((resolve) => clock.after(0, resolve));
}
