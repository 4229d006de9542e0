/** The reference page for litectl's commands. */
import { type CommandClass, getChildren, type TreeNode, titles } from "../../src/cli/command-line/command-nodes.js";
import { contextFlags, type FlagTable, globalFlags } from "../../src/cli/command-line/flags.js";
import { commandTree } from "../../src/cli/command-tree.js";
import { commandOptions, nodeSummary, type Option, tableOptions } from "../man/options.js";
import { environmentRule, environmentVariables, exitCodes, litectlDescription } from "../man/texts.js";
import { blocks, code, codeBlock, page, paragraphs, table, termTable, text } from "./markdown.js";

export async function cliPage(): Promise<string> {
  const commands = Object.entries(commandTree.children);
  const index = Object.entries(titles).map(async ([key, title]) => {
    const rows = commands
      .filter(([, node]) => node.title === key)
      .map(async ([name, node]) => [`[${code(name)}](#litectl-${name})`, text(await nodeSummary(node))]);
    return blocks(`### ${title}`, table(["command", "description"], await Promise.all(rows)));
  });
  return page(
    "litectl commands",
    paragraphs(litectlDescription),
    "## Overview",
    ...(await Promise.all(index)),
    "## Global flags",
    flagTable({ ...globalFlags, ...contextFlags }),
    "## Environment",
    text(environmentRule),
    termTable("variable", environmentVariables),
    "## Exit codes",
    termTable("code", exitCodes),
    "## Commands",
    ...(await Promise.all(commands.map(([name, node]) => section([name], node)))),
  );
}

export function flagTable(flags: FlagTable): string {
  return optionTable(tableOptions(flags));
}

async function section(path: readonly string[], node: TreeNode): Promise<string> {
  const heading = `${path.length === 1 ? "###" : "####"} litectl ${path.join(" ")}`;
  if (node.kind === "command") return blocks(heading, commandSection((await node.load()).default));
  const below = Object.entries(getChildren(node)).map(([name, child]) => section([...path, name], child));
  const summary = node.kind === "root" ? "" : `${text(await nodeSummary(node))}.`;
  const flags = flagTable(node.flags ?? {});
  return blocks(heading, summary, flags && "Flags of all subcommands:", flags, ...(await Promise.all(below)));
}

function commandSection(Command: CommandClass): string {
  const usage = [Command.usage ?? ""].flat().join("\n").split("\n");
  const description = Command.description ?? Command.summary ?? "";
  const examples = codeBlock((Command.examples ?? []).map(String));
  return blocks(
    codeBlock(
      usage.map((line) => `litectl ${line.trim().replace(/^litectl /, "")}`),
      "text",
    ),
    paragraphs(description.endsWith(".") ? description : `${description}.`),
    optionTable(commandOptions(Command)),
    examples && "Examples:",
    examples,
  );
}

function optionTable(options: readonly Option[]): string {
  return termTable(
    "flag",
    options.map(({ name, short, value, summary }) => [
      `${short === undefined ? "" : `-${short}, `}--${name}${value === undefined ? "" : `=${value}`}`,
      summary,
    ]),
  );
}
