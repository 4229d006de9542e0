/** Conformance: put. */

import { expect } from "vitest";
import { status } from "../../../proto/status.js";
import { conformance } from "../harness.js";
import { bytes, getHeader } from "../message-builders.js";

conformance("KV put", (test) => {
  test("the first put of a key creates it: version 1, create = mod = header revision", async (t) => {
    const response = await t.put("a", "v");
    expect(t.since(getHeader(response).revision)).toBe(1);
    const { kvs } = await t.get("a");
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "v", created: 1, modified: 1, version: 1, lease: 0n });
  });

  test("a second put keeps the create revision and increments the version", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    const { kvs } = await t.get("a");
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "two", created: 1, modified: 2, version: 2, lease: 0n });
  });

  test("a put of the same value still increments the revision", async (t) => {
    await t.put("a", "same");
    await t.put("a", "same");
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ modified: 2, version: 2 });
  });

  test("a put after a delete starts a new generation", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    await t.del("a");
    await t.put("a", "three");
    const { kvs } = await t.get("a");
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "three", created: 4, modified: 4, version: 1, lease: 0n });
  });

  test("omits prev_kv unless it is requested", async (t) => {
    await t.put("a", "one");
    expect((await t.put("a", "two")).prevKv).toBeUndefined();
  });

  test("prev_kv returns the previous state of the key", async (t) => {
    await t.put("a", "one");
    const { prevKv } = await t.put("a", "two", { prevKv: true });
    expect(t.summarize(prevKv)).toEqual({ key: "a", value: "one", created: 1, modified: 1, version: 1, lease: 0n });
  });

  test("prev_kv is absent for a new key and after a delete", async (t) => {
    expect((await t.put("a", "one", { prevKv: true })).prevKv).toBeUndefined();
    await t.del("a");
    expect((await t.put("a", "two", { prevKv: true })).prevKv).toBeUndefined();
  });

  test("prev_kv includes the key's previous lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "one", { lease });
    const { prevKv } = await t.put("a", "two", { prevKv: true });
    expect(prevKv?.lease).toBe(lease);
  });

  test("concurrent puts get distinct, consecutive revisions", async (t) => {
    const names = Array.from({ length: 50 }, (_, index) => `k${index}`);
    const responses = await Promise.all(names.map((name) => t.put(name)));
    const revisions = responses.map((response) => t.since(getHeader(response).revision)).toSorted((a, b) => a - b);
    expect(revisions).toEqual(names.map((_, index) => index + 1));
  });

  test("each put's header revision is its key's mod revision, even with others in flight", async (t) => {
    const names = Array.from({ length: 20 }, (_, index) => `k${index}`);
    const responses = await Promise.all(names.map((name) => t.put(name)));
    for (const [index, name] of names.entries()) {
      expect((await t.get(name)).kvs[0]?.modRevision).toBe(responses[index]?.header?.revision);
    }
  });

  test("rejects an empty key", async (t) => {
    await t.rejects(t.client.put({ value: bytes("v") }), status.EmptyKey);
  });

  test("reports an empty key before any other error", async (t) => {
    await t.rejects(t.client.put({ value: bytes("v"), ignoreValue: true }), status.EmptyKey);
    await t.rejects(t.client.put({ lease: 77, ignoreLease: true }), status.EmptyKey);
  });

  test("ignore_value keeps the value and increments the revision", async (t) => {
    await t.put("a", "kept");
    await t.put("a", "", { ignoreValue: true });
    expect(t.summarize((await t.get("a")).kvs[0])).toEqual({
      key: "a",
      value: "kept",
      created: 1,
      modified: 2,
      version: 2,
      lease: 0n,
    });
  });

  test("ignore_value can change only the lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "kept");
    await t.put("a", "", { ignoreValue: true, lease });
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ value: "kept", lease });
  });

  test("rejects ignore_value with a value", async (t) => {
    await t.put("a", "v");
    await t.rejects(t.put("a", "w", { ignoreValue: true }), status.ValueProvided);
    expect(t.summarize((await t.get("a")).kvs[0])?.value).toBe("v");
  });

  test("rejects ignore_value on a missing key", async (t) => {
    await t.rejects(t.put("a", "", { ignoreValue: true }), status.KeyNotFound);
    expect(await t.revision()).toBe(t.base);
  });

  test("rejects ignore_value on a deleted key", async (t) => {
    await t.put("a", "v");
    await t.del("a");
    await t.rejects(t.put("a", "", { ignoreValue: true }), status.KeyNotFound);
  });

  test("ignore_lease keeps the lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "one", { lease });
    await t.put("a", "two", { ignoreLease: true });
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ value: "two", lease });
  });

  test("ignore_lease does not attach a lease to a key that has none", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two", { ignoreLease: true });
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ value: "two", lease: 0n });
  });

  test("rejects ignore_lease with a lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "v");
    await t.rejects(t.put("a", "w", { ignoreLease: true, lease }), status.LeaseProvided);
  });

  test("rejects ignore_lease on a missing key", async (t) => {
    await t.rejects(t.put("a", "v", { ignoreLease: true }), status.KeyNotFound);
  });

  test("ignore_value and ignore_lease together create a new version with the same value and lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "v", { lease });
    await t.put("a", "", { ignoreLease: true, ignoreValue: true });
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ value: "v", lease, version: 2 });
  });

  test("reports the value error first when both ignore flags are misused", async (t) => {
    await t.rejects(t.put("a", "v", { ignoreValue: true, ignoreLease: true, lease: 5 }), status.ValueProvided);
  });

  test("rejects an unknown lease and writes nothing", async (t) => {
    await t.rejects(t.put("a", "v", { lease: 4242 }), status.LeaseNotFound);
    expect((await t.get("a")).count).toBe(0n);
    expect(await t.revision()).toBe(t.base);
  });

  test("rejects an unknown negative lease", async (t) => {
    await t.rejects(t.put("a", "v", { lease: -4242 }), status.LeaseNotFound);
  });

  test("reports an unknown lease before a missing key", async (t) => {
    await t.rejects(t.put("a", "", { lease: 4242, ignoreValue: true }), status.LeaseNotFound);
  });

  test("a put without lease detaches the key from its lease", async (t) => {
    const lease = await t.grant();
    await t.put("a", "one", { lease });
    await t.put("a", "two");
    expect(t.summarize((await t.get("a")).kvs[0])?.lease).toBe(0n);
    expect((await t.client.leaseTimeToLive({ ID: lease, keys: true })).keys).toEqual([]);
  });

  test("a put with another lease moves the key to it", async (t) => {
    const [first, second] = [await t.grant(), await t.grant()];
    await t.put("a", "one", { lease: first });
    await t.put("a", "two", { lease: second });
    expect((await t.client.leaseTimeToLive({ ID: first, keys: true })).keys).toEqual([]);
    const { keys } = await t.client.leaseTimeToLive({ ID: second, keys: true });
    expect(keys.map((key) => t.name(key))).toEqual(["a"]);
  });

  test("round-trips all 256 byte values", async (t) => {
    const value = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    await t.client.put({ key: t.key("a"), value });
    expect(Buffer.from((await t.get("a")).kvs[0]?.value ?? [])).toEqual(value);
  });

  test("a put is visible to the next linearizable range", async (t) => {
    for (let round = 0; round < 20; round += 1) {
      await t.put("a", String(round));
      expect(t.summarize((await t.get("a")).kvs[0])?.value).toBe(String(round));
    }
  });

  test("an acknowledged put is visible to every later read under concurrent load", async (t) => {
    const names = Array.from({ length: 16 }, (_, at) => `k${at}`);
    await Promise.all(
      names.map(async (name) => {
        for (let round = 0; round < 25; round += 1) {
          await t.put(name, String(round));
          const reads = [true, false].map((serializable) => t.get(name, { serializable }));
          const seen = (await Promise.all(reads)).map(({ kvs }) => t.summarize(kvs[0])?.value);
          expect(seen).toEqual([String(round), String(round)]);
        }
      }),
    );
  });
});
