/**
 * Reads and writes YAML. The reader works on the parser's events, because they keep the spelling and position of each scalar. js-yaml parses
 * large files about six times as fast as the yaml package.
 */
import * as yaml from "js-yaml";
import { keyBytes, keyText } from "../../../base/keys/keys.js";
import { addDocument, checkMap, type DocumentNode, decodeBase64, type MapNode, type Member } from "../document.js";
import {
  type ConfigEntry,
  ConfigError,
  type EntryList,
  formatMebibytes,
  hasInvisibleEdge,
  invisibleEdgeError,
  limits,
  nameText,
  quoteName,
  toName,
  tooDeep,
} from "../entries.js";
import { buildTree, type NestedMap, nest, toScalar } from "../key-tree.js";

const { EVENT_ID, SCALAR_STYLE } = yaml;

export function read(text: string, entries: EntryList): void {
  const root = new Composer(text).compose();
  if (root !== undefined) addDocument(root, entries);
}

function parseEvents(text: string): readonly yaml.Event[] {
  try {
    // This limit only protects the parser's stack. The mapping enforces the exact one.
    return yaml.parseEvents(text, { maxDepth: 2 * limits.depth });
  } catch (error) {
    if (!(error instanceof yaml.YAMLException)) throw error;
    const line = error.mark && error.mark.line + 1;
    throw error.reason.includes("maxDepth") ? tooDeep(line) : new ConfigError(line, `invalid YAML: ${error.reason}`);
  }
}

/** The size that each node counts towards the alias limit, in addition to its text. */
const nodeBytes = 16;
/** Tags that do not change how a value is stored. */
const neutralTags = /^!!(?:int|float|bool|timestamp|map|seq)$/;

/** Builds the document from events, with aliases and merge keys resolved. */
class Composer {
  private readonly text: string;
  private readonly events: readonly yaml.Event[];
  private readonly anchors = new Map<string, { readonly node: DocumentNode; readonly bytes: number }>();
  private next = 0;
  /** The line of the latest event, and the offset at which that line ends. */
  private line = 0;
  private lineEnd = -1;
  /** The size of all nodes so far with aliases expanded, and the part of it that aliases added. */
  private bytes = 0;
  private aliasBytes = 0;

  constructor(text: string) {
    this.text = text;
    this.events = parseEvents(text);
  }

  /** Returns the only document that is not empty, if there is one. */
  compose(): DocumentNode | undefined {
    let root: DocumentNode | undefined;
    while (this.events[this.next++]?.type === EVENT_ID.DOCUMENT) {
      const event = this.events[this.next];
      if (event !== undefined && "start" in event) this.moveTo(event.start);
      const { line } = this;
      const node = this.node();
      this.next++; // the end of the document
      if (node.kind === "null") continue;
      if (root !== undefined)
        throw new ConfigError(line, "a second YAML document begins here: merge the documents, or apply each as a file");
      root = node;
    }
    return root;
  }

  private node(): DocumentNode {
    const event = this.events[this.next++];
    if (event === undefined || !("anchorStart" in event)) throw new Error("the YAML parser returned no node");
    const anchor = event.anchorStart < 0 ? undefined : this.text.slice(event.anchorStart, event.anchorEnd);
    this.moveTo(event.anchorStart);
    if (event.type === EVENT_ID.ALIAS) return this.alias(anchor ?? "");
    if (anchor !== undefined) this.anchors.delete(anchor);
    this.moveTo(event.tagStart);
    const tag = event.tagStart < 0 ? "" : this.text.slice(event.tagStart, event.tagEnd);
    const isScalarTag = event.type === EVENT_ID.SCALAR && (tag === "!!str" || tag === "!!binary");
    if (tag !== "" && !isScalarTag && !neutralTags.test(tag))
      throw new ConfigError(this.line, "the YAML tag is not supported: put a value that begins with ! in quotes");
    const before = this.bytes;
    this.bytes += nodeBytes;
    const node =
      event.type === EVENT_ID.SCALAR
        ? this.scalar(event, tag)
        : event.type === EVENT_ID.MAPPING
          ? this.map()
          : this.list();
    if (anchor !== undefined) this.anchors.set(anchor, { node, bytes: this.bytes - before });
    return node;
  }

  private alias(name: string): DocumentNode {
    const anchored = this.anchors.get(name);
    if (anchored === undefined) {
      const problem = "the alias has no earlier anchor, or is inside its own anchor";
      throw new ConfigError(this.line, `${problem}: put a value that begins with * in quotes`);
    }
    this.bytes += anchored.bytes;
    this.aliasBytes += anchored.bytes;
    if (this.aliasBytes > limits.aliasBytes)
      throw new ConfigError(this.line, `the aliases expand to more than ${formatMebibytes(limits.aliasBytes)}`);
    return anchored.node;
  }

  private scalar(event: yaml.ScalarEvent, tag: string): DocumentNode {
    this.moveTo(event.valueStart);
    const text = yaml.getScalarValue(this.text, event);
    this.bytes += text.length;
    if (tag === "!!binary") return { kind: "binary", bytes: decodeBase64(text, this.line) };
    if (tag === "!!str" || event.style !== SCALAR_STYLE.PLAIN) return { kind: "string", text };
    return { kind: /^(?:|~|null|Null|NULL)$/.test(text) ? "null" : "bare", text };
  }

  private list(): DocumentNode {
    const items: DocumentNode[] = [];
    while (this.hasMore()) items.push(this.node());
    return { kind: "list", items };
  }

  private map(): MapNode {
    const members: Member[] = [];
    let merged: readonly MapNode[] | undefined;
    while (this.hasMore()) {
      const key = this.node();
      const { line } = this;
      if (key.kind !== "bare" || key.text !== "<<")
        members.push({ name: memberName(key, line), line, node: this.node() });
      else if (merged === undefined) merged = mergeSources(this.node(), line);
      else
        throw new ConfigError(line, `${quoteName("<<")} appears twice in a map: list the aliases, as in <<: [*a, *b]`);
    }
    return { kind: "map", members: merged === undefined ? members : merge(members, merged) };
  }

  /** Whether the current collection has another node. If not, consumes the collection's end. */
  private hasMore(): boolean {
    if (this.events[this.next]?.type !== EVENT_ID.POP) return true;
    this.next++;
    return false;
  }

  private moveTo(offset: number): void {
    while (offset > this.lineEnd) {
      const end = this.text.indexOf("\n", this.lineEnd + 1);
      this.lineEnd = end === -1 ? Number.POSITIVE_INFINITY : end;
      this.line++;
    }
  }
}

function memberName(key: DocumentNode, line: number): string {
  if (key.kind === "binary") return keyText(key.bytes);
  const text = "text" in key ? key.text : undefined;
  if (text === undefined || (text === "" && key.kind === "null"))
    throw new ConfigError(line, "a name must be text: put a value that begins with { or [ in quotes");
  if (key.kind === "bare" && hasInvisibleEdge(text)) throw invisibleEdgeError(text, line);
  return toName(text, line);
}

function mergeSources(node: DocumentNode, line: number): readonly MapNode[] {
  return (node.kind === "list" ? node.items : [node]).map((source) => {
    if (source.kind !== "map") throw new ConfigError(line, `${quoteName("<<")} needs a map or a list of maps to merge`);
    checkMap(source, 1);
    return source;
  });
}

/** As YAML specifies, a map's own members replace merged ones, and an earlier source replaces a later one. */
function merge(own: readonly Member[], sources: readonly MapNode[]): Member[] {
  const names = new Set(own.map(({ name }) => name));
  const inherited = sources.flatMap(({ members }) => members.filter(({ name }) => !names.has(name) && names.add(name)));
  return [...inherited, ...own];
}

export function write(entries: readonly ConfigEntry[]): string {
  const schema = yaml.DUMP_SCHEMA.withTags(yaml.realMapTag);
  return yaml.dump(toYamlMap(nest(buildTree(entries))), { schema, lineWidth: -1, noRefs: true, transform: addQuotes });
}

/** Numbers and dates as lenient parsers of YAML 1.1 read them, such as `1_0e3`. js-yaml quotes only the forms in the specification. */
const lenientScalar =
  /^(?:[-+]?(?:0[box][\da-f_]+|(?:\d[\d_:]*)?(?:\.[\d_]*)?(?:e[-+]?\d+)?)|\d{4}-\d\d?-\d\d?(?:[t ][\d :.z+-]+)?)$/i;

/** Quotes the names that the reader would otherwise refuse, and the text that other parsers would convert. */
function addQuotes(documents: yaml.Document[]): void {
  yaml.visit(documents, (node, { isKey }) => {
    if (node.kind !== "scalar") return;
    if (isKey && hasInvisibleEdge(node.value)) node.style = SCALAR_STYLE.DOUBLE_QUOTED;
    else if (node.tag.endsWith("str") && lenientScalar.test(node.value)) node.style = SCALAR_STYLE.SINGLE_QUOTED;
  });
}

function toYamlMap(map: NestedMap): Map<unknown, unknown> {
  return new Map(
    Array.from(map, ([name, child]) => [
      nameText(name) ?? keyBytes(name),
      child instanceof Map ? toYamlMap(child) : toScalar(child.value),
    ]),
  );
}
