/**
 * Encodes objects as Kubernetes stores them: protobuf in an envelope that starts with "k8s\0", with managed fields in JSON. The field names
 * and numbers follow k8s.io/api and k8s.io/apimachinery (Apache License 2.0), but are simplified: an API server cannot read these
 * objects.
 */
import { bytesField, integerField } from "./protobuf.js";

/** A protobuf message. Each property is named "NAME=NUMBER", so that one literal gives both the encoding and the managed fields. */
export interface Message {
  readonly [field: string]: Value;
}
type Value = string | number | Buffer | Message | Value[] | Map<string, Value>;

export interface ApiObject {
  /** The API version and the kind, such as "apps/v1 Deployment". */
  readonly type: string;
  readonly metadata: Message;
  /** The fields after the metadata, by the name of their manager. */
  readonly managers: Readonly<Record<string, Message>>;
  readonly time: Message;
}

/** The fields that identify an item of a list, in order of preference. */
const mergeKeys = ["containerPort", "mountPath", "type", "uid", "name", "ip"];

export function encodeObject({ type, metadata, managers, time }: ApiObject): Buffer {
  const [apiVersion = "", kind = ""] = type.split(" ");
  const owned = Object.entries(metadata).filter(([field]) => /^(labels|annotations|ownerReferences)=/.test(field));
  const managedFields = Object.entries(managers).map(([manager, fields], at) => ({
    "manager=1": manager,
    "operation=2": "Update",
    "apiVersion=3": apiVersion,
    "time=4": time,
    "fieldsType=6": "FieldsV1",
    "fieldsV1=7": {
      "raw=1": JSON.stringify(
        fieldSet({ ...(at === 0 && owned.length > 0 && { "metadata=1": Object.fromEntries(owned) }), ...fields }),
      ),
    },
    "subresource=8": at === 0 ? "" : "status",
  }));
  const body = Object.values(managers).flatMap((fields) => Object.entries(fields));
  const raw = { "metadata=1": { ...metadata, "managedFields=17": managedFields }, ...Object.fromEntries(body) };
  const typeMeta = { "apiVersion=1": apiVersion, "kind=2": kind };
  const envelope = { "typeMeta=1": typeMeta, "raw=2": raw, "contentEncoding=3": "", "contentType=4": "" };
  return Buffer.concat([Buffer.from("k8s\0"), ...encodeMessage(envelope)]);
}

function encodeMessage(message: Message): Buffer[] {
  const fields = Object.entries(message).map(([field, value]) => [Number(field.split("=")[1]), value] as const);
  return fields.toSorted(([a], [b]) => a - b).flatMap(([number, value]) => encodeField(number, value));
}

function encodeField(number: number, value: Value): Buffer[] {
  if (typeof value === "number") return [integerField(number, value)];
  if (typeof value === "string" || Buffer.isBuffer(value)) return [bytesField(number, [Buffer.from(value)])];
  if (Array.isArray(value)) return value.flatMap((item) => encodeField(number, item));
  if (value instanceof Map)
    return [...value].flatMap(([key, item]) => encodeField(number, { "key=1": key, "value=2": item }));
  return [bytesField(number, encodeMessage(value))];
}

/** Returns the set of fields in a value, in the format FieldsV1. Empty strings and zeros count as unset. */
function fieldSet(value: Value): object {
  if (typeof value !== "object" || Buffer.isBuffer(value)) return {};
  if (value instanceof Map) return sorted([[".", {}], ...[...value.keys()].map((key) => [`f:${key}`, {}] as const)]);
  if (Array.isArray(value)) {
    return sorted(
      value.flatMap((item) => {
        const fields = namedFields(item);
        const key = mergeKeys.find((name) => fields.has(name));
        return key === undefined
          ? []
          : [[`k:${JSON.stringify({ [key]: fields.get(key) })}`, { ".": {}, ...fieldSet(item) }] as const];
      }),
    );
  }
  // A timestamp is a single field in JSON.
  if ("seconds=1" in value) return {};
  return sorted(
    [...namedFields(value)]
      .filter(([, item]) => item !== "" && item !== 0)
      .map(([name, item]) => [`f:${name}`, fieldSet(item)]),
  );
}

function namedFields(value: Value): Map<string, Value> {
  const entries = typeof value === "object" ? Object.entries(value as Message) : [];
  return new Map(entries.map(([field, item]) => [field.replace(/=\d+$/, ""), item]));
}

function sorted(entries: readonly (readonly [string, object])[]): object {
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}
