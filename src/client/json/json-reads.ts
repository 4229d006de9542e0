/** The values that one `update` or STM transaction has read, and the stored form of their parts. */
import { isSpellingOf, type Tree } from "./json-tree.js";

/** Applies the schema to parsed JSON. Throws if the value is invalid. */
export type Validate = (parsed: unknown) => unknown;

export type Path = readonly string[];

/** A stored value, and the value that the caller received for it. Both are undefined for a key that does not exist. */
export interface Read {
  readonly key: string;
  readonly validate: Validate | undefined;
  readonly stored: Tree | undefined;
  readonly old: Tree | undefined;
  /** The parts that have hidden fields. */
  readonly hiding: Original[];
  /** Whether the key has been written through another codec since. */
  isOutdated: boolean;
}

/** A part that the caller received, and its stored form. */
export interface Original {
  readonly read: Read;
  readonly path: Path;
  readonly old: Tree;
  readonly stored: Tree;
  /** Whether the parts of `old` cannot be traced to those of `stored`, for example because the schema sorts an array. */
  readonly isOpaque: boolean;
  /** Whether `stored` has fields, or an opaque array has items or fields, that the schema omits. */
  readonly hides: boolean;
}

export class JsonReads {
  private readonly byTree = new Map<Tree | undefined, Original>();
  /** By the decoded object, and by its mark. */
  private readonly byIdentity = new Map<unknown, Original>();
  /** The fields that differ from their stored form, as `name:content`. */
  private readonly converted = new Set<string>();

  /** If the value has hidden fields, each of its objects gets a symbol as a mark, which a spread copies. */
  add(read: Read): void {
    const objects: Original[] = [];
    const link = (old: Tree, stored: Tree, path: Path): void => {
      const isOpaque = old.kind !== stored.kind || (old.kind === "array" && !isAligned(old, stored));
      const hides = isOpaque ? omitsData(old, stored) : [...stored.parts.keys()].some((key) => !old.parts.has(key));
      const original = { read, path, old, stored, isOpaque, hides };
      this.byTree.set(old, original);
      if (hides) read.hiding.push(original);
      if (old.kind !== "leaf") this.byIdentity.set(old.value, original);
      if (old.kind === "object") objects.push(original);
      if (isOpaque || (old.kind === "leaf" && old.content !== stored.content))
        this.converted.add(fieldText(path.at(-1), old));
      for (const [key, part] of isOpaque ? [] : old.parts) {
        const storedPart = stored.parts.get(key);
        if (storedPart !== undefined) link(part, storedPart, [...path, key]);
      }
    };
    if (read.old !== undefined && read.stored !== undefined) link(read.old, read.stored, []);
    for (const original of read.hiding.length > 0 ? objects : []) {
      const mark = Symbol("litecd.original");
      this.byIdentity.set(mark, original);
      Reflect.set(original.old.value as object, mark, true);
    }
  }

  /** Removes the marks from the objects that were read, and from `copies`. */
  unmark(copies: readonly Tree[]): void {
    for (const { value } of [...copies, ...[...this.byIdentity.values()].map(({ old }) => old)])
      for (const mark of Object.getOwnPropertySymbols(value))
        if (this.byIdentity.has(mark)) Reflect.deleteProperty(value as object, mark);
  }

  /** Returns undefined for a part without a stored form, such as a default. */
  originalOf(old: Tree | undefined): Original | undefined {
    return this.byTree.get(old);
  }

  /** Returns the original that `given` is, or else those that were spread into it. */
  identify({ kind, value }: Tree): readonly Original[] {
    if (kind === "leaf") return [];
    const own = this.byIdentity.get(value);
    return own ? [own] : Object.getOwnPropertySymbols(value).flatMap((mark) => this.byIdentity.get(mark) ?? []);
  }

  /** Whether a value contains an object that was read, or a field as a schema has converted it. */
  isSourceOf(given: Tree, field?: string): boolean {
    if (this.identify(given).length > 0 || this.converted.has(fieldText(field, given))) return true;
    return [...given.parts].some(([key, part]) => this.isSourceOf(part, key));
  }
}

/** Whether each item provably comes from the stored item with its index: the fields that agree in all items tell different items apart. */
function isAligned(old: Tree, stored: Tree): boolean {
  if (old.parts.size !== stored.parts.size) return false;
  if (agrees(old, stored)) return true;
  const items = [...old.parts.values()];
  const fields = [...(items[0]?.parts.keys() ?? [])].filter((field) =>
    items.every((item, at) => agrees(item.parts.get(field), stored.parts.get(String(at))?.parts.get(field))),
  );
  const keys = items.map(({ parts }) => fields.map((field) => parts.get(field)?.content).join());
  return new Set(keys).size === new Set(items.map(({ content }) => content)).size;
}

/** Whether the fields that both trees have are equal. Objects without any common field do not agree. */
function agrees(old: Tree | undefined, stored: Tree | undefined): boolean {
  if (old === undefined || old.kind !== stored?.kind) return false;
  if (old.kind === "leaf") return isSpellingOf(stored, old);
  const pairs = [...old.parts].flatMap(([key, part]) => {
    const storedPart = stored.parts.get(key);
    return storedPart === undefined ? [] : [[part, storedPart] as const];
  });
  const isComparable = pairs.length > 0 || old.parts.size === 0 || stored.parts.size === 0;
  return isComparable && pairs.every(([part, storedPart]) => agrees(part, storedPart));
}

/** Whether an opaque array has fewer items than the stored one, or has some field less often. */
function omitsData(old: Tree, stored: Tree): boolean {
  if (old.kind === "leaf") return false;
  const surplus = new Map<string, number>();
  const count = (tree: Tree, by: number, path: string): void => {
    surplus.set(path, (surplus.get(path) ?? 0) + by);
    for (const [key, part] of tree.parts) count(part, by, `${path}.${tree.kind === "array" ? "" : key}`);
  };
  count(stored, 1, "");
  count(old, -1, "");
  return [...surplus.values()].some((more) => more > 0);
}

/** Leaves out an array index, which changes when the item moves. */
function fieldText(field: string | undefined, { content }: Tree): string {
  return `${field?.replace(/^\d+$/, "") ?? ""}:${content}`;
}
