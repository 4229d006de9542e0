/** Waits until a server has finished the disk writes that it defers, such as an index merge or a checkpoint. */

/** Cumulative resource usage of a server, summed over its members. */
export interface Usage {
  readonly writtenBytes: number;
  readonly cpuUs: number;
}

const pollMs = 100;
/** A server is quiet after this long without a disk write. */
const silenceMsMax = 2_000;
const timeoutMs = 5 * 60_000;

/**
 * Waits for at least `secondsMin`, and then until the disk writes have stopped. Resolves to the usage just after the last write, so that
 * the idle CPU time that follows is not counted.
 */
export async function untilQuiet(usage: () => Usage, secondsMin: number): Promise<Usage> {
  const silenceMs = Math.min(silenceMsMax, secondsMin * 1000);
  const startedMs = performance.now();
  let last = { atMs: startedMs, usage: usage() };
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, pollMs));
    const now = { atMs: performance.now(), usage: usage() };
    if (now.usage.writtenBytes > last.usage.writtenBytes) last = now;
    const waitedMs = now.atMs - startedMs;
    if (waitedMs >= secondsMin * 1000 && now.atMs - last.atMs >= silenceMs) return last.usage;
    if (waitedMs > timeoutMs + secondsMin * 1000)
      throw new Error(`a server without load is still writing to disk after ${Math.round(waitedMs / 1000)} s`);
  }
}
