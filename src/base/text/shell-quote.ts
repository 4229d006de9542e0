/** Quotes the arguments of commands that messages suggest to the user. */
import { byteTextToBytes } from "../go/go-formats.js";

/** Matches control and invisible characters, line separators, and the lone surrogates that represent invalid UTF-8 in byte text. */
const unprintable = /[\p{C}\p{Zl}\p{Zp}]/u;

/**
 * Quotes byte text (see `byteText`) as one shell word, on one line of printable characters. Text with unprintable characters uses `$'…'`,
 * which bash and zsh support. If a positional argument starts with a dash, the caller must put `--` before it.
 */
export function shellQuote(text: string): string {
  // zsh expands a leading "=".
  if (/^(?!=)[\w@%+=:,./-]+$/.test(text)) return text;
  if (!unprintable.test(text)) return `'${text.replaceAll("'", String.raw`'\''`)}'`;
  return `$'${Array.from(text, escapeCharacter).join("")}'`;
}

function escapeCharacter(character: string): string {
  if (!unprintable.test(character) && !"'\\".includes(character)) return character;
  return Buffer.from(byteTextToBytes(character)).toString("hex").replace(/../g, String.raw`\x$&`);
}
