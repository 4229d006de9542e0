/** Describes litectl's commands and flags in the form that the man pages and the Markdown reference list them. */
import type { CommandClass, Group, HelpNode, Leaf } from "../../src/cli/command-line/command-nodes.js";
import type { FlagTable } from "../../src/cli/command-line/flags.js";
import { defaultText, helpSummary } from "../../src/cli/output/help.js";

export interface Option {
  readonly name: string;
  readonly short: string | undefined;
  /** The placeholder after `=`; undefined for a boolean flag. */
  readonly value: string | undefined;
  /** Includes the default. */
  readonly summary: string;
}

export async function nodeSummary(node: Group | Leaf | HelpNode): Promise<string> {
  switch (node.kind) {
    case "help":
      return helpSummary;
    case "group":
      return node.summary;
    case "command":
      return (await node.load()).default.summary ?? "";
  }
}

export function tableOptions(table: FlagTable): readonly Option[] {
  return sorted(table).map(([name, flag]) => {
    const value = flag.kind === "boolean" ? undefined : flag.kind;
    return { name, short: flag.short, value, summary: `${flag.summary}${defaultText(flag)}` };
  });
}

/** A command's own flags, read from its oclif metadata. */
export function commandOptions(Command: CommandClass): readonly Option[] {
  return sorted(Command.flags).map(([name, { type, char, summary = "", default: initial }]) => {
    const isShown = typeof initial === "string" && !["", "0", "[]", "false"].includes(initial);
    const value = type === "boolean" ? undefined : "value";
    return { name, short: char, value, summary: isShown ? `${summary} (default ${initial})` : summary };
  });
}

function sorted<Value>(table: Readonly<Record<string, Value>>): [string, Value][] {
  return Object.entries(table).toSorted(([left], [right]) => (left < right ? -1 : 1));
}
