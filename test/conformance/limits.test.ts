/** Conformance: requests at, just below and just above the size limits. */

import { expect } from "vitest";
import { PutRequest } from "../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../proto/status.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { bytes, compare, deleteOp, putOp, rangeOp } from "./message-builders.js";

const putPath = "/etcdserverpb.KV/Put";
const REQUEST_BYTES_MAX = 1_572_864;
const MESSAGE_BYTES_MAX = REQUEST_BYTES_MAX + 524_288;

/** Returns an encoded PutRequest of exactly `size` bytes. */
function encodePutOfSize(t: Context, size: number): Uint8Array {
  const make = (valueBytes: number) =>
    PutRequest.encode(PutRequest.fromPartial({ key: t.key("k"), value: Buffer.alloc(valueBytes, 0x78) })).finish();
  // The value's length prefix is a varint of one to four bytes, so this estimate can be off by one.
  const estimate = 2 * size - make(size).length;
  const message = [estimate, estimate + 1].map(make).find(({ length }) => length === size);
  if (message === undefined) throw new Error(`cannot encode a put of exactly ${size} bytes`);
  return message;
}

function tooLarge(size: number, max: number) {
  return {
    code: Code.RESOURCE_EXHAUSTED,
    message: `grpc: received message larger than max (${size} vs. ${max})`,
  };
}

conformance("Request size", (test) => {
  test("a value of 1572824 bytes under a key of 3 bytes is accepted", async (t) => {
    await t.client.put({ key: bytes("abc"), value: Buffer.alloc(1_572_824, 1) });
    expect((await t.client.range({ key: bytes("abc") })).kvs[0]?.value).toHaveLength(1_572_824);
    await t.client.deleteRange({ key: bytes("abc") });
  });

  test("a value of 1572864 bytes is rejected as too large", async (t) => {
    await t.rejects(t.client.put({ key: bytes("abc"), value: Buffer.alloc(1_572_864, 1) }), status.RequestTooLarge);
    expect((await t.client.range({ key: bytes("abc") })).count).toBe(0n);
  });

  test("a message of exactly 2 MiB passes the gRPC limit and is rejected as too large", async (t) => {
    const call = t.client.channel.callRaw(putPath, encodePutOfSize(t, MESSAGE_BYTES_MAX));
    await t.rejects(call, status.RequestTooLarge);
  });

  test("a message of 2 MiB plus one byte is rejected by gRPC with its size and the limit", async (t) => {
    const size = MESSAGE_BYTES_MAX + 1;
    const call = t.client.channel.callRaw(putPath, encodePutOfSize(t, size));
    await t.rejects(call, tooLarge(size, MESSAGE_BYTES_MAX));
  });

  test("a message of 20 MB is rejected and the connection stays open", async (t) => {
    const watch = await t.watch();
    const size = 20_000_000;
    const call = t.client.channel.callRaw(putPath, encodePutOfSize(t, size));
    await t.rejects(call, tooLarge(size, MESSAGE_BYTES_MAX));
    await t.put("a", "v");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=v @1"]);
  });

  test("the limit applies to the whole request, including the key", async (t) => {
    const key = Buffer.concat([bytes(t.prefix), Buffer.alloc(REQUEST_BYTES_MAX, 0x6b)]);
    await t.rejects(t.client.put({ key }), status.RequestTooLarge);
    await t.rejects(t.client.deleteRange({ key }), status.RequestTooLarge);
  });

  test("a key of one megabyte is accepted", async (t) => {
    const key = Buffer.concat([bytes(t.prefix), Buffer.alloc(1_000_000, 0x6b)]);
    await t.client.put({ key, value: bytes("v") });
    expect((await t.client.range({ key })).kvs[0]?.key).toHaveLength(key.length);
    expect((await t.client.deleteRange({ key })).deleted).toBe(1n);
  });

  test("the limit applies to a txn as a whole", async (t) => {
    const half = "x".repeat(REQUEST_BYTES_MAX / 2);
    const success = [putOp(t.key("a"), half), putOp(t.key("b"), half)];
    await t.rejects(t.client.txn({ success }), status.RequestTooLarge);
    const failure = [putOp(t.key("c"), half)];
    await t.rejects(t.client.txn({ success: [putOp(t.key("a"), half)], failure }), status.RequestTooLarge);
    const compares = [compare(t.key("a")).value("=", half), compare(t.key("b")).value("=", half)];
    await t.rejects(t.client.txn({ compare: compares, success: [deleteOp(t.key("a"))] }), status.RequestTooLarge);
    expect((await t.list()).count).toBe(0n);
  });

  test("the limit does not apply to a range or a read-only txn", async (t) => {
    const key = Buffer.alloc(REQUEST_BYTES_MAX + 1000, 0x6b);
    expect((await t.client.range({ key })).count).toBe(0n);
    expect((await t.client.txn({ success: [rangeOp(key)] })).responses).toHaveLength(1);
  });

  test("validation errors take precedence over the size limit", async (t) => {
    await t.rejects(t.client.put({ value: Buffer.alloc(REQUEST_BYTES_MAX + 100) }), status.EmptyKey);
  });

  test("returns a large prev_kv", async (t) => {
    const value = "x".repeat(1_500_000);
    await t.put("a", value);
    expect((await t.put("a", "", { prevKv: true })).prevKv?.value).toHaveLength(1_500_000);
  });

  test("accepts 128 ops that nearly reach the request limit", async (t) => {
    const value = "x".repeat(12_000);
    const success = Array.from({ length: 128 }, (_, index) => putOp(t.key(`k${index}`), value));
    expect((await t.client.txn({ success })).responses).toHaveLength(128);
    expect((await t.list({ countOnly: true })).count).toBe(128n);
  });
});

conformance("Request size with max-request-bytes", (test) => {
  const flags = { fresh: { "max-request-bytes": "10000" } };

  test(
    "the flag sets the request limit",
    async (t) => {
      await t.put("a", "x".repeat(9_900));
      await t.rejects(t.put("a", "x".repeat(10_000)), status.RequestTooLarge);
    },
    flags,
  );

  test(
    "the gRPC message limit stays 512 KiB above the request limit",
    async (t) => {
      const max = 10_000 + 524_288;
      const at = t.client.channel.callRaw(putPath, encodePutOfSize(t, max));
      await t.rejects(at, status.RequestTooLarge);
      const above = t.client.channel.callRaw(putPath, encodePutOfSize(t, max + 1));
      await t.rejects(above, tooLarge(max + 1, max));
    },
    flags,
  );

  test(
    "a larger limit admits a 3 MB value, which watch and range return",
    async (t) => {
      const watch = await t.watch();
      await t.put("a", "x".repeat(3_000_000));
      expect((await watch.events(1))[0]?.kv?.value).toHaveLength(3_000_000);
      expect((await t.get("a")).kvs[0]?.value).toHaveLength(3_000_000);
    },
    { fresh: { "max-request-bytes": "4000000" } },
  );
});
