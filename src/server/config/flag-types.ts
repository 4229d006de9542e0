/** The server's flag types, and their parsers for strings (command line and environment) and for config file values. */

import { goBoolean } from "../../base/go/go-boolean.js";
import { InputError, parseDuration } from "../../base/go/go-formats.js";
import type { Flag } from "../../serving/flags.js";

/** A flag of the server. Its parsers throw {@link BadValue}. */
export interface ServerFlag<Value = unknown> extends Flag<Value> {
  /**
   * Exit code for an invalid value on the command line. The default is 2. Set to 1 for flags that etcd validates only after parsing all
   * flags, since etcd then exits with 1.
   */
  readonly badValueExit?: 1;
  /** Parses a config file value. Numbers and booleans arrive wrapped in `Unquoted`. By default, a string is passed to `parse`. */
  fromFile?(value: unknown): Value;
}

/** An invalid flag value. The message completes the sentence "--flag=value ...". */
export class BadValue extends Error {
  override readonly name = "BadValue";
}

/** A flag that takes one of `words`. The first is the default. */
export function choice<Word extends string>(words: readonly [Word, ...Word[]], meaning: string): ServerFlag<Word> {
  const parse = (given: string): Word => {
    const found = words.find((word) => word === given);
    if (found === undefined) throw new BadValue(`must be one of ${words.map((word) => `"${word}"`).join(", ")}`);
    return found;
  };
  return { argument: "word", defaultText: words[0], meaning, parse };
}

/** Like `choice`, but an invalid value exits with code 1 instead of 2. Used for flags that etcd validates after parsing all flags. */
export function lateChoice<Word extends string>(words: readonly [Word, ...Word[]], meaning: string): ServerFlag<Word> {
  return { ...choice(words, meaning), badValueExit: 1 };
}

export function toggle(initial: boolean, meaning: string): ServerFlag<boolean> {
  const parse = (word: string): boolean => boolean(goBoolean(word));
  return { argument: undefined, defaultText: String(initial), meaning, parse, fromFile: boolean };
}

function boolean(given: unknown): boolean {
  const value = yamlValue(given);
  if (typeof value !== "boolean") throw new BadValue("must be true or false");
  return value;
}

interface Bounds {
  readonly min?: number;
  readonly max?: number;
  /** The flag's unit, used to suggest a value when the user writes a unit suffix. */
  readonly unit?: Unit;
}

/** An integer flag, non-negative unless `bounds` sets another minimum. */
export function integer(initial: number, meaning: string, bounds: Bounds = {}): ServerFlag<number> {
  const { min = 0, max = Number.MAX_SAFE_INTEGER, unit } = bounds;
  const check = (value: number, written: string): number => {
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw new BadValue(`must be ${describeInteger(min, max, unit, written)}`);
  };
  const parse = (word: string): number => check(/^[+-]?(\d+|0[xX][0-9a-fA-F]+)$/.test(word) ? Number(word) : NaN, word);
  const fromFile = (given: unknown): number => {
    const value = yamlValue(given);
    return check(typeof value === "number" ? value : NaN, typeof value === "string" ? value : "");
  };
  return { argument: "number", defaultText: String(initial), meaning, parse, fromFile };
}

/** Describes the expected value, for an error message. `written` is the rejected input. */
function describeInteger(min: number, max: number, unit: Unit | undefined, written: string): string {
  const advice = unit === undefined ? undefined : unitHint(written, unit);
  if (advice !== undefined) return `an integer number of ${unit}, without a unit suffix: ${advice}`;
  if (min === Number.MIN_SAFE_INTEGER) return "an integer between -2^53 and 2^53";
  return max === Number.MAX_SAFE_INTEGER ? `an integer of at least ${min}` : `an integer from ${min} to ${max}`;
}

/** An integer flag with an optional argument. Its value is undefined if the flag is absent, and 1 if the flag has no argument. */
export function optionalCount(meaning: string, bounds: Required<Omit<Bounds, "unit">>): ServerFlag<number | undefined> {
  const count = integer(1, meaning, bounds);
  const parse = (word: string): number | undefined => (word === "" ? undefined : count.parse(word));
  return { ...count, argument: "number", bareText: "1", defaultText: "", parse };
}

/** A duration flag, parsed to milliseconds. Strings use Go syntax (`1h30m`, `250ms`); config file values are nanoseconds. */
export function duration(defaultText: string, meaning: string): ServerFlag<number> {
  return { argument: "duration", defaultText, meaning, parse: parseDurationMs, fromFile: nanosecondsToMs };
}

/** A duration flag that also accepts days, as in `7d`. Only for flags that etcd does not have. */
export function durationWithDays(defaultText: string, meaning: string): ServerFlag<number> {
  return { ...duration(defaultText, meaning), parse: (given) => parseDurationMs(daysToHours(given)) };
}

function daysToHours(given: string): string {
  return given.replaceAll(/(\d+\.?\d*|\.\d+)d/g, (_, days: string) => `${Number(days) * 24}h`);
}

function nanosecondsToMs(given: unknown): number {
  const value = yamlValue(given);
  if (typeof value === "number" && Number.isInteger(value)) return value / 1e6;
  const advice = typeof value === "string" ? unitHint(value, "nanoseconds") : undefined;
  throw new BadValue(
    `must be an integer number of nanoseconds in a config file${advice === undefined ? "" : `: ${advice}`}`,
  );
}

/** A flag that takes `*` or comma-separated CORS origins. A config file may also use a list. */
export function origins(defaultText: string, meaning: string): ServerFlag<readonly string[]> {
  return { argument: "urls", defaultText, meaning, ...commaSeparated(parseOrigins) };
}

function parseOrigins(words: string): readonly string[] {
  const found = parseList(words);
  const bad = found.find((word) => word !== "*" && !/^[a-z][a-z0-9+.-]*:\/\/[^/?#]+$/i.test(word));
  if (bad === undefined) return found;
  throw new BadValue(`contains ${JSON.stringify(bad)}, which is neither * nor scheme://host`);
}

/** A flag that takes comma-separated URLs. A config file may also use a list. */
export function urls(defaultText: string, meaning: string): ServerFlag<readonly string[]> {
  return { argument: "urls", defaultText, meaning, ...commaSeparated(parseUrls) };
}

/** A flag that takes comma-separated strings. A config file may also use a list. */
export function list(defaultText: string, meaning: string): ServerFlag<readonly string[]> {
  return { argument: "list", defaultText, meaning, ...commaSeparated(parseList) };
}

/** Like `list`, but shown as a comma-separated string in the sample config file. */
export function hosts(defaultText: string, meaning: string): ServerFlag<readonly string[]> {
  return { ...list(defaultText, meaning), argument: "hosts" };
}

function parseList(words: string): readonly string[] {
  return words === "" ? [] : [...new Set(words.split(",").map((word) => word.trim()))];
}

function commaSeparated<Value>(parse: (text: string) => Value): Pick<ServerFlag<Value>, "parse" | "fromFile"> {
  return { parse, fromFile: (value) => parseWritten(Array.isArray(value) ? value : [value], parse) };
}

/** Parses a duration in Go syntax to milliseconds. Throws {@link BadValue}. */
export function parseDurationMs(given: string): number {
  const ms = durationMs(given);
  if (ms !== undefined) return ms;
  const inHours = given.replace(/([\d.]+)([dw])/g, (_, count, unit) => `${Number(count) * (unit === "d" ? 24 : 168)}h`);
  const meantMs = durationMs(inHours);
  const meant = meantMs !== undefined && meantMs % 3_600_000 === 0 ? `${meantMs / 3_600_000}h` : inHours;
  const advice = meantMs === undefined ? "" : `; the largest unit is h, so use ${meant}`;
  throw new BadValue(`must be a duration such as "300ms" or "1h30m"${advice}`);
}

/** The unit of an integer flag. If a user writes `8GB` or `5m`, the error suggests the equivalent number in this unit. */
type Unit = "bytes" | "MiB" | "milliseconds" | "seconds" | "nanoseconds";

const msIn: Readonly<Record<Exclude<Unit, "bytes" | "MiB">, number>> = {
  nanoseconds: 1e-6,
  milliseconds: 1,
  seconds: 1000,
};

/** Parses a duration in Go syntax (`1h30m`) to milliseconds. Returns undefined for any other string. */
function durationMs(given: string): number | undefined {
  try {
    return Number(parseDuration(given, { unbounded: true })) / 1e6;
  } catch (error) {
    // The server has its own error messages.
    if (error instanceof InputError) return undefined;
    throw error;
  }
}

/**
 * Converts a value with a unit suffix to `unit`, and returns a hint such as "5m is 300". Returns undefined if the suffix is invalid or the
 * result is not an integer.
 */
function unitHint(given: string, unit: Unit): string | undefined {
  if (unit === "bytes" || unit === "MiB") return sizeHint(given, unit === "bytes" ? 1 : 1024 ** 2);
  const ms = durationMs(given.trim());
  const count = ms === undefined ? NaN : Number((ms / msIn[unit]).toFixed(3));
  return Number.isSafeInteger(count) ? `${given} is ${count}` : undefined;
}

/** Returns a hint such as "8 GB is 8000000000, 8 GiB is 8589934592". Both units are shown, since users often write GB and mean GiB. */
function sizeHint(given: string, bytesEach: number): string | undefined {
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

/**
 * Parses comma-separated URLs, keeping their order and dropping duplicates. An empty string gives an empty list. Throws {@link BadValue}.
 */
export function parseUrls(given: string): readonly string[] {
  if (given === "") return [];
  return [...new Set(given.split(",").map((word) => parseUrl(word.trim())))];
}

/** Validates a URL as etcd's flags do: a scheme, a host and a port, and nothing else. Throws {@link BadValue}. */
export function parseUrl(word: string): string {
  const [, scheme, address = ""] = /^([a-z][a-z0-9+.-]*):\/\/(.*)$/i.exec(word) ?? [];
  if (scheme === undefined) throw new BadValue(`contains ${quote(word)}, which is not a URL`);
  if (!schemes.includes(scheme)) {
    throw new BadValue(`contains ${quote(word)}, whose scheme must be http, https, unix or unixs`);
  }
  if (scheme.startsWith("unix")) {
    if (address === "") throw new BadValue(`contains ${quote(word)}, which has no socket path`);
    return word;
  }
  if (/[/?#]/.test(address)) throw new BadValue(`contains ${quote(word)}, which must not have a path`);
  const port = /^(?:\[[^\]]*\]|[^:]*):(\d+)$/.exec(address)?.[1];
  if (port === undefined)
    throw new BadValue(`contains ${quote(word)}, which does not have the form scheme://host:port`);
  if (Number(port) > 65_535) throw new BadValue(`contains ${quote(word)}, whose port must be between 0 and 65535`);
  return word;
}

function quote(word: string): string {
  return JSON.stringify(word);
}

/** An unquoted scalar that YAML parses as a number or a boolean, although the flag may expect a string. */
export class Unquoted {
  readonly value: number | boolean;
  /** The source text in the file. */
  readonly written: string;

  constructor(value: number | boolean, written: string) {
    this.value = value;
    this.written = written;
  }

  /**
   * Whether the value is a number that converts back to exactly its source text: true for `5`, false for `1e3`, `0123`, `1_000` and `yes`.
   */
  isPlain(): boolean {
    return typeof this.value === "number" && String(this.value) === this.written;
  }
}

/**
 * Thrown when a string in the config file needs quotes, because YAML parses it as another type. {@link formatQuoted} returns the quoted
 * form.
 */
export class NeedsQuotes extends BadValue {
  constructor(what: "number" | "boolean") {
    super(`is a ${what} in YAML, but must be a quoted string`);
  }
}

/** Returns the number or boolean of an `Unquoted`, and any other value unchanged. */
function yamlValue(value: unknown): unknown {
  return value instanceof Unquoted ? value.value : value;
}

/**
 * Joins config file values with commas and passes the result to `parse`, which may throw. Throws {@link BadValue} if a value is not a
 * scalar. Throws {@link NeedsQuotes} if YAML changes the text of an unquoted value, as with `1e3` or `yes`.
 */
export function parseWritten<Value>(words: readonly unknown[], parse: (text: string) => Value): Value {
  // Parse first, so that an invalid value is reported as invalid and not as missing quotes.
  const parsed = parse(words.map(writtenText).join(","));
  const other = words.find((word) => word instanceof Unquoted && !word.isPlain());
  if (other === undefined) return parsed;
  throw new NeedsQuotes(typeof yamlValue(other) === "number" ? "number" : "boolean");
}

function writtenText(value: unknown): string {
  if (typeof value === "string") return value;
  if (value instanceof Unquoted) return value.written;
  throw new BadValue("must be a string");
}

/** Formats a value as one line of JSON, with unquoted scalars as they appear in the file. */
export function formatAsWritten(value: unknown): string {
  return formatValue(value, ({ written }) => written);
}

/** Formats a value that was rejected with {@link NeedsQuotes}, with the quotes added. */
export function formatQuoted(value: unknown): string {
  return formatValue(value, ({ written }) => JSON.stringify(written));
}

function formatValue(value: unknown, form: (word: Unquoted) => string): string {
  if (value instanceof Unquoted) return form(value);
  if (Array.isArray(value)) return `[${value.map((item) => formatValue(item, form)).join(",")}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  const pairs = Object.entries(value).map(([key, item]) => `${JSON.stringify(key)}:${formatValue(item, form)}`);
  return `{${pairs.join(",")}}`;
}
