/** Generates litectl's man pages from the command tree: one for the program, and one for each group and command. */

import {
  type CommandClass,
  type Group,
  type HelpNode,
  type Leaf,
  titles,
} from "../../src/cli/command-line/command-nodes.js";
import { contextFlags, type FlagTable, globalFlags } from "../../src/cli/command-line/flags.js";
import { commandTree } from "../../src/cli/command-tree.js";
import { helpSummary } from "../../src/cli/output/help.js";
import { commandOptions, nodeSummary, type Option, tableOptions } from "./options.js";
import { bold, header, italic, item, paragraphs, plain, section, seeAlso, subsection, verbatim } from "./roff.js";
import { environmentRule, environmentVariables, exitCodes, litectlDescription, type Term } from "./texts.js";

type Node = Group | Leaf | HelpNode;

/** Returns the file name and text of each page. */
export async function litectlPages(): Promise<[file: string, text: string][]> {
  const below = await Promise.all(Object.entries(commandTree.children).map(([name, node]) => nodePages([name], node)));
  return [["litectl.1", await rootPage()], ...below.flat()];
}

async function nodePages(path: readonly string[], node: Node): Promise<[string, string][]> {
  const file = `${pageName(path)}.1`;
  switch (node.kind) {
    case "help":
      return [[file, helpPage(path)]];
    case "command":
      return [[file, commandPage(path, (await node.load()).default, groupFlags(path))]];
    case "group": {
      const children: [string, Node][] = Object.entries(node.children);
      const below = await Promise.all(children.map(([name, child]) => nodePages([...path, name], child)));
      return [[file, await groupPage(path, node)], ...below.flat()];
    }
  }
}

function pageName(path: readonly string[]): string {
  return ["litectl", ...path].join("-");
}

/** The flags that a command inherits from its groups. */
function groupFlags(path: readonly string[]): FlagTable {
  let table: FlagTable = {};
  let children: Readonly<Record<string, Node>> = commandTree.children;
  for (const name of path.slice(0, -1)) {
    const node = children[name];
    table = { ...table, ...node?.flags };
    children = node?.kind === "group" ? node.children : {};
  }
  return table;
}

function head(path: readonly string[], summary: string, synopsis: readonly string[]): string {
  return [
    header(pageName(path), 1),
    section("name", `${plain(pageName(path))} \\- ${plain(summary)}\n`),
    section("synopsis", synopsis.map((line) => `${bold("litectl")} ${plain(line)}\n`).join(".br\n")),
  ].join("");
}

async function rootPage(): Promise<string> {
  const lists = await Promise.all(
    Object.entries(titles).map(async ([key, title]) => {
      const nodes = Object.entries(commandTree.children).filter(([, node]) => node.title === key);
      return subsection(title, await commandList([], nodes));
    }),
  );
  return [
    head([], "a client for etcd and litecd servers", ["[global options] command [subcommand] [options] [arguments]"]),
    section("description", paragraphs(litectlDescription)),
    section("commands", lists.join("")),
    section("global options", flagItems({ ...globalFlags, ...contextFlags })),
    section("environment", paragraphs(environmentRule) + environmentVariables.map(termItem).join("")),
    section("exit status", exitCodes.map(termItem).join("")),
    section("examples", verbatim(rootExamples)),
    section("see also", seeAlso([["litecd", 8], ...Object.keys(commandTree.children).map((name) => page([name]))])),
  ].join("");
}

const rootExamples = [
  "litectl put greeting hello",
  "litectl get greeting",
  "litectl get --prefix /config/ -w json",
  "litectl --endpoints 10.0.0.1:2379,10.0.0.2:2379 endpoint status -w table",
];

function termItem([name, meaning]: Term): string {
  return item(bold(name), plain(meaning));
}

async function commandList(path: readonly string[], nodes: readonly (readonly [string, Node])[]): Promise<string> {
  const items = nodes.map(async ([name, node]) => {
    const reference = `${plain(await nodeSummary(node))}.\nSee ${bold(pageName([...path, name]))}(1).`;
    return item(bold([...path, name].join(" ")), reference.replace("..\n", ".\n"));
  });
  return (await Promise.all(items)).join("");
}

async function groupPage(path: readonly string[], node: Group): Promise<string> {
  const children: [string, Node][] = Object.entries(node.children);
  return [
    head(path, node.summary, [`${path.join(" ")} command [options] [arguments]`]),
    section("commands", await commandList(path, children)),
    section("options", flagItems(node.flags ?? {})),
    section("see also", seeAlso([page(path.slice(0, -1)), ...children.map(([name]) => page([...path, name]))])),
  ].join("");
}

function helpPage(path: readonly string[]): string {
  return [
    head(path, helpSummary, ["help [command] [subcommand]"]),
    section(
      "description",
      paragraphs("Prints the description and flags of a command. Without an argument, lists the commands."),
    ),
    section("see also", seeAlso([page([])])),
  ].join("");
}

function commandPage(path: readonly string[], Command: CommandClass, inherited: FlagTable): string {
  const usage = [Command.usage ?? ""].flat().join("\n").split("\n");
  const synopsis = usage.map((line) => line.trim().replace(/^litectl /, ""));
  const text = Command.description ?? Command.summary ?? "";
  return [
    head(path, Command.summary ?? "", synopsis),
    section("description", paragraphs(text.endsWith(".") ? text : `${text}.`)),
    section("options", flagItems(inherited) + commandOptions(Command).map(optionItem).join("")),
    section("examples", verbatim((Command.examples ?? []).map(String))),
    section("exit status", `See ${bold("litectl")}(1), which also lists the global options.\n`),
    section("see also", seeAlso([page([]), ...(path.length > 1 ? [page(path.slice(0, -1))] : [])])),
  ].join("");
}

function page(path: readonly string[]): readonly [string, number] {
  return [pageName(path), 1];
}

function flagItems(table: FlagTable): string {
  return tableOptions(table).map(optionItem).join("");
}

function optionItem({ name, short, value, summary }: Option): string {
  const shortTerm = short === undefined ? "" : `${bold(`-${short}`)}, `;
  const term = `${shortTerm}${bold(`--${name}`)}${value === undefined ? "" : `=${italic(value)}`}`;
  return item(term, `${plain(summary)}.`);
}
