/** litectl's oclif help class. The layout follows etcdctl's, but it is not a stable interface for scripts. */
import type { Command } from "@oclif/core/command";
import { Help } from "@oclif/core/help";
import type { Topic } from "@oclif/core/interfaces";
import { categories, type Subcommand, subcommands } from "./command-line/subcommands.js";
import { aligned, flagLines, listedFlags, maxLineWidth, usageLines, wrapParagraphs } from "./output/help-text.js";
import { writeError, writeOut } from "./terminal/streams.js";

const firstCommands: readonly (readonly [string, string])[] = [
  ["litectl put /app/greeting hello", "Store a key"],
  ["litectl get /app/ --prefix", "Read keys"],
  ["litectl watch /app/ --prefix", "Follow their changes"],
  ["litectl doctor", "Check the cluster"],
  ["litectl console", "Open the web console"],
];

export class LitectlHelp extends Help {
  /** With the option `sendToStderr`, prints the short help that follows an error, without the description and examples. */
  override async showCommandHelp(command: Command.Loadable): Promise<void> {
    const definition = await command.load();
    const { id, summary, description } = definition;
    const examples = (definition.examples as readonly string[] | undefined) ?? [];
    const isShort = this.opts.sendToStderr === true;
    const columns = maxLineWidth(isShort ? "stderr" : "stdout");
    const usage = usageLines(definition).map((line) => `${wrapParagraphs(`  litectl ${line}`, columns, 6)}\n`);
    const flags = flagLines(listedFlags(definition), columns);
    const sections = [
      isShort ? "" : `${wrapParagraphs(description ?? summary ?? "", columns)}\n`,
      `Usage:\n${usage.join("")}`,
      isShort || examples.length === 0 ? "" : `Examples:\n${examples.map((line) => `  ${line}\n`).join("")}`,
      flags === "" ? "" : `Flags:\n${flags}`,
      id.startsWith("utl:") ? "" : "Use 'litectl options' for the flags that every command accepts.\n",
    ];
    const text = sections.filter((section) => section !== "").join("\n");
    await (isShort ? writeError(text) : writeOut(text));
  }

  protected override async showRootHelp(): Promise<void> {
    const all = subcommands(this.config, []);
    const lists = Object.entries(categories).map(([key, title]) =>
      list(
        title,
        all.filter(({ category }) => category === key),
      ),
    );
    const start = `To get started:\n${aligned(firstCommands, maxLineWidth("stdout"))}`;
    await writeOut(overview([], "A client for etcd and litecd servers.", [start, ...lists]));
  }

  protected override async showTopicHelp({ name, description = "" }: Topic): Promise<void> {
    const path = name.split(":");
    await writeOut(overview(path, description, [list("Available commands", subcommands(this.config, path))]));
  }
}

function list(title: string, entries: readonly Subcommand[]): string {
  return `${title}:\n${aligned(
    entries.map(({ name, summary }) => [name, summary]),
    maxLineWidth("stdout"),
  )}`;
}

function overview(path: readonly string[], description: string, lists: readonly string[]): string {
  return [
    `${wrapParagraphs(description, maxLineWidth("stdout"))}\n`,
    `Usage:\n  ${["litectl", ...path, "[command]"].join(" ")}\n`,
    ...lists,
    path[0] === "utl"
      ? "Use 'litectl utl [command] --help' for more about a command.\n"
      : "Use 'litectl [command] --help' for more about a command,\nand 'litectl options' for the flags that every command accepts.\n",
  ].join("\n");
}
