/** Two changes of one text brought together. */

import { expect, it } from "vitest";
import { merged } from "../../../src/explore/values/merge.js";
import { fc } from "../../support/fast-check.js";
import { seedOr } from "../../support/settings.js";

const names = { ours: "yours", theirs: "theirs" };
const base = "a\nb\nc\nd";

it.each([
  ["lines far from each other", "A\nb\nc\nd", "a\nb\nc\nD", "A\nb\nc\nD"],
  ["lines beside each other", "a\nB\nc\nd", "a\nb\nC\nd", "a\nB\nC\nd"],
  ["a line that is gone, and one that is new", "a\nc\nd", "a\nb\nc\nd\ne", "a\nc\nd\ne"],
  ["the same on both sides", "a\nx\nc\nd", "a\nx\nc\nd", "a\nx\nc\nd"],
  ["only one side", "a\nb\nc\nd", "z", "z"],
])("takes both changes of %s", (_, ours, theirs, text) => {
  expect(merged(base, ours, theirs, names)).toMatchObject({ text, conflicts: 0 });
});

it("has both versions of lines that both have changed", () => {
  expect(merged(base, "a\nmine\nc\nD", "a\nyours\nc\nd", names)).toMatchObject({
    text: "a\n<<<<<<< yours\nmine\n=======\nyours\n>>>>>>> theirs\nc\nD",
    conflicts: 1,
  });
  expect(merged("a", "a\nmine", "a\nother", names).conflicts).toBe(1);
});

it("loses no line that only one side has", () => {
  const lines = fc.array(fc.constantFrom("a", "b", "c", "d", ""), { maxLength: 8 }).map((all) => all.join("\n"));
  const changed = fc.tuple(lines, lines, lines);
  fc.assert(
    fc.property(changed, ([old, ours, theirs]) => {
      expect(merged(old, ours, old, names)).toMatchObject({ text: ours, conflicts: 0 });
      expect(merged(old, old, theirs, names)).toMatchObject({ text: theirs, conflicts: 0 });
      expect(merged(old, ours, ours, names)).toMatchObject({ text: ours, conflicts: 0 });
      const [one, other] = [merged(old, ours, theirs, names), merged(old, theirs, ours, names)];
      expect(one.conflicts).toBe(other.conflicts);
      if (one.conflicts === 0) expect(one.text).toBe(other.text);
    }),
    // No line at all is not the same as an empty one.
    { seed: seedOr(1), numRuns: 500, examples: [[["\na", "", "\n"]]] },
  );
});
