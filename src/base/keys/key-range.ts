/**
 * Validates range objects such as `{ prefix, from, to }` and converts them to intervals. A range selects the keys that satisfy all its
 * fields.
 */
import { types } from "node:util";
import { type Interval, intersectIntervals, keyText, prefixInterval, rangeToInterval } from "./keys.js";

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
