/** The format of compressed values: alone, in a stored pair, and in a command. */
import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { Command } from "../../../../proto/gen/internal/command.js";
import { StorageFailure } from "../../../../src/server/sqlite/storage-errors.js";
import { decodeCommand, encodeCommand, listPuts } from "../../../../src/server/state/command-codec.js";
import {
  compress,
  compressedBytesMin,
  inflate,
  mayCompress,
  originalBytes,
  originalCrc32c,
} from "../../../../src/server/state/kv/compression.js";
import { crc32c } from "../../../../src/server/state/kv/crc32c.js";
import { dictionary } from "../../../../src/server/state/kv/dictionary.js";
import {
  compressedPair,
  decodeKey,
  isCompressed,
  plainPair,
  plainPairBytes,
  plainPairCrc32c,
} from "../../../../src/server/state/kv/key-value-codec.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { compressedValues, compressible } from "../../../support/compressible.js";
import { fc } from "../../../support/fast-check.js";
import { bytes, op, put, text, txn } from "../state-fixture.js";

function noise(length: number): Buffer {
  return createHash("shake256", { outputLength: length }).update("noise").digest();
}

function compressed(value: Uint8Array): Buffer {
  return Buffer.from(compress(value) ?? expect.fail("the value stayed plain"));
}

function expectSameBytes(actual: Uint8Array, expected: Uint8Array): void {
  expect(Buffer.compare(actual, expected)).toBe(0);
}

describe("a value", () => {
  it("inflates to its original bytes", () => {
    const pattern = fc.uint8Array({ minLength: 1, maxLength: 60 });
    const length = fc.integer({ min: compressedBytesMin, max: 70_000 });
    fc.assert(
      fc.property(pattern, length, (fill, size) => {
        const value = Buffer.alloc(size, fill);
        expect(originalBytes(compressed(value))).toBe(size);
        expectSameBytes(inflate(compressed(value)), value);
      }),
    );
  });

  it("gives the CRC of its original without being inflated", () => {
    const value = bytes(compressible("crc"));
    const stored = compressed(value);
    expect(originalCrc32c(stored.fill(0xff, 5, stored.length - 4), 77)).toBe(crc32c(value, 77));
  });

  it("stays plain if it is small", () => {
    expect(compress(Buffer.alloc(compressedBytesMin - 1))).toBeUndefined();
    expect(compress(Buffer.alloc(compressedBytesMin))).toBeDefined();
  });

  it.each([compressedBytesMin, 4096, 1_000_000])("of %i random bytes is not even deflated", (length) => {
    expect(mayCompress(noise(length))).toBe(false);
    expect(compress(noise(length))).toBeUndefined();
  });

  it("stays plain if it passes the sample but deflates poorly", () => {
    const value = noise(4096).map((byte) => byte % 136);
    expect(mayCompress(value)).toBe(true);
    expect(compress(value)).toBeUndefined();
  });
});

const withLength = (length: number) => (damaged: Buffer) => (damaged.writeUInt32LE(length, 1), damaged);

describe("a damaged value is reported as corrupt:", () => {
  const value = bytes(compressible("damaged"));

  it.each<[string, (intact: Buffer) => Buffer]>([
    ["a length that is too small", withLength(value.length - 1)],
    ["a length that is too large", withLength(value.length + 1)],
    ["a length of 0", withLength(0)],
    ["an unknown dictionary", (intact) => intact.fill(2, 0, 1)],
    ["a truncated stream", (intact) => intact.subarray(0, -3)],
    ["an invalid stream", (intact) => intact.fill(0xff, 5)],
    ["only a header", (intact) => intact.subarray(0, 5)],
    ["no bytes", () => Buffer.alloc(0)],
  ])("%s", (_, damage) => {
    const attempt = () => inflate(damage(compressed(value)));
    expect(attempt).toThrow(StorageFailure);
    expect(attempt).toThrow(expect.objectContaining({ reason: "corrupt" }));
  });
});

// Stored values depend on these bytes. If a test here fails, undo the change instead of updating the test.
describe("dictionary 1", () => {
  it("never changes", () => {
    expect(createHash("sha256").update(dictionary).digest("hex")).toBe(
      "2ff23ae7a08e69975b82df9bfa9ef24485d6976ce8113ebf54afca323b1783af",
    );
  });

  it.each([
    ["without", "AYAEAABDW/+FvPQrID8Fbc0XvKxQslJCMhe28BF1tRpoBWVt7aj5qbmj4QMdihxNP6P5Cz4RCykfAA=="],
    ["with", "gYAEAABDW/+FvPQLWFUo6aCsp4KXFUpWSkjmKmFdrQZaQVlbO2r+qPmj5o+aj8t8AJ87TFY="],
  ])("inflates and hashes a value that an earlier build stored %s its CRC", (_, stored) => {
    const original = '{"apiVersion":"v1","kind":"Pod","metadata":{"namespace":"kube-system","creationTimestamp":null}}';
    expect(text(inflate(Buffer.from(stored, "base64")))).toBe(original.repeat(12));
    expect(originalCrc32c(Buffer.from(stored, "base64"), 77)).toBe(crc32c(bytes(original.repeat(12)), 77));
  });
});

describe("a stored pair", () => {
  it("has the same plain bytes after compression, and their length is known without inflating", () => {
    // The length prefixes grow at 128, 16 384 and 2 097 152 bytes.
    const valueLength = fc.constantFrom(compressedBytesMin, 16_383, 16_384, 100_000, 2_097_151, 2_097_152);
    const number = fc.bigInt({ min: 1n, max: 2n ** 40n });
    const fields = fc.record({
      key: fc.uint8Array({ minLength: 1, maxLength: 200, size: "max" }),
      value: valueLength.map((length) => Buffer.alloc(length, "value")),
      createRevision: number,
      modRevision: number,
      version: number,
      lease: fc.oneof(fc.constant(0n), fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })),
    });
    const property = fc.property(fields, (kv) => {
      const plain = KeyValue.encode(kv).finish();
      const stored = compressedPair(plain);
      expect([isCompressed(plain), isCompressed(stored)]).toEqual([false, true]);
      expect([plainPairBytes(plain), plainPairBytes(stored)]).toEqual([plain.length, plain.length]);
      expectSameBytes(plainPair(stored), plain);
      expect(plainPairCrc32c(stored, 77)).toBe(crc32c(plain, 77));
      expectSameBytes(decodeKey(stored), kv.key);
      expectSameBytes(compressedPair(stored), stored);
    });
    fc.assert(property, { numRuns: 40 });
  });
});

describe("a command", () => {
  const request = { origin: 1n, boot: 2, sequence: 3 };
  const caller = { kind: "user", name: "alice", authRevision: 7 } as const;
  const inner = op.txn({
    success: [op.put("c", "small"), op.txn({ failure: [op.put("d", compressible("d"))] })],
    failure: [op.del("x"), op.put("e", compressible("e"), { prevKv: true, lease: 5n })],
  });
  const nested: CommandBody = {
    $case: "txn",
    value: txn({
      success: [op.put("a", compressible("a")), op.range("a"), op.put("b", ""), inner],
      failure: [op.put("f", "", { ignoreValue: true }), op.put("g", compressible("g"))],
    }),
  };
  const single: CommandBody = { $case: "put", value: put("a", compressible("a")) };

  it("gives each put of nested transactions its own value", () => {
    const { body } = decodeCommand(encodeCommand(request, nested, caller, compressedValues(nested)));
    const found = listPuts(body).map((one) => [
      text(one.key),
      text(one.value),
      one.compressed && text(inflate(one.compressed)),
    ]);
    expect(found).toEqual([
      ["a", "", compressible("a")],
      ["b", "", undefined],
      ["c", "small", undefined],
      ["d", "", compressible("d")],
      ["e", "", compressible("e")],
      ["f", "", undefined],
      ["g", "", compressible("g")],
    ]);
  });

  it.each([single, nested])("is shorter than the plain $$case", (body) => {
    const plain = encodeCommand(request, body, caller);
    const data = encodeCommand(request, body, caller, compressedValues(body));
    expect(data.length).toBeLessThan(plain.length / 2);
    // Encoding must not have changed the caller's request.
    expectSameBytes(encodeCommand(request, body, caller), plain);
  });

  it("is refused if its values do not match its puts", () => {
    const command = Command.decode(encodeCommand(request, nested, caller, compressedValues(nested)));
    const values = command.compressed?.values.slice(1) ?? [];
    const data = Command.encode({ ...command, compressed: { values } }).finish();
    expect(() => decodeCommand(data)).toThrow("one compressed value for each put");
  });
});
