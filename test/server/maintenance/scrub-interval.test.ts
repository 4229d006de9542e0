/** Tests the scrubber's interval on the system clock, whose timers have a maximum delay. */
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { Scrubber } from "../../../src/server/maintenance/scrubber.js";

type Options = ConstructorParameters<typeof Scrubber>[0];

const dayMs = 86_400_000;

afterEach(() => void vi.useRealTimers());

it("repeats after an interval that is longer than the longest timer", () => {
  vi.useFakeTimers();
  const empty = { check: (_: number, done: (step: object) => void) => done({ done: true, bytes: 0, durationMs: 0 }) };
  const info = vi.fn();
  const options = { state: empty, log: empty, clock: systemClock, logger: { info }, scrubIntervalMs: 30 * dayMs };
  const scrubber = new Scrubber(options as unknown as Options);
  scrubber.start();
  vi.advanceTimersByTime(29 * dayMs);
  expect(info).toHaveBeenCalledTimes(1);
  vi.advanceTimersByTime(2 * dayMs);
  expect(info).toHaveBeenCalledTimes(2);
  scrubber.stop();
});

it.each([
  [dayMs, [1, 2]],
  [undefined, [1, 1]],
  [0, [0, 0]],
])("runs one pass on demand unless it is disabled, with the interval %s", (scrubIntervalMs, passes) => {
  vi.useFakeTimers();
  const empty = { check: (_: number, done: (step: object) => void) => done({ done: true, bytes: 0, durationMs: 0 }) };
  const info = vi.fn();
  const options = { state: empty, log: empty, clock: systemClock, logger: { info }, scrubIntervalMs };
  const scrubber = new Scrubber(options as unknown as Options);
  scrubber.start();
  scrubber.scrubNow();
  scrubber.scrubNow();
  const passesAfter = (ms: number) => {
    vi.advanceTimersByTime(ms);
    return info.mock.calls.length;
  };
  expect([1000, 1.5 * dayMs].map(passesAfter)).toEqual(passes);
  scrubber.stop();
});
