/** The reads and writes of one `update` or STM transaction. Objects can move between its keys. */
import { JsonReads } from "./json-reads.js";
import { JsonRewrite, type Read, type Validate } from "./json-rewrite.js";
import { toTree } from "./json-tree.js";

const absent: Read = { text: "", old: undefined };

export class JsonTransaction {
  readonly #validate: Validate | undefined;
  readonly #reads = new JsonReads();
  /** By key, and by decoded object. */
  readonly #sources = new Map<unknown, Read>();
  readonly #unlinked: Read[] = [];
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
    this.#unlinked.push(read);
    this.#isVerbatim &&= read.old.content === text;
  }

  forget(key: string): void {
    this.#sources.delete(key);
  }

  /** Returns the JSON to store, or undefined if the value does not come from a read. Throws a TypeError if readers would get another value. */
  write(key: string, value: unknown): string | undefined {
    const source = (typeof value === "object" && this.#sources.get(value)) || this.#sources.get(key);
    if (source === undefined && this.#isVerbatim) return undefined;
    const start = (read = absent): JsonRewrite => new JsonRewrite(this.#validate, this.#reads, read);
    const [given, rewrite] = [toTree(value), start(source)];
    // Most schemas only validate, and then there is nothing to merge.
    if (this.#isVerbatim && rewrite.probe(given.content, [])?.content === given.content) return given.content;
    for (const read of this.#unlinked.splice(0)) start(read).linkAll();
    return source !== undefined || this.#reads.isSourceOf(given) ? rewrite.write(given) : undefined;
  }
}
