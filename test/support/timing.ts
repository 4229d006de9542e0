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
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
    shouldAdvanceTime: true,
    advanceTimeDelta: 10,
  });
  return { [Symbol.dispose]: () => void vi.useRealTimers() };
}

/**
 * For a check that waits out a timeout and expects something to have happened before it, such as a refused connection.
 * `shortMs` only saves time: if the check fails with it, the result with a timeout of 8 s counts.
 */
export async function withShortTimeout(shortMs: number, check: (timeoutMs: number) => Promise<void>): Promise<void> {
  await check(shortMs).catch(() => check(8_000));
}
