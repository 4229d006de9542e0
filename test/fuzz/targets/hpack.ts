/**
 * Fuzzes HPACK with sequences of header blocks: compares the decoder with a reference decoder, and round-trips the fields through litecd's
 * encoder.
 */
import { isDeepStrictEqual } from "node:util";
import { CompressionError, HeaderDecoder } from "../../../src/http2/hpack/decoder.js";
import { HeaderEncoder } from "../../../src/http2/hpack/encoder.js";
import { DecodingError, ReferenceDecoder } from "../../http2/hpack/reference.js";
import { must, type Target, tryParse } from "../target.js";

const limits = { bytesMax: 8192 };
/** Unit of the dynamic table size. The first byte of an input gives the number of units. */
const sizeStep = 32;
/** A length byte with this value means that the block extends to the end of the input. */
const lastBlock = 255;

const hex = (digits: string): Buffer => Buffer.from(digits.replaceAll(" ", ""), "hex");

/** Each block is prefixed with a length byte. */
const input = (head: number, ...blocks: readonly string[]): Buffer =>
  Buffer.concat([Buffer.of(head), ...blocks.map(hex).flatMap((block) => [Buffer.of(block.length), block])]);

function splitBlocks(bytes: Uint8Array): readonly Buffer[] {
  const blocks: Buffer[] = [];
  for (let at = 0; at < bytes.length; ) {
    const length = bytes[at++] ?? 0;
    const end = length === lastBlock ? bytes.length : Math.min(at + length, bytes.length);
    blocks.push(Buffer.from(bytes.subarray(at, end)));
    at = end;
  }
  return blocks;
}

export const hpack: Target = {
  name: "hpack",
  seeds: [
    input(128, "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff", "8286 84be 5886 a8eb 1064 9cbf", "82be", "82be"),
    input(8, "3fe101 4803 3330 3258 0770 7269 7661 7465", "4803 3330 37c1 c0bf", "20 3f41 c0"),
    input(0, "20 1008 7061 7373 776f 7264 0673 6563 7265 74", "0f0d 0130 0001 6180"),
    input(255, "3fe13f 4001 6101 31 8081 82ff ffff 7f", "0081 ff81 ffff ffff"),
  ],
  words: ["\u0020", "@\u0001a\u0001b"],
  run: (bytes) => {
    const [head = 0] = bytes;
    const decoder = new HeaderDecoder(limits, head * sizeStep);
    const reference = new ReferenceDecoder(head * sizeStep);
    const encoder = new HeaderEncoder();
    const roundTripDecoder = new HeaderDecoder(limits);
    for (const [at, block] of splitBlocks(bytes.subarray(1)).entries()) {
      const expected = tryParse([DecodingError], () => reference.decode(block));
      const fields = tryParse([CompressionError], () => decoder.decode(block));
      must(
        (fields === undefined) === (expected === undefined),
        "a block is rejected exactly if the reference decoder rejects it",
      );
      if (fields === undefined || expected === undefined) return;
      must(
        isDeepStrictEqual(fields, withinLimits(expected)),
        "a block decodes to the same fields as in the reference decoder",
      );
      if (fields === "too large") continue;
      // Occasionally simulate a peer that changes the table size.
      if (at % 4 === 3) encoder.setTableBytesMax(block.length * sizeStep);
      must(
        isDeepStrictEqual(roundTripDecoder.decode(encoder.encode(fields)), fields),
        "the fields survive an encode/decode round trip",
      );
    }
  },
};

function withinLimits(fields: readonly string[]): readonly string[] | "too large" {
  const bytes = fields.reduce((sum, { length }) => sum + length + 16, 0);
  return bytes > limits.bytesMax ? "too large" : fields;
}
