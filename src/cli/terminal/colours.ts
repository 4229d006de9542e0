/** Terminal colours and text styles. `NO_COLOR` disables them. */
import { styleText } from "node:util";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { escapeControls } from "./control-characters.js";
import { isAtTerminal } from "./streams.js";

type TextStyle = Parameters<typeof styleText>[0];

/** Escapes control characters in the text and applies the style. Print the result with `writeStyled`. */
export function styled(style: TextStyle, text: string | Uint8Array): string {
  const plain = escapeControls(typeof text === "string" ? byteTextToBytes(text) : text);
  return hasColours() ? styleText(style, plain, { validateStream: false }) : plain;
}

function hasColours(): boolean {
  return (process.env["NO_COLOR"] ?? "") === "" && isAtTerminal();
}
