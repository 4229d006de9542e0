/** Slows down a copy of the state on the helper thread, so that the Raft log's fsync never waits behind much of the copy's data. */

import { pace } from "../../base/files/pacing.js";
import { limitGarbage } from "../../runtime/bun-garbage.js";
import type { Throttle } from "../sqlite/copy-rows.js";
import { ExportFailed } from "../sqlite/storage-errors.js";

const mebibyte = 1024 * 1024;
/** The write rate is an exponential average with this time constant. */
const averageMs = 5000;
/** A member that has applied nothing for this long has no writes to protect. */
const idleMs = 10_000;
/** The Raft log retains the entries that are applied during a defragmentation, which fails once they exceed twice this size. */
const retainedBytesMax = 128 * mebibyte;

/** Flags for a throttled copy. They are in shared memory, because a thread receives no messages while it writes a copy. */
export type CopySignals = Int32Array<SharedArrayBuffer>;
const [stopAt, hurryAt] = [0, 1];

/** Decides on the main thread whether a copy is throttled, and suspends the throttle while too many writes arrive. */
export class CopyPolicy {
  readonly signals: CopySignals = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
  private appliedMs = Number.NEGATIVE_INFINITY;
  private recentBytes = 0;
  /**
   * The expected end of the last copy, and the bytes applied since its start. The bytes that the copy has caught up with still count.
   * Otherwise a copy that is slower than the writes would be throttled again whenever it gains on them, and would never finish.
   */
  private endMs = 0;
  private retainedBytes = 0;

  applied(bytes: number, nowMs: number): void {
    this.recentBytes = this.decayed(nowMs) + bytes;
    this.appliedMs = nowMs;
    this.retainedBytes += bytes;
    Atomics.store(this.signals, hurryAt, this.hasRoom(nowMs) ? 0 : 1);
  }

  /** Returns whether to throttle the copy: not without writes, nor if so many arrive that a slow copy might not catch up with them. */
  startCopy(stateBytes: number, nowMs: number): boolean {
    this.endMs = nowMs + stateBytes / pace.copy.bytesPerMs;
    this.retainedBytes = 0;
    Atomics.store(this.signals, hurryAt, 0);
    return nowMs - this.appliedMs < idleMs && this.hasRoom(nowMs);
  }

  /** Aborts a throttled copy. */
  stop(): void {
    Atomics.store(this.signals, stopAt, 1);
  }

  private hasRoom(nowMs: number): boolean {
    const expectedBytes = (this.decayed(nowMs) / averageMs) * Math.max(0, this.endMs - nowMs);
    return this.retainedBytes + expectedBytes <= retainedBytesMax;
  }

  private decayed(nowMs: number): number {
    return this.recentBytes * Math.exp((this.appliedMs - nowMs) / averageMs);
  }
}

const sleepMsMax = 50;

/**
 * A pause lasts until the slice is flushed and within the speed limit, or else as long as the slice took. Both are longer on a slower disk.
 */
export class CopyThrottle implements Throttle {
  private readonly signals: CopySignals;
  private sliceStartMs = performance.now();

  constructor(signals: CopySignals) {
    this.signals = signals;
  }

  get isSuspended(): boolean {
    return Atomics.load(this.signals, hurryAt) !== 0;
  }

  pause(flush?: () => number): void {
    const workedMs = performance.now() - this.sliceStartMs;
    if (workedMs < pace.copy.stepMs) return;
    if (Atomics.load(this.signals, stopAt) !== 0) throw new ExportFailed("the member is stopping");
    limitGarbage();
    if (!this.isSuspended) {
      const sleepMs =
        flush === undefined ? workedMs : flush() / pace.copy.bytesPerMs - (performance.now() - this.sliceStartMs);
      if (sleepMs > 0) Atomics.wait(this.signals, stopAt, 0, Math.min(sleepMs, sleepMsMax));
    }
    this.sliceStartMs = performance.now();
  }
}
