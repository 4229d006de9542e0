/**
 * The reads and writes of one `update` or STM transaction. A stored field that the schema hides follows only an object that is provably the
 * same one: the object itself, its only copy by spread, or the object with the same `id` in the same place. A transaction that could lose
 * or duplicate hidden fields in any other way is refused.
 */
import { JsonReads, type Original, type Read, type Validate } from "./json-reads.js";
import { JsonRewrite, refusal, type Written } from "./json-rewrite.js";
import { idOf, parseTree, type Tree, toTree } from "./json-tree.js";

/** A put or delete. */
interface Write {
  readonly key: string;
  /** The read of the value that it replaces. */
  readonly base: Read | undefined;
  /** Empty unless the write has a schema. */
  readonly objects: readonly Written[];
}

export class JsonTransaction {
  private readonly reads = new JsonReads();
  private readonly byKey = new Map<string, Read[]>();
  /** The latest write of each key. Once a read has seen a write, the write is its own key. */
  private readonly writes = new Map<string | Write, Write>();

  /** `text` is undefined if the key does not exist. */
  read(key: string, validate: Validate | undefined, text: string | undefined, decoded: unknown): void {
    const [earlier, seen] = [this.byKey.get(key) ?? [], this.writes.get(key)];
    if (seen !== undefined) this.writes.set(seen, seen).delete(key);
    // Reads of one value share its stored form, which identifies their objects.
    const last = seen === undefined ? earlier.at(-1)?.stored : undefined;
    const stored = text === undefined ? undefined : last?.text === text.trim() ? last : parseTree(text);
    const read = { key, validate, stored, old: stored && toTree(decoded), hiding: [], isOutdated: false };
    this.byKey.set(key, [...earlier, read]);
    this.reads.add(read);
  }

  hasRead(key: string): boolean {
    return this.byKey.has(key);
  }

  delete(key: string): void {
    this.writes.set(key, { key, base: this.findBase(key, undefined), objects: [] });
  }

  /** Records a write, after which the reads through other schemas are outdated. */
  outdate(key: string, validate?: Validate): void {
    for (const read of this.byKey.get(key) ?? []) read.isOutdated ||= read.validate !== validate;
    this.delete(key);
  }

  /** Returns the JSON to store. `stringify` is for a value that does not come from a read. Throws a TypeError. */
  write<T>(key: string, validate: Validate | undefined, value: T, stringify: (value: T) => string): string {
    const base = this.findBase(key, validate);
    if (validate === undefined && base?.validate !== undefined) {
      // Without a schema, the caller decides the whole stored form.
      const text = stringify(value);
      this.outdate(key);
      return text;
    }
    if (this.byKey.size === 0) return stringify(value);
    const given = toTree(value);
    const rewrite = new JsonRewrite(this.reads, key, validate, base);
    const isLiteral = base === undefined && !this.reads.isSourceOf(given);
    const text = isLiteral ? rewrite.merge(given) && stringify(value) : rewrite.write(given);
    this.outdate(key, base?.validate ?? validate);
    this.writes.set(key, { key, base, objects: validate === undefined ? [] : rewrite.written });
    return text;
  }

  /** Throws a TypeError if hidden fields could be duplicated or lost. */
  finish(): void {
    const writes = [...this.writes.values()];
    const objects = writes.flatMap((write) => write.objects);
    this.reads.unmark(objects.map(({ given }) => given));
    const replaced = new Set(writes.map(({ base }) => base?.stored));
    const successors = new Map<Tree | undefined, number>();
    for (const { original } of objects) successors.set(original?.stored, (successors.get(original?.stored) ?? 0) + 1);
    for (const { given, original } of objects) {
      if (original?.hides !== true || given.value === original.old.value) continue;
      if (successors.get(original.stored) !== 1 || !replaced.has(original.read.stored))
        throw refusal(
          original.path,
          `it has ${hidden}, which a copy would duplicate`,
          "list the copy's fields one by one, or ",
        );
    }
    const gone = writes.flatMap(({ base }) => base?.hiding ?? []).filter(({ stored }) => !successors.has(stored));
    for (const write of gone.length > 0 ? writes : []) this.assertNotRebuilt(gone, write);
  }

  /** Throws if a new object of `write` takes the place of one that is gone, or shares a field name with it and has no other `id`. */
  private assertNotRebuilt(gone: readonly Original[], { key, base, objects }: Write): void {
    // The objects of a value without hidden fields have no marks, so their copies count as edits.
    const isEdit = (old: Tree | undefined): boolean => this.reads.originalOf(old)?.read.hiding.length === 0;
    const added = objects.filter(({ original, replaces }) => original === undefined && !isEdit(replaces));
    const places = new Set(added.map(({ replaces }) => replaces));
    const ids = new Set(added.map(({ given }) => idOf(given)));
    const fields = fieldNames(added.map(({ given }) => given));
    const fieldsWithoutId = fieldNames(added.flatMap(({ given }) => (idOf(given) === undefined ? given : [])));
    for (const { read, path, old } of gone) {
      // The caller has read the key again, and has seen that the object is gone.
      if (read.key === key && read !== base) continue;
      const id = idOf(old);
      const names = [...fieldNames(old.kind === "array" ? [...old.parts.values()] : [old])];
      const isSimilar = names.some((name) => (id === undefined ? fields : fieldsWithoutId).has(name));
      if (places.has(old) || isSimilar || (id !== undefined && ids.has(id)))
        throw refusal(
          path,
          `it has ${hidden}, and a new object may be either an edit of it or a replacement`,
          "to edit it, change it in place or copy it with a spread, which needs a schema that does not freeze it; to replace it, remove it in a write of its own, or ",
        );
    }
  }

  /** Prefers a read through the same schema. An application may also build its schema again for each call. */
  private findBase(key: string, validate: Validate | undefined): Read | undefined {
    const reads = this.byKey.get(key) ?? [];
    const current = reads.filter(({ stored }) => stored === reads.at(-1)?.stored);
    return current.findLast((read) => read.validate === validate) ?? current.findLast((read) => read.validate);
  }
}

const hidden = "fields that the schema omits";

function fieldNames(trees: readonly Tree[]): ReadonlySet<string> {
  return new Set(trees.flatMap(({ kind, parts }) => (kind === "object" ? [...parts.keys()] : [])));
}
