/**
 * Messages between JSON and protobuf, by protobuf's mapping as etcd applies it: names as in the .proto files
 * (lowerCamel ones are accepted, too), 64-bit numbers and bytes as strings, zeros left out, unknown fields and enum
 * words ignored. A generated table (`scripts/json-fields.mjs`) has the fields. protobuf's own library needs 70 ms for a
 * mebibyte of requests and 300 ms for one of answers, in which time no other client would be served.
 */
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { enums, type JsonField, messages } from "../../../proto/gen/etcd/json-fields.js";
import { invariant } from "../../base/invariant.js";
import { JsonNumber, JsonProblem, type JsonValue } from "./json-text.js";

const { Varint: varint, LengthDelimited: delimited } = WireType;

/** A request in protobuf. Throws a JsonProblem that names the field. */
export function encodeJson(type: string, value: JsonValue): Uint8Array {
  const writer = new BinaryWriter();
  writeMessage(writer, messageType(type), value);
  return writer.finish();
}

function writeMessage(writer: BinaryWriter, type: MessageType, value: JsonValue): void {
  if (!(value instanceof Map)) throw new JsonProblem(`expected an object for ${type.name}, got ${describe(value)}`);
  const seen = new Set<string>();
  for (const [name, member] of value as ReadonlyMap<string, JsonValue>) {
    const field = type.byName.get(name);
    if (field === undefined) continue;
    // A field has two names, and may only come under one of them.
    if (seen.has(field.name)) throw new JsonProblem(`duplicate field ${JSON.stringify(name)}`);
    seen.add(field.name);
    if (member === null) continue;
    if (field.oneof !== undefined) {
      const choice = `one of ${field.oneof}`;
      if (seen.has(choice)) throw new JsonProblem(`${choice} is already set, and ${name} is another one`);
      seen.add(choice);
    }
    if (field.repeated !== true) writeField(writer, field, member);
    else if (Array.isArray(member)) for (const item of member) writeField(writer, field, item);
    else throw invalid(field, member, "repeated ");
  }
}

function writeField(writer: BinaryWriter, field: JsonField, value: JsonValue): void {
  switch (field.kind) {
    case "message":
      writer.tag(field.number, delimited).fork();
      writeMessage(writer, messageType(field.type), value);
      return void writer.join();
    case "bytes":
      return void writer.tag(field.number, delimited).bytes(bytesOf(field, value));
    case "string":
      // Half of a surrogate pair would be written as another character.
      if (typeof value !== "string" || /\p{Surrogate}/u.test(value)) throw invalid(field, value);
      return void writer.tag(field.number, delimited).string(value);
    case "bool":
      if (typeof value !== "boolean") throw invalid(field, value);
      return void writer.tag(field.number, varint).bool(value);
    case "enum":
      return writeEnum(writer, field, value);
    case "int64":
      return void writer.tag(field.number, varint).int64(integerOf(field, value, -(2n ** 63n), 2n ** 63n));
    case "uint64":
      return void writer.tag(field.number, varint).uint64(integerOf(field, value, 0n, 2n ** 64n));
    case "uint32":
      return void writer.tag(field.number, varint).uint32(Number(integerOf(field, value, 0n, 2n ** 32n)));
  }
}

function writeEnum(writer: BinaryWriter, field: JsonField, value: JsonValue): void {
  const named = typeof value === "string";
  const number = named ? enumType(field.type).numbers.get(value) : integerOf(field, value, -(2n ** 31n), 2n ** 31n);
  if (number !== undefined) writer.tag(field.number, varint).int32(Number(number));
}

/**
 * Standard or URL-safe base64, with or without padding. Line breaks, as encoders for mail write them, are ignored. etcd
 * accepts them, too, but refuses padding if the length with all line breaks is not a multiple of 4, which no client can
 * foresee.
 */
function bytesOf(field: JsonField, value: JsonValue): Uint8Array {
  if (typeof value !== "string") throw invalid(field, value);
  const line = value.replace(/[\r\n]+/g, "");
  const bare = line.length % 4 === 0 ? line.replace(/={1,2}$/, "") : line;
  const known = /^[A-Za-z0-9+/]*$/.test(bare) || /^[A-Za-z0-9_-]*$/.test(bare);
  if (!known || bare.length % 4 === 1) throw invalid(field, value, "base64 in ");
  return Buffer.from(bare, "base64");
}

/** A whole number, plain or in quotes. `1e3` counts as one. */
function integerOf(field: JsonField, value: JsonValue, from: bigint, below: bigint): bigint {
  const text = value instanceof JsonNumber ? value.text : value;
  const number = typeof text === "string" ? wholeNumber(text) : undefined;
  if (number === undefined || number < from || number >= below) throw invalid(field, value);
  return number;
}

/** Computed with integers only: a floating-point number would lose digits. */
function wholeNumber(text: string): bigint | undefined {
  const [, whole, fraction = "", exponent = "0"] =
    /^(-?(?:0|[1-9]\d{0,19}))(?:\.(\d{1,20}))?(?:[eE]([+-]?\d{1,3}))?$/.exec(text) ?? [];
  if (whole === undefined) return undefined;
  const digits = BigInt(whole + fraction);
  const places = Number(exponent) - fraction.length;
  if (places === 0 || digits === 0n) return digits; // `0e999` must cost no more than `0`
  const scale = 10n ** BigInt(Math.abs(places));
  if (places > 0) return digits * scale;
  return digits % scale === 0n ? digits / scale : undefined;
}

function invalid({ kind, name }: JsonField, value: JsonValue, what = ""): JsonProblem {
  return new JsonProblem(`invalid value for ${what}${kind} field ${name}: ${describe(value)}`);
}

/** Says enough of a value to find it, but nothing of a string, which may be a password. */
function describe(value: JsonValue): string {
  if (value instanceof JsonNumber) return value.text.slice(0, 40);
  if (typeof value === "string") return `a string of ${value.length} characters`;
  if (value === null || typeof value === "boolean") return String(value);
  return Array.isArray(value) ? "a list" : "an object";
}

/** Wire type of values that begin with their length. */
const lengthDelimited = 2;
const delimitedKinds: ReadonlySet<JsonField["kind"]> = new Set(["message", "bytes", "string"]);

/**
 * An answer in JSON. It comes from this project's encoder: fields are in order, and the items of a list follow each
 * other.
 */
export function decodeToJson(type: string, bytes: Uint8Array): string {
  return readMessage(new BinaryReader(bytes), bytes.length, type);
}

function readMessage(reader: BinaryReader, end: number, typeName: string | undefined): string {
  const { byNumber, name } = messageType(typeName);
  let text = "";
  let list: JsonField | undefined;
  while (reader.pos < end) {
    const tag = reader.uint32();
    const field = byNumber.get(tag >>> 3);
    invariant(field !== undefined, "every field is in the generated table", { message: name, tag });
    const value = readAny(reader, field, tag);
    if (field === list) text += `,${value}`;
    else {
      const before = `${list === undefined ? "" : "]"}${text === "" ? "" : ","}`;
      list = field.repeated === true ? field : undefined;
      text += `${before}"${field.name}":${list === undefined ? "" : "["}${value}`;
    }
  }
  return `{${text}${list === undefined ? "" : "]"}}`;
}

function readAny(reader: BinaryReader, field: JsonField, tag: number): string {
  const packed = (tag & 7) === lengthDelimited && !delimitedKinds.has(field.kind);
  return packed ? readPacked(reader, field) : readValue(reader, field);
}

/** Reads a list of numbers that are packed into one field. */
function readPacked(reader: BinaryReader, field: JsonField): string {
  const length = reader.uint32();
  const end = reader.pos + length;
  const values: string[] = [];
  while (reader.pos < end) values.push(readValue(reader, field));
  return values.join(",");
}

/** The value of a field whose tag has been read. */
export function readValue(reader: BinaryReader, field: JsonField): string {
  switch (field.kind) {
    case "message": {
      const length = reader.uint32();
      return readMessage(reader, reader.pos + length, field.type);
    }
    case "bytes": {
      const bytes = reader.bytes();
      return `"${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64")}"`;
    }
    case "string":
      return JSON.stringify(reader.string());
    case "bool":
      return String(reader.bool());
    case "enum": {
      const number = reader.int32();
      const word = enumType(field.type).words.get(number);
      return word === undefined ? String(number) : `"${word}"`;
    }
    case "int64":
      return `"${reader.int64()}"`;
    case "uint64":
      return `"${reader.uint64()}"`;
    case "uint32":
      return String(reader.uint32());
  }
}

/** A message in JSON, or a part of one. */
export interface Piece extends PiecePosition {
  readonly json: string;
}

export interface PiecePosition {
  readonly isFirst: boolean;
  readonly isLast: boolean;
}

/** A piece ends with the value that makes it this long. A nested message of more bytes is translated field by field. */
const pieceCharacters = 256 * 1024;

/**
 * A long answer, translated piece by piece: other callers have their turn in between, and the whole text, which can be
 * longer than a string may be, never exists. The message may itself arrive in parts, each of whole fields.
 */
export class LongMessage {
  private readonly object: ObjectText;

  constructor(typeName: string) {
    this.object = new ObjectText(typeName);
  }

  *pieces(part: Uint8Array, { isFirst, isLast }: PiecePosition): Generator<Piece, void> {
    let text = isFirst ? "{" : "";
    let begins = isFirst;
    for (const fragment of this.object.fields(new BinaryReader(part), part.length)) {
      text += fragment;
      if (text.length < pieceCharacters) continue;
      yield { json: text, isFirst: begins, isLast: false };
      text = "";
      begins = false;
    }
    yield { json: isLast ? text + this.object.end() : text, isFirst: begins, isLast };
  }
}

/** The JSON of one message after its opening brace, in fragments. A list stays open, since a later part may continue it. */
class ObjectText {
  private readonly type: MessageType;
  private list: JsonField | undefined;
  private isEmpty = true;
  /** Single fields that arrived while a list was open. */
  private deferred = "";

  constructor(typeName: string | undefined) {
    this.type = messageType(typeName);
  }

  *fields(reader: BinaryReader, end: number): Generator<string, void> {
    while (reader.pos < end) {
      const tag = reader.uint32();
      const field = this.type.byNumber.get(tag >>> 3);
      invariant(field !== undefined, "every field is in the generated table", { message: this.type.name, tag });
      if (field.repeated !== true && this.list !== undefined) {
        this.deferred += `,"${field.name}":${readValue(reader, field)}`;
      } else if (field.kind === "message") {
        yield* nestedMessage(reader, field, this.begin(field));
      } else {
        yield this.begin(field) + readAny(reader, field, tag);
      }
    }
  }

  end(): string {
    return `${this.list === undefined ? "" : "]"}${this.deferred}}`;
  }

  /** The text before a value of the field. */
  private begin(field: JsonField): string {
    if (field === this.list) return ",";
    const before = `${this.list === undefined ? "" : "]"}${this.isEmpty ? "" : ","}`;
    this.isEmpty = false;
    this.list = field.repeated === true ? field : undefined;
    return `${before}"${field.name}":${this.list === undefined ? "" : "["}`;
  }
}

function* nestedMessage(reader: BinaryReader, { type }: JsonField, before: string): Generator<string, void> {
  const length = reader.uint32();
  const end = reader.pos + length;
  if (length <= pieceCharacters) return yield before + readMessage(reader, end, type);
  const object = new ObjectText(type);
  yield `${before}{`;
  yield* object.fields(reader, end);
  yield object.end();
}

/** A message of the generated table, by field number and by the names that a field has in JSON. */
export interface MessageType {
  readonly name: string;
  readonly byNumber: ReadonlyMap<number, JsonField>;
  readonly byName: ReadonlyMap<string, JsonField>;
}

export interface EnumType {
  readonly numbers: ReadonlyMap<string, number>;
  readonly words: ReadonlyMap<number, string>;
}

const knownMessages = new Map<string, MessageType>();
const knownEnums = new Map<string, EnumType>();

export function messageType(name: string | undefined): MessageType {
  const known = knownMessages.get(name ?? "");
  if (known !== undefined) return known;
  const fields = messages[name ?? ""];
  invariant(name !== undefined && fields !== undefined, "every message is in the generated table", { name });
  const type: MessageType = {
    name,
    byNumber: new Map(fields.map((field) => [field.number, field])),
    byName: new Map(fields.flatMap((field) => [field.name, field.alias ?? field.name].map((word) => [word, field]))),
  };
  knownMessages.set(name, type);
  return type;
}

export function enumType(name: string | undefined): EnumType {
  const known = knownEnums.get(name ?? "");
  if (known !== undefined) return known;
  const values = enums[name ?? ""];
  invariant(name !== undefined && values !== undefined, "every enum is in the generated table", { name });
  const pairs = Object.entries(values);
  const type = { numbers: new Map(pairs), words: new Map(pairs.map(([word, number]) => [number, word])) };
  knownEnums.set(name, type);
  return type;
}
