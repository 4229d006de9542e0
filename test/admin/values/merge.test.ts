/** Tests the three-way merge of two edits of a text. */

import { expect, it } from "vitest";
import { mergeTexts } from "../../../src/admin/values/merge.js";
import { fc } from "../../support/fast-check.js";

const names = { ours: "yours", theirs: "theirs" };
const base = "a\nb\nc\nd";

it.each([
  ["distant lines", "A\nb\nc\nd", "a\nb\nc\nD", "A\nb\nc\nD"],
  ["adjacent lines", "a\nB\nc\nd", "a\nb\nC\nd", "a\nB\nC\nd"],
  ["a deleted line and an added line", "a\nc\nd", "a\nb\nc\nd\ne", "a\nc\nd\ne"],
  ["the same line in the same way", "a\nx\nc\nd", "a\nx\nc\nd", "a\nx\nc\nd"],
  ["only one side", "a\nb\nc\nd", "z", "z"],
])("merges changes to %s", (_, ours, theirs, text) => {
  expect(mergeTexts(base, ours, theirs, names)).toMatchObject({ text, conflicts: 0 });
});

it("marks both versions of conflicting lines", () => {
  expect(mergeTexts(base, "a\nmine\nc\nD", "a\nyours\nc\nd", names)).toMatchObject({
    text: "a\n<<<<<<< yours\nmine\n=======\nyours\n>>>>>>> theirs\nc\nD",
    conflicts: 1,
  });
  expect(mergeTexts("a", "a\nmine", "a\nother", names).conflicts).toBe(1);
});

it("merges texts with 500,000 identical lines", () => {
  const lines = Array.from({ length: 500_000 }, () => "a");
  const [ours, theirs] = [lines.with(400_000, "x"), lines.with(450_000, "y")];
  const { text, conflicts } = mergeTexts(lines.join("\n"), ours.join("\n"), theirs.join("\n"), names);
  expect([conflicts, text === ours.with(450_000, "y").join("\n")]).toEqual([0, true]);
});

it("keeps CRLF line endings", () => {
  expect(mergeTexts("a\r\nb\r\n", "A\r\nb\r\n", "a\r\nB\r\n", names).text).toBe("A\r\nB\r\n");
});

it("keeps one-sided and identical changes, and is symmetric", () => {
  const lines = fc.array(fc.constantFrom("a", "b", "c", "d", ""), { maxLength: 8 }).map((all) => all.join("\n"));
  const changed = fc.tuple(lines, lines, lines);
  fc.assert(
    fc.property(changed, ([old, ours, theirs]) => {
      expect(mergeTexts(old, ours, old, names)).toMatchObject({ text: ours, conflicts: 0 });
      expect(mergeTexts(old, old, theirs, names)).toMatchObject({ text: theirs, conflicts: 0 });
      expect(mergeTexts(old, ours, ours, names)).toMatchObject({ text: ours, conflicts: 0 });
      const [one, other] = [mergeTexts(old, ours, theirs, names), mergeTexts(old, theirs, ours, names)];
      expect(one.conflicts).toBe(other.conflicts);
      if (one.conflicts === 0) expect(one.text).toBe(other.text);
    }),
    // An empty text differs from a text with one empty line.
    { seed: 1, numRuns: 500, examples: [[["\na", "", "\n"]]] },
  );
});
