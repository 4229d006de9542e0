/**
 * Backpressure at the quota. A write that does not fit waits until the history that existed when it arrived has been compacted. It is
 * refused only if it still does not fit then. No I/O and no timers: the caller passes the state of the store at every tick.
 */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { errorIfAborted } from "../../base/async/cancellation.js";
import type { WaitOptions } from "../replica/types.js";
import type { StoreUsage } from "./pressure-compaction.js";

/** The progress of the store at one time. */
export interface WriteMark {
  /** The write waits until this revision has been compacted. */
  readonly revision: number;
  /** Total size of the puts that this member has applied. */
  readonly writtenBytes: number;
}

interface DelayedWrite {
  readonly costBytes: number;
  readonly deadlineMs: number;
  readonly options: WaitOptions;
  readonly settle: (error?: WireError) => void;
  mark: WriteMark;
}

/** Maximum total size of the waiting writes. */
const waitingBytesMax = 128 * 1024 * 1024;
/** If more than this share of the quota was written while a write waited, compacting again may free enough space. */
const overtakenShare = 0.05;

export class DelayedWrites {
  /** Oldest first. */
  private readonly waiting = new Set<DelayedWrite>();
  private waitingBytes = 0;
  /** Number of writes that have had to wait. */
  count = 0;

  /** The size of the oldest waiting write, or undefined if no write is waiting. */
  get firstBytes(): number | undefined {
    const [first] = this.waiting;
    return first?.costBytes;
  }

  /** Resolves when the write may be proposed. Rejects with a WireError, and the write has then not been proposed. */
  wait(write: Omit<DelayedWrite, "settle">): Promise<void> {
    if (this.waitingBytes >= waitingBytesMax) return Promise.reject(new WireError(status.TooManyRequests));
    if (write.costBytes > 0) this.count += 1;
    this.waitingBytes += write.costBytes;
    return new Promise((resolve, reject) => {
      this.waiting.add({ ...write, settle: (error) => (error === undefined ? resolve() : reject(error)) });
    });
  }

  /**
   * Admits or refuses the writes that need not wait any longer, and returns the size of those admitted. `inflightBytes` is the size of the
   * writes that were admitted earlier and have not been applied.
   */
  release(usage: StoreUsage, now: WriteMark, inflightBytes: number): number {
    const { nowMs, usedBytes, quotaBytes, compactedRevision, isCompacting } = usage;
    let admittedBytes = 0;
    // Later writes do not overtake a waiting write, or small writes could starve a large one.
    let isBlocked = false;
    for (const write of this.waiting) {
      const aborted = errorIfAborted(write.options);
      const pendingBytes = inflightBytes + admittedBytes;
      const isCompacted = Math.max(compactedRevision, 0) >= write.mark.revision;
      // Other members may refill the freed space before this member sees it. Their writes came later, so they do not count against this
      // write. The store exceeds the quota by at most that amount.
      const laterBytes = isCompacted ? now.writtenBytes - write.mark.writtenBytes : 0;
      const fits = usedBytes + pendingBytes - laterBytes + write.costBytes < quotaBytes;
      if (aborted !== undefined) this.settle(write, aborted);
      else if (fits && !isBlocked) {
        admittedBytes += write.costBytes;
        this.settle(write);
      } else if (nowMs >= write.deadlineMs) this.settle(write, new WireError(status.TooManyRequests));
      else if (isBlocked || !isCompacted || isCompacting || pendingBytes > 0) isBlocked = true;
      else if (laterBytes <= overtakenShare * quotaBytes) this.settle(write, new WireError(status.NoSpace));
      else {
        write.mark = now;
        isBlocked = true;
      }
    }
    return admittedBytes;
  }

  failAll(failure: WireStatus): void {
    for (const write of this.waiting) this.settle(write, new WireError(failure));
  }

  private settle(write: DelayedWrite, error?: WireError): void {
    this.waiting.delete(write);
    this.waitingBytes -= write.costBytes;
    write.settle(error);
  }
}
