/** Output of the inspection commands that etcdctl lacks: JSON, coloured text for a terminal, or the same text with raw bytes for a pipe. */
import { bytesOf, byteText } from "../../base/go.js";
import type { ReportData } from "../../explore/values/report-json.js";
import { painted } from "../terminal/colours.js";
import { escapeLineFeeds, harmless } from "../terminal/control-characters.js";
import { writeOut, writeStyled } from "../terminal/streams.js";
import type { ResultPrinter } from "./formats.js";
import { hexBytes } from "./words.js";

/** Formats untrusted text for output. Pass keys and values as bytes, so that `--hex` applies to them. */
export interface Pen {
  (text: string | Uint8Array, paint?: Parameters<typeof painted>[0]): string;
  /** Formats a value as separate lines. On a terminal they are indented, so that they cannot be mistaken for lines of the listing. */
  readonly block: (value: Uint8Array) => string;
}

/** One result, in both text and JSON form. */
export interface Told {
  /** Returns one or more lines, ending with a line feed. */
  readonly text: (pen: Pen) => string;
  /** The object that `-w json` prints on its own line. */
  readonly data: ReportData;
}

/** The output settings of a command. A session implements this interface. */
export interface Readers {
  /** True if results are formatted for an interactive user rather than for a pipe. */
  readonly isForPerson: boolean;
  readonly values: { readonly hex: boolean };
  readonly printer: ResultPrinter;
}

/**
 * Creates the formatter. On a terminal it escapes control characters, including line feeds, so that text cannot inject lines into a
 * listing. A pipe gets the raw bytes.
 */
export function penOf({ isForPerson, values }: Pick<Readers, "isForPerson" | "values">): Pen {
  const spelt = (text: string | Uint8Array): string | Uint8Array => {
    return values.hex && typeof text !== "string" ? hexBytes(text) : text;
  };
  const line = (text: string | Uint8Array, paint?: Parameters<typeof painted>[0]): string => {
    const plain = spelt(text);
    if (!isForPerson) return typeof plain === "string" ? plain : byteText(plain);
    const bytes = typeof plain === "string" ? bytesOf(plain) : plain;
    return escapeLineFeeds(paint === undefined ? harmless(bytes) : painted(paint, bytes));
  };
  const block = (value: Uint8Array): string => {
    if (!isForPerson) return `${line(value)}\n`;
    return `  ${(values.hex ? line(value) : harmless(value)).replaceAll("\n", "\n  ")}\n`;
  };
  return Object.assign(line, { block });
}

/** Prints a batch of results in a single write. */
export async function tell(readers: Readers, items: readonly Told[]): Promise<void> {
  const pen = penOf(readers);
  if (readers.isForPerson) return writeStyled(items.map(({ text }) => text(pen)).join(""));
  const texts = items.map(({ text, data }) => {
    const printed = readers.printer.print({ kind: "report", text: text(pen), data });
    return typeof printed === "string" ? printed : byteText(printed);
  });
  return writeOut(texts.join(""));
}

/** Prints a dimmed one-line note, for interactive users only. */
export async function remark(readers: Readers, text: string): Promise<void> {
  if (readers.isForPerson) await writeStyled(`${penOf(readers)(text, "dim")}\n`);
}
