/** The reads and writes of one `update` or STM transaction. Objects can move between its keys, and it can use several schemas. */
import { findStrayCopies } from "./json-copies.js";
import { JsonReads, type Read, type Validate } from "./json-reads.js";
import { JsonRewrite, refuseHiddenData } from "./json-rewrite.js";
import { parseTree, type Tree, toTree } from "./json-tree.js";

/** Bounds the search for a key's read, if the application builds a schema for each call. */
const schemasMax = 8;

/** A write through a schema. */
interface Write {
  /** The old part behind each part that was written. */
  readonly origins: ReadonlyMap<Tree, Tree | undefined>;
  /** The key against whose old value it has been checked. */
  readonly checkedKey: string | undefined;
}

export class JsonTransaction {
  readonly #reads = new JsonReads();
  /** The last read of each key through each schema. */
  readonly #byKey = new Map<string, readonly Read[]>();
  /** The schema of each write to a key. */
  readonly #writers = new Map<string, (Validate | undefined)[]>();
  readonly #unlinked: Read[] = [];
  readonly #parsed = new Map<string, readonly [text: string, stored: Tree]>();
  /** The last reads of the values that were overwritten or deleted. */
  readonly #replaced = new Set<readonly Read[]>();
  /** The last write of each key, and the writes that a read has seen. */
  readonly #writes = new Map<string | Write, Write>();
  /** Whether every output so far equals its stored text. */
  #isVerbatim = true;

  /** `text` is undefined if the key does not exist. */
  read(key: string, validate: Validate | undefined, text: string | undefined, decoded: unknown): void {
    const old = text === undefined ? undefined : toTree(decoded);
    const read = { key, validate, text: text ?? "", old, writes: this.#writers.get(key)?.length ?? 0 };
    this.#byKey.set(key, [...this.#readsOf(key).filter((one) => one.validate !== validate), read].slice(-schemasMax));
    const seen = this.#writes.get(key);
    if (seen !== undefined) this.#writes.set(seen, seen);
    if (old !== undefined) this.#unlinked.push(read);
    this.#isVerbatim &&= old?.content === text;
  }

  /** Whether a key was read through this schema, or without one. */
  hasRead(key: string, validate: Validate | undefined): boolean {
    return this.#readsOf(key).some((read) => read.validate === validate);
  }

  delete(key: string): void {
    this.#replaced.add(this.#readsOf(key));
    this.#byKey.delete(key);
    this.#writes.delete(key);
  }

  /** Records a write, after which the reads through other schemas are outdated. */
  outdate(key: string, validate?: Validate): void {
    if (!this.#writers.get(key)?.push(validate)) this.#writers.set(key, [validate]);
    this.#writes.delete(key);
  }

  /** Returns the JSON to store. `stringify` is for a value that does not come from a read. Throws a TypeError if readers would get another value. */
  write<T>(key: string, validate: Validate | undefined, value: T, stringify: (value: T) => string): string {
    const own = this.#findRead(key, validate);
    const merged = own === undefined && this.#isVerbatim ? {} : this.#merge(key, validate, toTree(value), own);
    const text = merged.text ?? stringify(value);
    this.outdate(key, own?.validate ?? validate);
    // Without a schema, the caller sees and decides the whole stored form.
    if (validate === undefined || merged.write === undefined) return text;
    this.#replaced.add(own === undefined ? this.#readsOf(key) : [own]);
    this.#writes.set(key, merged.write);
    return text;
  }

  /** Throws a TypeError if an object with hidden fields has left one key or schema, and another has received what may be a copy of it. */
  finish(): void {
    if (this.#writes.size === 0) return;
    this.#link();
    const reads = this.#reads;
    const [origins, checkedKeys] = [new Map<Tree, Tree | undefined>(), new Map<Tree, string | undefined>()];
    for (const write of this.#writes.values())
      for (const [part, old] of write.origins) {
        origins.set(part, old);
        checkedKeys.set(part, write.checkedKey);
      }
    // A caller that has seen the whole value through one schema loses nothing unknowingly.
    const roots = [...this.#replaced].flatMap((all) => {
      const values = all.flatMap(({ validate, old }) => (validate && old) ?? []);
      return values.find((old) => !reads.hidesData(old)) ?? values.slice(-1);
    });
    const isKnown = (value: unknown): boolean => reads.objects.has(value);
    for (const { copy, originals } of findStrayCopies({ roots, origins, isKnown, identify: reads.identify }, "removed"))
      for (const old of originals.filter((one) => reads.sources.get(one)?.key !== checkedKeys.get(copy)))
        refuseHiddenData(reads, [hasAllParts(copy, reads.identify(old)) ? undefined : old, origins.get(copy)]);
  }

  #readsOf(key: string): readonly Read[] {
    return this.#byKey.get(key) ?? [];
  }

  #findRead(key: string, validate: Validate | undefined): Read | undefined {
    const reads = this.#readsOf(key);
    return reads.find((read) => read.validate === validate) ?? reads.findLast((read) => this.#fits(read, validate));
  }

  /** Whether another schema gives the same output as a read. An application may build a new schema for each call. */
  #fits(read: Read, validate: Validate | undefined): boolean {
    if (validate === undefined || read.validate === undefined || read.old === undefined) return false;
    return new JsonRewrite(validate, this.#reads, read).probe(read.text, [])?.content === read.old.content;
  }

  #merge(
    key: string,
    validate: Validate | undefined,
    given: Tree,
    own: Read | undefined,
  ): { text?: string; write?: Write } {
    const reads = this.#reads;
    const start = (read: Read = { key, validate, text: "", old: undefined, writes: 0 }): JsonRewrite =>
      new JsonRewrite(validate, reads, read);
    const readBack = (): Tree | undefined => (validate === undefined ? given : start().probe(given.content, []));
    // Most schemas only validate, and then there is nothing to merge.
    if (this.#isVerbatim && validate && readBack()?.content === given.content) return { text: given.content };
    this.#link();
    const whole = reads.sources.get(reads.objects.get(given.value));
    const isWhole = whole !== undefined && whole.old?.value === given.value;
    const source =
      isWhole && (whole.validate === validate || (whole.key === key && this.#fits(whole, validate))) ? whole : own;
    if (source === undefined && !reads.isSourceOf(given, validate, readBack()))
      return { write: { origins: new Map(allParts(given).map((part) => [part, undefined])), checkedKey: undefined } };
    const writers = source?.key === key ? this.#writers.get(key)?.slice(source.writes) : undefined;
    if (source?.old && writers?.some((writer) => writer !== source.validate) && reads.hidesData(source.old))
      throw new TypeError(
        "cannot write the value: the key was written through another codec after it was read; read it again",
      );
    const rewrite = start(source);
    return { text: rewrite.write(given), write: { origins: rewrite.origins, checkedKey: source?.key } };
  }

  #link(): void {
    for (const read of this.#unlinked.splice(0)) {
      const earlier = this.#parsed.get(read.key);
      const stored = earlier?.[0] === read.text ? earlier[1] : parseTree(read.text);
      this.#parsed.set(read.key, [read.text, stored]);
      new JsonRewrite(read.validate, this.#reads, read).linkAll(stored);
    }
  }
}

function allParts(tree: Tree): readonly Tree[] {
  return [tree, ...[...tree.parts.values()].flatMap(allParts)];
}

/** A wider schema can supply the fields that a narrow one has hidden. */
function hasAllParts(copy: Tree | undefined, stored: Tree): boolean {
  return copy !== undefined && [...stored.parts].every(([key, part]) => hasAllParts(copy.parts.get(key), part));
}
