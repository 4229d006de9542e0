/** A sort by value gives the order of the original values, however few of them it caches. */
import { expect, it } from "vitest";
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { compress } from "../../../../src/server/state/kv/compression.js";
import { valueComparator } from "../../../../src/server/state/kv/value-order.js";
import { fc } from "../../../support/fast-check.js";

/** Values that differ first before, at or after the end of the part that is always cached. */
const item = fc.record({
  zeros: fc.constantFrom(0, 100, 255, 256, 257, 600),
  ending: fc.uint8Array({ maxLength: 2, max: 2 }),
  padding: fc.constantFrom(0, 300),
  isCompressed: fc.boolean(),
});

it("orders plain and compressed values by their bytes", () => {
  const property = fc.property(
    fc.array(item, { minLength: 10 }),
    fc.constantFrom(0, 1000, 1e6),
    (items, cachedBytes) => {
      const pairs = items.map(({ zeros, ending, padding, isCompressed }) => {
        const value = Buffer.concat([Buffer.alloc(zeros), ending, Buffer.alloc(padding)]);
        const compressed = isCompressed ? compress(value) : undefined;
        return { value, kv: { ...KeyValue.create(), ...(compressed === undefined ? { value } : { compressed }) } };
      });
      const compare = valueComparator(cachedBytes);
      for (const a of pairs) for (const b of pairs) expect(compare(a.kv, b.kv)).toBe(Buffer.compare(a.value, b.value));
    },
  );
  fc.assert(property);
});
