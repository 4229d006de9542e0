/** Converts between JSON text and values without changing them. An integer beyond ±(2^53 - 1) is a bigint. */
import { types } from "node:util";
import { nodeCrypto } from "../../base/lazy-builtins.js";

/** Matches each string and number of valid JSON. */
const scalars = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;
/** Matches JSON that may have a number that `JSON.parse` would round. */
export const longNumber: RegExp = /(?:^|[:,[])\s*-?(?:[\d.]{16}|[\d.]+e)/i;

/** Like `JSON.parse`. Throws a SyntaxError, or a RangeError for a number such as 1e999. */
export function parseJson(text: string): unknown {
  const parsed: unknown = JSON.parse(text);
  if (!longNumber.test(text)) return parsed;
  // Node 20 does not pass a number's text to the reviver, so large integers travel as strings with a unique prefix.
  const prefix = nodeCrypto().randomUUID();
  const quoted = text.replace(scalars, (token) => {
    if (/^-?\d+$/.test(token)) return Number.isSafeInteger(Number(token)) ? token : `"${prefix}${token}"`;
    if (token.startsWith('"') || Number.isFinite(Number(token))) return token;
    throw new RangeError("a number is too large for JavaScript");
  });
  if (quoted === text) return parsed;
  return JSON.parse(quoted, (_, value: unknown) =>
    typeof value === "string" && value.startsWith(prefix) ? BigInt(value.slice(prefix.length)) : value,
  );
}

/** Like `JSON.stringify`, but throws a TypeError for a part that it would drop or replace. A field that is undefined is omitted. */
export function stringifyJson(root: unknown): string {
  let prefix: string | undefined;
  const text: string | undefined = JSON.stringify(root, function (this: Record<string, unknown>, key, value: unknown) {
    const problem = describeLoss(this[key], value, Array.isArray(this));
    if (problem !== undefined) throw unsupported(problem, key);
    const isLarge = typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER;
    if (typeof value !== "bigint" && !isLarge && !Object.is(value, -0)) return value;
    prefix ??= nodeCrypto().randomUUID();
    // With an exponent, a large number is read back as a number.
    return prefix + (isLarge ? value.toExponential() : Object.is(value, -0) ? "-0" : value);
  });
  if (text === undefined) throw unsupported("undefined", "");
  return prefix === undefined ? text : text.replace(new RegExp(`"${prefix}([^"]+)"`, "g"), "$1");
}

/** `value` is the result of the original's `toJSON`, if it has one. */
function describeLoss(original: unknown, value: unknown, isItem: boolean): string | undefined {
  if (Buffer.isBuffer(original)) return "a Buffer";
  if (typeof value === "function" || typeof value === "symbol") return `a ${typeof value}`;
  if (typeof value === "number") return Number.isFinite(value) ? undefined : String(value);
  if (value === undefined) return isItem ? "undefined" : undefined;
  if (value === null) return types.isDate(original) ? "an invalid Date" : undefined;
  return typeof value === "object" && !isRecord(value) && !Array.isArray(value)
    ? `an instance of ${value.constructor?.name}`
    : undefined;
}

/** Whether an object keeps its content in fields. A Set does not, and neither does a class that has only private fields. */
export function isRecord(value: object): boolean {
  if (Object.prototype.toString.call(value) !== "[object Object]") return false;
  return (Object.getPrototypeOf(value)?.constructor?.name ?? "Object") === "Object" || Object.keys(value).length > 0;
}

function unsupported(what: string, key: string): TypeError {
  const advice = what.endsWith(" Promise") ? "await it first" : "convert it to an array, object, string or null";
  return new TypeError(`cannot encode ${what}${key === "" ? "" : ` in ${JSON.stringify(key)}`} as JSON: ${advice}`);
}
