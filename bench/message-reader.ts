/** Splits the DATA of an HTTP/2 stream into gRPC messages. */

const prefixBytes = 5;
const empty = Buffer.alloc(0);
/** Buffers for messages that span frames. Allocating one for each large response would take as much CPU as receiving it. */
const spareBuffers: Buffer[] = [];

export class MessageReader {
  private readonly onMessage: (message: Buffer) => void;
  /** The start of a length prefix that spans frames. */
  private prefix: Buffer = empty;
  private incomplete: { readonly buffer: Buffer; readonly length: number; filled: number } | undefined;

  /** A message is valid only until `onMessage` returns. */
  constructor(onMessage: (message: Buffer) => void) {
    this.onMessage = onMessage;
  }

  push(payload: Buffer): void {
    let rest = this.prefix.length === 0 ? payload : Buffer.concat([this.prefix, payload]);
    for (rest = this.fill(rest); rest.length >= prefixBytes; ) {
      const length = rest.readUInt32BE(1);
      const end = prefixBytes + length;
      if (end <= rest.length) {
        this.onMessage(rest.subarray(prefixBytes, end));
        rest = rest.subarray(end);
      } else {
        const spare = spareBuffers.pop() ?? empty;
        this.incomplete = { buffer: spare.length >= length ? spare : Buffer.allocUnsafe(length), length, filled: 0 };
        rest = this.fill(rest.subarray(prefixBytes));
      }
    }
    this.prefix = rest;
  }

  /** Continues the incomplete message, if there is one. Returns the bytes after its end. */
  private fill(bytes: Buffer): Buffer {
    const { incomplete } = this;
    if (incomplete === undefined) return bytes;
    const { buffer, length, filled } = incomplete;
    const copied = bytes.copy(buffer, filled, 0, Math.min(bytes.length, length - filled));
    incomplete.filled += copied;
    if (incomplete.filled === length) {
      this.incomplete = undefined;
      this.onMessage(buffer.subarray(0, length));
      spareBuffers.push(buffer);
    }
    return bytes.subarray(copied);
  }
}
