/**
 * Writes a change to a decoded value back into the stored JSON. A schema cannot be run backwards, so its output is not safe to store: it
 * lacks hidden fields, and would be transformed again. Only the changed parts are written, and the result is decoded to check it.
 */
import type { JsonReads, Original, Path, Read, Validate } from "./json-reads.js";
import { parseJson, stringifyJson } from "./json-text.js";
import { idOf, isSpellingOf, joinParts, type Tree, toTree } from "./json-tree.js";

/** A place in the new value. */
interface Place {
  readonly path: Path;
  /** The part that was there. Whatever is equal to it reuses its stored text, but only a proof passes on hidden fields. */
  readonly old: Tree | undefined;
  /** Whether the place has only an index, which says nothing about the identity of an object. */
  readonly isIndex: boolean;
  /** What proves that an object in this place is `old`. Equal content counts only inside an object that is proven itself. */
  readonly proof: "id or content" | "id" | "none";
}

/** An object of the new value. */
export interface Written {
  readonly given: Tree;
  /** The object that it provably is, if any. */
  readonly original: Original | undefined;
  /** The object whose place it takes under a field name, or as the whole value. */
  readonly replaces: Tree | undefined;
}

export class JsonRewrite {
  readonly written: Written[] = [];
  private readonly reads: JsonReads;
  private readonly key: string;
  private readonly validate: Validate | undefined;
  /** The latest read of the key. */
  private readonly base: Read | undefined;
  /** The parts that equal their old ones. The value is true for a field without a stored form, such as a default. */
  private readonly unchanged = new Map<Tree, boolean>();
  /** The fields that the caller has removed, but that a hidden field may bring back under that name. */
  private readonly removed = new Map<Tree, readonly string[]>();

  constructor(reads: JsonReads, key: string, validate: Validate | undefined, base: Read | undefined) {
    this.reads = reads;
    this.key = key;
    this.validate = validate;
    this.base = base;
  }

  /** Returns the JSON for `given`, which stores the defaults in `stores`. */
  merge(given: Tree, stores: ReadonlySet<Tree> = new Set()): string {
    this.written.length = 0;
    return this.mergePart(given, { path: [], old: this.base?.old, isIndex: false, proof: "id or content" }, stores);
  }

  /**
   * Returns JSON that reads back as `given`, or throws a TypeError. A default that would read differently, such as a random ID, is stored.
   * If that does not help, the schema computes the field.
   */
  write(given: Tree): string {
    const text = this.merge(given);
    const drifting = this.check(text, given);
    if (drifting.length === 0) return text;
    const computed = new Set(this.check(this.merge(given, new Set(drifting)), given));
    const final = this.merge(given, new Set(drifting.filter((part) => !computed.has(part))));
    this.check(final, given);
    return final;
  }

  private mergePart(given: Tree, place: Place, stores: ReadonlySet<Tree>): string {
    const proven = this.prove(given, place);
    const original = proven ?? this.reads.originalOf(place.old);
    const isEqual = given.content === original?.old.content;
    if (isEqual) this.unchanged.set(given, false);
    if (given.kind === "leaf")
      return isEqual && !original.hides ? (original.stored.text ?? "") : stringifyJson(given.value);
    if (original?.isOpaque === true && original.hides && !(proven && isUntouched(given, original.old)))
      throw refusal(place.path, "the schema reorders, filters or converts its items, and omits stored data");
    this.written.push({ given, original: proven, replaces: place.isIndex ? undefined : place.old });
    if (isEqual && original.isOpaque) return original.stored.text ?? "";
    const base = original?.old.kind === given.kind && !original.isOpaque ? original : undefined;
    const placeOf = childPlaces(given, original?.old, place, proven !== undefined);
    // Stored fields keep their order.
    const parts = new Map<string, string | undefined>();
    for (const [key, { text }] of given.kind === "object" ? (base?.stored.parts ?? []) : [])
      parts.set(key, proven === undefined || proven.old.parts.has(key) ? undefined : text);
    for (const [key, part] of given.parts) {
      const isUnstored = base !== undefined && given.kind === "object" && !base.stored.parts.has(key);
      const isDefault = isUnstored && part.content === base.old.parts.get(key)?.content;
      if (!isDefault || stores.has(part)) parts.set(key, this.mergePart(part, placeOf(key, part), stores));
      if (isDefault) this.unchanged.set(part, true);
    }
    if (proven?.hides === true)
      this.removed.set(
        given,
        [...proven.old.parts.keys()].filter((key) => !given.parts.has(key) && !proven.stored.parts.has(key)),
      );
    const texts = [...parts].flatMap(([key, text]) => (text === undefined ? [] : [[key, text] as const]));
    const isAsStored =
      texts.length === base?.stored.parts.size &&
      texts.every(([key, text]) => base.stored.parts.get(key)?.text === text);
    return isAsStored ? (base.stored.text ?? "") : joinParts(given.kind, texts);
  }

  /** Returns the object that `given` provably is. Hidden fields do not follow it to another key's schema, which may be a public view. */
  private prove(given: Tree, { path, old, proof }: Place): Original | undefined {
    const { key, validate } = this;
    const known = this.reads
      .identify(given)
      .filter(({ read }) => read.validate === validate || (read.key === key && validate !== undefined));
    if (known.length > 1 && known.some(({ hides }) => hides))
      throw refusal(path, "it is a spread of several objects, which have fields that the schema omits");
    const hasId = idOf(given) !== undefined && idOf(given) === idOf(old) && proof !== "none" && this.hasStoredId(old);
    const isEqual = given.content === old?.content && proof === "id or content";
    const original = known[0] ?? (hasId || isEqual ? this.reads.originalOf(old) : undefined);
    if (original?.read.key === key && original.read.isOutdated && original.read.hiding.length > 0)
      throw new TypeError("cannot write the value: another codec has written the key since it was read; read it again");
    return original;
  }

  /** An `id` that the schema has supplied, as a default does, proves nothing. */
  private hasStoredId(object: Tree | undefined): boolean {
    const { stored, old } = this.reads.originalOf(object?.parts.get("id")) ?? {};
    return stored !== undefined && old !== undefined && (isSpellingOf(stored, old) || stored.text === old.value);
  }

  /** Throws if `text` does not read back as `whole`. Returns the unchanged fields without a stored form that read differently. */
  private check(text: string, whole: Tree): readonly Tree[] {
    const compare = (given: Tree, read: Tree | undefined, path: Path): readonly Tree[] => {
      if (read !== undefined && isSpellingOf(given, read)) return [];
      if (this.unchanged.get(given) === true) return [given];
      // An unchanged field may belong to the variant of a union that the object had before.
      if (read === undefined && this.unchanged.has(given)) return [];
      const ignored = read === undefined ? [] : this.removed.get(given)?.find((key) => read.parts.has(key));
      if (read === undefined || ignored !== undefined)
        throw refusal(path.concat(ignored ?? []), "the schema does not read that field from the stored value");
      const isResized = given.kind === "array" && given.parts.size !== read.parts.size;
      if (given.kind === "leaf" || given.kind !== read.kind || isResized)
        throw refusal(path, "the schema would transform the new value again when it is read");
      return [...given.parts].flatMap(([key, part]) => compare(part, read.parts.get(key), [...path, key]));
    };
    return this.validate === undefined ? [] : compare(whole, toTree(this.validate(parseJson(text))), []);
  }
}

/** Returns a function that finds the place of each part of `given`, which continues or replaces `old`. */
function childPlaces(
  given: Tree,
  old: Tree | undefined,
  parent: Place,
  isProven: boolean,
): (key: string, part: Tree) => Place {
  const hasOtherId = idOf(given) !== idOf(old);
  const inherited = parent.proof === "none" || parent.isIndex || hasOtherId ? "none" : "id";
  const proof = isProven ? "id or content" : inherited;
  if (given.kind === "object" || (isProven && given.content === old?.content))
    return (key) => ({ path: [...parent.path, key], old: old?.parts.get(key), isIndex: false, proof });
  const items = [...(old?.parts.values() ?? [])];
  const [byId, byContent] = [indexUnique(items, idOf), indexUnique(items, ({ content }) => content)];
  return (key, part) => {
    const sameId = byId.get(idOf(part));
    const item = sameId ?? byContent.get(part.content) ?? old?.parts.get(key);
    return { path: [...parent.path, key], old: item, isIndex: true, proof: sameId && proof !== "none" ? "id" : "none" };
  };
}

/** Whether a part is the one that was read, and has not been mutated. Objects that look equal can differ in their hidden fields. */
function isUntouched(given: Tree, old: Tree | undefined): boolean {
  if (given.content !== old?.content || (given.kind === "object" && given.value !== old.value)) return false;
  return [...given.parts].every(([key, part]) => isUntouched(part, old.parts.get(key)));
}

/** `advice` is the alternative to a write without the schema. */
export function refusal(path: Path, why: string, advice = ""): TypeError {
  const place = path.length === 0 ? "the value" : JSON.stringify(path.join("."));
  return new TypeError(
    `cannot write ${place}: ${why}; ${advice}change the stored form through json() without a schema`,
  );
}

/** Maps each key to its item, or to undefined if several items have that key. */
function indexUnique(items: Iterable<Tree>, keyOf: (item: Tree) => unknown): Map<unknown, Tree | undefined> {
  const index = new Map<unknown, Tree | undefined>();
  for (const item of items) {
    const key = keyOf(item);
    if (key !== undefined) index.set(key, index.has(key) ? undefined : item);
  }
  return index;
}
