/**
 * Caps the write throughput of a process by pausing it with SIGSTOP while it is over its budget. Unlike a cgroup, this needs no privileges,
 * and unlike LD_PRELOAD, it also works for etcd, which is statically linked.
 */

/** The process to throttle. */
export interface Throttled {
  /** Returns the total number of bytes that the process has written. */
  readonly writtenBytes: () => number;
  readonly signal: (signal: "SIGSTOP" | "SIGCONT") => void;
  /** Splits a longer pause by running the process for one poll, so that the members of a cluster can exchange heartbeats. */
  readonly pauseMsMax?: number;
}

const pollMs = 5;
/** Unused budget accumulates for this long, as the page cache absorbs a burst on a slow disk. */
const burstSeconds = 1;

/** Runs `work` while the process is limited to `bytesPerSecond` by a token bucket, which starts empty. Leaves the process running. */
export async function withDiskCap<T>(target: Throttled, bytesPerSecond: number, work: () => Promise<T>): Promise<T> {
  let last = { atMs: performance.now(), bytes: target.writtenBytes() };
  let budgetBytes = 0;
  let isPaused = false;
  let ranAtMs = last.atMs;
  let timer: NodeJS.Timeout | undefined;
  const poll = (): void => {
    const now = { atMs: performance.now(), bytes: target.writtenBytes() };
    budgetBytes += ((now.atMs - last.atMs) / 1000) * bytesPerSecond - (now.bytes - last.bytes);
    budgetBytes = Math.min(budgetBytes, burstSeconds * bytesPerSecond);
    last = now;
    if (!isPaused) ranAtMs = now.atMs;
    const mustPause = budgetBytes < 0 && now.atMs - ranAtMs < (target.pauseMsMax ?? Number.POSITIVE_INFINITY);
    if (mustPause !== isPaused) target.signal(mustPause ? "SIGSTOP" : "SIGCONT");
    isPaused = mustPause;
  };
  // Polling fails if the process has exited.
  const failure = new Promise<never>((_, reject) => {
    timer = setInterval(() => {
      try {
        poll();
      } catch (error) {
        reject(error);
      }
    }, pollMs);
  });
  try {
    return await Promise.race([work(), failure]);
  } finally {
    clearInterval(timer);
    target.signal("SIGCONT");
  }
}
