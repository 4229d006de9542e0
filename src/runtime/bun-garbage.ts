/**
 * Bun lets a thread's garbage grow by the size of all buffers that the thread refers to, including shared ones. With the memtables, each
 * busy thread would hold about 50 MiB of garbage, so the server requests collections itself. They usually cover only the young objects.
 *
 * Log entries live long enough to become old objects, and Bun sometimes lets 200 MiB of them pile up. A full collection is therefore forced
 * after a fixed amount of growth. It takes a few milliseconds.
 */

const mebibyte = 1024 * 1024;
/** Under load, a thread's peak memory includes the garbage of this time. */
const intervalMs = 150;
/** A collection takes about a millisecond, however little there is to collect. */
const garbageBytesMin = mebibyte;
const growthBytesMax = 40 * mebibyte;
/** A forced collection blocks the thread while it visits every live object, so a heap with more live objects than this is left to Bun. */
const objectBytesMax = 64 * mebibyte;

let garbageBytes = 0;
let collectedMs = Number.NEGATIVE_INFINITY;
/** The smallest heap since the last forced collection. In Bun, `heapUsed` is the size after the last collection, including `external`. */
let smallest: NodeJS.MemoryUsage | undefined;

/**
 * Call when a thread has done some work, with an estimate of its garbage if that is small. Requests a garbage collection once enough has
 * accumulated, unless it has just done so. Does nothing on Node.
 */
export function limitGarbage(bytes: number = garbageBytesMin): void {
  garbageBytes += bytes;
  if (garbageBytes < garbageBytesMin) return;
  const { Bun: bun } = globalThis as { Bun?: { gc(isSynchronous: boolean): void } };
  if (bun === undefined) return;
  const nowMs = performance.now();
  if (nowMs - collectedMs < intervalMs) return;
  collectedMs = nowMs;
  garbageBytes = 0;
  const usage = memoryUsage();
  if (usage === undefined) return bun.gc(false);
  if (smallest === undefined || usage.heapUsed < smallest.heapUsed) smallest = usage;
  const hasGrown = usage.heapUsed - smallest.heapUsed > growthBytesMax;
  if (!hasGrown || smallest.heapUsed - smallest.external > objectBytesMax) return bun.gc(false);
  // `Bun.gc(true)` would also discard compiled code.
  (process.getBuiltinModule("bun:jsc") as { fullGC(): void }).fullGC();
  smallest = memoryUsage();
}

/** Undefined if the process has no free file descriptor or no /proc, because Bun also reads the resident size from there. */
function memoryUsage(): NodeJS.MemoryUsage | undefined {
  try {
    return process.memoryUsage();
  } catch {
    return undefined;
  }
}
