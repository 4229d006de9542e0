/** Reads the input of an import, and rejects it if it is incomplete or could be misinterpreted. */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { InputError } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { utf8Chunks } from "../../base/text/text-encoding.js";
import { OperationError } from "../operation-error.js";
import {
  type ContentRecord,
  type EndRecord,
  type ExportRecord,
  formatRecord,
  isBase64,
  parseFields,
  recordFromFields,
} from "./export-format.js";
import { type Container, etcdKey, fromConsul, isConsulKey, isEtcdKey, looksEncoded } from "./foreign-json.js";
import { type Item, ItemReader, isDocument } from "./json-documents.js";
import { checkFields } from "./unknown-fields.js";

/** Maximum line length. A value of 1.5 MiB, the default server limit, takes at most 3 MiB in an export. */
export const lineBytesMaxDefault: number = 64 * 1024 * 1024;
const lineFeed = 0x0a;

export interface ReadOptions {
  /**
   * Whether to verify the export's hash and counts. "skip" accepts a filtered or edited export, but still requires its end record (last
   * line).
   */
  readonly hash: "check" | "skip";
  readonly lineBytesMax?: number;
  /** Called after the whole input has been read without errors. */
  readonly onEnd?: (findings: Findings) => void;
}

export interface Findings {
  readonly keys: number;
  /** Whether the keys are in strictly ascending byte order, which rules out duplicates. */
  readonly isInOrder: boolean;
  /** Set if the input is the output of `consul kv export`. */
  readonly isConsul?: true;
  /** Set if the input is an export of one prefix. */
  readonly prefix?: Uint8Array;
}

/** A record with its 1-based line number. */
export interface Numbered<T> {
  readonly record: T;
  readonly line: number;
}

/**
 * Yields the content records of the input. The input can be an export, hand-written JSON lines, or etcd's JSON output, in any common text
 * encoding. Throws OperationError if a line is invalid, or after the last record if the export is truncated or fails its hash.
 */
export async function* readExport(
  chunks: AsyncIterable<Uint8Array>,
  { hash: hashMode, lineBytesMax = lineBytesMaxDefault, onEnd }: ReadOptions,
): AsyncGenerator<readonly Numbered<ContentRecord>[]> {
  const reader = new ExportReader(hashMode);
  const text = await detectFormat(utf8Chunks(chunks));
  if (text.isDocument) yield* documentRecords(text.chunks, reader, lineBytesMax);
  else {
    for await (const lines of splitLines(text.chunks, lineBytesMax)) {
      const records = lines.flatMap((line) => reader.take(line));
      if (records.length > 0) yield records;
    }
  }
  const findings = reader.finish();
  onEnd?.(findings);
}

/** Peeks at the start of the input to distinguish a JSON document from JSON lines. Anything that is not a document is parsed as lines. */
async function detectFormat(
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly isDocument: boolean; readonly chunks: AsyncIterable<Uint8Array> }> {
  const remaining = chunks[Symbol.asyncIterator]();
  const seen: Uint8Array[] = [];
  let isJsonDocument: boolean | undefined;
  while (isJsonDocument === undefined) {
    const { done, value } = await remaining.next();
    if (done === true) break;
    seen.push(Uint8Array.from(value));
    isJsonDocument = isDocument(Buffer.concat(seen).toString());
  }
  async function* allChunks(): AsyncGenerator<Uint8Array> {
    yield* seen;
    for (let next = await remaining.next(); next.done !== true; next = await remaining.next()) yield next.value;
  }
  return { isDocument: isJsonDocument === true, chunks: allChunks() };
}

/**
 * Yields the records of a JSON document. The document can be the output of `etcdctl get -w json`, a response from the JSON gateway, or an
 * export that was converted to an array.
 */
async function* documentRecords(
  chunks: AsyncIterable<Uint8Array>,
  reader: ExportReader,
  bytesMax: number,
): AsyncGenerator<readonly Numbered<ContentRecord>[]> {
  const document = new ItemReader(bytesMax);
  try {
    for await (const chunk of chunks) {
      const records = Array.from(document.take(chunk), (item) => reader.takeItem(item)).flat();
      if (records.length > 0) yield records;
    }
    document.finish();
  } catch (error) {
    throw error instanceof InputError ? invalidExport(error.message) : error;
  }
  reader.documentEdit = document.edit;
}

/** Yields the complete lines of each chunk, with their line feeds. If a line is too long, yields the preceding lines and then throws. */
async function* splitLines(chunks: AsyncIterable<Uint8Array>, bytesMax: number): AsyncGenerator<readonly Buffer[]> {
  let held: Buffer[] = [];
  let heldBytes = 0;
  for await (const chunk of chunks) {
    const lines: Buffer[] = [];
    let remaining = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    for (
      let end = remaining.indexOf(lineFeed);
      end !== -1 && heldBytes + end <= bytesMax;
      end = remaining.indexOf(lineFeed)
    ) {
      const line = remaining.subarray(0, end + 1);
      lines.push(heldBytes === 0 ? line : Buffer.concat([...held, line]));
      [held, heldBytes] = [[], 0];
      remaining = remaining.subarray(end + 1);
    }
    if (lines.length > 0) yield lines;
    if (remaining.length > 0) held.push(remaining);
    heldBytes += remaining.length;
    if (heldBytes > bytesMax) throw invalidExport(`a line is longer than ${bytesMax} bytes`);
  }
  if (heldBytes > 0) yield [Buffer.concat(held)];
}

/** Reads an export line by line and verifies it against its header and its end record. */
class ExportReader {
  /** Set if the number of keys in an etcd response differs from its `count`. */
  documentEdit: string | undefined;
  /**
   * The number of keys seen in each format. `etcd` counts base64 keys, and `text` counts plain-text keys that have a `mod_revision`. An
   * input must not mix the two formats.
   */
  private readonly forms = { etcd: 0, text: 0 };
  /** Whether all text values so far look like base64. Undefined before the first value. */
  private isAllEncoded: boolean | undefined;
  /**
   * State of the current JSON document. `document` is its index in the input. `line` is the line of its first key in etcd's format.
   * `hasValue` is set once any key in etcd's format has a value.
   */
  private response: { readonly document: number; line?: number; hasValue?: true } = { document: 0 };
  private readonly hashMode: ReadOptions["hash"];
  /**
   * The hash of the lines as formatted by `formatRecord`. The raw input is not hashed, because an editor may have changed whitespace and
   * line endings.
   */
  private readonly hash = createHash("sha256");
  private readonly found = { keys: 0, leases: 0 };
  private line = 0;
  /** Whether the export's header line was seen. */
  private isExport = false;
  private end: EndRecord | undefined;
  /** Whether there are records before the export's header or after its end record. */
  private hasExtraRecords = false;
  private isEmpty = true;
  private isConsul = false;
  private scope: Pick<Findings, "prefix"> = {};
  private isInOrder = true;
  private lastKey: Uint8Array = new Uint8Array();

  constructor(hashMode: ReadOptions["hash"]) {
    this.hashMode = hashMode;
  }

  /** Parses the next line. Returns no record for a blank line, the header or the end record. */
  take(bytes: Buffer): readonly Numbered<ContentRecord>[] {
    this.line++;
    const record = this.read(bytes);
    return record === undefined ? [] : this.accept(record);
  }

  /** Like `take`, for an object in a document. */
  takeItem({ bytes, line, container, document }: Item): readonly Numbered<ContentRecord>[] {
    if (document !== this.response.document) {
      this.checkValues();
      this.response = { document };
    }
    this.line = line;
    try {
      if (!isUtf8(bytes)) throw new InputError("is not valid UTF-8");
      return this.accept(this.parse(bytes.toString(), container));
    } catch (error) {
      throw error instanceof InputError ? lineError(this.line, error.message) : error;
    }
  }

  private parse(text: string, container: Container): ExportRecord {
    const given = parseFields(text, container === "line" ? undefined : "has an object that is not valid JSON");
    const members = isConsulKey(given, container) ? fromConsul(given) : given;
    this.isConsul ||= members !== given;
    const isEtcd = !this.isExport && isEtcdKey(members, container);
    const record = isEtcd ? etcdKey(members, text) : recordFromFields(members);
    checkFields(members, record.kind);
    const { key, value = "" } = members;
    // With a revision, `isEtcdKey` has already determined the encoding.
    if (!isEtcd && !this.isExport && value !== "" && !("mod_revision" in members))
      this.isAllEncoded =
        this.isAllEncoded !== false && (looksEncoded(value) || (looksEncoded(key) && isBase64(value)));
    if (isEtcd) this.forms.etcd++;
    else if ("mod_revision" in members) this.forms.text++;
    if (isEtcd) this.response.line ??= this.line;
    if (isEtcd && "value" in members) this.response.hasValue = true;
    if (this.forms.etcd > 0 && this.forms.text > 0) {
      throw new InputError(
        'mixes base64 keys with plain-text keys: if all keys are plain text, remove their "mod_revision" fields',
      );
    }
    return record;
  }

  private accept(record: ExportRecord): readonly Numbered<ContentRecord>[] {
    this.isEmpty = false;
    if (record.kind === "end") {
      if (this.end !== undefined) throw lineError(this.line, "ends a second export: were two files concatenated?");
      this.end = record;
      return [];
    }
    if (record.kind === "header") {
      if (this.isExport) throw lineError(this.line, "starts a second export: were two files concatenated?");
      this.isExport = true;
      if (record.prefix.length > 0) this.scope = { prefix: record.prefix };
    }
    if (!this.isExport || this.end !== undefined) this.hasExtraRecords = true;
    else if (this.hashMode === "check") this.hash.update(formatRecord(record));
    if (record.kind === "header") return [];
    if (record.kind === "key") this.count(record.key);
    if (record.kind === "lease") this.found.leases++;
    return [{ record, line: this.line }];
  }

  /** Returns the findings at the end of the input. Throws if the export is incomplete, changed or ambiguous. */
  finish(): Findings {
    if (this.isEmpty) throw invalidExport("it is empty");
    if (this.isExport && this.end === undefined) {
      throw invalidExport(`it is truncated after line ${this.line}: its last line is missing`);
    }
    if (!this.isExport && this.end !== undefined) throw invalidExport("it is truncated: its first line is missing");
    this.checkValues();
    const edit = this.end === undefined ? this.documentEdit : this.detectEdit(this.end);
    if (edit !== undefined && this.hashMode === "check")
      throw invalidExport(`${edit}. If it was filtered or edited on purpose, run litectl with --skip-hash-check`);
    if (this.isAllEncoded === true)
      throw invalidExport(
        'every value looks like base64. To decode the values, rename "value" to "value_base64", and "key" to "key_base64" if the keys ' +
          "are encoded too. To store them as they are, convert the input with: jq -c '.value_base64 = (.value | @base64) | del(.value)'",
      );
    return {
      keys: this.found.keys,
      isInOrder: this.isInOrder,
      ...this.scope,
      ...(this.isConsul ? { isConsul: true } : {}),
    };
  }

  /**
   * Throws if the current etcd response looks like the output of a keys-only read. etcd also omits empty values, so this throws only if
   * every value in the response is missing.
   */
  private checkValues(): void {
    const { line, hasValue } = this.response;
    if (line === undefined || hasValue) return;
    throw invalidExport(
      `the response at line ${line} has no values, like the output of 'get --keys-only'. If its values are really empty, convert the input with: jq -c '.kvs[] | {key_base64: .key, value_base64: (.value // "")}'`,
    );
  }

  private detectEdit({ keys, leases, sha256 }: EndRecord): string | undefined {
    const { found } = this;
    if (keys !== found.keys) return `it has ${formatCount(found.keys, "key")} instead of ${keys}`;
    if (leases !== found.leases) return `it has ${formatCount(found.leases, "lease")} instead of ${leases}`;
    return this.hasExtraRecords || this.hash.digest("hex") !== sha256
      ? "its content does not match its hash"
      : undefined;
  }

  private count(key: Uint8Array): void {
    this.found.keys++;
    if (Buffer.compare(this.lastKey, key) >= 0) this.isInOrder = false;
    this.lastKey = key;
  }

  /** Parses one line. Returns undefined for a blank line. */
  private read(bytes: Buffer): ExportRecord | undefined {
    const isTruncated = this.isExport && this.end === undefined && bytes.at(-1) !== lineFeed;
    try {
      if (!isUtf8(bytes)) throw new InputError("is not valid UTF-8");
      // `trim` also removes a byte order mark, which concatenated files can have in the middle.
      const text = bytes.toString().trim();
      return text === "" ? undefined : this.parse(text, "line");
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw isTruncated ? invalidExport(`it is truncated in line ${this.line}`) : lineError(this.line, error.message);
    }
  }
}

export function lineError(line: number, problem: string): OperationError {
  return invalidExport(`line ${line} ${problem}`);
}

function invalidExport(problem: string): OperationError {
  return new OperationError("input", `invalid export: ${problem}`);
}
