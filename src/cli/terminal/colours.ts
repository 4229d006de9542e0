/** Terminal colours and text styles. `NO_COLOR` disables them. */
import { styleText } from "node:util";
import { bytesOf } from "../../base/go.js";
import { harmless } from "./control-characters.js";
import { isAtTerminal } from "./streams.js";

type Paint = Parameters<typeof styleText>[0];

/** Escapes control characters in the text and applies the style. Print the result with `writeStyled`. */
export function painted(paint: Paint, text: string | Uint8Array): string {
  const plain = harmless(typeof text === "string" ? bytesOf(text) : text);
  return hasColours() ? styleText(paint, plain, { validateStream: false }) : plain;
}

function hasColours(): boolean {
  return (process.env["NO_COLOR"] ?? "") === "" && isAtTerminal();
}
