/**
 * Runtime validation of option names for callers without type checking. Without it, a misspelled option would be ignored, so a key might
 * never expire or a wait might never time out. An unknown name that resembles a valid option is an error. Any other unknown name only
 * causes one warning, because applications often pass whole configuration objects. A strict validator refuses those names too.
 */

import { adviceForOption, normalizeName, refuseStrayArguments, type WriteAdvice } from "./foreign-write-options.js";
import { refuseRangeOption } from "./keys/key-range.js";
import { editDistance } from "./text/did-you-mean.js";

/** The client's `log` callback. */
type WarningLog = (entry: { readonly level: "warn"; readonly message: string }) => void;
type GivenOptions = Readonly<Record<string, unknown>>;

/**
 * The key under which a client exposes its `log` callback. It lets helpers that take a client as an argument warn about unknown options.
 */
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
  from: ["at"],
  maxAttempts: ["maxRetries", "retries"],
  if: ["compare"],
  then: ["success"],
  else: ["failure"],
};

/** Maximum number of unknown names to remember, since applications can generate any number of them. */
const namesMax = 1_000;

/** The names already reported to each log callback, so that an option passed to many calls causes only one warning. */
const warnedNames = new WeakMap<WarningLog, Set<string>>();

/** The valid option names of one function. */
export class OptionNames<T extends object> {
  private readonly call: string;
  private readonly names: ReadonlySet<string>;
  private readonly advice: Readonly<Record<string, string>>;
  /** Cache from an unknown name to the option that was probably meant, or undefined if there is no match. */
  private readonly meant = new Map<string, string | undefined>();
  private readonly writeAdvice: WriteAdvice | undefined;
  private isStrict = false;

  constructor(call: string, names: readonly string[], advice: Readonly<Record<string, string>>, write?: WriteAdvice) {
    this.call = call;
    this.names = new Set(names);
    this.advice = advice;
    this.writeAdvice = write;
  }

  /**
   * Returns a copy of this validator for a write method. The copy also rejects the expiry and condition options of other client libraries.
   */
  forWrite(advice: WriteAdvice): OptionNames<T> {
    return new OptionNames<T>(this.call, [...this.names], this.advice, advice);
  }

  /** Returns a copy of this validator that throws for every unknown name. */
  strict(): OptionNames<T> {
    const copy = new OptionNames<T>(this.call, [...this.names], this.advice, this.writeAdvice);
    copy.isStrict = true;
    return copy;
  }

  /**
   * Throws a TypeError if `options` is not an options object, as in `put(key, value, 60)`. Also throws if an extra argument holds an expiry
   * or a condition. Does nothing unless this validator came from `forWrite`.
   */
  checkArguments(options: unknown, extra: readonly unknown[] = []): void {
    if (this.writeAdvice !== undefined) refuseStrayArguments(this.call, this.writeAdvice, [options, ...extra]);
  }

  /**
   * Throws a TypeError for an unknown name that resembles a valid option or is unsafe to ignore. Other unknown names are reported to the
   * log callback of `client`, if given. `called` overrides the function name in messages when several functions share these options.
   */
  check(options: T | undefined, client?: object, called?: string): void {
    if (options === undefined) return;
    for (const name in options) {
      if (this.names.has(name)) continue;
      this.unknown(name, options as GivenOptions, { client, call: called === undefined ? this.call : `${called}()` });
    }
  }

  /**
   * Like `check`, for a function that takes a key or a range. Also throws for an option, such as `prefix`, that should be part of the range
   * argument.
   */
  checkWithRange(range: unknown, options: T | undefined, client?: object, called?: string): void {
    if (options === undefined) return;
    for (const name in options) {
      if (this.names.has(name)) continue;
      const call = called === undefined ? this.call : `${called}()`;
      refuseRangeOption(call, range, [name, (options as GivenOptions)[name]]);
      this.unknown(name, options as GivenOptions, { client, call });
    }
  }

  private unknown(
    name: string,
    options: GivenOptions,
    { client, call }: { readonly client: object | undefined; readonly call: string },
  ): void {
    if (options[name] === undefined || !Object.hasOwn(options, name)) return;
    const shown = `${call} has no option ${JSON.stringify(name)}`;
    const advice = Object.hasOwn(this.advice, name) ? this.advice[name] : undefined;
    if (advice !== undefined && options[name] !== false) throw new TypeError(`${shown}: ${advice}`);
    const meant = this.intendedOption(name);
    // If the correct option is also set, assume that the unknown option is meant for other code.
    if (meant !== undefined && options[meant] === undefined) throw new TypeError(`${shown}: did you mean ${meant}?`);
    const instead = this.writeAdvice && adviceForOption(this.writeAdvice, name, { options, known: this.names });
    if (instead !== undefined) throw new TypeError(`${shown}: ${instead}`);
    if (this.isStrict) throw new TypeError(`${shown}: its options are ${[...this.names].join(", ")}`);
    const log = client === undefined ? undefined : (Reflect.get(client, logCallback) as WarningLog | undefined);
    if (log !== undefined) warnOnce(log, name, `${shown}: ignoring it`);
  }

  private intendedOption(name: string): string | undefined {
    if (this.meant.has(name)) return this.meant.get(name);
    const meant = [...this.names].find(
      (known) => foreignNames[known]?.includes(name) === true || isSimilarName(name, known),
    );
    if (this.meant.size < namesMax) this.meant.set(name, meant);
    return meant;
  }
}

/**
 * Declares the option names of a function whose options type is `T`. Omitting a key of `T`, or listing any other name, is a compile error.
 * `advice` maps unsupported names that would be dangerous to ignore to hints on what to use instead.
 */
export function optionNames<T extends object>() {
  return <const Names extends readonly (keyof T & string)[]>(
    call: string,
    names: Names &
      ([keyof T] extends [Names[number]] ? unknown : { readonly missing: Exclude<keyof T, Names[number]> }),
    advice: Readonly<Record<string, string>> = {},
  ): OptionNames<T> => new OptionNames<T>(call, names, advice);
}

function warnOnce(log: WarningLog, name: string, message: string): void {
  const before = warnedNames.get(log) ?? new Set();
  warnedNames.set(log, before);
  if (before.has(name) || before.size >= namesMax) return;
  before.add(name);
  log({ level: "warn", message });
}

/** Whether the names differ only in case, separators or an "ms" suffix, or by one typo: a missing, extra, wrong or transposed letter. */
function isSimilarName(name: string, known: string): boolean {
  const [one, other] = [normalizeName(name), normalizeName(known)];
  if (one === other || `${one}ms` === other) return true;
  // Short words often resemble unrelated words, and the first letter is rarely mistyped: `port` is not `sort`, and `lock` is not `clock`.
  if (one[0] !== other[0] || Math.min(one.length, other.length) < 4) return false;
  return editDistance(one, other, 1) <= 1;
}
