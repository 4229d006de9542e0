/** Node types of the command tree, and the flags that each node accepts. */
import type { Config } from "@oclif/core";
import type { FlagTable } from "./flags.js";
import type { CommandNode } from "./resolve-command.js";

/** Runs command lines. Every command receives a `Program`, so that commands such as `shell` can run other commands. */
export interface Program {
  readonly tree: Root;
  /** Runs a command line, prints any error, and returns the exit code. */
  readonly runCommandLine: (words: readonly string[]) => Promise<number>;
}

/** The default export of a file in `commands/`. */
export interface CommandClass {
  new (argv: string[], config: Config, program: Program): { run(): Promise<unknown> };
  readonly summary?: string | undefined;
  readonly usage?: string | readonly string[] | undefined;
  readonly description?: string | undefined;
  readonly examples?: readonly unknown[] | undefined;
  readonly flags: Readonly<Record<string, OclifFlag>>;
}

/** A flag definition in oclif's format. */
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

/** A group of subcommands, such as `lease`. */
export interface Group extends CommandNode {
  readonly kind: "group";
  readonly title: Title;
  readonly summary: string;
  /** If set, the group's commands do not accept the flags of its ancestors. */
  readonly inheritsNoFlags?: true;
  readonly children: Readonly<Record<string, Node>>;
}
/** The `help` command. program.ts implements it, because it needs the whole tree. */
export interface HelpNode extends CommandNode {
  readonly kind: "help";
  readonly title: Title;
}
export interface Root extends CommandNode {
  readonly kind: "root";
  readonly children: Readonly<Record<string, Node>>;
}

/** A child of the root or of a group. */
type Node = Leaf | Group | HelpNode;

/** Any node of the tree. */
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

/** Returns the flags that a command accepts: its own and those of its ancestors. */
export function acceptedFlags(tree: Root, path: readonly string[], CommandClass: CommandClass | undefined): FlagTable {
  return { ...inheritedFlags(tree, path), ...ownFlags(CommandClass) };
}

export function getChildren(node: TreeNode | undefined): Readonly<Record<string, TreeNode>> {
  return node?.kind === "root" || node?.kind === "group" ? node.children : {};
}

function inheritedFlags(tree: Root, path: readonly string[]): FlagTable {
  let table: FlagTable = tree.flags ?? {};
  let node: TreeNode | undefined = tree;
  for (const name of path) {
    node = getChildren(node)[name];
    table = { ...(node?.kind === "group" && node.inheritsNoFlags ? {} : table), ...node?.flags };
  }
  return table;
}

/**
 * Rebuilds a command's own flags from its oclif definitions. Only the names, the summaries and whether each flag takes a value are
 * accurate. Value types and defaults are placeholders.
 */
function ownFlags(CommandClass: CommandClass | undefined): FlagTable {
  const entries = Object.entries(CommandClass?.flags ?? {}).map(([name, { type, char, summary = "" }]) => {
    const common = { summary, ...(char === undefined ? {} : { short: char }) };
    const kind = type === "boolean" ? { kind: "boolean", initial: false } : { kind: "string", initial: "" };
    return [name, { ...common, ...kind }];
  });
  return Object.fromEntries(entries) as FlagTable;
}
