/**
 * When V8 runs a full garbage collection. It derives the limit from the size of the JavaScript heap, but counts new buffers against it
 * too. A member has a small heap and, during large writes, a hundred megabytes of buffers, so it would collect several times a second.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";

/** With fewer bytes in buffers, V8 decides alone. */
const bufferBytesMin = 24 * 1024 * 1024;
/** V8 collects after this many bytes of new buffers in any case. */
const growthBytes = 64 * 1024 * 1024;

/** Raises the limit while buffers outweigh the heap, if the process runs on V8. For a program: the flag holds for the whole process. */
export function growOldSpaceWithBuffers(): void {
  if (process.versions["bun"] !== undefined) return;
  let percent = 0;
  new PerformanceObserver(() => {
    const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
    const wanted = growthPercent(heapBytes, bufferBytes);
    if (wanted !== percent) setFlagsFromString(`--heap-growing-percent=${wanted}`);
    percent = wanted;
  }).observe({ entryTypes: ["gc"] });
}

/** By how much the heap may grow until the next full collection, in whole hundreds; 0 leaves it to V8. */
export function growthPercent(heapBytes: number, bufferBytes: number): number {
  return bufferBytes < Math.max(bufferBytesMin, heapBytes) ? 0 : 100 * Math.floor(growthBytes / heapBytes);
}
