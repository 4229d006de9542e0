/** Escapes control characters in untrusted text before it is written to a terminal. */
import { utf8Characters } from "../../base/go.js";

/** Escapes control characters as \xNN, except line feeds and tabs, so that the text cannot control a terminal. */
export function harmless(bytes: Uint8Array): string {
  let text = "";
  for (const character of utf8Characters(bytes)) {
    const code = typeof character === "number" ? character : (character.codePointAt(0) ?? 0);
    const isPlain = typeof character === "string" && !/\p{Cc}/u.test(character);
    const isLayout = code === 0x0a || code === 0x09;
    text += isPlain || isLayout ? String(character === code ? String.fromCharCode(code) : character) : spelt(code);
  }
  return text;
}

/** Like {@link harmless}, but also escapes line feeds and tabs. */
export function harmlessLine(bytes: Uint8Array): string {
  return harmless(bytes).replace(/[\n\t]/g, (character) => spelt(character.charCodeAt(0)));
}

/** Escapes line feeds, for text that must stay on one line of a listing. */
export function escapeLineFeeds(text: string): string {
  return text.replaceAll("\n", spelt(0x0a));
}

function spelt(code: number): string {
  return `\\x${code.toString(16).padStart(2, "0")}`;
}
