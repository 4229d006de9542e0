/** Recognizes edited copies, such as `{ ...item, done: true }`, for json-rewrite.ts. Only its fields show where a copy came from. */
import { identifyingFields, type Tree } from "./json-tree.js";

/** The fields that identify an object wherever it moves. */
export const idFields: readonly string[] = ["id", "_id", "uuid"];
/** The fields that identify an item within its array, in order of preference. */
const nameFields = ["key", "sku", "slug", "email", "name"];
/** Bounds the comparisons for a field value that many objects share. */
const candidatesMax = 8;
/** The evidence for a pair, where an equal field counts as 1. A serial number passes to another item when a list is renumbered. */
const weights = { serial: 0.5, place: 0.75 } as const;

/** A new object that resembles another old object more than the one that it replaces. */
export interface StrayCopy {
  readonly copy: Tree;
  readonly original: Tree;
  /** False if the resemblance can be a coincidence. */
  readonly isClear: boolean;
}

/** A field such as `taskId` counts only in the first place. Later ones usually refer to other objects. */
export function keyFields({ parts }: Tree): readonly string[] {
  const [first = ""] = parts.keys();
  return [...idFields, ...(/.(Id|ID|_id)$/.test(first) ? [first] : []), ...nameFields].filter((one) => parts.has(one));
}

/** Returns a field that differs between all items: a key field, or else the first field. */
export function findKeyField(items: readonly Tree[]): string | undefined {
  const [first = ""] = items[0]?.parts.keys() ?? [];
  return [...items.slice(0, 1).flatMap(keyFields), first].find((field) => {
    const values = items.map(({ parts }) => parts.get(field)?.content ?? "null");
    return new Set(values).size === items.length && !values.some((value) => /^(true|false|null)$/.test(value));
  });
}

/** Whether an object differs from the one that it replaces in its ID, and not only in that. */
export function isAnotherObject(given: Tree, old: Tree): boolean {
  const changed = [...given.parts].filter(([key, { content }]) => content !== old.parts.get(key)?.content);
  return given.value !== old.value && changed.length > 1 && hasOtherId(given, old);
}

/** Finds old objects by their field values. */
export class CopyIndex {
  readonly #byClue = new Map<string, Tree[]>();
  /** Most updates need no search, so objects are indexed on demand. */
  readonly #pending: Tree[] = [];

  add(old: Tree): void {
    this.#pending.push(old);
  }

  find(copy: Tree): readonly Tree[] {
    if (copy.kind !== "object") return [];
    for (const old of this.#pending.splice(0))
      for (const clue of clues(old)) if (!this.#byClue.get(clue)?.push(old)) this.#byClue.set(clue, [old]);
    return [...new Set(clues(copy).flatMap((clue) => this.#byClue.get(clue)?.slice(-candidatesMax) ?? []))];
  }

  hasOriginal(copy: Tree): boolean {
    return this.find(copy).some((old) => isSameObject(copy, old));
  }
}

function clues(tree: Tree): readonly string[] {
  return [tree.content, ...identifyingFields(tree)];
}

/** The result of a merge. */
export interface Pairing {
  readonly root: Tree | undefined;
  /** The old part that each new part replaces. */
  readonly origins: ReadonlyMap<Tree | undefined, Tree | undefined>;
  readonly stored: ReadonlyMap<Tree | undefined, Tree>;
  /** Whether the origin of an object is certain. */
  readonly isKnown: (value: unknown) => boolean;
}

/** Finds the copies that were moved or renumbered. `all` has every object that was read, also from other keys. */
export function findStrayCopies(pairing: Pairing, all: CopyIndex): readonly StrayCopy[] {
  const { root, origins, stored } = pairing;
  const evidence = weighPairs(pairing);
  const unchanged = new Set([...origins].map(([copy, old]) => copy?.content === old?.content && old));
  const replaced = new CopyIndex();
  const collect = (old: Tree): void => {
    if (old.kind === "object" && old !== root && evidence.get(old) !== Infinity) replaced.add(old);
    if (!unchanged.has(old)) old.parts.forEach(collect);
  };
  if (root !== undefined) collect(root);
  return [...origins].flatMap(([copy, origin]) => {
    if (copy?.kind !== "object" || evidence.get(copy) === Infinity) return [];
    const [key = ""] = keyFields(copy);
    const hasSameKey = origin !== undefined && shares(copy, origin, key);
    const isRival = (old: Tree): boolean =>
      (origin === undefined ? mayBeCopy(copy, old) : origin !== root) &&
      similarity(copy, old) > Math.max(evidence.get(copy) ?? -1, evidence.get(old) ?? -1);
    // An object that remains, or that belongs to another key, counts only by its key.
    const hasKey = (old: Tree): boolean =>
      isSameObject(copy, old) || (origin !== undefined && shares(copy, old, key) && hasFieldsOf(copy, old));
    const rivals = replaced.find(copy).filter(isRival);
    const candidates = [...rivals, ...(key === "" || hasSameKey ? [] : all.find(copy).filter(hasKey))];
    const same = candidates.filter((old) => isSameObject(copy, old));
    const [original] = (same.length > 0 ? same : candidates).toSorted(
      (a, b) => similarity(copy, b) - similarity(copy, a),
    );
    if (original === undefined) return [];
    // Objects that look equal can differ in their hidden fields.
    const best = same.filter((old) => similarity(copy, old) === similarity(copy, original));
    return { copy, original, isClear: new Set(best.map((old) => stored.get(old)?.content)).size === 1 };
  });
}

/** Returns the evidence for the present pair of each new and each old object. */
function weighPairs({ origins, isKnown }: Pairing): ReadonlyMap<Tree, number> {
  const items = new Set([...origins.values()].flatMap((old) => (old?.kind === "array" ? [...old.parts.values()] : [])));
  const evidence = new Map<Tree, number>();
  for (const [copy, old] of origins) {
    if (copy?.kind !== "object" || old?.kind !== "object") continue;
    const key = (): string => keyFields(old).find((field) => !isSerial(old, field)) ?? "";
    const isCertain =
      isKnown(copy.value) || copy.content === old.content || (shares(copy, old, key()) && !hasOtherId(copy, old));
    const score = isCertain ? Infinity : similarity(copy, old) + (items.has(old) ? 0 : weights.place);
    evidence.set(copy, score).set(old, Math.max(score, evidence.get(old) ?? 0));
  }
  return evidence;
}

/** Whether a copy has the ID of `old`, or else a key field and all of its content. A serial number alone proves nothing. */
function isSameObject(copy: Tree, old: Tree): boolean {
  const [key] = keyFields(old);
  if (key === undefined || !shares(copy, old, key) || !hasFieldsOf(copy, old)) return false;
  const hasId =
    idFields.includes(key) && (!isSerial(old, key) || keyFields(old).every((one) => shares(copy, old, one)));
  return copy.content === old.content || (hasId && similarity(copy, old) > weights.serial);
}

/** Whether an object in a new place could have been made from one that was removed. */
function mayBeCopy(copy: Tree, old: Tree): boolean {
  if (2 * [...old.parts.keys()].filter((field) => copy.parts.has(field)).length <= old.parts.size) return false;
  const keys = keyFields(old);
  if (hasOtherId(copy, old) && !isSerial(old, keys[0] ?? "")) return false;
  if (keys.some((field) => shares(copy, old, field))) return true;
  return !isAnotherObject(copy, old) && 2 * similarity(copy, old) >= similarity(old, old);
}

/** An object with only some of the fields is a reference, such as the ID and name of a user, and must not receive the hidden ones. */
function hasFieldsOf(copy: Tree, old: Tree): boolean {
  return [...old.parts.keys()].every((field) => copy.parts.has(field));
}

function hasOtherId(copy: Tree, old: Tree): boolean {
  const field = idFields.find((one) => old.parts.has(one) && copy.parts.has(one));
  return field !== undefined && old.parts.get(field)?.content !== copy.parts.get(field)?.content;
}

function similarity(copy: Tree, old: Tree): number {
  const fields = [...old.parts.keys()].filter((field) => shares(copy, old, field));
  return fields.reduce((sum, field) => sum + (isSerial(old, field) ? weights.serial : 1), 0);
}

function shares(copy: Tree, old: Tree, field: string): boolean {
  const content = old.parts.get(field)?.content ?? "null";
  return content === copy.parts.get(field)?.content && !/^(true|false|null)$/.test(content);
}

/** Whether a field holds an object's key in a form such as 3 or "step-3". */
function isSerial(old: Tree, field: string): boolean {
  const isNumbered = /^\D*\d{1,6}"?$/.test(old.parts.get(field)?.content ?? "");
  return isNumbered && field === (keyFields(old)[0] ?? old.parts.keys().next().value);
}
