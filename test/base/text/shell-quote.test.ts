/** Tests that bash reads quoted words back unchanged. */
import { execFileSync } from "node:child_process";
import { expect, it } from "vitest";
import { byteText } from "../../../src/base/go/go-formats.js";
import { shellQuote } from "../../../src/base/text/shell-quote.js";

it("quotes any argument as one printable word that bash reads back", () => {
  const bytes = Array.from({ length: 255 }, (_, at) => byteText(Uint8Array.of(at + 1)));
  const others = ["", "a\n'b\\", "\u009b", "\u2028", "\u202e", "é😀\n", "{a,b}", "/[e]tc", "$(id)"];
  const words = [...bytes, ...bytes.map((byte) => `a${byte}b`), ...others];
  const line = words.map(shellQuote).join(" ");
  expect(line).not.toMatch(/[\p{C}\u2028]/u);
  expect(byteText(execFileSync("bash", ["-c", `printf '%s\\0' ${line}`])).split("\0")).toEqual([...words, ""]);
});

it("quotes only when necessary", () => {
  expect(["a/b=c", "é f", "=ls", "a\nb"].map(shellQuote)).toEqual(["a/b=c", "'é f'", "'=ls'", "$'a\\x0ab'"]);
});
