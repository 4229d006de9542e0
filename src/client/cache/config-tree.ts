/** The keys of a configuration as a tree. Values are stored as text, so each node has several readings, of which a schema selects one. */
import { isUtf8 } from "node:buffer";
import { splitName } from "../../base/keys/keys.js";

/** Further slashes stay in the name, which bounds the recursion. */
const levelsMax = 64;
const [asMap, asList] = [Symbol("map"), Symbol("list")];

/** A value, a map of keys, or a part of a JSON value. */
export interface Node {
  /** The text of a scalar. */
  readonly text?: string | undefined;
  /** Values, or `asMap` and `asList` for the children. Undefined stands for an absent value. */
  readings: readonly unknown[];
  /** The index of the reading in use. */
  at: number;
  readonly children: Map<string, Node>;
  /** The schema's reasons for refusing earlier readings. */
  readonly refusals: string[];
}

/** `pairs` have names relative to the prefix, in key order. */
export function toTree(pairs: Iterable<readonly [string, Uint8Array]>): Node {
  const root = createNode([asMap]);
  const maps = new Set<Node>();
  for (const [name, bytes] of pairs) {
    let [node, pending] = [root, ""];
    const segments = splitName(name, levelsMax);
    for (const segment of segments.slice(0, -1)) {
      pending += segment;
      const child = node.children.get(pending) ?? createNode([]);
      // An object cannot have both a value and a map under one name. As in an export, `db/host` then stands beside `db`. A blank value
      // gives way to the map.
      if (child.readings.length > 0 && child.text !== "") pending += "/";
      else {
        node.children.set(pending, child);
        maps.add(child);
        [node, pending] = [child, ""];
      }
    }
    node.children.set(pending + segments.at(-1), parseValue(bytes));
  }
  for (const map of maps) map.readings = isNumbered(map) ? [asList, asMap] : [asMap];
  return root;
}

function createNode(readings: readonly unknown[], text?: string): Node {
  return { readings, text, at: 0, children: new Map(), refusals: [] };
}

/** Whether the names are the numbers from 0, as `--layout traefik` stores a list. */
function isNumbered({ children }: Node): boolean {
  const numbers = [...children.keys()].filter((name) => /^\d+$/.test(name) && Number(name) < children.size);
  return new Set(numbers.map(Number)).size === children.size;
}

function parseValue(stored: Uint8Array): Node {
  const bytes = Uint8Array.from(stored);
  if (!isUtf8(bytes)) return createNode([bytes]);
  const text = Buffer.from(bytes.buffer).toString();
  const node = parseJson(text) ?? createNode(readText(text), text);
  return { ...node, readings: [...node.readings, ...(node.text === undefined ? [text] : []), bytes] };
}

/** Gives a string the prefix "s", and turns a number into a string with the prefix "n", so that its digits are kept. */
const tag = (token: string): string => (token.startsWith('"') ? `"s${token.slice(1)}` : `"n${token}"`);

/** Returns undefined unless the text is a JSON array or object. */
function parseJson(text: string): Node | undefined {
  if (!/^\s*[[{]/.test(text)) return undefined;
  try {
    JSON.parse(text);
    return fromJson(JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi, tag)));
  } catch {
    return undefined;
  }
}

function fromJson(tagged: unknown): Node {
  if (typeof tagged === "object" && tagged !== null) {
    const isList = Array.isArray(tagged);
    const children = Object.entries(tagged).map(
      ([name, part]) => [isList ? name : name.slice(1), fromJson(part)] as const,
    );
    return { ...createNode([isList ? asList : asMap]), children: new Map(children) };
  }
  const text = typeof tagged === "string" ? tagged.slice(1) : String(tagged);
  const readings = readText(text);
  const number = readings.find((reading) => typeof reading === "number") ?? text;
  const first = typeof tagged !== "string" ? tagged : tagged.startsWith("n") ? number : text;
  return createNode([first, ...readings.filter((reading) => reading !== first && first !== null)], text);
}

/** The numbers of JSON, YAML 1.2 and TOML, without a sign and underscores. */
const unsignedNumber = /^(?:0x[\da-f]+|0o[0-7]+|0b[01]+|(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?)$/i;

function readText(text: string): readonly unknown[] {
  if (text === "") return [text, undefined, null];
  const typed = readTyped(text);
  const isPlain = typeof typed !== "bigint" && !Number.isNaN(typed) && String(typed) === text;
  const asBigint = Number.isSafeInteger(typed) ? [BigInt(typed as number)] : [];
  return typed === undefined ? [text] : [...(isPlain ? [typed, text] : [text, typed]), ...asBigint];
}

function readTyped(text: string): unknown {
  if (/^(?:true|false|yes|no|on|off)$/i.test(text)) return /^(?:true|yes|on)$/i.test(text);
  if (/^\d{4}-\d\d-\d\d(?:[T ][\d:.]+(?:Z|[-+]\d\d:\d\d))?$/i.test(text))
    // `Date` would turn 30 February into a day of March.
    return new Date(text.slice(0, 10)).getUTCDate() === Number(text.slice(8, 10)) ? new Date(text) : undefined;
  const sign = text.startsWith("-") ? -1 : 1;
  const digits = text.replace(/^[-+]/, "").replace(/(?<=[\da-f])_(?=[\da-f])/gi, "");
  if (/^\.?(?:inf|nan)$/i.test(digits)) return /inf/i.test(digits) ? sign * Infinity : Number.NaN;
  if (!unsignedNumber.test(digits)) return undefined;
  const number = sign * Number(digits);
  if (/^(?:\d+$|0[xob])/i.test(digits) && !Number.isSafeInteger(number)) return BigInt(sign) * BigInt(digits);
  return Number.isFinite(number) ? number : undefined;
}

export function isScalar({ readings, at }: Node): boolean {
  return readings[at] !== asMap && readings[at] !== asList;
}

/** Returns the value with the readings in use. `wrap` can replace each object. */
export function read(node: Node, wrap?: (object: object, node: Node) => object): unknown {
  const reading = node.readings[node.at];
  if (isScalar(node)) return reading;
  const members = Array.from(node.children, ([name, child]) => [name, read(child, wrap)] as const);
  if (reading === asList)
    return members.toSorted(([one], [other]) => Number(one) - Number(other)).map(([, value]) => value);
  // Unlike an assignment, `fromEntries` makes `__proto__` an ordinary property.
  const object = Object.fromEntries(members.filter(([, value]) => value !== undefined));
  return wrap?.(object, node) ?? object;
}

export function nodeAt(root: Node, path: readonly PropertyKey[]): Node | undefined {
  return path.reduce<Node | undefined>((node, step) => {
    const { children = new Map<string, Node>() } = node ?? {};
    return children.get(String(step)) ?? children.get(String(step).padStart(String(children.size - 1).length, "0"));
  }, root);
}

/** Whether a node stands for the keys below a slash. A JSON value has text among its readings. */
export function isFolder({ readings, children }: Node): boolean {
  return children.size > 0 && readings.at(-1) === asMap;
}

/** Makes the descendant at `a/b` a child named `a/b`. Returns whether there was such a descendant. */
export function hoist(parent: Node, name: string): boolean {
  const child = parent.children.has(name) ? undefined : detach(parent, name);
  if (child !== undefined) parent.children.set(name, child);
  return child !== undefined;
}

/** Removes the node at `name` from the tree, together with the folders that become empty. */
function detach(parent: Node, name: string): Node | undefined {
  const own = parent.children.get(name);
  if (parent.children.delete(name)) return own;
  for (const { index } of name.matchAll(/\//g)) {
    const folder = parent.children.get(name.slice(0, index));
    const child = folder !== undefined && isFolder(folder) ? detach(folder, name.slice(index + 1)) : undefined;
    if (folder === undefined || child === undefined) continue;
    if (folder.children.size === 0 && folder.text === "") Object.assign(folder, { readings: readText(""), at: 0 });
    else if (folder.children.size === 0) parent.children.delete(name.slice(0, index));
    return child;
  }
  return undefined;
}
