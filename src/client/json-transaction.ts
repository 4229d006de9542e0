/** The reads and writes of one `update` or STM transaction. Objects can move between its keys. */
import { findStrayCopies } from "./json-copies.js";
import { JsonReads } from "./json-reads.js";
import { JsonRewrite, type Read, refuseHiddenData, type Validate } from "./json-rewrite.js";
import { parseTree, type Tree, toTree } from "./json-tree.js";

const absent: Read = { text: "", old: undefined };

export class JsonTransaction {
  readonly #validate: Validate | undefined;
  readonly #reads = new JsonReads();
  /** By key, and by decoded object. */
  readonly #sources = new Map<unknown, Read>();
  readonly #unlinked: (readonly [key: string, read: Read])[] = [];
  readonly #parsed = new Map<string, readonly [text: string, stored: Tree]>();
  /** The old value, if any, at each put and delete. */
  readonly #replaced: (Tree | undefined)[] = [];
  /** The old part behind each part that was written. */
  readonly #origins = new Map<Tree, Tree | undefined>();
  /** Whether every output so far equals its stored text. */
  #isVerbatim = true;

  constructor(validate: Validate | undefined) {
    this.#validate = validate;
  }

  /** `text` is undefined if the key does not exist. */
  read(key: string, text: string | undefined, decoded: unknown): void {
    if (text === undefined) return void this.#sources.set(key, absent);
    const read = { text, old: toTree(decoded) };
    this.#sources.set(key, read);
    if (typeof decoded === "object" && decoded !== null) this.#sources.set(decoded, read);
    this.#unlinked.push([key, read]);
    this.#isVerbatim &&= read.old.content === text;
  }

  forget(key: string): void {
    this.#replaced.push(this.#sources.get(key)?.old);
    this.#sources.delete(key);
  }

  /** Returns the JSON to store, or undefined if the value does not come from a read. Throws a TypeError if readers would get another value. */
  write(key: string, value: unknown): string | undefined {
    const source = (typeof value === "object" && this.#sources.get(value)) || this.#sources.get(key);
    if (source === undefined && this.#isVerbatim) return undefined;
    const [given, rewrite] = [toTree(value), new JsonRewrite(this.#validate, this.#reads, source ?? absent)];
    // Most schemas only validate, and then there is nothing to merge.
    if (this.#isVerbatim && rewrite.probe(given.content, [])?.content === given.content) return given.content;
    this.#link();
    const text = source !== undefined || this.#reads.isSourceOf(given) ? rewrite.write(given) : undefined;
    this.#replaced.push(this.#sources.get(key)?.old);
    if (text === undefined) this.#addNew(given);
    for (const [part, old] of rewrite.origins) this.#origins.set(part, old);
    return text;
  }

  /** Throws a TypeError if an object with hidden fields has left one key, and another key has received what may be a copy of it. */
  finish(): void {
    if (this.#replaced.length < 2 || this.#origins.size === 0) return;
    const { identify, objects } = this.#reads;
    const roots = this.#replaced.filter((old) => old !== undefined);
    const isKnown = (value: unknown): boolean => objects.has(value);
    const strays = findStrayCopies({ roots, origins: this.#origins, isKnown, identify }, "removed");
    refuseHiddenData(
      this.#reads,
      strays.flatMap(({ copy, originals }) => [...originals, this.#origins.get(copy)]),
    );
  }

  #link(): void {
    for (const [key, read] of this.#unlinked.splice(0)) {
      const earlier = this.#parsed.get(key);
      const stored = earlier?.[0] === read.text ? earlier[1] : parseTree(read.text);
      this.#parsed.set(key, [read.text, stored]);
      new JsonRewrite(this.#validate, this.#reads, read).linkAll(stored);
    }
  }

  #addNew(given: Tree): void {
    this.#origins.set(given, undefined);
    for (const part of given.parts.values()) this.#addNew(part);
  }
}
