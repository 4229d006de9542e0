/**
 * Decodes text files in the encodings that editors and shells use: UTF-8, or UTF-16 with a byte order mark (BOM). UTF-16 is common on
 * Windows, where editors call it "Unicode" and PowerShell uses it for `>` redirection.
 */

/** Decodes a whole file and strips the BOM. Invalid bytes become U+FFFD. */
export function decodeText(bytes: Uint8Array): string {
  return new TextDecoder(findMark(bytes)?.encoding ?? "utf-8").decode(bytes);
}

/**
 * Transcodes a stream to UTF-8 and strips the BOM. The output does not depend on chunk boundaries, and complete characters are yielded
 * immediately. Input without a BOM passes through unchanged, even if it is binary.
 */
export async function* utf8Chunks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let encoding: Encoding | undefined;
  let pending: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    let bytes: Buffer = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    if (pending.length > 0) bytes = Buffer.concat([pending, bytes]);
    pending = Buffer.alloc(0);
    if (encoding === undefined) {
      if (isPartialMark(bytes)) {
        pending = bytes;
        continue;
      }
      const mark = findMark(bytes);
      encoding = mark?.encoding ?? "utf-8";
      bytes = bytes.subarray(mark?.bytes.length ?? 0);
    }
    const end = encoding === "utf-8" ? bytes.length : completeLength(bytes, encoding);
    pending = bytes.subarray(end);
    if (end > 0) yield encoding === "utf-8" ? bytes : fromUtf16(bytes.subarray(0, end), encoding);
  }
  if (pending.length === 0) return;
  yield encoding === undefined ? pending : invalidByte;
}

type Encoding = "utf-8" | "utf-16le" | "utf-16be";

interface ByteOrderMark {
  readonly encoding: Encoding;
  readonly bytes: Buffer;
}

const marks: readonly ByteOrderMark[] = [
  { encoding: "utf-8", bytes: Buffer.of(0xef, 0xbb, 0xbf) },
  { encoding: "utf-16le", bytes: Buffer.of(0xff, 0xfe) },
  { encoding: "utf-16be", bytes: Buffer.of(0xfe, 0xff) },
];

/**
 * The output for an unpaired surrogate or for truncated UTF-16, neither of which UTF-8 can encode. 0xff never occurs in valid UTF-8, so the
 * consumer can detect the error.
 */
const invalidByte = Buffer.of(0xff);
const loneSurrogate = /\p{Surrogate}/u;

function findMark(bytes: Uint8Array): ByteOrderMark | undefined {
  return marks.find((mark) => mark.bytes.equals(bytes.subarray(0, mark.bytes.length)));
}

function isPartialMark(bytes: Buffer): boolean {
  return marks.some((mark) => bytes.length < mark.bytes.length && bytes.equals(mark.bytes.subarray(0, bytes.length)));
}

/** Returns the offset after the last complete UTF-16 character. A surrogate pair takes two 2-byte code units. */
function completeLength(bytes: Buffer, encoding: Encoding): number {
  const end = bytes.length - (bytes.length % 2);
  const lead = end === 0 ? 0 : (bytes[encoding === "utf-16be" ? end - 2 : end - 1] ?? 0);
  return lead >= 0xd8 && lead < 0xdc ? end - 2 : end;
}

function fromUtf16(units: Buffer, encoding: Encoding): Buffer {
  const text = (encoding === "utf-16be" ? Buffer.from(units).swap16() : units).toString("utf16le");
  const parts = text.split(loneSurrogate).map((part) => Buffer.from(part));
  return parts.length === 1
    ? (parts[0] ?? units)
    : Buffer.concat(parts.flatMap((part) => [invalidByte, part]).slice(1));
}
