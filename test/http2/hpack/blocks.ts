/** Builds header blocks by hand, and inspects a decoder's dynamic table. */
import { CompressionError, HeaderDecoder, type HeaderListLimits } from "../../../src/http2/hpack/decoder.js";

export const largeLimits: HeaderListLimits = { bytesMax: 1 << 20 };

/** Parses hexadecimal digits, ignoring all other characters. */
export const hex = (digits: string): Buffer => Buffer.from(digits.replaceAll(/[^\da-f]/g, ""), "hex");

/** Encodes an integer with a prefix of `prefixBits` bits, and `kind` in the high bits of the first byte (RFC 7541 5.1). */
export function integer(kind: number, prefixBits: number, value: number): Buffer {
  const mask = 2 ** prefixBits - 1;
  if (value < mask) return Buffer.of(kind | value);
  const bytes = [kind | mask];
  let rest = value - mask;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(128 + (rest % 128));
  return Buffer.from([...bytes, rest]);
}

/** Encodes a string literal without Huffman coding (RFC 7541 5.2). */
const plain = (text: string): Buffer => Buffer.concat([integer(0, 7, text.length), Buffer.from(text, "latin1")]);

export const indexed = (index: number): Buffer => integer(0x80, 7, index);
export const tableSize = (bytes: number): Buffer => integer(0x20, 5, bytes);
/** Encodes a literal field with incremental indexing and a new name. */
export const added = (name: string, value: string): Buffer =>
  Buffer.concat([Buffer.of(0x40), plain(name), plain(value)]);

/** Decodes the parts as one block. */
export const decoded = (decoder: HeaderDecoder, ...parts: readonly Buffer[]): readonly string[] | "too large" =>
  decoder.decode(Buffer.concat(parts));

/** Returns the fields of the dynamic table, newest first, by decoding each index. */
export function dynamicTable(decoder: HeaderDecoder): readonly string[] {
  const fields: string[] = [];
  for (let index = 62; ; index++) {
    try {
      const [name, value] = decoder.decode(indexed(index));
      fields.push(`${name}: ${value}`);
    } catch (error) {
      if (error instanceof CompressionError) return fields;
      throw error;
    }
  }
}

export const newDecoder = (tableBytesMax?: number): HeaderDecoder => new HeaderDecoder(largeLimits, tableBytesMax);
