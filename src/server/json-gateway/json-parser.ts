/**
 * A JSON parser that is as strict as the protobuf JSON mapping requires, and a splitter that divides a byte stream into JSON objects. The
 * parser differs from `JSON.parse` in three ways:
 *
 * - It preserves every digit of a number, because lease IDs exceed JavaScript's precision.
 * - It rejects duplicate names.
 * - It returns objects as Maps, so that a name such as `__proto__` has no special meaning.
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

/**
 * Maximum nesting depth of objects and arrays in the parser. Later validation of the request is stricter, so the usable depth is about a
 * third lower.
 */
export const jsonDepthMax = 200;

const literals = { t: ["true", true], f: ["false", false], n: ["null", null] } as const;
const numberAt = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const whitespaceAt = /[ \t\r\n]*/y;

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
    if (this.consume("}")) return members;
    do {
      if (this.next() !== '"') throw this.unexpected("a quoted field name");
      const name = this.string();
      if (members.has(name)) throw new JsonProblem(`duplicate field ${quoteForError(name)}`);
      if (!this.consume(":")) throw this.unexpected('":"');
      members.set(name, this.value(depth + 1));
    } while (this.consume(","));
    if (!this.consume("}")) throw this.unexpected('"," or "}"');
    return members;
  }

  private array(depth: number): readonly JsonValue[] {
    const items: JsonValue[] = [];
    this.at += 1;
    if (this.consume("]")) return items;
    do items.push(this.value(depth + 1));
    while (this.consume(","));
    if (!this.consume("]")) throw this.unexpected('"," or "]"');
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
  private isEscaped(position: number): boolean {
    let before = position - 1;
    while (this.text.charCodeAt(before) === 0x5c) before -= 1;
    return (position - before) % 2 === 0;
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
    whitespaceAt.lastIndex = this.at;
    whitespaceAt.exec(this.text);
    this.at = whitespaceAt.lastIndex;
    return this.text.charAt(this.at);
  }

  private consume(char: string): boolean {
    if (this.next() !== char) return false;
    this.at += 1;
    return true;
  }

  private unexpected(wanted: string): JsonProblem {
    const found = this.text.charAt(this.at);
    const what = found === "" ? "end of input" : quoteForError(found);
    return new JsonProblem(`invalid JSON at character ${this.at + 1}: expected ${wanted}, found ${what}`);
  }
}

const quotedCharactersMax = 40;

/** Quotes client input for an error message, truncating it and escaping terminal control characters. */
export function quoteForError(text: string): string {
  const quoted = JSON.stringify(text.slice(0, quotedCharactersMax));
  return quoted.replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

function indexOrEnd(text: string, char: string, from: number): number {
  const at = text.indexOf(char, from);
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
  private pending: Buffer = Buffer.alloc(0);
  private pendingBytes = 0;
  private depth = 0;
  private inString = false;
  /**
   * Number of bytes to skip at the start of the next chunk: 1 if the previous chunk ended in the middle of a backslash escape, otherwise 0.
   */
  private escapedBytes = 0;

  /** `bytesMax` is the size limit per object. */
  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Buffered bytes of the incomplete object. */
  get leftBytes(): number {
    return this.pendingBytes;
  }

  /**
   * Yields the objects that end in this chunk. The chunk is scanned lazily, so exhaust the generator before calling `push` again. Throws
   * `JsonProblem` or `TooLong`, after which the splitter is unusable.
   */
  *push(chunk: Buffer): Generator<string, void> {
    let from = this.depth > 0 ? 0 : findObjectStart(chunk, 0);
    let at = from + this.escapedBytes;
    let escapeAt = -1;
    let quoteAt = -1;
    while (at < chunk.length) {
      if (this.inString) {
        // `Buffer.indexOf` is the fastest way to scan long strings. The positions of the next backslash and the next quote are cached to
        // keep the scan linear.
        if (escapeAt < at) escapeAt = byteOrEnd(chunk, backslash, at);
        if (quoteAt < at) quoteAt = byteOrEnd(chunk, quote, at);
        this.inString = escapeAt < quoteAt || quoteAt === chunk.length;
        at = escapeAt < quoteAt ? escapeAt + 2 : Math.min(quoteAt + 1, chunk.length);
      } else if (this.closesObject(chunk[at] ?? 0)) {
        yield this.completeObject(chunk.subarray(from, at + 1));
        from = findObjectStart(chunk, at + 1);
        at = from;
      } else at += 1;
    }
    this.escapedBytes = at - chunk.length;
    if (from < chunk.length) this.append(chunk.subarray(from));
  }

  private completeObject(last: Buffer): string {
    if (this.pendingBytes === 0 && last.length <= this.bytesMax) return decodeUtf8(last);
    this.append(last);
    const text = decodeUtf8(this.pending.subarray(0, this.pendingBytes));
    this.pending = Buffer.alloc(0);
    this.pendingBytes = 0;
    return text;
  }

  private append(part: Buffer): void {
    const length = this.pendingBytes + part.length;
    if (length > this.bytesMax) throw new TooLong(this.bytesMax);
    if (length > this.pending.length) {
      const longer = Buffer.allocUnsafe(Math.max(length, 2 * this.pending.length));
      this.pending.copy(longer, 0, 0, this.pendingBytes);
      this.pending = longer;
    }
    part.copy(this.pending, this.pendingBytes);
    this.pendingBytes = length;
  }

  /** Processes a byte outside a string and returns whether it ends the top-level object. */
  private closesObject(byte: number): boolean {
    if (byte === quote) this.inString = true;
    else if (byte === openBrace || byte === 0x5b) this.depth += 1;
    else if (byte === 0x7d || byte === 0x5d) this.depth -= 1;
    return this.depth === 0;
  }
}

/** Decodes UTF-8. Invalid sequences are rejected, because replacing them could make two different names equal. */
function decodeUtf8(bytes: Buffer): string {
  if (!isUtf8(bytes)) throw new JsonProblem("invalid JSON: not valid UTF-8");
  return bytes.toString();
}

function byteOrEnd(chunk: Buffer, byte: number, from: number): number {
  const at = chunk.indexOf(byte, from);
  return at === -1 ? chunk.length : at;
}

/** Returns the offset of the next object, or the length of the chunk if there is none. */
function findObjectStart(chunk: Buffer, from: number): number {
  let at = from;
  while (isWhitespace(chunk[at])) at += 1;
  const found = chunk[at];
  if (found === undefined || found === openBrace) return at;
  throw new JsonProblem(`invalid JSON: expected an object, found ${quoteForError(String.fromCharCode(found))}`);
}

function isWhitespace(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}
