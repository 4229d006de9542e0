/** In every function that takes a range, the range selects only the keys that satisfy all of its fields. */

import { beforeEach, describe, expect, it } from "vitest";
import { keyRangeToInterval } from "../../../src/admin/keys/ranges.js";
import { contains, keyText, rangeToInterval } from "../../../src/base/keys/keys.js";
import { createCache } from "../../../src/client/cache/index.js";
import { stm } from "../../../src/client/concurrency/index.js";
import { cmp, createClient, type EtcdClient, type KeyRange, op } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { rangeInside, wireRange } from "../../../src/client/ranges.js";
import { fc } from "../../support/fast-check.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withServer } from "../on-targets.js";
import { take } from "../watch/watch-events.js";

const keys = ["lob", "log/2024", "log/2025", "log/2026", "loh"];
const middle = { prefix: "log/", from: "log/2025", to: "log/2026" };
const emptyRanges: readonly KeyRange[] = [
  { prefix: "log/", to: "" },
  { prefix: "log/", to: "\0" },
  { prefix: "log/", to: "log/" },
  { prefix: "log/", from: "m" },
  { prefix: "log/", from: "log/2025", to: "log/2025" },
  { from: "log/2026", to: "log/2025" },
];
const names = (kvs: readonly { readonly key: string }[]): string[] => kvs.map(({ key }) => key);
const someBytes = (minLength: number) =>
  fc.array(fc.constantFrom(0, 1, 254, 255), { minLength, maxLength: 2 }).map((all) => Buffer.from(all));
const untyped = (value: unknown): never => value as never;

describe("a range with several fields", () => {
  it("selects the intersection of the fields on the wire, in a namespace and as an interval", () => {
    const anyRange = fc.record(
      { prefix: someBytes(0), from: someBytes(0), to: someBytes(0) },
      { requiredKeys: ["prefix"] },
    );
    const property = fc.property(anyRange, someBytes(1), someBytes(0), (range, key, namespace) => {
      const { prefix, from = Buffer.alloc(0), to } = range;
      const expected =
        key.subarray(0, prefix.length).equals(prefix) &&
        key.compare(from) >= 0 &&
        (to === undefined || key.compare(to) < 0);
      const wire = wireRange(range);
      const inside = rangeInside(namespace, wire);
      expect(contains(rangeToInterval(wire.key, wire.rangeEnd), keyText(key))).toBe(expected);
      expect(contains(rangeToInterval(inside.key, inside.rangeEnd), keyText(Buffer.concat([namespace, key])))).toBe(
        expected,
      );
      expect(contains(keyRangeToInterval(range), keyText(key))).toBe(expected);
    });
    fc.assert(property, { numRuns: 3_000, seed: 1 });
  });

  it("is narrowed by other fields when all is true", () => {
    expect(wireRange(untyped({ all: true, prefix: "a" }))).toEqual(wireRange({ prefix: "a" }));
    expect(wireRange(untyped({ all: true, to: "b" }))).toEqual(wireRange({ from: "", to: "b" }));
  });

  it("is rejected if a field is unknown or has no valid value", () => {
    expect(() => wireRange(untyped({ prefix: "a", end: "ab" }))).toThrow('unknown range field "end"');
    expect(() => wireRange(untyped({ from: "a", limit: 1 }))).toThrow('unknown range field "limit"');
    expect(() => wireRange(untyped({ prefix: undefined, from: "a" }))).toThrow(TypeError);
    expect(() => wireRange(untyped({ prefix: "a", to: null }))).toThrow(TypeError);
  });
});

onTargets("a prefix with bounds", (target) => {
  let client: EtcdClient;
  const stored = async (): Promise<string[]> => names((await client.list({ all: true })).kvs);
  withServer(target, (started) => ({ client } = started));
  beforeEach(async () => {
    await client.delete({ all: true });
    await client.txn({ then: keys.map((key) => op.put(key, key)) });
  });

  it("limits reads", async () => {
    expect(names((await client.list({ prefix: "log/", from: "log/2026" })).kvs)).toEqual(["log/2026"]);
    expect(await client.count({ prefix: "log/", from: "a", to: "z" })).toBe(3);
    expect(await client.count({ prefix: "log/", from: undefined, to: undefined })).toBe(3);
    expect([(await client.first(middle))?.key, (await client.last(middle))?.key]).toEqual(["log/2025", "log/2025"]);
    const scanned = [];
    for await (const kv of client.scan({ prefix: "log/", to: "log/2026" }, { pageSize: 1 })) scanned.push(kv.key);
    expect(scanned).toEqual(["log/2024", "log/2025"]);
  });

  it("limits deletes, also in a namespace", async () => {
    await client.delete({ prefix: "log/", to: "log/2025" });
    await client.namespace("lo").delete({ prefix: "g/", from: "g/2026" });
    expect(await stored()).toEqual(["lob", "log/2025", "loh"]);
  });

  it("limits the compares and operations of a transaction", async () => {
    const done = await client.txn({
      if: [cmp.value(middle).equal("log/2025")],
      then: [op.get(middle), op.delete(middle)],
    });
    expect(done).toMatchObject({ succeeded: true, results: [{ count: 1 }, { deleted: 1 }] });
  });

  it("limits watches", async () => {
    await using watch = client.watch(middle);
    await watch.started;
    await client.delete({ all: true });
    expect(await take(watch, 1)).toMatchObject([{ events: [{ key: "log/2025" }] }]);
  });

  it("limits a cache and reads from it", async () => {
    await using cache = await createCache(client, { prefix: "log/", from: "log/2025" });
    expect(names((await cache.list(undefined, { consistency: "linearizable" })).kvs)).toEqual(["log/2025", "log/2026"]);
    expect(names(cache.peekList(middle).kvs)).toEqual(["log/2025"]);
    expect(() => cache.peek("log/2024")).toThrow(RangeError);
    for (const range of emptyRanges) expect(cache.peekList(range).kvs).toEqual([]);
  });

  it("limits what stm lists, including its own writes, and detects conflicts in each range", async () => {
    let attempts = 0;
    const listed = await stm(client, async (tx) => {
      tx.put("log/2027", "new");
      const lists = [await tx.list({ prefix: "log/", to: "log/2025" }), await tx.list(middle)];
      if (++attempts === 1) await client.put("log/2023", "concurrent");
      return lists.map(names);
    });
    expect(listed).toEqual([["log/2023", "log/2024"], ["log/2025"]]);
  });

  it("selects nothing if the intersection is empty", async () => {
    for (const range of emptyRanges) {
      expect(await client.count(range)).toBe(0);
      expect(await client.delete(range)).toMatchObject({ deleted: 0 });
      await client.txn({ then: [op.delete(range), op.put("log/2026", "again")] });
      await expect(client.watch(range).started).rejects.toThrow(/range is empty/);
      await expect(createCache(client, range)).rejects.toThrow(/cache range cannot contain any key/);
    }
    await client.namespace("log/").delete({ prefix: "", to: "\0" });
    expect(await stored()).toEqual(keys);
  });

  it("is rejected if passed as options, before anything is read or deleted", async () => {
    await using cache = await createCache(client, { all: true });
    const flag = untyped({ prefix: true });
    const calls = [
      () => client.list("log/", flag),
      () => client.get("log/", flag),
      () => client.count("log/", untyped({ fromKey: true })),
      () => client.scan("log/", untyped({ rangeEnd: "log0" })),
      () => client.delete({ prefix: "log/" }, untyped({ to: "log/2025" })),
      () => client.delete({ all: true }, untyped({ prefix: "log/" })),
      () => client.delete({ from: "log/" }, untyped({ prefix: "log/" })),
      () => client.delete({ from: "log/2025", to: "m" }, untyped({ prefix: "log/" })),
      () => client.delete({ prefix: "log/" }, untyped({ limit: 1 })),
      () => client.delete({ prefix: "log/" }, untyped({ end: "log/2025" })),
      () => client.delete({ prefix: "log/" }, untyped({ range: { to: "log/2025" } })),
      () => op.delete({ prefix: "log/" }, untyped({ modRevision: { max: 2n } })),
      () => client.list("log/", untyped({ isPrefix: true })),
      () => client.watch("log/", flag),
      () => client.follow("log/", flag),
      () => client.history("log/", flag),
      () => op.get("log/", flag),
      () => op.delete({ prefix: "log/" }, untyped({ from: "log/2026" })),
      () => createCache(client, "log/", flag),
      () => cache.list("log/", flag),
      () => Reflect.apply(cache.peekList.bind(cache), undefined, ["log/", flag]),
      () => Reflect.apply(cache.peek.bind(cache), undefined, ["log/", flag]),
      () => Reflect.apply(cache.lastGood.bind(cache), undefined, ["log/", flag]),
      ...Object.values(cmp).map((guard) => () => Reflect.apply(guard, undefined, ["log/", flag])),
      () => stm(client, (tx) => Reflect.apply(tx.list.bind(tx), undefined, ["log/", flag])),
      () => stm(client, (tx) => Reflect.apply(tx.get.bind(tx), undefined, ["log/", flag])),
      () => stm(client, (tx) => Reflect.apply(tx.delete.bind(tx), undefined, ["log/", flag])),
      () => mirror(client, client, untyped({ prefix: "log/", toPrefix: "x/", to: "log/2025" })).next(),
      () => client.auth.roles.grant("r", untyped({ kind: "read", range: "log/", prefix: true })),
      () => client.auth.roles.revoke("r", "log/", flag),
    ];
    for (const call of calls)
      await expect((async () => await call())(), String(call)).rejects.toThrow(/ has no option "/);
    await expect(client.delete({ prefix: "log/" }, untyped("log/2025"))).rejects.toThrow("no further argument");
    expect(await stored()).toEqual(keys);
  });

  it("accepts the further arguments that map passes to a compare", () => {
    expect(keys.map(cmp.exists)).toHaveLength(keys.length);
  });
});

onTargets("a permission on a prefix with bounds", (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client } = started), { flags: ["--bcrypt-cost=4"] });

  it("covers only the intersection", async () => {
    const { users, roles } = client.auth;
    for (const name of ["root", "guest"]) {
      await users.add(name, { password: name });
      await roles.add(name);
      await users.grant(name, name);
    }
    await roles.grant("guest", [
      { kind: "write", range: middle },
      { kind: "read", range: { prefix: "log/" } },
    ]);
    await client.auth.enable();
    await using guest = createClient({ endpoints: server.endpoint, auth: { username: "guest", password: "guest" } });
    await guest.put("log/2025", "x");
    await expect(guest.put("log/2026", "x")).rejects.toMatchObject({ code: "PermissionDenied" });
    for (const range of emptyRanges) expect(await guest.count(range)).toBe(0);
    await expect(guest.count({ from: "z", to: "a" })).rejects.toMatchObject({ code: "PermissionDenied" });
  });
});
