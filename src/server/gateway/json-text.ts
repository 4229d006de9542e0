/**
 * A JSON parser that is as strict as the protobuf JSON mapping requires. Unlike `JSON.parse`, it preserves every digit of a number (lease
 * IDs exceed JavaScript's precision), rejects duplicate names, and returns Maps so that no name is special. Also splits a byte stream into
 * JSON objects.
 */
import { isUtf8 } from "node:buffer";

/** A JSON number, stored as its source text. */
export class JsonNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export type JsonObject = ReadonlyMap<string, JsonValue>;
export type JsonValue = string | boolean | null | JsonNumber | readonly JsonValue[] | JsonObject;

/** Thrown for invalid input. The message describes the error and its location. */
export class JsonProblem extends Error {
  override readonly name = "JsonProblem";
}

/** Thrown for an object that exceeds the size limit. */
export class TooLong extends Error {
  override readonly name = "TooLong";

  constructor(bytesMax: number) {
    super(`litecd: JSON message is larger than ${bytesMax} bytes`);
  }
}

/** Maximum nesting of objects and arrays. Messages nested deeper than about two thirds of this are rejected later. */
export const jsonDepthMax = 200;

const literals = { t: ["true", true], f: ["false", false], n: ["null", null] } as const;
const numberAt = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const blankAt = /[ \t\r\n]*/y;

/** Parses a complete JSON text. Throws a `JsonProblem` if it is invalid. */
export function parseJson(text: string): JsonValue {
  const parser = new Parser(text);
  const value = parser.value(0);
  parser.end();
  return value;
}

class Parser {
  private readonly text: string;
  private at = 0;
  /** Position of the next backslash, cached to avoid a search for every string. */
  private backslash = -1;

  constructor(text: string) {
    this.text = text;
  }

  value(depth: number): JsonValue {
    if (depth > jsonDepthMax) throw new JsonProblem(`JSON is nested deeper than ${jsonDepthMax} levels`);
    const first = this.next();
    switch (first) {
      case "{":
        return this.object(depth);
      case "[":
        return this.array(depth);
      case '"':
        return this.string();
      case "t":
      case "f":
      case "n":
        return this.literal(literals[first]);
      default:
        return this.number();
    }
  }

  end(): void {
    if (this.next() !== "") throw this.unexpected("end of input");
  }

  private object(depth: number): JsonObject {
    const members = new Map<string, JsonValue>();
    this.at += 1;
    if (this.took("}")) return members;
    do {
      if (this.next() !== '"') throw this.unexpected("a quoted name");
      const name = this.string();
      if (members.has(name)) throw new JsonProblem(`duplicate field ${shown(name)}`);
      if (!this.took(":")) throw this.unexpected('":"');
      members.set(name, this.value(depth + 1));
    } while (this.took(","));
    if (!this.took("}")) throw this.unexpected('"," or "}"');
    return members;
  }

  private array(depth: number): readonly JsonValue[] {
    const items: JsonValue[] = [];
    this.at += 1;
    if (this.took("]")) return items;
    do items.push(this.value(depth + 1));
    while (this.took(","));
    if (!this.took("]")) throw this.unexpected('"," or "]"');
    return items;
  }

  private string(): string {
    const from = this.at;
    let quote = this.text.indexOf('"', from + 1);
    if (this.backslash < from) this.backslash = indexOrEnd(this.text, "\\", from);
    if (quote !== -1 && quote < this.backslash) {
      this.at = quote + 1;
      const plain = this.text.slice(from + 1, quote);
      if (hasControls(plain)) throw new JsonProblem("control character in JSON string: escape it as \\u00XX");
      return plain;
    }
    while (quote !== -1 && this.isEscaped(quote)) quote = this.text.indexOf('"', quote + 1);
    if (quote === -1) throw new JsonProblem("unterminated JSON string");
    this.at = quote + 1;
    try {
      return JSON.parse(this.text.slice(from, quote + 1)) as string;
    } catch (cause) {
      throw new JsonProblem(`invalid escape or control character in JSON string near character ${from}`, {
        cause,
      });
    }
  }

  /** Whether an odd number of backslashes precedes the position. */
  private isEscaped(place: number): boolean {
    let before = place - 1;
    while (this.text.charCodeAt(before) === 0x5c) before -= 1;
    return (place - before) % 2 === 0;
  }

  private literal([word, value]: readonly [string, boolean | null]): boolean | null {
    if (!this.text.startsWith(word, this.at)) throw this.unexpected("a value");
    this.at += word.length;
    return value;
  }

  private number(): JsonNumber {
    numberAt.lastIndex = this.at;
    const [found] = numberAt.exec(this.text) ?? [];
    if (found === undefined) throw this.unexpected("a value");
    this.at += found.length;
    return new JsonNumber(found);
  }

  /** Skips whitespace and returns the next character, or "" at the end of input. */
  private next(): string {
    blankAt.lastIndex = this.at;
    blankAt.exec(this.text);
    this.at = blankAt.lastIndex;
    return this.text.charAt(this.at);
  }

  private took(sign: string): boolean {
    if (this.next() !== sign) return false;
    this.at += 1;
    return true;
  }

  private unexpected(wanted: string): JsonProblem {
    const found = this.text.charAt(this.at);
    const what = found === "" ? "end of input" : shown(found);
    return new JsonProblem(`invalid JSON at character ${this.at + 1}: expected ${wanted}, found ${what}`);
  }
}

const shownCharactersMax = 40;

/** Quotes client input for an error message, truncating it and escaping terminal control characters. */
export function shown(text: string): string {
  const quoted = JSON.stringify(text.slice(0, shownCharactersMax));
  return quoted.replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

function indexOrEnd(text: string, sign: string, from: number): number {
  const at = text.indexOf(sign, from);
  return at === -1 ? text.length : at;
}

/** Whether the text contains a control character (below U+0020). */
function hasControls(text: string): boolean {
  return /[^ -\uffff]/.test(text);
}

const quote = 0x22;
const backslash = 0x5c;
const openBrace = 0x7b;

/** Splits a byte stream into JSON objects. Each byte is scanned once, regardless of chunk boundaries. */
export class JsonSplitter {
  private readonly bytesMax: number;
  /** Buffer for an incomplete object. It grows by doubling, since bytes may arrive one at a time. */
  private kept: Buffer = Buffer.alloc(0);
  private keptBytes = 0;
  private depth = 0;
  private inString = false;
  /** Bytes to skip in the next chunk because the previous chunk ended with a backslash. */
  private escapedBytes = 0;

  /** `bytesMax` is the size limit per object. */
  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Buffered bytes of the incomplete object. */
  get leftBytes(): number {
    return this.keptBytes;
  }

  /**
   * Yields the objects that end in this chunk. Data after an object is not scanned until the next object is requested, so exhaust the
   * generator before pushing more. Throws `JsonProblem` or `TooLong`, after which the splitter is unusable.
   */
  *push(chunk: Buffer): Generator<string, void> {
    let from = this.depth > 0 ? 0 : objectAt(chunk, 0);
    let at = from + this.escapedBytes;
    let escapeAt = -1;
    let quoteAt = -1;
    while (at < chunk.length) {
      if (this.inString) {
        // `Buffer.indexOf` is the fastest way through long strings. Both positions are cached to keep the scan linear.
        if (escapeAt < at) escapeAt = byteOrEnd(chunk, backslash, at);
        if (quoteAt < at) quoteAt = byteOrEnd(chunk, quote, at);
        this.inString = escapeAt < quoteAt || quoteAt === chunk.length;
        at = escapeAt < quoteAt ? escapeAt + 2 : Math.min(quoteAt + 1, chunk.length);
      } else if (this.endsWith(chunk[at] ?? 0)) {
        yield this.whole(chunk.subarray(from, at + 1));
        from = objectAt(chunk, at + 1);
        at = from;
      } else at += 1;
    }
    this.escapedBytes = at - chunk.length;
    if (from < chunk.length) this.keep(chunk.subarray(from));
  }

  private whole(last: Buffer): string {
    if (this.keptBytes === 0 && last.length <= this.bytesMax) return textOf(last);
    this.keep(last);
    const text = textOf(this.kept.subarray(0, this.keptBytes));
    this.kept = Buffer.alloc(0);
    this.keptBytes = 0;
    return text;
  }

  private keep(part: Buffer): void {
    const length = this.keptBytes + part.length;
    if (length > this.bytesMax) throw new TooLong(this.bytesMax);
    if (length > this.kept.length) {
      const longer = Buffer.allocUnsafe(Math.max(length, 2 * this.kept.length));
      this.kept.copy(longer, 0, 0, this.keptBytes);
      this.kept = longer;
    }
    part.copy(this.kept, this.keptBytes);
    this.keptBytes = length;
  }

  /** Processes a byte outside a string and returns whether it ends the top-level object. */
  private endsWith(byte: number): boolean {
    if (byte === quote) this.inString = true;
    else if (byte === openBrace || byte === 0x5b) this.depth += 1;
    else if (byte === 0x7d || byte === 0x5d) this.depth -= 1;
    return this.depth === 0;
  }
}

/** Decodes UTF-8. Invalid sequences are rejected, because replacing them could make two different names equal. */
function textOf(bytes: Buffer): string {
  if (!isUtf8(bytes)) throw new JsonProblem("invalid JSON: not valid UTF-8");
  return bytes.toString();
}

function byteOrEnd(chunk: Buffer, byte: number, from: number): number {
  const at = chunk.indexOf(byte, from);
  return at === -1 ? chunk.length : at;
}

/** Returns the offset of the next object, or the length of the chunk if there is none. */
function objectAt(chunk: Buffer, from: number): number {
  let at = from;
  while (isBlank(chunk[at])) at += 1;
  const found = chunk[at];
  if (found === undefined || found === openBrace) return at;
  throw new JsonProblem(`invalid JSON: expected an object, found ${shown(String.fromCharCode(found))}`);
}

function isBlank(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}
