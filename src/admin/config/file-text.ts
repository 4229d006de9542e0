/** Decodes a configuration file, and checks its size before a parser sees it. */
import { isUtf8 } from "node:buffer";
import { utf8Chunks } from "../../base/text/text-encoding.js";
import type { TextFormat } from "./detect-format.js";
import { ConfigError, formatMebibytes, limits } from "./entries.js";

/** Returns the text of a file in UTF-8, or in UTF-16 with a byte order mark. All line endings become line feeds. Throws ConfigError. */
export async function readFileText(format: TextFormat, chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const parts: Buffer[] = [];
  let size = 0;
  for await (const chunk of utf8Chunks(chunks)) {
    size += chunk.length;
    checkFileBytes(size);
    parts.push(chunk);
  }
  const bytes = Buffer.concat(parts);
  const text = bytes.toString().replace(/\r\n?/g, "\n");
  const lineOf = (character: string): number => text.slice(0, text.indexOf(character)).split("\n").length;
  if (text.includes("\0"))
    throw new ConfigError(lineOf("\0"), "the file is binary, or is UTF-16 without a byte order mark: save it as UTF-8");
  if (!isUtf8(bytes)) throw new ConfigError(lineOf("\ufffd"), "the text is not valid UTF-8: save the file as UTF-8");
  if (text.trim() === "") throw new ConfigError(undefined, "the file is empty");
  checkItemCount(format, text);
  return text;
}

/** Throws ConfigError if `readFileText` would refuse the text for its size. */
export function checkTextSize(format: TextFormat, text: string): void {
  checkFileBytes(Buffer.byteLength(text));
  checkItemCount(format, text);
}

function checkFileBytes(size: number): void {
  if (size > limits.bytes) throw new ConfigError(undefined, `the file is larger than ${formatMebibytes(limits.bytes)}`);
}

/** Each match is a quotation, or in group 1 the start of an item. A line feed ends a quotation, since the quote may be an apostrophe. */
function itemPattern(separators: string): RegExp {
  return new RegExp(String.raw`"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*'?|(${separators}|\n)`, "g");
}

const itemPatterns: Readonly<Record<TextFormat, RegExp>> = {
  yaml: itemPattern(String.raw`[,[{]|[-?] `),
  json: itemPattern(String.raw`[,[{]\n?`),
  toml: itemPattern(String.raw`[,[{.]\n?`),
  env: itemPattern("\n"),
  properties: itemPattern("\n"),
  csv: itemPattern("[,;\t|]"),
};

/** Estimates the number of items from the separators outside quotes. */
function checkItemCount(format: TextFormat, text: string): void {
  const itemsMax = limits.items[format];
  if (text.length <= itemsMax) return;
  let count = 0;
  for (const [, separator] of text.matchAll(itemPatterns[format])) {
    if (separator !== undefined && ++count > itemsMax)
      throw new ConfigError(undefined, `the file has more than ${itemsMax} lines, list items and fields`);
  }
}

/** Returns the error's message. Adds the probable cause to a syntax error, if its line has a common mistake. */
export function withProbableCause(error: ConfigError, text: string): string {
  if (typeof error.origin !== "number") return error.message;
  const line = text.split("\n", error.origin).at(-1) ?? "";
  const [, found] = commonMistakes.find(([pattern]) => pattern.test(line)) ?? [];
  const isSyntaxError = /^line \d+: (?:invalid|expected|the first row)/.test(error.message);
  return found === undefined || !isSyntaxError ? error.message : `${error.message} (the line has ${found})`;
}

const commonMistakes: readonly (readonly [RegExp, string])[] = [
  [/^```/, "a Markdown code fence"],
  [/\u00a0/, "a no-break space"],
  [/[\u2018\u2019\u201c\u201d]/, "typographic quotes"],
  [/[:-] +[@`%]/, "a value that begins with @, ` or %, which needs quotes"],
];
