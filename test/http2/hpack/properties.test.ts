/** HPACK property tests: every header list round-trips, and invalid input causes nothing worse than a CompressionError. */

import { describe, expect, it } from "vitest";
import { CompressionError, HeaderDecoder } from "../../../src/http2/hpack/decoder.js";
import { HeaderEncoder } from "../../../src/http2/hpack/encoder.js";
import { fc } from "../../support/fast-check.js";
import { added, decoded, dynamicTable, hex, indexed, integer, newDecoder, tableSize } from "./blocks.js";
import { DecodingError, ReferenceDecoder } from "./reference.js";

const seed = 7541;
const latin1 = fc.uint8Array({ maxLength: 60 }).map((bytes) => Buffer.from(bytes).toString("latin1"));
const text = fc.oneof(latin1, fc.constantFrom("", "a", "b", "x".repeat(1000), "\n".repeat(500)));

describe("the encoder's output", () => {
  const name = fc.oneof(
    text,
    fc.constantFrom(":path", ":status", "server", "vary", "te", "token", "grpc-message", "allow"),
  );
  const list = fc.array(fc.tuple(name, text), { maxLength: 10 }).map((fields) => fields.flat());
  const step = fc.record({
    sizes: fc.array(fc.oneof(fc.nat({ max: 300 }), fc.constantFrom(4096, 2 ** 32 - 1)), { maxLength: 3 }),
    /** Indexes of the lists to send, so that some arrays are sent repeatedly. */
    sent: fc.array(fc.nat({ max: 5 }), { maxLength: 12 }),
  });

  it("round-trips through the decoder and the reference decoder", () => {
    fc.assert(
      fc.property(fc.array(list, { minLength: 6, maxLength: 6 }), fc.array(step, { maxLength: 12 }), (lists, steps) => {
        const encoder = new HeaderEncoder();
        const decoder = newDecoder();
        const reference = new ReferenceDecoder(4096);
        for (const { sizes, sent } of steps) {
          for (const bytes of sizes) encoder.setTableBytesMax(bytes);
          for (const which of sent) {
            const block = encoder.encode(lists[which] ?? []);
            expect(decoder.decode(block)).toEqual(lists[which]);
            expect(reference.decode(block)).toEqual(lists[which]);
          }
        }
      }),
      { seed, numRuns: 60 },
    );
  });
});

describe("the decoder", () => {
  const offeredBytes = 500;
  const literal = fc
    .record({
      kind: fc.constantFrom(0x40, 0x40, 0x40, 0, 0x10),
      index: fc.nat({ max: 70 }),
      name: latin1,
      value: latin1,
    })
    .map(({ kind, index, name, value }) => {
      // A literal field with either a literal name or an indexed name.
      const whole = added(name, value);
      const rest = index === 0 ? whole.subarray(1) : added("", value).subarray(2);
      return Buffer.concat([integer(kind, kind === 0x40 ? 6 : 4, index), rest]);
    });
  const part = fc.oneof(
    { weight: 6, arbitrary: literal },
    { weight: 6, arbitrary: fc.integer({ min: 1, max: 66 }).map(indexed) },
    { weight: 1, arbitrary: fc.uint8Array({ maxLength: 6 }).map((bytes) => Buffer.from(bytes)) },
  );
  const sizes = fc.array(fc.nat({ max: offeredBytes + 5 }).map(tableSize), { maxLength: 2 });
  const block = fc
    .tuple(fc.oneof({ weight: 4, arbitrary: fc.constant([]) }, sizes), fc.array(part, { maxLength: 6 }))
    .map((parts) => Buffer.concat(parts.flat()));

  it("agrees with the reference decoder on sequences of valid and invalid blocks", () => {
    let taken = 0;
    const property = fc.property(fc.array(block, { maxLength: 20 }), (blocks) => {
      const decoder = newDecoder(offeredBytes);
      const reference = new ReferenceDecoder(offeredBytes);
      for (const bytes of blocks) {
        const expected = attempt(() => reference.decode(bytes), DecodingError);
        expect(attempt(() => decoder.decode(bytes), CompressionError)).toEqual(expected);
        if (expected === "refused") return;
        expect(dynamicTable(decoder)).toEqual(reference.table.map(([name, value]) => `${name}: ${value}`));
        taken += 1;
      }
    });
    fc.assert(property, { seed, numRuns: 1000 });
    expect(taken).toBeGreaterThan(1000);
  });

  it("either decodes arbitrary bytes or throws a CompressionError", () => {
    const property = fc.property(
      fc.array(fc.uint8Array({ maxLength: 300, size: "max" }), { maxLength: 5 }),
      (blocks) => {
        const decoder = newDecoder();
        for (const bytes of blocks) attempt(() => decoder.decode(Buffer.from(bytes)), CompressionError);
      },
    );
    fc.assert(property, { seed, numRuns: 2000 });
  });

  const manyBytes = 5 << 18;
  const repeated = (one: Buffer): Buffer => Buffer.alloc(Math.floor(manyBytes / one.length) * one.length, one);
  const value = Buffer.alloc(4000, "v").toString();
  it.each([
    // Decoded, this would be four gigabytes.
    [
      "refers to a long field repeatedly",
      Buffer.concat([added("a", value), Buffer.alloc(manyBytes, 0xbe)]),
      "too large",
    ],
    ["adds empty fields", repeated(hex("40 00 00")), "too large"],
    ["adds fields that evict the whole table", repeated(added("a", value)), "too large"],
    ["resizes the table repeatedly", repeated(hex("20 3fe11f")), []],
    [
      "has one long string",
      Buffer.concat([hex("00 00"), integer(0x80, 7, manyBytes), Buffer.alloc(manyBytes)]),
      "too large",
    ],
  ])("handles a block that %s quickly and with bounded memory", (_what, long, result) => {
    const decoder = new HeaderDecoder({ bytesMax: 8192 });
    expect(decoder.decode(long)).toEqual(result);
    const bytes = dynamicTable(decoder).reduce((sum, field) => sum + field.length - ": ".length + 32, 0);
    expect(bytes).toBeLessThanOrEqual(4096);
    expect(decoded(decoder, hex("82"))).toEqual([":method", "GET"]);
  });

  it("reports an oversized list every time it is repeated", () => {
    const decoder = new HeaderDecoder({ bytesMax: 50 });
    for (let n = 0; n < 3; n++) expect(decoder.decode(hex("82 82"))).toBe("too large");
  });
});

function attempt(decode: () => readonly string[] | "too large", refusal: typeof DecodingError): unknown {
  try {
    return decode();
  } catch (error) {
    if (error instanceof refusal) return "refused";
    throw error;
  }
}
