/**
 * Validates range objects such as `{ prefix, from, to }` and converts them to intervals. A range selects the keys that satisfy all its
 * fields.
 */
import { types } from "node:util";
import { type Interval, intersectIntervals, isEmpty, keyText, prefixInterval, rangeToInterval } from "./keys.js";

interface RangeFields {
  readonly all?: true;
  readonly prefix?: Key;
  readonly from?: Key | undefined;
  readonly to?: Key | undefined;
}

type Key = string | Uint8Array;

const fieldNames: ReadonlySet<string> = new Set(["all", "prefix", "from", "to"]);
const expectedFormsMessage = "a range must be a key, { prefix }, { from, to } or { all: true }";

/**
 * Returns the interval of keys that satisfy all fields of `range`. The interval may contain no keys. Throws a TypeError if the object is
 * not a range or has an unknown field. `toBytes` must convert a key to bytes, and throw for any other value.
 */
export function rangeObjectInterval(range: RangeFields, toBytes: (key: Key) => Uint8Array): Interval {
  checkFields(range);
  const text = (key: Key | undefined): string => keyText(toBytes(key as Key));
  // The first of `all`, `prefix` and `from` that is present must not be undefined. Otherwise `{ prefix: undefined, from }` would select far
  // more keys than intended.
  const defining = "all" in range ? "all" : "prefix" in range ? "prefix" : "from";
  const prefix = defining === "prefix" || range.prefix !== undefined ? text(range.prefix) : "";
  const start = defining === "from" || range.from !== undefined ? text(range.from) : "";
  return intersectIntervals(prefixInterval(prefix), {
    start,
    end: range.to === undefined ? undefined : text(range.to),
  });
}

/** Like `rangeObjectInterval`, but `range` may also be a single key. */
export function rangeInterval(range: Key | RangeFields, toBytes: (key: Key) => Uint8Array): Interval {
  if (typeof range === "string" || range instanceof Uint8Array)
    return rangeToInterval(toBytes(range), new Uint8Array());
  return rangeObjectInterval(range, toBytes);
}

function checkFields(range: object): void {
  if (types.isPromise(range)) throw new TypeError(`${expectedFormsMessage}, not a Promise`);
  // `{ all: false }` must not select everything.
  const isRange = "all" in range ? range.all === true : "prefix" in range || "from" in range;
  if (!isRange) throw new TypeError(`${expectedFormsMessage}, but the object has none of these fields`);
  for (const [name, value] of Object.entries(range)) {
    if (value === undefined || fieldNames.has(name)) continue;
    throw new TypeError(
      `unknown range field ${JSON.stringify(name)}: a range accepts only prefix, from, to and all. Pass options as a separate argument`,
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

/** Read options that select only some of the keys in a range. */
const narrowing = ["limit", "range", "modRevision", "createRevision"];

/**
 * Throws a TypeError if a delete has a read option such as `limit`, or a second key in place of its options. Ignoring the option would
 * delete more keys than the caller intended.
 */
export function refuseNarrowedDelete(call: string, range: unknown, options: unknown): void {
  if (typeof options === "string" || ArrayBuffer.isView(options)) {
    throw new TypeError(`${call} takes options after the range, not a second key: pass { from, to } as the range`);
  }
  if (typeof range !== "object" || ArrayBuffer.isView(range)) return;
  const name = narrowing.find((each) => Reflect.get(Object(options), each) !== undefined);
  if (name !== undefined) throw new TypeError(`${call} has no option "${name}": it deletes every key in the range`);
}

/**
 * Applies `refuseRangeOption` to every field of `options`. Do not use it for a function with a valid option such as `prefix` or `from`,
 * which would be rejected.
 */
export function refuseRangeOptions(call: string, range: unknown, options: object | undefined): void {
  for (const option of Object.entries(options ?? {})) refuseRangeOption(call, range, option);
}

/**
 * Whether a `prefix` option can safely be ignored: true if `range` is a single key, or lies entirely inside the prefix. A stray `prefix` is
 * common when an application passes its whole configuration as options.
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
