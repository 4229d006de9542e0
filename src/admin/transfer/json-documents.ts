/**
 * A streaming parser for JSON documents that contain keys. It accepts the output of `etcdctl get -w json`, a response from the JSON
 * gateway, or a top-level array of keys. The JSON may be compact or indented. A document can be as large as the store, so it is read key by
 * key.
 */

import { InputError } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { fieldName } from "./export-format.js";
import type { Container } from "./foreign-json.js";

/** An object in the document, and the line on which it ends. */
export interface Item {
  readonly bytes: Buffer;
  readonly line: number;
  readonly container: Container;
  /** The 0-based index of the object's document in the input. */
  readonly document: number;
}

/** Whether the input starts like a JSON document rather than an export line. Undefined if `start` is too short to decide. */
export function isDocument(start: string): boolean | undefined {
  const text = start.trimStart();
  if (text.startsWith("[")) return true;
  const [, name, end] = /^\{\s*"(\w*)("?)/.exec(text) ?? [];
  if (end === '"') return ["header", "kvs", "more", "count"].includes(name ?? "");
  return /^(?:\{\s*(?:"\w*)?)?$/.test(text) ? undefined : false;
}

const [quote, backslash, lineFeed] = [0x22, 0x5c, 0x0a];
const [openBrace, closeBrace, openBracket, closeBracket] = [0x7b, 0x7d, 0x5b, 0x5d];

const comma = 0x2c;
const spaces: ReadonlySet<number> = new Set([0x20, 0x09, 0x0d, lineFeed]);
/** Maximum size of a response, excluding its keys. */
const envelopeBytesMax = 64 * 1024;

/**
 * Extracts the objects from each document's key list, which is either the top-level array or the "kvs" field. Also validates the JSON
 * around the list. The methods throw InputError. The messages are complete, so callers must not prepend a line number as they do for
 * `recordFromFields`.
 */
export class ItemReader {
  /** Set if the number of keys in a response differs from its `count`. */
  edit: string | undefined;
  private line = 1;
  private document = 0;
  private depth = 0;
  private isInText = false;
  private isEscaped = false;
  /** The most recent string at depth 1, truncated to the length needed to recognize "kvs". */
  private name = "";
  /** The nesting depth directly inside the key list, or 0 while the parser is outside the list. */
  private listDepth = 0;
  /** The buffered start of an object that continues in the next chunk. */
  private held: Uint8Array[] = [];
  private heldBytes = 0;
  /** The bytes of the current document without the content of its key list. `items` counts the objects in that list. */
  private envelope: number[] = [];
  private items = 0;
  /**
   * Number of keys that the previous response omitted because of a limit. If set, the next response must be the next page of the same
   * range.
   */
  private missing: number | undefined;
  private readonly bytesMax: number;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /**
   * Yields the objects that end in this chunk. Each object is yielded before parsing continues. This ensures that the earliest error in the
   * input is the one reported, regardless of chunk boundaries.
   */
  *take(chunk: Uint8Array): Generator<Item> {
    let start = this.held.length > 0 ? 0 : -1;
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at] ?? 0;
      if (byte === lineFeed) this.line++;
      if (start === -1 && this.beginsItem(byte)) start = at;
      this.step(byte);
      if (start === -1) continue;
      if (this.heldBytes + at - start >= this.bytesMax)
        throw this.lineError(`has an object of more than ${this.bytesMax} bytes`);
      if (this.depth !== this.listDepth) continue;
      const bytes = Buffer.concat([...this.held, chunk.subarray(start, at + 1)]);
      const container = this.listDepth === 1 ? "array" : "kvs";
      yield { bytes, line: this.line, container, document: this.document };
      [this.held, this.heldBytes, start] = [[], 0, -1];
      this.items++;
    }
    if (start !== -1) {
      this.held.push(Uint8Array.from(chunk.subarray(start)));
      this.heldBytes += chunk.length - start;
    }
  }

  /** Throws if the input is incomplete. */
  finish(): void {
    if (this.depth !== 0 || this.isInText) throw new InputError(`it is truncated in line ${this.line}`);
    if (this.missing !== undefined) throw incompleteResponseError();
  }

  /** Handles a byte that is not inside an object of the key list. Returns whether the byte starts such an object. */
  private beginsItem(byte: number): boolean {
    if (spaces.has(byte) && !this.isInText) return false;
    if (this.listDepth > 0 && byte !== closeBracket) {
      if (byte !== openBrace && byte !== comma) throw this.lineError("has a list element that is not an object");
      return byte === openBrace;
    }
    // Concatenated files may have a byte order mark between them.
    if (this.depth === 0 && [0xef, 0xbb, 0xbf].includes(byte)) return false;
    if (this.depth === 0 && byte !== openBrace && byte !== openBracket) throw this.lineError("has text after the JSON");
    if (this.envelope.push(byte) > envelopeBytesMax) throw this.lineError('has too much data outside the "kvs" field');
    return false;
  }

  private step(byte: number): void {
    if (this.isInText) this.inText(byte);
    else if (byte === quote) {
      this.isInText = true;
      if (this.depth === 1) this.name = "";
    } else if (byte === openBrace || byte === openBracket) {
      const isList = this.depth === 0 || (this.depth === 1 && this.name === "kvs" && this.listDepth === 0);
      if (byte === openBracket && isList) this.listDepth = this.depth + 1;
      this.depth++;
    } else if (byte === closeBrace || byte === closeBracket) {
      this.depth--;
      if (this.depth < this.listDepth) this.listDepth = 0;
      if (this.depth === 0) this.endDocument();
    }
  }

  private inText(byte: number): void {
    if (this.isEscaped) this.isEscaped = false;
    else if (byte === backslash) this.isEscaped = true;
    else if (byte === quote) this.isInText = false;
    else if (this.depth === 1 && this.name.length < 4) this.name += String.fromCharCode(byte);
  }

  private endDocument(): void {
    const { items } = this;
    const { header: _, kvs, more, count: given, ...others } = this.parseEnvelope();
    [this.envelope, this.items] = [[], 0];
    this.document++;
    const [unknown] = Object.keys(others);
    if (unknown !== undefined)
      throw this.lineError(`has the field ${fieldName(unknown)}, which does not appear in the output of 'get -w json'`);
    if (!Array.isArray(kvs ?? [])) throw this.lineError('has a "kvs" field that is not an array');
    const count = Number(given ?? items);
    if (this.missing !== undefined && count !== this.missing) throw incompleteResponseError();
    if (items === 0 && count > 0)
      throw new InputError("it has a count but no keys, like the output of 'get --count-only'");
    this.missing = more === true ? count - items : undefined;
    if (more !== true && count !== items) this.edit ??= `it has ${formatCount(items, "key")} instead of ${count}`;
  }

  private parseEnvelope(): Readonly<Record<string, unknown>> {
    try {
      return JSON.parse(Buffer.from(this.envelope).toString()) as Record<string, unknown>;
    } catch {
      // Do not include the error from JSON.parse. It quotes the input, which may contain a secret.
      throw this.lineError("ends a document that is not valid JSON");
    }
  }

  private lineError(problem: string): InputError {
    return new InputError(`line ${this.line} ${problem}`);
  }
}

function incompleteResponseError(): InputError {
  return new InputError(
    "it contains only some of the keys (\"more\" is true): run 'get' without --limit, or extract these keys with 'jq .kvs'",
  );
}
