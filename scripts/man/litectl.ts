/** Generates litectl's man pages from its oclif definitions: one for the program, and one for each topic and command. */
import type { Command } from "@oclif/core/command";
import type { Config } from "@oclif/core/config";
import { topicFlags } from "../../src/cli/command-line/etcdctl-grammar.js";
import type { FlagTable } from "../../src/cli/command-line/flags.js";
import { categories, type Subcommand, subcommands } from "../../src/cli/command-line/subcommands.js";
import { flagEntries, listedFlags, usageLines } from "../../src/cli/output/help-text.js";
import { bold, header, italic, item, paragraphs, plain, section, seeAlso, subsection, verbatim } from "./roff.js";
import { environmentRule, environmentVariables, exitCodes, litectlDescription, type Term } from "./texts.js";

type Page = [file: string, text: string];

/** Returns the page of the topic at `path`, and the pages of everything below it. */
export async function litectlPages(config: Config, path: readonly string[] = [], summary = ""): Promise<Page[]> {
  const file = `${pageName(path)}.1`;
  const command = await config.findCommand(path.join(":"))?.load();
  if (command !== undefined) return [[file, commandPage(path, command)]];
  const children = subcommands(config, path);
  const below = await Promise.all(children.map((child) => litectlPages(config, [...path, child.name], child.summary)));
  return [[file, path.length === 0 ? rootPage(children) : topicPage(path, summary, children)], ...below.flat()];
}

function pageName(path: readonly string[]): string {
  return ["litectl", ...path].join("-");
}

function head(path: readonly string[], summary: string, synopsis: readonly string[]): string {
  return [
    header(pageName(path), 1),
    section("name", `${plain(pageName(path))} \\- ${plain(summary)}\n`),
    section("synopsis", synopsis.map((line) => `${bold("litectl")} ${plain(line)}\n`).join(".br\n")),
  ].join("");
}

function rootPage(children: readonly Subcommand[]): string {
  const lists = Object.entries(categories).map(([key, title]) => {
    return subsection(
      title,
      commandList(
        [],
        children.filter(({ category }) => category === key),
      ),
    );
  });
  return [
    head([], "a client for etcd and litecd servers", ["[global options] command [subcommand] [options] [arguments]"]),
    section("description", paragraphs(litectlDescription)),
    section("commands", lists.join("")),
    section("global options", flagItems(topicFlags([]))),
    section("environment", paragraphs(environmentRule) + environmentVariables.map(termItem).join("")),
    section("exit status", exitCodes.map(termItem).join("")),
    section("examples", verbatim(rootExamples)),
    section("see also", seeAlso([["litecd", 8], ...children.map(({ name }) => page([name]))])),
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

function commandList(path: readonly string[], children: readonly Subcommand[]): string {
  const items = children.map(({ name, summary }) => {
    const reference = `${plain(summary)}.\nSee ${bold(pageName([...path, name]))}(1).`;
    return item(bold([...path, name].join(" ")), reference.replace("..\n", ".\n"));
  });
  return items.join("");
}

function topicPage(path: readonly string[], summary: string, children: readonly Subcommand[]): string {
  return [
    head(path, summary, [`${path.join(" ")} command [options] [arguments]`]),
    section("commands", commandList(path, children)),
    section("options", flagItems(listedFlags({ flags: topicFlags(path) }))),
    section("see also", seeAlso([page(path.slice(0, -1)), ...children.map(({ name }) => page([...path, name]))])),
  ].join("");
}

function commandPage(path: readonly string[], command: Command.Class): string {
  const text = command.description ?? command.summary ?? "";
  return [
    head(path, command.summary ?? "", usageLines(command)),
    section("description", paragraphs(text.endsWith(".") ? text : `${text}.`)),
    section("options", flagItems(listedFlags(command))),
    section("examples", verbatim((command.examples ?? []).map(String))),
    section("exit status", `See ${bold("litectl")}(1), which also lists the global options.\n`),
    section("see also", seeAlso([page([]), ...(path.length > 1 ? [page(path.slice(0, -1))] : [])])),
  ].join("");
}

function page(path: readonly string[]): readonly [string, number] {
  return [pageName(path), 1];
}

function flagItems(flags: FlagTable): string {
  const items = flagEntries(flags).map(({ name, char, type, summary }) => {
    const short = char === undefined ? "" : `${bold(`-${char}`)}, `;
    return item(`${short}${bold(`--${name}`)}${type === undefined ? "" : `=${italic(type)}`}`, `${plain(summary)}.`);
  });
  return items.join("");
}
