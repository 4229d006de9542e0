/**
 * The format of an export: a JSON object a line, known by a member that only its kind has. Bytes that are text stand as text, others
 * in base64 under a name that says so. An export also describes itself in its first and last lines, by which a reader finds out
 * whether it was cut off or edited.
 */
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { Permission } from "../../../proto/gen/etcd/auth.js";
import { goQuote, InputError, parseInteger } from "../../base/go.js";
import { counted, leaseId } from "../../base/shown-numbers.js";
import { utf8Chunks } from "../../base/text.js";
import { ExitCode, Failure } from "../failure.js";
import { bytesMember } from "../values/report-json.js";
import { type Item, ItemReader, isDocument, keyOf } from "./json-documents.js";

/**
 * In the first line, for all lines after it. The hash in the last line is of lines exactly as `lineOf` writes them, so any change of
 * their text needs another version. Version 2 says when and by whom keys were last written; all else is version 1, which older ones read.
 */
const formatName = "litectl-export";
const formatVersions = { plain: 1, withTimes: 2 } as const;

/** The first line: from which cluster the keys are, and of which revision. */
interface HeaderRecord {
  readonly kind: "header";
  readonly clusterId: bigint;
  readonly revision: bigint;
  /** Empty if all keys were exported. */
  readonly prefix: Uint8Array;
  /** When the export began, as ISO 8601. */
  readonly time: string;
  /** Whether keys may have `modTime` and `modUser`. */
  readonly withTimes: boolean;
}
/** A lease. It stands before the first key that is attached to it. */
export interface LeaseRecord {
  readonly kind: "lease";
  readonly id: bigint;
  /** Seconds. */
  readonly grantedTtl: number;
  /** Seconds that were left when the lease was exported; 0 if it had ended. */
  readonly remainingTtl: number;
}
/** Keys stand in ascending order of their bytes. Revisions and version are information: an import cannot set them. */
export interface KeyRecord {
  readonly kind: "key";
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** 0n for none. */
  readonly lease: bigint;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: number;
  /** When the value was written, as RFC 3339; undefined if it is not known, or not exported. */
  readonly modTime?: string | undefined;
  readonly modUser?: string | undefined;
}
/** In the order of their numbers on the wire. */
export const permissionKinds = ["read", "write", "readwrite"] as const;

export interface PermissionRecord {
  readonly permission: (typeof permissionKinds)[number];
  readonly key: Uint8Array;
  /** Empty for a single key, one zero byte for all keys from `key` on. */
  readonly rangeEnd: Uint8Array;
}
/** Throws if the server knows more kinds than litectl. */
export function permissionRecord({ permType, key, rangeEnd }: Permission): PermissionRecord {
  const permission = permissionKinds[permType];
  if (permission === undefined) throw new Error(`the server names a permission of the unknown kind ${permType}`);
  return { permission, key, rangeEnd };
}

export interface RoleRecord {
  readonly kind: "role";
  readonly name: string;
  readonly permissions: readonly PermissionRecord[];
}
export interface UserRecord {
  readonly kind: "user";
  readonly name: string;
  readonly roles: readonly string[];
}
/** The last line: without it, something is missing. */
interface EndRecord {
  readonly kind: "end";
  readonly keys: number;
  readonly leases: number;
  /** Of all lines before this one as `lineOf` gives them, in hex. */
  readonly sha256: string;
}
/** What stands between the first line and the last. */
export type ContentRecord = LeaseRecord | KeyRecord | RoleRecord | UserRecord;
export type ExportRecord = HeaderRecord | ContentRecord | EndRecord;

/** The line of a record, with its line feed. */
export function lineOf(record: ExportRecord): string {
  switch (record.kind) {
    case "key":
      return keyLine(record);
    case "header": {
      const { clusterId, revision, prefix, time, withTimes } = record;
      const formatVersion = formatVersions[withTimes ? "withTimes" : "plain"];
      const from = prefix.length === 0 ? "" : `,${bytesMember("prefix", prefix)}`;
      return `{"format":"${formatName}","format_version":${formatVersion},"cluster_id":"${clusterId.toString(16)}","revision":${revision}${from},"time":${JSON.stringify(time)}}\n`;
    }
    case "lease":
      return `{"lease_id":"${leaseId(record.id)}","granted_ttl":${record.grantedTtl},"remaining_ttl":${record.remainingTtl}}\n`;
    case "role": {
      const permissions = record.permissions.map(({ permission, key, rangeEnd }) => {
        const end = rangeEnd.length === 0 ? "" : `,${bytesMember("range_end", rangeEnd)}`;
        return `{"permission":"${permission}",${bytesMember("key", key)}${end}}`;
      });
      return `{"role":${JSON.stringify(record.name)},"permissions":[${permissions.join(",")}]}\n`;
    }
    case "user":
      return `{"user":${JSON.stringify(record.name)},"roles":${JSON.stringify(record.roles)}}\n`;
    case "end":
      return `{"end":true,"keys":${record.keys},"leases":${record.leases},"sha256":${JSON.stringify(record.sha256)}}\n`;
  }
}

function keyLine({ key, value, lease, createRevision, modRevision, version, modTime, modUser }: KeyRecord): string {
  const attached = lease === 0n ? "" : `,"lease":"${leaseId(lease)}"`;
  const history = `"create_revision":${createRevision},"mod_revision":${modRevision},"version":${version}`;
  const time = modTime === undefined ? "" : `,"mod_time":${JSON.stringify(modTime)}`;
  const user = modUser === undefined ? "" : `,"mod_user":${JSON.stringify(modUser)}`;
  return `{${bytesMember("key", key)},${bytesMember("value", value)}${attached},${history}${time}${user}}\n`;
}

type Members = Readonly<Record<string, unknown>>;

/** What a line says. Throws InputError for what is no line of an export; its text continues a sentence that begins with "line 7". */
export function recordOf(line: string): ExportRecord {
  const members = parsed(line);
  if ("key" in members || "key_base64" in members) return keyRecord(members);
  if ("lease_id" in members) {
    const [id, grantedTtl] = [idIn(members, "lease_id"), countIn(members, "granted_ttl")];
    const remainingTtl = "remaining_ttl" in members ? countIn(members, "remaining_ttl") : grantedTtl;
    return { kind: "lease", id, grantedTtl, remainingTtl };
  }
  if ("role" in members) {
    const permissions = listIn(members, "permissions").map(permissionOf);
    return { kind: "role", name: textIn(members, "role"), permissions };
  }
  if ("user" in members) {
    const roles = listIn(members, "roles").map((role) => textOf(role, "roles"));
    return { kind: "user", name: textIn(members, "user"), roles };
  }
  if ("format" in members) return headerRecord(members);
  if ("end" in members) {
    const [keys, leases] = [countIn(members, "keys"), countIn(members, "leases")];
    return { kind: "end", keys, leases, sha256: textIn(members, "sha256") };
  }
  throw new InputError(
    "is no line of an export: it has neither a key nor a lease_id, a role, a user, a format or an end",
  );
}

function parsed(line: string): Members {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    // JavaScript's own error quotes the text, which may be a secret.
    throw new InputError("is no JSON: each line is an object of its own, as jq -c writes them");
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw new InputError("is no JSON object");
  // A member that is null counts as missing: jq writes null for every member that it was asked for and did not find.
  return Object.values(value).includes(null)
    ? Object.fromEntries(Object.entries(value).filter(([, content]) => content !== null))
    : (value as Members);
}

function headerRecord(members: Members): HeaderRecord {
  const [format, version] = [textIn(members, "format"), countIn(members, "format_version")];
  const { plain, withTimes } = formatVersions;
  if (format !== formatName || (version !== plain && version !== withTimes)) {
    const found = goQuote(Buffer.from(`${format} ${version}`));
    throw new InputError(`says that it is ${found}, and this litectl reads "${formatName} ${plain}" and ${withTimes}`);
  }
  return {
    kind: "header",
    clusterId: idIn(members, "cluster_id"),
    revision: BigInt(countIn(members, "revision")),
    prefix: bytesIn(members, "prefix") ?? new Uint8Array(),
    time: textIn(members, "time"),
    withTimes: version === withTimes,
  };
}

function keyRecord(members: Members): KeyRecord {
  const [key, value] = [bytesIn(members, "key"), bytesIn(members, "value")];
  if (key === undefined || key.length === 0) throw new InputError("has an empty key");
  if (value === undefined) throw new InputError("has a key and no value");
  return {
    kind: "key",
    key,
    value,
    lease: "lease" in members ? idIn(members, "lease") : 0n,
    createRevision: BigInt(optionalCountIn(members, "create_revision")),
    modRevision: BigInt(optionalCountIn(members, "mod_revision")),
    version: optionalCountIn(members, "version"),
    ...("mod_time" in members ? { modTime: textIn(members, "mod_time") } : {}),
    ...("mod_user" in members ? { modUser: textIn(members, "mod_user") } : {}),
  };
}

function permissionOf(value: unknown): PermissionRecord {
  const members: Members = { ...(typeof value === "object" ? value : undefined) };
  const permission = permissionKinds.find((kind) => kind === members["permission"]);
  if (permission === undefined) throw new InputError("has a permission that is not read, write or readwrite");
  const [key, rangeEnd] = [bytesIn(members, "key"), bytesIn(members, "range_end")];
  return { permission, key: key ?? new Uint8Array(), rangeEnd: rangeEnd ?? new Uint8Array() };
}

/** A surrogate without its other half is no character, and would turn into U+FFFD on its way to bytes. */
const halfCharacter = /\p{Surrogate}/u;
/** A quick test before the slow one: seldom has a text any surrogates, paired or not. */
const anyHalf = /[\ud800-\udfff]/;
const base64 = /^[A-Za-z0-9+/]*={0,2}$/;

/** undefined if the member is there under neither of its names. */
function bytesIn(members: Members, name: string): Uint8Array | undefined {
  const [plain, encoded] = [members[name], members[`${name}_base64`]];
  if (plain === undefined && encoded === undefined) return undefined;
  if (plain !== undefined && encoded !== undefined) throw new InputError(`has both ${name} and ${name}_base64`);
  if (typeof plain === "string") return Buffer.from(textOf(plain, name));
  if (typeof encoded === "string" && encoded.length % 4 === 0 && base64.test(encoded))
    return Buffer.from(encoded, "base64");
  throw new InputError(
    plain === undefined ? `has a ${name}_base64 that is no base64` : `has a ${name} that is no text`,
  );
}

function textIn(members: Members, name: string): string {
  return textOf(members[name], name);
}

function textOf(value: unknown, name: string): string {
  if (typeof value !== "string") throw new InputError(`has no text under ${name}`);
  if (anyHalf.test(value) && halfCharacter.test(value)) throw new InputError(`has half a character in its ${name}`);
  return value;
}

function countIn(members: Members, name: string): number {
  const value = members[name];
  // JSON.parse has rounded a number that is no safe integer.
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw new InputError(`has no whole number under ${name}`);
  }
  return Math.abs(value); // "-0" is a zero like any other
}

function optionalCountIn(members: Members, name: string): number {
  return name in members ? countIn(members, name) : 0;
}

function listIn(members: Members, name: string): readonly unknown[] {
  const value = members[name];
  if (!Array.isArray(value)) throw new InputError(`has no list under ${name}`);
  return value;
}

/** An id in hex, as litectl prints it. */
function idIn(members: Members, name: string): bigint {
  const digits = textIn(members, name);
  try {
    return name === "cluster_id"
      ? parseInteger(digits, { base: 16, sign: "unsigned" })
      : parseInteger(digits, { base: 16, sign: "signed" });
  } catch {
    throw new InputError(`has no id in hex under ${name}`);
  }
}

/** The longest line that is read. A value of 1.5 MiB, which is what servers take unless told otherwise, makes at most 3 MiB. */
const lineBytesMaxDefault = 64 * 1024 * 1024;
const lineFeed = 0x0a;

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
  for await (const chunk of chunks) {
    const records = document.take(chunk).flatMap((item) => reader.takeItem(item));
    if (records.length > 0) yield records;
  }
  if (document.cutIn !== undefined) throw notAnExport(`it is cut off in line ${document.cutIn}`);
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
  takeItem({ text, line }: Item): readonly Numbered<ContentRecord>[] {
    this.line = line;
    try {
      return this.sorted(keyOf(text) ?? recordOf(text));
    } catch (error) {
      // JavaScript's own error quotes the text, which may be a secret.
      if (error instanceof SyntaxError) throw this.refusal("has an object that is no JSON");
      throw error instanceof InputError ? this.refusal(error.message) : error;
    }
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
    return { edit: this.end === undefined ? undefined : this.editOf(this.end), isInOrder: this.isInOrder };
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
      return text === "" ? undefined : recordOf(text);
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
