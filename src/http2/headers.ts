/** HTTP/2 headers: assembly of header blocks from frames, validation (RFC 9113 8.2 and 8.3), and memory limits. */
import { unpadded } from "./frames.js";
import { ConnectionError, errorCode, type Frame, flag, frameType } from "./protocol.js";

/** Header fields by name. If a name is repeated, the map has the first value. */
export type FieldMap = Readonly<Record<string, string>>;

/** The parsed headers of a request or a response. */
export interface ParsedHeaders {
  readonly headers: FieldMap;
  /** All fields in order, as alternating names and values. */
  readonly rawHeaders: readonly string[];
}

/** A valid field name: token characters, without uppercase letters. */
const nameSyntax = /^[!#$%&'*+\-.^_`|~0-9a-z]+$/;
/**
 * Matches the characters that are invalid in a field value. Values are latin1 strings, with one character per byte. RFC 9113 8.2.1 also
 * forbids leading and trailing whitespace. That rule is not enforced, because gRPC clients send such whitespace in metadata and Go servers
 * accept it.
 */
// biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern detects control characters.
const invalidValueCharacters = /[\0\r\n]/;
/** Matches a valid response status. Status 101 (Switching Protocols) is excluded, because HTTP/2 does not support it. */
const statusSyntax = /^(?!101)[1-5]\d\d$/;
/** Connection-specific HTTP/1 fields, which are forbidden in HTTP/2. */
export const connectionFields: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);
const requestPseudoFields: ReadonlySet<string> = new Set([":method", ":scheme", ":path", ":authority"]);
const responsePseudoFields: ReadonlySet<string> = new Set([":status"]);
const noPseudoFields: ReadonlySet<string> = new Set();

/** Parses request headers. Returns undefined if they are malformed. */
export function parseRequestHeaders(fields: readonly string[]): ParsedHeaders | undefined {
  const headers = toFieldMap(fields, requestPseudoFields);
  if (headers === undefined || headers[":method"] === undefined) return undefined;
  const { ":method": method, ":scheme": scheme, ":path": path, ":authority": authority } = headers;
  const isValid =
    method === "CONNECT"
      ? scheme === undefined && path === undefined && authority !== undefined
      : scheme !== undefined && path !== undefined && path !== "";
  return isValid ? { headers, rawHeaders: fields } : undefined;
}

/** Parses response headers. Returns undefined if they are malformed. */
export function parseResponseHeaders(fields: readonly string[]): ParsedHeaders | undefined {
  const headers = toFieldMap(fields, responsePseudoFields);
  const isValid = headers !== undefined && statusSyntax.test(headers[":status"] ?? "");
  return isValid ? { headers, rawHeaders: fields } : undefined;
}

/** Parses trailers. Returns undefined if they are malformed. */
export function parseTrailers(fields: readonly string[]): FieldMap | undefined {
  return toFieldMap(fields, noPseudoFields);
}

/** Parses `content-length`. Returns undefined if it is absent, and NaN if it is invalid. */
export function parseContentLength({ "content-length": text }: FieldMap): number | undefined {
  if (text === undefined) return undefined;
  return /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
}

/** Converts a field list to a map. Returns undefined if a field is invalid, or is a pseudo-header that is not in `pseudoFields`. */
function toFieldMap(fields: readonly string[], pseudoFields: ReadonlySet<string>): FieldMap | undefined {
  // Use an object without a prototype, because the peer can send any field name, including `__proto__`.
  const map = Object.create(null) as Record<string, string>;
  let allowsPseudoFields = true;
  for (let at = 0; at + 1 < fields.length; at += 2) {
    const name = fields[at] ?? "";
    const value = fields[at + 1] ?? "";
    if (invalidValueCharacters.test(value)) return undefined;
    if (name.startsWith(":")) {
      if (!allowsPseudoFields || !pseudoFields.has(name) || name in map) return undefined;
    } else {
      allowsPseudoFields = false;
      if (!nameSyntax.test(name) || connectionFields.has(name)) return undefined;
      if (name === "te" && value.toLowerCase() !== "trailers") return undefined;
    }
    if (!(name in map)) map[name] = value;
    // Reject conflicting `content-length` values, which would make the end of the message ambiguous.
    else if (name === "content-length" && map[name] !== value) return undefined;
  }
  return map;
}

export interface HeaderBlock {
  readonly streamId: number;
  /** Flags of the first frame. */
  readonly flags: number;
  /** The id of the stream that this stream depends on. Priorities are ignored, except that a stream must not depend on itself. */
  readonly dependsOn: number | undefined;
  readonly bytes: Buffer;
}

/**
 * Maximum wire size of a header block. Each frame adds `frameCostBytes` to the total, so empty frames also count toward the limit.
 * Legitimate blocks are at most a tenth of this limit.
 */
const blockBytesMax = 256 * 1024;
const frameCostBytes = 64;
const priorityBytes = 5;

/** Assembles header blocks from HEADERS and CONTINUATION frames (RFC 9113 4.3, 6.2, 6.10). */
export class HeaderBlockAssembler {
  private incompleteBlock: Omit<HeaderBlock, "bytes"> | undefined;
  private parts: Buffer[] = [];
  private costBytes = 0;

  /** Throws a ConnectionError if a header block is incomplete and `frame` is not a CONTINUATION of that block. */
  checkContinuation({ type, streamId }: Frame): void {
    if (this.incompleteBlock === undefined) return;
    if (type === frameType.continuation && streamId === this.incompleteBlock.streamId) return;
    throw new ConnectionError(errorCode.protocolError, "expected CONTINUATION of the header block");
  }

  /** Handles a HEADERS frame. Returns the block if it is complete. */
  begin(frame: Frame): HeaderBlock | undefined {
    const { streamId, flags } = frame;
    const payload = unpadded(frame);
    if (streamId === 0) throw new ConnectionError(errorCode.protocolError, "HEADERS with stream id 0");
    const prioritized = (flags & flag.priority) !== 0;
    if (prioritized && payload.length < priorityBytes) throw truncatedPriorityError(frame);
    const dependsOn = prioritized ? payload.readUInt32BE(0) & 0x7fffffff : undefined;
    const bytes = prioritized ? payload.subarray(priorityBytes) : payload;
    const head = { streamId, flags, dependsOn };
    if ((flags & flag.endHeaders) !== 0) return { ...head, bytes };
    this.incompleteBlock = head;
    this.parts = [bytes];
    this.costBytes = bytes.length + frameCostBytes;
    return undefined;
  }

  /** Handles a CONTINUATION frame. Returns the block if it is complete. */
  continue({ flags, payload }: Frame): HeaderBlock | undefined {
    const { incompleteBlock } = this;
    if (incompleteBlock === undefined)
      throw new ConnectionError(errorCode.protocolError, "CONTINUATION without a preceding HEADERS frame");
    this.parts.push(payload);
    this.costBytes += payload.length + frameCostBytes;
    if (this.costBytes > blockBytesMax) {
      throw new ConnectionError(errorCode.enhanceYourCalm, `header block exceeds ${blockBytesMax} bytes`);
    }
    if ((flags & flag.endHeaders) === 0) return undefined;
    const bytes = Buffer.concat(this.parts);
    this.incompleteBlock = undefined;
    this.parts = [];
    return { ...incompleteBlock, bytes };
  }
}

/** Returns the error for a HEADERS frame whose priority fields are truncated or overlap its padding. */
function truncatedPriorityError({ flags, payload }: Frame): ConnectionError {
  const neededBytes = (flags & flag.padded) === 0 ? priorityBytes : 1 + priorityBytes;
  const code = payload.length < neededBytes ? errorCode.frameSizeError : errorCode.protocolError;
  return new ConnectionError(code, "HEADERS frame is too short for its priority fields");
}

/**
 * Memory limit for the headers of one connection. Typical requests stay well below this limit, even at the maximum number of streams.
 */
const headerMemoryBytesMax = 64 * 1024 * 1024;
/**
 * Maximum number of decoded bytes per byte on the wire. The shortest Huffman code represents a byte with 5 bits (RFC 7541, appendix B).
 * Strings that come from an HPACK table are shared with the table, and need no extra memory.
 */
const bytesPerWireByte = 8 / 5;
/** Memory overhead of each name or value string. */
const stringOverheadBytes = 50;

/** Returns an upper bound on the memory used by a field list that was decoded from `wireBytes` bytes. */
export function headerMemoryBytes(fields: readonly string[] | "too large", wireBytes: number): number {
  return fields === "too large" ? 0 : Math.ceil(bytesPerWireByte * wireBytes) + stringOverheadBytes * fields.length;
}

/**
 * Limits the total memory used by the headers of a connection's open streams. Without this limit, a peer could open many streams with large
 * headers.
 */
export class HeaderMemory {
  private bytes = 0;

  /** Reserves memory. Returns false if the reservation would exceed the limit. */
  reserve(bytes: number): boolean {
    if (this.bytes + bytes > headerMemoryBytesMax) return false;
    this.bytes += bytes;
    return true;
  }

  free(bytes: number): void {
    this.bytes -= bytes;
  }
}
