/** The built-in codecs return the value that was stored, or throw. */
import { expect, it } from "vitest";
import { json, keyBytes, utf8 } from "../../../src/client/index.js";
import { fc } from "../../support/fast-check.js";

const codec = json();
const encode = (value: unknown) => Buffer.from(codec.encode(value)).toString();
const decode = (text: string) => codec.decode(Buffer.from(text));

it.each([
  ["9007199254740991", 9_007_199_254_740_991],
  ["9007199254740993", 9_007_199_254_740_993n],
  ['{"id":-1234567890123456789}', { id: -1_234_567_890_123_456_789n }],
  ['["[1234567890123456789\\"",1234567890123456800]', ['[1234567890123456789"', 1_234_567_890_123_456_800n]],
  ["[0.46153846153846156,1e+20]", [0.461_538_461_538_461_56, 1e20]],
])("reads and writes %s exactly", (text, value) => {
  expect([decode(text), encode(value)]).toEqual([value, text]);
});

it("round-trips any mix of JSON values and large integers", () => {
  const large = fc.bigInt({ min: 2n ** 53n, max: 2n ** 80n });
  const values = fc.array(fc.oneof(fc.jsonValue(), large, fc.double({ noNaN: true, noDefaultInfinity: true })));
  fc.assert(
    fc.property(values, (value) => {
      expect(decode(encode(value))).toEqual(value);
    }),
  );
});

class Secret {
  readonly #value = 1;
  get value() {
    return this.#value;
  }
}

it.each([
  [new Set(["admin"]), "an instance of Set"],
  [new Map([[1, 2]]), "an instance of Map"],
  [Uint8Array.of(1), "an instance of Uint8Array"],
  [Buffer.from("a"), "a Buffer"],
  [new Error("x"), "an instance of Error"],
  [/x/, "an instance of RegExp"],
  [new Secret(), "an instance of Secret"],
  [Promise.resolve(), "await it first"],
  [Number.NaN, "NaN"],
  [Number.POSITIVE_INFINITY, "Infinity"],
  [new Date(Number.NaN), "an invalid Date"],
  [() => 1, "a function"],
  [[undefined], "undefined"],
])("refuses a value that JSON would change (%#)", (value, what) => {
  for (const given of [value, { field: [value] }]) expect(() => encode(given)).toThrow(what);
});

it("writes the toJSON form of an object, and omits a field that is undefined", () => {
  expect(encode({ at: new Date(0), none: undefined })).toBe('{"at":"1970-01-01T00:00:00.000Z"}');
});

it("refuses a number that would become Infinity", () => {
  expect(() => decode("[1e999]")).toThrow("too large");
});

it("refuses bytes and strings that are not text", () => {
  expect(() => utf8.decode(Uint8Array.of(0xe9))).toThrow("as(bytes)");
  for (const convert of [(text: string) => utf8.encode(text), keyBytes])
    expect(() => convert("😀".slice(0, 1))).toThrow("surrogate");
});
