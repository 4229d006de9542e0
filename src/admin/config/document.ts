/**
 * The mapping from YAML, JSON and TOML to keys. Nested maps become path segments, a list is stored as JSON, and a scalar is stored as
 * written.
 */
import type { KeyText } from "../../base/keys/keys.js";
import { isBase64 } from "../transfer/export-format.js";
import {
  ConfigError,
  duplicateName,
  type EntryList,
  limits,
  nameText,
  quoteName,
  toBytes,
  tooDeep,
} from "./entries.js";

export type DocumentNode =
  /** A "bare" scalar was written without quotes. Inside a list, it may be a JSON number or boolean. */
  | { readonly kind: "string" | "bare"; readonly text: string }
  /** YAML has several spellings of null, which matter only in a name. */
  | { readonly kind: "null"; readonly text?: string }
  | { readonly kind: "binary"; readonly bytes: Uint8Array }
  | { readonly kind: "list"; readonly items: DocumentNode[] }
  | MapNode;

export interface MapNode {
  readonly kind: "map";
  readonly members: Member[];
}

export interface Member {
  readonly name: KeyText;
  readonly line: number;
  readonly node: DocumentNode;
}

/** A map with only this member is a binary value, in the formats that have no syntax for one. */
export const base64Name = "$base64";

/** Adds the keys of a document. Throws ConfigError. */
export function addDocument(root: DocumentNode, entries: EntryList): void {
  if (root.kind !== "map") {
    const found = root.kind === "list" ? "a list" : "a single value";
    throw new ConfigError(1, `expected a map of names to values, but found ${found}: check the file's format`);
  }
  addMembers(root, { path: "", depth: 1 }, entries);
}

function addMembers(map: MapNode, { path, depth }: { path: KeyText; depth: number }, entries: EntryList): void {
  checkMap(map, depth);
  for (const member of map.members) {
    const name = path + member.name;
    const node = withBinary(member);
    if (node.kind === "map") addMembers(node, { path: `${name}/`, depth: depth + 1 }, entries);
    else entries.add({ name, value: storedValue(node, { name, line: member.line, depth }), origin: member.line });
  }
}

/** Throws ConfigError if the map is nested too deeply or repeats a name. */
export function checkMap({ members }: MapNode, depth: number): void {
  if (depth > limits.depth) throw tooDeep(members[0]?.line);
  if (members.length < 2) return;
  const lines = new Map<KeyText, number>();
  for (const { name, line } of members) {
    const first = lines.get(name);
    if (first !== undefined) throw duplicateName(name, { first, second: line });
    lines.set(name, line);
  }
}

function withBinary({ node, line }: Member): DocumentNode {
  const only = node.kind === "map" && node.members.length === 1 ? node.members[0] : undefined;
  if (only?.name !== base64Name) return node;
  return { kind: "binary", bytes: decodeBase64("text" in only.node ? only.node.text : undefined, line) };
}

/** Decodes base64, which may be wrapped over several lines. Throws ConfigError. */
export function decodeBase64(text: string | undefined, line: number): Buffer {
  const digits = text?.replace(/[ \t\n]+/g, "");
  if (!isBase64(digits)) throw new ConfigError(line, "a binary value must be valid base64");
  return Buffer.from(digits, "base64");
}

interface Position {
  readonly name: KeyText;
  readonly line: number;
  readonly depth: number;
}

function storedValue(node: Exclude<DocumentNode, MapNode>, position: Position): Uint8Array {
  const { name, line } = position;
  switch (node.kind) {
    case "string":
    case "bare":
      return toBytes(node.text, line);
    case "binary":
      return node.bytes;
    case "list":
      return Buffer.from(toJson(node, position));
    case "null":
      throw new ConfigError(
        line,
        `${quoteName(name)} is null or has no value, which is ambiguous: write "" for an empty value, {} for no keys, ` +
          'or put the value in quotes if it is "null" or begins with "#"',
      );
  }
}

const jsonLiteral = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;

/** Formats a list, or a node inside a list, as compact JSON. Numbers keep their digits. */
function toJson(node: DocumentNode, outer: Position): string {
  const position = { ...outer, depth: outer.depth + 1 };
  switch (node.kind) {
    case "string":
    case "bare":
      return node.kind === "bare" && jsonLiteral.test(node.text) ? node.text : JSON.stringify(node.text);
    case "null":
      return "null";
    case "binary":
      throw binaryInList(outer);
    case "list":
      if (position.depth > limits.depth) throw tooDeep(outer.line);
      return `[${node.items.map((item) => toJson(item, position)).join(",")}]`;
    case "map": {
      checkMap(node, position.depth);
      const members = node.members.map(({ name, node: value }) => {
        const text = nameText(name);
        if (text === undefined) throw binaryInList(outer);
        return `${JSON.stringify(text)}:${toJson(value, position)}`;
      });
      return `{${members.join(",")}}`;
    }
  }
}

function binaryInList({ name, line }: Position): ConfigError {
  return new ConfigError(line, `${quoteName(name)} is a list with binary data, which JSON cannot hold`);
}
