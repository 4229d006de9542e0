/** The encoder rules of RFC 7541, with their section numbers, and our choices where the RFC allows several. */
import { describe, expect, it } from "vitest";
import { BlockWriter, HeaderEncoder } from "../../../src/http2/hpack/encoder.js";
import { added, decoded, dynamicTable, hex, indexed, integer, newDecoder, tableSize } from "./blocks.js";

const get = [":method", "GET"];
/** Returns the table size updates at the start of the next block. */
const sizeUpdates = (encoder: HeaderEncoder): Buffer => {
  const block = encoder.encode([...get]);
  expect(block.at(-1)).toBe(0x82);
  return block.subarray(0, -1);
};

describe("a table size update", () => {
  it("4.2: is sent once, at the start of the next block", () => {
    const encoder = new HeaderEncoder();
    expect(sizeUpdates(encoder)).toEqual(hex(""));
    encoder.setTableBytesMax(100);
    expect(sizeUpdates(encoder)).toEqual(tableSize(100));
    expect(sizeUpdates(encoder)).toEqual(hex(""));
    encoder.setTableBytesMax(100);
    expect(sizeUpdates(encoder)).toEqual(hex(""));
  });

  it.each([
    ["4.2: sends the smallest and the final size if the final one is larger", [0, 4096], [0, 4096]],
    ["4.2: sends the smallest and the final size, regardless of the order of changes", [300, 50, 200, 100], [50, 100]],
    ["4.2: sends only the final size if it is the smallest", [300, 50], [50]],
    ["4.2: is not sent for a limit above the default of 4096 bytes", [65_536], []],
    ["4.2: is capped at 4096 bytes when the limit shrinks and then grows", [10, 2 ** 32 - 1], [10, 4096]],
  ])("%s", (_rule, announced, expected) => {
    const encoder = new HeaderEncoder();
    for (const bytes of announced) encoder.setTableBytesMax(bytes);
    expect(sizeUpdates(encoder)).toEqual(Buffer.concat(expected.map(tableSize)));
  });

  it("4.2: is sent when the table grows again", () => {
    const encoder = new HeaderEncoder();
    encoder.setTableBytesMax(0);
    expect(sizeUpdates(encoder)).toEqual(tableSize(0));
    encoder.setTableBytesMax(1000);
    expect(sizeUpdates(encoder)).toEqual(tableSize(1000));
  });

  it("4.2: is also sent before a cached header list", () => {
    const encoder = new HeaderEncoder();
    for (let n = 0; n < 4; n++) encoder.encode(get);
    encoder.setTableBytesMax(0);
    encoder.setTableBytesMax(4096);
    expect(encoder.encode(get)).toEqual(hex("20 3fe11f 82"));
    expect(encoder.encode(get)).toEqual(hex("82"));
  });

  it("4.3: applies to all later fields", () => {
    const encoder = new HeaderEncoder();
    const fields = ["grpc-encoding", "gzip"];
    expect(encoder.encode([...fields])[0]).toBe(0x40);
    expect(encoder.encode([...fields])).toEqual(indexed(62));
    encoder.setTableBytesMax(0);
    expect(encoder.encode([...fields]).subarray(0, 2)).toEqual(hex("20 00"));
    expect(encoder.encode([...fields])[0]).toBe(0);
  });
});

describe("a field", () => {
  it("6.1: is encoded as an index if it is in a table", () => {
    expect(
      new HeaderEncoder().encode([":method", "POST", ":status", "500", "accept-encoding", "gzip, deflate"]),
    ).toEqual(hex("83 8e 90"));
  });

  it("6.2.1: is added to the table if its value tends to repeat", () => {
    const [encoder, decoder] = [new HeaderEncoder(), newDecoder()];
    const fields = ["content-type", "application/grpc", "user-agent", "x", ":path", "/etcdserverpb.KV/Range"];
    expect(decoder.decode(encoder.encode([...fields]))).toEqual(fields);
    expect(dynamicTable(decoder)).toHaveLength(3);
    expect(encoder.encode([...fields])).toEqual(hex("c0 bf be"));
  });

  it("6.2.2: is not added to the table if it rarely repeats, but uses an indexed name if possible", () => {
    const block = new HeaderEncoder().encode(["date", "X", "x-any", "1S", ":path", "/v3/kv"]);
    expect(block[0]).toBe(0x0f);
    const decoder = newDecoder();
    expect(decoder.decode(block)).toHaveLength(6);
    expect(dynamicTable(decoder)).toEqual([]);
  });

  it("6.2.2: with a frequent name and varying values is added once, so that later fields can index its name", () => {
    const [encoder, decoder] = [new HeaderEncoder(), newDecoder()];
    const blocks = ["1S", "2S", "3S"].map((timeout) => encoder.encode(["grpc-timeout", timeout]));
    expect(blocks.map((block) => decoder.decode(block)[1])).toEqual(["1S", "2S", "3S"]);
    expect(dynamicTable(decoder)).toEqual(["grpc-timeout: 1S"]);
    expect(blocks.slice(1)).toEqual([hex("0f2f 02 3253"), hex("0f2f 02 3353")]);
  });

  it("6.2.2: is not added to the table if it would take more than half of it", () => {
    const [encoder, decoder] = [new HeaderEncoder(), newDecoder()];
    decoder.decode(encoder.encode(["user-agent", "x".repeat(2048 - 32 - 10)]));
    expect(dynamicTable(decoder)).toHaveLength(1);
    decoder.decode(encoder.encode(["user-agent", "y".repeat(2048 - 32 - 9)]));
    expect(dynamicTable(decoder)).toHaveLength(1);
  });

  it.each(["authorization", "token", "cookie", "x-api-key"])(
    "7.1.3: is never indexed if it is sensitive (%s)",
    (name) => {
      const encoder = new HeaderEncoder();
      for (let n = 0; n < 3; n++) {
        const block = encoder.encode([name, "secret"]);
        expect((block[0] ?? 0) >> 4).toBe(1);
        const decoder = newDecoder();
        expect(decoder.decode(block)).toEqual([name, "secret"]);
        expect(dynamicTable(decoder)).toEqual([]);
      }
    },
  );

  it("5.2: is Huffman-coded only if that is shorter", () => {
    const encoder = new HeaderEncoder();
    expect(encoder.encode(["date", "000"])).toEqual(hex("0f12 82 0001"));
    expect(encoder.encode(["date", "0"])).toEqual(hex("0f12 01 30"));
    expect(encoder.encode(["date", "<>{}"])).toEqual(hex("0f12 04 3c3e7b7d"));
    expect(encoder.encode(["date", "000", "x", ""]).subarray(-2)).toEqual(hex("78 00"));
  });
});

describe("a repeated header list", () => {
  const fields = [":status", "200", "content-type", "application/grpc"];

  it("reuses a cached block until the table changes", () => {
    const encoder = new HeaderEncoder();
    const decoder = newDecoder();
    const blocks = Array.from({ length: 5 }, () => encoder.encode(fields));
    for (const block of blocks) expect(decoder.decode(block)).toEqual(fields);
    expect(blocks[4]).toBe(blocks[3]);
    decoder.decode(encoder.encode(["server", "x"]));
    const after = encoder.encode(fields);
    expect(after).toEqual(hex("88 bf"));
    expect(decoder.decode(after)).toEqual(fields);
    expect(blocks[4]).toEqual(hex("88 be"));
  });

  it("is not evicted from the cache by one-off lists", () => {
    const encoder = new HeaderEncoder();
    for (let n = 0; n < 4; n++) encoder.encode(fields);
    const cached = encoder.encode(fields);
    for (let n = 0; n < 100; n++) encoder.encode(["x-any", String(n)]);
    expect(encoder.encode(fields)).toBe(cached);
  });
});

describe("BlockWriter", () => {
  it.each([5, 6, 7])("5.1: writes integers with a prefix of %i bits", (bits) => {
    const writer = new BlockWriter();
    const mask = 2 ** bits - 1;
    for (const value of [0, 10, mask - 1, mask, mask + 127, mask + 128, 1337, 2 ** 28]) {
      writer.begin();
      writer.integer(0, mask, value);
      expect(writer.take("short")).toEqual(integer(0, bits, value));
    }
  });

  it("grows for a long string, and starts the next block empty", () => {
    const encoder = new HeaderEncoder();
    const value = "~".repeat(100_000);
    const decoder = newDecoder();
    expect(decoder.decode(encoder.encode(["x", value, "y", value]))).toEqual(["x", value, "y", value]);
    expect(decoder.decode(encoder.encode(["x", "1"]))).toEqual(["x", "1"]);
    expect(decoded(decoder, added("a", "1"))).toEqual(["a", "1"]);
  });
});
