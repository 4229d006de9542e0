/**
 * Options by name, for programs without types: JavaScript takes any name without a word, and a key that was to expire stays, or a wait
 * that was to end does not. A name close to a known one is an error; any other is told once, since programs hand on whole configs.
 */
import { refuseRangeOption } from "./key-range.js";
import { adviceForOption, refuseStrayArguments, type WriteAdvice } from "./write-options.js";

/** What a client has to say; the same as its option `log`. */
type Tell = (entry: { readonly level: "warn"; readonly message: string }) => void;
type Given = Readonly<Record<string, unknown>>;

/** Under this name a client has its log, for functions that are built on its public face. */
export const toldTo: unique symbol = Symbol.for("litecd.toldTo") as never;

/** Names that people bring from other clients, and what is meant here. */
const foreign: Readonly<Record<string, readonly string[]>> = {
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
  maxAttempts: ["maxRetries", "retries"],
  if: ["compare"],
  then: ["success"],
  else: ["failure"],
};

/** Names to remember, of those that programs make up. */
const namesMax = 1_000;

/** By log, the names that it was told: one that is handed on from call to call is told once. */
const told = new WeakMap<Tell, Set<string>>();

/** The names that one function knows. */
export class OptionNames<T extends object> {
  private readonly call: string;
  private readonly names: ReadonlySet<string>;
  private readonly advice: Readonly<Record<string, string>>;
  /** What is meant by names that were given; undefined if nothing is known. */
  private readonly meant = new Map<string, string | undefined>();
  private readonly writeAdvice: WriteAdvice | undefined;

  constructor(call: string, names: readonly string[], advice: Readonly<Record<string, string>>, write?: WriteAdvice) {
    this.call = call;
    this.names = new Set(names);
    this.advice = advice;
    this.writeAdvice = write;
  }

  /** The same names for a write, which also refuses other clients' options for an expiry or a condition. */
  forWrite(advice: WriteAdvice): OptionNames<T> {
    return new OptionNames<T>(this.call, [...this.names], this.advice, advice);
  }

  /** For a write: throws a TypeError if `options` is a bare value, or if an argument after it asks for something. */
  checkArguments(options: unknown, extra: readonly unknown[] = []): void {
    if (this.writeAdvice !== undefined) refuseStrayArguments(this.call, this.writeAdvice, [options, ...extra]);
  }

  /**
   * Throws a TypeError for a name that is nearly right. `client` hears of the others, if it has a log. `called` is for names that several
   * functions share.
   */
  check(options: T | undefined, client?: object, called?: string): void {
    if (options === undefined) return;
    for (const name in options) {
      if (this.names.has(name)) continue;
      this.unknown(name, options as Given, { client, call: called === undefined ? this.call : `${called}()` });
    }
  }

  /** Like `check`, for a function that takes a key or a range: also throws for an option that belongs in the range. */
  checkWithRange(range: unknown, options: T | undefined, client?: object, called?: string): void {
    if (options === undefined) return;
    for (const name in options) {
      if (this.names.has(name)) continue;
      const call = called === undefined ? this.call : `${called}()`;
      refuseRangeOption(call, range, [name, (options as Given)[name]]);
      this.unknown(name, options as Given, { client, call });
    }
  }

  private unknown(
    name: string,
    options: Given,
    { client, call }: { readonly client: object | undefined; readonly call: string },
  ): void {
    if (options[name] === undefined || !Object.hasOwn(options, name)) return;
    const shown = `${call} has no option ${JSON.stringify(name)}`;
    const advice = Object.hasOwn(this.advice, name) ? this.advice[name] : undefined;
    if (advice !== undefined && options[name] !== false) throw new TypeError(`${shown}: ${advice}`);
    const meant = this.meaning(name);
    // Where the right one is there too, this one belongs to somebody else.
    if (meant !== undefined && options[meant] === undefined) throw new TypeError(`${shown}: did you mean ${meant}?`);
    const instead = this.writeAdvice && adviceForOption(this.writeAdvice, name, { options, known: this.names });
    if (instead !== undefined) throw new TypeError(`${shown}: ${instead}`);
    const tell = client === undefined ? undefined : (Reflect.get(client, toldTo) as Tell | undefined);
    if (tell !== undefined) tellOnce(tell, name, `${shown}, and ignores it`);
  }

  private meaning(name: string): string | undefined {
    if (this.meant.has(name)) return this.meant.get(name);
    const meant = [...this.names].find((known) => foreign[known]?.includes(name) === true || isClose(name, known));
    if (this.meant.size < namesMax) this.meant.set(name, meant);
    return meant;
  }
}

/**
 * The names of a function whose options are `T`; the compiler refuses a list that lacks one or has one too many. `advice` says what to do
 * instead of names that are no options, but would do harm if they were ignored.
 */
export function optionNames<T extends object>() {
  return <const Names extends readonly (keyof T & string)[]>(
    call: string,
    names: Names &
      ([keyof T] extends [Names[number]] ? unknown : { readonly missing: Exclude<keyof T, Names[number]> }),
    advice: Readonly<Record<string, string>> = {},
  ): OptionNames<T> => new OptionNames<T>(call, names, advice);
}

function tellOnce(tell: Tell, name: string, message: string): void {
  const before = told.get(tell) ?? new Set();
  told.set(tell, before);
  if (before.has(name) || before.size >= namesMax) return;
  before.add(name);
  tell({ level: "warn", message });
}

/** The same but for case, a separator or the unit at the end; or a slip: a letter too few, too many, wrong, or in its neighbour's place. */
function isClose(name: string, known: string): boolean {
  const [one, other] = [plain(name), plain(known)];
  if (one === other || `${one}ms` === other) return true;
  // Short words have other words beside them, and the first letter is seldom wrong: `port` is not `sort`, nor `lock` `clock`.
  if (one[0] !== other[0] || Math.min(one.length, other.length) < 4) return false;
  return isOneSlip(one, other);
}

function plain(name: string): string {
  return name.replace(/[-_]/g, "").toLowerCase();
}

function isOneSlip(one: string, other: string): boolean {
  let start = 0;
  while (start < one.length && one[start] === other[start]) start++;
  const [left, right] = [one.slice(start), other.slice(start)];
  const swapped = `${left[1]}${left[0]}${left.slice(2)}`;
  return left.slice(1) === right || left === right.slice(1) || left.slice(1) === right.slice(1) || swapped === right;
}
