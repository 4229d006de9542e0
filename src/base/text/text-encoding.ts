/**
 * Decodes text files in the encodings that editors and shells use: UTF-8, or UTF-16 with a byte order mark (BOM). UTF-16 is common on
 * Windows, where editors call it "Unicode" and PowerShell uses it for `>` redirection.
 */
import { InputError } from "../go/go-formats.js";

const marks = [
  ["utf-8", Buffer.of(0xef, 0xbb, 0xbf)],
  ["utf-16le", Buffer.of(0xff, 0xfe)],
  ["utf-16be", Buffer.of(0xfe, 0xff)],
] as const;

function findMark(bytes: Uint8Array): (typeof marks)[number] | undefined {
  return marks.find(([, mark]) => mark.equals(bytes.subarray(0, mark.length)));
}

/** Decodes a whole file and strips the BOM. Throws InputError for invalid bytes. */
export function decodeText(bytes: Uint8Array): string {
  return decode(new TextDecoder(findMark(bytes)?.[0], { fatal: true }), bytes, false);
}

/** Decodes a PEM file. Its blocks are ASCII, and any bytes may stand between them. */
export function decodePem(bytes: Uint8Array): string {
  return new TextDecoder(findMark(bytes)?.[0]).decode(bytes);
}

function decode(decoder: InstanceType<typeof TextDecoder>, bytes: Uint8Array | undefined, stream: boolean): string {
  try {
    return decoder.decode(bytes, { stream });
  } catch {
    throw new InputError(`the text is not valid ${decoder.encoding.toUpperCase()}: save the file as UTF-8`);
  }
}

/**
 * Strips the BOM of a stream, and transcodes UTF-16 to UTF-8. Other input passes through unchanged, even if it is binary. Throws
 * InputError for invalid UTF-16.
 */
export async function* utf8Chunks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  /** The first bytes, until they show whether there is a BOM. */
  let start: Buffer | undefined = Buffer.alloc(0);
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  for await (const chunk of chunks) {
    let bytes: Buffer = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    if (start !== undefined) {
      const head: Buffer = Buffer.concat([start, bytes]);
      const isPartial = marks.some(
        ([, mark]) => head.length < mark.length && head.equals(mark.subarray(0, head.length)),
      );
      start = isPartial ? head : undefined;
      if (isPartial) continue;
      const [encoding = "utf-8", mark] = findMark(head) ?? [];
      if (encoding !== "utf-8") decoder = new TextDecoder(encoding, { fatal: true, ignoreBOM: true });
      bytes = head.subarray(mark?.length);
    }
    if (decoder !== undefined) bytes = Buffer.from(decode(decoder, bytes, true));
    if (bytes.length > 0) yield bytes;
  }
  if (decoder !== undefined) decode(decoder, undefined, false);
  if (start !== undefined && start.length > 0) yield start;
}
