/**
 * The HPACK static and dynamic tables (RFC 7541 2.3 and 4), which map indexes to header fields. Each side has one dynamic table per
 * direction.
 */

/** The initial size of a dynamic table (RFC 9113 6.5.2). */
export const tableBytesDefault = 4096;

/** Overhead of an entry, in addition to its name and value. */
const entryOverheadBytes = 32;

/** Returns the size of a table entry (RFC 7541 4.1). */
export function entrySizeBytes(name: string, value: string): number {
  return name.length + value.length + entryOverheadBytes;
}

/** The most recently indexed fields in one direction of a connection. */
export class DynamicTable {
  /**
   * Version counter, incremented by insertions, evictions and resizes. A header block decodes to the same fields as long as the version is
   * unchanged.
   */
  changes = 0;
  /** Number of entries. */
  count = 0;
  bytesMax = tableBytesDefault;
  private bytes = 0;
  /** `names` and `values` form a ring buffer. The arrays grow on demand, up to `slotMask + 1` slots. The strings are latin1. */
  private readonly names: string[] = [];
  private readonly values: string[] = [];
  private readonly slotMask: number;
  private next = 0;

  /** `bytesLimit` is the largest size that the table can be given. */
  constructor(bytesLimit: number) {
    const countMax = Math.floor(Math.max(bytesLimit, tableBytesDefault) / entryOverheadBytes);
    this.slotMask = (1 << Math.ceil(Math.log2(countMax))) - 1;
  }

  /** Returns the name at `index`, or undefined if there is no such entry. Index 1 is the newest entry. */
  nameAt(index: number): string | undefined {
    return index > 0 && index <= this.count ? this.names[(this.next - index) & this.slotMask] : undefined;
  }

  valueAt(index: number): string | undefined {
    return index > 0 && index <= this.count ? this.values[(this.next - index) & this.slotMask] : undefined;
  }

  /**
   * Returns the index of an entry with this name and value. If only the name matches, returns the negated index. If nothing matches,
   * returns 0. The search starts at the oldest entry, because the most frequent fields are usually added first.
   */
  find(name: string, value: string): number {
    let named = 0;
    for (let index = this.count; index > 0; index--) {
      const slot = (this.next - index) & this.slotMask;
      if (this.names[slot] !== name) continue;
      if (this.values[slot] === value) return index;
      named = -index;
    }
    return named;
  }

  /** Adds a field, evicting old entries as needed. Adding a field that is larger than the table empties the table (RFC 7541 4.4). */
  add(name: string, value: string): void {
    const bytes = entrySizeBytes(name, value);
    this.changes += 1;
    this.evictTo(Math.max(this.bytesMax - bytes, 0));
    if (bytes > this.bytesMax) return;
    this.names[this.next] = name;
    this.values[this.next] = value;
    this.next = (this.next + 1) & this.slotMask;
    this.bytes += bytes;
    this.count += 1;
  }

  resize(bytesMax: number): void {
    if (bytesMax === this.bytesMax) return;
    this.changes += 1;
    this.bytesMax = bytesMax;
    this.evictTo(bytesMax);
  }

  private evictTo(bytesMax: number): void {
    while (this.bytes > bytesMax) {
      const oldest = (this.next - this.count) & this.slotMask;
      this.bytes -= entrySizeBytes(this.names[oldest] ?? "", this.values[oldest] ?? "");
      // The slot may not be reused for a long time, so release its strings.
      this.names[oldest] = "";
      this.values[oldest] = "";
      this.count -= 1;
    }
  }
}

/** The static table (RFC 7541 Appendix A). */
const fields: readonly (readonly [name: string, value: string])[] = [
  [":authority", ""],
  [":method", "GET"],
  [":method", "POST"],
  [":path", "/"],
  [":path", "/index.html"],
  [":scheme", "http"],
  [":scheme", "https"],
  [":status", "200"],
  [":status", "204"],
  [":status", "206"],
  [":status", "304"],
  [":status", "400"],
  [":status", "404"],
  [":status", "500"],
  ["accept-charset", ""],
  ["accept-encoding", "gzip, deflate"],
  ["accept-language", ""],
  ["accept-ranges", ""],
  ["accept", ""],
  ["access-control-allow-origin", ""],
  ["age", ""],
  ["allow", ""],
  ["authorization", ""],
  ["cache-control", ""],
  ["content-disposition", ""],
  ["content-encoding", ""],
  ["content-language", ""],
  ["content-length", ""],
  ["content-location", ""],
  ["content-range", ""],
  ["content-type", ""],
  ["cookie", ""],
  ["date", ""],
  ["etag", ""],
  ["expect", ""],
  ["expires", ""],
  ["from", ""],
  ["host", ""],
  ["if-match", ""],
  ["if-modified-since", ""],
  ["if-none-match", ""],
  ["if-range", ""],
  ["if-unmodified-since", ""],
  ["last-modified", ""],
  ["link", ""],
  ["location", ""],
  ["max-forwards", ""],
  ["proxy-authenticate", ""],
  ["proxy-authorization", ""],
  ["range", ""],
  ["referer", ""],
  ["refresh", ""],
  ["retry-after", ""],
  ["server", ""],
  ["set-cookie", ""],
  ["strict-transport-security", ""],
  ["transfer-encoding", ""],
  ["user-agent", ""],
  ["vary", ""],
  ["via", ""],
  ["www-authenticate", ""],
];

/** The last index of the static table. Dynamic table indexes start after it. */
export const staticCount = fields.length;

/** Names and values by index. Indexes start at 1. */
export const staticNames: readonly (string | undefined)[] = [undefined, ...fields.map(([name]) => name)];
export const staticValues: readonly (string | undefined)[] = [undefined, ...fields.map(([, value]) => value)];
