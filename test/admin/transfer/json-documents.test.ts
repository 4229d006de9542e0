/** Tests how `import` reads keys from the JSON of etcdctl, the gateway and Consul. */
import { describe, expect, it } from "vitest";
import { readExport } from "../../../src/admin/transfer/import-reader.js";
import { fc } from "../../support/fast-check.js";

interface Pair {
  readonly key: string;
  readonly value: string;
}

async function read(text: string, sizes: readonly number[] = [text.length]): Promise<readonly Pair[]> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    const bytes = Buffer.from(text);
    for (let [at, index] = [0, 0]; at < bytes.length; index++) {
      const size = sizes[index % sizes.length] ?? 1;
      yield bytes.subarray(at, at + size);
      at += size;
    }
  }
  const pairs: Pair[] = [];
  for await (const records of readExport(chunks(), { hash: "check" })) {
    for (const { record } of records) {
      if (record.kind !== "key") throw new Error(`a ${record.kind}`);
      pairs.push({ key: Buffer.from(record.key).toString(), value: Buffer.from(record.value).toString() });
    }
  }
  return pairs;
}

const base64 = (text: string): string => Buffer.from(text).toString("base64");
const pairs: readonly Pair[] = [
  { key: "a", value: 'the value "kvs":[{' },
  { key: "b", value: "" },
  { key: "ü", value: "line\nend" },
];
/** Empty values are omitted, as in etcd's output. */
const kvs = pairs.map(({ key, value }, at) => ({
  key: base64(key),
  create_revision: at + 2,
  mod_revision: at + 2,
  version: 1,
  ...(value === "" ? {} : { value: base64(value) }),
}));
const response = { header: { cluster_id: 1, member_id: 2, revision: 4, raft_term: 2 }, kvs, count: 3 };
const keysOnly = JSON.stringify({ kvs: [{ ...kvs[0], value: undefined }], count: 1 });
/** The gateway encodes 64-bit integers as strings. */
const gatewayResponse = JSON.parse(
  JSON.stringify(response, (_, value: unknown) => (typeof value === "number" ? `${value}` : value)),
);

describe("keys are read from", () => {
  it.each([
    ["one line", JSON.stringify(response)],
    ["indented JSON", JSON.stringify(response, undefined, 4)],
    ["the gateway", JSON.stringify(gatewayResponse)],
    ["a list", JSON.stringify(kvs)],
    ["an indented list", `\n${JSON.stringify(kvs, undefined, 2)}\n`],
    ["a document without a header", JSON.stringify({ kvs, count: 3 })],
    ["export lines collected in a list", JSON.stringify(pairs)],
    [
      "consul kv export",
      JSON.stringify(
        pairs.map(({ key, value }) => ({ key, flags: 0, value: base64(value) })),
        undefined,
        "\t",
      ),
    ],
    [
      "consecutive pages",
      JSON.stringify({ kvs: kvs.slice(0, 1), more: true, count: 3 }) + JSON.stringify({ kvs: kvs.slice(1), count: 2 }),
    ],
    ["kvs without revisions", JSON.stringify({ kvs: kvs.map(({ key, value }) => ({ key, value })) })],
  ])("%s, regardless of chunk boundaries", async (_, text) => {
    expect(await read(text)).toEqual(pairs);
    await fc.assert(
      fc.asyncProperty(fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 }), async (sizes) => {
        expect(await read(text, sizes)).toEqual(pairs);
      }),
      { numRuns: 20 },
    );
  });
});

it.each([
  ["is truncated", JSON.stringify(response).slice(0, -40), /it is truncated in line 1/],
  ["has no keys", '{"header":{"revision":1}}', /it is empty/],
  ["has an unrelated object in its list", '[{"secret":"x"}]', /line 1 is not an export record/],
  ["is not valid JSON", '[{"key":x}]', /line 1 has an object that is not valid JSON$/],
  [
    "is from --keys-only",
    JSON.stringify({ ...response, kvs: kvs.map((kv) => ({ ...kv, value: undefined })) }),
    /no values.*--keys-only/,
  ],
  ["ends with a response from --keys-only", JSON.stringify(response) + keysOnly, /no values.*--keys-only/],
  ["begins with a response from --keys-only", `${keysOnly}\n${JSON.stringify(response)}`, /line 1 .*no values/],
  ["has a list without values", JSON.stringify(kvs) + JSON.stringify([kvs[1]]), /no values/],
  ["has a Consul entry without a value", '[{"key":"a","flags":0}]', /no value/],
  ["has null as a Consul value", '[{"key":"a","flags":0,"value":null}]', /no value/],
  ["has a line with flags and no value", '{"key":"a","flags":0}', /value/],
  [
    "has a line that may be Consul's",
    '{"key":"f","value":"true","flags":0}',
    /could be plain text or a base64 entry from 'consul kv export'/,
  ],
  ["has a line with non-zero flags", '{"key":"f","value":"a b","flags":1}', /the field "flags"/],
  ["is from --count-only", JSON.stringify({ ...response, kvs: undefined }), /--count-only/],
  ["is from --limit", JSON.stringify({ ...response, more: true, count: 9 }), /--limit/],
  ["lacks a page", JSON.stringify({ ...response, more: true, count: 9 }) + JSON.stringify(response), /--limit/],
  ["is followed by an error message", `${JSON.stringify(response)}\nError: timeout`, /line 2 has text after the JSON/],
  ["is followed by a line", `${JSON.stringify(response)}\n{"key":"a","value":"b"}`, /line 2 has the field "key"/],
  ["has a string in its list", '[{"key":"a","value":"b"},"c"]', /not an object/],
  ["has text in kvs", '{"kvs":[{"key":"a/b","value":"c","mod_revision":2}]}', /has no base64 "key" field/],
  ["mixes base64 and text", JSON.stringify([...kvs, { key: "a/b", value: "c", mod_revision: 2 }]), /mixes base64 keys/],
  ["was split into lines", JSON.stringify(kvs[0]), /could be plain text or etcd's base64 format/],
  ["has Consul flags", '[{"key":"a","flags":42,"value":""}]', /Consul flags/],
  ["has null as Consul flags", '[{"key":"a","flags":null,"value":"Yg=="}]', /Consul flags/],
  ["has CR line endings", '{"key":"a","value":""}\r{"key":"b","value":""}', /separated by CR/],
  ["has a Consul namespace", '[{"key":"a","flags":0,"value":"","namespace":"team"}]', /Consul namespace/],
  ["has a ttl", '{"key":"a","value":"b","ttl":5}', /the field "ttl"/],
  ["has an encoding", '[{"key":"a","value":"Yg==","encoding":"base64"}]', /the field "encoding"/],
  [
    "has a permission on a prefix",
    '{"role":"r","permissions":[{"permission":"read","key":"a","prefix":true}]}',
    /field "prefix"/,
  ],
])("a document that %s is rejected", async (_, text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

it.each(["comment", "description", "notes"])("ignores the field %s", async (name) => {
  expect(await read(JSON.stringify({ key: "a", value: "x", [name]: "y" }))).toEqual([{ key: "a", value: "x" }]);
});

it.each(["TTL", "validUntil", "enabled", "flags"])("rejects a line with the unknown field %s", async (name) => {
  await expect(read(JSON.stringify({ key: "a", value: "x", [name]: 0 }))).rejects.toThrow(`the field "${name}"`);
});

it.each([
  [[base64("hello"), "", base64("two\nlines")], true],
  [[base64("hello"), "plain text"], false],
  [["test", "true", "8080"], false],
  [["/wD+gAECAwQFBgcICQ=="], true],
  [[""], false],
])("refuses lines only if all values look like base64: %j", async (values, isRefused) => {
  const reading = read(values.map((value, at) => JSON.stringify({ key: `k${at}`, value })).join("\n"));
  if (isRefused) await expect(reading).rejects.toThrow("looks like base64");
  else expect(await reading).toHaveLength(values.length);
});

it("refuses a base64 key with a binary value, and reads an exported line with a base64 value as text", async () => {
  await expect(read(JSON.stringify({ key: base64("/a/b"), value: "/wD+" }))).rejects.toThrow("looks like base64");
  const exported = { key: "a", value: "eA==", create_revision: 2, mod_revision: 2, version: 1 };
  expect(await read(JSON.stringify(exported))).toEqual([{ key: "a", value: "eA==" }]);
});

it("reads exported keys in a list as text, even if they look like base64", async () => {
  const exported = { key: "name", value: "shop", create_revision: 2, mod_revision: 2, version: 1 };
  expect(await read(JSON.stringify([exported]))).toEqual([{ key: "name", value: "shop" }]);
});
