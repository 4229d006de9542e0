/**
 * Makes V8's full garbage collections less frequent. V8 derives the collection threshold from the size of the JavaScript heap, but also
 * counts newly allocated buffers against that threshold. A member has a small heap and, during large writes, about 100 MB of buffers. By
 * default, V8 would then collect several times a second.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";

/** With less buffer memory than this, V8's default threshold applies. */
const bufferBytesMin = 24 * 1024 * 1024;
/**
 * The heap growth to allow between full collections. V8 always collects after 64 MiB of new buffers, so a higher value would not help.
 */
const growthBytes = 64 * 1024 * 1024;

/**
 * Raises the GC threshold while buffers are larger than a small heap. Does nothing on Bun. Call only from a program's entry point, since
 * the V8 flag affects the whole process.
 */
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

/**
 * Returns the heap growth allowed before the next full collection, as a percentage that is rounded down to a multiple of 100. 0 means V8's
 * default.
 */
export function growthPercent(heapBytes: number, bufferBytes: number): number {
  return bufferBytes < Math.max(bufferBytesMin, heapBytes) ? 0 : 100 * Math.floor(growthBytes / heapBytes);
}
