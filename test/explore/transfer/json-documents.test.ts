/** Keys in what etcdctl and the gateway print, read as an import reads them. */
import fc from "fast-check";
import { describe, expect, it } from "vitest";
import { contentOf } from "../../../src/explore/transfer/export-file.js";

interface Pair {
  readonly key: string;
  readonly value: string;
}

async function read(text: string, sizes: readonly number[] = [text.length]): Promise<readonly Pair[]> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    const bytes = Buffer.from(text);
    for (let [at, turn] = [0, 0]; at < bytes.length; turn++) {
      const size = sizes[turn % sizes.length] ?? 1;
      yield bytes.subarray(at, at + size);
      at += size;
    }
  }
  const pairs: Pair[] = [];
  for await (const records of contentOf(chunks(), { hash: "check" })) {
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
/** Without a value where that is empty, as etcd leaves it out. */
const kvs = pairs.map(({ key, value }, at) => ({
  key: base64(key),
  create_revision: at + 2,
  mod_revision: at + 2,
  version: 1,
  ...(value === "" ? {} : { value: base64(value) }),
}));
const answer = { header: { cluster_id: 1, member_id: 2, revision: 4, raft_term: 2 }, kvs, count: 3 };
/** The gateway has numbers of 64 bits as text. */
const ofGateway = JSON.parse(
  JSON.stringify(answer, (_, value: unknown) => (typeof value === "number" ? `${value}` : value)),
);

describe("keys are read from", () => {
  it.each([
    ["one line", JSON.stringify(answer)],
    ["many lines", JSON.stringify(answer, undefined, 4)],
    ["the gateway", JSON.stringify(ofGateway)],
    ["a list", JSON.stringify(kvs)],
    ["a list in many lines", `\n${JSON.stringify(kvs, undefined, 2)}\n`],
    ["a document without a header", JSON.stringify({ kvs, count: 3 })],
    ["lines of an export that were made a list", JSON.stringify(pairs)],
  ])("%s, however it is cut into pieces", async (_, text) => {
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
  ["is cut off", JSON.stringify(answer).slice(0, -40), /it is cut off in line 1/],
  ["has no keys", '{"header":{"revision":1}}', /it is empty/],
  ["has something else in its list", '[{"secret":"x"}]', /line 1 is no line of an export/],
  ["is no JSON", '[{"key":x}]', /line 1 has an object that is no JSON$/],
])("a document that %s is refused", async (_, text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});
