/**
 * Writes a change to a decoded value back into the stored JSON. A schema cannot be run backwards, so its output is not safe to store: it
 * lacks unknown fields, and would be transformed again. Only the changed parts are written, and the result is decoded to check it.
 */
import { findKeyField, findReplaced, findStrayCopies, idFields, isAnotherObject, keyFields } from "./json-copies.js";
import type { JsonReads, Read, Validate } from "./json-reads.js";
import { identifyingFields, joinParts, pairItems, type Tree, toTree, typeTag } from "./json-tree.js";

type Path = readonly string[];

/** A part that does not read back as the caller gave it. */
interface Difference {
  readonly path: Path;
  readonly old: Tree | undefined;
  readonly given: Tree | undefined;
  readonly read: Tree | undefined;
}

const twoYearsMs = 2 * 365 * 86_400_000;

export class JsonRewrite {
  private readonly validate: Validate | undefined;
  private readonly source: Read;
  private readonly text: string;
  private readonly old: Tree | undefined;
  private readonly reads: JsonReads;
  /** The old object behind each copy that has moved. */
  private readonly moved = new Map<unknown, Tree>();
  /** The old part from which each new part was made. */
  readonly origins = new Map<Tree, Tree | undefined>();
  /** New fields that the output lacks. */
  private readonly omitted: Difference[] = [];
  /** Unchanged fields without a stored form that would read differently, such as the defaults of another variant of a union. */
  private readonly shiftedDefaults: Path[] = [];
  /** Hidden fields that would appear in the output, such as those of another variant of a union. The caller's value lacks them. */
  private readonly revealed = new Set<Tree>();
  private readonly probes = new Map<string, boolean>();
  /** Whether unchanged parts are written too. That suits a schema that converts an old layout, and accepts its own output. */
  private isMigration = false;

  constructor(validate: Validate | undefined, reads: JsonReads, source: Read) {
    this.validate = validate;
    this.reads = reads;
    this.source = source;
    this.text = source.text;
    this.old = source.old;
  }

  linkAll(stored: Tree): void {
    if (this.old !== undefined) this.link(this.old, stored, this.probe(this.text, []), []);
  }

  /** Call it only once. */
  write(given: Tree): string {
    const attempt = (): string => {
      const known = this.revealed.size;
      const result = this.check(this.mergeAll(given), given);
      return this.revealed.size === known ? result : this.check(this.mergeAll(given), given);
    };
    try {
      return attempt();
    } catch (error) {
      // If two decodings differ, probes cannot show which fields a migration may drop.
      if (this.probe(this.text, [])?.content !== this.old?.content) throw error;
      this.isMigration = true;
      try {
        this.check(given.content, given);
        return attempt();
      } catch {
        throw error;
      }
    }
  }

  /** Finds the stored form of an old part. `again` is that part in a second decoding. */
  private link(old: Tree, stored: Tree | undefined, again: Tree | undefined, path: Path): void {
    if (stored === undefined) {
      const varies = old.content !== again?.content || hasCurrentTime(old);
      if (varies && this.isInput(this.text, this.old, path)) this.reads.generated.add(old);
      return;
    }
    this.reads.add(this.source, old, stored, path.at(-1));
    if (old.kind !== stored.kind) return;
    const moved = findMovedItems(old, stored, () => this.isSorted(old, stored, path));
    for (const [key, part] of old.parts) {
      if (moved?.has(part) === false) continue;
      this.link(part, moved ? moved.get(part) : stored.parts.get(key), again?.parts.get(key), [...path, key]);
      if (this.reads.generated.has(part)) this.reads.generated.add(old);
    }
  }

  /** Whether the schema sorts an array of objects, so that an index does not lead to the stored item. */
  private isSorted(old: Tree, stored: Tree, path: Path): boolean {
    const items = [...stored.parts].map(([key, { text = "" }]) => [key, text] as const);
    const hasSameOutput = (): boolean =>
      partAt(this.probe(this.text, [[stored.path ?? [], joinParts("array", items.toReversed())]]), path)?.content ===
      old.content;
    const isSymmetric = old.parts.get("0")?.content === old.parts.get(String(old.parts.size - 1))?.content;
    return (
      old.parts.get("0")?.kind === "object" && !isSymmetric && this.cached("sorted", this.old, path, hasSameOutput)
    );
  }

  /** Whether an absent object reads like an empty one, so that a change to it need not store its other defaults. */
  private isEmptySection(old: Tree, path: Path): boolean {
    const edits = path.flatMap((_, at) => {
      const part = path.slice(0, at + 1);
      return this.reads.stored.has(partAt(this.old, part)) ? [] : [[part, "{}"] as const];
    });
    return this.cached(
      "empty",
      this.old,
      path,
      () => partAt(this.probe(this.text, edits), path)?.content === old.content,
    );
  }

  private findOriginal(value: unknown): Tree | undefined {
    return this.moved.get(value) ?? this.reads.findObject(value, this.source.validate);
  }

  private isUnchanged(given: Tree, old: Tree | undefined): boolean {
    if (this.isMigration || given.content !== old?.content || this.reads.generated.has(old)) return false;
    // Objects that look equal can differ in their hidden fields.
    const isInPlace = (this.findOriginal(given.value) ?? old) === old || given.value === old.value;
    return isInPlace && [...given.parts].every(([key, part]) => this.isUnchanged(part, old.parts.get(key)));
  }

  /** Merges twice if copies have moved. Throws if hidden fields could end up in another object than their own, or be lost. */
  private mergeAll(given: Tree, isRepeat = false): string {
    this.origins.clear();
    const text = this.merge(given, this.old, []) ?? "";
    const isKnown = (value: unknown): boolean => this.findOriginal(value) !== undefined;
    const { reads, origins, old: root } = this;
    const pairing = { roots: root ? [root] : [], origins, isKnown, identify: reads.identify };
    const strays = findStrayCopies(pairing, "changed");
    const claims = new Map<Tree, Tree | undefined>();
    for (const { copy, originals } of isRepeat ? [] : strays.filter(({ isMove }) => isMove))
      for (const original of originals) claims.set(original, claims.has(original) ? undefined : copy);
    for (const [original, copy] of claims) if (copy !== undefined) this.moved.set(copy.value, original);
    if (claims.size > 0) return this.mergeAll(given, true);
    refuseHiddenData(reads, [
      ...strays.flatMap(({ copy, originals }) => [...originals, origins.get(copy)]),
      ...findReplaced(pairing, reads.copies),
      // An object that was read elsewhere through another schema is no edit of the one that it replaces.
      ...[...origins].map(([{ value }, old]) => {
        const other = reads.objects.get(value);
        return other && value !== old?.value && reads.stored.get(other) !== reads.stored.get(old) ? old : undefined;
      }),
    ]);
    return text;
  }

  /** Returns the JSON of a new part, or undefined if JSON omits it. */
  private merge(given: Tree, replaced: Tree | undefined, path: Path): string | undefined {
    const old = given.value === replaced?.value ? replaced : (this.findOriginal(given.value) ?? replaced);
    this.origins.set(given, old);
    const stored = this.reads.stored.get(old);
    if (stored !== undefined && this.isUnchanged(given, old)) return stored.text;
    if (given.kind === "leaf") return given.content === stored?.content ? stored.text : JSON.stringify(given.value);
    const isSection = stored === undefined && old?.kind === "object" && this.isEmptySection(old, path);
    const base = old?.kind === given.kind && (isSection || stored?.kind === given.kind) ? old : undefined;
    if (base && path.length > 0 && isAnotherObject(given, base) && this.reads.hidesData(base))
      return this.merge(given, undefined, path);
    const pairs = base?.kind === "array" ? this.traceItems(given, base, path) : undefined;
    const parts: (readonly [string, string])[] = [];
    for (const [key, part] of given.parts) {
      const before = pairs ? pairs.get(part) : base?.parts.get(key);
      if (!pairs && !this.reads.stored.has(before) && this.isUnchanged(part, before)) continue;
      const text = this.merge(part, before, [...path, key]);
      if (text !== undefined || given.kind === "array") parts.push([key, text ?? "null"]);
    }
    const storedPath = stored?.path ?? [];
    for (const [key, part] of base ? this.reads.hiddenParts(base) : []) {
      if ((!pairs && given.parts.has(key)) || this.revealed.has(part)) continue;
      // A migration drops what the schema has converted, and keeps what the schema ignores.
      const isConverted = (): boolean => this.probe(this.text, [[[...storedPath, key]]])?.content !== this.old?.content;
      if (!this.isMigration || !(pairs || this.cached(`converted ${key}`, this.old, storedPath, isConverted)))
        parts.push([key, part.text ?? ""]);
    }
    return joinParts(given.kind, parts);
  }

  /** Finds the old item behind each item of a changed array. Throws if a wrong guess would lose hidden fields or misplace them. */
  private traceItems(given: Tree, old: Tree, path: Path): ReadonlyMap<Tree, Tree> {
    // A schema that sorts the items and converts all their fields leaves no way to find their stored form.
    const untraced = [...old.parts.values()].find((item) => item.kind === "object" && !this.reads.stored.has(item));
    const hasMore = ([, { parts }]: readonly [string, Tree]): boolean =>
      [...parts.keys()].some((key) => !untraced?.parts.has(key));
    if (untraced && this.reads.hiddenParts(old).some(hasMore)) throw refusal(path, "reorders and converts its items");
    const retained = new Set([...given.parts.values()].map(({ value }) => this.findOriginal(value)));
    const copies = [...given.parts].filter(([, { value }]) => this.findOriginal(value) === undefined);
    const free = new Set([...old.parts.values()].filter((item) => !retained.has(item)));
    const guesses = pairItems(
      copies.map(([, item]) => item),
      [...free],
      [...old.parts.values()],
    );
    const pairs = new Map<Tree, Tree>();
    const pairBy = (find: (item: Tree, atSameIndex: Tree | undefined) => Tree | false | undefined): void => {
      for (const [index, item] of copies) {
        const match = !pairs.has(item) && find(item, item.kind === "leaf" ? undefined : old.parts.get(index));
        if (match && free.delete(match)) pairs.set(item, match);
      }
    };
    const field = findKeyField([...old.parts.values()]);
    const key = (item: Tree): string | undefined =>
      field === undefined ? identifyingFields(item).join() : item.parts.get(field)?.content;
    const byKey = new Map(
      [...free].filter((item) => keyFields(item).includes(field ?? "")).map((item) => [key(item), item]),
    );
    const isAligned = field !== undefined || given.parts.size === old.parts.size;
    pairBy((item) => guesses.get(item)?.content === item.content && guesses.get(item));
    pairBy((item, before) => byKey.get(key(item)) ?? (isAligned && before && key(before) === key(item) && before));
    // Any other field can be equal by chance, like the role of two users. Such a guess must not move hidden fields.
    const hasId = (item: Tree): boolean => idFields.includes(field ?? "") && key(item) !== undefined;
    const harmless = (match: Tree | undefined): Tree | false | undefined =>
      match && !this.reads.hidesData(match) && match;
    pairBy((item) => harmless(guesses.get(item)));
    pairBy((item, before) => !hasId(item) && harmless(before));
    const removed = new Set([...free].filter((item) => this.reads.hidesData(item)));
    const clues = new Set([...removed].flatMap(identifyingFields));
    // An item with nothing in common with a removed one, not even its index, is new. One field is too little to show that.
    const isNew = (fields: readonly string[], before: Tree | undefined): boolean =>
      fields.length > 1 && !(before && removed.has(before)) && !fields.some((one) => clues.has(one));
    const isUnclear = ([index, item]: readonly [string, Tree]): boolean =>
      item.kind !== "leaf" && !pairs.has(item) && !hasId(item) && !isNew(identifyingFields(item), old.parts.get(index));
    if (removed.size === 0 || !copies.some(isUnclear)) return pairs;
    throw ambiguity(path);
  }

  /** Returns `text` if it reads back as `given`, or differs only by a normalization such as trimming. */
  private check(text: string, given: Tree): string {
    if (this.validate === undefined) return text;
    const output = toTree(this.validate(JSON.parse(text)));
    const differences = this.compare({ path: [], old: this.old, given, read: output }, !this.isMigration);
    const shifted = this.shiftedDefaults.splice(0).find((path) => this.isInput(text, given, path));
    if (shifted !== undefined) throw refusal(shifted, "would give that field another default");
    this.checkHiddenFields(
      [...differences.filter((one) => one.given === undefined), ...this.omitted.splice(0)],
      text,
      given,
    );
    if (differences.length === 0) return text;
    const isLossless = this.old !== undefined && !this.reads.hidesData(this.old);
    const inputs = differences.filter((one) => {
      if (this.isInput(text, given, one.path)) return one.given !== undefined;
      // The schema computes this field from others.
      if (isLossless && (one.given === undefined || one.given.content === one.old?.content)) return false;
      if (one.old === undefined && this.cached("computed", given, one.path, () => this.isComputed(text, given, one)))
        return false;
      throw refusal(one.path, "does not read that field from the stored value");
    });
    // A normalization leaves its own output alone. A value of another type than the output is already in the stored form.
    for (const [written, expected] of [
      ["given", "read"],
      ["read", "read"],
      ["old", "old"],
    ] as const) {
      const tried = inputs.filter((one) => typeTag(one[written]?.value) === typeTag(one.given?.value));
      const result = this.probe(
        text,
        tried.map((one) => [one.path, one[written]?.content]),
      );
      const wrong = tried.find((one) => partAt(result, one.path)?.content !== one[expected]?.content);
      if (wrong !== undefined) throw refusal(wrong.path, "would transform the new value again when it is read");
    }
    return text;
  }

  /**
   * Hidden fields must not undo a change. The same key in upper case can bring a removed field back, and an invalid field can make the schema
   * replace the whole object with a fallback.
   */
  private checkHiddenFields(changes: readonly Difference[], text: string, given: Tree): void {
    const parents = new Map(changes.map(({ path }) => [partAt(given, path.slice(0, -1)), path.slice(0, -1)]));
    const hidden = [...parents].flatMap(([parent, path]) => {
      const old = parent && this.origins.get(parent);
      return (old ? this.reads.hiddenParts(old) : []).map(([key]): [Path] => [[...path, key]]);
    });
    const bare = hidden.length > 0 && this.probe(text, hidden);
    const remaining = bare && changes.find(({ path, read }) => partAt(bare, path)?.content !== read?.content);
    if (remaining) throw refusal(remaining.path, "does not read that field from the stored value");
  }

  /** Whether an output field changes with one of the fields beside it. A new object may have a placeholder there. */
  private isComputed(text: string, given: Tree, { path, read }: Difference): boolean {
    const parent = path.slice(0, -1);
    return [...(partAt(given, parent)?.parts ?? [])].some(([key, { value }]) => {
      const other =
        typeof value === "number"
          ? value + 1
          : typeof value === "string"
            ? `x${value}`
            : Array.isArray(value)
              ? value.slice(1)
              : !value;
      const result = this.probe(text, [[[...parent, key], JSON.stringify(other)]]);
      return result !== undefined && partAt(result, path)?.content !== read?.content;
    });
  }

  /** `skipsUnchanged` is for fields that kept their stored form and their place. They may depend on a changed field. */
  private compare({ path, old: replaced, given, read }: Difference, skipsUnchanged: boolean): readonly Difference[] {
    const old = (given && this.origins.get(given)) ?? replaced;
    const isSame = given?.content === old?.content;
    if (given?.content === read?.content) return [];
    if (skipsUnchanged && isSame && old === replaced) {
      if (given !== undefined && !this.reads.stored.has(old)) this.shiftedDefaults.push(path);
      return [];
    }
    if (given === undefined) return read?.content === old?.content ? [{ path, old, given, read }] : [];
    if (given.kind === "leaf" || given.kind !== read?.kind || findMovedItems(given, read))
      return [{ path, old, given, read }];
    const isObject = given.kind === "object";
    return [...new Set([...given.parts.keys(), ...read.parts.keys()])].flatMap((key) => {
      const part = {
        path: [...path, key],
        old: old?.parts.get(key),
        given: given.parts.get(key),
        read: read.parts.get(key),
      };
      const hidden = isObject && !part.old && !part.given && this.reads.stored.get(old)?.parts.get(key);
      if (hidden && !Object.hasOwn(old?.value as object, key)) this.revealed.add(hidden);
      // The caller may add a field that the schema does not know, or keep one that belongs to another variant of a union.
      const isOmitted = part.read === undefined && !Object.hasOwn(read.value as object, key);
      if (isOmitted && part.old === undefined) this.omitted.push(part);
      if (isOmitted && (part.old === undefined || this.reads.stored.has(part.old))) return [];
      return this.compare(
        part,
        isObject && !isSame && !this.isMigration && this.reads.stored.get(old)?.kind === "object",
      );
    });
  }

  /** Whether the schema takes the output at `path` from the same place in `text`. It does not for a renamed or computed field. */
  private isInput(text: string, value: Tree | undefined, path: Path): boolean {
    return this.cached(text === this.text ? "old input" : "input", value, path, () => {
      const own = partAt(value, path)?.content;
      const [first, array, empty, last] = [own, "[[]]", "null", own].map((json) => {
        const result = this.probe(text, [[path, json]]);
        return result && (partAt(result, path)?.content ?? "");
      });
      // The last probe detects a field that changes by itself, such as the time of the read.
      return first !== undefined && first === last && (array !== first || empty !== first);
    });
  }

  /** Each probe decodes the whole value, so the items of a collection share one result. */
  private cached(name: string, value: Tree | undefined, path: Path, test: () => boolean): boolean {
    const shape = path.map((key, at) => {
      const parent = partAt(value, path.slice(0, at));
      // A record of objects is a collection at a smaller size, or the probes of nested records would multiply.
      const sizeMax = at < path.length - 1 ? 10 : 100;
      return parent?.kind === "array" || (parent?.parts.size ?? 0) > sizeMax ? "" : key;
    });
    const id = JSON.stringify([name, this.isMigration, shape]);
    if (!this.probes.has(id)) this.probes.set(id, test());
    return this.probes.get(id) === true;
  }

  /** Decodes `text` with some parts replaced or deleted. Returns undefined if the result is invalid. */
  probe(text: string, edits: readonly (readonly [path: Path, json?: string | undefined])[]): Tree | undefined {
    try {
      const holder = { root: JSON.parse(text) as unknown };
      for (const [path, json] of edits) {
        const steps = ["root", ...path];
        const key = steps.pop() ?? "";
        // Only own properties are used, because a key can be "__proto__".
        const parent = steps.reduce<object>((at, step) => Object.getOwnPropertyDescriptor(at, step)?.value, holder);
        if (json === undefined) Reflect.deleteProperty(parent, key);
        else Object.defineProperties(parent, Object.getOwnPropertyDescriptors({ [key]: JSON.parse(json) }));
      }
      return toTree(this.validate?.(holder.root));
    } catch {
      return undefined;
    }
  }
}

/** Pairs the items of two arrays if a schema has sorted or filtered them. */
function findMovedItems(one: Tree, other: Tree, isSorted?: () => boolean): ReadonlyMap<Tree, Tree> | undefined {
  if (one.kind !== "array" || one.content === other.content) return undefined;
  const pairs = pairItems([...one.parts.values()], [...other.parts.values()]);
  if (one.parts.size !== other.parts.size) return pairs;
  if (pairs.size < one.parts.size) return isSorted?.() === true ? pairs : undefined;
  return [...one.parts].some(([key, item]) => pairs.get(item) !== other.parts.get(key)) ? pairs : undefined;
}

/** A default that comes from the clock, such as today's date or an expiry time, can be equal in two decodings. */
function hasCurrentTime({ value, parts }: Tree): boolean {
  const time = typeof value === "string" ? Date.parse(value) : value instanceof Date ? value.getTime() : value;
  if (typeof time !== "number") return [...parts.values()].some(hasCurrentTime);
  return [time, time * 1000].some((ms) => Math.abs(ms - Date.now()) < twoYearsMs);
}

function partAt(tree: Tree | undefined, path: Path): Tree | undefined {
  return path.reduce((part, key) => part?.parts.get(key), tree);
}

function describePath(path: Path): string {
  return path.length === 0 ? "the value" : JSON.stringify(path.join("."));
}

/** Throws if one of the objects, whose successor is in doubt, has hidden fields. */
export function refuseHiddenData(reads: JsonReads, doubtful: readonly (Tree | undefined)[]): void {
  const old = doubtful.find((one) => one !== undefined && reads.hidesData(one));
  if (old !== undefined) throw ambiguity(reads.stored.get(old)?.path ?? []);
}

function ambiguity(path: Path): TypeError {
  return new TypeError(
    `cannot write ${describePath(path)}: it has fields that the schema omits, and it is unclear which objects were edited or moved ` +
      "and which are new; edit or move the object itself through one schema, or remove it in a write of its own and read the key again, " +
      "or make the schema keep unknown fields",
  );
}

function refusal(path: Path, why: string): TypeError {
  return new TypeError(
    `cannot write ${describePath(path)}: the schema ${why}; change the stored form through json() without a schema`,
  );
}
