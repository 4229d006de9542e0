/** Recognizes edited copies, such as `{ ...item, done: true }`, for json-rewrite.ts. Only its fields show where a copy came from. */
import { identifyingFields, type Tree } from "./json-tree.js";

const idFields = ["id", "_id", "uuid"];
/** The fields that can identify an object wherever it moves, in order of preference. */
export const keyFields: readonly string[] = [...idFields, "key", "email", "name"];
/** Bounds the comparisons for a field value that many objects share. */
const candidatesMax = 8;

/** A new object that resembles another old object more than the one that it replaces. */
export interface StrayCopy {
  readonly copy: Tree;
  readonly original: Tree;
  /** False if the resemblance can be a coincidence. */
  readonly isClear: boolean;
}

/** Returns a field that differs between all items: one of `keyFields`, or else the first field. */
export function findKeyField(items: readonly Tree[]): string | undefined {
  const [first = ""] = items[0]?.parts.keys() ?? [];
  return [...keyFields, first].find((field) => {
    const values = items.map(({ parts }) => parts.get(field)?.content ?? "null");
    return new Set(values).size === items.length && !values.some((value) => /^(true|false|null)$/.test(value));
  });
}

/** Whether an object differs from the one that it replaces in its `id`, and not only in that. */
export function isAnotherObject(given: Tree, old: Tree): boolean {
  const changed = [...given.parts].filter(([key, { content }]) => content !== old.parts.get(key)?.content);
  return (
    given.value !== old.value && old.parts.has("id") && changed.length > 1 && changed.some(([key]) => key === "id")
  );
}

/**
 * Finds the copies that were moved or renumbered. `origins` pairs new parts with the old parts that they replace, and `known` has the
 * objects whose origin is certain.
 */
export function findStrayCopies(
  root: Tree,
  origins: ReadonlyMap<Tree | undefined, Tree | undefined>,
  known: ReadonlyMap<unknown, Tree>,
): readonly StrayCopy[] {
  const items = new Set([...origins.values()].flatMap((old) => (old?.kind === "array" ? [...old.parts.values()] : [])));
  /** The evidence for the present pair of each new and each old part. */
  const evidence = new Map<Tree, number>();
  const unchanged = new Set<Tree>();
  for (const [copy, old] of origins) {
    if (copy === undefined || copy.kind === "leaf" || old?.kind !== copy.kind) continue;
    if (copy.content === old.content) unchanged.add(old);
    const isCertain = old === root || copy.content === old.content || known.has(copy.value) || sharesKey(copy, old);
    // Outside an array, the name under which an object is stored counts as a field.
    const score = isCertain ? Infinity : similarity(copy, old) + (items.has(old) ? 0 : 1);
    evidence.set(copy, score).set(old, Math.max(score, evidence.get(old) ?? 0));
  }
  const byField = new Map<string, readonly Tree[]>();
  const clues = (tree: Tree): readonly string[] =>
    tree.kind === "object" && evidence.get(tree) !== Infinity ? [tree.content, ...identifyingFields(tree)] : [];
  const index = (old: Tree): void => {
    for (const clue of clues(old)) byField.set(clue, [old, ...(byField.get(clue) ?? [])].slice(0, candidatesMax));
    if (!unchanged.has(old)) old.parts.forEach(index);
  };
  index(root);
  return [...origins.keys()].flatMap((copy) => {
    if (copy === undefined) return [];
    const [best, next] = [...new Set(clues(copy).flatMap((clue) => byField.get(clue) ?? []))]
      .map((old) => ({ old, score: similarity(copy, old) }))
      .filter(({ old, score }) => score > Math.max(evidence.get(copy) ?? -1, evidence.get(old) ?? -1))
      .filter(({ old }) => evidence.has(copy) || mayBeCopy(copy, old))
      .sort((a, b) => b.score - a.score);
    if (best === undefined) return [];
    const { old, score } = best;
    const keys = keyFields.filter((field) => old.parts.has(field));
    const hasSameKeys = keys.length > 0 && score >= 1 && keys.every((field) => shares(copy, old, field));
    const isEqual = copy.content === old.content && !evidence.has(copy);
    return { copy, original: old, isClear: score !== next?.score && (hasSameKeys || isEqual) };
  });
}

/** Whether an object in a new place could have been made from `old`. */
function mayBeCopy(copy: Tree, old: Tree): boolean {
  if (2 * [...old.parts.keys()].filter((field) => copy.parts.has(field)).length <= old.parts.size) return false;
  if (keyFields.some((field) => shares(copy, old, field))) return true;
  const hasOtherId = idFields.some((field) => old.parts.has(field) && copy.parts.has(field) && !isSerial(old, field));
  return !hasOtherId && !isAnotherObject(copy, old) && 2 * similarity(copy, old) >= similarity(old, old);
}

/** Counts the equal fields. A serial number counts half, because it passes to another item when a list is renumbered. */
function similarity(copy: Tree, old: Tree): number {
  const fields = [...old.parts.keys()].filter((field) => shares(copy, old, field));
  return fields.reduce((sum, field) => sum + (isSerial(old, field) ? 0.5 : 1), 0);
}

function sharesKey(copy: Tree, old: Tree): boolean {
  const field = keyFields.find((one) => old.parts.has(one) && !isSerial(old, one));
  return field !== undefined && shares(copy, old, field);
}

function shares(copy: Tree, old: Tree, field: string): boolean {
  const content = old.parts.get(field)?.content ?? "null";
  return content === copy.parts.get(field)?.content && !/^(true|false|null)$/.test(content);
}

/** Whether a field holds an object's key in a form such as 3 or "step-3". */
function isSerial({ parts }: Tree, field: string): boolean {
  const key = keyFields.find((one) => parts.has(one)) ?? parts.keys().next().value;
  return field === key && /^\D*\d{1,6}"?$/.test(parts.get(field)?.content ?? "");
}
