/** Reads the input of an import, and refuses it if it is incomplete or would be misread. */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { InputError } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
import { utf8Chunks } from "../../base/text.js";
import { ExitCode, Failure } from "../failure.js";
import {
  type ContentRecord,
  type EndRecord,
  type ExportRecord,
  fieldName,
  lineOf,
  membersOf,
  recordIn,
} from "./export-file.js";
import {
  type Container,
  etcdKey,
  fromConsul,
  ignoredFields,
  isConsulKey,
  isEtcdKey,
  looksEncoded,
} from "./foreign-keys.js";
import { type Item, ItemReader, isDocument } from "./json-documents.js";

/** The longest line that is read. A value of 1.5 MiB, the servers' default limit, takes at most 3 MiB. */
const lineBytesMaxDefault = 64 * 1024 * 1024;
const lineFeed = 0x0a;
/** Unknown fields that a warning names. */
const ignoredMax = 5;

export interface ReadOptions {
  /** "skip" accepts an export that was filtered or edited; its last line still has to be there. */
  readonly hash: "check" | "skip";
  readonly lineBytesMax?: number;
  /** Called when everything was read and nothing was refused. */
  readonly onEnd?: (findings: Findings) => void;
}

export interface Findings {
  /** What shows that an export was edited; undefined if nothing does, or if there is no last line to tell. */
  readonly edit: string | undefined;
  /** Whether the keys stand in the order of their bytes, and so each only once. */
  readonly isInOrder: boolean;
  /** About fields that are not imported, and values that may be base64; undefined if there are none. */
  readonly warning?: string | undefined;
}

/** A record, and the number of its line, from 1. */
export interface Numbered<T> {
  readonly record: T;
  readonly line: number;
}

/**
 * The records between the first and the last line of an export, of lines that were written by hand, or of what etcd has printed, in any
 * encoding that an editor saves. Throws Failure (3) for other lines, and at the end for an export that was cut off.
 */
export async function* contentOf(
  chunks: AsyncIterable<Uint8Array>,
  { hash: checking, lineBytesMax = lineBytesMaxDefault, onEnd }: ReadOptions,
): AsyncGenerator<readonly Numbered<ContentRecord>[]> {
  const reader = new ExportReader(checking);
  const text = await begun(utf8Chunks(chunks));
  if (text.isDocument) yield* documentRecords(text.chunks, reader, lineBytesMax);
  else {
    for await (const lines of linesOf(text.chunks, lineBytesMax)) {
      const records = lines.flatMap((line) => reader.take(line));
      if (records.length > 0) yield records;
    }
  }
  const findings = reader.finish();
  onEnd?.(findings);
}

/** Looks at the beginning. What is no document is taken for lines, and refused as such. */
async function begun(
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly isDocument: boolean; readonly chunks: AsyncIterable<Uint8Array> }> {
  const rest = chunks[Symbol.asyncIterator]();
  const seen: Uint8Array[] = [];
  let isOne: boolean | undefined;
  while (isOne === undefined) {
    const { done, value } = await rest.next();
    if (done === true) break;
    seen.push(Uint8Array.from(value));
    isOne = isDocument(Buffer.concat(seen).toString());
  }
  async function* all(): AsyncGenerator<Uint8Array> {
    yield* seen;
    for (let next = await rest.next(); next.done !== true; next = await rest.next()) yield next.value;
  }
  return { isDocument: isOne === true, chunks: all() };
}

/** The keys in what `etcdctl get -w json` or the gateway has printed, or the lines of an export that were made a list. */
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
    throw error instanceof InputError ? notAnExport(error.message) : error;
  }
  reader.documentEdit = document.edit;
}

/** The whole lines of each chunk, with their line feeds. Throws at a line that is too long, after it has given those before it. */
async function* linesOf(chunks: AsyncIterable<Uint8Array>, bytesMax: number): AsyncGenerator<readonly Buffer[]> {
  let held: Buffer[] = [];
  let heldBytes = 0;
  for await (const chunk of chunks) {
    const lines: Buffer[] = [];
    let rest = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    for (let end = rest.indexOf(lineFeed); end !== -1 && heldBytes + end <= bytesMax; end = rest.indexOf(lineFeed)) {
      const line = rest.subarray(0, end + 1);
      lines.push(heldBytes === 0 ? line : Buffer.concat([...held, line]));
      [held, heldBytes] = [[], 0];
      rest = rest.subarray(end + 1);
    }
    if (lines.length > 0) yield lines;
    if (rest.length > 0) held.push(rest);
    heldBytes += rest.length;
    if (heldBytes > bytesMax) throw notAnExport(`a line is longer than ${bytesMax} bytes`);
  }
  if (heldBytes > 0) yield [Buffer.concat(held)];
}

/** Reads an export line by line, and checks it against what it says of itself. */
class ExportReader {
  /** Set if an etcd response has another number of keys than its count. */
  documentEdit: string | undefined;
  private readonly ignored = new Set<string>();
  /** Keys in etcd's form, and keys with revisions that are text. */
  private readonly forms = { etcd: 0, text: 0 };
  /** Whether all values given as text so far look like base64; undefined before the first. */
  private isAllEncoded: boolean | undefined;
  /** The current document: the line of its first key in etcd's form, and whether any such key has a value. */
  private response: { readonly document: number; line?: number; hasValue?: true } = { document: 0 };
  private readonly checking: ReadOptions["hash"];
  /** Of the lines as `lineOf` writes them, and not of the bytes that were read: an editor may have changed blanks and line ends. */
  private readonly hash = createHash("sha256");
  private readonly found = { keys: 0, leases: 0 };
  private line = 0;
  /** Whether the first line of an export was seen. */
  private isExport = false;
  private end: EndRecord | undefined;
  /** Whether there are records before the first line of the export, or after its last one. */
  private isExtended = false;
  private isEmpty = true;
  private isInOrder = true;
  private lastKey: Uint8Array = new Uint8Array();

  constructor(checking: ReadOptions["hash"]) {
    this.checking = checking;
  }

  /** The record of the next line; none for a blank line, and for the first and the last line of an export. */
  take(bytes: Buffer): readonly Numbered<ContentRecord>[] {
    this.line++;
    const record = this.read(bytes);
    return record === undefined ? [] : this.sorted(record);
  }

  /** The same for an object of a document. */
  takeItem({ bytes, line, container, document }: Item): readonly Numbered<ContentRecord>[] {
    if (document !== this.response.document) {
      this.checkValues();
      this.response = { document };
    }
    this.line = line;
    try {
      if (!isUtf8(bytes)) throw new InputError("is no UTF-8");
      return this.sorted(this.parse(bytes.toString(), container));
    } catch (error) {
      throw error instanceof InputError ? this.refusal(error.message) : error;
    }
  }

  private parse(text: string, container: Container): ExportRecord {
    const given = membersOf(text, container === "line" ? undefined : "has an object that is no JSON");
    const members = isConsulKey(given, container) ? fromConsul(given) : given;
    const isEtcd = !this.isExport && isEtcdKey(members, container);
    const record = isEtcd ? etcdKey(members, text) : recordIn(members);
    for (const name of ignoredFields(members, record.kind)) if (this.ignored.size < ignoredMax) this.ignored.add(name);
    const { value = "" } = members;
    if (!isEtcd && !this.isExport && value !== "")
      this.isAllEncoded = this.isAllEncoded !== false && looksEncoded(value);
    if (isEtcd) this.forms.etcd++;
    else if ("mod_revision" in members) this.forms.text++;
    if (isEtcd) this.response.line ??= this.line;
    if (isEtcd && "value" in members) this.response.hasValue = true;
    if (this.forms.etcd > 0 && this.forms.text > 0) {
      throw new InputError(
        "mixes keys in base64 with keys as text: remove mod_revision from all of them if they are text",
      );
    }
    return record;
  }

  private sorted(record: ExportRecord): readonly Numbered<ContentRecord>[] {
    this.isEmpty = false;
    if (record.kind === "end") {
      if (this.end !== undefined) throw this.refusal("ends another export: two files in one?");
      this.end = record;
      return [];
    }
    if (record.kind === "header") {
      if (this.isExport) throw this.refusal("begins another export: two files in one?");
      this.isExport = true;
    }
    if (!this.isExport || this.end !== undefined) this.isExtended = true;
    else if (this.checking === "check") this.hash.update(lineOf(record));
    if (record.kind === "header") return [];
    if (record.kind === "key") this.count(record.key);
    if (record.kind === "lease") this.found.leases++;
    return [{ record, line: this.line }];
  }

  /** Throws if a part of an export is missing. */
  finish(): Findings {
    if (this.isEmpty) throw notAnExport("it is empty");
    if (this.isExport && this.end === undefined) {
      throw notAnExport(`it is cut off after line ${this.line}: its last line is missing`);
    }
    if (!this.isExport && this.end !== undefined) throw notAnExport("it is cut off: its first line is missing");
    this.checkValues();
    const documentEdit = this.checking === "skip" ? undefined : this.documentEdit;
    return {
      edit: this.end === undefined ? documentEdit : this.editOf(this.end),
      isInOrder: this.isInOrder,
      warning: this.warning(),
    };
  }

  private warning(): string | undefined {
    const warnings = [
      this.ignored.size > 0 && `unknown fields are not imported: ${[...this.ignored].map(fieldName).join(", ")}`,
      this.isAllEncoded === true &&
        "every value looks like base64 but is imported as text: to decode fields, name them value_base64 and key_base64",
    ];
    return warnings.filter(Boolean).join("; ") || undefined;
  }

  /** etcd omits empty values, so only a whole response without values shows that they were left out. */
  private checkValues(): void {
    const { line, hasValue } = this.response;
    if (line === undefined || hasValue) return;
    throw notAnExport(
      `the response at line ${line} has no values, like the output of get --keys-only. If its values are really empty, convert the input with: jq -c '.kvs[] | {key_base64: .key, value_base64: (.value // "")}'`,
    );
  }

  private editOf({ keys, leases, sha256 }: EndRecord): string | undefined {
    if (this.checking === "skip") return undefined;
    const { found } = this;
    if (keys !== found.keys) return `it has ${counted(found.keys, "key")}, and had ${keys}`;
    if (leases !== found.leases) return `it has ${counted(found.leases, "lease")}, and had ${leases}`;
    return this.isExtended || this.hash.digest("hex") !== sha256 ? "its hash is of other lines" : undefined;
  }

  private count(key: Uint8Array): void {
    this.found.keys++;
    if (Buffer.compare(this.lastKey, key) >= 0) this.isInOrder = false;
    this.lastKey = key;
  }

  /** undefined for a blank line. */
  private read(bytes: Buffer): ExportRecord | undefined {
    const isCut = this.isExport && this.end === undefined && bytes.at(-1) !== lineFeed;
    try {
      if (!isUtf8(bytes)) throw new InputError("is no UTF-8");
      // A byte order mark counts as a blank, too: files that were joined have one in the middle.
      const text = bytes.toString().trim();
      return text === "" ? undefined : this.parse(text, "line");
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw isCut ? notAnExport(`it is cut off in line ${this.line}`) : this.refusal(error.message);
    }
  }

  private refusal(problem: string): Failure {
    return notAnExport(`line ${this.line} ${problem}`);
  }
}

export function notAnExport(problem: string): Failure {
  return new Failure(ExitCode.InvalidInput, `this export cannot be used: ${problem}`);
}
