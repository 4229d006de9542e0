/** What the commands that look around print: JSON, text with colours for a person, and the same text in exact bytes for a pipe. */
import { bytesOf, byteText } from "../../base/go.js";
import type { ReportData } from "../../explore/values/report-json.js";
import { painted } from "../terminal/colours.js";
import { escapeLineFeeds, harmless } from "../terminal/control-characters.js";
import { writeOut, writeStyled } from "../terminal/streams.js";
import type { ResultPrinter } from "./formats.js";
import { hexBytes } from "./words.js";

/** Makes text of what comes from elsewhere. Keys and values are given as bytes, so that `--hex` knows them. */
export interface Pen {
  (text: string | Uint8Array, paint?: Parameters<typeof painted>[0]): string;
  /** A value on lines of its own. A terminal gets them indented, so that none can pass for a line of the listing. */
  readonly block: (value: Uint8Array) => string;
}

/** A line, or several that belong together. */
export interface Told {
  /** Ends with a line feed. */
  readonly text: (pen: Pen) => string;
  /** An object of `-w json`, on a line of its own. */
  readonly data: ReportData;
}

/** Who reads what is printed, and how it is to look. A session knows. */
export interface Readers {
  /** True if a person reads the results. */
  readonly isForPerson: boolean;
  readonly values: { readonly hex: boolean };
  readonly printer: ResultPrinter;
}

/** For a terminal, control characters are escaped, line feeds too: text cannot add lines to a listing. A pipe gets exact bytes. */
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

/** Prints results that are there together. */
export async function tell(readers: Readers, items: readonly Told[]): Promise<void> {
  const pen = penOf(readers);
  if (readers.isForPerson) return writeStyled(items.map(({ text }) => text(pen)).join(""));
  const texts = items.map(({ text, data }) => {
    const printed = readers.printer.print({ kind: "report", text: text(pen), data });
    return typeof printed === "string" ? printed : byteText(printed);
  });
  return writeOut(texts.join(""));
}

/** Tells a person, and nobody else, something in a line. */
export async function remark(readers: Readers, text: string): Promise<void> {
  if (readers.isForPerson) await writeStyled(`${penOf(readers)(text, "dim")}\n`);
}
