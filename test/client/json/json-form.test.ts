/** JSON serialization and `inspect` output of results and errors. In all other respects, results are plain objects. */
import { deepStrictEqual } from "node:assert/strict";
import { inspect } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import { lock } from "../../../src/client/concurrency/index.js";
import {
  bytes,
  CompactedError,
  createClient,
  DecodeError,
  type EtcdClient,
  json,
  jsonReplacer,
  LeaseLostError,
  observe,
  op,
  SlowConsumerError,
  withJson,
} from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { StoreTransport } from "../../support/clients/store-transport.js";
import { onTargets, withServer } from "../on-targets.js";

/** Serializes the value as JSON and parses it again. */
function roundTrip(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}

async function firstItem<T>(items: AsyncIterable<T>): Promise<T> {
  for await (const item of items) return item;
  throw new Error("the iterable is empty");
}

async function catchError(call: Promise<unknown>): Promise<unknown> {
  return call.then(
    () => {
      throw new Error("expected the call to fail");
    },
    (error: unknown) => error,
  );
}

describe("a key-value pair", () => {
  const client = createClient({ endpoints: "store", transport: new StoreTransport() });
  const plain = { key: "a", keyBytes: Uint8Array.of(97), value: "1", createRevision: 2n, modRevision: 2n, version: 1 };
  beforeAll(async () => {
    await client.put("a", "1");
  });
  afterAll(async () => {
    await client.close();
  });

  it("serializes with revisions as strings and without keyBytes", async () => {
    const kv = await client.get("a");
    expect(JSON.stringify(kv)).toBe('{"key":"a","value":"1","createRevision":"2","modRevision":"2","version":1}');
    const listed = await client.list({ all: true });
    expect(roundTrip(listed)).toEqual({
      header: roundTrip(listed.header),
      kvs: [roundTrip(kv)],
      count: 1,
      more: false,
    });
    expect(roundTrip(listed.header)).toEqual({ clusterId: "7", memberId: "1", revision: "2", raftTerm: "2" });
  });

  it("is inspected on one line, however long its value is", async () => {
    expect(inspect(await client.get("a"))).toBe(
      "{ key: 'a', value: '1', createRevision: 2n, modRevision: 2n, version: 1 }",
    );
    await client
      .as(json())
      .put("long", { words: Array.from({ length: 30 }, () => "a word"), deep: { er: { est: [1] } } });
    const text = inspect(await client.as(json()).get("long"));
    expect(text).toContain("deep: { er: [Object] }");
    expect(text).not.toContain("\n");
    expect(inspect({ a: { b: { c: await client.get("a") } } })).toBe("{ a: { b: { c: [Object] } } }");
    await client.delete("long");
  });

  it("behaves as a plain object when compared, spread or cloned", async () => {
    const kv = await client.get("a");
    deepStrictEqual(kv, plain);
    deepStrictEqual({ ...kv }, plain);
    deepStrictEqual(structuredClone(kv), plain);
    expect(Object.getPrototypeOf(kv)).toBe(Object.prototype);
    expect(Reflect.ownKeys({ ...kv })).toEqual(Object.keys(plain));
  });

  it("serializes keyBytes only if the key is not valid UTF-8", async () => {
    const odd = Uint8Array.of(98, 0xff);
    await client.put(odd, "2");
    await client.put("b\uFFFD", "3");
    const { kvs } = await client.list({ prefix: "b" });
    const written = kvs.map((kv) => roundTrip(kv) as { readonly keyBytes?: string });
    expect(written.map(({ keyBytes }) => keyBytes)).toEqual([undefined, "Yv8="]);
    expect(inspect(kvs[1])).toContain("keyBytes: Uint8Array(2) [ 98, 255 ]");
    await client.delete({ prefix: "b" });
  });

  it("serializes its value as a string, as an object or, for bytes, as base64", async () => {
    await client.put("value", '{"a":[1,{"b":null}]}');
    expect(roundTrip(await client.as(json()).get("value"))).toMatchObject({ value: { a: [1, { b: null }] } });
    const large = json({ "~standard": { validate: () => ({ value: { id: 2n ** 60n, at: new Date(0) } }) } });
    const value = { id: "1152921504606846976", at: "1970-01-01T00:00:00.000Z" };
    expect(roundTrip(await client.as(large).get("value"))).toMatchObject({ value });
    await client.put("value", "AB");
    expect(roundTrip(await client.as(bytes).get("value"))).toMatchObject({ value: "QUI=" });
    await client.delete("value");
  });

  it("serializes the DecodeError in place of an undecodable value, which still throws on access", async () => {
    await client.put("bad", "no JSON");
    const kv = await client.as(json()).get("bad");
    expect(() => kv?.value).toThrow(DecodeError);
    expect(roundTrip([kv])).toMatchObject([{ key: "bad", value: { name: "DecodeError", code: "Decode", key: "bad" } }]);
    expect(inspect(kv)).toContain("value: [Getter]");
    await client.delete("bad");
  });

  it("exposes all its fields to jsonReplacer", async () => {
    const all = { ...plain, keyBytes: "YQ==", createRevision: "2", modRevision: "2" };
    expect(JSON.parse(JSON.stringify(await client.get("a"), jsonReplacer))).toEqual(all);
    const { kvs } = await client.list("a");
    expect(JSON.parse(JSON.stringify({ kvs }, jsonReplacer))).toEqual({ kvs: [all] });
  });

  it("can be serialized with withJson after it was copied", async () => {
    const copy = { ...(await client.get("a")), seen: 3n };
    expect(() => JSON.stringify(copy)).toThrow(TypeError);
    expect(roundTrip(withJson(copy))).toMatchObject({ key: "a", seen: "3" });
  });
});

describe("an error", () => {
  it("serializes with its message, and with revisions and IDs as strings", () => {
    const compacted = new CompactedError({ compactRevision: 9n, resumeRevision: 3n }, { endpoint: "a:1", attempts: 1 });
    expect(roundTrip(compacted)).toEqual({
      name: "CompactedError",
      message: "revision 3 has been compacted: the compaction revision is 9",
      code: "Compacted",
      grpcStatus: 11,
      outcome: "not-applied",
      endpoint: "a:1",
      attempts: 1,
      retryable: false,
      serverMessage: "etcdserver: mvcc: required revision has been compacted",
      compactRevision: "9",
      resumeRevision: "3",
    });
    expect(roundTrip(new LeaseLostError(7n, "expired"))).toMatchObject({ leaseId: "7", reason: "expired" });
    expect(roundTrip(new SlowConsumerError(5n))).toMatchObject({ resumeRevision: "5" });
  });

  it("omits its cause from JSON, because the cause may quote a value", () => {
    const error = new DecodeError({ key: "k", modRevision: 4n }, new Error("unexpected token in s3cret"));
    expect(roundTrip(error)).toMatchObject({ key: "k", modRevision: "4" });
    expect(JSON.stringify(error)).not.toContain("s3cret");
  });

  it("includes the current key-value pair of a conflict", async () => {
    const client = createClient({ endpoints: "store", transport: new StoreTransport() });
    await client.put("a", "1");
    const conflict = await catchError(client.put("a", "2", { ifAbsent: true }));
    expect(roundTrip(conflict)).toMatchObject({
      code: "Conflict",
      current: { key: "a", value: "MQ==", modRevision: "2" },
    });
    await client.close();
  });
});

onTargets("results", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => ({ client } = started));

  it("serializes the results of watch, follow, cache and mirror as JSON", async () => {
    const { header } = await client.put("w/a", "1");
    await client.delete("w/a");
    await using watch = client.watch({ prefix: "w/" }, { from: header.revision, previous: true });
    const events: unknown[] = [];
    for await (const batch of watch) {
      expect(roundTrip(batch)).toMatchObject({ revision: String(batch.revision) });
      events.push(...batch.events);
      if (events.length === 2) break;
    }
    const kv = { key: "w/a", value: "1", modRevision: String(header.revision) };
    expect(roundTrip(events)).toMatchObject([
      { type: "put", kv, created: true },
      { type: "delete", key: "w/a", modRevision: String(header.revision + 1n), previous: kv },
    ]);
    expect(roundTrip(events[1])).not.toHaveProperty("keyBytes");
    expect(inspect(events[1])).not.toContain("\n");
    await client.put("w/b", "2");
    const snapshot = await firstItem(client.follow({ prefix: "w/" }));
    expect(roundTrip(snapshot)).toMatchObject({ kind: "snapshot", kvs: [{ key: "w/b", value: "2" }] });
    await using cache = await createCache(client, { prefix: "w/" });
    expect(roundTrip(cache.peekList())).toMatchObject({ kvs: [{ key: "w/b" }] });
    const state = await firstItem(cache.watch({ prefix: "w/" }, { initial: "state" }));
    expect(roundTrip(state)).toMatchObject({ revision: String(state.revision), events: [{ type: "put" }] });
    const copying = mirror(client, client, { prefix: "w/", toPrefix: "copy/", mode: "copy" });
    expect(roundTrip(await firstItem(copying))).toMatchObject({ phase: "base", puts: 1 });
  });

  it("serializes the results of transactions, leases, locks, members and status calls as JSON", async () => {
    const lost: unknown[] = [];
    using _ = observe("litecd:lease:lost", (message) => lost.push(roundTrip(message)));
    const lease = await client.leases.grant(60);
    const done = await client.txn({ then: [op.put("t", "1", { lease }), op.get("t"), op.delete("gone")] });
    const id = String(lease.id);
    expect(roundTrip(done)).toMatchObject({
      succeeded: true,
      results: [{}, { kvs: [{ key: "t", lease: id }] }, { deleted: 0 }],
    });
    expect(roundTrip(lease)).toMatchObject({ id, state: "held", ttl: 60 });
    expect(roundTrip(await client.leases.list())).toEqual([id]);
    expect(roundTrip(await client.leases.timeToLive(lease.id, { keys: true }))).toMatchObject({ id, keys: ["dA=="] });
    const held = await lock(client, "l", { lease });
    expect(roundTrip(held)).toMatchObject({ lease: id, fencingToken: String(held.fencingToken), held: true });
    await held.release();
    await lease.revoke();
    expect(lost).toEqual([{ leaseId: id, reason: "revoked" }]);
    const [member] = await client.cluster.members();
    expect(roundTrip(member)).toMatchObject({ id: String(member?.id) });
    const status = await client.maintenance.status();
    expect(roundTrip(status)).toMatchObject({ leader: String(member?.id), raftTerm: String(status.raftTerm) });
    expect(roundTrip(await client.maintenance.hashKv())).toMatchObject({
      compactRevision: expect.stringMatching(/^-?\d+$/),
    });
    expect(roundTrip(await client.auth.status())).toMatchObject({
      enabled: false,
      revision: expect.stringMatching(/^\d+$/),
    });
    expect(roundTrip(await client.ready())).toMatchObject({
      leader: String(member?.id),
      endpoints: [{ learner: false }],
    });
    expect(roundTrip(await client.compact(status.header.revision))).toMatchObject({
      clusterId: String(status.header.clusterId),
    });
  });

  it("serializes each response of the raw API as JSON", async () => {
    await client.put("r", "1");
    const response = await client.raw.kv.range({ key: Buffer.from("r") });
    expect(roundTrip(response)).toMatchObject({ count: "1", kvs: [{ key: "cg==", value: "MQ==", version: "1" }] });
    await using watch = client.raw.watch({ key: Buffer.from("r") });
    expect(roundTrip(await firstItem(watch))).toMatchObject({
      created: true,
      header: { revision: expect.any(String) },
    });
  });
});
