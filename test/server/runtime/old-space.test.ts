/** The limit for the next full garbage collection while buffers outweigh the heap. */
import { expect, it } from "vitest";
import { growthPercent } from "../../../src/server/runtime/old-space.js";

const mebibyte = 2 ** 20;

it.each([
  [12, 20, 0],
  [12, 100, 500],
  [30, 100, 200],
  [50, 40, 0],
  [1000, 2000, 0],
])("a heap of %i MiB with %i MiB of buffers may grow by %i percent", (heap, buffers, percent) => {
  expect(growthPercent(heap * mebibyte, buffers * mebibyte)).toBe(percent);
});
