/** The heap limit that triggers the next full garbage collection when buffers use more memory than the heap. */
import { setFlagsFromString } from "node:v8";
import { expect, it, vi } from "vitest";
import { growOldSpaceWithBuffers, growthPercent } from "../../src/runtime/v8-old-space.js";

const mebibyte = 2 ** 20;
const statistics = vi.hoisted(() => ({ used_heap_size: 0, external_memory: 0 }));

vi.mock("node:v8", () => ({ getHeapStatistics: () => statistics, setFlagsFromString: vi.fn() }));

const collectUntil = (percent: number) =>
  vi.waitFor(() => {
    Array.from({ length: 500_000 }, (_, at) => ({ at }));
    expect(setFlagsFromString).toHaveBeenLastCalledWith(`--heap-growing-percent=${percent}`);
  }, 60_000);

it("sets V8's flag after a collection with many buffers, and resets it when they are gone", async () => {
  growOldSpaceWithBuffers();
  Object.assign(statistics, { used_heap_size: 12 * mebibyte, external_memory: 100 * mebibyte });
  await collectUntil(500);
  statistics.external_memory = 0;
  await collectUntil(0);
  expect(setFlagsFromString).toHaveBeenCalledTimes(2);
});

it.each([
  [12, 20, 0],
  [12, 100, 500],
  [30, 100, 200],
  [50, 40, 0],
  [1000, 2000, 0],
])("a heap of %i MiB with %i MiB of buffers may grow by %i percent", (heap, buffers, percent) => {
  expect(growthPercent(heap * mebibyte, buffers * mebibyte)).toBe(percent);
});
