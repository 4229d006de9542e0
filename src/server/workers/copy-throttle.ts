/** Slows down a copy of the state on the helper thread, so that the Raft log's fsync never waits behind much of the copy's data. */
import type { Throttle } from "../sqlite/copy-rows.js";
import { ExportFailed } from "../sqlite/storage-errors.js";

const mebibyte = 1024 * 1024;
/** The write rate is an exponential average with this time constant. */
const averageMs = 5000;
/** A member that has applied nothing for this long has no writes to protect. */
const idleMs = 10_000;
/** The assumed speed of a throttled copy: 64 MiB/s. */
const copiedBytesPerMs = (64 * mebibyte) / 1000;
/** The Raft log retains the entries that are applied during a defragmentation, which fails once they exceed twice this size. */
const retainedBytesMax = 128 * mebibyte;

/** Decides on the main thread whether a copy is throttled. */
export class CopyPolicy {
  private appliedMs = Number.NEGATIVE_INFINITY;
  private recentBytes = 0;

  applied(bytes: number, nowMs: number): void {
    this.recentBytes = this.decayed(nowMs) + bytes;
    this.appliedMs = nowMs;
  }

  /** False without writes, and also if so many writes arrive that a slow copy might not catch up with them. */
  shouldThrottle(stateBytes: number, nowMs: number): boolean {
    const retainedBytes = (this.decayed(nowMs) / averageMs) * (stateBytes / copiedBytesPerMs);
    return nowMs - this.appliedMs < idleMs && retainedBytes <= retainedBytesMax;
  }

  private decayed(nowMs: number): number {
    return this.recentBytes * Math.exp((this.appliedMs - nowMs) / averageMs);
  }
}

/** Set to 1 when the member stops. It is in shared memory, because a thread receives no messages while it writes a copy. */
export type StopFlag = Int32Array<SharedArrayBuffer>;

export function newStopFlag(): StopFlag {
  return new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
}

/** Duration of the work between two pauses. */
const sliceMs = 2;
const sleepMsMax = 50;

/** A pause lasts until the slice is flushed, or else as long as the slice took. Both are longer on a slower disk. */
export class CopyThrottle implements Throttle {
  private readonly stop: StopFlag;
  private sliceStartMs = performance.now();

  constructor(stop: StopFlag) {
    this.stop = stop;
  }

  pause(flush?: () => void): void {
    const workedMs = performance.now() - this.sliceStartMs;
    if (workedMs < sliceMs) return;
    if (Atomics.load(this.stop, 0) !== 0) throw new ExportFailed("the member is stopping");
    if (flush === undefined) Atomics.wait(this.stop, 0, 0, Math.min(workedMs, sleepMsMax));
    else flush();
    this.sliceStartMs = performance.now();
  }
}
