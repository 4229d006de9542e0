/** Tests of the hashes: known values, and what they depend on. real-etcd.test.ts compares them with etcd's. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { combineCrc32c, crc32c } from "../../../../src/server/state/kv/crc32c.js";
import { StateFixture } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

describe("CRC-32C", () => {
  it.each([
    ["", 0],
    ["a", 0xc1d04330],
    ["123456789", 0xe3069283],
  ])("of %j is %i", (text, expected) => {
    expect(crc32c(Buffer.from(text))).toBe(expected);
  });

  it("is the same in one call and byte by byte, for any length", () => {
    const bytes = Uint8Array.from({ length: 300 }, (_, n) => n * 89 + (n >>> 3));
    for (let length = 0; length <= bytes.length; length++) {
      const one = (hash: number, at: number): number => crc32c(bytes.subarray(at, at + 1), hash);
      const expected = Array.from({ length }, (_, at) => at).reduce(one, 0);
      expect(crc32c(bytes.subarray(0, length))).toBe(expected);
    }
  });

  it.each([0, 1, 7, 255, 256, 4095, 65_537, 3_000_001, 2 ** 24 + 257])(
    "is combined from the CRCs of two parts, the second of %i bytes",
    (length) => {
      const first = crc32c(Buffer.from("first"));
      const second = Buffer.alloc(length, "second");
      expect(combineCrc32c(first, crc32c(second), length)).toBe(crc32c(second, first));
    },
  );

  it("can be computed incrementally", () => {
    expect(crc32c(Buffer.from("56789"), crc32c(Buffer.from("1234")))).toBe(0xe3069283);
  });
});

describe("HashKV", () => {
  it('of an empty store is the CRC of the bucket name "key"', () => {
    const hash = crc32c(Buffer.from("key"));
    expect(fixture.reader.hashKv(0)).toEqual({ hash, compactRevision: -1, hashRevision: 1, revision: 1 });
  });

  it("at revision 0 is the hash of the newest revision", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    expect(fixture.reader.hashKv(0)).toEqual(fixture.reader.hashKv(3));
    expect(fixture.reader.hashKv(2).hash).not.toBe(fixture.reader.hashKv(3).hash);
  });

  it("fails for future, compacted and negative revisions", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    fixture.compact(3);
    expect(() => fixture.reader.hashKv(4)).toThrow(status.FutureRev.message);
    expect(() => fixture.reader.hashKv(2)).toThrow(status.Compacted.message);
    expect(() => fixture.reader.hashKv(-1)).toThrow(status.Compacted.message);
  });

  it("does not depend on the progress of physical compaction or on restarts", () => {
    for (let n = 0; n < 12; n++) fixture.put(`k${n % 4}`, String(n));
    fixture.del("k1");
    fixture.put("k2", "after");
    fixture.compact(10);
    const before = [10, 12, 14, 15].map((revision) => fixture.reader.hashKv(revision).hash);
    fixture.state.compactStep(3);
    fixture.reopen();
    const between = [10, 12, 14, 15].map((revision) => fixture.reader.hashKv(revision).hash);
    fixture.sweep();
    const after = [10, 12, 14, 15].map((revision) => fixture.reader.hashKv(revision).hash);
    expect([between, after]).toEqual([before, before]);
  });

  it.each([127, 128, 129, 300])("is unchanged by compacting %i keys that were each written once", (count) => {
    // The keys are not written in order, and some values are too large for a packed row.
    for (let n = 0; n < count; n++) fixture.put(`k${(n * 7) % count}`, "v".repeat(n % 50 === 0 ? 20_000 : n));
    const { hash } = fixture.reader.hashKv(0);
    fixture.compact(count + 1);
    expect(fixture.reader.hashKv(0).hash).toBe(hash);
    fixture.put("deleted", "v");
    fixture.del("deleted");
    fixture.compact(count + 3);
    fixture.reopen();
    expect(fixture.reader.hashKv(0).hash).toBe(hash);
  });

  it("at revision 0 is unaffected by a compaction at revision 0, unlike in etcd", () => {
    fixture.put("a", "1");
    const before = fixture.reader.hashKv(0).hash;
    fixture.compact(0);
    fixture.sweep();
    expect(fixture.reader.hashKv(0)).toMatchObject({ hash: before, hashRevision: 2 });
  });
});

describe("the full state hash", () => {
  it("is the same for the same history, and covers data that HashKV ignores", () => {
    const other = new StateFixture();
    for (const one of [fixture, other]) one.put("a", "1");
    expect(fixture.reader.hashAll()).toBe(other.reader.hashAll());
    const seen = new Set([fixture.reader.hashAll()]);
    fixture.grant(7n);
    seen.add(fixture.reader.hashAll());
    fixture.ok({ $case: "alarm", value: { action: 1, memberID: 5n, alarm: 1 } });
    seen.add(fixture.reader.hashAll());
    fixture.ok({ $case: "clusterVersionSet", value: { version: "3.7.0" } });
    seen.add(fixture.reader.hashAll());
    fixture.compact(2);
    seen.add(fixture.reader.hashAll());
    other.close();
    expect(seen.size).toBe(5);
  });
});
