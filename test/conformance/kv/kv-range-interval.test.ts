/** Conformance: the keys that a range selects, and the fields of its response. */

import { expect } from "vitest";
import { status } from "../../../proto/status.js";
import { conformance } from "../harness.js";
import { bytes, FROM_KEY, getHeader } from "../message-builders.js";

const NO_BYTES = new Uint8Array(0);

conformance("KV range: intervals", (test) => {
  test("an empty range_end selects exactly the key", async (t) => {
    await t.putAll("a", "aa", "b");
    const { kvs, count, more } = await t.get("a");
    expect({ names: t.names(kvs), count, more }).toEqual({ names: ["a"], count: 1n, more: false });
  });

  test("a missing key gives no kvs, count 0 and a header with the current revision", async (t) => {
    await t.put("other");
    const response = await t.get("missing");
    expect(response.kvs).toEqual([]);
    expect(response.count).toBe(0n);
    expect(t.since(getHeader(response).revision)).toBe(1);
  });

  test("every field of a fresh key is set", async (t) => {
    await t.put("a", "v");
    const { kvs } = await t.get("a");
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "v", created: 1, modified: 1, version: 1, lease: 0n });
  });

  test("[key, range_end) includes its start and excludes its end", async (t) => {
    await t.putAll("a", "b", "c", "d");
    const { kvs, count } = await t.between("b", "d");
    expect(t.names(kvs)).toEqual(["b", "c"]);
    expect(count).toBe(2n);
  });

  test("an interval may begin and end at keys that do not exist", async (t) => {
    await t.putAll("a", "c", "e");
    expect(t.names((await t.between("b", "d")).kvs)).toEqual(["c"]);
  });

  test("range_end equal to key returns an empty result", async (t) => {
    await t.putAll("a", "b");
    const { kvs, count, more } = await t.between("a", "a");
    expect({ kvs, count, more }).toEqual({ kvs: [], count: 0n, more: false });
  });

  test("range_end below key returns an empty result", async (t) => {
    await t.putAll("a", "b");
    expect((await t.between("b", "a")).count).toBe(0n);
  });

  test("range_end of one zero byte selects every key at or after key", async (t) => {
    await t.putAll("a", "b", "c");
    const { kvs } = await t.client.range({ key: t.key("b"), rangeEnd: FROM_KEY });
    expect(t.names(kvs).slice(0, 2)).toEqual(["b", "c"]);
  });

  test("range_end of one zero byte reaches beyond the prefix of key", async (t) => {
    await t.client.put({ key: bytes("zz-last"), value: bytes("v") });
    await t.put("a");
    const { kvs } = await t.client.range({ key: t.key("a"), rangeEnd: FROM_KEY });
    expect(t.names(kvs).at(-1)).toBe("zz-last");
    await t.client.deleteRange({ key: bytes("zz-last") });
  });

  test(
    "key and range_end of one zero byte select every key",
    async (t) => {
      for (const key of ["\x01", "a", "~"]) await t.client.put({ key: bytes(key), value: bytes("v") });
      await t.client.put({ key: Buffer.from([0]), value: bytes("v") });
      await t.client.put({ key: Buffer.from([0xff, 0xff]), value: bytes("v") });
      const { kvs, count } = await t.client.range({ key: FROM_KEY, rangeEnd: FROM_KEY });
      expect(count).toBe(5n);
      expect(kvs.map((kv) => Buffer.from(kv.key).toString("hex"))).toEqual(["00", "01", "61", "7e", "ffff"]);
    },
    { fresh: true },
  );

  test("range_end of two zero bytes is an ordinary bound", async (t) => {
    await t.put("a");
    const { count } = await t.client.range({ key: t.key("a"), rangeEnd: Buffer.from([0, 0]) });
    expect(count).toBe(0n);
  });

  test("range_end that only starts with a zero byte is an ordinary bound", async (t) => {
    await t.put("a");
    const { count } = await t.client.range({ key: t.key("a"), rangeEnd: Buffer.from([0, 1]) });
    expect(count).toBe(0n);
  });

  test("a prefix query returns the prefix itself and every key that starts with it", async (t) => {
    await t.putAll("a", "ab", "abc", "ac", "b");
    const { kvs } = await t.between("ab", "ac");
    expect(t.names(kvs)).toEqual(["ab", "abc"]);
  });

  test("keys are ordered bytewise, with a prefix before its extensions", async (t) => {
    const parts = [[0x61], [0x61, 0x00], [0x61, 0x61], [0x7f], [0x80], [0xff], [0xff, 0xff], [0x00]];
    for (const part of parts) {
      await t.client.put({ key: Buffer.concat([bytes(t.prefix), Buffer.from(part)]), value: bytes("v") });
    }
    const { kvs } = await t.list();
    const tails = kvs.map((kv) => Buffer.from(kv.key).subarray(t.prefix.length).toString("hex"));
    expect(tails).toEqual(["00", "61", "6100", "6161", "7f", "80", "ff", "ffff"]);
  });

  test("round-trips keys that are not valid UTF-8", async (t) => {
    const key = Buffer.concat([bytes(t.prefix), Buffer.from([0xc3, 0x28, 0xff, 0x00, 0xfe])]);
    await t.client.put({ key, value: Buffer.from([0xff, 0x00]) });
    const { kvs } = await t.client.range({ key });
    expect(Buffer.from(kvs[0]?.key ?? NO_BYTES)).toEqual(key);
    expect(Buffer.from(kvs[0]?.value ?? NO_BYTES)).toEqual(Buffer.from([0xff, 0x00]));
  });

  test("a deleted key is neither returned nor counted", async (t) => {
    await t.putAll("a", "b", "c");
    await t.del("b");
    const { kvs, count } = await t.list();
    expect(t.names(kvs)).toEqual(["a", "c"]);
    expect(count).toBe(2n);
  });

  test("rejects an empty key", async (t) => {
    await t.rejects(t.client.range({}), status.EmptyKey);
  });

  test("rejects an empty key even with a range_end", async (t) => {
    await t.rejects(t.client.range({ rangeEnd: bytes("z") }), status.EmptyKey);
    await t.rejects(t.client.range({ rangeEnd: FROM_KEY }), status.EmptyKey);
  });

  test("reports an empty key before an invalid revision", async (t) => {
    await t.rejects(t.client.range({ revision: 1n << 40n }), status.EmptyKey);
  });

  test("an empty value reads back as empty", async (t) => {
    await t.put("a", "");
    const { kvs } = await t.get("a");
    expect(kvs[0]?.value.length).toBe(0);
    expect(kvs[0]?.version).toBe(1n);
  });

  test("returns a range larger than gRPC's default 4 MiB message limit", async (t) => {
    const value = "x".repeat(1_000_000);
    for (const name of ["a", "b", "c", "d", "e"]) await t.put(name, value);
    const { kvs } = await t.list();
    expect(kvs.map((kv) => kv.value.length)).toEqual([1_000_000, 1_000_000, 1_000_000, 1_000_000, 1_000_000]);
  });

  test("returns 3000 keys in order with the correct count", async (t) => {
    await t.putBatched(3000);
    const { kvs, count } = await t.list({ keysOnly: true });
    expect(count).toBe(3000n);
    expect(t.names(kvs)).toEqual(Array.from({ length: 3000 }, (_, index) => `k${index}`).toSorted());
  });
});
