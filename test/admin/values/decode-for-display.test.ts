/** Tests how values are shown on a terminal and with `--decode`. */

import { gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { decodeObject } from "../../../src/admin/kubernetes/objects.js";
import { type PlainDecoding, shownValue } from "../../../src/admin/values/decode-for-display.js";
import { indentedJson } from "../../../src/admin/values/one-line-json.js";
import { parseDecoding } from "../../../src/cli/output/decode-flag.js";
import { configMap, field, small, zipped } from "./sample-values.js";

function shown(value: string | Uint8Array, decoding?: PlainDecoding, isReadable = false): string {
  return Buffer.from(shownValue({ key: Buffer.from("k"), value: Buffer.from(value) }, decoding, isReadable)).toString();
}
const readable = (value: string | Uint8Array): string => shown(value, undefined, true);

describe("a value on a terminal", () => {
  it.each([
    ["text", "hello\n\tworld", "hello\n\tworld"],
    ["text with escape sequences", "\u001b[31mred\u0007", "\u001b[31mred\u0007"],
    ["a JSON scalar", "42", "42"],
    ["text that only starts like JSON", "[section]\na=1", "[section]\na=1"],
    ["JSON", '{"a":[1,{}]}\n', '{\n  "a": [\n    1,\n    {}\n  ]\n}'],
  ])("that is %s is shown as text", (_, value, expected) => {
    expect(readable(value)).toBe(expected);
  });

  it.each([
    ["data of an unknown format", Buffer.from([0xff, 0xfe, 0x01]), "(binary, 3 B)"],
    ["gzip data", zipped, `(binary, ${zipped.length} B, gzip)`],
    ["protobuf data", Buffer.concat([field(1, "foo"), small(2, 3)]), "(binary, 7 B, looks like protobuf)"],
    ["Kubernetes data", configMap, `(binary, ${configMap.length} B, Kubernetes ConfigMap shop/web-1)`],
    [
      "data encrypted by Kubernetes",
      Buffer.concat([Buffer.from("k8s:enc:aescbc:v1:key1:"), Buffer.from([0, 1, 0xff])]),
      "(binary, 26 B, encrypted by Kubernetes with aescbc)",
    ],
  ])("that is binary %s is replaced by a description", (_, value, expected) => {
    expect(readable(value)).toBe(expected);
  });
});

describe("--decode", () => {
  it("decompresses gzip, and formats the result on a terminal", () => {
    expect(shown(zipped, "gzip")).toBe('{"a":1}');
    expect(shown(zipped, "gzip", true)).toBe('{\n  "a": 1\n}');
  });

  it("leaves a value in another format unchanged", () => {
    for (const decoding of ["json", "gzip", "none"] as const) expect(shown("a: 1\n", decoding)).toBe("a: 1\n");
  });

  it("reports which value failed to decompress, and why", () => {
    expect(() => shown(zipped.subarray(0, 12), "gzip")).toThrow(
      'failed to decompress the value of "k": unexpected end',
    );
    const bomb = gzipSync(Buffer.alloc(70_000_000), { level: 1 });
    expect(() => shown(bomb, "gzip")).toThrow('failed to decompress the value of "k": the result exceeds 67 MB');
  });

  it("rejects an unknown decoding", () => {
    expect(() => parseDecoding("xml")).toThrow(
      'unknown --decode "xml": expected json, yaml, k8s, k8s-all, gzip or none',
    );
  });
});

describe("indented JSON", () => {
  it("preserves the exact spelling of numbers and strings", () => {
    const text = '{"n":12345678901234567890,"f":1.50e+3,"s":"a\\"b{,\\\\","u":"\\u00e9","n":null}';
    expect(indentedJson(text)?.replaceAll(/\n */g, "").replaceAll(": ", ":")).toBe(text);
  });

  it("matches JSON.stringify for ordinary JSON", () => {
    const data = { a: [1, [], {}, [[true]]], "b c": { d: "x: y, z", e: -0.5 }, f: "" };
    expect(indentedJson(` ${JSON.stringify(data)}`)).toBe(JSON.stringify(data, undefined, 2));
  });

  it("is not produced if indentation would make the text far larger", () => {
    expect(indentedJson("[".repeat(100_000) + "]".repeat(100_000))).toBe(undefined);
    expect(indentedJson(`${"[".repeat(90)}${"1,".repeat(100_000)}1${"]".repeat(90)}`)).toBe(undefined);
  });

  it("also limits the depth of nested protobuf messages", () => {
    let message: Buffer = field(1, "x");
    for (let depth = 0; depth < 2_000; depth++) message = field(1, message);
    const object = Buffer.concat([Buffer.from("k8s\0"), field(1, field(2, "K")), field(2, field(2, message))]);
    expect(decodeObject(object)).toMatchObject({ kind: "K", fields: { 2: { 1: {} } } });
  });
});
