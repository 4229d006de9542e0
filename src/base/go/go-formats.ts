/**
 * Go-compatible parsing and formatting of strings, integers, booleans, durations and JSON. Error messages match Go's, because scripts
 * written for etcdctl may depend on them.
 */
import { isUtf8 } from "node:buffer";
import { goBoolean } from "./go-boolean.js";

/** A parse error. `message` is the text that etcdctl prints for the same input. */
export class InputError extends Error {
  override readonly name = "InputError";
}

// "Byte text" is a string that can hold arbitrary bytes, as a Go string can. A byte that is not valid UTF-8 is represented by a lone
// surrogate, U+DC80 to U+DCFF. This lets the same parsers handle text keys and binary keys.

/** Converts bytes to byte text. `byteTextToBytes` is the exact inverse. */
export function byteText(bytes: Uint8Array): string {
  if (isUtf8(bytes)) return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
  let text = "";
  for (const character of utf8Characters(bytes)) {
    text += typeof character === "string" ? character : String.fromCharCode(0xdc00 + character);
  }
  return text;
}

/** Converts an ordinary string, or the result of `byteText`, to bytes. */
export function byteTextToBytes(text: string): Uint8Array {
  if (!/[\udc80-\udcff]/u.test(text)) return Buffer.from(text);
  return Buffer.concat(Array.from(text, characterBytes));
}

function characterBytes(character: string): Uint8Array {
  const code = character.codePointAt(0) ?? 0;
  return code >= 0xdc80 && code <= 0xdcff ? Uint8Array.of(code - 0xdc00) : Buffer.from(character);
}

/** Yields the characters of UTF-8 input. A byte that does not start a valid sequence is yielded as a number. */
export function* utf8Characters(bytes: Uint8Array): Generator<string | number> {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  let at = 0;
  while (at < bytes.length) {
    const lead = bytes[at] ?? 0;
    const length = sequenceLength(lead);
    const sequence = bytes.subarray(at, at + length);
    const character = length > 0 && isUtf8(sequence) ? decoder.decode(sequence) : undefined;
    yield character ?? lead;
    at += character === undefined ? 1 : length;
  }
}

/** Returns the length of the UTF-8 sequence that starts with `lead`, or 0 if it is not a valid lead byte. */
function sequenceLength(lead: number): number {
  if (lead < 0x80) return 1;
  if (lead >= 0xc2 && lead < 0xe0) return 2;
  if (lead >= 0xe0 && lead < 0xf0) return 3;
  return lead >= 0xf0 && lead < 0xf5 ? 4 : 0;
}

// Quoting: Go's %q, and the string literals of the txn language.

/** Returns the value in double quotes, escaping unprintable characters and invalid UTF-8. A string is treated as byte text. */
export function goQuote(value: string | Uint8Array): string {
  const bytes = typeof value === "string" ? byteTextToBytes(value) : value;
  return `"${[...utf8Characters(bytes)].map(quoteCharacter).join("")}"`;
}

/** Parses a quoted literal into byte text: "…" supports escapes and `…` is raw. Returns undefined if the literal is invalid. */
export function unquote(literal: string): string | undefined {
  const quote = literal[0];
  if (literal.length < 2 || literal.at(-1) !== quote) return undefined;
  const body = literal.slice(1, -1);
  if (quote === "`") return body.includes("`") ? undefined : body.replaceAll("\r", "");
  return quote === '"' ? decodeEscapes(body) : undefined;
}

/**
 * Parses the literal at the start of `text`, and returns its value and the remaining text. Returns undefined if there is no valid literal.
 */
export function leadingLiteral(text: string): { readonly value: string; readonly after: string } | undefined {
  const literal = /^(?:"(?:[^"\\]|\\.)*"|`[^`]*`)/su.exec(text)?.[0];
  const value = literal === undefined ? undefined : unquote(literal);
  return literal === undefined || value === undefined ? undefined : { value, after: text.slice(literal.length) };
}

/** Escape letters and the character codes that they represent. */
const escapes = [
  ["a", 0x07],
  ["b", 0x08],
  ["t", 0x09],
  ["n", 0x0a],
  ["v", 0x0b],
  ["f", 0x0c],
  ["r", 0x0d],
  ['"', 0x22],
  ["\\", 0x5c],
] as const;
const codeOfEscape: ReadonlyMap<string, number> = new Map(escapes);
const escapeOfCode: ReadonlyMap<number, string> = new Map(escapes.map(([letter, code]) => [code, letter]));
const printable = /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u;

/** Formats a character, or an invalid UTF-8 byte, as %q does. */
function quoteCharacter(character: string | number): string {
  if (typeof character === "number") return `\\x${paddedHex(character, 2)}`;
  const code = character.codePointAt(0) ?? 0;
  const letter = escapeOfCode.get(code);
  if (letter !== undefined) return `\\${letter}`;
  if (printable.test(character)) return character;
  if (code < 0x20 || code === 0x7f) return `\\x${paddedHex(code, 2)}`;
  return code < 0x10000 ? `\\u${paddedHex(code, 4)}` : `\\U${paddedHex(code, 8)}`;
}

function paddedHex(value: number, width: number): string {
  return value.toString(16).padStart(width, "0");
}

/** Matches an escape sequence after the backslash: an octal or hex byte, a code point, or a letter. */
const escapePattern = /^(?:([0-7]{3})|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))/su;

/** Decodes the body of a double-quoted literal. Returns undefined for an invalid escape, an unescaped quote or a newline. */
function decodeEscapes(body: string): string | undefined {
  const parts: Uint8Array[] = [];
  let remaining = body;
  while (remaining !== "") {
    const plain = /^[^\\"\n]+/.exec(remaining)?.[0];
    if (plain !== undefined) {
      parts.push(byteTextToBytes(plain));
      remaining = remaining.slice(plain.length);
      continue;
    }
    const escape = remaining.startsWith("\\") ? escapePattern.exec(remaining.slice(1)) : null;
    const bytes = escape === null ? undefined : escapedBytes(escape);
    if (escape === null || bytes === undefined) return undefined;
    parts.push(bytes);
    remaining = remaining.slice(1 + escape[0].length);
  }
  return byteText(Buffer.concat(parts));
}

function escapedBytes([, octal, hex, short, long, letter]: RegExpExecArray): Uint8Array | undefined {
  if (octal !== undefined) return byte(Number.parseInt(octal, 8));
  if (hex !== undefined) return byte(Number.parseInt(hex, 16));
  const codePoint = short ?? long;
  if (codePoint !== undefined) return encodeCodePoint(Number.parseInt(codePoint, 16));
  const code = codeOfEscape.get(letter ?? "");
  return code === undefined ? undefined : byte(code);
}

function byte(value: number): Uint8Array | undefined {
  return value <= 0xff ? Uint8Array.of(value) : undefined;
}

function encodeCodePoint(code: number): Uint8Array | undefined {
  if (code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff)) return undefined;
  return Buffer.from(String.fromCodePoint(code));
}

// Integers and booleans.

interface IntegerSyntax {
  /** Base 0 accepts Go literals: 10, 0x0a, 0o12, 0b1010, 1_0. */
  readonly base: 0 | 10 | 16;
  readonly sign: "signed" | "unsigned";
}

/** Parses a 64-bit integer. For invalid syntax or a value out of range, throws the error that `toError` creates from Go's message. */
export function parseInteger(
  text: string,
  syntax: IntegerSyntax,
  toError = (problem: string): Error => new InputError(problem),
): bigint {
  const { name, min, max } = limits[syntax.sign];
  const [, sign = "", magnitude = ""] = /^([+-]?)(.*)$/su.exec(text) ?? [];
  const literal = syntax.sign === "unsigned" && sign !== "" ? undefined : toBigIntLiteral(magnitude, syntax.base);
  if (literal === undefined) throw toError(`${name}: parsing ${goQuote(text)}: invalid syntax`);
  const value = sign === "-" ? -BigInt(literal) : BigInt(literal);
  if (value < min || value > max) throw toError(`${name}: parsing ${goQuote(text)}: value out of range`);
  return value;
}

const limits = {
  signed: { name: "strconv.ParseInt", min: -(2n ** 63n), max: 2n ** 63n - 1n },
  unsigned: { name: "strconv.ParseUint", min: 0n, max: 2n ** 64n - 1n },
} as const;

const digits = { 2: /^[01]+$/, 8: /^[0-7]+$/, 10: /^[0-9]+$/, 16: /^[0-9a-fA-F]+$/ } as const;
const prefixes = { 2: "0b", 8: "0o", 10: "", 16: "0x" } as const;

/** Converts `magnitude`, a number without its sign, to a literal that BigInt accepts. Returns undefined if Go would reject the number. */
function toBigIntLiteral(magnitude: string, base: 0 | 10 | 16): string | undefined {
  if (base !== 0) return digits[base].test(magnitude) ? prefixes[base] + magnitude : undefined;
  const [, prefix = "", body = ""] = /^(0[xX]|0[oO]|0[bB]|0(?=[0-9_]))?(.*)$/su.exec(magnitude) ?? [];
  const radix = radixForPrefix(prefix);
  // An underscore may separate digits or follow the prefix, but cannot be leading, trailing or doubled.
  if (/__|_$/.test(body) || (prefix === "" && body.startsWith("_"))) return undefined;
  const plain = body.replaceAll("_", "");
  return digits[radix].test(plain) ? prefixes[radix] + plain : undefined;
}

function radixForPrefix(prefix: string): 2 | 8 | 10 | 16 {
  switch (prefix.toLowerCase()) {
    case "0x":
      return 16;
    case "0b":
      return 2;
    case "":
      return 10;
    default:
      return 8;
  }
}

/** Parses a boolean. Throws InputError for anything but the twelve spellings that Go accepts. */
export function parseBoolean(text: string): boolean {
  const value = goBoolean(text);
  if (value === undefined) throw new InputError(`strconv.ParseBool: parsing ${goQuote(text)}: invalid syntax`);
  return value;
}

// Durations.

/**
 * Parses a duration such as "1m30s" into nanoseconds. `days` enables the unit "d" (24 hours), which Go lacks. `unbounded` lifts Go's limit
 * of about 292 years. Throws InputError.
 */
export function parseDuration(
  text: string,
  { days = false, unbounded = false }: { readonly days?: boolean; readonly unbounded?: boolean } = {},
): bigint {
  const [, sign = "", body = ""] = /^([+-]?)(.*)$/su.exec(text) ?? [];
  if (body === "0") return 0n;
  if (body === "") throw invalidDurationError(text);
  let total = 0n;
  let remaining = body;
  while (remaining !== "") {
    const term = /^(\d*)(?:\.(\d*))?([^\d.]*)(.*)$/su.exec(remaining);
    const [, whole = "", fraction = "", unitName = "", tail = ""] = term ?? [];
    if (whole === "" && fraction === "") throw invalidDurationError(text);
    if (unitName === "") throw new InputError(`time: missing unit in duration ${goQuote(text)}`);
    const unit = days && unitName === "d" ? 86_400_000_000_000n : units.get(unitName);
    if (unit === undefined)
      throw new InputError(`time: unknown unit ${goQuote(unitName)} in duration ${goQuote(text)}`);
    total += BigInt(whole === "" ? 0 : whole) * unit + (BigInt(`0${fraction}`) * unit) / 10n ** BigInt(fraction.length);
    remaining = tail;
  }
  if (!unbounded && total > (sign === "-" ? durationMax + 1n : durationMax)) throw invalidDurationError(text);
  return sign === "-" ? -total : total;
}

const units: ReadonlyMap<string, bigint> = new Map([
  ["ns", 1n],
  ["us", 1_000n],
  ["µs", 1_000n], // U+00B5
  ["μs", 1_000n], // U+03BC
  ["ms", 1_000_000n],
  ["s", 1_000_000_000n],
  ["m", 60_000_000_000n],
  ["h", 3_600_000_000_000n],
]);
const durationMax = 2n ** 63n - 1n;

function invalidDurationError(text: string): InputError {
  return new InputError(`time: invalid duration ${goQuote(text)}`);
}

/** Formats nanoseconds as Go prints a time.Duration: "903.1µs", "1m30s", "0s". */
export function formatDuration(nanoseconds: bigint): string {
  if (nanoseconds === 0n) return "0s";
  const sign = nanoseconds < 0n ? "-" : "";
  const size = nanoseconds < 0n ? -nanoseconds : nanoseconds;
  if (size < 1_000n) return `${sign}${size}ns`;
  if (size < 1_000_000n) return `${sign}${decimal(size, 1_000n)}µs`;
  if (size < 1_000_000_000n) return `${sign}${decimal(size, 1_000_000n)}ms`;
  const minutes = size / 60_000_000_000n;
  const seconds = `${decimal(size % 60_000_000_000n, 1_000_000_000n)}s`;
  if (minutes === 0n) return sign + seconds;
  const hours = minutes / 60n;
  return hours === 0n ? `${sign}${minutes}m${seconds}` : `${sign}${hours}h${minutes % 60n}m${seconds}`;
}

/** Formats `value / unit` exactly, without trailing zeros. `unit` must be a power of ten. */
function decimal(value: bigint, unit: bigint): string {
  const places = unit.toString().length - 1;
  const fraction = (value % unit).toString().padStart(places, "0").replace(/0+$/, "");
  return fraction === "" ? `${value / unit}` : `${value / unit}.${fraction}`;
}

/** Converts nanoseconds to milliseconds for a timer. A negative duration becomes 0. */
export function milliseconds(nanoseconds: bigint): number {
  return Math.max(0, Number(nanoseconds) / 1_000_000);
}

// JSON in the format of encoding/json: 64-bit integers are unquoted, and bytes are base64.

/** The name and JSON text of an object's field. If the text is undefined, the field is omitted, as with Go's `omitempty`. */
export type JsonMember = readonly [name: string, value: string | undefined];

export function jsonObject(members: readonly JsonMember[]): string {
  const present = members.filter(([, value]) => value !== undefined);
  return `{${present.map(([name, value]) => `"${name}":${value}`).join(",")}}`;
}

export function jsonArray(items: readonly string[]): string {
  return `[${items.join(",")}]`;
}

export function jsonString(text: string): string {
  const escaped = text.replace(special, (character) => {
    const code = character.codePointAt(0) ?? 0;
    return jsonEscapes.get(character) ?? `\\u${paddedHex(code >= byteMin ? 0xfffd : code, 4)}`;
  });
  return `"${escaped}"`;
}

export function jsonBytes(bytes: Uint8Array): string {
  return `"${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64")}"`;
}

const jsonEscapes: ReadonlyMap<string, string> = new Map([
  ['"', '\\"'],
  ["\\", "\\\\"],
  ["\b", "\\b"],
  ["\f", "\\f"],
  ["\n", "\\n"],
  ["\r", "\\r"],
  ["\t", "\\t"],
]);
/** Lowest code point that `byteText` uses to represent an invalid UTF-8 byte. */
const byteMin = 0xdc80;
// Characters to escape. Besides those that JSON requires, Go escapes invalid UTF-8, the HTML characters `<`, `>` and `&`, and the
// separators U+2028 and U+2029.
// oxlint-disable-next-line no-control-regex -- control characters are what is being replaced
const special = /["\\<>&\u2028\u2029\u0000-\u001f\udc80-\udcff]/gu;

/** Formatters for `omitempty` fields. They return undefined for the zero value. */
export const optional = {
  number: (value: bigint | number): string | undefined => (BigInt(value) === 0n ? undefined : `${value}`),
  true: (value: boolean): string | undefined => (value ? "true" : undefined),
  string: (value: string): string | undefined => (value === "" ? undefined : jsonString(value)),
  bytes: (value: Uint8Array): string | undefined => (value.length === 0 ? undefined : jsonBytes(value)),
  array: (items: readonly string[]): string | undefined => (items.length === 0 ? undefined : jsonArray(items)),
};
