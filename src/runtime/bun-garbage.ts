/**
 * Bun lets a thread's garbage grow by the size of all buffers that the thread refers to, including shared ones. With the memtables, each
 * busy thread would hold about 50 MiB of garbage, so the server requests collections itself. They usually cover only the young objects.
 */

const intervalMs = 200;

let collectedMs = Number.NEGATIVE_INFINITY;

/** Call when a thread has done some work. Requests a garbage collection, unless it has just done so. Does nothing on Node. */
export function limitGarbage(): void {
  const { Bun: bun } = globalThis as { Bun?: { gc(isSynchronous: boolean): void } };
  if (bun === undefined) return;
  const nowMs = performance.now();
  if (nowMs - collectedMs < intervalMs) return;
  collectedMs = nowMs;
  bun.gc(false);
}
