/** The types of flags: how a text of command line or environment, and a value of the config file, become a flag's value. */
import { hostInUrl } from "../../base/zones.js";

/** Whether a flag has an effect: "now", "later" (in a version to come), or "never", because litecd has nothing like it. */
export type Effect = "now" | "later" | "never";

export interface Flag<Value> {
  /** The type of value as the help text names it; undefined for switches, which take none. */
  readonly argument: string | undefined;
  /** The value of the flag without one, if that is allowed: then only a number after it counts as its value. */
  readonly bareText?: string;
  /** The default, as on the command line. */
  readonly defaultText: string;
  readonly effect: Effect;
  readonly meaning: string;
  /** Exit code for a bad value on the command line: 2 unless etcd looks at the value only when all flags are read. */
  readonly badValueExit?: 1;
  /** Reads text. Throws {@link BadValue}. */
  parse(text: string): Value;
  /** Reads a value of the config file, where a word without quotes may be an `Unquoted`. Throws {@link BadValue}. */
  fromFile(value: unknown): Value;
}

/** A value that its flag does not take. The message completes the sentence "--flag=value ...". */
export class BadValue extends Error {
  override readonly name = "BadValue";
}

export function text(defaultText: string, effect: Effect, meaning: string): Flag<string> {
  return { argument: "text", defaultText, effect, meaning, parse: asItIs, fromFile: oneText(asItIs) };
}

function asItIs(word: string): string {
  return word;
}

/** One of `words`; the first is the default. */
export function choice<Word extends string>(
  words: readonly [Word, ...Word[]],
  effect: Effect,
  meaning: string,
): Flag<Word> {
  const parse = (given: string): Word => {
    const found = words.find((word) => word === given);
    if (found === undefined) throw new BadValue(`must be one of ${words.map((word) => `"${word}"`).join(", ")}`);
    return found;
  };
  return { argument: "word", defaultText: words[0], effect, meaning, parse, fromFile: oneText(parse) };
}

/** The same, for flags whose values etcd checks only after it has read all flags. */
export function lateChoice<Word extends string>(
  words: readonly [Word, ...Word[]],
  effect: Effect,
  meaning: string,
): Flag<Word> {
  return { ...choice(words, effect, meaning), badValueExit: 1 };
}

const trueWords = ["1", "t", "T", "TRUE", "true", "True"];
const falseWords = ["0", "f", "F", "FALSE", "false", "False"];

export function toggle(initial: boolean, effect: Effect, meaning: string): Flag<boolean> {
  return { argument: undefined, defaultText: String(initial), effect, meaning, parse: parseBoolean, fromFile: boolean };
}

function parseBoolean(word: string): boolean {
  if (trueWords.includes(word)) return true;
  if (falseWords.includes(word)) return false;
  throw new BadValue("must be true or false");
}

function boolean(given: unknown): boolean {
  const value = meant(given);
  if (typeof value !== "boolean") throw new BadValue("must be true or false");
  return value;
}

interface Bounds {
  readonly min?: number;
  readonly max?: number;
  /** What is counted, for those who write it behind the number. */
  readonly unit?: Unit;
}

/** A whole number, from 0 on unless `bounds` say otherwise. */
export function integer(initial: number, effect: Effect, meaning: string, bounds: Bounds = {}): Flag<number> {
  const { min = 0, max = Number.MAX_SAFE_INTEGER, unit } = bounds;
  const check = (value: number, written: string): number => {
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw new BadValue(`must be ${wholeNumber({ min, max, unit }, written)}`);
  };
  const parse = (word: string): number => check(/^[+-]?(\d+|0[xX][0-9a-fA-F]+)$/.test(word) ? Number(word) : NaN, word);
  const fromFile = (given: unknown): number => {
    const value = meant(given);
    return check(typeof value === "number" ? value : NaN, typeof value === "string" ? value : "");
  };
  return { argument: "number", defaultText: String(initial), effect, meaning, parse, fromFile };
}

interface Wanted {
  readonly min: number;
  readonly max: number;
  readonly unit: Unit | undefined;
}

/** Names what is wanted instead of `written`. */
function wholeNumber({ min, max, unit }: Wanted, written: string): string {
  const advice = unit === undefined ? undefined : withoutUnit(written, unit);
  if (advice !== undefined) return `a whole number of ${unit} without a unit: ${advice}`;
  if (min === Number.MIN_SAFE_INTEGER) return "a whole number between -2^53 and 2^53";
  return max === Number.MAX_SAFE_INTEGER
    ? `a whole number not less than ${min}`
    : `a whole number from ${min} to ${max}`;
}

/** A whole number within bounds: undefined without the flag, 1 if the flag has no value. */
export function optionalCount(meaning: string, bounds: Required<Omit<Bounds, "unit">>): Flag<number | undefined> {
  const count = integer(1, "now", meaning, bounds);
  const parse = (word: string): number | undefined => (word === "" ? undefined : count.parse(word));
  return { ...count, argument: "number", bareText: "1", defaultText: "", parse };
}

/** A length of time in milliseconds; text is written as in Go (`1h30m`, `250ms`), file values are nanoseconds. */
export function duration(defaultText: string, effect: Effect, meaning: string): Flag<number> {
  return { argument: "duration", defaultText, effect, meaning, parse: parseDurationMs, fromFile: msOfNanoseconds };
}

/** A duration that also accepts days, as in `7d`, for a flag that etcd does not have. */
export function durationWithDays(defaultText: string, effect: Effect, meaning: string): Flag<number> {
  return { ...duration(defaultText, effect, meaning), parse: (given) => parseDurationMs(daysToHours(given)) };
}

function daysToHours(given: string): string {
  return given.replaceAll(/(\d+\.?\d*|\.\d+)d/g, (_, days: string) => `${Number(days) * 24}h`);
}

function msOfNanoseconds(given: unknown): number {
  const value = meant(given);
  if (typeof value === "number" && Number.isInteger(value)) return value / 1e6;
  const advice = typeof value === "string" ? withoutUnit(value, "nanoseconds") : undefined;
  throw new BadValue(
    `must be a whole number of nanoseconds in a config file${advice === undefined ? "" : `: ${advice}`}`,
  );
}

/** `*`, or origins as browsers send them, with commas between them; in a file also a list. */
export function origins(defaultText: string, effect: Effect, meaning: string): Flag<readonly string[]> {
  const fromFile = commaSeparated(parseOrigins);
  return { argument: "urls", defaultText, effect, meaning, parse: parseOrigins, fromFile };
}

function parseOrigins(words: string): readonly string[] {
  const found = parseList(words);
  const bad = found.find((word) => word !== "*" && !/^[a-z][a-z0-9+.-]*:\/\/[^/?#]+$/i.test(word));
  if (bad === undefined) return found;
  throw new BadValue(`holds ${JSON.stringify(bad)}, which is not * or scheme://host`);
}

/** URLs with commas between them; in a file also a list. */
export function urls(defaultText: string, effect: Effect, meaning: string): Flag<readonly string[]> {
  const fromFile = commaSeparated(parseUrls);
  return { argument: "urls", defaultText, effect, meaning, parse: parseUrls, fromFile };
}

/** Words with commas between them; in a file also a list. */
export function list(defaultText: string, effect: Effect, meaning: string): Flag<readonly string[]> {
  const fromFile = commaSeparated(parseList);
  return { argument: "list", defaultText, effect, meaning, parse: parseList, fromFile };
}

/** The same, but the sample of a config file has it as one text with commas. */
export function hosts(defaultText: string, effect: Effect, meaning: string): Flag<readonly string[]> {
  return { ...list(defaultText, effect, meaning), argument: "hosts" };
}

function parseList(words: string): readonly string[] {
  return words === "" ? [] : [...new Set(words.split(",").map((word) => word.trim()))];
}

function oneText<Value>(parse: (text: string) => Value): (value: unknown) => Value {
  return (value) => parseWritten([value], parse);
}

function commaSeparated<Value>(parse: (text: string) => Value): (value: unknown) => Value {
  return (value) => parseWritten(Array.isArray(value) ? value : [value], parse);
}

/** Milliseconds of a length of time as Go writes it. Throws {@link BadValue}. */
export function parseDurationMs(given: string): number {
  const ms = durationMs(given);
  if (ms === undefined) throw new BadValue('must be a duration such as "300ms" or "1h30m"');
  return ms;
}

/** What the number of a flag counts: people write it behind the number, as in `8GB` or `5m`, and are told the number. */
type Unit = "bytes" | "MiB" | "milliseconds" | "seconds" | "nanoseconds";

const timeUnits: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  "\u00b5s": 1e-3,
  "\u03bcs": 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
};

const msIn: Readonly<Record<Exclude<Unit, "bytes" | "MiB">, number>> = {
  nanoseconds: 1e-6,
  milliseconds: 1,
  seconds: 1000,
};

/** Milliseconds of a length of time as Go writes it (`1h30m`); undefined for any other text. */
function durationMs(given: string): number | undefined {
  const [, sign = "", body = ""] = /^([+-]?)(.*)$/s.exec(given) ?? [];
  if (body === "0") return 0;
  const part = /(\d+\.?\d*|\.\d+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h)/gy;
  let totalMs = 0;
  let readTo = 0;
  for (const found of body.matchAll(part)) {
    totalMs += Number(found[1]) * (timeUnits[found[2] ?? ""] ?? NaN);
    readTo = found.index + found[0].length;
  }
  if (readTo === 0 || readTo !== body.length) return undefined;
  return sign === "-" ? -totalMs : totalMs;
}

/** "5m is 300"; undefined if the text is no amount with a unit, or none that a whole number of `unit` can say. */
function withoutUnit(given: string, unit: Unit): string | undefined {
  if (unit === "bytes" || unit === "MiB") return sizesIn(given, unit === "bytes" ? 1 : 1024 ** 2);
  const ms = durationMs(given.trim());
  const count = ms === undefined ? NaN : Number((ms / msIn[unit]).toFixed(3));
  return Number.isSafeInteger(count) ? `${given} is ${count}` : undefined;
}

/** By both meanings of the unit, since many write GB and mean GiB. */
function sizesIn(given: string, bytesEach: number): string | undefined {
  const [, amount, prefix = ""] = /^\s*(\d+(?:\.\d+)?)\s*([kmgt])i?b?\s*$/i.exec(given) ?? [];
  if (amount === undefined) return undefined;
  const power = "kmgt".indexOf(prefix.toLowerCase()) + 1;
  const letter = power === 1 ? "k" : prefix.toUpperCase();
  const readings = [
    { name: `${amount} ${letter}B`, count: (Number(amount) * 1000 ** power) / bytesEach },
    { name: `${amount} ${letter.toUpperCase()}iB`, count: (Number(amount) * 1024 ** power) / bytesEach },
  ].filter(({ count }) => Number.isSafeInteger(count));
  return readings.length === 0 ? undefined : readings.map(({ name, count }) => `${name} is ${count}`).join(", ");
}

const schemes = ["http", "https", "unix", "unixs"];

/** URLs with commas between them, without repetitions, in the order given; none for an empty text. Throws {@link BadValue}. */
export function parseUrls(given: string): readonly string[] {
  if (given === "") return [];
  return [...new Set(given.split(",").map((word) => parseUrl(word.trim())))];
}

/** Checks a URL as etcd's flags take it: a scheme, a host with its port, and nothing else. Throws {@link BadValue}. */
export function parseUrl(word: string): string {
  const [, scheme, rest = ""] = /^([a-z][a-z0-9+.-]*):\/\/(.*)$/i.exec(word) ?? [];
  if (scheme === undefined) throw new BadValue(`holds ${quote(word)}, which is no URL`);
  if (!schemes.includes(scheme)) {
    throw new BadValue(`holds ${quote(word)}, whose scheme is none of http, https, unix, unixs`);
  }
  if (scheme.startsWith("unix")) {
    if (rest === "") throw new BadValue(`holds ${quote(word)}, which names no socket`);
    return word;
  }
  if (/[/?#]/.test(rest)) throw new BadValue(`holds ${quote(word)}, which has a path`);
  if (!hasPort(rest)) throw new BadValue(`holds ${quote(word)}, which is not scheme://host:port`);
  return word;
}

function hasPort(hostPort: string): boolean {
  const port = /^(?:\[[^\]]*\]|[^:]*):(\d{1,5})$/.exec(hostPort)?.[1];
  return port !== undefined && Number(port) <= 65_535;
}

/** The host of a URL of {@link parseUrl}, without the brackets of IPv6; undefined for sockets in the file system. */
export function hostOf(url: string): string | undefined {
  if (/^unixs?:/.test(url)) return undefined;
  const [, name, ipv6] = /^\w+:\/\/(?:[^@/]*@)?(\[([^\]]*)\]|[^:]*):\d+$/.exec(url) ?? [];
  const host = ipv6 ?? name;
  return host === undefined ? undefined : hostInUrl(host);
}

/** Whether a URL of {@link parseUrl} speaks TLS. */
export function isSecureUrl(url: string): boolean {
  return /^(https|unixs):/.test(url);
}

function quote(word: string): string {
  return JSON.stringify(word);
}

/** A word in a config file that YAML takes for a number or a boolean, although the flag may want it as text. */
export class Unquoted {
  readonly value: number | boolean;
  /** Its characters in the file. */
  readonly written: string;

  constructor(value: number | boolean, written: string) {
    this.value = value;
    this.written = written;
  }

  /** Whether the value as text is what was written: true of 5, false of 1e3, 0123, 1_000 and yes. */
  isPlain(): boolean {
    return typeof this.value === "number" && String(this.value) === this.written;
  }
}

/** A text that needs quotes, because YAML takes it for something else; {@link inQuotes} says how to write it. */
export class NeedsQuotes extends BadValue {
  constructor(what: "number" | "boolean") {
    super(`is a ${what} in YAML, and text has to be in quotes`);
  }
}

/** A value as YAML means it: the number or boolean of an unquoted word, anything else as it is. */
function meant(value: unknown): unknown {
  return value instanceof Unquoted ? value.value : value;
}

/**
 * Reads text, or several texts as one with commas. Throws what `parse` does, {@link BadValue} for what is no text, and
 * {@link NeedsQuotes} where YAML's reading differs from what was written.
 */
export function parseWritten<Value>(words: readonly unknown[], parse: (text: string) => Value): Value {
  // Parsed first, because a word that the flag refuses anyway must not be reported as lacking quotes.
  const parsed = parse(words.map(writtenText).join(","));
  const other = words.find((word) => word instanceof Unquoted && !word.isPlain());
  if (other === undefined) return parsed;
  throw new NeedsQuotes(typeof meant(other) === "number" ? "number" : "boolean");
}

function writtenText(value: unknown): string {
  if (typeof value === "string") return value;
  if (value instanceof Unquoted) return value.written;
  throw new BadValue("must be text");
}

/** A value in one line: JSON, with unquoted words as they were written. */
export function shownAsWritten(value: unknown): string {
  return shown(value, ({ written }) => written);
}

/** The right way to write a value that was refused with {@link NeedsQuotes}. */
export function inQuotes(value: unknown): string {
  return shown(value, ({ written }) => JSON.stringify(written));
}

/** The text that litecd 0.1.0 made of such a value, in quotes; undefined if it refused it, too. */
export function earlierReading(value: unknown): string | undefined {
  const words = Array.isArray(value) ? value : [value];
  if (words.some((word) => typeof meant(word) === "boolean")) return undefined;
  return shown(value, (word) => JSON.stringify(String(word.value)));
}

function shown(value: unknown, form: (word: Unquoted) => string): string {
  if (value instanceof Unquoted) return form(value);
  if (Array.isArray(value)) return `[${value.map((item) => shown(item, form)).join(",")}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  const pairs = Object.entries(value).map(([key, item]) => `${JSON.stringify(key)}:${shown(item, form)}`);
  return `{${pairs.join(",")}}`;
}
