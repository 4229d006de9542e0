/**
 * gRPC over HTTP/2, for clients and among members: messages in their frames (one byte that says whether the message is
 * compressed, four bytes of length, the message), and the headers that begin and end a call. Messages are copied once
 * on their way out and not at all on their way in.
 */
import { isUtf8 } from "node:buffer";
import { gunzipSync } from "node:zlib";
import { BinaryReader, type BinaryWriter } from "@bufbuild/protobuf/wire";
import { encoded } from "../../proto/encoded.js";
import { percentDecode, percentEncode } from "../../proto/percent-encoding.js";
import { Code, WireError, type WireStatus } from "../../proto/status.js";
import type { FieldMap } from "../http2/headers.js";
import { KeptBytes } from "../http2/kept-bytes.js";

/** What stands before each message. */
export const frameHeaderBytes = 5;

export interface MessageReaderOptions {
  /** Value of `grpc-encoding`, undefined when the caller sent none. */
  readonly encoding: string | undefined;
  /** Longest message, before and after decompression. */
  readonly bytesMax: number;
}

/** Bytes go in with {@link push}, messages come out of {@link next}. A message that is too long fails at its header. */
export class MessageReader {
  private readonly options: MessageReaderOptions;
  private readonly bytes = new KeptBytes();

  constructor(options: MessageReaderOptions) {
    this.options = options;
  }

  push(chunk: Buffer): void {
    const { view } = this.bytes;
    this.bytes.add(chunk, view.length < frameHeaderBytes ? 0 : frameHeaderBytes + view.readUInt32BE(1));
  }

  /** Bytes of a message that has not arrived completely. */
  get leftBytes(): number {
    return this.bytes.length;
  }

  /**
   * The next whole message, a view of what was pushed; undefined when it has not arrived yet. Throws a WireError in etcd's
   * words.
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
   * To be called when no message is taken for now: copies what is left, so that it does not keep the received buffer
   * alive.
   */
  keep(): void {
    this.bytes.keep();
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
    return gunzipSync(bytes, { maxOutputLength: Math.max(bytesMax, 1) });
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

/** The error for an encoding that {@link MessageReader} cannot undo; undefined when it can. */
export function encodingProblem(encoding: string | undefined): WireError | undefined {
  if (encoding === undefined || encoding === "identity" || encoding === "gzip") return undefined;
  const message = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
  return new WireError({ code: Code.UNIMPLEMENTED, message });
}

/** What the generated code offers for each message. */
export interface Codec<Message> {
  encode(message: Message, writer: BinaryWriter): BinaryWriter;
  decode(reader: BinaryReader): Message;
}

/** For messages that are passed on unread: {@link decodeMessage} gives their bytes. */
export const verbatim: Codec<Uint8Array> = {
  encode: (bytes, writer) => writer.raw(bytes),
  decode: () => {
    throw new TypeError("a reader does not show its bytes: use decodeMessage");
  },
};

const frameHeader = new Uint8Array(frameHeaderBytes);

/** A message in its frame. */
export function encodeFrame<Message>(codec: Codec<Message>, message: Message): Uint8Array {
  const frame = encoded((writer) => codec.encode(message, writer.raw(frameHeader)));
  new DataView(frame.buffer, frame.byteOffset).setUint32(1, frame.length - frameHeader.length);
  return frame;
}

/** Copying this much costs less than writing it in parts. */
const copiedBytesMax = 4 * 1024;
/** gRPC for Go has the same limit. */
const messageBytesMax = 2 ** 31 - 1;

/** A message that was encoded in pieces, in its frame. Throws a WireError if it is longer than a message can be. */
export function frameOfPieces(pieces: readonly Uint8Array[]): readonly Uint8Array[] {
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  if (bytes > messageBytesMax) {
    const message = `grpc: trying to send message larger than max (${bytes} vs. ${messageBytesMax})`;
    throw new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
  }
  const header = Buffer.from(frameHeader);
  header.writeUInt32BE(bytes, 1);
  return bytes <= copiedBytesMax ? [Buffer.concat([header, ...pieces])] : [header, ...pieces];
}

/** Fills the first {@link frameHeaderBytes} bytes of a frame that was made with room for them. `restBytes` are sent after `frame`. */
export function writeFrameHeader(frame: Buffer, restBytes = 0): Buffer {
  frame[0] = 0;
  frame.writeUInt32BE(frame.length + restBytes - frameHeaderBytes, 1);
  return frame;
}

/** The message that `bytes` hold; its bytes fields are views of them. Throws an Error that says what is wrong. */
export function decodeMessage<Message>(codec: Codec<Message>, bytes: Uint8Array): Message {
  if (codec === verbatim) return bytes as Message;
  const reader = new BinaryReader(bytes);
  const message = codec.decode(reader);
  // The generated code stops at an invalid tag as if the message ended there.
  if (reader.pos < reader.len) throw new Error("proto: illegal tag");
  return message;
}

/** Why a message could not be decoded, in the words of Go's library where it has some. */
export function decodeProblem(error: unknown): string {
  if (error instanceof RangeError) return "unexpected EOF";
  return error instanceof Error ? error.message : String(error);
}

/** Headers of the protocol itself, which are not metadata. */
const reserved: ReadonlySet<string> = new Set([
  "content-type",
  "te",
  "grpc-timeout",
  "grpc-encoding",
  "grpc-accept-encoding",
]);

/** Metadata by lower-case key, in order, from alternating names and values. */
export function metadataOf(rawHeaders: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const metadata = new Map<string, string[]>();
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    const [name = "", value = ""] = [rawHeaders[at]?.toLowerCase(), rawHeaders[at + 1]];
    if (name.startsWith(":") || reserved.has(name)) continue;
    const values = metadata.get(name);
    if (values === undefined) metadata.set(name, [value]);
    else values.push(value);
  }
  return metadata;
}

/** Whether a header value, which comes as one character a byte, is valid UTF-8. */
export function isText(value: string): boolean {
  return isUtf8(Buffer.from(value, "latin1"));
}

/** Whether a content type means gRPC: `application/grpc`, alone or with a format after `+` or `;`. */
export function isGrpcContentType(contentType: string): boolean {
  return /^application\/grpc(?:$|[+;])/i.test(contentType);
}

const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

/** Milliseconds of a `grpc-timeout`; undefined when it is malformed. */
export function timeoutMsOf(header: string): number | undefined {
  const [, digits, unit = ""] = /^(\d{1,8})([HMSmun])$/.exec(header) ?? [];
  return digits === undefined ? undefined : Number(digits) * (unitMs[unit] ?? NaN);
}

export const okStatus: WireStatus = { code: Code.OK, message: "" };

/** What a response begins with: names and values by turns, like all lists of fields. */
export const responseFields: readonly string[] = [":status", "200", "content-type", "application/grpc"];

/** Nearly every call ends with these. Header compression keeps the encoded form of an array that it has seen before. */
const okFields: readonly string[] = ["grpc-status", "0", "grpc-message", ""];

/** What ends a response. Pass {@link okStatus} itself for a call that succeeded. */
export function statusFields(status: WireStatus): readonly string[] {
  if (status === okStatus) return okFields;
  return ["grpc-status", String(status.code), "grpc-message", percentEncode(status.message)];
}

/** The status that headers or trailers hold; undefined if they hold none. */
export function statusIn(headers: FieldMap): WireStatus | undefined {
  const { "grpc-status": code, "grpc-message": message = "" } = headers;
  if (code === undefined) return undefined;
  return { code: /^\d{1,3}$/.test(code) ? (Number(code) as Code) : Code.UNKNOWN, message: percentDecode(message) };
}
