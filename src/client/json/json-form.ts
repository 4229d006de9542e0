/**
 * JSON serialization and console formatting of results. JSON has no bigints or bytes, so results that contain them get a `toJSON` method.
 * Objects that have a key also get an inspect method that prints them on one line. Both methods are non-enumerable, so results can be
 * compared, spread and cloned like plain objects.
 */
import util, { type InspectOptions } from "node:util";
import { isError } from "../../base/error-values.js";
import { globalSingleton } from "../../base/global-singleton.js";

/** The `toJSON` functions of all copies of this package. */
const ownToJson = globalSingleton("toJSON", () => new WeakSet<object>()).add(toJSON);

// These descriptors are shared by all results, since a list may hold thousands of entries.
const asJson: PropertyDescriptor = { value: toJSON, writable: true, configurable: true };
const asLine: PropertyDescriptor = { value: inspectOneLine, writable: true, configurable: true };

/**
 * Adds a `toJSON` method to an object or array, and returns the same object. `JSON.stringify` then writes bigints as decimal strings and
 * bytes as base64, as it does for the client's results. If the object has `keyBytes`, `console.log` prints it on one line. A copy made with
 * spread syntax does not inherit these methods.
 */
export function withJson<T extends object>(result: T): T {
  if ("keyBytes" in result) Object.defineProperty(result, Symbol.for("nodejs.util.inspect.custom"), asLine);
  return Object.defineProperty(result, "toJSON", asJson);
}

/**
 * A `JSON.stringify` replacer that writes bigints as decimal strings and bytes as base64, like protobuf JSON. The client's results can be
 * serialized without this replacer. Use the replacer to include fields that their JSON normally omits, such as `keyBytes`.
 */
export const jsonReplacer: (this: unknown, key: string, value: unknown) => unknown = replace;

function replace(this: unknown, key: string, value: unknown): unknown {
  // `JSON.stringify` has already called `toJSON` to produce `value`, so get the original from the parent object.
  const original = typeof this === "object" && this !== null ? withoutToJson(Reflect.get(this, key)) : undefined;
  if (original !== undefined) return original;
  if (typeof value === "bigint") return value.toString();
  return value instanceof Uint8Array ? Buffer.from(value).toString("base64") : value;
}

/** Returns a copy of a `withJson` object without its `toJSON`, or undefined for any other value. */
function withoutToJson(value: unknown): object | undefined {
  if (typeof value !== "object" || value === null || !("toJSON" in value)) return undefined;
  if (!ownToJson.has(value.toJSON as object)) return undefined;
  return Array.isArray(value) ? value.slice() : { ...value };
}

/** Returns the object's fields converted to JSON-compatible values. */
export function jsonFields(object: object): Record<string, unknown> {
  return Object.fromEntries(shownFields(object).map((name) => [name, toJsonValue(read(object, name))]));
}

function toJSON(this: object): unknown {
  if (Array.isArray(this)) return this.map((item: unknown) => toJsonValue(item));
  // Serialize only the values of a map, since each entry contains its own key.
  return this instanceof Map ? [...this.values()] : jsonFields(this);
}

function inspectOneLine(
  this: object,
  depth: number,
  options: InspectOptions & { stylize(text: string, style: string): string },
) {
  if (depth < 0) return options.stylize("[Object]", "special");
  const fields = shownFields(this).map((name) => [name, Object.getOwnPropertyDescriptor(this, name)]);
  const shown: object = Object.defineProperties({}, Object.fromEntries(fields));
  return util.inspect(shown, { ...options, depth, compact: true, breakLength: Number.POSITIVE_INFINITY });
}

/** Returns the names of the fields to output. Omits `keyBytes` if `key` represents the same bytes exactly. */
function shownFields(object: object): string[] {
  const names = Object.keys(object);
  return hasExactText(object) ? names.filter((name) => name !== "keyBytes") : names;
}

function hasExactText(object: object): boolean {
  if (!("keyBytes" in object && "key" in object)) return false;
  const { key, keyBytes } = object;
  if (typeof key !== "string" || !(keyBytes instanceof Uint8Array)) return false;
  // U+FFFD usually marks invalid UTF-8, but a key can also really contain that character. Compare the bytes in that case.
  return !key.includes("\uFFFD") || Buffer.from(key).equals(keyBytes);
}

/** Reads a property. If the getter throws because the value cannot be decoded, returns the error instead. */
function read(object: object, name: string): unknown {
  try {
    return Reflect.get(object, name);
  } catch (error) {
    return error;
  }
}

function toJsonValue(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return Buffer.from(value).toString("base64");
  // `JSON.stringify` will call the value's own `toJSON`.
  if ("toJSON" in value) return value;
  if (isError(value)) return { name: value.name, message: value.message };
  if (Array.isArray(value)) return value.map((item: unknown) => toJsonValue(item));
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null ? jsonFields(value) : value;
}
