/** Tests one-line summaries of value changes, and that there is no summary where one would mislead. */
import { expect, it } from "vitest";
import { changeSummary } from "../../../src/admin/values/change-summary.js";

const json = (value: object): string => JSON.stringify(value, null, 2);

it.each([
  ["7", "9", "7 → 9"],
  ["", "on", undefined],
  [json({ image: "a", replicas: 7 }), json({ image: "a", replicas: 9 }), "replicas 7 → 9"],
  [json({ a: 1, b: 2, c: "x" }), json({ a: 2, b: 2, c: "y" }), 'a 1 → 2, c "x" → "y"'],
  ["host: db1\nport: 5432\n", "host: db2\nport: 5432\n", "host db1 → db2"],
  ["DEBUG=0\nHOME=/", "DEBUG=1\nHOME=/", "DEBUG 0 → 1"],
  ["colour:", "colour: blue", "colour (empty) → blue"],
  ["a: 1\nb: 1", "a: 1", undefined],
  ["some words\nand more", "other words\nand more", undefined],
  ["a: 1\nb: 2\nc: 3\nd: 4", "a: 2\nb: 3\nc: 4\nd: 5", undefined],
  [`x: ${"long".repeat(20)}`, "x: short", undefined],
  ["same", "same", undefined],
])("%j to %j", (before, after, expected) => {
  expect(changeSummary(before, after)).toBe(expected);
});
