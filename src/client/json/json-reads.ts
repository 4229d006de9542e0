/** The values that one `update` or STM transaction has read through a schema, and the stored form of their parts. */
import { CopyIndex } from "./json-copies.js";
import type { Tree } from "./json-tree.js";

/** Applies the schema to parsed JSON. Throws if the value is invalid. */
export type Validate = (parsed: unknown) => unknown;

/** A stored text, and the value that the caller received for it. `old` is undefined for a key that does not exist. */
export interface Read {
  readonly key: string;
  readonly validate: Validate | undefined;
  readonly text: string;
  readonly old: Tree | undefined;
  /** How often the transaction had written the key. */
  readonly writes: number;
}

export class JsonReads {
  /** The stored form of each old part that has one. */
  readonly stored = new Map<Tree | undefined, Tree>();
  /** The old objects by identity, to recognize them after a move. */
  readonly objects = new Map<unknown, Tree>();
  /** The read behind each of those objects. */
  readonly sources = new Map<Tree | undefined, Read>();
  /** Defaults that differ from read to read, such as random IDs, and the parts around them. They are stored so that they stop changing. */
  readonly generated = new Set<Tree>();
  readonly copies = new CopyIndex();
  /** The outputs that differ from their stored form. */
  readonly #converted = new Set<string>();

  add(read: Read, old: Tree, stored: Tree, field = ""): void {
    this.stored.set(old, stored);
    if (typeof old.value === "object" && old.value !== null) {
      this.objects.set(old.value, old);
      this.sources.set(old, read);
    }
    if (old.kind === "object") this.copies.add(old);
    if (old.kind !== stored.kind || (old.kind === "leaf" && old.content !== stored.content))
      this.#converted.add(fieldText(field, old));
    // A field that only the output has may be a hidden one under another name.
    if (old.kind === "object" && [...stored.parts.keys()].some((key) => !old.parts.has(key)))
      for (const [key, part] of old.parts) if (!stored.parts.has(key)) this.#converted.add(fieldText(key, part));
  }

  /** Two reads of a key share their stored form. */
  readonly identify = (old: Tree): Tree => this.stored.get(old) ?? old;

  /** Hidden fields do not follow an object into another schema, which may be the public view of a record. */
  findObject(value: unknown, validate: Validate | undefined): Tree | undefined {
    const old = this.objects.get(value);
    return this.sources.get(old)?.validate === validate ? old : undefined;
  }

  /** Whether a value has an object that was read, or a converted field that differs in `output`, the schema's result for the value. */
  isSourceOf(given: Tree, validate: Validate | undefined, output: Tree | undefined, field = ""): boolean {
    if (this.findObject(given.value, validate) !== undefined) return true;
    if (given.content !== output?.content && this.#converted.has(fieldText(field, given))) return true;
    return [...given.parts].some(([key, part]) => this.isSourceOf(part, validate, output?.parts.get(key), key));
  }

  /** Returns the stored fields or items that are missing from the schema's output. */
  hiddenParts(old: Tree): (readonly [string, Tree])[] {
    const shown = new Set([...old.parts.values()].map((part) => this.stored.get(part)));
    return [...(this.stored.get(old)?.parts ?? [])].filter(([, part]) => !shown.has(part));
  }

  hidesData(old: Tree): boolean {
    if (old.kind === "leaf" && this.stored.get(old)?.kind === "leaf") return false;
    return this.hiddenParts(old).length > 0 || [...old.parts.values()].some((part) => this.hidesData(part));
  }
}

/** Leaves out an array index, which changes when the item moves. */
function fieldText(field: string, { content }: Tree): string {
  return `${field.replace(/^\d+$/, "")}:${content}`;
}
