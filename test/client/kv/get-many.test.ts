/** `getMany`: any number of keys at one revision. */
import { beforeAll, expect, expectTypeOf, it } from "vitest";
import { bytes, createClient, type EtcdClient, json, type KeyValue, observe, op } from "../../../src/client/index.js";
import { afterResponse } from "../after-response.js";
import { onTargets, withServer } from "../on-targets.js";

const keys = Array.from({ length: 300 }, (_, index) => `many/${index}`);

function values({ kvs }: { readonly kvs: readonly (KeyValue<unknown> | undefined)[] }): unknown[] {
  return kvs.map((kv) => kv?.value);
}

onTargets("getMany", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => ({ client } = started));
  beforeAll(async () => {
    for (const from of [0, 100, 200])
      await client.txn({ then: keys.slice(from, from + 100).map((key) => op.put(key, key)) });
  });

  it("returns entries in the order of the keys, including missing, repeated and binary keys", async () => {
    const view = client.namespace("view/").as(json<number>());
    await view.put(Uint8Array.of(0xff), 1);
    await view.put(Uint8Array.of(0xfe), 2);
    const { header } = await view.put("a", 3);
    const result = await view.getMany(["a", Uint8Array.of(0xfe), "none", Uint8Array.of(0xff), "a"]);
    expect(values(result)).toEqual([3, 2, undefined, 1, 3]);
    expect(result.kvs[0]).toEqual(await view.get("a"));
    expect(JSON.parse(JSON.stringify(result))).toMatchObject({ revision: String(header.revision) });
    expect(await view.getMany([])).toEqual({ revision: header.revision, kvs: [] });
    expectTypeOf(result.kvs.length).toEqualTypeOf<5>();
    expectTypeOf(result.kvs[4]).toEqualTypeOf<KeyValue<number> | undefined>();
  });

  it("sends one request per 128 distinct keys", async () => {
    let calls = 0;
    using _ = observe("litecd:call:end", () => calls++);
    expect(values(await client.getMany([...keys, ...keys]))).toEqual([...keys, ...keys]);
    expect(calls).toBe(3);
  });

  it.each(["linearizable", "serializable"] as const)(
    "ignores writes between its requests (%s)",
    async (consistency) => {
      const { header } = await client.put("last", "old");
      using _ = afterResponse("Txn", () => client.put("last", "new"));
      const result = await client.getMany([...keys, "last"], { consistency });
      expect([result.revision, values(result).at(-1)]).toEqual([header.revision, "old"]);
    },
  );

  it("starts again if its revision is compacted between its requests", async () => {
    await client.put("first", "old");
    using _ = afterResponse("Txn", async () => {
      const { header } = await client.txn({ then: [op.put("first", "new"), op.put("last", "newer")] });
      await client.compact(header.revision);
    });
    expect(values(await client.getMany(["first", ...keys, "last"]))).toEqual(["new", ...keys, "newer"]);
  });

  it("reads at a given revision, and fails if that revision is unavailable", async () => {
    const { revision } = (await client.put("past", "old")).header;
    await client.put("past", "new");
    expect(await client.getMany(["past"], { revision })).toMatchObject({ revision, kvs: [{ value: "old" }] });
    await client.compact(revision + 1n);
    await expect(client.getMany(["past"], { revision })).rejects.toMatchObject({
      code: "Compacted",
      compactRevision: revision + 1n,
      resumeRevision: revision,
    });
    for (const options of [
      { revision: revision + 9n, consistency: "serializable" as const },
      { minRevision: revision + 9n },
    ])
      await expect(client.getMany(["past"], options)).rejects.toMatchObject({ code: "FutureRev" });
  });

  it("splits its requests for large values and long keys", async () => {
    const large = ["0", "1", "2", "3", "4"].map((name) => `large/${name}`);
    for (const key of large) await client.as(bytes).put(key, new Uint8Array(1_000_000));
    await using limited = createClient({ endpoints: [...client.endpoints], responseBytesMax: 2_500_000 });
    const { kvs } = await limited.as(bytes).getMany(large);
    expect(kvs.map((kv) => kv?.value.length)).toEqual(large.map(() => 1_000_000));
    const long = keys.slice(0, 128).map((key) => key.padEnd(30_000, "x"));
    await client.put(long[127] ?? "", "found");
    expect(values(await client.getMany(long)).slice(-2)).toEqual([undefined, "found"]);
  });

  it("defers a decoding error to the entry", async () => {
    await client.put("decode/good", "1");
    const [bad, good] = (await client.as(json()).getMany(["many/0", "decode/good"])).kvs;
    expect(good?.value).toBe(1);
    expect(() => bad?.value).toThrow("not valid JSON");
  });

  it("refuses anything but an array of keys, and unknown options", async () => {
    for (const given of ["abc", undefined, [{ prefix: "a" }], ["a", undefined]])
      await expect(client.getMany(given as never)).rejects.toThrow(TypeError);
    await expect(client.getMany(["a"], { keysOnly: true } as never)).rejects.toThrow('has no option "keysOnly"');
    await expect(client.getMany(["a", ""])).rejects.toMatchObject({ code: "EmptyKey" });
    await expect(client.getMany(["a"], { signal: AbortSignal.abort() })).rejects.toThrow("getMany: aborted");
  });
});

onTargets("getMany with a lower --max-txn-ops", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => ({ client } = started), { flags: ["--max-txn-ops=10"] });

  it("adapts to the limit", async () => {
    await client.put("many/299", "last");
    expect(values(await client.getMany(keys))).toEqual([...keys.slice(1).map(() => undefined), "last"]);
  });
});
