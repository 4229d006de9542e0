/**
 * Limits the size of V8's young generation (new space). Node 24 lets new space grow to 128 MB, which does not fit in a CPU cache. A busy
 * server then runs slower and does not release the memory. This file applies the limit that Node 20 uses.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";

const newSpaceBytesMax = 32 * 1024 * 1024;

/**
 * Stops the growth of new space once this thread's new space reaches `newSpaceBytesMax`. Does nothing on Bun. Call only from a program's
 * entry point, since the V8 flag affects the whole process.
 */
export function boundNewSpace(): void {
  if (process.versions["bun"] !== undefined) return;
  // V8 reads the maximum size only at process start, but reads the growth factor each time it grows new space. Setting that factor to 1
  // stops the growth.
  const observer = new PerformanceObserver(() => {
    if (newSpaceBytes() < newSpaceBytesMax) return;
    setFlagsFromString("--semi-space-growth-factor=1");
    observer.disconnect();
  });
  observer.observe({ entryTypes: ["gc"] });
}

/** Returns the size of this thread's new space. */
export function newSpaceBytes(): number {
  return getHeapSpaceStatistics().find(({ space_name: name }) => name === "new_space")?.space_size ?? 0;
}
