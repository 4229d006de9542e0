/**
 * Builds an object from keys: the inverse of `litectl apply`. Each value is first read as the type that it spells. Where the schema refuses
 * that, the value gets its next reading. So does a value that the schema replaces, as zod's `catch` does, if the schema keeps that reading.
 * A slash begins a nested object, unless the schema has it in a name.
 */
import { isDeepStrictEqual } from "node:util";
import { formatIssue, issuePath, type SchemaIssue } from "../../base/schema-issues.js";
import type { StandardSchema } from "../index.js";
import { hoist, isFolder, isScalar, type Node, nodeAt, read, toTree } from "./config-tree.js";

/** A validator that stops at its first issue needs one run for each value that gets another reading. */
const validationsMax = 1_000;
const issuesShownMax = 20;

export type BuiltValue<T> = { readonly value: T } | { readonly problem: string };
type Result<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };
type Validate<T> = (input: unknown) => Result<T>;

/** `pairs` have names relative to the prefix, in key order. Propagates an error that the schema throws. */
export function buildValue<T>(
  pairs: Iterable<readonly [string, Uint8Array]>,
  schema: StandardSchema<T> | undefined,
): BuiltValue<T> {
  const root = toTree(pairs);
  if (schema === undefined) return { value: read(root) as T };
  const validate: Validate<T> = (input) => {
    const result = schema["~standard"].validate(input);
    if (!(result instanceof Promise)) return result;
    // An unhandled rejection would terminate the process.
    result.catch(() => {});
    // zod repeats a validation asynchronously if it throws.
    return { issues: [{ message: "the schema threw an error, or does not validate synchronously" }] };
  };
  let problem: string | undefined;
  for (let round = 1; round <= validationsMax; round++) {
    const { hasHoisted, entries } = observe(root, validate);
    if (hasHoisted) continue;
    const input = read(root);
    let result = validate(input);
    if (result.issues === undefined) result = preferUnchanged(root, validate, result.value);
    const issues = result.issues ?? findDefaults(root, result.value, []);
    if (result.issues === undefined && issues.length === 0) return { value: result.value };
    const all = issues.flatMap(withAlternatives);
    const refused = new Map(all.map((issue) => [nodeAt(root, issuePath(issue)), issue]));
    if ([...refused].filter(([node, issue]) => node && advance(node, formatIssue(issue, input))).length > 0) continue;
    const described = issues.slice(0, issuesShownMax).map((issue) => describe(issue, root, input));
    const others = issues.length - described.length;
    // The problems of later rounds would be about names that the user may never have meant.
    problem ??= [...described, ...(others > 0 ? [`and ${others} more`] : [])].join("; ");
    if (!flatten(entries.filter(({ node }) => refused.has(node)))) break;
  }
  problem ??= `no reading of the values was found in ${validationsMax} validations`;
  return {
    problem: problem.replace(/\p{Cc}/gu, (control) => `\\x${control.charCodeAt(0).toString(16).padStart(2, "0")}`),
  };
}

function advance(node: Node, refusal: string): boolean {
  // Few schemas want bytes, null or a small bigint, so those refusals would only distract.
  const isTelling =
    node.at === 0 || !(isBytes(read(node)) || read(node) === null || (node.at > 1 && typeof read(node) === "bigint"));
  if (isTelling && !node.refusals.includes(refusal)) node.refusals.push(refusal);
  return node.at + 1 < node.readings.length && ++node.at > 0;
}

/** A folder in a map whose names the schema does not fix, such as a record. */
interface Entry {
  readonly parent: Node;
  readonly name: string;
  readonly node: Node;
}

/** Gives the children of each entry to its parent, with a slash in their names. */
function flatten(entries: readonly Entry[]): boolean {
  const moves = entries.flatMap(({ parent, name, node }) =>
    [...node.children.keys()].map((child) => [parent, `${name}/${child}`] as const),
  );
  return moves.filter(([parent, name]) => hoist(parent, name)).length > 0;
}

/**
 * Runs the schema to see which names it reads, because a name such as `/api/v1` is stored like nested maps. Hoists the names that the schema
 * asks for, and each folder in an entry that is no field of the entry, but has only such fields itself.
 */
function observe(root: Node, validate: Validate<unknown>): { hasHoisted: boolean; entries: readonly Entry[] } {
  const [asked, listed] = [new Map<Node, Set<string>>(), new Set<Node>()];
  validate(
    read(root, (object, node) => {
      const ask = (name: string | symbol): void => {
        if (typeof name === "string") asked.set(node, (asked.get(node) ?? new Set<string>()).add(name));
      };
      return new Proxy(object, {
        get: (target, name) => (ask(name), Reflect.get(target, name)),
        has: (target, name) => (ask(name), Reflect.has(target, name)),
        ownKeys: (target) => (listed.add(node), Reflect.ownKeys(target)),
      });
    }),
  );
  const entries = [...listed].flatMap((parent) =>
    [...parent.children].flatMap(([name, node]) => (isFolder(node) ? { parent, name, node } : [])),
  );
  for (const { parent, name, node } of entries) {
    const fields = listed.has(node) ? undefined : asked.get(node);
    const isEntry = (field: string, child: Node): boolean =>
      fields?.has(field) === false &&
      isFolder(child) &&
      [...child.children].every(([inner, part]) => fields.has(inner) || isEntry(inner, part));
    for (const [field, child] of node.children) if (isEntry(field, child)) asked.get(parent)?.add(`${name}/${field}`);
  }
  const hoisted = [...asked].flatMap(([node, names]) => [...names].filter((name) => hoist(node, name)));
  return { hasHoisted: hoisted.length > 0, entries };
}

/** Tries the second reading of each value that the schema has accepted but replaced, and returns the resulting output. */
function preferUnchanged<T>(root: Node, validate: Validate<T>, first: T): Result<T> {
  const tried = new Set(replaced(root, first).filter(({ at, readings }) => at === 0 && !isBytes(readings[1])));
  for (const node of tried) node.at = 1;
  for (let round = 1; tried.size > 0 && round < validationsMax; round++) {
    const result = validate(read(root));
    const rejected = result.issues?.flatMap(withAlternatives).flatMap((issue) => nodeAt(root, issuePath(issue)) ?? []);
    const undone = (rejected ?? replaced(root, (result as { value: T }).value)).filter((node) => tried.delete(node));
    for (const node of undone) node.at = 0;
    if (undone.length === 0 && result.issues === undefined) return result;
    if (undone.length === 0) break;
  }
  for (const node of tried) node.at = 0;
  return { value: first };
}

/** Returns the values with several readings for which `output` has something other than the reading in use. */
function replaced(node: Node, output: unknown): readonly Node[] {
  if (output === undefined) return [];
  const isJson = node.text === undefined && typeof node.readings[1] === "string";
  if (!isScalar(node) && !(isJson && typeof output !== "object"))
    return [...node.children].flatMap(([name, child]) => replaced(child, fieldOf(output, name)));
  const used = read(node);
  return node.readings.length > 1 && used !== undefined && !isDeepStrictEqual(used, output) ? [node] : [];
}

/** Reports each stored value that was read as absent, null, a date or bytes, and for which the schema has put a default or the like. */
function findDefaults(node: Node, output: unknown, path: readonly string[]): readonly SchemaIssue[] {
  if (output === undefined) return [];
  if (!isScalar(node))
    return [...node.children].flatMap(([name, child]) => findDefaults(child, fieldOf(output, name), [...path, name]));
  const used = read(node);
  if (node.at === 0) return [];
  if (used === undefined || (used === null && output !== null))
    return [{ path, message: "the key is blank: give it a value, or delete it to get the default" }];
  // An object schema whose fields are all optional accepts a date.
  const isLostDate = used instanceof Date && Object.getPrototypeOf(Object.getPrototypeOf(output ?? 0) ?? {}) === null;
  return isLostDate || (isBytes(used) && !isBytes(output)) ? [{ path, message: "invalid value" }] : [];
}

function isBytes(value: unknown): boolean {
  return value instanceof Uint8Array;
}

function fieldOf(output: unknown, name: string): unknown {
  return Object.getOwnPropertyDescriptor(Object(output), Array.isArray(output) ? Number(name) : name)?.value;
}

/** For a union, zod and Valibot report one issue, which holds the issues of each alternative with relative paths. */
function withAlternatives(
  issue: SchemaIssue & { readonly errors?: unknown; readonly issues?: unknown },
): readonly SchemaIssue[] {
  const inner = [issue.errors ?? issue.issues ?? []].flat(2) as SchemaIssue[];
  const nested = inner
    .flatMap(withAlternatives)
    .map((one) => ({ ...one, path: [...issuePath(issue), ...issuePath(one)] }));
  return [issue, ...nested];
}

/** Gives the reasons for which the readings were refused. A number of four or more digits may be a PIN, and is redacted like a string. */
function describe(issue: SchemaIssue, root: Node, input: unknown): string {
  const { refusals = [], text = "" } = nodeAt(root, issuePath(issue)) ?? {};
  const [first = formatIssue(issue, input), ...others] = refusals;
  const reasons = [first, ...others.map((other) => `(or: ${other})`)].join(" ");
  return text.length >= 4 && /\d/.test(text) ? reasons.replaceAll(text, "[redacted]") : reasons;
}
