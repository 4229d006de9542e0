/** The syntax check of an edited value accepts any YAML that another program may read. */
import { expect, it } from "vitest";
import { detectSyntax, syntaxProblem } from "../../../src/admin/values/syntax.js";

it.each([
  "a: {{ x }}",
  "? [a, b]\n: 1",
  '1: a\n"1": b',
  "a: !Ref b\nc: !If [d, {e: f}]\ng: !X {h: i}",
  "a: [\n  1\n]",
  "a: 1\n---\n- b",
])("%j is valid YAML", async (text) => {
  expect(await detectSyntax(text)).toBe("YAML");
  expect(await syntaxProblem("YAML", text)).toBeUndefined();
});

it.each([
  ['a: "x\nb: 1', "close the quote or bracket above at line 2"],
  ["a: 1\na: 2", "duplicated mapping key at line 2"],
])("%j is invalid YAML", async (text, problem) => {
  expect(await syntaxProblem("YAML", text)).toContain(problem);
});

it.each([
  ['{"a":1,\n"\\u0061":2}', 'duplicate field "\\u0061" at line 2'],
  ['{"a":{"b":1},"b":[{"a":"}"},{"a":"\\"a\\":"}],"c":"a"}', undefined],
  ['{"a":{"b":"{"},"a":2}', 'duplicate field "a" at line 1'],
])("checks the JSON %s for duplicate fields, but still detects it as JSON", async (text, problem) => {
  expect([await syntaxProblem("JSON", text), await detectSyntax(text)]).toEqual([problem, "JSON"]);
});
