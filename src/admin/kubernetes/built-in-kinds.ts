/** Converts the protobuf of Kubernetes' built-in kinds to the JSON that the API server returns. Unknown kinds and fields keep their numbers. */
import { kubernetesSchema } from "../../../proto/kubernetes-schema.js";
import { formatDuration } from "../../base/go/go-formats.js";
import { formatUtc } from "../../base/text/format-numbers.js";
import {
  bytesIn,
  type Field,
  type Json,
  type JsonObject,
  type KubernetesEnvelope,
  numberedFields,
  parseExactJson,
  parseProtobufFields,
  textIn,
} from "./protobuf.js";

/** A field of a message, as described in the header of the schema's file. */
interface FieldType {
  readonly number: number;
  readonly name: string;
  readonly form: "" | "*" | "[]" | "{}";
  /** A scalar type, or a message in the form `apiVersion#Name`. */
  readonly type: string;
  readonly omits: "empty" | "zero" | "never";
}

const messages = new Map<string, readonly FieldType[]>();

/** Returns the fields of `apiVersion#Name`, or undefined if the schema lacks that message. */
function findMessage(name: string): readonly FieldType[] | undefined {
  if (messages.has(name)) return messages.get(name);
  const [apiVersion = "", local] = name.split("#");
  const declarations = Object.hasOwn(kubernetesSchema, apiVersion) ? kubernetesSchema[apiVersion]?.split(";") : [];
  const declaration = declarations?.find((text) => text.startsWith(`${local}:`));
  if (declaration === undefined) return undefined;
  const fields = Array.from(declaration.matchAll(/(\d+) (\S+) (\W*)([^ ,]+) ?(\w*)/g), (parts) => {
    const [, number, field, form, type = "", omits] = parts;
    const qualified = /^[A-Z]/.test(type) ? `${apiVersion}#${type}` : type;
    return { number: Number(number), name: field, form, type: qualified, omits: omits || "empty" } as FieldType;
  });
  messages.set(name, fields);
  return fields;
}

const metadataOnly: readonly FieldType[] = [
  { number: 1, name: "metadata", form: "", type: "meta#ObjectMeta", omits: "empty" },
];

/** Returns undefined if the content is not a protobuf message. The fields of an unknown kind, except its metadata, are under `fields`. */
export function decodeBuiltIn({ apiVersion, kind, raw }: KubernetesEnvelope): JsonObject | undefined {
  const fields = parseProtobufFields(raw);
  if (fields === undefined) return undefined;
  const message = findMessage(`${apiVersion}#${kind}`);
  if (message !== undefined) return { apiVersion, kind, ...decodeMessage(fields, message) };
  const { metadata, ...numbered } = decodeMessage(fields, metadataOnly);
  return { apiVersion, kind, ...(metadata === undefined ? {} : { metadata }), fields: numbered };
}

function decodeMessage(fields: readonly Field[], message: readonly FieldType[]): JsonObject {
  const unread = new Map<number, Field[]>();
  for (const field of fields)
    if (unread.get(field.number)?.push(field) === undefined) unread.set(field.number, [field]);
  const object: Record<string, Json> = {};
  for (const fieldType of message) {
    const { number, name, form, type, omits } = fieldType;
    const value = decodeField(unread.get(number) ?? [], fieldType);
    if (value === undefined) continue;
    // The fields of an inlined message can have the same numbers as those of its parent, so unknown ones stay under its number.
    if (name === "-") {
      const members = Object.entries(value ?? {});
      const numbered = members.filter(([member]) => /^\d/.test(member));
      Object.assign(object, Object.fromEntries(members.filter((member) => !numbered.includes(member))));
      if (numbered.length > 0) object[number] = Object.fromEntries(numbered);
    } else {
      // Protobuf has the zero values that JSON omits. An unset time is null in both cases.
      const isZero = form === "" && ["string", "bytes", "int", "bool"].includes(type) && !value;
      const isNull = value === null && (omits === "zero" || !unread.has(number));
      if (omits === "never" || !(isZero || isNull)) object[name] = value;
    }
    unread.delete(number);
  }
  return unread.size === 0 ? object : { ...object, ...numberedFields([...unread.values()].flat()) };
}

/** Returns null for an absent field, and undefined if the field does not have the expected type. */
function decodeField(fields: readonly Field[], { form, type }: FieldType): Json | undefined {
  if (fields.length === 0) return null;
  if (form === "" || form === "*") return fields.length === 1 ? decodeValue(fields[0]?.value, type) : undefined;
  if (form === "[]") {
    const items = fields.map(({ value }) => decodeValue(value, type));
    return items.every((item) => item !== undefined) ? items : undefined;
  }
  const entries: [string, Json][] = [];
  for (const { value } of fields) {
    const entry = value instanceof Uint8Array ? parseProtobufFields(value) : undefined;
    const content = entry?.find(({ number }) => number === 2);
    const item = entry && (content === undefined ? null : decodeValue(content.value, type));
    if (item === undefined) return undefined;
    entries.push([textIn(entry, 1), item]);
  }
  return Object.fromEntries(entries);
}

function decodeValue(value: Field["value"] | undefined, type: string): Json | undefined {
  if (typeof value === "bigint") return type === "bool" ? value !== 0n : type === "int" ? toInteger(value) : undefined;
  if (value === undefined || type === "bool" || type === "int") return undefined;
  if (type === "string" || type === "bytes")
    return Buffer.from(value.buffer, value.byteOffset, value.length).toString(type === "bytes" ? "base64" : "utf8");
  const fields = parseProtobufFields(value);
  const message = type.includes("#") ? findMessage(type) : undefined;
  return fields && (message === undefined ? decodeSpecial(fields, type) : decodeMessage(fields, message));
}

/** Decodes a message whose JSON form is not an object of its fields. */
function decodeSpecial(fields: readonly Field[], type: string): Json | undefined {
  const integer = (number: number): bigint => {
    const value = fields.find((field) => field.number === number)?.value;
    return typeof value === "bigint" ? BigInt.asIntN(64, value) : 0n;
  };
  if (type === "quantity") return textIn(fields, 1);
  if (type === "duration") return formatDuration(integer(1));
  if (type === "intorstring") return integer(1) === 0n ? toInteger(integer(2)) : textIn(fields, 3);
  if (type === "strings")
    return decodeField(fields, { ...metadataOnly[0], form: "[]", type: "string" } as FieldType) ?? [];
  if (fields.length === 0) return null;
  if (type === "json") return parseExactJson(bytesIn(fields, 1));
  const time = new Date(Number(integer(1)) * 1000);
  if (Number.isNaN(time.getTime())) return undefined;
  const microseconds = String(integer(2) / 1000n).padStart(6, "0");
  return type === "time" ? formatUtc(time) : formatUtc(time).replace("Z", `.${microseconds}Z`);
}

function toInteger(value: bigint): number | bigint {
  const signed = BigInt.asIntN(64, value);
  return Number.isSafeInteger(Number(signed)) ? Number(signed) : signed;
}
