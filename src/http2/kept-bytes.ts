/**
 * Bytes that have to wait for more, in memory of their own. What arrives is a view of everything that was read with it:
 * the view of a single byte would keep 64 KiB alive.
 */

import { framePayloadBytes } from "./protocol.js";

const none = Buffer.alloc(0);
/** An announced length is allocated only when it is at most this multiple of what has arrived, since announcing costs the sender nothing. */
const announcedFactorMax = 8;

export class KeptBytes {
  /** All bytes: a view of what came last, or of the memory. */
  private all: Buffer = none;
  private memory: Buffer | undefined;
  /** Where the bytes end in the memory. */
  private end = 0;

  get length(): number {
    return this.all.length;
  }

  /** All bytes, valid until more are added. */
  get view(): Buffer {
    return this.all;
  }

  /**
   * Copies nothing if there are no bytes yet. Call {@link keep} if they are not taken at once. `announcedBytes` is the length that all
   * bytes will reach, if it is known.
   */
  add(bytes: Buffer, announcedBytes = 0): void {
    if (this.all.length === 0) {
      this.all = bytes;
      this.memory = undefined;
      return;
    }
    const memory = this.own(bytes.length, announcedBytes);
    memory.set(bytes, this.end);
    this.end += bytes.length;
    this.all = memory.subarray(this.end - bytes.length - this.all.length, this.end);
  }

  /** Takes the first bytes, which stay as they are whatever is added. */
  take(count: number): Buffer {
    const { all } = this;
    this.all = count < all.length ? all.subarray(count) : none;
    // An idle stream must not retain the buffer of its last large message.
    if (count >= all.length) this.memory = undefined;
    return count < all.length ? all.subarray(0, count) : all;
  }

  /** To be called when the rest may stay for long: copies it to memory of its own. */
  keep(): void {
    if (this.all.length > 0 && this.memory === undefined) this.own(0, 0);
  }

  /** Memory with the bytes and room for more. */
  private own(moreBytes: number, announcedBytes: number): Buffer {
    const { all, memory } = this;
    if (memory !== undefined && this.end + moreBytes <= memory.length) return memory;
    const larger = Buffer.allocUnsafeSlow(
      moreBytes === 0 ? all.length : capacityFor(all.length + moreBytes, announcedBytes),
    );
    larger.set(all);
    this.memory = larger;
    this.end = all.length;
    this.all = larger.subarray(0, this.end);
    return larger;
  }
}

/**
 * Doubles, so that each byte is copied about once, but goes straight to an announced length: V8 runs a full garbage collection for
 * every few dozen megabytes of buffers. The last frame of a message may also hold the beginning of the next one.
 */
function capacityFor(neededBytes: number, announcedBytes: number): number {
  const isNear = neededBytes <= announcedBytes && announcedBytes <= announcedFactorMax * neededBytes;
  return isNear ? announcedBytes + Math.min(neededBytes, framePayloadBytes) : 2 * neededBytes;
}
