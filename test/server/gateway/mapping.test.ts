/** JSON to messages and back: the gateway gets the same results as protobuf's own library. */
import { execFileSync } from "node:child_process";
import { createFileRegistry, equals, fromBinary, fromJsonString, toBinary, toJsonString } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { describe, expect, it } from "vitest";
import { enums, type JsonField, messages } from "../../../proto/gen/etcd/json-fields.js";
import { JsonSplitter, jsonDepthMax, parseJson } from "../../../src/server/gateway/json-text.js";
import { decodeToJson, encodeJson, LongMessage } from "../../../src/server/gateway/messages.js";
import { fc } from "../../support/fast-check.js";

const build = [
  "build",
  "--as-file-descriptor-set",
  "--path",
  "proto/etcd",
  "--path",
  "proto/litecd",
  "-o",
  "-#format=binpb",
];
const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, execFileSync("node_modules/.bin/buf", build, { maxBuffer: 1 << 26 })),
);

function schema(type: string) {
  const found = registry.getMessage(type);
  if (found === undefined) throw new Error(`there is no ${type}`);
  return found;
}

const bytes = fc.uint8Array({ maxLength: 9 }).map((value) => Buffer.from(value));
const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });

/** JSON of one field as a client may write it. */
function fieldValue(field: JsonField, depth: number): fc.Arbitrary<unknown> {
  switch (field.kind) {
    case "message":
      return messageValue(field.type ?? "", depth + 1);
    case "bytes":
      return bytes.chain((value) => fc.constantFrom(value.toString("base64"), value.toString("base64url")));
    case "string":
      return fc.string({ unit: "grapheme", maxLength: 8 });
    case "bool":
      return fc.boolean();
    case "enum": {
      const values = Object.entries(enums[field.type ?? ""] ?? {}).flat();
      return fc.constantFrom(...values, "NO_SUCH_WORD");
    }
    case "int64":
      return fc.oneof(int64.map(String), fc.integer());
    case "uint64":
      return fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }).map(String);
    case "uint32":
      return fc.nat();
  }
}

function messageValue(type: string, depth = 0): fc.Arbitrary<unknown> {
  const fields = (messages[type] ?? []).filter(({ kind }) => depth < 3 || kind !== "message");
  return fc
    .subarray([...fields])
    .chain((some) => {
      const chosen = some.filter(
        ({ oneof }, at) => oneof === undefined || some.findIndex((other) => other.oneof === oneof) === at,
      );
      const entries = chosen.map((field) =>
        fc
          .tuple(fc.constantFrom(field.name, field.alias ?? field.name), listed(field, fieldValue(field, depth)))
          .map(([name, value]) => [name, value] as const),
      );
      return fc.tuple(...entries);
    })
    .map((entries) => Object.fromEntries([...entries, ["no_such_field", { a: [1, null] }]]));
}

function listed({ repeated }: JsonField, value: fc.Arbitrary<unknown>): fc.Arbitrary<unknown> {
  return repeated === true
    ? fc.array(value, { maxLength: 3 })
    : fc.oneof({ weight: 9, arbitrary: value }, fc.constant(null));
}

const encode = (type: string, text: string) => () => encodeJson(`etcdserverpb.${type}`, parseJson(text));
const nested = (depth: number): string => `${'{"a":'.repeat(depth)}0${"}".repeat(depth)}`;

describe("the mapping of JSON", () => {
  it("is protobuf's, for every message of etcd and in both directions", () => {
    for (const type of Object.keys(messages)) {
      const descriptor = schema(type);
      fc.assert(
        fc.property(messageValue(type), (value) => {
          const text = JSON.stringify(value);
          const expected = fromJsonString(descriptor, text, { ignoreUnknownFields: true });
          const ours = encodeJson(type, parseJson(text));
          expect(equals(descriptor, fromBinary(descriptor, ours), expected), text).toBe(true);
          const back = decodeToJson(type, toBinary(descriptor, expected));
          expect(JSON.parse(back)).toEqual(JSON.parse(toJsonString(descriptor, expected, { useProtoFieldName: true })));
        }),
        { numRuns: 8 },
      );
    }
  });

  it.each([
    ["every digit of a number", '{"lease":7587862094606489093}', '{"lease":"7587862094606489093"}'],
    ["a whole number with an exponent", '{"lease":12e2}', '{"lease":"1200"}'],
    ["every digit of one with an exponent", '{"lease":"9.007199254740993e15"}', '{"lease":"9007199254740993"}'],
    ["names with escapes", '{"\\u006bey":"Zg=="}', '{"key":"Zg=="}'],
    ["names of JavaScript's own as unknown ones", '{"__proto__":{"key":"Zg=="},"constructor":1,"toString":[]}', "{}"],
    ["the bytes of base64 in lines, padded as a whole", '{"key":"Zm9v\\r\\nZg==\\n"}', '{"key":"Zm9vZg=="}'],
    ["backslashes before quotes", String.raw`{"x":"a\\\\","y":"\"","key":"Zg=="}`, '{"key":"Zg=="}'],
  ])("keeps %s", (_what, text, expected) => {
    expect(decodeToJson("etcdserverpb.PutRequest", encodeJson("etcdserverpb.PutRequest", parseJson(text)))).toBe(
      expected,
    );
  });

  it.each([
    ["a field that comes twice", '{"key":"Zg==","key":"Zg=="}'],
    ["a field that comes twice, once with an escape", '{"key":"Zg==","\\u006bey":"Zg=="}'],
    ["a field that comes under both of its names", '{"prev_kv":true,"prevKv":true}'],
    ["what is no base64", '{"key":"Z*=="}'],
    ["base64 with half its padding", '{"key":"Zg="}'],
    ["base64 with a blank", '{"key":"Zm 9v"}'],
    ["base64 in two alphabets", '{"key":"-_+/"}'],
    ["a number for bytes", '{"key":12345678901234567890}'],
    ["a word for a truth", '{"prev_kv":"false"}'],
    ["a fraction for a whole number", '{"lease":1.5}'],
    ["what is a whole number but for its twentieth place", '{"lease":1.00000000000000000001}'],
    ["a number in hex", '{"lease":"0x10"}'],
    ["a number that is too long", '{"lease":"9223372036854775808"}'],
    ["a thousand digits", `{"lease":${"9".repeat(1000)}}`],
    ["a list for a field with one value", '{"key":["Zg=="]}'],
    ["something else than an object", "[]"],
    ["control characters", '{"key":"Z\u0001"}'],
    ["a comma too many", '{"key":"Zg==",}'],
    ["single quotes", "{'key':'Zg=='}"],
    ["half an object", '{"key":'],
    ["a number that begins with zero", '{"lease":01}'],
  ])("refuses %s", (_what, text) => {
    expect(() => encodeJson("etcdserverpb.PutRequest", parseJson(text))).toThrow(
      expect.objectContaining({ name: "JsonProblem" }),
    );
  });

  it("refuses half a character in a name, and two operations in one", () => {
    expect(encode("AuthUserAddRequest", '{"name":"root\\ud800"}')).toThrow("invalid value for string field name");
    expect(encode("RequestOp", '{"request_put":{},"request_range":{}}')).toThrow("already set");
  });

  it("reads objects in each other up to a depth, and no further", () => {
    expect(() => parseJson(nested(jsonDepthMax))).not.toThrow();
    expect(() => parseJson(nested(jsonDepthMax + 1))).toThrow("nested deeper");
    expect(() => parseJson("[".repeat(1 << 20))).toThrow("nested deeper");
  });

  it("quotes little of what it refuses, and nothing that a terminal would obey", () => {
    const name = `"\u009b${"a".repeat(1000)}"`;
    expect(() => parseJson(`{${name}:1,${name}:2}`)).toThrow(/^duplicate field "\\u009ba{39}"$/);
    expect(() => parseJson("\u2028")).toThrow(/found "\\u2028"$/);
  });

  it("tells no value when it complains: it may be a password", () => {
    const wrong = '{"name":"a","password":{"s3cret":"s3cret"}}';
    expect(() => encodeJson("etcdserverpb.AuthUserAddRequest", parseJson(wrong))).toThrow(
      "invalid value for string field password: an object",
    );
    expect(() => encodeJson("etcdserverpb.PutRequest", parseJson('{"value":"s3cret*"}'))).toThrow(/^(?!.*s3cret)/);
  });
});

describe("objects one after the other", () => {
  it("are cut where they end, wherever the network cuts them", () => {
    const blanks = fc.constantFrom("", " ", "\r\n\t");
    const objects = fc.array(
      fc.tuple(blanks, fc.dictionary(fc.string(), fc.jsonValue({ maxDepth: 2 }), { maxKeys: 3 })),
    );
    fc.assert(
      fc.property(objects, fc.array(fc.nat(9)), (pairs, cuts) => {
        const stream = Buffer.from(pairs.map(([blank, object]) => `${blank}${JSON.stringify(object)}`).join(""));
        const splitter = new JsonSplitter(1 << 20);
        const found: string[] = [];
        let at = 0;
        for (const cut of cuts) found.push(...splitter.push(stream.subarray(at, (at += cut))));
        found.push(...splitter.push(stream.subarray(at)));
        expect(found).toEqual(pairs.map(([, object]) => JSON.stringify(object)));
        expect(splitter.leftBytes).toBe(0);
      }),
    );
  });

  it.each([
    ["backslashes", String.raw`\\`],
    ["quotes", String.raw`\"`],
    ["short strings", '","'],
  ])("are cut at once when they hold a million %s, as one piece", (_what, sign) => {
    const text = `{"a":["${sign.repeat(1 << 20)}"]}`;
    expect([...new JsonSplitter(1 << 22).push(Buffer.from(text))]).toEqual([text]);
  });

  it("are refused when one is too long, is no UTF-8, or is none", () => {
    const limit = '{"a":12}'.length;
    expect([...new JsonSplitter(limit).push(Buffer.from('{"a":12}{"b":3}'))]).toHaveLength(2);
    expect(() => [...new JsonSplitter(limit).push(Buffer.from('{"a":123}'))]).toThrow("longer than 8 bytes");
    expect(() => [...new JsonSplitter(limit).push(Buffer.from('{"a":"bbbb'))]).toThrow("longer than 8 bytes");
    expect(() => [...new JsonSplitter(9).push(Buffer.from('{"\xff":1}', "latin1"))]).toThrow("not UTF-8");
    expect(() => [...new JsonSplitter(9).push(Buffer.from(" null"))]).toThrow("expected an object");
  });
});

it("translates a long list inside a nested transaction in short pieces", () => {
  const kvs = Array.from({ length: 3000 }, (_, at) => ({ key: btoa(`k${at}`), value: btoa("x".repeat(300)) }));
  const inner = { succeeded: true, responses: [{ response_range: { kvs, count: "3000" } }, { response_put: {} }] };
  const response = { header: { revision: "7" }, responses: [{ response_put: {} }, { response_txn: inner }] };
  const type = "etcdserverpb.TxnResponse";
  const message = encodeJson(type, parseJson(JSON.stringify(response)));
  const texts = [...new LongMessage(type).pieces(message, { isFirst: true, isLast: true })].map(({ json }) => json);
  expect(Math.max(...texts.map(({ length }) => length))).toBeLessThan(300_000);
  expect(JSON.parse(texts.join(""))).toEqual(response);
});
