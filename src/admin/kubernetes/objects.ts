/**
 * Decodes the objects that Kubernetes stores as protobuf, JSON or CBOR, formats them, and summarizes their changes. This module loads the
 * schema and two libraries, so commands import it only when they decode.
 */
import { decode as decodeCbor } from "cborg";
import { DUMP_SCHEMA, dump, type ScalarTagDefinition } from "js-yaml";
import { indentedJson } from "../values/one-line-json.js";
import { reportText } from "../values/report-json.js";
import { decodeBuiltIn } from "./built-in-kinds.js";
import { isCbor, type Json, type JsonObject, kubernetesEnvelope, parseExactJson } from "./protobuf.js";

/** Returns undefined if the value is not a Kubernetes object, or is encrypted or damaged. */
export function decodeObject(value: Uint8Array): JsonObject | undefined {
  const envelope = kubernetesEnvelope(value);
  const content = envelope?.raw ?? value;
  const object = content[0] === 0x7b ? parseExactJson(content) : envelope ? decodeBuiltIn(envelope) : parseCbor(value);
  return isMap(object) && typeof object["apiVersion"] === "string" && typeof object["kind"] === "string"
    ? object
    : undefined;
}

/** Kubernetes writes strings as byte strings, and marks real bytes with tag 22. Tag 55799 marks the value as CBOR. */
const tags: Record<number, (content: () => unknown) => unknown> = {
  22: (content) => Buffer.from(content() as Uint8Array).toString("base64"),
  55799: (content) => content(),
};

function parseCbor(value: Uint8Array): Json | undefined {
  const toJson = (item: unknown): Json => {
    if (item instanceof Uint8Array) return Buffer.from(item).toString();
    if (item instanceof Map) return Object.fromEntries(Array.from(item, (entry) => entry.map(toJson))) as JsonObject;
    return Array.isArray(item) ? item.map(toJson) : (item as Json);
  };
  try {
    return isCbor(value) ? toJson(decodeCbor(value, { useMaps: true, tags })) : undefined;
  } catch {
    return undefined;
  }
}

function isMap(item: Json | undefined): item is JsonObject {
  return typeof item === "object" && item !== null && !Array.isArray(item);
}

/** Returns the values at a path such as `spec.ports.nodePort`. A list stands for all its items. */
export function valuesAt(item: Json | undefined, path: string): readonly Json[] {
  let items: readonly Json[] = [item ?? null];
  for (const name of path.split(".")) items = items.flatMap((one) => (isMap(one) ? (one[name] ?? []) : []));
  return items;
}

/** Returns the string at a path, or "" if there is none. */
export function textAt(item: Json | undefined, path: string): string {
  return valuesAt(item, path).find((value) => typeof value === "string") ?? "";
}

const intTag = DUMP_SCHEMA.tags.find(({ tagName }) => tagName.endsWith(":int")) as ScalarTagDefinition;
const schema = DUMP_SCHEMA.withTags({
  ...intTag,
  identify: (item) => typeof item === "bigint" || intTag.identify(item),
});

/** Formats an object as YAML or as indented JSON. Like kubectl, leaves out `metadata.managedFields`, except in the format "k8s-all". */
export function formatObject(object: JsonObject, format: "k8s" | "k8s-all" | "yaml"): string {
  const { metadata } = object;
  const { managedFields, ...rest } = isMap(metadata) ? metadata : {};
  const shown = managedFields === undefined || format === "k8s-all" ? object : { ...object, metadata: rest };
  if (format === "yaml") return dump(shown, { schema, lineWidth: -1, noRefs: true, seqNoIndent: true }).slice(0, -1);
  const text = reportText(shown);
  return indentedJson(text) ?? text;
}

/** These fields change along with others, and would crowd them out of a summary. */
const bookkeeping =
  /^metadata\.(?:generation|managedFields|annotations\.kubectl\.kubernetes\.io\/last-applied-configuration)$/;
const summaryMax = { changes: 4, valueLength: 80 } as const;

/** Summarizes a change of an object, as in `spec.replicas 5 → 3`. Returns undefined if the change has no short summary. */
export function summarizeObjects(before: Uint8Array, after: Uint8Array): string | undefined {
  const [old, next] = [before, after].map(decodeObject);
  const parts: string[] = [];
  for (const [path, ...values] of old && next ? differences(old, next, "") : []) {
    const texts = values.map((value) => (typeof value === "string" && value !== "" ? value : shortJson(value)));
    if (texts.some((text) => text.length > summaryMax.valueLength || text.includes("\n"))) return undefined;
    // A number that became a string must not look unchanged.
    const [from, to] = texts[0] === texts[1] ? values.map(shortJson) : texts;
    if (parts.push(`${path} ${from} → ${to}`) > summaryMax.changes) return undefined;
  }
  return parts.length === 0 ? undefined : parts.join(", ");
}

function shortJson(value: Json | undefined): string {
  return value === undefined ? "(none)" : reportText({ "": value }).slice('{"":'.length, -1);
}

type Difference = readonly [path: string, before: Json | undefined, after: Json | undefined];

function* differences(before: Json | undefined, after: Json | undefined, path: string): Generator<Difference> {
  if (before === after || bookkeeping.test(path)) return;
  if (Array.isArray(before) && Array.isArray(after)) {
    for (let at = 0; at < Math.max(before.length, after.length); at++)
      yield* differences(before[at] as Json, after[at] as Json, `${path}[${at}]`);
    return;
  }
  const [old, next] = [before, after].map((one) =>
    one === undefined || isMap(one) ? Object.entries(one ?? {}) : undefined,
  );
  if (old === undefined || next === undefined || (old.length + next.length === 0 && !(before && after)))
    return yield [path, before, after];
  const [oldMembers, nextMembers] = [new Map(old), new Map(next)];
  for (const name of new Set([...oldMembers.keys(), ...nextMembers.keys()]))
    yield* differences(oldMembers.get(name), nextMembers.get(name), path === "" ? name : `${path}.${name}`);
}
