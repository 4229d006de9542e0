/** The decoder rules of RFC 7541, with their section numbers. */
import { describe, expect, it } from "vitest";
import { CompressionError, HeaderDecoder } from "../../../src/http2/hpack/decoder.js";
import { added, decoded, dynamicTable, hex, indexed, integer, newDecoder, tableSize } from "./blocks.js";

/** Encodes a field whose table entry has the given size. */
const fieldOfSize = (bytes: number, name = "a"): Buffer => added(name, "v".repeat(bytes - 32 - name.length));

const expectRejected = (digits: string): void => {
  expect(() => newDecoder().decode(hex(digits))).toThrow(CompressionError);
};

describe("a header block", () => {
  it("2.2: is an ordered list that can repeat a field", () => {
    const block = hex("82 0001 61 01 31 82 0001 61 01 32");
    expect(newDecoder().decode(block)).toEqual([":method", "GET", "a", "1", ":method", "GET", "a", "2"]);
  });

  it("2.2: may be empty", () => {
    expect(newDecoder().decode(hex(""))).toEqual([]);
  });

  it("2.3.1: can refer to the first and last entries of the static table", () => {
    expect(decoded(newDecoder(), indexed(1), indexed(61))).toEqual([":authority", "", "www-authenticate", ""]);
  });

  it("2.3.2: can add duplicate entries to the dynamic table", () => {
    const decoder = newDecoder();
    decoded(decoder, added("a", "1"), added("a", "1"));
    expect(dynamicTable(decoder)).toEqual(["a: 1", "a: 1"]);
  });

  it("2.3.3: indexes the newest dynamic entry directly after the static table", () => {
    const decoder = newDecoder();
    decoded(decoder, added("old", "1"), added("new", "2"));
    expect(decoded(decoder, indexed(62), indexed(63))).toEqual(["new", "2", "old", "1"]);
  });

  it("2.3.3: is rejected if an index is beyond both tables", () => {
    expectRejected("be");
    const decoder = newDecoder();
    decoded(decoder, added("a", "1"));
    expect(() => decoded(decoder, indexed(63))).toThrow("invalid HPACK table index 63");
    expect(() => decoded(newDecoder(), indexed(2 ** 27))).toThrow(CompressionError);
  });

  it.each([
    ["6.2.1, with incremental indexing", 0x40, 6],
    ["6.2.2, without indexing", 0, 4],
    ["6.2.3, never indexed", 0x10, 4],
  ])("2.3.3: is rejected if a literal's name index is beyond both tables (%s)", (_section, kind, prefixBits) => {
    const value = hex("01 31");
    expect(decoded(newDecoder(), integer(kind, prefixBits, 61), value)).toEqual(["www-authenticate", "1"]);
    expect(() => decoded(newDecoder(), integer(kind, prefixBits, 62), value)).toThrow(CompressionError);
  });
});

describe("the dynamic table", () => {
  it("4.1: counts 32 bytes of overhead for each entry", () => {
    const decoder = newDecoder();
    decoded(decoder, tableSize(100), fieldOfSize(50, "b"), fieldOfSize(50, "a"));
    expect(dynamicTable(decoder)).toHaveLength(2);
    decoded(decoder, tableSize(99));
    expect(dynamicTable(decoder)).toEqual([`a: ${"v".repeat(17)}`]);
  });

  it("4.1: counts the decoded length of a Huffman-coded string", () => {
    const decoder = newDecoder();
    // "www.example.com" has 12 bytes with Huffman coding, and 15 without.
    decoded(decoder, tableSize(32 + 10 + 15 - 1), hex("41 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff"));
    expect(dynamicTable(decoder)).toEqual([]);
  });

  it("4.2: has 4096 bytes until a size update", () => {
    const decoder = newDecoder(10_000);
    decoded(decoder, fieldOfSize(2048, "a"), fieldOfSize(2048, "b"));
    expect(dynamicTable(decoder)).toHaveLength(2);
    decoded(decoder, fieldOfSize(33, "c"));
    expect(dynamicTable(decoder)).toHaveLength(2);
  });

  it("4.2: can be resized twice at the start of a block", () => {
    const decoder = newDecoder();
    decoded(decoder, added("a", "1"));
    expect(decoded(decoder, tableSize(0), tableSize(4096), hex("82"))).toEqual([":method", "GET"]);
    expect(dynamicTable(decoder)).toEqual([]);
    decoded(decoder, added("b", "1"));
    expect(dynamicTable(decoder)).toEqual(["b: 1"]);
  });

  it("4.2: can be resized by a block without fields", () => {
    const decoder = newDecoder();
    decoded(decoder, added("a", "1"));
    expect(decoded(decoder, tableSize(0))).toEqual([]);
    expect(dynamicTable(decoder)).toEqual([]);
  });

  it("4.2: cannot be resized after a field", () => {
    expect(() => decoded(newDecoder(), hex("82"), tableSize(0))).toThrow(
      "a dynamic table size update must come before all header fields",
    );
    expect(() => decoded(newDecoder(), tableSize(0), hex("82"), tableSize(0))).toThrow(CompressionError);
  });

  it("4.3: evicts only as many of the oldest entries as necessary when it shrinks", () => {
    const decoder = newDecoder();
    decoded(decoder, fieldOfSize(40, "a"), fieldOfSize(40, "b"), fieldOfSize(40, "c"));
    decoded(decoder, tableSize(80));
    expect(dynamicTable(decoder)).toEqual(["c: vvvvvvv", "b: vvvvvvv"]);
    decoded(decoder, tableSize(4096));
    expect(dynamicTable(decoder)).toHaveLength(2);
  });

  it("4.4: evicts only as many of the oldest entries as necessary for a new entry", () => {
    const decoder = newDecoder();
    decoded(
      decoder,
      tableSize(120),
      fieldOfSize(40, "a"),
      fieldOfSize(40, "b"),
      fieldOfSize(40, "c"),
      fieldOfSize(40, "d"),
    );
    expect(dynamicTable(decoder)).toEqual(["d: vvvvvvv", "c: vvvvvvv", "b: vvvvvvv"]);
    decoded(decoder, fieldOfSize(41, "e"));
    expect(dynamicTable(decoder)).toEqual(["e: vvvvvvvv", "d: vvvvvvv"]);
  });

  it("4.4: is emptied without an error by an entry that is larger than the table", () => {
    const decoder = newDecoder();
    expect(decoded(decoder, tableSize(40), fieldOfSize(40, "a"), fieldOfSize(41, "b"))).toHaveLength(4);
    expect(dynamicTable(decoder)).toEqual([]);
  });

  it("4.4: lets a new entry use the name of the entry that it evicts", () => {
    const decoder = newDecoder();
    decoded(decoder, tableSize(40), added("name", "1"));
    expect(decoded(decoder, integer(0x40, 6, 62), hex("04 32323232"))).toEqual(["name", "2222"]);
    expect(dynamicTable(decoder)).toEqual(["name: 2222"]);
  });

  it("6.3: cannot exceed the advertised size", () => {
    decoded(newDecoder(), tableSize(4096));
    expect(() => decoded(newDecoder(), tableSize(4097))).toThrow(
      "dynamic table size 4097 exceeds the advertised limit",
    );
    const large = newDecoder(65_536);
    decoded(large, tableSize(65_536));
    for (let n = 0; n < 1100; n++) decoded(large, fieldOfSize(64, String(n)));
    expect(dynamicTable(large)).toHaveLength(1024);
    expect(dynamicTable(large).at(-1)).toMatch(/^76: v+$/);
    expect(() => decoded(large, tableSize(65_537))).toThrow(CompressionError);
  });
});

describe("an integer", () => {
  it.each([
    ["3e", 30],
    ["3f00", 31],
    ["3f9a0a", 1337],
    ["3f9a8a00", 1337],
    ["3fe0ffff7f", 2 ** 28 - 1],
  ])("5.1: %s is decoded exactly", (digits, value) => {
    const fits = newDecoder(value);
    fits.decode(hex(digits));
    expect(() => newDecoder(value - 1).decode(hex(digits))).toThrow(`dynamic table size ${value} exceeds`);
  });

  it.each([
    ["too large", "ff 80 80 80 80 01"],
    ["the maximum 32-bit value", "ff 80 ff ff ff 0f"],
    ["beyond 64 bits", "ff ff ff ff ff ff ff ff ff ff 7f"],
    ["small, but encoded in too many bytes", "ff 80 80 80 80 80 80 00"],
    ["small only after a 32-bit overflow", "3f 80 80 80 80 10"],
    ["too large as a string length", "00 7f 80 80 80 80 10"],
  ])("5.1: is rejected if it is %s", (_how, digits) => expectRejected(digits));

  it("5.1: is rejected if it is truncated", () => {
    for (const digits of ["ff", "ff80", "7f", "0f", "1f", "3f", "3fff", "007f", "00ff"]) expectRejected(digits);
  });
});

describe("a string literal", () => {
  it("5.2: can contain any byte, and can be empty", () => {
    expect(newDecoder().decode(hex("00 03 00ff0a 00"))).toEqual(["\0\u00ff\n", ""]);
    expect(newDecoder().decode(hex("00 80 80"))).toEqual(["", ""]);
  });

  it("5.2: is rejected if it is truncated", () => {
    const block = hex("82 40 03 616263 82 6402");
    for (let end = 2; end < block.length; end++) {
      expect(() => newDecoder().decode(block.subarray(0, end))).toThrow(CompressionError);
    }
    expect(newDecoder().decode(block)).toHaveLength(4);
  });

  it("5.2: is rejected if its Huffman encoding is invalid", () => {
    expectRejected("00 81 ff 00");
    expect(() => newDecoder().decode(hex("00 01 61 81 00"))).toThrow("invalid Huffman encoding");
  });
});

describe("a field", () => {
  it("6.1: is rejected with index 0", () => {
    expectRejected("80");
  });

  it.each([
    ["6.2.1: is added to the table, with a new name", "40 01 61 01 31", ["a: 1"]],
    ["6.2.1: is added to the table, with an indexed name", "44 01 31", [":path: 1"]],
    ["6.2.2: is not added to the table, with a new name", "00 01 61 01 31", []],
    ["6.2.2: is not added to the table, with an indexed name", "04 01 31", []],
    ["6.2.3: is not added to the table if never indexed, with a new name", "10 01 61 01 31", []],
    ["6.2.3: is not added to the table if never indexed, with an indexed name", "14 01 31", []],
  ])("%s", (_rule, digits, table) => {
    const decoder = newDecoder();
    expect(decoder.decode(hex(digits))).toEqual([digits.includes("61") ? "a" : ":path", "1"]);
    expect(dynamicTable(decoder)).toEqual(table);
  });
});

describe("a decoder", () => {
  const [a, b] = [added("a", "1"), added("b", "2")];

  it("reports a header list with too many fields, and still updates the table", () => {
    const decoder = new HeaderDecoder({ bytesMax: 2 * (2 + 32) });
    expect(decoded(decoder, a, b)).toEqual(["a", "1", "b", "2"]);
    expect(decoded(decoder, a, b, added("c", "3"))).toBe("too large");
    expect(dynamicTable(decoder)).toEqual(["c: 3", "b: 2", "a: 1", "b: 2", "a: 1"]);
  });

  it("reports a header list with too many bytes, and still updates the table", () => {
    const decoder = new HeaderDecoder({ bytesMax: 2 * (2 + 32) });
    expect(decoded(decoder, a, b)).toEqual(["a", "1", "b", "2"]);
    expect(decoded(decoder, a, added("ccc", "3"))).toBe("too large");
    expect(dynamicTable(decoder)).toEqual(["ccc: 3", "a: 1", "b: 2", "a: 1"]);
  });

  it("detects errors after the size limit is exceeded", () => {
    const decoder = new HeaderDecoder({ bytesMax: 50 });
    expect(() => decoder.decode(hex("82 82 80"))).toThrow(CompressionError);
  });

  it("returns the cached array for a repeated block until the table changes", () => {
    const decoder = newDecoder();
    decoded(decoder, a);
    const first = decoder.decode(hex("82 be"));
    expect(decoder.decode(hex("82 be"))).toBe(first);
    expect(decoder.decode(hex("83 be"))).toEqual([":method", "POST", "a", "1"]);
    expect(decoder.decode(hex("82 be"))).toEqual(first);
    decoded(decoder, b);
    expect(decoder.decode(hex("82 be"))).toEqual([":method", "GET", "b", "2"]);
  });

  it("caches long and short blocks, and notices when the input buffer is reused", () => {
    const decoder = newDecoder();
    const long = Buffer.concat([hex("00 01 61"), integer(0, 7, 300), Buffer.alloc(300, "x")]);
    const first = decoder.decode(long);
    expect(decoder.decode(Buffer.from(long))).toBe(first);
    long.fill("y", 10);
    expect(decoder.decode(long)[1]).toMatch(/y$/);
    const short = hex("82 86");
    const second = decoder.decode(short);
    short[0] = 0x83;
    expect(decoder.decode(short)).not.toEqual(second);
  });
});
