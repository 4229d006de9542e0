/** The Huffman code of RFC 7541: symbols that node:http2 rejects, padding, and EOS. */

import { describe, expect, it } from "vitest";
import { huffmanBytes, readHuffman, writeHuffman } from "../../../src/http2/hpack/huffman.js";
import { fc } from "../../support/fast-check.js";

function written(text: string): Buffer {
  const bytes = Buffer.alloc(huffmanBytes(text));
  expect(writeHuffman(text, bytes, 0)).toBe(bytes.length);
  return bytes;
}

const read = (bytes: Uint8Array): string | undefined => readHuffman(bytes, 0, bytes.length);

/** Converts a string of bits, as printed in the RFC, to bytes. Adds no padding. */
const bits = (text: string): Buffer =>
  Buffer.from((text.replaceAll(/[^01]/g, "").match(/.{8}/g) ?? []).map((byte) => Number.parseInt(byte, 2)));

const ones = (count: number): string => "1".repeat(count);

/** Codes of the control characters except TAB (Appendix B). All other bytes are compared with node:http2 elsewhere. */
const controls: readonly (readonly [symbol: number, code: number, bits: number])[] = [
  [0, 0x1ff8, 13],
  [1, 0x7fffd8, 23],
  ...[2, 3, 4, 5, 6, 7, 8, 11, 12].map((symbol, at) => [symbol, 0xfffffe2 + at, 28] as const),
  ...[14, 15, 16, 17, 18, 19, 20, 21].map((symbol, at) => [symbol, 0xfffffeb + at, 28] as const),
  ...[23, 24, 25, 26, 27, 28, 29, 30, 31, 127].map((symbol, at) => [symbol, 0xffffff3 + at, 28] as const),
  [10, 0x3ffffffc, 30],
  [13, 0x3ffffffd, 30],
  [22, 0x3ffffffe, 30],
];

describe("the Huffman code", () => {
  it("Appendix B: has the right code for each control character", () => {
    expect(controls).toHaveLength(32);
    for (const [symbol, code, length] of controls) {
      const padded = code.toString(2).padStart(length, "0") + ones(7);
      expect([symbol, written(String.fromCharCode(symbol))]).toEqual([symbol, bits(padded)]);
    }
  });

  it("5.2: round-trips any string at every bit offset", () => {
    const everyByte = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
    // The code of "0" has five bits, and that of "&" has eight.
    for (let shift = 0; shift < 8; shift++)
      expect(read(written("0".repeat(shift) + everyByte))).toBe("0".repeat(shift) + everyByte);
    const text = fc.string({
      unit: fc.integer({ max: 255, min: 0 }).map((byte) => String.fromCharCode(byte)),
      maxLength: 3000,
    });
    fc.assert(
      fc.property(text, (any) => {
        expect(read(written(any))).toBe(any);
      }),
      { seed: 7541 },
    );
  });

  it("5.2: accepts up to seven one bits as padding", () => {
    const zero = "00000";
    expect(read(bits(zero + ones(3)))).toBe("0");
    expect(read(bits(zero.repeat(5) + ones(7)))).toBe("00000");
    expect(read(bits(zero.repeat(8)))).toBe("00000000");
  });

  it.each([
    ["of eight bits", "00000".repeat(8) + ones(8)],
    ["of more than a byte", `00000${ones(11)}`],
    ["alone", ones(8)],
    ["of 24 bits", ones(24)],
    ["that starts with a zero", "00000 011"],
    ["that ends with a zero", "00000 110"],
    ["of zeros", "11111000 11111000 00000 000"],
  ])("5.2: rejects padding %s", (_what, digits) => {
    expect(read(bits(digits))).toBeUndefined();
  });

  it("5.2: rejects a string that contains EOS at any position", () => {
    for (let before = 0; before < 8; before++) {
      const text = "00000".repeat(before) + ones(30) + "00000".repeat(8);
      expect(read(bits(text + ones(7)))).toBeUndefined();
      expect(read(bits("00000".repeat(before) + ones(37)))).toBeUndefined();
    }
  });

  it("5.2: rejects a string that ends within a symbol", () => {
    for (const cut of [1, 2, 3]) expect(read(written("\n").subarray(0, cut))).toBeUndefined();
    expect(read(written("X\\").subarray(0, 2))).toBeUndefined();
  });
});
