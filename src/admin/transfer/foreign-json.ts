/** Recognizes keys in the JSON output of etcd and Consul. */
import { isUtf8 } from "node:buffer";
import { InputError } from "../../base/go/go-formats.js";
import { isBase64, type JsonFields, type KeyRecord } from "./export-format.js";

/** Where an object was found: on its own line, in a top-level array, or in `kvs` of an etcd response. */
export type Container = "line" | "array" | "kvs";

/**
 * Whether the object is a key in etcd's JSON format, where the key and value are base64. A line of a litectl export has the same field
 * names but holds plain text. The order of the fields distinguishes the two formats. Throws InputError if the format is ambiguous.
 */
export function isEtcdKey(members: JsonFields, container: Container): boolean {
  if (container === "kvs") return true;
  if ("value_base64" in members) return false;
  const { key, value = "" } = members;
  if (!("mod_revision" in members || "modRevision" in members) || !isBase64(key) || !isBase64(value)) return false;
  if (/^key,value,(?:lease,)?create_revision,/.test(Object.keys(members).join())) return false;
  if (container === "array") return true;
  throw new InputError(
    "could be plain text or etcd's base64 format: import the complete output of 'get -w json', " +
      'or remove the "mod_revision" field if the line is plain text',
  );
}

/**
 * Parses a key in etcd's format. The lease ID is read from `text`, the raw JSON, because a 64-bit ID exceeds the precision of a JavaScript
 * number.
 */
export function etcdKey(members: JsonFields, text: string): KeyRecord {
  const { key, value = "" } = members;
  if (!isBase64(key) || key === "")
    throw new InputError('has no base64 "key" field, which etcd\'s JSON format requires');
  if (!isBase64(value)) throw new InputError("has a value that is not base64, but etcd's JSON format requires base64");
  const [, lease] = /"lease"\s*:\s*"?(-?\d+)"?\s*[,}]/.exec(text) ?? [];
  if (lease === undefined && "lease" in members) throw new InputError("has a lease that is not a decimal ID");
  return {
    kind: "key",
    key: Buffer.from(key, "base64"),
    value: Buffer.from(value, "base64"),
    lease: BigInt(lease ?? 0),
    createRevision: BigInt(readNumber(members, "create_revision")),
    modRevision: BigInt(readNumber(members, "mod_revision")),
    version: readNumber(members, "version"),
  };
}

/** Reads a non-negative integer field. Also accepts a string, because the JSON gateway prints 64-bit numbers as strings. */
function readNumber(members: JsonFields, name: string): number {
  const value = Number(members[name] ?? 0);
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw new InputError(`needs a non-negative integer in the field ${name}`);
}

/**
 * Whether the object is an entry from `consul kv export`, whose output is an array. Throws InputError if the object is on its own line and
 * its value could be either base64 or text.
 */
export function isConsulKey(members: JsonFields, container: Container): boolean {
  if (container === "kvs" || !("key" in members && "flags" in members) || "value_base64" in members) return false;
  if (container === "array") return true;
  const { value } = members;
  if (value === "" || !isBase64(value)) return false;
  throw new InputError(
    "could be plain text or a base64 entry from 'consul kv export': import Consul's complete array, " +
      'or remove the "flags" field if the line is plain text',
  );
}

const isZero = (flags: unknown): boolean => flags === 0 || flags === "0";

/** Converts an entry of `consul kv export` (text key, base64 value) to the fields of an export line. */
export function fromConsul({ flags, value, namespace, partition, ...others }: JsonFields): JsonFields {
  if (!isZero(flags))
    throw new InputError('has non-zero Consul flags, which etcd cannot store: set "flags" to 0 to import the key');
  if (![namespace, partition].every((name) => name === undefined || name === "" || name === "default")) {
    throw new InputError(
      "is in a Consul namespace or partition, which etcd does not support: make that name part of the key instead",
    );
  }
  if (value === undefined) throw new InputError('has no value: write an empty value as "value": ""');
  if (!isBase64(value))
    throw new InputError("has a \"flags\" field like an entry from 'consul kv export', but its value is not base64");
  return { ...others, value_base64: value };
}

/**
 * Whether the text looks like a base64 value from etcd's or Consul's JSON. It must be valid base64, and must either end in padding or
 * decode to printable text.
 */
export function looksEncoded(text: unknown): boolean {
  if (!isBase64(text)) return false;
  if (text.endsWith("=")) return true;
  const decoded = Buffer.from(text, "base64");
  return isUtf8(decoded) && !/[^\P{Cc}\t\n\r]/u.test(decoded.toString());
}
