/** Help screens, generated from command metadata. Their text is not a stable interface for scripts. */
import { formatDuration } from "../../base/go-formats.js";
import { wrapLine } from "../../base/word-wrap.js";
import type { Flag, FlagTable } from "../command-line/flags.js";

/** The summary of `help`, the only command without a file of its own. */
export const helpSummary = "Help about any command";

export interface CommandHelp {
  readonly usage: string;
  readonly text: string;
  readonly examples: readonly string[];
  readonly flags: FlagTable;
  /** "usage" selects the short help that is printed after an error. The short help has no description or examples. */
  readonly part: "whole" | "usage";
}

export function commandHelp({ usage, text, examples, flags, part }: CommandHelp): string {
  const columns = maxLineWidth(part === "whole" ? "stdout" : "stderr");
  const sections = [
    part === "whole" ? `${wrapParagraphs(text, columns)}\n` : "",
    `Usage:\n${wrapParagraphs(`  litectl ${usage}`, columns, 6)}\n`,
    examples.length === 0 || part === "usage" ? "" : `Examples:\n${examples.map((line) => `  ${line}\n`).join("")}`,
    Object.keys(flags).length === 0 ? "" : `Flags:\n${flagLines(flags, columns)}`,
    usage.startsWith(utlPrefix) ? "" : "Use 'litectl options' for the flags that every command accepts.\n",
  ];
  return sections.filter((section) => section !== "").join("\n");
}

/** Returns the maximum line width: the terminal width, or infinity for a pipe or a file. */
export function maxLineWidth(stream: "stdout" | "stderr"): number {
  const isTerminal = stream === "stdout" ? process.stdout.isTTY : process.stderr.isTTY;
  const columns = stream === "stdout" ? process.stdout.columns : process.stderr.columns;
  return isTerminal && columns > 0 ? Math.max(columnsMin, columns) : Number.POSITIVE_INFINITY;
}

/** Minimum wrap width. A narrower terminal does its own wrapping. */
const columnsMin = 40;
/**
 * The column at which help text is hand-wrapped in the source. If the first word of a line would have reached this column on the previous
 * line, the two lines belong to one paragraph.
 */
const marginColumns = 108;

/** Word-wraps text to `columns`, indenting continuation lines by `hang`. Lines that were hand-wrapped in the source are joined first. */
export function wrapParagraphs(text: string, columns: number, hang = 0): string {
  if (!Number.isFinite(columns)) return text;
  const joined: string[] = [];
  let lineBefore = "";
  for (const line of text.split("\n")) {
    const [word = ""] = line.split(" ", 1);
    const isForced = lineBefore !== "" && word !== "" && lineBefore.length + word.length >= marginColumns;
    joined.push(isForced ? `${joined.pop()} ${line}` : line);
    lineBefore = line;
  }
  return joined.map((line) => wrapLine(line, columns, hang)).join("\n");
}

/** Commands or groups under one heading. */
export interface HelpSection {
  readonly title: string;
  readonly entries: readonly (readonly [name: string, summary: string])[];
}

/** Returns the help for litectl itself or for a command group. This help lists the available commands. */
export function listHelp(head: { text: string; usage: string }, sections: readonly HelpSection[]): string {
  const columns = maxLineWidth("stdout");
  const lists = sections.map(({ title, entries }) => `${title}:\n${aligned(entries, columns)}`);
  const isOffline = head.usage.startsWith(utlPrefix);
  const parts = [
    `${wrapParagraphs(head.text, columns)}\n`,
    `Usage:\n  litectl ${head.usage}\n`,
    ...lists,
    isOffline ? "Use 'litectl utl [command] --help' for more about a command.\n" : rootFooter,
  ];
  return parts.join("\n");
}

const rootFooter =
  "Use 'litectl [command] --help' for more about a command,\nand 'litectl options' for the flags that every command accepts.\n";

/** Prefix of the commands that come from etcdutl. */
const utlPrefix = "utl ";

/** Lists flags alphabetically with their names, summary and default. Each flag takes one line unless the terminal is too narrow. */
export function flagLines(flags: FlagTable, columns = Number.POSITIVE_INFINITY): string {
  const entries = Object.entries(flags).toSorted(([left], [right]) => (left < right ? -1 : 1));
  return aligned(
    entries.map(([name, flag]) => [flagNames(name, flag), `${flag.summary}${defaultText(flag)}`]),
    columns,
  );
}

function flagNames(name: string, flag: Flag): string {
  const short = flag.short === undefined ? "    " : `-${flag.short}, `;
  return `${short}--${name}${flag.kind === "boolean" ? "" : `=${flag.kind}`}`;
}

/** Returns ` (default …)`, or an empty string if the default means "not set". */
export function defaultText(flag: Flag): string {
  switch (flag.kind) {
    case "boolean":
      return flag.initial ? " (default true)" : "";
    case "integer":
      return flag.initial === 0n ? "" : ` (default ${flag.initial})`;
    case "string":
      return flag.initial === "" ? "" : ` (default "${flag.initial}")`;
    case "duration":
      return ` (default ${formatDuration(flag.initial)})`;
    case "list":
      return flag.initial.length === 0 ? "" : ` (default ${flag.initial.join(",")})`;
  }
}

function aligned(entries: readonly (readonly [name: string, summary: string])[], columns: number): string {
  const width = Math.max(...entries.map(([name]) => name.length));
  const isNarrow = columns - width < summaryColumnsMin;
  const hang = isNarrow ? 10 : width + 4;
  return entries
    .map(([name, summary]) => {
      if (isNarrow) return `  ${name}\n${wrapParagraphs(" ".repeat(hang) + summary, columns, hang)}\n`;
      return `${wrapParagraphs(`  ${name.padEnd(width)}  ${summary}`, columns, hang)}\n`;
    })
    .join("");
}

/** Minimum width for the summaries. If fewer columns are left next to the names, each summary is printed below its name. */
const summaryColumnsMin = 30;
