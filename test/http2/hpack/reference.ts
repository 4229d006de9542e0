/**
 * A slow reference decoder that follows RFC 7541 literally, bit by bit and with a plain array as its table. The real decoder must agree
 * with it. The two share only the data tables of Appendices A and B.
 */
import { codeBits } from "../../../src/http2/hpack/huffman.js";
import { staticCount, staticNames, staticValues } from "../../../src/http2/hpack/tables.js";

type Field = readonly [name: string, value: string];

/** A "decoding error" in the RFC's terms. */
export class DecodingError extends Error {}

/** Symbols by their codes, as bit strings. The code is canonical: codes of the same length are consecutive, in symbol order. */
const symbols = new Map<string, number>();
for (let [length, code] = [1, 0n]; length <= 30; length++, code *= 2n) {
  for (const [symbol, bits] of codeBits.entries()) {
    if (bits === length) symbols.set((code++).toString(2).padStart(length, "0"), symbol);
  }
}

const entrySize = ([name, value]: Field): number => name.length + value.length + 32;

export class ReferenceDecoder {
  readonly table: Field[] = [];
  private readonly offeredBytes: number;
  private tableBytes = 4096;
  private rest: number[] = [];

  constructor(offeredBytes: number) {
    this.offeredBytes = offeredBytes;
  }

  decode(block: Uint8Array): readonly string[] {
    this.rest = [...block];
    const fields: Field[] = [];
    for (let [first] = this.rest; first !== undefined; [first] = this.rest) {
      if (first >= 0b1000_0000) fields.push(this.fieldAt(this.integer(7)));
      else if (first >= 0b0100_0000) {
        const field = this.literal(6);
        fields.push(field);
        this.table.unshift(field);
        this.evict();
      } else if (first >= 0b0010_0000) {
        this.resize(this.integer(5));
        if (fields.length > 0) throw new DecodingError("4.2");
      } else fields.push(this.literal(4));
    }
    return fields.flat();
  }

  private resize(bytes: number): void {
    if (bytes > this.offeredBytes) throw new DecodingError("6.3");
    this.tableBytes = bytes;
    this.evict();
  }

  private evict(): void {
    while (this.table.reduce((sum, field) => sum + entrySize(field), 0) > this.tableBytes) this.table.pop();
  }

  private fieldAt(index: number): Field {
    const [name, value] = [staticNames[index], staticValues[index]];
    const field =
      name === undefined || value === undefined ? this.table[index - staticCount - 1] : ([name, value] as const);
    if (field === undefined) throw new DecodingError("2.3.3");
    return field;
  }

  private literal(prefixBits: number): Field {
    const index = this.integer(prefixBits);
    const name = index === 0 ? this.text() : this.fieldAt(index)[0];
    return [name, this.text()];
  }

  private byte(): number {
    const byte = this.rest.shift();
    if (byte === undefined) throw new DecodingError("truncated header block");
    return byte;
  }

  /** Allows at most four continuation bytes. The RFC leaves this limit to the decoder (5.1). */
  private integer(prefixBits: number): number {
    const mask = 2 ** prefixBits - 1;
    let value = this.byte() % 2 ** prefixBits;
    if (value < mask) return value;
    for (let more = 0; more < 4; more++) {
      const byte = this.byte();
      value += (byte % 128) * 128 ** more;
      if (byte < 128) return value;
    }
    throw new DecodingError("5.1");
  }

  private text(): string {
    const isHuffman = (this.rest[0] ?? 0) >= 0b1000_0000;
    const length = this.integer(7);
    if (length > this.rest.length) throw new DecodingError("5.2");
    const bytes = this.rest.splice(0, length);
    return String.fromCharCode(...(isHuffman ? decodeHuffman(bytes) : bytes));
  }
}

function decodeHuffman(bytes: readonly number[]): readonly number[] {
  const found: number[] = [];
  let code = "";
  for (const bit of bytes.map((byte) => byte.toString(2).padStart(8, "0")).join("")) {
    code += bit;
    const symbol = symbols.get(code);
    if (symbol === undefined) continue;
    if (symbol === 256) throw new DecodingError("5.2, EOS");
    found.push(symbol);
    code = "";
  }
  if (code.length > 7 || code.includes("0")) throw new DecodingError("5.2, padding");
  return found;
}
