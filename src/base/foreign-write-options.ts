/**
 * Recognizes the arguments that other key-value client libraries use to set an expiry or a condition on a write. The SDK rejects these
 * arguments. Ignoring them would leave a key in the store forever, or overwrite a key by mistake.
 */

/**
 * Hints on what to use instead of an unknown expiry or condition option. `expiry` is absent for operations that can safely ignore an
 * expiry, such as a delete.
 */
export interface WriteAdvice {
  readonly expiry?: string;
  readonly condition: string;
}

type Options = Readonly<Record<string, unknown>>;

// Option names are lowercased and stripped of separators before matching. The patterns are anchored at the start, so that an unrelated
// setting such as `cacheTtl` does not match.
const expiryName =
  /^(?:ttl|expir|timetolive|lifetime|lifespan|maxage|keepttl|ephemeral$|seconds$|duration$|until$|valid(?:for|until)$|delete(?:after|at)|[ep]x(?:at)?$|(?:with)?lease(?:id|ttl.*)?$)/;
const conditionName =
  /^(?:[nx]x|setnx|cas|if(?:eq|ne|absent|(?:not)?exists?)?|when|unless|onlyif.*|guards?|compares?|(?:pre)?conditions?|conditionexpression|createonly|exclusive|must(?:not)?exist|(?:fail|error)if.*|nooverwrite|etag|expect(?:ed)?|versionstamp|(?:expect(?:ed)?|prev(?:ious)?|old)(?:value|version|index|rev|(?:mod)?revision))$/;
/** Matches `ifVersion`, `IfNoneMatch` and `if_match`, but not `iface`. */
const ifPrefix = /^(?:[iI]f|[uU]nless)[A-Z_-]/;
/** Options that make a write conditional when they are false, as in `{ overwrite: false }`. */
const permissionName = /^(?:overwrite|upsert|replace|clobber|createifmissing)$/;

/**
 * Returns a hint on what to use instead of an unknown option, or undefined if the option can safely be ignored. `known` holds the valid
 * option names of the write.
 */
export function adviceForOption(
  advice: WriteAdvice,
  name: string,
  { options, known }: { readonly options: Options; readonly known: ReadonlySet<string> },
): string | undefined {
  // The options may be a key-value pair from an earlier read, passed to reuse its lease. Do not mistake its revision fields for conditions.
  if (options["createRevision"] !== undefined && (options["key"] ?? options["modRevision"]) !== undefined)
    return undefined;
  // The unknown option is harmless if litecd's equivalent, such as `ttl` or `ifRevision`, is also set.
  const isSet = (own: string): boolean => known.has(own) && options[own] !== undefined && options[own] !== false;
  if (isExpiry(name, options[name])) return ["ttl", "lease"].some(isSet) ? undefined : advice.expiry;
  if (isCondition(name, options[name])) return ["ifRevision", "ifAbsent"].some(isSet) ? undefined : advice.condition;
  return undefined;
}

/**
 * Throws a TypeError if `options` is not an options object, as in `put(key, value, 60)`. Also throws if an extra argument holds an expiry
 * or a condition, which the call would ignore.
 */
export function refuseStrayArguments(call: string, advice: WriteAdvice, [options, ...extra]: readonly unknown[]): void {
  // Allow `keys.map(op.delete)`, which passes an index and the array as extra arguments.
  if (typeof options === "number" && Array.isArray(extra[0])) return;
  const isStray = (given: unknown): boolean =>
    isBareValue(given) ||
    Object.entries(given ?? {}).some(
      ([name, value]) => (advice.expiry !== undefined && isExpiry(name, value)) || isCondition(name, value),
    );
  if (!isBareValue(options) && !extra.some(isStray)) return;
  const hints = [advice.expiry, advice.condition].filter((hint) => hint !== undefined).join("; ");
  throw new TypeError(`${call} takes all options in one object and would ignore one of the arguments passed: ${hints}`);
}

/**
 * Whether an argument is a plain value instead of an options object: a duration, a flag such as "EX", a date, a list of flags or a lease.
 * Falsy values do not count, since they result from expressions like `isTemporary && { ttl }`.
 */
function isBareValue(given: unknown): boolean {
  if (typeof given !== "object" || given === null) return typeof given !== "function" && Boolean(given);
  if (Array.isArray(given)) return given.length > 0;
  return "getTime" in given || ("revoke" in given && "ttl" in given);
}

function isExpiry(name: string, value: unknown): boolean {
  return Boolean(value) && value !== Infinity && expiryName.test(normalizeName(name));
}

function isCondition(name: string, value: unknown): boolean {
  const normal = normalizeName(name);
  if (permissionName.test(normal)) return value === false;
  // The `prevExist` option of etcd v2 is a condition whether it is true or false.
  if (normal === "prevexist") return typeof value === "boolean";
  // Only a numeric `revision` is a condition. In an application's configuration, `revision` can be a Git commit hash.
  if (/^(?:mod|create)?revision$/.test(normal))
    return typeof value === "string" ? /^\d+$/.test(value) : typeof value === "number" || typeof value === "bigint";
  return value !== undefined && value !== false && (ifPrefix.test(name) || conditionName.test(normal));
}

export function normalizeName(name: string): string {
  return name.replace(/[-_]/g, "").toLowerCase();
}
