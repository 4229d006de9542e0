/** HPACK encoder (RFC 7541): converts header fields to header blocks. */

import { huffmanBytes, writeHuffman } from "./huffman.js";
import { DynamicTable, entrySizeBytes, staticCount, staticNames, staticValues, tableBytesDefault } from "./tables.js";

/** Maps each header name to its first index in the static table. Static entries with the same name are adjacent. */
const staticIndexes: ReadonlyMap<string, number> = new Map(
  staticNames.map((name, index) => [name ?? "", index] as const).toReversed(),
);

export class HeaderEncoder {
  private readonly table = new DynamicTable(tableBytesDefault);
  private readonly recent = new RecentBlocks();
  /** The table size that was last signalled to the peer. `leastBytesMax` is the smallest size that the peer has requested since then. */
  private signalledBytesMax = tableBytesDefault;
  private leastBytesMax = tableBytesDefault;

  /**
   * Applies the peer's SETTINGS_HEADER_TABLE_SIZE, capped at 4096 bytes. If the size changed, the next header block starts with a size
   * update.
   */
  setTableBytesMax(bytes: number): void {
    const bytesMax = Math.min(bytes, tableBytesDefault);
    this.leastBytesMax = Math.min(this.leastBytesMax, bytesMax);
    this.table.resize(bytesMax);
  }

  /**
   * Encodes alternating names and values, in latin1, as a header block. Passing the same `fields` array again may return a cached block, so
   * the caller must not mutate `fields` or the returned block.
   */
  encode(fields: readonly string[]): Buffer {
    const { changes } = this.table;
    const recent = this.recent.find(fields);
    if (recent?.block !== undefined && recent.changes === changes) return recent.block;
    writer.begin();
    const hasSizeUpdate = this.writeTableSizeUpdate();
    for (let at = 0; at + 1 < fields.length; at += 2) this.write(fields[at] ?? "", fields[at + 1] ?? "");
    if (hasSizeUpdate || changes !== this.table.changes) return writer.take("short");
    if (recent === undefined) {
      this.recent.addProbationary(fields);
      return writer.take("short");
    }
    const block = writer.take("long");
    this.recent.promote(recent, block, changes);
    return block;
  }

  /** If the table size has changed, writes the smallest size since the last block and then the current size (RFC 7541 4.2). */
  private writeTableSizeUpdate(): boolean {
    const { signalledBytesMax: signalled, leastBytesMax: least } = this;
    const { bytesMax } = this.table;
    if (bytesMax === signalled && least === signalled) return false;
    if (least < Math.min(signalled, bytesMax)) writer.integer(0x20, 0x1f, least);
    writer.integer(0x20, 0x1f, bytesMax);
    this.signalledBytesMax = bytesMax;
    this.leastBytesMax = bytesMax;
    return true;
  }

  private write(name: string, value: string): void {
    const first = staticIndexes.get(name) ?? 0;
    for (let index = first; index > 0 && staticNames[index] === name; index++) {
      if (staticValues[index] === value) return writer.integer(0x80, 0x7f, index);
    }
    const found = this.table.find(name, value);
    if (found > 0) return writer.integer(0x80, 0x7f, staticCount + found);
    const nameIndex = first > 0 || found === 0 ? first : staticCount - found;
    this.writeLiteral(nameIndex, name, value);
  }

  private writeLiteral(nameIndex: number, name: string, value: string): void {
    const representation = chooseRepresentation(name, value);
    const shouldIndex = representation === "indexed" || (representation === "named" && nameIndex === 0);
    // Do not index an entry that is larger than half the table, because it would evict too many useful entries.
    if (shouldIndex && 2 * entrySizeBytes(name, value) <= this.table.bytesMax) {
      writer.integer(0x40, 0x3f, nameIndex);
      this.table.add(name, value);
    } else writer.integer(representation === "never" ? 0x10 : 0, 0x0f, nameIndex);
    if (nameIndex === 0) writer.text(name);
    writer.text(value);
  }
}

const initialBufferBytes = 4096;
/** Maximum encoded size of an integer. No header string is longer than 2^28. */
const integerBytesMax = 5;
/** Up to this length, copying in JavaScript is faster than Buffer's copy. */
const shortCopyBytesMax = 64;

/** Writes the integers and strings of a header block (RFC 7541 5). */
export class BlockWriter {
  private bytes = Buffer.allocUnsafeSlow(initialBufferBytes);
  private length = 0;

  /** Begins a new block. */
  begin(): void {
    this.length = 0;
  }

  /**
   * Writes a prefix-coded integer. `kind` supplies the high bits of the first byte, and `mask` selects the low bits that hold the value.
   */
  integer(kind: number, mask: number, value: number): void {
    this.ensureCapacity(integerBytesMax);
    if (value < mask) {
      this.bytes[this.length++] = kind | value;
      return;
    }
    this.bytes[this.length++] = kind | mask;
    let rest = value - mask;
    for (; rest >= 0x80; rest >>>= 7) this.bytes[this.length++] = 0x80 | (rest & 0x7f);
    this.bytes[this.length++] = rest;
  }

  /** Writes a length-prefixed string, Huffman-encoded if that is shorter. */
  text(text: string): void {
    const shortened = huffmanBytes(text);
    if (shortened < text.length) {
      this.integer(0x80, 0x7f, shortened);
      this.ensureCapacity(shortened);
      this.length = writeHuffman(text, this.bytes, this.length);
    } else {
      this.integer(0, 0x7f, text.length);
      this.ensureCapacity(text.length);
      for (let at = 0; at < text.length; at++) this.bytes[this.length++] = text.charCodeAt(at);
    }
  }

  /** Returns a copy of the block. `life` is "long" if the block will be cached, and "short" if it is only sent. */
  take(life: "short" | "long"): Buffer {
    const { bytes, length } = this;
    // Only short-lived blocks use Buffer's shared pool. A cached block would keep a whole pool buffer alive.
    const block = life === "long" ? Buffer.allocUnsafeSlow(length) : Buffer.allocUnsafe(length);
    if (length > shortCopyBytesMax) bytes.copy(block, 0, 0, length);
    else for (let at = 0; at < length; at++) block[at] = bytes[at] ?? 0;
    if (bytes.length > initialBufferBytes) this.bytes = Buffer.allocUnsafeSlow(initialBufferBytes);
    return block;
  }

  private ensureCapacity(more: number): void {
    const needed = this.length + more;
    if (needed <= this.bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(2 * needed);
    this.bytes.copy(larger, 0, 0, this.length);
    this.bytes = larger;
  }
}

/** One writer is shared by all encoders, which is safe because encoding is synchronous. */
const writer = new BlockWriter();

interface CachedBlock {
  readonly fields: readonly string[];
  /**
   * The encoded block. It is cached when `fields` is encoded a second time, and is valid only while the dynamic table's version equals
   * `changes`.
   */
  block: Buffer | undefined;
  changes: number;
}

const emptySlot: CachedBlock = { fields: [], block: undefined, changes: 0 };

/**
 * The cache has two halves, each with this many slots. Protected slots hold field lists seen more than once. Probation slots hold lists
 * seen only once.
 */
const protectedSlots = 4;

/** Cache of encoded blocks for repeated field lists. Most responses have the same headers and trailers. */
export class RecentBlocks {
  private readonly slots: CachedBlock[] = Array.from({ length: 2 * protectedSlots }, () => emptySlot);
  private cursor = 0;

  /** Looks up a list by identity. */
  find(fields: readonly string[]): CachedBlock | undefined {
    for (const recent of this.slots) if (recent.fields === fields) return recent;
    return undefined;
  }

  /** Adds a new list to the probation slots, replacing the oldest. */
  addProbationary(fields: readonly string[]): void {
    this.slots[protectedSlots + this.advanceCursor()] = { fields, block: undefined, changes: 0 };
  }

  /** Caches the block of a repeated list, and moves the list to a protected slot, where new lists cannot evict it. */
  promote(recent: CachedBlock, block: Buffer, changes: number): void {
    recent.block = block;
    recent.changes = changes;
    const slot = this.slots.indexOf(recent);
    if (slot < protectedSlots) return;
    const front = this.advanceCursor();
    this.slots[slot] = this.slots[front] ?? emptySlot;
    this.slots[front] = recent;
  }

  private advanceCursor(): number {
    this.cursor = (this.cursor + 1) % protectedSlots;
    return this.cursor;
  }
}

/**
 * How a field is encoded. The representation determines whether the field is added to the peer's dynamic table (RFC 7541 6.2 and 7.1).
 *
 * - "indexed": the value repeats. The field is added to the table, and later uses are encoded as a single index.
 * - "plain": the value rarely repeats. The field is not added, because it would only evict other entries.
 * - "named": the value rarely repeats, but the name is common. The field is added only if its name is in neither the static nor the dynamic
 *   table. Later fields can then refer to the name by index.
 * - "never": the value is a secret. The field is not added, and proxies must not index it either.
 */
export type Representation = "indexed" | "named" | "plain" | "never";

/** Fields that are sent often, with the same few values. */
const repeatedValueFields = [
  ":authority",
  ":method",
  ":scheme",
  ":status",
  "accept",
  "accept-encoding",
  "content-encoding",
  "content-type",
  "te",
  "user-agent",
  "grpc-accept-encoding",
  "grpc-encoding",
  "grpc-metadata-content-type",
  "grpc-status",
  "client-api-version",
  "hasleader",
  "access-control-allow-headers",
  "access-control-allow-methods",
  "access-control-allow-origin",
  "allow",
  "cache-control",
  "server",
  "vary",
  "x-content-type-options",
];
/** Fields that are sent often, with changing values. */
const varyingValueFields = ["content-length", "date", "grpc-message", "grpc-status-details-bin", "grpc-timeout"];

const representationsByName: ReadonlyMap<string, Representation> = new Map([
  ...repeatedValueFields.map((name) => [name, "indexed"] as const),
  ...varyingValueFields.map((name) => [name, "named"] as const),
]);

const secretNamePattern = /auth|cookie|credential|key|passw|secret|session|token/;

/**
 * Matches a gRPC method path, `/package.Service/Method`. These paths are worth indexing, because a client calls a few methods repeatedly.
 */
const methodPath = /^\/[\w.]*\.\w+\/\w+$/;

export function chooseRepresentation(name: string, value: string): Representation {
  const representation = representationsByName.get(name);
  if (representation !== undefined) return representation;
  if (name === ":path") return methodPath.test(value) ? "indexed" : "plain";
  return secretNamePattern.test(name) ? "never" : "plain";
}
