/**
 * The mapping from a document to keys. By default, nested maps become path segments, a list is stored as JSON, and a scalar is stored as
 * written. export-layout.ts has the inverse.
 */
import type { KeyText } from "../../base/keys/keys.js";
import {
  checkMap,
  type DocumentNode,
  isBlank,
  type MapNode,
  type Member,
  type Position,
  toJson,
  withBinary,
} from "./document.js";
import { ConfigError, type EntryList, limits, quoteName, toBytes, tooDeep } from "./entries.js";
import * as traefik from "./traefik.js";

export interface Layout {
  /** Whether lists and empty maps are stored as Traefik reads them. */
  readonly isTraefik?: boolean | undefined;
  /** Whether to refuse what Traefik would ignore, reject or misread. */
  readonly checksTraefik?: boolean | undefined;
  /** The number of levels that become path segments. A map below them is stored as JSON. Unlimited by default. */
  readonly depth?: number | undefined;
}

/** The contents of a document other than keys with a written value. */
export interface Omissions {
  blanks: number;
  nulls: number;
  /** The complete names of the empty maps that have no key. */
  readonly emptyMaps: KeyText[];
}

interface Mapping extends Layout {
  readonly prefix: KeyText;
  /** Set for the result of a merge, whose parts have been checked, and in which a value and a map may share a name. */
  readonly isMerged?: boolean;
}

/** Adds the keys of a document, with names relative to the prefix. Throws LimitError. */
export function addKeys(root: MapNode, entries: EntryList, mapping: Mapping): Omissions {
  const mapper = new Mapper(entries, mapping);
  mapper.addMembers(root, "", 1);
  return mapper.omissions;
}

class Mapper {
  readonly omissions: Omissions = { blanks: 0, nulls: 0, emptyMaps: [] };
  private readonly entries: EntryList;
  private readonly mapping: Mapping;

  constructor(entries: EntryList, mapping: Mapping) {
    this.entries = entries;
    this.mapping = mapping;
  }

  addMembers(map: MapNode, path: KeyText, depth: number): void {
    const { problems } = this.entries;
    const { isMerged } = this.mapping;
    if (!isMerged) checkMap(map, depth, problems);
    for (const member of map.members) {
      const position = { name: path + member.name, origin: member.origin, depth: isMerged ? 1 : depth };
      problems.attempt(() => this.addNode(isMerged ? member.node : withBinary(member), position));
    }
  }

  private addNode(node: DocumentNode, position: Position): void {
    if ("text" in node && node.text?.includes("{{"))
      this.refuseMisreading(position, "has a template, which works only in Traefik's own files: write its result");
    const { isTraefik, isMerged, depth } = this.mapping;
    switch (node.kind) {
      case "string":
        return this.add(position, toBytes(node.text, position.origin));
      case "bare":
        return this.add(position, toBytes(isTraefik ? traefik.unquotedText(node.text) : node.text, position.origin));
      case "binary":
        return this.add(position, node.bytes);
      case "null":
        if (!isBlank(node)) return void this.omissions.nulls++;
        this.countBlank({ ...position, node });
        // Traefik ignores a blank value in its own files. As a key, a blank `tls:` would turn TLS on.
        return isTraefik ? undefined : this.add(position, Buffer.alloc(0));
      case "list":
        return isTraefik ? this.addNumbered(node.items, position) : this.addJson(node, position);
      case "map":
        if (isMerged ? node.isJson : position.depth === depth) return this.addJson(node, position);
        this.addMembers(node, `${position.name}/`, position.depth + 1);
        if (isTraefik ? node.members.every((member) => member.node.kind === "null") : node.members.length === 0)
          this.addEmptyMap(position);
    }
  }

  private refuseMisreading({ name, origin }: Position, problem: string): void {
    if (this.mapping.checksTraefik) this.entries.problems.add(new ConfigError(origin, `${quoteName(name)} ${problem}`));
  }

  private addEmptyMap(position: Position): void {
    const key = this.mapping.prefix + position.name;
    if (this.mapping.isTraefik && traefik.acceptsEmptyMap(key))
      return this.add(position, Buffer.from(traefik.emptyMap));
    this.entries.reserve(key.length, position.origin);
    this.omissions.emptyMaps.push(key);
  }

  private addNumbered(all: readonly DocumentNode[], { name, origin, depth }: Position): void {
    if (depth >= limits.depth) throw tooDeep(origin);
    const items = all.filter(({ kind }) => kind !== "null");
    this.omissions.nulls += all.length - items.length;
    if (items.length === 0) this.add({ name, origin }, Buffer.from(traefik.emptyList));
    for (const [at, item] of items.entries()) {
      const position = { name: `${name}/${traefik.itemName(at, items.length)}`, origin, depth: depth + 1 };
      if ("text" in item && item.text?.includes(","))
        this.refuseMisreading(position, "has a comma, at which Traefik would split it: write it without one");
      this.addNode(withBinary({ ...position, node: item }), position);
    }
  }

  private addJson(node: DocumentNode, position: Position): void {
    const { problems } = this.entries;
    const onBlank = (member: Member): void => problems.attempt(() => this.countBlank(member));
    this.add(position, Buffer.from(toJson(node, { ...position, problems, onBlank })));
  }

  private countBlank({ name, origin, node }: Member): void {
    if (node.kind === "null" && node.isCommented === true) {
      const advice = 'put a value that begins with "#" in quotes, or put a space after the "#" of a comment';
      throw new ConfigError(origin, `${quoteName(name)} has no value, because "#" begins a comment: ${advice}`);
    }
    this.omissions.blanks++;
  }

  private add({ name, origin }: Omit<Position, "depth">, value: Uint8Array): void {
    this.entries.add({ name, value, origin });
  }
}
