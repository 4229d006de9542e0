/**
 * Backpressure at the quota. A write that does not fit waits until the history that existed when it arrived has been compacted, and then
 * until the store has been repacked. It is refused only if it still does not fit.
 */
import { status, type WireStatus } from "../../../../proto/status.js";
import type { Usage, WriteMark } from "./sample.js";

export interface DelayedWrite {
  readonly costBytes: number;
  readonly deadlineMs: number;
  mark: WriteMark;
}

/** A write that waits no longer. Without a refusal, it may be proposed. */
export interface Verdict {
  readonly write: DelayedWrite;
  readonly refusal: WireStatus | undefined;
}

interface Release {
  readonly verdicts: Verdict[];
  admittedBytes: number;
  /** The mark of a write that waits for a repack. */
  needsRepack?: WriteMark;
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

  get first(): DelayedWrite | undefined {
    return this.waiting.values().next().value;
  }

  /** Returns false if the queue is full. */
  add(write: DelayedWrite): boolean {
    if (this.waitingBytes >= waitingBytesMax) return false;
    if (write.costBytes > 0) this.count += 1;
    this.waitingBytes += write.costBytes;
    this.waiting.add(write);
    return true;
  }

  remove(write: DelayedWrite, refusal?: WireStatus): Verdict {
    if (this.waiting.delete(write)) this.waitingBytes -= write.costBytes;
    return { write, refusal };
  }

  refuseAll(refusal: WireStatus): Release {
    return { verdicts: [...this.waiting].map((write) => this.remove(write, refusal)), admittedBytes: 0 };
  }

  /** Admits or refuses the writes that need not wait any longer. Writes are admitted up to a size of `limitBytes`. */
  release(usage: Usage, limitBytes: number, now: WriteMark, mayRepack: (mark: WriteMark) => boolean): Release {
    const { nowMs, usedBytes, quotaBytes, compactedRevision, isCompacting } = usage;
    const result: Release = { verdicts: [], admittedBytes: 0 };
    // Later writes do not overtake a waiting write, or small writes could starve a large one.
    let isBlocked = usage.isCramped;
    for (const write of this.waiting) {
      const pendingBytes = usage.pendingBytes + result.admittedBytes;
      const isCompacted = Math.max(compactedRevision, 0) >= write.mark.revision;
      // Other members may refill the freed space before this member sees it. Their writes came later, so they do not count against this
      // write. The store exceeds the quota by at most that amount.
      const laterBytes = isCompacted ? now.writtenBytes - write.mark.writtenBytes : 0;
      const neededBytes = usedBytes - laterBytes + write.costBytes;
      if (!isBlocked && neededBytes + pendingBytes < limitBytes) {
        result.admittedBytes += write.costBytes;
        result.verdicts.push(this.remove(write));
      } else if (nowMs >= write.deadlineMs) result.verdicts.push(this.remove(write, status.TooManyRequests));
      else if (!isBlocked && isCompacted && !isCompacting && neededBytes >= limitBytes) {
        if (mayRepack(write.mark)) result.needsRepack = write.mark;
        else if (laterBytes > overtakenShare * quotaBytes) write.mark = now;
        else if (pendingBytes === 0) result.verdicts.push(this.remove(write, status.NoSpace));
      }
      isBlocked ||= this.waiting.has(write);
    }
    return result;
  }
}
