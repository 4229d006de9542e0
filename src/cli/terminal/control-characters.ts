/** Escapes control characters in untrusted text before it is written to a terminal. */
import { utf8Characters } from "../../base/go/go-formats.js";

/** Unicode's bidirectional embeddings, overrides and isolates, which can reorder the rest of a line. */
const bidiControls = /[\u202a-\u202e\u2066-\u2069]/g;

/** Escapes control characters as \xNN, except line feeds and tabs, so that the text cannot control a terminal. */
export function escapeControls(bytes: Uint8Array): string {
  const decoded = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  if (/^[ -~\n\t]*$/.test(decoded)) return decoded;
  let text = "";
  for (const character of utf8Characters(bytes)) {
    const code = typeof character === "number" ? character : (character.codePointAt(0) ?? 0);
    const isPlain = typeof character === "string" && !/\p{Cc}/u.test(character);
    const isLayout = code === 0x0a || code === 0x09;
    text += isPlain || isLayout ? String(character === code ? String.fromCharCode(code) : character) : hexEscape(code);
  }
  return text.replace(bidiControls, (character) => Array.from(Buffer.from(character), hexEscape).join(""));
}

/** Like {@link escapeControls}, but also escapes line feeds and tabs. */
export function escapeToOneLine(bytes: Uint8Array): string {
  return escapeControls(bytes).replace(/[\n\t]/g, (character) => hexEscape(character.charCodeAt(0)));
}

/** Escapes line feeds, for text that must stay on one line of a listing. */
export function escapeLineFeeds(text: string): string {
  return text.replaceAll("\n", hexEscape(0x0a));
}

function hexEscape(code: number): string {
  return `\\x${code.toString(16).padStart(2, "0")}`;
}
