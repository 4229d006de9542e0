/** How values are shown, to people and as `--decode` asks. */
import { gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { decodingOf } from "../../../src/cli/output/decode-flag.js";
import { type Decoding, shownValue } from "../../../src/explore/values/decoded.js";
import { indentedJson } from "../../../src/explore/values/one-line-json.js";
import { configMap, field, small, zipped } from "./stored.js";

function shown(value: string | Uint8Array, decoding?: Decoding, isReadable = false): string {
  return Buffer.from(shownValue({ key: Buffer.from("k"), value: Buffer.from(value) }, decoding, isReadable)).toString();
}
const readable = (value: string | Uint8Array): string => shown(value, undefined, true);

describe("a value for a person", () => {
  it.each([
    ["text", "hello\n\tworld", "hello\n\tworld"],
    ["text with the sequences of a terminal", "\u001b[31mred\u0007", "\u001b[31mred\u0007"],
    ["a word of JSON", "42", "42"],
    ["what only begins as JSON", "[section]\na=1", "[section]\na=1"],
    ["JSON", '{"a":[1,{}]}\n', '{\n  "a": [\n    1,\n    {}\n  ]\n}'],
  ])("that is %s is that text", (_, value, expected) => {
    expect(readable(value)).toBe(expected);
  });

  it.each([
    ["of any kind", Buffer.from([0xff, 0xfe, 0x01]), "(binary, 3 B)"],
    ["of gzip", zipped, `(binary, ${zipped.length} B, gzip)`],
    ["of protobuf", Buffer.concat([field(1, "foo"), small(2, 3)]), "(binary, 7 B, looks like protobuf)"],
    ["of Kubernetes", configMap, `(binary, ${configMap.length} B, Kubernetes ConfigMap shop/web-1)`],
    [
      "that Kubernetes has encrypted",
      Buffer.concat([Buffer.from("k8s:enc:aescbc:v1:key1:"), Buffer.from([0, 1, 0xff])]),
      "(binary, 26 B, encrypted by Kubernetes with aescbc)",
    ],
  ])("that is binary %s is told as that", (_, value, expected) => {
    expect(readable(value)).toBe(expected);
  });
});

describe("--decode", () => {
  it("shows an object of Kubernetes with its metadata by name and the rest by number", () => {
    expect(JSON.parse(shown(configMap, "k8s"))).toEqual({
      apiVersion: "v1",
      kind: "ConfigMap",
      metadata: {
        name: "web-1",
        namespace: "shop",
        creationTimestamp: "1970-01-01T00:01:00Z",
        labels: { app: "web" },
        finalizers: ["keep"],
      },
      fields: { 2: { 1: "port", 2: "80" }, 4: 1 },
    });
  });

  it("unpacks gzip, and shows a person what was in it readably", () => {
    expect(shown(zipped, "gzip")).toBe('{"a":1}');
    expect(shown(zipped, "gzip", true)).toBe('{\n  "a": 1\n}');
  });

  it("leaves values of another kind alone", () => {
    for (const decoding of ["json", "gzip", "k8s", "none"] as const) expect(shown("a: 1\n", decoding)).toBe("a: 1\n");
  });

  it("says which value cannot be unpacked, and why", () => {
    expect(() => shown(zipped.subarray(0, 12), "gzip")).toThrow('the value of "k" cannot be unpacked: unexpected end');
    const bomb = gzipSync(Buffer.alloc(70_000_000), { level: 1 });
    expect(() => shown(bomb, "gzip")).toThrow('the value of "k" cannot be unpacked: it is more than 67 MB');
  });

  it("refuses a kind that there is not", () => {
    expect(() => decodingOf("yaml")).toThrow('unknown --decode "yaml": expected json, k8s, gzip or none');
  });
});

describe("indented JSON", () => {
  it("keeps every number and text as it was written", () => {
    const text = '{"n":12345678901234567890,"f":1.50e+3,"s":"a\\"b{,\\\\","u":"\\u00e9","n":null}';
    expect(indentedJson(text)?.replaceAll(/\n */g, "").replaceAll(": ", ":")).toBe(text);
  });

  it("is what JSON.stringify makes of ordinary JSON", () => {
    const data = { a: [1, [], {}, [[true]]], "b c": { d: "x: y, z", e: -0.5 }, f: "" };
    expect(indentedJson(` ${JSON.stringify(data)}`)).toBe(JSON.stringify(data, undefined, 2));
  });

  it("is not made of text that would grow without end", () => {
    expect(indentedJson("[".repeat(100_000) + "]".repeat(100_000))).toBe(undefined);
    expect(indentedJson(`${"[".repeat(90)}${"1,".repeat(100_000)}1${"]".repeat(90)}`)).toBe(undefined);
  });

  it("has a limit to messages in messages, too", () => {
    let message: Buffer = field(1, "x");
    for (let depth = 0; depth < 2_000; depth++) message = field(1, message);
    const object = Buffer.concat([Buffer.from("k8s\0"), field(1, field(2, "K")), field(2, field(2, message))]);
    expect(JSON.parse(shown(object, "k8s"))).toMatchObject({ kind: "K", metadata: {} });
  });
});
