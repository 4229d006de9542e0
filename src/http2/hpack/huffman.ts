/** HPACK Huffman coding of header strings (RFC 7541 5.2 and Appendix B). Each character is one byte. */

/**
 * The Huffman code length in bits for each byte value, followed by the length for EOS (end of string). The code is canonical, so these
 * lengths determine all codes: codes are assigned in order of length, and then in order of symbol.
 */
export const codeBits: readonly number[] = [
  13,
  23,
  28,
  28,
  28,
  28,
  28,
  28,
  28,
  24,
  30,
  28,
  28,
  30,
  28,
  28, // 0x00
  28,
  28,
  28,
  28,
  28,
  28,
  30,
  28,
  28,
  28,
  28,
  28,
  28,
  28,
  28,
  28, // 0x10
  6,
  10,
  10,
  12,
  13,
  6,
  8,
  11,
  10,
  10,
  8,
  11,
  8,
  6,
  6,
  6, // 0x20
  5,
  5,
  5,
  6,
  6,
  6,
  6,
  6,
  6,
  6,
  7,
  8,
  15,
  6,
  12,
  10, // 0x30
  13,
  6,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7, // 0x40
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  7,
  8,
  7,
  8,
  13,
  19,
  13,
  14,
  6, // 0x50
  15,
  5,
  6,
  5,
  6,
  5,
  6,
  6,
  6,
  5,
  7,
  7,
  6,
  6,
  6,
  5, // 0x60
  6,
  7,
  6,
  5,
  5,
  6,
  7,
  7,
  7,
  7,
  7,
  15,
  11,
  14,
  13,
  28, // 0x70
  20,
  22,
  20,
  20,
  22,
  22,
  22,
  23,
  22,
  23,
  23,
  23,
  23,
  23,
  24,
  23, // 0x80
  24,
  24,
  22,
  23,
  24,
  23,
  23,
  23,
  23,
  21,
  22,
  23,
  22,
  23,
  23,
  24, // 0x90
  22,
  21,
  20,
  22,
  22,
  23,
  23,
  21,
  23,
  22,
  22,
  24,
  21,
  22,
  23,
  23, // 0xa0
  21,
  21,
  22,
  21,
  23,
  22,
  23,
  23,
  20,
  22,
  22,
  22,
  23,
  22,
  22,
  23, // 0xb0
  26,
  26,
  20,
  19,
  22,
  23,
  22,
  25,
  26,
  26,
  26,
  27,
  27,
  26,
  24,
  25, // 0xc0
  19,
  21,
  26,
  27,
  27,
  26,
  27,
  24,
  21,
  21,
  26,
  26,
  28,
  27,
  27,
  27, // 0xd0
  20,
  24,
  20,
  21,
  22,
  21,
  21,
  23,
  22,
  22,
  25,
  25,
  24,
  24,
  26,
  23, // 0xe0
  26,
  27,
  26,
  26,
  27,
  27,
  27,
  27,
  27,
  28,
  27,
  27,
  27,
  27,
  27,
  26, // 0xf0
  30, // EOS
];

const endOfString = 256;
const codeLengths = Uint8Array.from(codeBits);
const codes = codesByLength();

/**
 * `steps` is the decoding table. An index into the table combines the decoder state (upper bits) with the next 8 input bits (lower bits).
 *
 * - If those 8 bits complete a code, the entry holds the symbol in its lower byte and the number of bits consumed in its upper byte.
 * - Otherwise the entry holds the next state, marked with the `toState` flag.
 */
const toState = 0x1000;
const stepBits = 8;
const steps = buildDecodingTable();

/** Computes each symbol's code from the code lengths. */
function codesByLength(): Uint32Array {
  const found = new Uint32Array(codeBits.length);
  const longest = Math.max(...codeBits);
  let code = 0;
  for (let length = 1; length <= longest; length++) {
    code *= 2;
    for (const [symbol, bits] of codeBits.entries()) if (bits === length) found[symbol] = code++;
  }
  return found;
}

function buildDecodingTable(): Uint16Array {
  const noSteps = Array.from({ length: 1 << stepBits }, () => 0);
  const found = [...noSteps];
  // EOS is invalid in a string, so its table entries stay 0.
  for (const [symbol, code] of codes.subarray(0, endOfString).entries()) {
    let left = codeLengths[symbol] ?? 0;
    let state = 0;
    for (; left > stepBits; left -= stepBits) {
      const at = state + ((code >>> (left - stepBits)) & 0xff);
      if (found[at] === 0) {
        found[at] = toState | (found.length >> stepBits);
        found.push(...noSteps);
      }
      state = ((found[at] ?? 0) & ~toState) << stepBits;
    }
    // A code shorter than 8 bits fills every entry whose index starts with that code.
    const first = state + ((code << (stepBits - left)) & 0xff);
    found.fill((left << 8) | symbol, first, first + (1 << (stepBits - left)));
  }
  return Uint16Array.from(found);
}

/** Returns the Huffman-encoded size of a string, in bytes. */
export function huffmanBytes(text: string): number {
  let bits = 0;
  for (let at = 0; at < text.length; at++) bits += codeLengths[text.charCodeAt(at) & 0xff] ?? 0;
  return (bits + 7) >> 3;
}

/** Encodes a string into `out` at offset `at`, and returns the end offset. `out` must be large enough. */
export function writeHuffman(text: string, out: Uint8Array, at: number): number {
  let end = at;
  let bits = 0;
  let bitCount = 0;
  for (let index = 0; index < text.length; index++) {
    const symbol = text.charCodeAt(index) & 0xff;
    let code = codes[symbol] ?? 0;
    let length = codeLengths[symbol] ?? 0;
    if (length > 16) {
      // Write the upper part of a long code first. Together with up to 7 pending bits, the whole code could overflow 32 bits.
      bits = (bits << (length - 16)) | (code >>> 16);
      for (bitCount += length - 16; bitCount >= 8; ) out[end++] = bits >>> (bitCount -= 8);
      code &= 0xffff;
      length = 16;
    }
    bits = (bits << length) | code;
    for (bitCount += length; bitCount >= 8; ) out[end++] = bits >>> (bitCount -= 8);
  }
  // Pad the last byte with 1 bits, which are the first bits of the EOS code.
  if (bitCount > 0) out[end++] = (bits << (8 - bitCount)) | (0xff >> bitCount);
  return end;
}

/** Returns the maximum decoded length of a string of `bytes` bytes. The shortest codes have 5 bits. */
const charactersMax = (bytes: number): number => Math.floor((bytes * 8) / 5);
const scratch = Buffer.allocUnsafeSlow(charactersMax(1024));
/** Up to this length, building a string in JavaScript is faster than Buffer's conversion. */
const shortText = 8;

/** Decodes the bytes in [from, to). Returns undefined if they contain EOS or have invalid padding (RFC 7541 5.2). */
export function readHuffman(block: Uint8Array, from: number, to: number): string | undefined {
  const output = charactersMax(to - from) <= scratch.length ? scratch : Buffer.allocUnsafe(charactersMax(to - from));
  let length = 0;
  let state = 0;
  let bits = 0;
  let bitCount = 0;
  for (let at = from; at < to; at++) {
    bits = (bits << 8) | (block[at] ?? 0);
    bitCount += 8;
    while (bitCount >= 8) {
      const step = steps[state | ((bits >>> (bitCount - 8)) & 0xff)] ?? 0;
      if (step >= toState) {
        state = (step & ~toState) << stepBits;
        bitCount -= 8;
      } else {
        if (step === 0) return undefined;
        output[length++] = step;
        state = 0;
        bitCount -= step >> 8;
      }
    }
  }
  while (bitCount > 0) {
    const step = steps[state | ((bits << (8 - bitCount)) & 0xff)] ?? 0;
    if (step === 0 || step >= toState || step >> 8 > bitCount) break;
    output[length++] = step;
    state = 0;
    bitCount -= step >> 8;
  }
  const padding = (1 << bitCount) - 1;
  if (state !== 0 || (bits & padding) !== padding) return undefined;
  return latin1(output, 0, length);
}

/** Decodes the bytes in [from, to) as latin1. */
export function latin1(bytes: Buffer, from: number, to: number): string {
  if (to - from > shortText) return bytes.toString("latin1", from, to);
  let text = "";
  for (let at = from; at < to; at++) text += String.fromCharCode(bytes[at] ?? 0);
  return text;
}
