/**
 * gRPC framing over HTTP/2, for client and peer connections. Covers the headers and trailers of a call, and length-prefixed messages: a
 * 1-byte compressed flag, a 4-byte length, and the message itself. Outgoing messages are copied once, and incoming messages are not copied.
 */

import { isUtf8 } from "node:buffer";
import { BinaryReader, type BinaryWriter } from "@bufbuild/protobuf/wire";
import { encoded } from "../../proto/encoded.js";
import { percentDecode, percentEncode } from "../../proto/percent-encoding.js";
import { Code, WireError, type WireStatus } from "../../proto/status.js";
import { errorMessage } from "../base/error-values.js";
import { nodeZlib } from "../base/lazy-builtins.js";
import type { FieldMap } from "../http2/headers.js";
import { type OutgoingBytes, toBytes } from "../http2/outgoing-bytes.js";
import { ReceiveBuffer } from "../http2/receive-buffer.js";

/** Size of the prefix of each message. */
export const frameHeaderBytes = 5;

export interface MessageReaderOptions {
  /** Value of `grpc-encoding`, or undefined if the header is absent. */
  readonly encoding: string | undefined;
  /** Maximum message size, before and after decompression. */
  readonly bytesMax: number;
}

/** Splits a byte stream into messages: call {@link push}, then {@link next}. An oversized message fails as soon as its header arrives. */
export class MessageReader {
  private readonly options: MessageReaderOptions;
  private readonly bytes = new ReceiveBuffer();

  constructor(options: MessageReaderOptions) {
    this.options = options;
  }

  push(chunk: Buffer): void {
    this.bytes.add(chunk, this.announcedBytes);
  }

  /** The size of the next message with its header, or 0 if the header has not arrived. */
  get announcedBytes(): number {
    const { view } = this.bytes;
    return view.length < frameHeaderBytes ? 0 : frameHeaderBytes + view.readUInt32BE(1);
  }

  /**
   * The size of the next message after decompression, as its sender states it. Undefined if the message is compressed and incomplete,
   * because gzip states the size at the end.
   */
  get inflatedBytes(): number | undefined {
    const { view } = this.bytes;
    const end = this.announcedBytes;
    if (view[0] !== 1 || end < frameHeaderBytes + 4) return Math.max(end - frameHeaderBytes, 0);
    return view.length < end ? undefined : view.readUInt32LE(end - 4);
  }

  /** Number of buffered bytes that have not been returned as messages. */
  get bufferedBytes(): number {
    return this.bytes.length;
  }

  /**
   * Returns the next complete message as a view of the pushed bytes, or undefined if the message has not fully arrived. For an oversized or
   * invalid message, throws a WireError with the same text as etcd.
   */
  next(): Uint8Array | undefined {
    const { view } = this.bytes;
    if (view.length < frameHeaderBytes) return undefined;
    const length = view.readUInt32BE(1);
    const { bytesMax } = this.options;
    if (length > bytesMax) {
      const message = `grpc: received message larger than max (${length} vs. ${bytesMax})`;
      throw new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
    }
    if (view.length < frameHeaderBytes + length) return undefined;
    const taken = this.bytes.take(frameHeaderBytes + length);
    const message = new Uint8Array(taken.buffer, taken.byteOffset + frameHeaderBytes, length);
    return inflate(view.readUInt8(0), message, this.options);
  }

  /**
   * Copies the remaining bytes so that they do not keep the socket's receive buffer alive. Call this method when reading stops or pauses.
   */
  detach(): void {
    this.bytes.detach();
  }
}

function inflate(flag: number, bytes: Uint8Array, { encoding, bytesMax }: MessageReaderOptions): Uint8Array {
  if (flag === 0) return bytes;
  if (flag !== 1) {
    throw new WireError({ code: Code.INTERNAL, message: `grpc: received unexpected payload format ${flag}` });
  }
  if (encoding === undefined || encoding === "identity") {
    const message = "grpc: compressed flag set with identity or empty encoding";
    throw new WireError({ code: Code.INTERNAL, message });
  }
  try {
    return nodeZlib().gunzipSync(bytes, { maxOutputLength: Math.max(bytesMax, 1) });
  } catch (cause) {
    throw new WireError(inflateFailure(cause, bytesMax), { cause });
  }
}

function inflateFailure(cause: unknown, bytesMax: number) {
  const { code, message } = cause as NodeJS.ErrnoException;
  if (code === "ERR_BUFFER_TOO_LARGE") {
    const text = `grpc: received message after decompression larger than max ${bytesMax}`;
    return { code: Code.RESOURCE_EXHAUSTED, message: text };
  }
  return { code: Code.INTERNAL, message: `grpc: failed to decompress the message: ${message}` };
}

/** Returns the error for an encoding that {@link MessageReader} cannot decompress, or undefined if it is supported. */
export function encodingProblem(encoding: string | undefined): WireError | undefined {
  if (encoding === undefined || encoding === "identity" || encoding === "gzip") return undefined;
  const message = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
  return new WireError({ code: Code.UNIMPLEMENTED, message });
}

/** The interface of a generated protobuf message type. */
export interface Codec<Message> {
  encode(message: Message, writer: BinaryWriter): BinaryWriter;
  decode(reader: BinaryReader): Message;
}

/** Codec for messages that are forwarded without decoding. {@link decodeMessage} returns their raw bytes. */
export const verbatim: Codec<Uint8Array> = {
  encode: (bytes, writer) => writer.raw(bytes),
  decode: () => {
    throw new TypeError("the verbatim codec cannot decode from a reader: use decodeMessage");
  },
};

const frameHeader = new Uint8Array(frameHeaderBytes);

/** Encodes a message with its frame header. */
export function encodeFrame<Message>(codec: Codec<Message>, message: Message): Uint8Array {
  const frame = encoded((writer) => codec.encode(message, writer.raw(frameHeader)));
  // A DataView would need `frame.buffer`, which the runtime has to allocate for a small array.
  for (let at = 4, length = frame.length - frameHeaderBytes; length > 0; at--, length >>>= 8) frame[at] = length;
  return frame;
}

/** Up to this message size, concatenating the chunks is cheaper than writing them separately. */
const copiedBytesMax = 4 * 1024;
/** Maximum size of an outgoing message. grpc-go has the same limit. */
const messageBytesMax = 2 ** 31 - 1;

/** Frames a message that was encoded in chunks. Throws a WireError if it exceeds the maximum message size. */
export function frameChunks(chunks: readonly OutgoingBytes[]): readonly OutgoingBytes[] {
  const bytes = chunks.reduce((sum, { length }) => sum + length, 0);
  if (bytes > messageBytesMax) {
    const message = `grpc: trying to send message larger than max (${bytes} vs. ${messageBytesMax})`;
    throw new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
  }
  const header = Buffer.from(frameHeader);
  header.writeUInt32BE(bytes, 1);
  return bytes <= copiedBytesMax ? [Buffer.concat([header, ...chunks.map(toBytes)])] : [header, ...chunks];
}

/**
 * Writes the message header into the first {@link frameHeaderBytes} bytes of `frame`. The caller must have reserved those bytes. If part of
 * the message is sent separately after `frame`, `restBytes` is the size of that part.
 */
export function writeFrameHeader(frame: Buffer, restBytes = 0): Buffer {
  frame[0] = 0;
  frame.writeUInt32BE(frame.length + restBytes - frameHeaderBytes, 1);
  return frame;
}

/**
 * Decodes a message. Fields of type `bytes` in the result are views of the input, not copies. Throws an Error if the message is malformed.
 */
export function decodeMessage<Message>(codec: Codec<Message>, bytes: Uint8Array): Message {
  if (codec === verbatim) return bytes as Message;
  const reader = new BinaryReader(bytes);
  const message = codec.decode(reader);
  // The generated decoder stops silently at an invalid tag, so check that it consumed all bytes.
  if (reader.pos < reader.len) throw new Error("proto: illegal tag");
  return message;
}

/** Returns the message for a decoding error, matching Go's protobuf library where possible. */
export function decodeProblem(error: unknown): string {
  if (error instanceof RangeError) return "unexpected EOF";
  return errorMessage(error);
}

/** Protocol headers, which are not metadata. */
const reservedHeaders: ReadonlySet<string> = new Set([
  "content-type",
  "te",
  "grpc-timeout",
  "grpc-encoding",
  "grpc-accept-encoding",
]);

/** Converts alternating header names and values into metadata. Keys are lowercased, and the values of each key keep their order. */
export function parseMetadata(rawHeaders: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const metadata = new Map<string, string[]>();
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    const [name = "", value = ""] = [rawHeaders[at]?.toLowerCase(), rawHeaders[at + 1]];
    if (name.startsWith(":") || reservedHeaders.has(name)) continue;
    const values = metadata.get(name);
    if (values === undefined) metadata.set(name, [value]);
    else values.push(value);
  }
  return metadata;
}

/** Whether a header value, given as latin1, is valid UTF-8. */
export function isText(value: string): boolean {
  return isUtf8(Buffer.from(value, "latin1"));
}

/** Whether a content type is gRPC: `application/grpc`, optionally followed by `+` or `;` and a format. */
export function isGrpcContentType(contentType: string): boolean {
  return /^application\/grpc(?:$|[+;])/i.test(contentType);
}

const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

/** Parses a `grpc-timeout` header into ms. Returns undefined if it is malformed. */
export function parseTimeoutMs(header: string): number | undefined {
  const [, digits, unit = ""] = /^(\d{1,8})([HMSmun])$/.exec(header) ?? [];
  return digits === undefined ? undefined : Number(digits) * (unitMs[unit] ?? NaN);
}

export const okStatus: WireStatus = { code: Code.OK, message: "" };

/** The headers of a gRPC response, as alternating names and values. */
export const responseFields: readonly string[] = [":status", "200", "content-type", "application/grpc"];

/** The trailers of a successful call. A shared array lets the HPACK encoder reuse its cached encoding. */
const okFields: readonly string[] = ["grpc-status", "0", "grpc-message", ""];

/** Returns the trailers for a status. For a successful call, pass the {@link okStatus} object itself to get the shared array. */
export function statusFields(status: WireStatus): readonly string[] {
  if (status === okStatus) return okFields;
  return ["grpc-status", String(status.code), "grpc-message", percentEncode(status.message)];
}

/** Parses the gRPC status in headers or trailers. Returns undefined if there is none. */
export function parseStatus(headers: FieldMap): WireStatus | undefined {
  const { "grpc-status": code, "grpc-message": message = "" } = headers;
  if (code === undefined) return undefined;
  return { code: /^\d{1,3}$/.test(code) ? (Number(code) as Code) : Code.UNKNOWN, message: percentDecode(message) };
}
