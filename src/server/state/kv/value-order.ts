/** Compares the original values of stored pairs, in bounded memory. */
import { inflated, type StoredKeyValue, valueBytes } from "./key-value-codec.js";

/** Once the cache is full, only this many bytes of each further value are cached. They are enough for most comparisons. */
const headBytes = 256;

/** Returns a comparison for one sort, which caches up to `cachedBytesMax` of inflated values. */
export function valueComparator(
  cachedBytesMax: number = 32 * 2 ** 20,
): (a: StoredKeyValue, b: StoredKeyValue) => number {
  const cache = new Map<StoredKeyValue, Uint8Array>();
  let spareBytes = cachedBytesMax;
  const beginning = (kv: StoredKeyValue): Uint8Array => {
    const known = kv.compressed === undefined ? kv.value : cache.get(kv);
    if (known !== undefined) return known;
    const { value } = inflated(kv);
    spareBytes -= value.length;
    const part = spareBytes >= 0 ? value : Buffer.from(value.subarray(0, headBytes));
    cache.set(kv, part);
    return part;
  };
  return (a, b) => {
    const [x, y] = [beginning(a), beginning(b)];
    if (x.length === valueBytes(a) && y.length === valueBytes(b)) return Buffer.compare(x, y);
    const order = Buffer.compare(x.subarray(0, headBytes), y.subarray(0, headBytes));
    return order || Buffer.compare(inflated(a).value, inflated(b).value);
  };
}
