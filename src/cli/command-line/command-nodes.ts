/** What the tree of commands is made of, and which flags a place in it accepts. */
import type { Config } from "@oclif/core";
import type { CommandNode } from "./find-command.js";
import type { FlagTable } from "./flags.js";

/** What runs command lines. Commands are given it, for those that take such lines themselves. */
export interface Program {
  readonly tree: Root;
  /** Runs a command line, prints its failure, and returns its exit code. */
  readonly exitCodeOf: (words: readonly string[]) => Promise<number>;
}

/** What a file of `commands/` exports. */
export interface CommandClass {
  new (argv: string[], config: Config, program: Program): { run(): Promise<unknown> };
  readonly summary?: string | undefined;
  readonly usage?: string | readonly string[] | undefined;
  readonly description?: string | undefined;
  readonly examples?: readonly unknown[] | undefined;
  readonly flags: Readonly<Record<string, OclifFlag>>;
}

/** A flag as a command tells oclif. */
interface OclifFlag {
  readonly type: string;
  readonly char?: string;
  readonly summary?: string;
  readonly default?: unknown;
}

/** A command. */
export interface Leaf extends CommandNode {
  readonly kind: "command";
  readonly title: Title;
  readonly load: () => Promise<{ readonly default: CommandClass }>;
}

/** Commands under a common first word. */
export interface Group extends CommandNode {
  readonly kind: "group";
  readonly title: Title;
  readonly summary: string;
  /** Its commands do not accept the flags of the nodes above. */
  readonly inheritsNoFlags?: true;
  readonly children: Readonly<Record<string, Node>>;
}
/** `help`, which program.ts answers, because it knows the whole tree. */
export interface HelpNode extends CommandNode {
  readonly kind: "help";
  readonly title: Title;
}
export interface Root extends CommandNode {
  readonly kind: "root";
  readonly children: Readonly<Record<string, Node>>;
}

/** What can stand under a name. */
type Node = Leaf | Group | HelpNode;

/** Any place in the tree. */
export type TreeNode = Root | Group | Leaf | HelpNode;

/** Headings of the root help. */
export const titles = {
  keyValue: "Key-value commands",
  cluster: "Cluster maintenance commands",
  concurrency: "Concurrency commands",
  auth: "Authentication commands",
  utility: "Utility commands",
} as const;
export type Title = keyof typeof titles;

/** The flags that a command accepts: its own, and those of every node above it. */
export function acceptedFlags(tree: Root, path: readonly string[], CommandClass: CommandClass | undefined): FlagTable {
  return { ...inheritedFlags(tree, path), ...ownFlags(CommandClass) };
}

export function childrenOf(node: TreeNode | undefined): Readonly<Record<string, TreeNode>> {
  return node?.kind === "root" || node?.kind === "group" ? node.children : {};
}

function inheritedFlags(tree: Root, path: readonly string[]): FlagTable {
  let table: FlagTable = tree.flags ?? {};
  let node: TreeNode | undefined = tree;
  for (const name of path) {
    node = childrenOf(node)[name];
    table = { ...(node?.kind === "group" && node.inheritsNoFlags ? {} : table), ...node?.flags };
  }
  return table;
}

/** A command's own flags, as its class tells oclif. Only their names and kinds are right, and not their defaults. */
function ownFlags(CommandClass: CommandClass | undefined): FlagTable {
  const entries = Object.entries(CommandClass?.flags ?? {}).map(([name, { type, char, summary = "" }]) => {
    const common = { summary, ...(char === undefined ? {} : { short: char }) };
    const kind = type === "boolean" ? { kind: "boolean", initial: false } : { kind: "string", initial: "" };
    return [name, { ...common, ...kind }];
  });
  return Object.fromEntries(entries) as FlagTable;
}
