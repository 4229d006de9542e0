/** The benchmark's disk cap and its wait for deferred writes, against a simulated server and clock. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { withDiskCap } from "../../bench/disk-cap.js";
import { untilQuiet } from "../../bench/quiet.js";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** A process that uses 1 µs of CPU time and writes `bytesAt(ms)` bytes in each millisecond in which it is not paused. */
function simulate(bytesAt: (ms: number) => number) {
  const state = { writtenBytes: 0, cpuUs: 0, isPaused: false, pauses: 0 };
  let ms = 0;
  setInterval(() => {
    ms += 1;
    if (state.isPaused) return;
    state.writtenBytes += bytesAt(ms);
    state.cpuUs += 1;
  }, 1);
  return {
    state,
    usage: () => ({ writtenBytes: state.writtenBytes, cpuUs: state.cpuUs }),
    writtenBytes: () => state.writtenBytes,
    signal: (signal: string): void => {
      state.isPaused = signal === "SIGSTOP";
      if (state.isPaused) state.pauses += 1;
    },
  };
}

/** Runs a process for 10 s at a cap of 1 MB/s. */
async function capped(bytesAt: (ms: number) => number) {
  const target = simulate(bytesAt);
  await Promise.all([withDiskCap(target, 1e6, () => sleep(10_000)), vi.advanceTimersByTimeAsync(10_000)]);
  return target.state;
}

describe("the disk cap", () => {
  it("limits a fast writer to the cap, and leaves it running", async () => {
    const { writtenBytes, isPaused } = await capped(() => 7_000);
    expect(writtenBytes / 1e6).toBeCloseTo(10, 1);
    expect(isPaused).toBe(false);
  });

  it("never pauses a writer below the cap", async () => {
    expect(await capped(() => 900)).toMatchObject({ writtenBytes: 9e6, pauses: 0 });
  });

  it("accumulates unused budget for only one second", async () => {
    const { writtenBytes } = await capped((ms) => (ms > 8_000 ? 7_000 : 0));
    expect(writtenBytes / 1e6).toBeCloseTo(3, 1);
  });

  it("splits a long pause, and still repays the debt", async () => {
    const target = { ...simulate((ms) => (ms === 1 ? 5e6 : 2_000)), pauseMsMax: 250 };
    const work = withDiskCap(target, 1e6, () => sleep(10_000));
    await vi.advanceTimersByTimeAsync(1_100);
    expect(target.state.pauses).toBe(5);
    await Promise.all([work, vi.advanceTimersByTimeAsync(8_900)]);
    expect(target.state.writtenBytes / 1e6).toBeCloseTo(10, 1);
  });

  it("fails if the process exits", async () => {
    const writtenBytes = vi.fn<() => number>().mockReturnValueOnce(0);
    writtenBytes.mockImplementation(() => {
      throw new Error("not running");
    });
    const work = withDiskCap({ writtenBytes, signal: () => undefined }, 1e6, () => sleep(10_000));
    await Promise.all([expect(work).rejects.toThrow("not running"), vi.advanceTimersByTimeAsync(10)]);
  });
});

describe("the wait for a quiet server", () => {
  it("includes writes that start late and outlast the minimum wait, but not the idle CPU time after them", async () => {
    const { usage } = simulate((ms) => (ms > 5_000 && ms <= 12_000 && ms % 1_000 === 0 ? 100 : 0));
    const [quiet] = await Promise.all([untilQuiet(usage, 7), vi.advanceTimersByTimeAsync(15_000)]);
    expect(quiet.writtenBytes).toBe(700);
    expect(quiet.cpuUs).toBeLessThanOrEqual(12_100);
  });

  it("fails if the server never stops writing", async () => {
    const quiet = untilQuiet(() => ({ writtenBytes: performance.now(), cpuUs: 0 }), 7);
    await Promise.all([expect(quiet).rejects.toThrow("still writing to disk"), vi.advanceTimersByTimeAsync(310_000)]);
  });
});
