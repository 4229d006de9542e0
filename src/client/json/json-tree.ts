/** Immutable copies of stored JSON and of decoded values, in a form in which json-rewrite.ts can compare their parts. */
import { inspect } from "node:util";

export interface Tree {
  /** The original, which may have been mutated since. */
  readonly value: unknown;
  /** Equal for equal content. It is the value's JSON, if JSON can represent the value. */
  readonly content: string;
  readonly kind: "array" | "object" | "leaf";
  /** The fields or items. Fields that are undefined are left out. */
  readonly parts: ReadonlyMap<string, Tree>;
  /** Only for stored JSON: the exact text, with all digits of its numbers. */
  readonly text?: string;
  /** Only for stored arrays and objects: the keys that lead to them. */
  readonly path?: readonly string[];
}

const noParts: Tree["parts"] = new Map();
const inFull = { depth: null, maxArrayLength: null, maxStringLength: null, showHidden: true, getters: true };

export function joinParts(kind: Tree["kind"], parts: readonly (readonly [key: string, text: string])[]): string {
  if (kind === "array") return `[${parts.map(([, text]) => text).join(",")}]`;
  return `{${parts.map(([key, text]) => `${JSON.stringify(key)}:${text}`).join(",")}}`;
}

function branch(value: unknown, kind: Tree["kind"], parts: Tree["parts"]): Tree {
  const contents = [...parts].map(([key, { content }]) => [key, content] as const);
  return { value, kind, parts, content: joinParts(kind, contents) };
}

export function typeTag(value: unknown): string {
  return Object.prototype.toString.call(value);
}

export function toTree(value: unknown, parents: readonly unknown[] = []): Tree {
  const { toJSON } = Object(value) as { toJSON?: unknown };
  const form: unknown = typeof toJSON === "function" ? toJSON.call(value) : value;
  const leaf = (content: string): Tree => ({ value, content, kind: "leaf", parts: noParts });
  if (typeof form === "string") return leaf(JSON.stringify(form));
  if (typeof form !== "object" || form === null) return leaf(String(form));
  if (parents.includes(value)) return leaf("cycle");
  const isArray = Array.isArray(form);
  const entries = Object.entries(isArray ? Array.from(form, (item: unknown) => item ?? null) : form);
  // JSON does not show the content of a Set, or of a class with private fields.
  if (!isArray && entries.length === 0 && (form.constructor?.name ?? "Object") !== "Object")
    return leaf(inspect(form, inFull));
  const lineage = [...parents, value];
  const parts = new Map<string, Tree>();
  for (const [key, part] of entries) if (part !== undefined) parts.set(key, toTree(part, lineage));
  return branch(value, isArray ? "array" : "object", parts);
}

/** `json` must be valid. */
export function parseTree(json: string): Tree {
  const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}]+/g;
  const next = (): string => tokens.exec(json)?.[0] ?? "";
  const read = (first: string, path: readonly string[]): Tree => {
    if (first !== "[" && first !== "{") return { ...toTree(JSON.parse(first)), text: first };
    const start = tokens.lastIndex - 1;
    const parts = new Map<string, Tree>();
    for (let token = next(); token !== "]" && token !== "}"; token = next()) {
      const key = first === "[" ? String(parts.size) : (JSON.parse(token) as string);
      parts.set(key, read(first === "[" ? token : next(), [...path, key]));
    }
    return {
      ...branch(undefined, first === "[" ? "array" : "object", parts),
      path,
      text: json.slice(start, tokens.lastIndex),
    };
  };
  return read(next(), []);
}

/** Returns the fields that can identify an array item. Booleans and null are too often equal by chance. */
export function identifyingFields({ parts }: Tree): readonly string[] {
  return [...parts].flatMap(([key, { content }]) => {
    // A stored date must match the Date that a schema makes of it.
    const timeMs = /^"\d{4}-\d\d-\d\d[T"]/.test(content) && Date.parse(content.slice(1, -1));
    return /^(true|false|null)$/.test(content) ? [] : `${key}:${timeMs || content}`;
  });
}

/** Pairs array items with candidates: first equal ones, then by field values that are unique in `all` and lead to one candidate. */
export function pairItems(items: readonly Tree[], candidates: readonly Tree[], all = candidates): Map<Tree, Tree> {
  const pairs = new Map<Tree, Tree>();
  const free = new Set(candidates);
  const pair = (item: Tree, match: Tree | undefined): unknown => match && free.delete(match) && pairs.set(item, match);
  const unpaired = (): Tree[] => items.filter((item) => !pairs.has(item));
  const indexBy = (trees: Iterable<Tree>, keys: (tree: Tree) => readonly string[]): Map<string, Tree[]> => {
    const index = new Map<string, Tree[]>();
    for (const tree of [...trees].toReversed())
      for (const key of keys(tree)) if (!index.get(key)?.push(tree)) index.set(key, [tree]);
    return index;
  };
  if (items.length === candidates.length)
    for (const [at, item] of items.entries()) if (item.content === candidates[at]?.content) pair(item, candidates[at]);
  const equal = indexBy(free, ({ content }) => [content]);
  for (const item of unpaired()) pair(item, equal.get(item.content)?.pop());
  const owners = indexBy(all, identifyingFields);
  const claims = new Map<Tree, Tree | undefined>();
  for (const item of unpaired()) {
    const lists = identifyingFields(item).map((field) => owners.get(field));
    const [match, other] = new Set(
      lists.flatMap((list) => (list?.length === 1 ? list : [])).filter((tree) => free.has(tree)),
    );
    if (match !== undefined && other === undefined) claims.set(match, claims.has(match) ? undefined : item);
  }
  for (const [match, item] of claims) if (item !== undefined) pair(item, match);
  return pairs;
}
