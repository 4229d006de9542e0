/**
 * Validates range objects such as `{ prefix, from, to }` and converts them to intervals. A range selects the keys that satisfy all its
 * fields.
 */
import { types } from "node:util";
import { type Interval, intersectIntervals, isEmpty, keyText, prefixInterval } from "./keys.js";

interface RangeFields<Key> {
  readonly all?: true;
  readonly prefix?: Key;
  readonly from?: Key | undefined;
  readonly to?: Key | undefined;
}

const fieldNames: ReadonlySet<string> = new Set(["all", "prefix", "from", "to"]);
const expectedFormsMessage = "a range must be a key, { prefix }, { from, to } or { all: true }";

/**
 * Returns the intersection of a range's fields, which may be empty. Throws a TypeError if the object is not a range or has an unknown
 * field. `toBytes` converts a key, and throws for anything else.
 */
export function rangeObjectInterval<Key>(range: RangeFields<Key>, toBytes: (key: Key) => Uint8Array): Interval {
  checkFields(range);
  const text = (key: Key | undefined): string => keyText(toBytes(key as Key));
  // The field that defines the range must have a value. Otherwise `{ prefix: undefined, from }` would select far more than the intended
  // prefix.
  const defining = "all" in range ? "all" : "prefix" in range ? "prefix" : "from";
  const prefix = defining === "prefix" || range.prefix !== undefined ? text(range.prefix) : "";
  const start = defining === "from" || range.from !== undefined ? text(range.from) : "";
  return intersectIntervals(prefixInterval(prefix), {
    start,
    end: range.to === undefined ? undefined : text(range.to),
  });
}

function checkFields(range: object): void {
  if (types.isPromise(range)) throw new TypeError(`${expectedFormsMessage}, not a Promise`);
  // `{ all: false }` must not select everything.
  const isRange = "all" in range ? range.all === true : "prefix" in range || "from" in range;
  if (!isRange) throw new TypeError(`${expectedFormsMessage}, but the object has none of these fields`);
  for (const [name, value] of Object.entries(range)) {
    if (value === undefined || fieldNames.has(name)) continue;
    throw new TypeError(
      `a range has no field ${JSON.stringify(name)}: its fields are prefix, from, to and all, and options are a separate argument`,
    );
  }
}

/** Options that other client libraries use to turn a key into a range. */
const rangeFlags: ReadonlySet<string> = new Set([
  "prefix",
  "withPrefix",
  "isPrefix",
  "recursive",
  "recurse",
  "fromKey",
  "all",
]);
const rangeBounds: ReadonlySet<string> = new Set(["from", "to", "end", "rangeEnd", "range_end"]);

/**
 * Throws a TypeError if an option that `call` does not support was meant to select keys, as in `list("a/", { prefix: true })`. Ignoring the
 * option would read or delete the wrong keys.
 */
export function refuseRangeOption(call: string, range: unknown, [name, value]: readonly [string, unknown]): void {
  const isKey = typeof value === "string" || ArrayBuffer.isView(value);
  const isBound = isKey && (rangeBounds.has(name) || (name === "prefix" && !isRedundantPrefix(range, value)));
  if (value === true ? !rangeFlags.has(name) : !isBound) return;
  throw new TypeError(
    `${call} has no option ${JSON.stringify(name)}: to select several keys, pass a range such as { prefix: "a/" } or { from, to } in place of the key`,
  );
}

/** Options that narrow a read. */
const narrowing = ["limit", "range", "modRevision", "createRevision"];

/** Throws a TypeError if a delete has an option, such as `limit`, that was meant to protect some keys in the range from deletion. */
export function refuseNarrowedDelete(call: string, range: unknown, options: unknown): void {
  if (typeof options === "string" || ArrayBuffer.isView(options)) {
    throw new TypeError(`${call} takes options after the range, not a second key: pass { from, to } as the range`);
  }
  if (typeof range !== "object" || ArrayBuffer.isView(range)) return;
  const name = narrowing.find((each) => Reflect.get(Object(options), each) !== undefined);
  if (name !== undefined) throw new TypeError(`${call} has no option "${name}": it deletes every key in the range`);
}

/** Applies `refuseRangeOption` to every field of `options`. Use only for functions that have no valid option named like a range field. */
export function refuseRangeOptions(call: string, range: unknown, options: object | undefined): void {
  for (const option of Object.entries(options ?? {})) refuseRangeOption(call, range, option);
}

/**
 * Whether a `prefix` option can safely be ignored. That is the case for a single key, and for a range that lies entirely inside the prefix.
 * Such an option appears when an application passes its whole configuration as options.
 */
function isRedundantPrefix(range: unknown, prefix: unknown): boolean {
  if (typeof range !== "object" || range === null || ArrayBuffer.isView(range)) return true;
  const [selected, allowed] = [rangeObjectInterval(range, keyToBytes), prefixInterval(keyText(keyToBytes(prefix)))];
  const inside = intersectIntervals(selected, allowed);
  return isEmpty(selected) || (inside.start === selected.start && inside.end === selected.end);
}

function keyToBytes(key: unknown): Uint8Array {
  if (typeof key === "string") return Buffer.from(key);
  if (ArrayBuffer.isView(key)) return new Uint8Array(key.buffer, key.byteOffset, key.byteLength);
  throw new TypeError("the prefix and bounds of a range must be strings or bytes");
}
