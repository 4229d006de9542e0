/**
 * Recognizes Kubernetes' storage formats, and decodes protobuf without a schema. A built-in kind is stored as the bytes `k8s\0` followed by
 * a runtime.Unknown message, which holds the object's type and content.
 */
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { readableText } from "../values/report-json.js";

export type Json = string | number | bigint | boolean | null | readonly Json[] | JsonObject;
export interface JsonObject {
  readonly [name: string]: Json;
}

export interface Field {
  readonly number: number;
  /** Any numeric value, or the bytes of a string or message. */
  readonly value: bigint | Uint8Array;
}

/** Parses the fields of a message in order. Returns undefined if the bytes are not a valid message. */
export function parseProtobufFields(bytes: Uint8Array): readonly Field[] | undefined {
  const fields: Field[] = [];
  const reader = new BinaryReader(bytes);
  try {
    while (reader.pos < reader.len) {
      const [number, wireType] = reader.tag();
      if (wireType === WireType.LengthDelimited) fields.push({ number, value: reader.bytes() });
      else if (wireType === WireType.StartGroup || wireType === WireType.EndGroup) return undefined;
      else fields.push({ number, value: BigInt(reader[numberReaders[wireType]]()) });
    }
  } catch {
    return undefined;
  }
  return reader.pos === reader.len ? fields : undefined;
}

const numberReaders = {
  [WireType.Varint]: "uint64",
  [WireType.Bit64]: "fixed64",
  [WireType.Bit32]: "fixed32",
} as const;

/** An object as Kubernetes stores it. */
export interface KubernetesEnvelope {
  readonly apiVersion: string;
  readonly kind: string;
  /** Empty for objects without a namespace. */
  readonly namespace: string;
  readonly name: string;
  /** The encoded object. It is usually protobuf, but can be JSON. */
  readonly raw: Uint8Array;
}

const magic = Buffer.from("k8s\0");

/** Returns undefined if the value is not a Kubernetes object. */
export function kubernetesEnvelope(value: Uint8Array): KubernetesEnvelope | undefined {
  if (!magic.equals(value.subarray(0, magic.length))) return undefined;
  const unknown = parseProtobufFields(value.subarray(magic.length));
  const type = parseProtobufFields(bytesIn(unknown, 1));
  if (unknown === undefined || type === undefined) return undefined;
  const raw = bytesIn(unknown, 2);
  const metadata = parseProtobufFields(bytesIn(parseProtobufFields(raw), 1));
  const [apiVersion, kind] = [textIn(type, 1), textIn(type, 2)];
  return { apiVersion, kind, namespace: textIn(metadata, 3), name: textIn(metadata, 1), raw };
}

export function bytesIn(fields: readonly Field[] | undefined, number: number): Uint8Array {
  const value = fields?.find((field) => field.number === number)?.value;
  return value instanceof Uint8Array ? value : new Uint8Array();
}

export function textIn(fields: readonly Field[] | undefined, number: number): string {
  return Buffer.from(bytesIn(fields, number)).toString();
}

/** Whether a value starts with the tag that marks CBOR. */
export function isCbor(value: Uint8Array): boolean {
  return value[0] === 0xd9 && value[1] === 0xd9 && value[2] === 0xf7;
}

/** Returns the provider with which the API server has encrypted a value, such as "aescbc". */
export function encryptionProvider(value: Uint8Array): string | undefined {
  return /^k8s:enc:(\w+):/.exec(Buffer.from(value.subarray(0, 64)).toString("latin1"))?.[1];
}

/** Matches a string, or else an integer that may be too large for a number. */
const stringOrLongInteger = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])(-?\d{16,})(?![\d.eE])/g;

/** Parses JSON without rounding 64-bit integers. Returns undefined if the JSON is invalid. */
export function parseExactJson(bytes: Uint8Array): Json | undefined {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();
  try {
    if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text) as Json;
    // Valid UTF-8 has no lone surrogate, so this one can mark the integers.
    const marked = text.replace(stringOrLongInteger, (all, integer?: string) => (integer ? `"\ud800${integer}"` : all));
    return JSON.parse(marked, (_, item: unknown) =>
      typeof item === "string" && /^\ud800-?\d+$/.test(item) ? BigInt(item.slice(1)) : item,
    ) as Json;
  } catch {
    return undefined;
  }
}

/** Maximum nesting depth, since messages can nest arbitrarily. */
const depthMax = 50;

/** Converts a message to an object keyed by field number. A repeated field becomes a list. */
export function numberedFields(fields: readonly Field[], depth = 0): JsonObject {
  const members = new Map<string, Json[]>();
  for (const { number, value } of fields) {
    const values = members.get(`${number}`) ?? [];
    members.set(`${number}`, values);
    values.push(guessField(value, depth));
  }
  return Object.fromEntries(
    Array.from(members, ([number, values]) => [number, values.length > 1 ? values : (values[0] ?? null)]),
  );
}

/**
 * Guesses whether bytes are a string or a message, since the wire format does not distinguish them. Falls back to base64. Text that starts
 * with a control character is parsed as a message first. Many messages start with 0x0a, which is both a line feed and the tag of a string
 * in field 1.
 */
function guessField(value: Field["value"], depth: number): Json {
  if (typeof value === "bigint") return BigInt.asIntN(64, value);
  const text = readableText(value);
  if (text !== undefined && (value[0] ?? 0x20) >= 0x20) return text;
  const fields = depth < depthMax ? parseProtobufFields(value) : undefined;
  return fields === undefined ? (text ?? Buffer.from(value).toString("base64")) : numberedFields(fields, depth + 1);
}
