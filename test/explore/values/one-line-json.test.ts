/** JSON in one line, as it is edited and as it is stored. */

import { expect, it } from "vitest";
import { editedForm } from "../../../src/explore/values/one-line-json.js";
import { fc } from "../../support/fast-check.js";

it.each([
  '{"log":"info","limits":{"rps":100,"list":[1,2],"none":{},"empty":[]}}',
  '{"log": "info", "limits": [1, 2]}\n',
  '{ "log": "info, {x: 1}", "limits": [1, 2] }',
  '{"a" : 12345678901234567890.10, "a" : "\\u00e9\\""}',
])("of %j goes back to what it was, and a change to the same form", (stored) => {
  const form = editedForm(stored);
  expect(form.text.split("\n").length).toBeGreaterThan(2);
  expect(form.stored(form.text)).toBe(stored);
  expect(form.stored(form.text.replace("info", "debug"))).toBe(stored.replace("info", "debug"));
});

it.each(["text", "12", "", "{}", "[]", '{\n  "a": 1\n}', '{"a":1,  "b":2}', '{"a":1', "a: 1"])(
  "of %j is edited as it is stored",
  (stored) => {
    const form = editedForm(stored);
    expect([form.text, form.stored("x")]).toEqual([stored, "x"]);
  },
);

it("is stored as typed if it is no JSON any more", () => {
  expect(editedForm('{"a":1,"b":2}').stored("{a: 1}")).toBe("{a: 1}");
});

it("of any JSON goes back to exactly what it was", () => {
  fc.assert(
    fc.property(fc.json({ maxDepth: 4 }), (stored) => {
      const form = editedForm(stored);
      expect(form.stored(form.text)).toBe(stored);
    }),
  );
});
