/** Validation of keys, values, ranges and leases: every kind of byte buffer is accepted, and invalid arguments are rejected. */
import { runInNewContext } from "node:vm";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { campaign, lock, stm } from "../../src/client/concurrency/index.js";
import { bytes, cmp, createClient, type EtcdClient, json, keepRegistered, op, utf8 } from "../../src/client/index.js";
import { mirror } from "../../src/client/mirror/index.js";
import { StoreTransport } from "../support/clients/store-transport.js";

let transport: StoreTransport;
let client: EtcdClient;
beforeEach(() => {
  transport = new StoreTransport();
  client = createClient({ endpoints: "store", transport });
});
afterEach(async () => {
  await client.close();
});

/** Puts the value and returns the error as a string. */
const failureText = async (value: unknown): Promise<string> => client.put("a", untyped(value)).then(() => "", String);

/** Bypasses the type checker, to pass values as plain JavaScript could. */
const untyped = (argument: unknown): never => argument as never;
const unawaited = (): Promise<string> => Promise.resolve("value");
const codePoints = Uint16Array.of(0x4100, 0x4241, 0x4443, 0x4500);
const inside = codePoints.subarray(1, 3);

const byteBuffers: readonly [string, unknown, string][] = [
  ["a Buffer", Buffer.from("grüße"), "grüße"],
  ["an ArrayBuffer", Uint8Array.of(65, 66).buffer, "AB"],
  ["a SharedArrayBuffer", new SharedArrayBuffer(2), "\0\0"],
  ["a DataView", new DataView(Uint8Array.of(65, 66, 67).buffer, 1, 1), "B"],
  ["a subarray of a Uint16Array", inside, "ABCD"],
  ["a Uint8Array from another realm", runInNewContext("Uint8Array.of(65, 66)"), "AB"],
];

const invalidArguments: readonly [string, unknown][] = [
  ["undefined", undefined],
  ["null", null],
  ["an object", { a: 1 }],
  ["an array", ["a"]],
  ["a Promise", unawaited()],
  ["a function", () => "a"],
  ["a symbol", Symbol("a")],
];

describe("a value", () => {
  it.each(byteBuffers)("that is %s is stored as its bytes", async (_kind, value, text) => {
    await client.put("default", untyped(value));
    await client.as(bytes).put("bytes", untyped(value));
    await client.txn({ then: [op.put("txn", untyped(value))] });
    await client.raw.kv.put({ key: utf8.encode("raw"), value: untyped(value) });
    const { kvs } = await client.list({ all: true });
    expect(kvs.map((kv) => `${kv.key}=${kv.value}`)).toEqual(
      ["bytes", "default", "raw", "txn"].map((key) => `${key}=${text}`),
    );
    const guard = { if: [cmp.value("txn").equal(untyped(value))], then: [] };
    expect((await client.txn(guard)).succeeded).toBe(true);
  });

  it.each([
    [12, "12"],
    [1.5, "1.5"],
    [7n, "7"],
    [true, "true"],
  ])("%s is stored as a string", async (value, text) => {
    await client.put("a", untyped(value));
    await client.txn({ then: [op.put("b", untyped(value))] });
    expect((await client.list({ all: true })).kvs.map((kv) => kv.value)).toEqual([text, text]);
  });

  it.each(invalidArguments)("that is %s throws a TypeError before anything is sent", async (kind, value) => {
    const argument = untyped(value);
    const refused = new RegExp(`^a value must be a string or bytes, not ${kind}: `);
    const puts = [
      () => client.put("a", argument),
      () => client.put("a", argument, { ifAbsent: true }),
      () => client.as(bytes).put("a", argument),
      () => client.as({ encode: () => argument, decode: () => 1 }).put("a", 1),
      () =>
        client.txn({
          then: [{ kind: "put", key: "a", value: value === undefined ? untyped(null) : argument, options: {} }],
        }),
      async () => client.txn({ then: [op.put("a", argument)] }),
      () => client.txn({ if: [cmp.value("a").equal(argument)], then: [] }),
      () => stm(client, async (transaction) => transaction.put("a", argument)),
      () => keepRegistered(client, "a", argument),
    ];
    for (const put of puts) {
      const failure = await put().then(
        () => undefined,
        (error: unknown) => error,
      );
      expect(failure).toBeInstanceOf(TypeError);
      expect((failure as TypeError).message).toMatch(
        value === undefined ? /^a value must be a string or bytes, not / : refused,
      );
    }
    expect(transport.requests).toEqual([]);
  });

  it("that is invalid gets an error that suggests a fix and omits its content", async () => {
    expect(await failureText(unawaited())).toContain("not a Promise: await it first");
    expect(await failureText({ secret: "s3cret" })).toContain(
      "not an object: convert it to a string, or use a codec such as json()",
    );
    expect(await failureText({ secret: "s3cret" })).not.toContain("s3cret");
    expect(await failureText(undefined)).toContain('not undefined: use "" for an empty value');
  });

  it("that is a Promise is rejected by the json codec", async () => {
    const documents = client.as(json());
    await documents.put("a", { a: [1] });
    expect((await documents.get("a"))?.value).toEqual({ a: [1] });
    await expect(documents.put("a", unawaited())).rejects.toThrow(
      "cannot encode an instance of Promise as JSON: await it first",
    );
    expect((await documents.get("a"))?.value).toEqual({ a: [1] });
  });
});

describe("a key", () => {
  it.each(byteBuffers)("that is %s is used as its bytes", async (_kind, key, text) => {
    const argument = untyped(key);
    await client.put(argument, "1");
    expect(await client.get(text)).toMatchObject({ value: "1" });
    expect(await client.get(argument)).toMatchObject({ key: text });
    expect(await client.count({ prefix: argument })).toBe(1);
    expect(await client.namespace(argument).put("/in", "2")).toMatchObject({});
    expect(await client.get(`${text}/in`)).toMatchObject({ value: "2" });
    expect(await stm(client, (transaction) => transaction.get(argument))).toBe("1");
    expect((await client.delete(argument, { ifRevision: 2n })).deleted).toBe(1);
  });

  it.each([...invalidArguments, ["a number", 5], ["a boolean", false]])(
    "that is %s throws a TypeError before anything is sent",
    async (_kind, key) => {
      const argument = untyped(key);
      const calls: (() => unknown)[] = [
        () => client.put(argument, "1"),
        () => client.get(argument),
        () => client.bind(argument, "none"),
        () => client.delete(argument),
        () => client.list(argument),
        () => client.list({ prefix: argument }),
        () => client.list({ from: argument }),
        () => client.scan(argument)[Symbol.asyncIterator]().next(),
        () => client.txn({ then: [op.get(argument)] }),
        () => client.txn({ if: [cmp.exists(argument)], then: [] }),
        () => client.watch(argument),
        () => client.namespace(argument),
        () => client.auth.roles.grant("role", { kind: "read", range: argument }),
        () => keepRegistered(client, argument, "1"),
        () => lock(client, argument),
        () => campaign(client, argument, "1"),
        () => stm(client, (transaction) => transaction.get(argument)),
        () => mirror(client, client, { toPrefix: argument ?? untyped({}) }).next(),
        () => createCache(client, { prefix: argument }),
        () => createCache(client, argument),
      ];
      for (const call of calls) {
        const failure = await Promise.resolve()
          .then(call)
          .then(
            () => undefined,
            (error: unknown) => error,
          );
        expect(failure, String(call)).toBeInstanceOf(TypeError);
        expect((failure as TypeError).message, String(call)).toMatch(
          /^a (key|range) must be .*, (not |but the object has none of these fields)/,
        );
      }
      expect(transport.requests).toEqual([]);
    },
  );
});

describe("a range", () => {
  it("selects all keys only if all is true", async () => {
    await client.put("a", "1");
    for (const range of [{ all: false }, { all: undefined }, {}, { prefx: "a" }]) {
      await expect(client.delete(untyped(range))).rejects.toThrow(
        /^a range must be a key, \{ prefix \}, \{ from, to \} or /,
      );
    }
    expect(await client.count({ all: true })).toBe(1);
  });

  it("is rejected where a single key is required", async () => {
    await expect(client.get(untyped({ prefix: "a" }))).rejects.toThrow(
      "get() takes a single key; use list() to read a range",
    );
  });
});

describe("a lease", () => {
  it.each([
    ["a Promise", unawaited()],
    ["a number", 5],
    ["a string", "7"],
    ["null", null],
    ["an object", {}],
  ])("that is %s is rejected, so no key is written without an expiry", async (kind, lease) => {
    const argument = untyped(lease);
    const refused = new RegExp(`^lease must be the result of leases.grant\\(\\) .*, not ${kind}$`);
    await expect(client.put("a", "1", { lease: argument })).rejects.toThrow(refused);
    await expect(client.txn({ then: [op.put("a", "1", { lease: argument })] })).rejects.toThrow(refused);
    await expect(client.bind("a", argument)).rejects.toThrow(refused);
    expect(transport.requests).toEqual([]);
  });

  it("that was not awaited is rejected in a comparison instead of being treated as 0", () => {
    expect(() => cmp.lease("a").equal(untyped(unawaited()))).toThrow("not a Promise");
    expect(() => cmp.modRevision("a").equal(untyped({ modRevision: 7n }))).toThrow("not an object");
  });
});
