/** Converts the byte arrays in a message to strings, so that assertions do not depend on the array class. */
import { byteText } from "../../src/base/go/go-formats.js";

/** Returns a deep copy of `value` with every byte array replaced by its `byteText`. */
export function readable(value: unknown): unknown {
  if (value instanceof Uint8Array) return byteText(value);
  if (Array.isArray(value)) return value.map(readable);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, readable(member)]));
}
