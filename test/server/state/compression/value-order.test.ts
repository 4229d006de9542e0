/** A sort by value gives the order of the original values, however few of them it retains. */
import { expect, it, vi } from "vitest";
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { compress } from "../../../../src/server/state/kv/compression.js";
import { sortByValue } from "../../../../src/server/state/kv/value-order.js";
import { fc } from "../../../support/fast-check.js";

/** Values that differ first before, at or after the end of the part that is always retained. */
const item = fc.record({
  zeros: fc.constantFrom(0, 100, 255, 256, 257, 600, 4096, 9000),
  ending: fc.uint8Array({ maxLength: 2, max: 2 }),
  padding: fc.constantFrom(0, 300),
  isCompressed: fc.boolean(),
});

function stored(value: Buffer, isCompressed = true) {
  const compressed = isCompressed ? compress(value) : undefined;
  return { value, kv: { ...KeyValue.create(), ...(compressed === undefined ? { value } : { compressed }) } };
}

it("orders plain and compressed values by their bytes, and keeps the order of equal ones", () => {
  const property = fc.property(
    fc.array(item, { maxLength: 40, size: "max" }),
    fc.constantFrom(0, 20_000, 1e6),
    fc.constantFrom(1, -1),
    (items, retainedBytesMax, sign) => {
      const pairs = items.map(({ zeros, ending, padding, isCompressed }) =>
        stored(Buffer.concat([Buffer.alloc(zeros), ending, Buffer.alloc(padding)]), isCompressed),
      );
      const kvs: KeyValue[] = pairs.map(({ kv }) => kv);
      const expected = pairs
        .toSorted((a, b) => sign * Buffer.compare(a.value, b.value))
        .map(({ kv }) => kvs.indexOf(kv));
      expect(sortByValue(kvs, { sign, retainedBytesMax }).map((kv) => kvs.indexOf(kv))).toEqual(expected);
    },
  );
  fc.assert(property);
});

it.each([
  ["equal values", 1, () => ""],
  ["values that differ after a long header", 1, (n: number) => `${"h".repeat(5000)}${(n * 37) % 100}`],
  ["values that differ at the end", 1, (n: number) => `${(n * 37) % 100}`.padStart(20_000)],
  ["two kinds of values with long headers", 1.5, (n: number) => `${"ab"[n % 2]?.repeat(5000)}${(n * 37) % 100}`],
])("visits %s that exceed its memory %d times", (_name, visits, text) => {
  const kvs = Array.from({ length: 100 }, (_, n) => stored(Buffer.from(text(n).padEnd(20_000))).kv);
  const onProgress = vi.fn();
  sortByValue(kvs, { sign: 1, retainedBytesMax: 0, onProgress });
  expect(onProgress).toHaveBeenCalledTimes(visits * kvs.length);
});
