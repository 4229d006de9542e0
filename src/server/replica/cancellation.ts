/** Cancellation, deadlines and wake-ups for waiting calls. */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { onAbort } from "../../base/abort.js";
import type { Clock } from "../runtime/clock.js";
import type { Caller } from "../state/auth-types.js";
import type { ProposeOptions, WaitOptions } from "./types.js";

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
export function errorIfAborted(options: Partial<WaitOptions>): WireError | undefined {
  const isAborted = options.isAborted ?? options.signal?.aborted;
  return isAborted === true && options.signal !== undefined ? abortError(options.signal) : undefined;
}

/** Resolves or rejects with the outcome of `work`. If the signal aborts first, rejects immediately and ignores `work`. */
export function orAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => reject(abortError(signal)));
    work.then(resolve, reject).finally(stopListening);
  });
}

/** Resolves after `delayMs`, or rejects as soon as the signal aborts. */
export function pause(clock: Pick<Clock, "after">, delayMs: number, signal?: AbortSignal): Promise<void> {
  return orAborted(new Promise((resolve) => clock.after(delayMs, resolve)), signal);
}

/** Returns a signal that aborts with Timeout after `delayMs`. The caller must call `cancel` when it is done. */
export function deadline(
  clock: Pick<Clock, "after">,
  delayMs: number,
): { readonly signal: AbortSignal; readonly cancel: () => void } {
  const controller = new AbortController();
  const cancel = clock.after(delayMs, () => controller.abort(new WireError(status.Timeout)));
  return { signal: controller.signal, cancel };
}

/** Proposal options for an API call. The abort signal is created lazily, so it is read from the call's context only when needed. */
export class CallOptions implements ProposeOptions {
  readonly caller: Caller;
  private readonly context: WaitOptions;

  constructor(context: WaitOptions, caller: Caller) {
    this.context = context;
    this.caller = caller;
  }

  get signal(): AbortSignal {
    return this.context.signal;
  }

  get isAborted(): boolean {
    return this.context.isAborted ?? this.context.signal.aborted;
  }
}

/** Yields to the event loop. */
export function yieldToEventLoop(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.after(0, resolve));
}

/** Wakes one waiter. If nothing is waiting, the wake-up is saved for the next call of `wait`. */
export class WakeUp {
  private waiter: (() => void) | undefined;
  private woken = false;

  wake(): void {
    this.woken = true;
    this.waiter?.();
  }

  /** Resolves at the next wake-up, or immediately if there was one since the last wait. */
  async wait(): Promise<void> {
    if (!this.woken) await new Promise<void>((resolve) => (this.waiter = resolve));
    this.waiter = undefined;
    this.woken = false;
  }
}
