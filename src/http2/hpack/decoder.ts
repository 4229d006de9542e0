/** HPACK decoder (RFC 7541): converts header blocks to header fields. */

import { latin1, readHuffman } from "./huffman.js";
import { DynamicTable, entrySizeBytes, staticCount, staticNames, staticValues, tableBytesDefault } from "./tables.js";

/** Thrown for a header block that cannot be decoded. The connection must end with COMPRESSION_ERROR (RFC 9113 4.3). */
export class CompressionError extends Error {}

export interface HeaderListLimits {
  /** Maximum header list size, counted as for SETTINGS_MAX_HEADER_LIST_SIZE: names, values, and 32 bytes per field. */
  readonly bytesMax: number;
}

const noBlock = Buffer.alloc(0);
/** For header blocks up to this size, the decoder uses preallocated memory to cache the block and to collect its fields. */
const smallBlockBytes = 256;
/** Maximum number of continuation bytes in an integer. No valid string length or table size needs more. */
const continuationsMax = 4;

/**
 * Scratch array for collecting the fields of small blocks. Making an exact-size copy afterwards is cheaper than growing a new array. The
 * array is never cleared, so large blocks do not use it: their strings would stay in memory after the connection closes.
 */
const scratchList: string[] = [];

export class HeaderDecoder {
  private readonly limits: HeaderListLimits;
  private readonly tableBytesMax: number;
  private readonly table: DynamicTable;

  /** The block being decoded, and the current offset. */
  private block: Buffer = noBlock;
  private at = 0;

  /** Cache of the last block that left the dynamic table unchanged. `lastChanges` is the table's version when that block was decoded. */
  private lastBlock: Buffer = noBlock;
  private lastLength = 0;
  private lastFields: readonly string[] = [];
  private lastChanges = -1;

  /**
   * `tableBytesMax` is the SETTINGS_HEADER_TABLE_SIZE that this side advertised. The peer's table always starts at 4096 bytes, and the peer
   * must send a size update for any change. RFC 9113 4.3.1 also requires a size update after this side advertises less than 4096 bytes. The
   * decoder does not check that rule, because litecd never advertises less.
   */
  constructor(limits: HeaderListLimits, tableBytesMax = tableBytesDefault) {
    this.limits = limits;
    this.tableBytesMax = tableBytesMax;
    this.table = new DynamicTable(tableBytesMax);
  }

  /**
   * Decodes a complete header block into alternating names and values, in latin1. Returns the same array as last time if the block and the
   * dynamic table are unchanged, so callers can cache by identity. If the list exceeds the size limit, returns "too large" but still
   * updates the dynamic table. Throws {@link CompressionError}.
   */
  decode(block: Buffer): readonly string[] | "too large" {
    const { changes } = this.table;
    if (changes === this.lastChanges && this.matchesCachedBlock(block)) return this.lastFields;
    this.block = block;
    this.at = 0;
    this.readTableSizes();
    const fields = this.readFields();
    // The block may be a view of a larger buffer, which must not be kept alive.
    this.block = noBlock;
    if (changes === this.table.changes && fields !== "too large") this.cacheBlock(block, fields);
    return fields;
  }

  private matchesCachedBlock(block: Buffer): boolean {
    if (block.length !== this.lastLength) return false;
    const { lastBlock } = this;
    if (block.length > smallBlockBytes) return block.equals(lastBlock);
    // Compare from the end, because blocks usually differ in their last fields.
    for (let at = block.length - 1; at >= 0; at--) if (block[at] !== lastBlock[at]) return false;
    return true;
  }

  private cacheBlock(block: Buffer, fields: readonly string[]): void {
    const { length } = block;
    if (length > smallBlockBytes) this.lastBlock = Buffer.from(block);
    else {
      if (this.lastBlock.length !== smallBlockBytes) this.lastBlock = Buffer.allocUnsafeSlow(smallBlockBytes);
      for (let at = 0; at < length; at++) this.lastBlock[at] = block[at] ?? 0;
    }
    this.lastLength = length;
    this.lastFields = fields;
    this.lastChanges = this.table.changes;
  }

  /** Reads dynamic table size updates, which are only allowed at the start of a block (RFC 7541 4.2 and 6.3). */
  private readTableSizes(): void {
    const { block } = this;
    for (let first = block[0]; first !== undefined && first >> 5 === 1; first = block[this.at]) {
      const bytes = this.readInteger(0x1f);
      if (bytes > this.tableBytesMax)
        throw new CompressionError(`dynamic table size ${bytes} exceeds the advertised limit`);
      this.table.resize(bytes);
    }
  }

  private readFields(): readonly string[] | "too large" {
    const { block, table } = this;
    const { bytesMax } = this.limits;
    const list = block.length > smallBlockBytes ? [] : scratchList;
    let count = 0;
    let bytes = 0;
    while (this.at < block.length) {
      const first = block[this.at] ?? 0;
      let name: string;
      let value: string;
      if (first >= 0x80) {
        const index = this.readInteger(0x7f);
        name = this.nameAt(index);
        value = (index <= staticCount ? staticValues[index] : table.valueAt(index - staticCount)) ?? "";
      } else {
        const isIndexed = first >= 0x40;
        if (!isIndexed && first >= 0x20)
          throw new CompressionError("a dynamic table size update must come before all header fields");
        const index = this.readInteger(isIndexed ? 0x3f : 0x0f);
        name = index === 0 ? this.readString() : this.nameAt(index);
        value = this.readString();
        if (isIndexed) table.add(name, value);
      }
      count += 1;
      bytes += entrySizeBytes(name, value);
      if (bytes > bytesMax) continue;
      list[2 * count - 2] = name;
      list[2 * count - 1] = value;
    }
    return bytes > bytesMax ? "too large" : list.slice(0, 2 * count);
  }

  /** Looks up a field name in the static or dynamic table (RFC 7541 2.3.3). */
  private nameAt(index: number): string {
    const name = index <= staticCount ? staticNames[index] : this.table.nameAt(index - staticCount);
    if (name === undefined) throw new CompressionError(`invalid HPACK table index ${index}`);
    return name;
  }

  /** Reads a prefix-coded integer (RFC 7541 5.1). `mask` covers the prefix bits. If all prefix bits are set, continuation bytes follow. */
  private readInteger(mask: number): number {
    const { block } = this;
    let value = (block[this.at++] ?? 0) & mask;
    if (value < mask) return value;
    for (let shift = 0; shift < 7 * continuationsMax; shift += 7) {
      const byte = block[this.at++];
      if (byte === undefined) throw new CompressionError("truncated integer in header block");
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw new CompressionError("integer overflow in header block");
  }

  /** Reads a length-prefixed string (RFC 7541 5.2). */
  private readString(): string {
    const { block } = this;
    const first = block[this.at];
    if (first === undefined) throw new CompressionError("truncated field in header block");
    const length = this.readInteger(0x7f);
    const from = this.at;
    const to = from + length;
    if (to > block.length) throw new CompressionError("truncated string in header block");
    this.at = to;
    const text = first >= 0x80 ? readHuffman(block, from, to) : latin1(block, from, to);
    if (text === undefined) throw new CompressionError("invalid Huffman encoding");
    return text;
  }
}
