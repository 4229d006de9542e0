/**
 * Limits the size of V8's young generation (new space). Node 24 lets new space grow to 128 MB, which does not fit in a CPU cache. A busy
 * server then runs slower and does not release the memory. This file applies the limit that Node 20 and 22 use.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import type { ResourceLimits } from "node:worker_threads";

const newSpaceMebibytesMax = 32;
const hasLargeNewSpace = process.versions["bun"] === undefined && Number.parseInt(process.versions.v8, 10) >= 13;
let isBounded = false;

/** The same limit for a worker thread. V8 reserves a third of the young generation for large objects. */
export const threadLimits: ResourceLimits = { maxYoungGenerationSizeMb: 1.5 * newSpaceMebibytesMax };

/**
 * Stops the growth of new space while the main thread's is at the limit. V8 reads the maximum size only at process start, but reads the
 * growth factor each time. The factor also stops the growth in worker threads, so these start at half the limit and never shrink below it.
 * It affects the whole process, so library code must not call it. Call it before starting threads.
 */
export function boundNewSpace(): void {
  if (!hasLargeNewSpace || isBounded) return;
  isBounded = true;
  // New space consists of two semi-spaces. The flag applies only to threads that start later.
  setFlagsFromString(`--min-semi-space-size=${newSpaceMebibytesMax / 4}`);
  let factor = 2;
  new PerformanceObserver(() => {
    // New space shrinks while the process is idle, and must then be able to grow again.
    const wanted = newSpaceBytes() >= newSpaceMebibytesMax * 1024 * 1024 ? 1 : 2;
    if (wanted !== factor) setFlagsFromString(`--semi-space-growth-factor=${wanted}`);
    factor = wanted;
  }).observe({ entryTypes: ["gc"] });
}

/** Returns the size of this thread's new space. */
export function newSpaceBytes(): number {
  return getHeapSpaceStatistics().find(({ space_name: name }) => name === "new_space")?.space_size ?? 0;
}
