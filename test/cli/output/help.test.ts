/** Tests the wrapping of help text on a terminal. Lines that the source wrapped are joined, then wrapped at word boundaries. */
import * as Flags from "@oclif/core/flags";
import { describe, expect, it } from "vitest";
import { flagLines, wrapParagraphs } from "../../../src/cli/output/help-text.js";

const long = "word ".repeat(21).trim();

describe("a help text", () => {
  it("is unchanged in a pipe", () => {
    expect(wrapParagraphs(`${long}\nmore`, Number.POSITIVE_INFINITY)).toBe(`${long}\nmore`);
  });

  it("is wrapped to the terminal width without splitting words", () => {
    const text = wrapParagraphs(`${long}\nlengthy words go on.\nShort.\n\nLast.`, 50);
    expect(text.split("\n").filter((line) => line.length > 50)).toEqual([]);
    expect(text.replaceAll("\n", " ")).toBe(`${long} lengthy words go on. Short.  Last.`);
    expect(text).toMatch(/word lengthy words go on\.\nShort\.\n\nLast\.$/);
  });

  it("does not split a word that is longer than a line", () => {
    expect(wrapParagraphs("see http://example.org/a/long/address now", 20)).toBe(
      "see\nhttp://example.org/a/long/address\nnow",
    );
  });

  it("has a flag's description next to its name, or below it on a narrow terminal", () => {
    const flags = { wanted: Flags.boolean({ summary: long }) };
    expect(flagLines(flags, 60).split("\n")[1]).toMatch(/^ {16}word/);
    expect(flagLines(flags, 40)).toMatch(/^ {6}--wanted\n {10}word/);
  });
});
