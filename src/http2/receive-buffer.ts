/**
 * A growable buffer for received bytes that must wait for more input. Received data is a view of the whole socket read, so retaining a
 * single byte without copying it would keep 64 KiB alive.
 */

import { framePayloadBytes } from "./protocol.js";

const none = Buffer.alloc(0);
/**
 * A declared length is preallocated only if it is at most this multiple of the bytes received, since a sender can declare any length for
 * free.
 */
const announcedFactorMax = 8;

export class ReceiveBuffer {
  /** The contents: a view of the last input, or of `memory`. */
  private all: Buffer = none;
  private memory: Buffer | undefined;
  /** The end offset of the contents in `memory`. */
  private end = 0;

  get length(): number {
    return this.all.length;
  }

  /** A view of the contents, valid until the next `add`. */
  get view(): Buffer {
    return this.all;
  }

  /**
   * Appends bytes, without copying if the buffer is empty. Call {@link detach} unless they are consumed immediately. `announcedBytes` is the
   * expected total length, if known.
   */
  add(bytes: Buffer, announcedBytes = 0): void {
    if (this.all.length === 0) {
      this.all = bytes;
      this.memory = undefined;
      return;
    }
    const memory = this.ensureCapacity(bytes.length, announcedBytes);
    memory.set(bytes, this.end);
    this.end += bytes.length;
    this.all = memory.subarray(this.end - bytes.length - this.all.length, this.end);
  }

  /** Removes and returns the first `count` bytes. Later calls to `add` do not overwrite them. */
  take(count: number): Buffer {
    const { all } = this;
    this.all = count < all.length ? all.subarray(count) : none;
    // An idle stream must not retain the buffer of its last large message.
    if (count >= all.length) this.memory = undefined;
    return count < all.length ? all.subarray(0, count) : all;
  }

  /** Copies the contents out of the socket's buffer. Call it if they may stay buffered for a long time. */
  detach(): void {
    if (this.all.length > 0 && this.memory === undefined) this.ensureCapacity(0, 0);
  }

  /** Returns owned memory that holds the contents and has capacity for `moreBytes` more. */
  private ensureCapacity(moreBytes: number, announcedBytes: number): Buffer {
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
 * Doubles the capacity, so that each byte is copied about once, but grows directly to a declared length, because V8 runs a full garbage
 * collection for every few dozen megabytes of buffers. Adds slack, since the last frame of a message may also contain the start of the
 * next.
 */
function capacityFor(neededBytes: number, announcedBytes: number): number {
  const isNear = neededBytes <= announcedBytes && announcedBytes <= announcedFactorMax * neededBytes;
  return isNear ? announcedBytes + Math.min(neededBytes, framePayloadBytes) : 2 * neededBytes;
}
