/**
 * Runtime validation of option names for callers without type checking. Without it, an unknown option would be ignored, so a key might
 * never expire, or a dry run might delete.
 */
import { editDistance } from "./text/did-you-mean.js";

/** The key under which a client exposes its `log` callback to helpers that take a client as an argument. */
export const logCallback: unique symbol = Symbol.for("litecd.toldTo") as never;

/** For each option, the names that other client libraries use for it. */
const foreignNames: Readonly<Record<string, readonly string[]>> = {
  endpoints: ["hosts", "host", "url", "urls", "nodes", "servers"],
  connectTimeoutMs: ["dialTimeout"],
  timeoutMs: ["timeoutMillis", "deadline"],
  signal: ["abortSignal"],
  auth: ["username"],
  username: ["user", "name"],
  password: ["pass", "pwd"],
  ttl: ["ttlSeconds", "leaseTtl", "expire", "expires", "expiresIn", "expiry", "EX", "ex", "maxAge"],
  lease: ["leaseId"],
  previous: ["prevKv"],
  from: ["at", "rev", "revision", "startRevision"],
  revision: ["rev"],
  sort: ["order", "sortBy", "sortOrder", "sortTarget"],
  keepAlive: ["autoKeepAlive"],
  namespace: ["prefix", "keyPrefix"],
  tls: ["ssl", "credentials"],
  ifAbsent: ["NX", "nx", "ifNotExists"],
  ifRevision: ["revision", "modRevision", "expectedRevision"],
  maxAttempts: ["maxRetries", "retries"],
  if: ["compare"],
  then: ["success"],
  else: ["failure"],
};

/** The strings that an option of this name accepts. Another string would silently select the default. */
const choices: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    by: ["key", "create", "mod", "version", "value"],
    consistency: ["linearizable", "serializable"],
    extraKeys: ["keep", "delete"],
    initial: ["state", "none"],
    isolation: ["serializable-snapshot", "serializable", "repeatable-reads", "read-committed"],
    mode: ["mirror", "copy"],
    onCompacted: ["resync", "throw"],
    only: ["put", "delete"],
    order: ["asc", "desc"],
    overflow: ["pause", "error"],
    retry: ["safe", "idempotent", "none"],
    routing: ["leader-writes", "spread", "nearest", "pinned"],
    target: ["any", "leader"],
  }),
);

/** Options with which other client libraries turn a key into a range. */
const rangeNames = /^(prefix|withPrefix|isPrefix|recursive|recurse|fromKey|all|from|to|end|rangeEnd|range_end)$/;

/** The valid option names of one function. */
export class OptionNames<T extends object> {
  private readonly call: string;
  private readonly names: ReadonlySet<string>;
  private readonly advice: ReadonlyMap<string, string>;

  constructor(call: string, names: readonly string[], advice: Readonly<Record<string, string>> = {}) {
    this.call = call;
    this.names = new Set(names);
    this.advice = new Map(Object.entries(advice));
  }

  /**
   * Throws a TypeError for an unknown name whose value is not undefined, for a plain value as in `put(key, value, 60)`, and for any `extra`
   * argument. `called` overrides the function name in messages when several functions share these options.
   */
  check(options: T | undefined, extra: readonly unknown[] = [], called?: string): void {
    // `keys.map(op.delete)` passes an index and the array.
    if (typeof options === "number" && Array.isArray(extra[0])) return;
    const call = called === undefined ? this.call : `${called}()`;
    if (isPlainValue(options) || extra.some((argument) => argument !== undefined))
      throw new TypeError(`${call} takes all options in one object, and no further argument: ${this.list()}`);
    for (const name in options) {
      const value = options[name];
      if (value === undefined || !Object.hasOwn(options, name)) continue;
      if (!this.names.has(name))
        throw new TypeError(
          `${call} has no option ${JSON.stringify(name)}: ${this.advice.get(name) ?? this.hint(name)}`,
        );
      const allowed = typeof value === "string" ? choices.get(name) : undefined;
      if (allowed?.includes(value as string) === false)
        throw new TypeError(`invalid ${name} ${JSON.stringify(value)} for ${call}: use one of ${allowed.join(", ")}`);
    }
  }

  private hint(name: string): string {
    const meant = [...this.names].find((known) => foreignNames[known]?.includes(name) || isSimilarName(name, known));
    if (meant !== undefined) return `did you mean ${meant}?`;
    if (!rangeNames.test(name)) return this.list();
    return 'to select several keys, pass a range such as { prefix: "a/" } or { from, to } in place of the key';
  }

  private list(): string {
    return this.names.size === 0 ? "it has no options" : `its options are ${[...this.names].join(", ")}`;
  }
}

/** For a function without options. */
export const noOptions: OptionNames<object> = new OptionNames("the call", []);

/**
 * Declares the option names of a function whose options type is `T`. Omitting a key of `T`, or listing any other name, is a compile error.
 * `advice` maps unsupported names to hints on what to use instead.
 */
export function optionNames<T extends object>() {
  return <const Names extends readonly (keyof T & string)[]>(
    call: string,
    names: Names &
      ([keyof T] extends [Names[number]] ? unknown : { readonly missing: Exclude<keyof T, Names[number]> }),
    advice: Readonly<Record<string, string>> = {},
  ): OptionNames<T> => new OptionNames<T>(call, names, advice);
}

/** A falsy value does not count, since it results from an expression like `isTemporary && { ttl }`. */
function isPlainValue(given: unknown): boolean {
  if (typeof given !== "object" || given === null) return Boolean(given);
  return Object.prototype.toString.call(given) !== "[object Object]" || "revoke" in given;
}

/** Whether the names differ only in case, separators or an "ms" suffix, or by one typo: a missing, extra, wrong or transposed letter. */
function isSimilarName(name: string, known: string): boolean {
  const [one, other] = [normalize(name), normalize(known)];
  if (one === other || `${one}ms` === other) return true;
  // Short words often resemble unrelated words, and the first letter is rarely mistyped: `port` is not `sort`, and `lock` is not `clock`.
  if (one[0] !== other[0] || Math.min(one.length, other.length) < 4) return false;
  return editDistance(one, other, 1) <= 1;
}

function normalize(name: string): string {
  return name.replace(/[-_]/g, "").toLowerCase();
}
