/**
 * Output of the commands that etcdctl lacks, such as `find`, `history` and `tree`. With `-w json`, the output is JSON. Otherwise it is
 * text: coloured and escaped on a terminal, raw in a pipe.
 */

import type { ReportData } from "../../admin/values/report-json.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { styled } from "../terminal/colours.js";
import { escapeControls, escapeLineFeeds } from "../terminal/control-characters.js";
import { oneLineOnTerminal, writeOut, writeStyled } from "../terminal/streams.js";
import { hexBytes } from "./etcdctl-text.js";
import type { ResultPrinter } from "./formats.js";

/** Formats untrusted text for output. Pass keys and values as bytes, so that `--hex` applies to them. */
export interface TextFormatter {
  (text: string | Uint8Array, paint?: Parameters<typeof styled>[0]): string;
  /** Formats a value on its own lines. On a terminal the lines are indented, so that they cannot be mistaken for litectl's own output. */
  readonly block: (value: Uint8Array) => string;
}

/** One result, in both text and JSON form. */
export interface ReportItem {
  /** Returns one or more lines, ending with a line feed. */
  readonly text: (formatter: TextFormatter) => string;
  /** The object that `-w json` prints on its own line. */
  readonly data: ReportData;
}

/** The output settings of a command. A session implements this interface. */
export interface OutputSettings {
  /** True if results are formatted for an interactive user rather than for a pipe. */
  readonly isHumanReadable: boolean;
  readonly values: { readonly hex: boolean };
  readonly printer: ResultPrinter;
}

/**
 * Creates a text formatter. On a terminal, the formatter escapes control characters, including line feeds, so that a key or value cannot
 * forge lines of output. A pipe gets the raw bytes.
 */
export function createFormatter({
  isHumanReadable,
  values,
}: Pick<OutputSettings, "isHumanReadable" | "values">): TextFormatter {
  const withHex = (text: string | Uint8Array): string | Uint8Array => {
    return values.hex && typeof text !== "string" ? hexBytes(text) : text;
  };
  const line = (text: string | Uint8Array, paint?: Parameters<typeof styled>[0]): string => {
    const plain = withHex(text);
    if (!isHumanReadable) return oneLineOnTerminal(toByteText(plain));
    const bytes = typeof plain === "string" ? byteTextToBytes(plain) : plain;
    return escapeLineFeeds(paint === undefined ? escapeControls(bytes) : styled(paint, bytes));
  };
  const block = (value: Uint8Array): string => {
    if (!isHumanReadable) return `${toByteText(withHex(value))}\n`;
    return `  ${(values.hex ? line(value) : escapeControls(value)).replaceAll("\n", "\n  ")}\n`;
  };
  return Object.assign(line, { block });
}

function toByteText(text: string | Uint8Array): string {
  return typeof text === "string" ? text : byteText(text);
}

/** Prints a batch of results in a single write. */
export async function printReport(output: OutputSettings, items: readonly ReportItem[]): Promise<void> {
  const formatter = createFormatter(output);
  if (output.isHumanReadable) return writeStyled(items.map(({ text }) => text(formatter)).join(""));
  const texts = items.map(({ text, data }) => {
    const printed = output.printer.print({ kind: "report", text: text(formatter), data });
    return toByteText(printed);
  });
  return writeOut(texts.join(""));
}

/** Prints a dimmed one-line note, for interactive users only. */
export async function printNote(output: OutputSettings, text: string): Promise<void> {
  if (output.isHumanReadable) await writeStyled(`${createFormatter(output)(text, "dim")}\n`);
}
