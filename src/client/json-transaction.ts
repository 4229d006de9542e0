/** The reads and writes of one `update` or STM transaction. Objects can move between its keys, and it can use several schemas. */
import { findStrayCopies } from "./json-copies.js";
import { JsonReads, type Read, type Validate } from "./json-reads.js";
import { JsonRewrite, refuseHiddenData } from "./json-rewrite.js";
import { parseTree, type Tree, toTree } from "./json-tree.js";

export class JsonTransaction {
  readonly #reads = new JsonReads();
  /** The last read of each key through each schema. */
  readonly #byKey = new Map<string, readonly Read[]>();
  /** Reads of keys that another codec has written since. */
  readonly #outdated = new Set<Read>();
  readonly #unlinked: Read[] = [];
  readonly #parsed = new Map<string, readonly [text: string, stored: Tree]>();
  /** The old values that were overwritten or deleted. */
  readonly #replaced = new Set<Tree | undefined>();
  /** The old part behind each part that was written. */
  readonly #origins = new Map<Tree, Tree | undefined>();
  /** The key against whose old value each written part has been checked. */
  readonly #checkedKeys = new Map<Tree, string | undefined>();
  /** Whether every output so far equals its stored text. */
  #isVerbatim = true;

  /** `text` is undefined if the key does not exist. */
  read(key: string, validate: Validate | undefined, text: string | undefined, decoded: unknown): void {
    const read = { key, validate, text: text ?? "", old: text === undefined ? undefined : toTree(decoded) };
    this.#byKey.set(key, [...this.#readsOf(key).filter((one) => one.validate !== validate), read]);
    if (text !== undefined) this.#unlinked.push(read);
    this.#isVerbatim &&= isVerbatim(read);
  }

  /** Whether a key was read through this schema, or without one. */
  hasRead(key: string, validate: Validate | undefined): boolean {
    return this.#readsOf(key).some((read) => read.validate === validate);
  }

  delete(key: string): void {
    this.#replaced.add(this.#readsOf(key).at(-1)?.old);
    this.#byKey.delete(key);
  }

  /** Records a write that only `except` has seen. */
  outdate(key: string, except?: Read): void {
    for (const read of this.#readsOf(key)) if (read !== except) this.#outdated.add(read);
  }

  /** Returns the JSON to store, or undefined if the value does not come from a read. Throws a TypeError if readers would get another value. */
  write(key: string, validate: Validate | undefined, value: unknown): string | undefined {
    const own = this.#findRead(key, validate);
    const text = own === undefined && this.#isVerbatim ? undefined : this.#merge(key, validate, toTree(value), own);
    this.outdate(key, own);
    return text;
  }

  /** Throws a TypeError if an object with hidden fields has left one key or schema, and another has received what may be a copy of it. */
  finish(): void {
    if (this.#origins.size === 0) return;
    this.#link();
    const [reads, origins] = [this.#reads, this.#origins];
    const roots = [...this.#replaced].filter((old) => old !== undefined);
    const isKnown = (value: unknown): boolean => reads.objects.has(value);
    for (const { copy, originals } of findStrayCopies({ roots, origins, isKnown, identify: reads.identify }, "removed"))
      for (const old of originals) {
        const hidden = reads.hiddenParts(old);
        // A wider schema can supply the fields that a narrow one has hidden.
        const isSupplied = hidden.length > 0 && hidden.every(([field]) => copy.parts.has(field));
        if (!isSupplied && reads.sources.get(old)?.key !== this.#checkedKeys.get(copy))
          refuseHiddenData(reads, [old, origins.get(copy)]);
      }
  }

  #readsOf(key: string): readonly Read[] {
    return this.#byKey.get(key) ?? [];
  }

  #findRead(key: string, validate: Validate | undefined): Read | undefined {
    const reads = this.#readsOf(key);
    return reads.find((read) => read.validate === validate) ?? reads.findLast((read) => this.#fits(read, validate));
  }

  /** Whether another schema gives the same output as a read. An application may build the schema anew for each call. */
  #fits(read: Read, validate: Validate | undefined): boolean {
    if (validate === undefined || read.validate === undefined || read.old === undefined) return false;
    return new JsonRewrite(validate, this.#reads, read).probe(read.text, [])?.content === read.old.content;
  }

  #merge(key: string, validate: Validate | undefined, given: Tree, own: Read | undefined): string | undefined {
    const start = (read: Read = { key, validate, text: "", old: undefined }): JsonRewrite =>
      new JsonRewrite(validate, this.#reads, read);
    // Most schemas only validate, and then there is nothing to merge.
    if (this.#isVerbatim && start(own).probe(given.content, [])?.content === given.content) return given.content;
    this.#link();
    const whole = this.#reads.sources.get(this.#reads.objects.get(given.value));
    const source = whole && whole.old?.value === given.value && whole.validate === validate ? whole : own;
    if (validate !== undefined && source?.key === key && this.#outdated.has(source) && !isVerbatim(source))
      throw new TypeError(
        "cannot write the value: the key was written through another codec after it was read; read it again",
      );
    const rewrite = start(source);
    const text = source !== undefined || this.#reads.isSourceOf(given, validate) ? rewrite.write(given) : undefined;
    // Without a schema, the caller sees and decides the whole stored form.
    if (validate === undefined) return text;
    this.#replaced.add((own ?? this.#readsOf(key).at(-1))?.old);
    if (text === undefined) this.#addNew(given);
    for (const [part, old] of rewrite.origins) {
      this.#origins.set(part, old);
      this.#checkedKeys.set(part, source?.key);
    }
    return text;
  }

  #link(): void {
    for (const read of this.#unlinked.splice(0)) {
      const earlier = this.#parsed.get(read.key);
      const stored = earlier?.[0] === read.text ? earlier[1] : parseTree(read.text);
      this.#parsed.set(read.key, [read.text, stored]);
      new JsonRewrite(read.validate, this.#reads, read).linkAll(stored);
    }
  }

  #addNew(given: Tree): void {
    this.#origins.set(given, undefined);
    for (const part of given.parts.values()) this.#addNew(part);
  }
}

function isVerbatim({ old, text }: Read): boolean {
  return old === undefined || old.content === text;
}
