/** Reads and writes nested JSON. The reader also accepts comments and trailing commas. */
import { parse, type ValueNode } from "@humanwhocodes/momoa";
import { isError } from "../../../base/error-values.js";
import { base64Name, type ConfigDocument, type DocumentNode } from "../document.js";
import { type ConfigEntry, ConfigError, limits, nameText, toName, tooDeep } from "../entries.js";
import { cannotHold, type ExportMap, type ExportValue, JsonNumber } from "../key-tree.js";
import { checkParserStack } from "../parser-stack.js";

export function read(
  text: string,
  _: unknown,
  { isFormatGiven }: { readonly isFormatGiven: boolean },
): readonly ConfigDocument[] {
  const root = parseDocument(text);
  if (root.kind !== "map") return [{ line: 1, root }];
  const isFlat = root.members.every(({ node }) => node.kind !== "map");
  const lookalike = isFlat && !isFormatGiven ? resemblance(root.members.map(({ name }) => name)) : undefined;
  if (lookalike !== undefined)
    throw new ConfigError(1, `the file looks like ${lookalike}: if it is configuration, pass --format json`);
  const members = root.members.filter(
    ({ name, node }) => name !== markerName || node.kind !== "map" || node.members.length > 0,
  );
  return [{ line: 1, root: { kind: "map", members } }];
}

/** Throws ConfigError. */
export function parseDocument(text: string): DocumentNode {
  return toNode(parseJson(text), text, 1);
}

/** An export adds an empty map with this name if it would otherwise resemble something else. The reader drops it. */
export const markerName = "$config";

/** Describes the other kind of input that a flat object with these names resembles, if any. */
function resemblance(given: readonly string[]): string | undefined {
  if (given.includes(markerName)) return undefined;
  const names = given.map((name) => name.toLowerCase().replace(/_base64$/, ""));
  const found = ["key", "value"].filter((name) => names.includes(name)).length;
  if (found === 2 || (found === 1 && names.length <= 2))
    return 'a misspelled or indented line of an export, such as {"key":"a","value":"b"}';
  const isFailure = names.includes("code") && names.every((name) => /^(?:code|error|message|details)$/.test(name));
  return isFailure && names.length > 1 ? "an error response of the JSON gateway" : undefined;
}

function parseJson(text: string): ValueNode {
  try {
    return parse(text, { mode: "jsonc", allowTrailingCommas: true }).body;
  } catch (error) {
    if (error instanceof RangeError) checkParserStack(text);
    if (!(isError(error) && "line" in error && "column" in error)) throw error;
    // The parser's message may quote a value.
    const problem = error.message.includes("end of input") ? "the file ends too early" : "unexpected text";
    throw new ConfigError(Number(error.line), `invalid JSON: ${problem} at column ${Number(error.column)}`);
  }
}

function toNode(node: ValueNode, text: string, depth: number): DocumentNode {
  if (depth > limits.depth + 1) throw tooDeep(node.loc.start.line);
  if (node.type === "String") return { kind: "string", text: node.value };
  if (node.type === "Null") return { kind: "null" };
  if (node.type === "Array")
    return { kind: "list", items: node.elements.map(({ value }) => toNode(value, text, depth + 1)) };
  if (node.type !== "Object") return { kind: "bare", text: text.slice(node.loc.start.offset, node.loc.end.offset) };
  const members = node.members.map(({ name, value }) => {
    const { line } = name.loc.start;
    return {
      name: toName("value" in name ? name.value : name.name, line),
      origin: line,
      node: toNode(value, text, depth + 1),
    };
  });
  return { kind: "map", members };
}

export function write(entries: readonly ConfigEntry[], arrange: () => ExportMap): string {
  const binary = entries.find(({ name }) => nameText(name) === undefined);
  if (binary !== undefined) throw cannotHold(binary, "a name in JSON must be valid UTF-8");
  const map = arrange();
  const marker: ExportMap = new Map([[markerName, new Map()]]);
  const needsMarker = resemblance([...map.keys()]) !== undefined;
  return `${format(needsMarker ? new Map([...marker, ...map]) : map, "")}\n`;
}

function format(value: ExportValue, indent: string): string {
  const inner = `${indent}  `;
  const block = (lines: readonly string[], open: string, close: string): string =>
    lines.length === 0 ? open + close : `${open}\n${inner}${lines.join(`,\n${inner}`)}\n${indent}${close}`;
  if (value instanceof Map)
    return block(
      Array.from(value, ([name, child]) => `${JSON.stringify(nameText(name))}: ${format(child, inner)}`),
      "{",
      "}",
    );
  if (Array.isArray(value))
    return block(
      value.map((item) => format(item, inner)),
      "[",
      "]",
    );
  if (value instanceof Uint8Array) return `{ "${base64Name}": "${Buffer.from(value).toString("base64")}" }`;
  return value instanceof JsonNumber ? value.digits : JSON.stringify(value);
}
