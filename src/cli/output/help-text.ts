/** Formats usage lines, flags and paragraphs for help, man pages and the reference. */
import type { Command } from "@oclif/core/command";
import { formatDuration } from "../../base/go/go-formats.js";
import { wrapLine } from "../../base/text/word-wrap.js";
import { defaultValue, type Flag, type FlagTable, valueType } from "../command-line/flags.js";

/** Returns a command's usage lines, without the program name. Unless the command sets `usage`, they follow from its flags and arguments. */
export function usageLines({ id, usage, args, flags }: Command.Class): readonly string[] {
  if (usage !== undefined) return [usage].flat();
  const names = Object.entries(args).map(([name, { required }]) => (required === true ? `<${name}>` : `[${name}]`));
  return [[...id.split(":"), ...(flags === undefined ? [] : ["[options]"]), ...names].join(" ")];
}

/** Returns a command's flags, except those that `litectl options` lists. */
export function listedFlags({ baseFlags, flags }: { baseFlags?: FlagTable; flags?: FlagTable }): FlagTable {
  return Object.fromEntries(
    Object.entries({ ...baseFlags, ...flags }).filter(([, flag]) => flag.helpGroup !== "GLOBAL"),
  );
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

/** A flag as help shows it. */
export interface FlagEntry {
  readonly name: string;
  readonly char: string | undefined;
  /** The placeholder after `=`; undefined for a boolean flag. */
  readonly type: string | undefined;
  /** Includes the default. */
  readonly summary: string;
}

/** Returns the flags in alphabetical order. */
export function flagEntries(flags: FlagTable): readonly FlagEntry[] {
  return Object.entries(flags)
    .map(([name, flag]) => ({
      name,
      char: flag.char,
      type: valueType(flag),
      summary: `${flag.summary}${defaultText(flag)}`,
    }))
    .toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

/** Lists flags with their names, summary and default. Each flag takes one line unless the terminal is too narrow. */
export function flagLines(flags: FlagTable, columns = Number.POSITIVE_INFINITY): string {
  const entries = flagEntries(flags).map(({ name, char, type, summary }) => {
    return [
      `${char === undefined ? "    " : `-${char}, `}--${name}${type === undefined ? "" : `=${type}`}`,
      summary,
    ] as const;
  });
  return aligned(entries, columns);
}

/** Returns ` (default …)`, or an empty string if the default means "not set". */
function defaultText(flag: Flag): string {
  const value = defaultValue(flag) ?? "";
  if (value === false || value === 0n || String(value) === "") return "";
  if (valueType(flag) === "duration") return ` (default ${durationText(value as bigint)})`;
  return ` (default ${typeof value === "string" ? `"${value}"` : String(value)})`;
}

/** Lists names and their summaries in two columns. */
export function aligned(entries: readonly (readonly [name: string, summary: string])[], columns: number): string {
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

const dayNs = 86_400_000_000_000n;

/** Only flags that accept days have defaults of whole days. */
function durationText(ns: bigint): string {
  return ns > 0n && ns % dayNs === 0n ? `${ns / dayNs}d` : formatDuration(ns);
}
