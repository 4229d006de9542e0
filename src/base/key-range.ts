/** The meaning of a range object such as `{ prefix, from, to }`: the keys that satisfy all of its fields. */
import { types } from "node:util";
import { common, type Interval, intervalBelow, isEmpty, keyText } from "./keys.js";

interface RangeFields<Key> {
  readonly all?: true;
  readonly prefix?: Key;
  readonly from?: Key | undefined;
  readonly to?: Key | undefined;
}

const fieldNames: ReadonlySet<string> = new Set(["all", "prefix", "from", "to"]);
const forms = "a range is a key, { prefix }, { from, to } or { all: true }";

/**
 * The intersection of a range's fields, which may be empty. Throws a TypeError for an object that is not a range or has an unknown
 * field. `toBytes` converts a key, and throws for anything else.
 */
export function rangeObjectInterval<Key>(range: RangeFields<Key>, toBytes: (key: Key) => Uint8Array): Interval {
  checkFields(range);
  const text = (key: Key | undefined): string => keyText(toBytes(key as Key));
  // The field that defines the range must have a value: `{ prefix: undefined, from }` would otherwise reach far beyond the prefix.
  const defining = "all" in range ? "all" : "prefix" in range ? "prefix" : "from";
  const prefix = defining === "prefix" || range.prefix !== undefined ? text(range.prefix) : "";
  const start = defining === "from" || range.from !== undefined ? text(range.from) : "";
  return common(intervalBelow(prefix), { start, end: range.to === undefined ? undefined : text(range.to) });
}

function checkFields(range: object): void {
  if (types.isPromise(range)) throw new TypeError(`${forms}, and not a Promise`);
  // `{ all: false }` must not select everything.
  const isRange = "all" in range ? range.all === true : "prefix" in range || "from" in range;
  if (!isRange) throw new TypeError(`${forms}, and not an object without any of them`);
  for (const [name, value] of Object.entries(range)) {
    if (value === undefined || fieldNames.has(name)) continue;
    throw new TypeError(
      `a range has no field ${JSON.stringify(name)}: its fields are prefix, from, to and all, and options are a separate argument`,
    );
  }
}

/** Options with which other clients turn a key into a range. */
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
 * Throws a TypeError if an option that `call` does not have was meant to select keys, as in `list("a/", { prefix: true })`. Ignoring
 * it would read or delete other keys than the caller intended.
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

/** Throws a TypeError if the options of a delete were meant to spare some keys of its range. */
export function refuseNarrowedDelete(call: string, range: unknown, options: unknown): void {
  if (typeof options === "string" || ArrayBuffer.isView(options)) {
    throw new TypeError(`${call} takes options after the range, not a second key: pass { from, to } as the range`);
  }
  if (typeof range !== "object" || ArrayBuffer.isView(range)) return;
  const name = narrowing.find((each) => Reflect.get(Object(options), each) !== undefined);
  if (name !== undefined) throw new TypeError(`${call} has no option "${name}": it deletes every key in the range`);
}

/** The same for every field of an object that has no range fields of its own. */
export function refuseRangeOptions(call: string, range: unknown, options: object | undefined): void {
  for (const option of Object.entries(options ?? {})) refuseRangeOption(call, range, option);
}

/**
 * Programs may pass a whole configuration as options, including the prefix from which they built the key or the range. That is
 * harmless for a single key, and for a range that lies entirely inside the prefix.
 */
function isRedundantPrefix(range: unknown, prefix: unknown): boolean {
  if (typeof range !== "object" || range === null || ArrayBuffer.isView(range)) return true;
  const [selected, allowed] = [rangeObjectInterval(range, bytesOf), intervalBelow(keyText(bytesOf(prefix)))];
  const inside = common(selected, allowed);
  return isEmpty(selected) || (inside.start === selected.start && inside.end === selected.end);
}

function bytesOf(key: unknown): Uint8Array {
  if (typeof key === "string") return Buffer.from(key);
  if (ArrayBuffer.isView(key)) return new Uint8Array(key.buffer, key.byteOffset, key.byteLength);
  throw new TypeError("the prefix and the bounds of a range are text or bytes");
}
