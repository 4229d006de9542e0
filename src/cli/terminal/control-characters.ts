/** Control characters in what comes from elsewhere: a terminal gets them spelt out. */
import { utf8Characters } from "../../base/go.js";

/** Text that cannot control a terminal: line feeds and tabs stay, other control characters are spelt out. */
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

/** {@link harmless} text that stays on its line, too. */
export function harmlessLine(bytes: Uint8Array): string {
  return harmless(bytes).replace(/[\n\t]/g, (character) => spelt(character.charCodeAt(0)));
}

/** For text that must stay on one line of a listing. */
export function escapeLineFeeds(text: string): string {
  return text.replaceAll("\n", spelt(0x0a));
}

function spelt(code: number): string {
  return `\\x${code.toString(16).padStart(2, "0")}`;
}
