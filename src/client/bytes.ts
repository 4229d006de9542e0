/**
 * Converts keys and values to bytes. Unsupported types are rejected, because string coercion would silently store text such as "[object
 * Promise]".
 */
import { types } from "node:util";

/** Binary data. A Buffer is also accepted, since it is a Uint8Array. */
export type Bytes = Uint8Array;

/** A key, given as bytes or as a string that is encoded as UTF-8. */
export type Key = string | Bytes;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Converts a key to bytes. A string is encoded as UTF-8, and an ArrayBuffer or a view of one is used as is. Throws a TypeError for any
 * other type.
 */
export function keyBytes(key: Key): Bytes {
  if (typeof key === "string") return textBytes("key", key);
  return key instanceof Uint8Array ? key : (foreignBytes(key) ?? throwInvalidType("key", key));
}

/** Like `keyBytes`, for a value. Also accepts a number, bigint or boolean, which is stored as text. */
export function valueBytes(value: unknown): Bytes {
  if (typeof value === "string") return textBytes("value", value);
  if (value instanceof Uint8Array) return value;
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") {
    return encoder.encode(String(value));
  }
  return foreignBytes(value) ?? throwInvalidType("value", value);
}

function textBytes(what: "key" | "value", text: string): Bytes {
  if (text.isWellFormed()) return encoder.encode(text);
  throw new TypeError(
    `the ${what} has half of a surrogate pair, which UTF-8 cannot represent: do not cut text inside a character`,
  );
}

/** Returns a key as text, in which invalid UTF-8 becomes U+FFFD. */
export function keyToString(key: Key): string {
  return typeof key === "string" ? key : decoder.decode(keyBytes(key));
}

/** Whether `given` is an ArrayBuffer, a SharedArrayBuffer or a view of one. */
export function isBytes(given: unknown): boolean {
  return given instanceof Uint8Array || ArrayBuffer.isView(given) || types.isAnyArrayBuffer(given);
}

/**
 * Converts other binary types, and Uint8Arrays from another JavaScript realm such as a `vm` context. Returns undefined for non-binary
 * input.
 */
function foreignBytes(given: unknown): Bytes | undefined {
  if (ArrayBuffer.isView(given)) return new Uint8Array(given.buffer, given.byteOffset, given.byteLength);
  return types.isAnyArrayBuffer(given) ? new Uint8Array(given) : undefined;
}

/** Throws a TypeError that names the input's type. The message omits the content, which may be a secret. */
function throwInvalidType(what: "key" | "value", given: unknown): never {
  throw new TypeError(`a ${what} must be a string or bytes, not ${describeType(given)}: ${adviceFor(what, given)}`);
}

export function sameBytes(one: Bytes, other: Bytes): boolean {
  return Buffer.compare(one, other) === 0;
}

/** Describes the type of a value for an error message. */
export function describeType(given: unknown): string {
  if (given === undefined || given === null) return String(given);
  if (typeof given !== "object") return `a ${typeof given}`;
  if (types.isPromise(given)) return "a Promise";
  return Array.isArray(given) ? "an array" : "an object";
}

function adviceFor(what: "key" | "value", given: unknown): string {
  if (types.isPromise(given)) return "await it first";
  const missing = given === undefined || given === null;
  if (what === "key") return missing || typeof given === "object" ? "pass a single key" : "convert it to a string";
  return missing ? 'use "" for an empty value' : "convert it to a string, or use a codec such as json()";
}
