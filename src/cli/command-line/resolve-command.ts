/** Resolves a command line to a command: skips flags, expands abbreviated names and suggests similar names for a typo. No I/O. */

import { suggestions } from "../../base/did-you-mean.js";
import { goQuote, InputError } from "../../base/go-formats.js";
import type { FlagTable } from "./flags.js";

/** The properties of a command or group that resolution needs. */
export interface CommandNode {
  /** Flags accepted by this node and all its descendants. */
  readonly flags?: FlagTable;
  readonly children?: Readonly<Record<string, CommandNode>>;
  /**
   * Set if this node acts as a separate program, and holds that program's name. For example, `utl` acts as "etcdutl". If set, an unknown
   * subcommand throws UnknownCommand.
   */
  readonly program?: string;
  /**
   * Marks an extension: a command that etcdctl does not have. If an abbreviation matches both an extension and an etcdctl command, the
   * etcdctl command wins. Extensions are never suggested for a typo.
   */
  readonly isExtension?: true;
}

/** Thrown when a word is not the name of a command. */
export class UnknownCommand extends InputError {
  readonly program: string;
  readonly word: string;

  /** `similar` lists similar commands to suggest. */
  constructor(program: string, word: string, similar: readonly string[]) {
    const hint = similar.length === 0 ? "" : `\n\nDid you mean this?\n${similar.map((name) => `\t${name}\n`).join("")}`;
    super(`unknown command ${goQuote(word)} for "${program}"${hint}`);
    this.program = program;
    this.word = word;
  }
}

export interface Resolved<Node extends CommandNode> {
  readonly node: Node;
  /** Unabbreviated names from the root down; empty for the root itself. */
  readonly path: readonly string[];
  /** The remaining words, without the command names. */
  readonly words: readonly string[];
}

/**
 * Follows the command names in `argv` down the tree, and returns the deepest node reached. Throws UnknownCommand for an unknown name
 * directly under the root, or under a node that has `program` set.
 */
export function resolveCommand<Node extends CommandNode>(
  root: Node & { readonly children: Readonly<Record<string, Node>> },
  argv: readonly string[],
): Resolved<Node> {
  let found: Resolved<Node> = { node: root, path: [], words: argv };
  let flags: FlagTable = root.flags ?? {};
  for (;;) {
    const at = indexOfName(found.words, flags);
    const name = at === undefined ? undefined : found.words[at];
    const children = (found.node.children ?? {}) as Readonly<Record<string, Node>>;
    const full = name === undefined ? undefined : match(children, name);
    const child = full === undefined ? undefined : children[full];
    if (full === undefined || child === undefined) {
      const program = found.path.length === 0 ? "etcdctl" : found.node.program;
      if (name !== undefined && program !== undefined) {
        throw new UnknownCommand(program, name, suggestions(name, primaryNames(children)));
      }
      return found;
    }
    const words = found.words.filter((_, index) => index !== at);
    found = { node: child, path: [...found.path, full], words };
    flags = { ...flags, ...child.flags };
  }
}

/** Returns the index of the first word that is neither a flag nor a flag's value. An unknown flag is assumed to take a value. */
function indexOfName(words: readonly string[], flags: FlagTable): number | undefined {
  for (let index = 0; index < words.length; index++) {
    const word = words[index] ?? "";
    if (word === "--") return undefined;
    if (word !== "" && !word.startsWith("-")) return index;
    if (takesNextWord(word, flags)) index++;
  }
  return undefined;
}

function takesNextWord(word: string, flags: FlagTable): boolean {
  if (word.includes("=") || word === "-h" || word === "--help") return false;
  if (word.startsWith("--")) return flags[word.slice(2)]?.kind !== "boolean";
  if (word.length !== 2) return false;
  return Object.values(flags).find((flag) => flag.short === word[1])?.kind !== "boolean";
}

/** Returns the full name for an exact name or an unambiguous prefix. */
function match(children: Readonly<Record<string, CommandNode>>, name: string): string | undefined {
  if (Object.hasOwn(children, name)) return name;
  const matching = Object.keys(children).filter((child) => child.startsWith(name));
  const primary = primaryNames(children).filter((child) => matching.includes(child));
  const candidates = primary.length === 0 ? matching.filter((child) => children[child]?.isExtension) : primary;
  return candidates.length === 1 ? candidates[0] : undefined;
}

/**
 * Returns the commands that are neither extensions nor separate programs. An abbreviation matches these commands first, and typo
 * suggestions include no others. As a result, litectl resolves and suggests commands as etcdctl does.
 */
function primaryNames(children: Readonly<Record<string, CommandNode>>): string[] {
  return Object.keys(children).filter((name) => !children[name]?.isExtension && children[name]?.program === undefined);
}
