/** The handwritten key-value encoding must match that of the generated protobuf code. */

import { describe, expect, it } from "vitest";
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import {
  comparePairKey,
  comparePairKeys,
  decodePair,
  encodePair,
  keyFieldBytes,
  toKeyValue,
  tombstonePair,
} from "../../../../src/server/state/kv/key-value-codec.js";
import { fc } from "../../../support/fast-check.js";

const revision = fc.oneof(fc.nat({ max: 300 }), fc.maxSafeNat());
const pair = fc.record({
  key: fc.uint8Array({ minLength: 1, maxLength: 300 }),
  createRevision: revision,
  modRevision: revision,
  version: revision,
  value: fc.uint8Array({ maxLength: 300 }),
  lease: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
});

describe("an encoded pair", () => {
  it("equals the output of the generated code", () => {
    fc.assert(
      fc.property(pair, (one) => {
        expect([...encodePair(one)]).toEqual([...KeyValue.encode(toKeyValue(one)).finish()]);
      }),
      { numRuns: 1000 },
    );
  });

  it("decodes as in the generated code, whether complete or truncated", () => {
    fc.assert(
      fc.property(pair, fc.nat({ max: 40 }), (one, cut) => {
        const bytes = Uint8Array.from(encodePair(one));
        const outcome = (read: (bytes: Uint8Array) => KeyValue): unknown => {
          try {
            const { key, value, ...numbers } = read(bytes.subarray(0, bytes.length - cut));
            return { key: [...key], value: [...value], ...numbers };
          } catch (error) {
            return String(error);
          }
        };
        expect(outcome(decodePair)).toEqual(outcome((whole) => KeyValue.decode(whole)));
      }),
      { numRuns: 1000 },
    );
  });

  it("may be larger than any pair encoded before", () => {
    const one = { ...tombstonePair(Buffer.from("k"), 7), value: Buffer.alloc(2 ** 21, "v"), lease: -1n };
    expect(Buffer.compare(encodePair(one), KeyValue.encode(toKeyValue(one)).finish())).toBe(0);
  });

  it("compares by its key alone, in byte order", () => {
    const key = fc.tuple(fc.constantFrom(1, 127), fc.array(fc.constantFrom(0, 0x7f, 0xff), { maxLength: 3 }));
    fc.assert(
      fc.property(pair, key, key, (one, ...parts) => {
        const [a, b] = parts.map(([length, end]) => Buffer.concat([Buffer.alloc(length, "k"), Buffer.from(end)])) as [
          Buffer,
          Buffer,
        ];
        const [first, second] = [Buffer.from(encodePair({ ...one, key: a })), encodePair(tombstonePair(b, 7))];
        const order = Buffer.compare(a, b);
        expect([comparePairKeys(first, second), comparePairKey(first, b)].map(Math.sign)).toEqual([order, order]);
      }),
      { numRuns: 1000 },
    );
  });

  it("starts with its key field", () => {
    for (const length of [1, 127, 128, 20_000]) {
      const encoded = encodePair({ ...tombstonePair(Buffer.alloc(length, "k"), 7), value: Buffer.from("v") });
      const key = KeyValue.encode(KeyValue.fromPartial({ key: Buffer.alloc(length, "k") })).finish();
      expect(keyFieldBytes(encoded)).toBe(key.length);
    }
  });
});
