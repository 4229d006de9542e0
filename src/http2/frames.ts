/** HTTP/2 frames (RFC 9113 4 and 6): the frame reader, the frame writer, and the payloads of control frames. */

import type { Duplex } from "node:stream";
import { fitsSpare, produceInSpare } from "./outgoing-bytes.js";
import {
  ConnectionError,
  clientPreface,
  errorCode,
  errorCodeName,
  type Frame,
  flag,
  frameHeaderBytes,
  framePayloadBytes,
  frameType,
} from "./protocol.js";

const emptyBuffer = Buffer.alloc(0);

/** Splits a byte stream into frames: call {@link push}, then {@link next}. */
export class FrameReader {
  /** The buffer being parsed, and the offset of the next frame. */
  private bytes: Buffer = emptyBuffer;
  private at = 0;
  /** The received chunks of an incomplete frame. */
  private parts: Buffer[] = [];
  private partBytes = 0;
  /**
   * A received chunk can finish one frame and also contain later frames. This field holds those later bytes, which are parsed after
   * `bytes`.
   */
  private unparsedBytes: Buffer = emptyBuffer;
  /**
   * Number of bytes needed before parsing can continue. Chunks are joined only when that many bytes have arrived, so that each chunk is
   * copied only once.
   */
  private wantedBytes: number;
  private awaitsPreface: boolean;

  constructor(from: "client" | "server") {
    this.awaitsPreface = from === "client";
    this.wantedBytes = this.awaitsPreface ? 1 : frameHeaderBytes;
  }

  push(chunk: Buffer): void {
    const missingBytes = this.wantedBytes - this.partBytes;
    this.partBytes += chunk.length;
    if (chunk.length < missingBytes) {
      this.parts.push(chunk);
      return;
    }
    // Copy only the frame that spans chunks. Later frames in this chunk are parsed in place.
    const isFirst = this.parts.length === 0;
    this.bytes = isFirst ? chunk : Buffer.concat([...this.parts, chunk.subarray(0, missingBytes)]);
    this.unparsedBytes = isFirst ? emptyBuffer : chunk.subarray(missingBytes);
    this.at = 0;
    this.parts = [];
    this.partBytes = 0;
  }

  /** Returns the next complete frame, or undefined if it has not arrived. Throws a ConnectionError if the frame is too large. */
  next(): Frame | undefined {
    const { bytes } = this;
    if (bytes === emptyBuffer) return undefined;
    if (this.awaitsPreface && !this.takePreface()) return this.saveRemainder(bytes.length + 1);
    const { at } = this;
    if (bytes.length - at < frameHeaderBytes) return this.saveRemainder(frameHeaderBytes);
    const length = bytes.readUIntBE(at, 3);
    if (length > framePayloadBytes) {
      throw new ConnectionError(
        errorCode.frameSizeError,
        `frame size ${length} exceeds the maximum of ${framePayloadBytes} bytes`,
      );
    }
    const begin = at + frameHeaderBytes;
    const end = begin + length;
    if (end > bytes.length) return this.saveRemainder(frameHeaderBytes + length);
    this.at = end;
    return {
      type: bytes.readUInt8(at + 3),
      flags: bytes.readUInt8(at + 4),
      // The first bit is reserved, and ignored.
      streamId: bytes.readUInt32BE(at + 5) & 0x7fffffff,
      payload: bytes.subarray(begin, end),
    };
  }

  /**
   * Consumes the client preface. Returns false while the preface is incomplete. Throws at the first wrong byte, so that clients of other
   * protocols fail fast.
   */
  private takePreface(): boolean {
    const length = Math.min(this.bytes.length, clientPreface.length);
    if (clientPreface.compare(this.bytes, 0, length, 0, length) !== 0) {
      throw new ConnectionError(errorCode.protocolError, "invalid HTTP/2 connection preface");
    }
    this.awaitsPreface = length < clientPreface.length;
    if (!this.awaitsPreface) this.at = length;
    return !this.awaitsPreface;
  }

  /** Saves the bytes of an incomplete frame. Then continues parsing with `unparsedBytes`, if that buffer is not empty. */
  private saveRemainder(wantedBytes: number): Frame | undefined {
    const { unparsedBytes } = this;
    const remaining = this.bytes.subarray(this.at);
    this.bytes = emptyBuffer;
    this.unparsedBytes = emptyBuffer;
    this.parts = remaining.length === 0 ? [] : [remaining];
    this.partBytes = remaining.length;
    this.wantedBytes = wantedBytes;
    if (unparsedBytes.length === 0) return undefined;
    this.push(unparsedBytes);
    return this.next();
  }
}

/** Returns the payload of DATA or HEADERS without its padding (RFC 9113 6.1, 6.2). */
export function unpadded({ flags, payload }: Frame): Buffer {
  if ((flags & flag.padded) === 0) return payload;
  const [padding] = payload;
  if (padding === undefined)
    throw new ConnectionError(errorCode.frameSizeError, "frame has the PADDED flag but no Pad Length field");
  if (padding >= payload.length)
    throw new ConnectionError(errorCode.protocolError, "padding exceeds the frame payload");
  return payload.subarray(1, payload.length - padding);
}

/** Called once per write, when the bytes have been flushed to the OS or dropped. */
export type SentCallback = (outcome: "sent" | "dropped") => void;

/** Payloads up to this size are copied into the same buffer as their frame header, which is cheaper than a separate write. */
const copiedBytesMax = 4_096;
const slabBytes = 64 * 1024;

/**
 * An append-only buffer for frame headers and small payloads, shared by all connections. A new buffer is allocated when this one is full.
 */
let slab = Buffer.allocUnsafeSlow(slabBytes);
let slabAt = 0;

/** Writes frames to a socket, batching the frames that are written before the next `process.nextTick` callback. */
export class FrameWriter {
  private readonly socket: Duplex;
  private readonly onFlushed: () => void;
  /** The finished chunks of the current batch. */
  private chunks: Buffer[] = [];
  /** The chunk that is being filled. */
  private chunk = { slab, from: 0, to: 0 };
  private batchBytes = 0;
  private batchCallbacks: SentCallback[] = [];
  private inFlightBytes = 0;
  private flushedBytesTotal = 0;
  private isClosed = false;

  /** `onFlushed` is called each time a batch has been flushed to the OS. */
  constructor(socket: Duplex, onFlushed: () => void) {
    this.socket = socket;
    this.onFlushed = onFlushed;
  }

  /** Total bytes flushed to the OS. */
  get takenBytes(): number {
    return this.flushedBytesTotal;
  }

  /** Bytes not yet flushed to the OS. */
  get waitingBytes(): number {
    return this.batchBytes + this.inFlightBytes;
  }

  frame(head: { readonly type: number; readonly flags: number; readonly streamId: number }, payload: Uint8Array): void {
    const { length } = payload;
    const isCopied = length <= copiedBytesMax;
    const at = this.reserve(frameHeaderBytes + (isCopied ? length : 0));
    slab[at] = length >>> 16;
    slab[at + 1] = length >>> 8;
    slab[at + 2] = length;
    slab[at + 3] = head.type;
    slab[at + 4] = head.flags;
    slab.writeUInt32BE(head.streamId, at + 5);
    if (isCopied) slab.set(payload, at + frameHeaderBytes);
    else this.append(payload);
  }

  /** Writes bytes without a frame header. Used for the client preface. */
  raw(bytes: Uint8Array): void {
    const at = this.reserve(bytes.length);
    slab.set(bytes, at);
  }

  /** Writes a frame whose payload is one 32-bit integer. */
  number(type: number, streamId: number, value: number): void {
    const payload = Buffer.allocUnsafe(4);
    payload.writeUInt32BE(value);
    this.frame({ type, flags: 0, streamId }, payload);
  }

  /** Writes a header block in as many frames as necessary. `flags` apply to the first frame. */
  headers(streamId: number, block: Uint8Array, flags: number): void {
    let type: number = frameType.headers;
    let remaining = block;
    for (let frameFlags = flags; ; frameFlags = 0) {
      const isLast = remaining.length <= framePayloadBytes;
      this.frame(
        { type, flags: isLast ? frameFlags | flag.endHeaders : frameFlags, streamId },
        isLast ? remaining : remaining.subarray(0, framePayloadBytes),
      );
      if (isLast) return;
      remaining = remaining.subarray(framePayloadBytes);
      type = frameType.continuation;
    }
  }

  /** Calls `sent` when the frame that was just written has been flushed to the OS. Must directly follow a write. */
  whenSent(sent: SentCallback): void {
    if (this.isClosed) sent("dropped");
    else this.batchCallbacks.push(sent);
  }

  /** Flushes the current batch, and drops all later writes. */
  close(): void {
    this.flush();
    this.isClosed = true;
  }

  private reserve(bytes: number): number {
    if (slab.length - slabAt < bytes) {
      slab = Buffer.allocUnsafeSlow(slabBytes);
      slabAt = 0;
    }
    const { chunk } = this;
    if (chunk.slab !== slab || chunk.to !== slabAt) {
      this.endChunk();
      this.chunk = { slab, from: slabAt, to: slabAt };
    }
    const at = slabAt;
    slabAt += bytes;
    this.chunk.to = slabAt;
    this.count(bytes);
    return at;
  }

  private append(payload: Uint8Array): void {
    this.endChunk();
    this.chunks.push(Buffer.from(payload.buffer, payload.byteOffset, payload.length));
    this.count(payload.length);
  }

  private count(bytes: number): void {
    if (this.batchBytes === 0) process.nextTick(() => this.flush());
    this.batchBytes += bytes;
  }

  private endChunk(): void {
    const { chunk } = this;
    if (chunk.to > chunk.from) this.chunks.push(chunk.slab.subarray(chunk.from, chunk.to));
    chunk.from = chunk.to;
  }

  private flush(): void {
    if (this.batchBytes === 0) return;
    this.endChunk();
    const { socket, chunks, batchBytes, batchCallbacks } = this;
    this.chunks = [];
    this.batchBytes = 0;
    this.batchCallbacks = [];
    if (this.isClosed) return notifyAll(batchCallbacks, "dropped");
    this.inFlightBytes += batchBytes;
    const onWritten = (error?: Error | null): void => {
      this.inFlightBytes -= batchBytes;
      this.flushedBytesTotal += batchBytes;
      notifyAll(batchCallbacks, error === undefined || error === null ? "sent" : "dropped");
      this.onFlushed();
    };
    // TLS sockets, and all of Bun's, would join the chunks in a new buffer.
    if (fitsSpare(batchBytes)) {
      const { bytes, release } = produceInSpare({ length: batchBytes, produce: (target) => join(chunks, target) });
      batchCallbacks.unshift((outcome) => outcome === "sent" && release?.());
      return void socket.write(bytes, onWritten);
    }
    const last = chunks.pop();
    if (last === undefined) return;
    if (chunks.length === 0) return void socket.write(last, onWritten);
    socket.cork();
    for (const chunk of chunks) socket.write(chunk);
    socket.write(last, onWritten);
    socket.uncork();
  }
}

function join(chunks: readonly Buffer[], target?: Uint8Array): Uint8Array {
  if (target === undefined) return Buffer.concat(chunks);
  let at = 0;
  for (const chunk of chunks) at += chunk.copy(target, at);
  return target;
}

function notifyAll(listeners: readonly SentCallback[], outcome: "sent" | "dropped"): void {
  for (const sent of listeners) sent(outcome);
}

const idMask = 0x7fffffff;

/** Validates a PRIORITY frame, and returns an error code if the frame is invalid for its stream. The priority itself is ignored. */
export function validatePriority({ streamId, payload }: Frame): number | undefined {
  if (streamId === 0) throw protocolError("PRIORITY with stream id 0");
  if (payload.length !== 5) return errorCode.frameSizeError;
  return (payload.readUInt32BE(0) & idMask) === streamId ? errorCode.protocolError : undefined;
}

/** Returns the error code of an RST_STREAM frame. */
export function readReset({ payload }: Frame): number {
  checkPayloadLength(payload, 4, "RST_STREAM");
  return payload.readUInt32BE(0);
}

/** Returns the increment of a WINDOW_UPDATE frame. */
export function readWindowUpdate({ payload }: Frame): number {
  checkPayloadLength(payload, 4, "WINDOW_UPDATE");
  return payload.readUInt32BE(0) & idMask;
}

export interface GoAway {
  readonly lastStreamId: number;
  /** A human-readable reason. */
  readonly reason: string;
}

export function readGoAway({ streamId, payload }: Frame): GoAway {
  if (streamId !== 0) throw protocolError("GOAWAY with a nonzero stream id");
  if (payload.length < 8) throw new ConnectionError(errorCode.frameSizeError, "GOAWAY has an invalid length");
  const code = payload.readUInt32BE(4);
  const why = code === errorCode.noError ? "" : `: ${errorCodeName(code)} ${payload.toString("utf8", 8)}`;
  return {
    lastStreamId: payload.readUInt32BE(0) & idMask,
    reason: `the peer ended the connection${why}`.trimEnd(),
  };
}

export function goAwayPayload(lastStreamId: number, code: number, message: string): Buffer {
  const payload = Buffer.alloc(8 + Buffer.byteLength(message));
  payload.writeUInt32BE(lastStreamId);
  payload.writeUInt32BE(code, 4);
  payload.write(message, 8);
  return payload;
}

export function protocolError(message: string): ConnectionError {
  return new ConnectionError(errorCode.protocolError, message);
}

export function windowOverflowError(): ConnectionError {
  return new ConnectionError(errorCode.flowControlError, "the flow-control window exceeds the maximum size");
}

export function checkPayloadLength(payload: Buffer, bytes: number, what: string): void {
  if (payload.length !== bytes) throw new ConnectionError(errorCode.frameSizeError, `${what} has an invalid length`);
}
