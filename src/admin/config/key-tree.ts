/** Arranges keys by their path segments, for the export formats that nest. */
import { type KeyText, splitName } from "../../base/keys/keys.js";
import { readableText } from "../values/report-json.js";
import { base64Name } from "./document.js";
import { type ConfigEntry, ConfigError, limits, quoteName } from "./entries.js";

/** A path segment. It has both an entry and children if its key is also a prefix of other keys. */
export interface Branch {
  entry?: ConfigEntry;
  children?: Map<KeyText, Branch>;
}

/** Segments beyond this depth are not split, so that an export stays within the readers' limit. */
const depthMax = limits.depth / 2;

/** Returns the top-level segments, in the order of the entries. The segment at the last of the `levels` keeps its slashes. */
export function buildTree(entries: readonly ConfigEntry[], levels = depthMax): ReadonlyMap<KeyText, Branch> {
  const root: Branch = {};
  for (const entry of entries) {
    let branch = root;
    for (const segment of splitName(entry.name, Math.min(levels, depthMax))) {
      branch.children ??= new Map();
      const child = branch.children.get(segment) ?? {};
      branch.children.set(segment, child);
      branch = child;
    }
    branch.entry = entry;
  }
  return root.children ?? new Map();
}

export type NestedMap = Map<KeyText, ConfigEntry | NestedMap>;

/** Converts a tree to nested maps. Where a map of its own would be ambiguous, the children keep their parent's name and a slash. */
export function nest(tree: ReadonlyMap<KeyText, Branch>): NestedMap {
  const map: NestedMap = new Map();
  for (const [name, { entry, children }] of tree) {
    if (entry !== undefined) map.set(name, entry);
    if (children === undefined) continue;
    const inner = nest(children);
    const looksBinary = inner.size === 1 && inner.has(base64Name);
    const looksLikeEtcdResponse = name === "header" && inner.has("cluster_id");
    if (entry === undefined && name !== "" && !looksBinary && !looksLikeEtcdResponse) map.set(name, inner);
    else for (const [innerName, value] of inner) map.set(`${name}/${innerName}`, value);
  }
  return map;
}

/** A number that is written with the digits that were stored. */
export class JsonNumber {
  readonly digits: string;

  constructor(digits: string) {
    this.digits = digits;
  }
}

/** A value as the YAML and JSON writers take it. */
export type ExportValue = ReturnType<typeof toScalar> | JsonNumber | null | ExportValue[] | ExportMap;
export type ExportMap = Map<KeyText, ExportValue>;

/**
 * Returns the scalar to write for a value: bytes if the value is binary, and otherwise text. Small integers and booleans need no quotes,
 * because every tool reads them back with the same spelling.
 */
export function toScalar(value: Uint8Array): string | number | boolean | Uint8Array {
  const text = readableText(value);
  if (text === undefined) return value;
  if (text === "true" || text === "false") return text === "true";
  return /^(?:0|-?[1-9]\d{0,14})$/.test(text) ? Number(text) : text;
}

/** The error for a key that an export format cannot represent. The entry's origin is its full key. */
export function cannotHold({ origin }: ConfigEntry, reason: string): ConfigError {
  return new ConfigError(
    undefined,
    `cannot write the key ${quoteName(String(origin))}: ${reason}; export as YAML instead`,
  );
}
