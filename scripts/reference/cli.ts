/** The reference page for litectl's commands. */
import type { Command } from "@oclif/core/command";
import type { Config } from "@oclif/core/config";
import { topicFlags } from "../../src/cli/command-line/etcdctl-grammar.js";
import type { FlagTable } from "../../src/cli/command-line/flags.js";
import { categories, subcommands } from "../../src/cli/command-line/subcommands.js";
import { flagEntries, listedFlags, usageLines } from "../../src/cli/output/help-text.js";
import { environmentRule, environmentVariables, exitCodes, litectlDescription } from "../man/texts.js";
import { blocks, code, codeBlock, page, paragraphs, table, termTable, text } from "./markdown.js";

export async function cliPage(config: Config): Promise<string> {
  const index = Object.entries(categories).map(([key, title]) => {
    const rows = subcommands(config, [])
      .filter(({ category }) => category === key)
      .map(({ name, summary }) => [`[${code(name)}](#litectl-${name})`, text(summary)]);
    return blocks(`### ${title}`, table(["command", "description"], rows));
  });
  return page(
    "litectl commands",
    paragraphs(litectlDescription),
    "## Overview",
    ...index,
    "## Global flags",
    flagTable(topicFlags([])),
    "## Environment",
    text(environmentRule),
    termTable("variable", environmentVariables),
    "## Exit codes",
    termTable("code", exitCodes),
    "## Commands",
    ...(await sections(config, [])),
  );
}

/** Returns a section for each subcommand of the topic at `parent`. */
function sections(config: Config, parent: readonly string[]): Promise<string[]> {
  const all = subcommands(config, parent).map(async ({ name, summary }) => {
    const path = [...parent, name];
    const heading = `${path.length === 1 ? "###" : "####"} litectl ${path.join(" ")}`;
    const command = await config.findCommand(path.join(":"))?.load();
    if (command !== undefined) return blocks(heading, commandSection(command));
    return blocks(heading, `${text(summary)}.`, ...(await sections(config, path)));
  });
  return Promise.all(all);
}

function commandSection(command: Command.Class): string {
  const description = command.description ?? command.summary ?? "";
  const examples = codeBlock((command.examples ?? []).map(String));
  return blocks(
    codeBlock(
      usageLines(command).map((line) => `litectl ${line}`),
      "text",
    ),
    paragraphs(description.endsWith(".") ? description : `${description}.`),
    flagTable(listedFlags(command)),
    examples && "Examples:",
    examples,
  );
}

function flagTable(flags: FlagTable): string {
  return termTable(
    "flag",
    flagEntries(flags).map(({ name, char, type, summary }) => [
      `${char === undefined ? "" : `-${char}, `}--${name}${type === undefined ? "" : `=${type}`}`,
      summary,
    ]),
  );
}
