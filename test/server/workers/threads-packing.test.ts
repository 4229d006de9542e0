/** Data sent between threads arrives intact: entries packed into one buffer, and errors with their class. */

import { describe, expect, it } from "vitest";
import { InvariantError } from "../../../src/base/invariant.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { StorageFailure, StorageRefused } from "../../../src/server/sqlite/storage-errors.js";
import { packEntries, unpackEntries, unpackOwnEntries } from "../../../src/server/workers/packed-batches.js";
import { packError, unpackError } from "../../../src/server/workers/thread-link.js";
import { fc } from "../../support/fast-check.js";

const entry: fc.Arbitrary<Entry> = fc.record({
  index: fc.maxSafeNat(),
  term: fc.maxSafeNat(),
  kind: fc.constantFrom("noop" as const, "command" as const, "change" as const),
  data: fc.uint8Array({ maxLength: 300 }),
});

function roundTripError(error: unknown): Error {
  return unpackError(structuredClone(packError(error)));
}

describe("packed entries", () => {
  it("round-trip unchanged", () => {
    fc.assert(
      fc.property(fc.array(entry, { maxLength: 50 }), (entries) => {
        expect(unpackEntries(packEntries(entries))).toEqual(entries);
      }),
    );
  });

  it("copy only their own bytes out of a larger buffer", () => {
    const frame = new Uint8Array(100_000).fill(7);
    const data = frame.subarray(50_000, 50_010);
    const packed = packEntries([{ index: 1, term: 1, kind: "command", data }]);
    expect(packed.byteLength).toBeLessThan(100);
    expect(frame.byteLength).toBe(100_000);
    expect(unpackEntries(packed)[0]?.data).toEqual(new Uint8Array(10).fill(7));
  });

  it("can be transferred instead of copied", () => {
    const packed = packEntries([{ index: 1, term: 1, kind: "noop", data: new Uint8Array() }]);
    const arrived = structuredClone(packed, { transfer: [packed] });
    expect(packed.byteLength).toBe(0);
    expect(unpackEntries(arrived)).toHaveLength(1);
  });

  it("can be unpacked into separate buffers", () => {
    const entries = [1, 2].map((index): Entry => ({ index, term: 1, kind: "command", data: new Uint8Array([index]) }));
    const packed = packEntries(entries);
    const own = unpackOwnEntries(packed);
    new Uint8Array(packed).fill(0);
    expect(own).toEqual(entries);
    for (const { data } of own) expect(data.buffer.byteLength).toBe(1);
  });

  it("with trailing bytes in the buffer cause an invariant error", () => {
    const packed = packEntries([{ index: 1, term: 1, kind: "command", data: new Uint8Array(4) }]);
    const longer = new Uint8Array(packed.byteLength + 1);
    longer.set(new Uint8Array(packed));
    expect(() => unpackEntries(longer.buffer)).toThrow(InvariantError);
  });
});

describe("an error from another thread", () => {
  it("keeps the class, reason, exit code, message and stack of a StorageFailure", () => {
    const failure = new StorageFailure("lostTail", "the tail is gone");
    const arrived = roundTripError(failure);
    expect(arrived).toBeInstanceOf(StorageFailure);
    expect(arrived).toMatchObject({ reason: "lostTail", exitCode: 70, message: "the tail is gone" });
    expect(arrived.stack).toBe(failure.stack);
  });

  it("keeps the class, reason and message of a StorageRefused", () => {
    const arrived = roundTripError(new StorageRefused("inUse", "somebody else has it"));
    expect(arrived).toBeInstanceOf(StorageRefused);
    expect(arrived).toMatchObject({ reason: "inUse", message: "somebody else has it" });
  });

  it("keeps the details of an InvariantError without repeating them in the message", () => {
    const original = new InvariantError("counts differ", { here: 1, id: 2n ** 63n });
    const arrived = roundTripError(original);
    expect(arrived).toBeInstanceOf(InvariantError);
    expect(arrived.message).toBe(original.message);
    expect((arrived as InvariantError).details).toEqual({ here: 1, id: (2n ** 63n).toString() });
  });

  it("of any other kind keeps its message, even if it is not an Error", () => {
    expect(roundTripError(new TypeError("no such thing")).message).toBe("no such thing");
    expect(roundTripError("just a text").message).toBe("just a text");
  });
});
