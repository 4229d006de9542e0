/**
 * Recognizes edited copies, such as `{ ...item, done: true }`. Only its fields show where a copy came from, so a resemblance is a reason to
 * refuse a write. A copy in a new place never duplicates hidden fields, or takes them to another key.
 */
import { identifyingFields, type Tree } from "./json-tree.js";

/** The fields that identify an object wherever it moves. */
export const idFields: readonly string[] = ["id", "_id", "uuid"];
/** The fields that identify an item within its array, in order of preference. */
const nameFields = ["key", "sku", "slug", "email", "name"];
/** Bounds the comparisons for a field value that many objects share. */
const candidatesMax = 8;

/** An object that may have been made from another old object than the one that it replaces. */
export interface StrayCopy {
  readonly copy: Tree;
  /** The equally likely ones. */
  readonly originals: readonly Tree[];
  /** Whether it is the only original, has left its place, and has the same ID. */
  readonly isMove: boolean;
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
}

function clues(tree: Tree): readonly string[] {
  return [tree.content, ...identifyingFields(tree)];
}

/** The result of one merge, or of all merges of a transaction. */
export interface Pairing {
  /** The old values that are overwritten or deleted. */
  readonly roots: readonly Tree[];
  /** The old part that each new part replaces. */
  readonly origins: ReadonlyMap<Tree, Tree | undefined>;
  /** Whether the origin of an object is certain. */
  readonly isKnown: (value: unknown) => boolean;
  /** Equal for the same object in two reads of a key. */
  readonly identify: (old: Tree) => unknown;
}

/** Finds the objects that fit a removed one better than their origin. With "changed", also those that were swapped or renumbered. */
export function findStrayCopies(pairing: Pairing, among: "removed" | "changed"): readonly StrayCopy[] {
  const { roots, origins, identify, isKnown } = pairing;
  /** The similarity of each paired object to its partner. */
  const fits = new Map<unknown, number>();
  const fit = (one: unknown): number => fits.get(one) ?? -1;
  const unchanged = new Set<unknown>();
  for (const [copy, old] of origins) {
    if (old === undefined || old.kind === "leaf" || copy.kind !== old.kind) continue;
    if (copy.content === old.content) unchanged.add(identify(old));
    const score = isKnown(copy.value) || isCertainPair(copy, old) ? Infinity : similarity(copy, old);
    fits.set(copy, score).set(identify(old), Math.max(score, fit(identify(old))));
  }
  const [index, items] = [new CopyIndex(), new Set<Tree>()];
  const collect = (old: Tree, fitMax: number): void => {
    if (old.kind === "object" && fit(identify(old)) < fitMax) index.add(old);
    if (unchanged.has(identify(old))) return;
    if (old.kind === "array") for (const item of old.parts.values()) items.add(item);
    for (const part of old.parts.values()) collect(part, among === "removed" ? 0 : Infinity);
  };
  for (const root of roots) collect(root, 0);
  return [...origins].flatMap(([copy, origin]) => {
    if (fit(copy) === Infinity) return [];
    const isRival = (old: Tree): boolean =>
      similarity(copy, old) > Math.max(fit(copy), fit(identify(old))) &&
      (origin?.kind === "object" ? items.has(origin) || takesText(copy, origin, old) : mayBeCopy(copy, old));
    const hasMoved = (old: Tree): boolean => !fits.has(identify(old)) && isSameObject(copy, old);
    const isDisplacing = origin !== undefined && hasOtherId(copy, origin);
    const rivals = index.find(copy).filter((old) => isRival(old) || (isDisplacing && hasMoved(old)));
    const same = rivals.filter((old) => isSameObject(copy, old));
    const best = Math.max(...rivals.map((old) => similarity(copy, old)));
    const originals = same.length > 0 ? same : rivals.filter((old) => similarity(copy, old) === best);
    const isMove = same.length === 1 && same.every(hasMoved);
    return rivals.length === 0 ? [] : { copy, originals, isMove };
  });
}

/** Finds the old objects whose successor may be another object, and not an edited copy. `all` has every object that was read. */
export function findReplaced({ roots, origins, isKnown }: Pairing, all: CopyIndex): readonly Tree[] {
  const retained = new Set([...origins].map(([{ value }, old]) => isKnown(value) && old));
  return [...origins].flatMap(([copy, old]) => {
    if (copy.kind !== "object" || old?.kind !== "object" || isKnown(copy.value)) return [];
    if (hasTakenKey(copy, old, all)) return old;
    if ([...old.parts.keys()].some((field) => shares(copy, old, field))) return [];
    // Settings often have a name or a key that changes together with their other fields.
    const hasIdentity = keyFields(old).some((field) => field !== "name" && field !== "key");
    return retained.has(old) || (hasIdentity && identifyingFields(old).length > 1 && !roots.includes(old)) ? old : [];
  });
}

/** Whether an object has taken the key of another one that was read, as in `{ all, active: { ...all[0] } }`. */
function hasTakenKey(copy: Tree, origin: Tree, all: CopyIndex): boolean {
  const [key] = keyFields(copy);
  if (key === undefined || shares(copy, origin, key)) return false;
  return all.find(copy).some((old) => shares(copy, old, key) && hasFieldsOf(copy, old));
}

function isCertainPair(copy: Tree, old: Tree): boolean {
  const key = (): string => keyFields(old).find((field) => !isSerial(old, field)) ?? "";
  return copy.content === old.content || (shares(copy, old, key()) && !hasOtherId(copy, old));
}

/** Whether a changed field has the value that it has in `old`. Numbers, such as two balances, are too often equal by chance. */
function takesText(copy: Tree, origin: Tree, old: Tree): boolean {
  const isTaken = ([field, { value }]: readonly [string, Tree]): boolean =>
    typeof value !== "number" && shares(copy, old, field) && !shares(copy, origin, field);
  return hasMostFields(copy, old) && [...copy.parts].some(isTaken);
}

/** Whether a copy has the ID of `old`, or else a key field and all of its content. A serial number alone proves nothing. */
function isSameObject(copy: Tree, old: Tree): boolean {
  const [key] = keyFields(old);
  if (key === undefined || !shares(copy, old, key) || !hasFieldsOf(copy, old)) return false;
  const hasId =
    idFields.includes(key) && (!isSerial(old, key) || keyFields(old).every((one) => shares(copy, old, one)));
  return copy.content === old.content || (hasId && similarity(copy, old) > 0);
}

/** Whether an object in a new place could have been made from one with which it shares a value. */
function mayBeCopy(copy: Tree, old: Tree): boolean {
  if (!hasMostFields(copy, old)) return false;
  if (!hasOtherId(copy, old)) return true;
  const keys = keyFields(old);
  return isSerial(old, keys[0] ?? "") && (!isAnotherObject(copy, old) || keys.some((key) => shares(copy, old, key)));
}

function hasMostFields(copy: Tree, old: Tree): boolean {
  return 2 * [...old.parts.keys()].filter((field) => copy.parts.has(field)).length > old.parts.size;
}

/** An object with only some of the fields is a reference, such as the ID and name of a user, and must not receive the hidden ones. */
function hasFieldsOf(copy: Tree, old: Tree): boolean {
  return [...old.parts.keys()].every((field) => copy.parts.has(field));
}

function hasOtherId(copy: Tree, old: Tree): boolean {
  const field = idFields.find((one) => old.parts.has(one) && copy.parts.has(one));
  return field !== undefined && old.parts.get(field)?.content !== copy.parts.get(field)?.content;
}

/** Counts the equal fields, except a serial number, which passes to another item when a list is renumbered. */
function similarity(copy: Tree, old: Tree): number {
  return [...old.parts.keys()].filter((field) => shares(copy, old, field) && !isSerial(old, field)).length;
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
