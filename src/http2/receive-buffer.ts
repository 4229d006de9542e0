/**
 * A growable buffer for received bytes that cannot be processed yet, such as an incomplete message. A received chunk is a view of the
 * socket's 64 KiB read buffer. Retaining even one byte of the chunk would keep that whole buffer alive, so this class copies bytes that
 * have to wait.
 */

import { framePayloadBytes } from "./protocol.js";

const emptyBuffer = Buffer.alloc(0);
/**
 * Limits preallocation. A message's header announces its length, but memory for the whole message is allocated only after 1/8 of it has
 * arrived. Otherwise a sender could force a large allocation just by announcing a large message.
 */
const announcedFactorMax = 8;

export class ReceiveBuffer {
  /** The buffered bytes: a view of `memory`, or of the last chunk passed to `add` if that chunk has not been copied. */
  private contents: Buffer = emptyBuffer;
  private memory: Buffer | undefined;
  /** The end offset of the contents in `memory`. */
  private end = 0;

  get length(): number {
    return this.contents.length;
  }

  /** A view of the contents, valid until the next `add`. */
  get view(): Buffer {
    return this.contents;
  }

  /**
   * Appends bytes. If the buffer is empty, the bytes are not copied, so the caller must either consume them immediately or call
   * {@link detach}. `announcedBytes` is the total length that the sender has announced, if any.
   */
  add(bytes: Buffer, announcedBytes = 0): void {
    if (this.contents.length === 0) {
      this.contents = bytes;
      this.memory = undefined;
      return;
    }
    const memory = this.ensureCapacity(bytes.length, announcedBytes);
    memory.set(bytes, this.end);
    this.end += bytes.length;
    this.contents = memory.subarray(this.end - bytes.length - this.contents.length, this.end);
  }

  /** Removes and returns the first `count` bytes. Later calls to `add` do not overwrite the returned bytes. */
  take(count: number): Buffer {
    const { contents } = this;
    this.contents = count < contents.length ? contents.subarray(count) : emptyBuffer;
    // Release the memory once the buffer is empty, so that an idle stream does not retain the memory of its last large message.
    if (count >= contents.length) this.memory = undefined;
    return count < contents.length ? contents.subarray(0, count) : contents;
  }

  /** Copies the contents out of the socket's read buffer. Call this method if the contents may stay buffered for a long time. */
  detach(): void {
    if (this.contents.length > 0 && this.memory === undefined) this.ensureCapacity(0, 0);
  }

  /** Makes sure that the contents are in this object's own memory, with space for `moreBytes` more bytes. Returns that memory. */
  private ensureCapacity(moreBytes: number, announcedBytes: number): Buffer {
    const { contents, memory } = this;
    if (memory !== undefined && this.end + moreBytes <= memory.length) return memory;
    const larger = Buffer.allocUnsafeSlow(
      moreBytes === 0 ? contents.length : chooseCapacity(contents.length + moreBytes, announcedBytes),
    );
    larger.set(contents);
    this.memory = larger;
    this.end = contents.length;
    this.contents = larger.subarray(0, this.end);
    return larger;
  }
}

/**
 * Returns the capacity to allocate. By default this is twice the needed size, so that each byte is copied about once.
 *
 * If the announced length is at most `announcedFactorMax` times the needed size, returns enough for the whole message instead. That avoids
 * intermediate buffers, which are costly: V8 runs a full garbage collection for every few dozen megabytes of buffers. Some extra space is
 * added, because the last frame of a message may also contain the start of the next message.
 */
function chooseCapacity(neededBytes: number, announcedBytes: number): number {
  const canPreallocate = neededBytes <= announcedBytes && announcedBytes <= announcedFactorMax * neededBytes;
  return canPreallocate ? announcedBytes + Math.min(neededBytes, framePayloadBytes) : 2 * neededBytes;
}

/**
 * The unread data of a stream. Data that is read promptly is never copied. If the reader pauses, `detach` copies the data to a separate
 * buffer.
 */
export class UnreadData {
  private chunks: Buffer[] = [];
  private readonly buffered = new ReceiveBuffer();

  push(chunk: Buffer): void {
    this.chunks.push(chunk);
  }

  /** Returns the next chunk, which is at most one frame long. */
  next(): Buffer | undefined {
    const { length } = this.buffered;
    return length === 0 ? this.chunks.shift() : this.buffered.take(Math.min(length, framePayloadBytes));
  }

  /** Copies the data out of the socket's receive buffers. Call this method when reading pauses. */
  detach(): void {
    for (const chunk of this.chunks.splice(0)) this.buffered.add(chunk);
    this.buffered.detach();
  }

  /** Drops all data, and returns its size in bytes. */
  drop(): number {
    const bufferedBytes = this.buffered.take(this.buffered.length).length;
    return this.chunks.splice(0).reduce((sum, { length }) => sum + length, bufferedBytes);
  }
}
