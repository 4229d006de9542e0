/** The garbage collections that the server requests on Bun. */
import { expect, it, onTestFinished, vi } from "vitest";
import { limitGarbage } from "../../src/runtime/bun-garbage.js";

it("requests a background collection at most every 150 ms", () => {
  const gc = vi.fn<(isSynchronous: boolean) => void>();
  const now = vi.spyOn(performance, "now");
  vi.stubGlobal("Bun", { gc });
  onTestFinished(() => {
    vi.unstubAllGlobals();
    now.mockRestore();
  });
  for (let ms = 0; ms < 1000; ms += 10) {
    now.mockReturnValue(ms);
    limitGarbage();
  }
  expect(gc.mock.calls).toEqual(Array.from({ length: 7 }, () => [false]));
});

it("waits for 1 MiB of estimated garbage, however long that takes", async () => {
  vi.resetModules();
  const fresh = await import("../../src/runtime/bun-garbage.js");
  const now = vi.spyOn(performance, "now");
  const collectedAt: number[] = [];
  vi.stubGlobal("Bun", { gc: () => collectedAt.push(performance.now() / 1000) });
  onTestFinished(() => {
    vi.unstubAllGlobals();
    now.mockRestore();
  });
  for (let second = 1; second <= 10; second++) {
    now.mockReturnValue(second * 1000);
    fresh.limitGarbage(2 ** 18);
  }
  expect(collectedAt).toEqual([4, 8]);
});

/** Reports the heap sizes in MiB, one after the other, and returns those at which a full collection was forced. NaN is a failure. */
async function forcedAt(sizes: readonly number[], { bufferSize = 60, liveSize = 70 } = {}): Promise<number[]> {
  vi.resetModules();
  const fresh = await import("../../src/runtime/bun-garbage.js");
  const forced: number[] = [];
  let heapSize = 0;
  const fullGC = (): void => {
    forced.push(heapSize);
    heapSize = liveSize;
  };
  const usage = () => {
    if (Number.isNaN(heapSize)) throw new Error("Failed to get memory usage");
    return { heapUsed: heapSize * 2 ** 20, external: bufferSize * 2 ** 20 } as NodeJS.MemoryUsage;
  };
  vi.stubGlobal("Bun", { gc: vi.fn() });
  const now = vi.spyOn(performance, "now");
  vi.spyOn(process, "memoryUsage").mockImplementation(usage);
  vi.spyOn(process, "getBuiltinModule").mockReturnValue({ fullGC });
  try {
    for (const [step, size] of sizes.entries()) {
      heapSize = size;
      now.mockReturnValue(step * 1000);
      fresh.limitGarbage();
    }
  } finally {
    vi.unstubAllGlobals();
    vi.restoreAllMocks();
  }
  return forced;
}

it("forces a full collection when the heap has grown by 40 MiB since it was smallest", async () => {
  expect(await forcedAt([90, 70, 110, 111, 110, 112])).toEqual([111, 112]);
});

it("does not repeat a full collection that freed nothing", async () => {
  expect(await forcedAt([70, 120, 120, 160, 161], { liveSize: 120 })).toEqual([120, 161]);
});

it("leaves a heap with many live objects to Bun", async () => {
  expect(await forcedAt([30, 80, 200, 300], { bufferSize: 10, liveSize: 80 })).toEqual([80]);
});

it("carries on when the memory usage cannot be read", async () => {
  expect(await forcedAt([70, Number.NaN, 120])).toEqual([120]);
});
