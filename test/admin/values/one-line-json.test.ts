/** Tests how single-line JSON is indented for editing and restored for storage. */

import { expect, it } from "vitest";
import { editedForm } from "../../../src/admin/values/one-line-json.js";
import { fc } from "../../support/fast-check.js";

it.each([
  '{"log":"info","limits":{"rps":100,"list":[1,2],"none":{},"empty":[]}}',
  '{"log": "info", "limits": [1, 2]}\n',
  '{ "log": "info, {x: 1}", "limits": [1, 2] }',
  '{"a" : 12345678901234567890.10, "a" : "\\u00e9\\""}',
])("restores the original style of %j, with or without an edit", (stored) => {
  const form = editedForm(stored);
  expect(form.text.split("\n").length).toBeGreaterThan(2);
  expect(form.stored(form.text)).toBe(stored);
  expect(form.stored(form.text.replace("info", "debug"))).toBe(stored.replace("info", "debug"));
});

it.each(["text", "12", "", "{}", "[]", '{\n  "a": 1\n}', '{"a":1,  "b":2}', '{"a":1', "a: 1"])(
  "leaves %j unchanged for editing",
  (stored) => {
    const form = editedForm(stored);
    expect([form.text, form.stored("x")]).toEqual([stored, "x"]);
  },
);

it("stores the text as typed if it is no longer valid JSON", () => {
  expect(editedForm('{"a":1,"b":2}').stored("{a: 1}")).toBe("{a: 1}");
});

it("round-trips any JSON exactly", () => {
  fc.assert(
    fc.property(fc.json({ maxDepth: 4 }), (stored) => {
      const form = editedForm(stored);
      expect(form.stored(form.text)).toBe(stored);
    }),
  );
});
