/** Helpers for tests with real timeouts, so that a busy machine does not fail them. */
import { vi } from "vitest";

/** Longer than any test may run: a call with this timeout that returns at all has not waited for it. */
export const hourMs = 3_600_000;

/**
 * Until disposed, time advances by at most 10 ms per event-loop iteration, so a stall of the process expires no timeout.
 * All parties must run in this process and be created after the call.
 */
export function useStallFreeClock(): Disposable {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance", "Date"],
    shouldAdvanceTime: true,
    advanceTimeDelta: 10,
  });
  const signalTimeout = vi.spyOn(AbortSignal, "timeout").mockImplementation((ms) => {
    const controller = new AbortController();
    setTimeout(
      () => controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError")),
      ms,
    );
    return controller.signal;
  });
  return {
    [Symbol.dispose]: () => {
      signalTimeout.mockRestore();
      vi.useRealTimers();
    },
  };
}

/** A timeout that a test lets expire. It is long enough for earlier events, such as a refused connection, on a busy machine. */
export const waitedOutMs = 3_000;
