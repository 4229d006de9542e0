/**
 * The pace of a member's background work on its files. Unpaced, that work delays the fsyncs of the Raft log or fills a thread, and every
 * put waits. The values come from latency benchmarks, which are the only check on them.
 */

const mebibyte = 1024 * 1024;

export const pace = {
  /** The copy of a defragmentation, while writes arrive. */
  copy: { bytesPerMs: (64 * mebibyte) / 1000, stepMs: 2 },
  /** All snapshots together, while writes arrive. */
  snapshotWhileBusy: { bytesPerMs: (128 * mebibyte) / 1000 },
  /** One transfer to a peer, while no writes arrive. On a machine with few CPUs, an unthrottled transfer doubles the leader's latency. */
  snapshotToPeer: { bytesPerMs: (160 * mebibyte) / 1000, burstMs: 10 },
  /** A step takes about 2 ms. The pause after it is `pauseFactor` times as long. */
  scrub: { bytesPerMs: 20_000, stepRows: 200, pauseFactor: 9 },
  /** Physical compaction and merges of the key index. No entries are applied during a step. */
  store: { stepMs: 5 },
  /** Syncs of a copy while it is written. The pause is the shortest that a timer supports, so that each sync has little to write. */
  writeBack: { pauseMs: 1 },
  /** Syncs of the state file during a checkpoint. */
  checkpoint: { pauseMs: 2 },
  /** Shrinking a WAL. The pause is short, because the WAL cannot be truncated before the last step. */
  walShrink: { pauseMs: 4 },
  /** Freeing a deleted file. Freeing faster delays puts, even if each step is synced. */
  free: { stepBytes: mebibyte, pauseMs: 8 },
  /** Writing the ballast. Each step is synced. */
  ballast: { stepBytes: mebibyte },
} as const;

interface Rate {
  readonly bytesPerMs: number;
  /** The unused time that is saved up, for a burst after a stall. Default: 0. */
  readonly burstMs?: number;
}

export class RateLimiter {
  private readonly rate: Rate;
  private dueMs = -Infinity;

  constructor(rate: Rate) {
    this.rate = rate;
  }

  /** Counts work that starts at `startMs`, and returns the time before which the next work should not start. */
  reserve(bytes: number, startMs: number): number {
    this.dueMs = Math.max(this.dueMs, startMs - (this.rate.burstMs ?? 0)) + bytes / this.rate.bytesPerMs;
    return this.dueMs;
  }
}

/** Returns the rows for the next step on the store thread. A fixed number would take longer in a large store, where rows are more scattered. */
export function nextStepRows(rows: number, durationMs: number): number {
  return Math.round(rows * Math.min(2, pace.store.stepMs / durationMs));
}
