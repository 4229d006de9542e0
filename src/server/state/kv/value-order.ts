/** Compares the original values of stored pairs, in bounded memory. */
import { inflated, type StoredKeyValue, valueBytes } from "./key-value-codec.js";

/** Of a value that does not fit in the memory of a sort, only this many bytes are kept. They decide most comparisons. */
const headBytes = 256;

/** Returns a comparison for one sort, which keeps up to `keptBytesMax` of inflated values. */
export function valueComparator(keptBytesMax: number = 32 * 2 ** 20): (a: StoredKeyValue, b: StoredKeyValue) => number {
  const kept = new Map<StoredKeyValue, Uint8Array>();
  let spareBytes = keptBytesMax;
  const beginning = (kv: StoredKeyValue): Uint8Array => {
    const known = kv.compressed === undefined ? kv.value : kept.get(kv);
    if (known !== undefined) return known;
    const { value } = inflated(kv);
    spareBytes -= value.length;
    const part = spareBytes >= 0 ? value : Buffer.from(value.subarray(0, headBytes));
    kept.set(kv, part);
    return part;
  };
  return (a, b) => {
    const [x, y] = [beginning(a), beginning(b)];
    if (x.length === valueBytes(a) && y.length === valueBytes(b)) return Buffer.compare(x, y);
    const order = Buffer.compare(x.subarray(0, headBytes), y.subarray(0, headBytes));
    return order || Buffer.compare(inflated(a).value, inflated(b).value);
  };
}
