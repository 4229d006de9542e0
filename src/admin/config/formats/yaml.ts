/**
 * Reads and writes YAML. The reader works on the parser's events, because they keep the spelling and position of each scalar.
 */
import * as yaml from "js-yaml";
import { keyBytes, keyText } from "../../../base/keys/keys.js";
import { withLooseBrackets } from "../../../base/text/yaml-brackets.js";
import {
  type ConfigDocument,
  checkMap,
  type DocumentNode,
  decodeBase64,
  type MapNode,
  type Member,
} from "../document.js";
import {
  type ConfigEntry,
  ConfigError,
  type EntryList,
  formatMebibytes,
  hasInvisibleEdge,
  invisibleEdgeError,
  LimitError,
  limits,
  nameText,
  type Problems,
  quoteName,
  toName,
  tooDeep,
} from "../entries.js";
import { type ExportMap, type ExportValue, JsonNumber } from "../key-tree.js";

const { EVENT_ID, SCALAR_STYLE } = yaml;

export function read(text: string, { problems }: EntryList): readonly ConfigDocument[] {
  try {
    return withLooseBrackets(yaml, text, (source) => new Composer(source, problems)).compose();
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
/** Follows a name whose value is missing only because it begins with "#", as in `password: #x1`. A comment has a space after its "#". */
const commentedValue = /["']?[ \t]*:(?:[ \t]+[&!]\S*)*[ \t]+#+[^\s#]/y;
/** Replaces a node that has a problem, so that the rest of the file can be checked. */
const invalidNode: DocumentNode = { kind: "string", text: "" };

/** Builds the documents from events, with aliases and merge keys resolved. */
class Composer {
  private readonly text: string;
  private readonly problems: Problems;
  private readonly events: readonly yaml.Event[];
  private readonly anchors = new Map<string, { readonly node: DocumentNode; readonly bytes: number }>();
  private next = 0;
  /** The line of the latest event, and the offset at which that line ends. */
  private line = 0;
  private lineEnd = -1;
  /** The offset at which the latest scalar with any text ends. */
  private scalarEnd = 0;
  /** The size of all nodes so far with aliases expanded, and the part of it that aliases added. */
  private bytes = 0;
  private aliasBytes = 0;

  constructor(text: string, problems: Problems) {
    this.text = text;
    this.problems = problems;
    // This limit only protects the parser's stack. The mapping enforces the exact one.
    this.events = yaml.parseEvents(text, { maxDepth: 2 * limits.depth });
  }

  /** Returns the documents that are not empty. */
  compose(): readonly ConfigDocument[] {
    const documents: ConfigDocument[] = [];
    while (this.events[this.next++]?.type === EVENT_ID.DOCUMENT) {
      const event = this.events[this.next];
      if (event !== undefined)
        this.moveTo("start" in event ? event.start : "valueStart" in event ? event.valueStart : -1);
      const { line } = this;
      const root = this.node();
      this.next++; // the end of the document
      if (root.kind !== "null") documents.push({ line, root });
    }
    return documents;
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
      this.problems.add(
        new ConfigError(this.line, "the YAML tag is not supported: put a value that begins with ! in quotes"),
      );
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
      this.problems.add(new ConfigError(this.line, `${problem}: put a value that begins with * in quotes`));
      return invalidNode;
    }
    this.bytes += anchored.bytes;
    this.aliasBytes += anchored.bytes;
    if (this.aliasBytes > limits.aliasBytes)
      throw new LimitError(this.line, `the aliases expand to more than ${formatMebibytes(limits.aliasBytes)}`);
    return anchored.node;
  }

  private scalar(event: yaml.ScalarEvent, tag: string): DocumentNode {
    this.moveTo(event.valueStart);
    const text = yaml.getScalarValue(this.text, event);
    this.bytes += text.length;
    commentedValue.lastIndex = this.scalarEnd;
    this.scalarEnd = Math.max(this.scalarEnd, event.valueEnd);
    if (tag === "!!binary")
      return this.problems.attempt(() => ({ kind: "binary", bytes: decodeBase64(text, this.line) })) ?? invalidNode;
    if (tag === "!!str" || event.style !== SCALAR_STYLE.PLAIN) return { kind: "string", text };
    if (text === "") return { kind: "null", text, isCommented: commentedValue.test(this.text) };
    return { kind: /^(?:~|null|Null|NULL)$/.test(text) ? "null" : "bare", text };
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
      const node = this.node();
      this.problems.attempt(() => {
        if (key.kind !== "bare" || key.text !== "<<") members.push({ name: memberName(key, line), origin: line, node });
        else if (merged === undefined) merged = mergeSources(node, line, this.problems);
        else
          throw new ConfigError(
            line,
            `${quoteName("<<")} appears twice in a map: list the aliases, as in <<: [*a, *b]`,
          );
      });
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

function mergeSources(node: DocumentNode, line: number, problems: Problems): readonly MapNode[] {
  return (node.kind === "list" ? node.items : [node]).map((source) => {
    if (source.kind !== "map") throw new ConfigError(line, `${quoteName("<<")} needs a map or a list of maps to merge`);
    checkMap(source, 1, problems);
    return source;
  });
}

/** As YAML specifies, a map's own members replace merged ones, and an earlier source replaces a later one. */
function merge(own: readonly Member[], sources: readonly MapNode[]): Member[] {
  const names = new Set(own.map(({ name }) => name));
  const inherited = sources.flatMap(({ members }) => members.filter(({ name }) => !names.has(name) && names.add(name)));
  return [...inherited, ...own];
}

/** Carries a number to `addQuotes` with its digits unchanged. */
const numberTag = yaml.defineScalarTag("!number", {
  resolve: () => yaml.NOT_RESOLVED,
  identify: (value) => value instanceof JsonNumber,
  represent: ({ digits }: JsonNumber) => digits,
});
const schema = yaml.DUMP_SCHEMA.withTags(yaml.realMapTag, numberTag);

export function write(_: readonly ConfigEntry[], arrange: () => ExportMap): string {
  return yaml.dump(toYaml(arrange()), { schema, lineWidth: -1, noRefs: true, transform: addQuotes });
}

/** Numbers and dates as lenient parsers of YAML 1.1 read them, such as `1_0e3`. js-yaml quotes only the forms in the specification. */
const lenientScalar =
  /^(?:[-+]?(?:0[box][\da-f_]+|(?:\d[\d_:]*)?(?:\.[\d_]*)?(?:e[-+]?\d+)?)|\d{4}-\d\d?-\d\d?(?:[t ][\d :.z+-]+)?)$/i;

/** Quotes the names that the reader would otherwise refuse, and the text that other parsers would convert. */
function addQuotes(documents: yaml.Document[]): void {
  yaml.visit(documents, (node, { isKey }) => {
    if (node.kind !== "scalar") return;
    if (node.tag === numberTag.tagName)
      [node.tag, node.tagged] = [schema.checkImplicitScalarTag(node.value).tagName, false];
    else if (isKey && hasInvisibleEdge(node.value)) node.style = SCALAR_STYLE.DOUBLE_QUOTED;
    else if (node.tag.endsWith("str") && lenientScalar.test(node.value)) node.style = SCALAR_STYLE.SINGLE_QUOTED;
  });
}

function toYaml(value: ExportValue): unknown {
  if (Array.isArray(value)) return value.map(toYaml);
  if (!(value instanceof Map)) return value;
  return new Map(Array.from(value, ([name, child]) => [nameText(name) ?? keyBytes(name), toYaml(child)]));
}
