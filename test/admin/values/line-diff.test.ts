/** Tests line diffs in the format of diff -u. */
import { describe, expect, it } from "vitest";
import { diffLines } from "../../../src/admin/values/line-diff.js";

/** Applies a diff to `before`, as patch(1) would. */
function patched(before: string, difference: readonly string[]): string {
  const rest = before.split("\n");
  const made: string[] = [];
  let taken = 0;
  for (const line of difference) {
    const [, first] = /^@@ -(\d+)/.exec(line) ?? [];
    if (first !== undefined) {
      while (taken < Number(first) - 1) made.push(rest[taken++] ?? "");
      expect(Number(/\+(\d+)/.exec(line)?.[1])).toBe(made.length + 1);
    } else {
      if (!line.startsWith("+")) expect(rest[taken++]).toBe(line.slice(1));
      if (!line.startsWith("-")) made.push(line.slice(1));
    }
  }
  return [...made, ...rest.slice(taken)].join("\n");
}

/** Returns a text in which every seventh line depends on `variant`, which also determines the lines that are missing. */
function text(variant: number): string {
  const lines = Array.from({ length: 60 }, (_, at) =>
    at % 7 === 0 ? `line ${at}, turn ${variant * (at % 4)}` : `line ${at}`,
  );
  return lines
    .filter((_, at) => variant === 0 || at % (variant * 9 + 2) !== 3)
    .map((line) => `${line}\n`)
    .join("");
}

function large(word: string): string {
  return Array.from({ length: 5_000 }, (_, at) => `${word} ${at % 2 === 0 ? at : ""}`).join("\n");
}

describe("a diff", () => {
  it("has the changed lines with three lines of context", () => {
    const before = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\nk\n";
    const after = before.replace("b", "B").replace("k\n", "");
    expect(diffLines(before, after)).toEqual([
      "@@ -1,5 +1,5 @@",
      " a",
      "-b",
      "+B",
      " c",
      " d",
      " e",
      "@@ -8,4 +8,3 @@",
      " h",
      " i",
      " j",
      "-k",
    ]);
    expect(diffLines(before, before)).toEqual([]);
  });

  it.each([1, 2, 3])("transforms one text into the other, with correct line numbers (%i)", (variant) => {
    expect(patched(text(0), diffLines(text(0), text(variant)))).toBe(text(variant));
    expect(patched(text(variant), diffLines(text(variant), text(0)))).toBe(text(0));
  });

  it("handles an empty text on either side, and an added final newline", () => {
    expect(diffLines("", "one\ntwo")).toEqual(["@@ -0,0 +1,2 @@", "+one", "+two"]);
    expect(diffLines("one", "")).toEqual(["@@ -1 +0,0 @@", "-one"]);
    expect(diffLines("one", "one\n")).toEqual(["@@ -1 +1,2 @@", " one", "+"]);
  });

  it("shortens a long line to the part that differs", () => {
    const long = "0123456789".repeat(100);
    const [, removed = "", added = ""] = diffLines(`${long}old${long}`, `${long}new${long}`);
    expect([removed.length, removed.startsWith("-…"), removed.endsWith("…")]).toEqual([243, true, true]);
    expect([removed.includes("789old012"), added.includes("789new012")]).toEqual([true, true]);
  });

  it("shows a changed line ending", () => {
    expect(diffLines("a\r\nb\r\n", "a\r\nb\n")).toEqual(["@@ -1,2 +1,2 @@", " a\r", "-b\r", "+b"]);
  });

  it("is minimal", () => {
    const shown = diffLines("a\nb\nc\na\nb\nb\na", "c\nb\na\nb\na\nc");
    expect(shown.filter((line) => /^[-+]/.test(line)).length).toBe(5);
  });

  it("transforms any text into any other", () => {
    // A PRNG with a fixed seed, so that every run uses the same texts.
    let seed = 1;
    const below = (end: number): number => (seed = (seed * 48_271) % 2_147_483_647) % end;
    const some = (): string => Array.from({ length: 1 + below(12) }, () => "abc"[below(3)] ?? "").join("\n");
    for (let round = 0; round < 500; round++) {
      const [before, after] = [some(), some()];
      expect(patched(before, diffLines(before, after))).toBe(after);
    }
  });

  it("of two large, unrelated texts is a single hunk", () => {
    const shown = diffLines(large("one"), large("two"));
    expect([shown.length, shown[0]]).toEqual([10_001, "@@ -1,5000 +1,5000 @@"]);
  });
});
