/**
 * Decodes protobuf without a schema, and decodes Kubernetes' storage format. That format is the bytes `k8s\0` followed by a runtime.Unknown
 * message, which holds the object's type and content. Metadata fields are shown by name, because their schema is the same for every kind.
 * All other fields are shown by field number.
 */
import { type ReportData, readableText } from "./report-json.js";

interface Field {
  readonly number: number;
  /** Any numeric value, or the bytes of a string or message. */
  readonly value: bigint | Uint8Array;
}

/** Parses the fields of a message in order. Returns undefined if the bytes are not a valid message. */
export function parseProtobufFields(bytes: Uint8Array): readonly Field[] | undefined {
  const fields: Field[] = [];
  const reader = { bytes, at: 0 };
  while (reader.at < bytes.length) {
    const tag = varint(reader);
    const number = Number((tag ?? 0n) >> 3n);
    const value = tag === undefined ? undefined : readValue(reader, Number(tag & 7n));
    if (value === undefined || number < 1 || number > numberMax) return undefined;
    fields.push({ number, value });
  }
  return fields;
}

const numberMax = 2 ** 29 - 1;

interface Reader {
  readonly bytes: Uint8Array;
  at: number;
}

function varint(reader: Reader): bigint | undefined {
  let value = 0n;
  for (let shift = 0n; shift < 70n; shift += 7n) {
    const byte = reader.bytes[reader.at++];
    if (byte === undefined) return undefined;
    value |= BigInt(byte & 0x7f) << shift;
    if (byte < 0x80) return value;
  }
  return undefined;
}

function readValue(reader: Reader, wireType: number): Field["value"] | undefined {
  if (wireType === 0) return varint(reader);
  const length = wireType === 1 ? 8 : wireType === 5 ? 4 : wireType === 2 ? Number(varint(reader) ?? -1n) : -1;
  const end = reader.at + length;
  if (length < 0 || end > reader.bytes.length) return undefined;
  const part = reader.bytes.subarray(reader.at, end);
  reader.at = end;
  return wireType === 2 ? part : part.reduceRight((value, byte) => (value << 8n) | BigInt(byte), 0n);
}

/** An object as Kubernetes stores it. */
export interface KubernetesObject {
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
export function kubernetesObject(value: Uint8Array): KubernetesObject | undefined {
  if (!magic.equals(value.subarray(0, magic.length))) return undefined;
  const unknown = parseProtobufFields(value.subarray(magic.length));
  const type = parseProtobufFields(bytesIn(unknown, 1));
  if (unknown === undefined || type === undefined) return undefined;
  const raw = bytesIn(unknown, 2);
  const metadata = parseProtobufFields(bytesIn(parseProtobufFields(raw), 1));
  const [apiVersion, kind] = [textIn(type, 1), textIn(type, 2)];
  return { apiVersion, kind, namespace: textIn(metadata, 3), name: textIn(metadata, 1), raw };
}

function bytesIn(fields: readonly Field[] | undefined, number: number): Uint8Array {
  const value = fields?.find((field) => field.number === number)?.value;
  return value instanceof Uint8Array ? value : new Uint8Array();
}

function textIn(fields: readonly Field[] | undefined, number: number): string {
  return Buffer.from(bytesIn(fields, number)).toString();
}

/** Converts the object to the data that `reportText` prints. Omits `managedFields`, as kubectl does. */
export function objectData({ apiVersion, kind, raw }: KubernetesObject): ReportData {
  const fields = parseProtobufFields(raw) ?? [];
  const metadata = parseProtobufFields(bytesIn(fields, 1)) ?? [];
  const others = fields.filter(({ number }) => number !== 1);
  return { apiVersion, kind, metadata: decodeMetadata(metadata), fields: messageData(others, 0) };
}

type Datum = Exclude<ReportData[string], Uint8Array | undefined>;

/** The fields of `ObjectMeta`: number, name and kind of value. */
const metadataFields: readonly (readonly [number: number, name: string, kind: "plain" | "time" | "map" | "list"])[] = [
  [1, "name", "plain"],
  [2, "generateName", "plain"],
  [3, "namespace", "plain"],
  [5, "uid", "plain"],
  [7, "generation", "plain"],
  [8, "creationTimestamp", "time"],
  [9, "deletionTimestamp", "time"],
  [10, "deletionGracePeriodSeconds", "plain"],
  [11, "labels", "map"],
  [12, "annotations", "map"],
  [13, "ownerReferences", "list"],
  [14, "finalizers", "list"],
];

function decodeMetadata(fields: readonly Field[]): ReportData {
  const members = metadataFields.flatMap(([number, name, kind]) => {
    const values = fields.filter((field) => field.number === number).map(({ value }) => value);
    const [first] = values;
    // Skip empty strings and zeros, which Kubernetes encodes even for unset fields.
    if (first === undefined || first === 0n || (first instanceof Uint8Array && first.length === 0)) return [];
    switch (kind) {
      case "plain":
        return [[name, decodeField(first, 0)] as const];
      case "time":
        return [[name, decodeTime(first)] as const];
      case "map":
        return [[name, Object.fromEntries(values.map(decodeMapEntry))] as const];
      case "list":
        return [[name, values.map((value) => decodeField(value, 0))] as const];
    }
  });
  return Object.fromEntries(members);
}

function decodeMapEntry(value: Field["value"]): readonly [string, string] {
  const entry = value instanceof Uint8Array ? parseProtobufFields(value) : undefined;
  return [textIn(entry, 1), textIn(entry, 2)];
}

/** Decodes a Kubernetes timestamp (metav1.Time), whose first field holds seconds since the Unix epoch. */
function decodeTime(value: Field["value"]): Datum {
  const seconds =
    value instanceof Uint8Array ? parseProtobufFields(value)?.find(({ number }) => number === 1)?.value : value;
  const date = new Date(Number(typeof seconds === "bigint" ? BigInt.asIntN(64, seconds) : 0n) * 1_000);
  return Number.isNaN(date.getTime()) ? decodeField(value, 0) : date.toISOString().replace(".000Z", "Z");
}

/** Maximum nesting depth, since messages can nest arbitrarily. */
const depthMax = 50;

/** Converts a message to an object keyed by field number. A repeated field becomes a list. */
function messageData(fields: readonly Field[], depth: number): ReportData {
  const members = new Map<string, Datum[]>();
  for (const { number, value } of fields) {
    const values = members.get(`${number}`) ?? [];
    members.set(`${number}`, values);
    values.push(decodeField(value, depth));
  }
  return Object.fromEntries(
    Array.from(members, ([number, values]) => [number, values.length > 1 ? values : values[0]]),
  );
}

/**
 * Guesses whether bytes are a string or a message, since the wire format does not distinguish them. Falls back to base64. Text that starts
 * with a control character is parsed as a message first. Many messages start with 0x0a, which is both a line feed and the tag of a string
 * in field 1.
 */
function decodeField(value: Field["value"], depth: number): Datum {
  if (typeof value === "bigint") return BigInt.asIntN(64, value);
  const text = readableText(value);
  if (text !== undefined && (value[0] ?? 0x20) >= 0x20) return text;
  const fields = depth < depthMax ? parseProtobufFields(value) : undefined;
  return fields === undefined ? (text ?? Buffer.from(value).toString("base64")) : messageData(fields, depth + 1);
}
