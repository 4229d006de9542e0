/** Timers that never fire early. */
import { describe, expect, it } from "vitest";
import { after, timerMsMax } from "../../../src/base/async/timers.js";

/** Blocks the event loop for `ms`, like a busy event-loop iteration. */
function work(ms: number): void {
  const endMs = performance.now() + ms;
  while (performance.now() < endMs);
}

describe("a timer", () => {
  it("never fires early, regardless of when in an event-loop iteration it was set", async () => {
    const early = await Promise.all(
      Array.from({ length: 60 }, async (_, index) => {
        work((index % 7) / 5);
        const ms = 5 + index / 7;
        const startMs = performance.now();
        await new Promise<void>((resolve) => after(ms, resolve));
        return Math.max(0, ms - (performance.now() - startMs));
      }),
    );
    expect(early).toEqual(early.map(() => 0));
  });

  it("does not fire after it is cancelled", async () => {
    const calls: string[] = [];
    after(1, () => calls.push("cancelled")).cancel();
    await new Promise<void>((resolve) => after(5, resolve));
    expect(calls).toEqual([]);
  });

  it("never fires for a delay so large that Node's timers would fire immediately", async () => {
    const calls: string[] = [];
    const timers = [timerMsMax + 1, Number.POSITIVE_INFINITY].map((ms) => after(ms, () => calls.push(`${ms}`)));
    await new Promise<void>((resolve) => after(5, resolve));
    for (const timer of timers) timer.cancel();
    expect(calls).toEqual([]);
  });
});
