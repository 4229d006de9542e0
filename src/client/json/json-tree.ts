/** Immutable copies of stored JSON and of decoded values, in a form in which json-rewrite.ts can compare their parts. */
import { inspect } from "node:util";
import { isRecord, parseJson } from "./json-text.js";

export interface Tree {
  /** The original, which may have been mutated since. */
  readonly value: unknown;
  /** Equal for equal content. For a stored array or object, it is the exact text. */
  readonly content: string;
  readonly kind: "array" | "object" | "leaf";
  /** The fields or items. Fields that are undefined are left out. */
  readonly parts: ReadonlyMap<string, Tree>;
  /** Only for stored JSON: the exact text, with all digits of its numbers. */
  readonly text?: string;
}

const noParts: Tree["parts"] = new Map();
const inFull = { depth: null, maxArrayLength: null, maxStringLength: null, showHidden: true, getters: true };

export function joinParts(kind: Tree["kind"], parts: readonly (readonly [key: string, text: string])[]): string {
  if (kind === "array") return `[${parts.map(([, text]) => text).join(",")}]`;
  return `{${parts.map(([key, text]) => `${JSON.stringify(key)}:${text}`).join(",")}}`;
}

export function toTree(value: unknown, parents: readonly unknown[] = []): Tree {
  const { toJSON } = Object(value) as { toJSON?: unknown };
  const form: unknown = typeof toJSON === "function" ? toJSON.call(value) : value;
  const leaf = (content: string): Tree => ({ value, content, kind: "leaf", parts: noParts });
  if (typeof form === "string") return leaf(JSON.stringify(form));
  if (typeof form !== "object" || form === null) return leaf(String(form));
  if (parents.includes(value)) return leaf("cycle");
  const kind = Array.isArray(form) ? "array" : "object";
  if (kind === "object" && !isRecord(form)) return leaf(inspect(form, inFull));
  const lineage = [...parents, value];
  const parts = new Map<string, Tree>();
  for (const [key, part] of Object.entries(Array.isArray(form) ? [...form] : form))
    if (part !== undefined || kind === "array") parts.set(key, toTree(part, lineage));
  const contents = [...parts].map(([key, { content }]) => [key, content] as const);
  return { value, kind, parts, content: joinParts(kind, contents) };
}

/** `json` must be valid. */
export function parseTree(json: string): Tree {
  const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}]+/g;
  const next = (): string => tokens.exec(json)?.[0] ?? "";
  const read = (first: string): Tree => {
    if (first !== "[" && first !== "{") return { ...toTree(parseJson(first)), text: first };
    const start = tokens.lastIndex - 1;
    const parts = new Map<string, Tree>();
    for (let token = next(); token !== "]" && token !== "}"; token = next()) {
      const key = first === "[" ? String(parts.size) : (JSON.parse(token) as string);
      parts.set(key, read(first === "[" ? token : next()));
    }
    const text = json.slice(start, tokens.lastIndex);
    return { value: undefined, kind: first === "[" ? "array" : "object", parts, content: text, text };
  };
  return read(next());
}

/** Returns the content of an object's `id` field. */
export function idOf(tree: Tree | undefined): string | undefined {
  const id = tree?.parts.get("id")?.content;
  return id === "null" ? undefined : id;
}

/** Whether a schema's output means the same as its input. A schema may trim a string, change its case, or parse a number or date. */
export function isSpellingOf(input: Tree, output: Tree): boolean {
  const { value } = output;
  if (input.content === output.content) return true;
  if (value instanceof Date) return value.getTime() === new Date(input.value as string).getTime();
  if (typeof input.value !== "string" || output.kind !== "leaf") return false;
  return input.value.trim().toLowerCase() === String(value).trim().toLowerCase();
}
