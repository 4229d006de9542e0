/** The SDK cache returns the same results as the server, including after disconnects and compactions. */
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { type Cache, type CacheBatch, createCache } from "../../../src/client/cache/index.js";
import { CompactedError, createClient, type EtcdClient, json, type KeyValue } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets } from "../on-targets.js";

const text = (kvs: readonly KeyValue<string>[]): string[] => kvs.map(({ key, value }) => `${key}=${value}`);

async function next(batches: AsyncIterator<CacheBatch<string>>): Promise<CacheBatch<string>> {
  const step = await batches.next();
  if (step.done === true) throw new Error("the loop has ended");
  return step.value;
}

function live(cache: Cache<unknown>): Promise<void> {
  return expect.poll(() => cache.state).toBe("live");
}

onTargets("cache", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  let proxy: TcpProxy;
  let client: EtcdClient;
  beforeAll(async () => {
    server = await target.start();
    direct = createClient({ endpoints: server.endpoint });
  });
  afterAll(async () => {
    await direct.close();
    await server.stop();
  });
  beforeEach(async () => {
    proxy = await startTcpProxy(server.endpoint);
    client = createClient({ endpoints: proxy.endpoint });
    return async () => {
      await client.close();
      await proxy.stop();
    };
  });

  it("returns the latest write from a linearizable read", async () => {
    await direct.put("fresh/0", "old");
    await using cache = await createCache(client, { prefix: "fresh/" });
    expect(cache.peek("fresh/0")?.value).toBe("old");
    for (let round = 0; round < 20; round++) {
      const { header } = await direct.put("fresh/0", String(round));
      expect((await cache.get("fresh/0"))?.value).toBe(String(round));
      expect(cache.revision).toBeGreaterThanOrEqual(header.revision);
    }
    await direct.delete("fresh/0");
    expect(await cache.get("fresh/0")).toBeUndefined();
    expect(cache.size).toBe(0);
  });

  it("advances its revision when only keys outside its range change", async () => {
    await direct.put("quiet/0", "same");
    await using cache = await createCache(client, { prefix: "quiet/" });
    const { header } = await direct.put("elsewhere", "1");
    expect(text((await cache.list()).kvs)).toEqual(["quiet/0=same"]);
    expect(cache.revision).toBeGreaterThanOrEqual(header.revision);
    expect(cache.state).toBe("live");
  });

  it("waits for minRevision in a serializable read, until a timeout or an abort", async () => {
    await using cache = await createCache(client, { prefix: "own/" });
    const { header } = await client.put("own/1", "mine");
    const read = { consistency: "serializable", minRevision: header.revision } as const;
    expect((await cache.get("own/1", read))?.value).toBe("mine");
    const future = { ...read, minRevision: header.revision + 1_000n, timeoutMs: 100 };
    await expect(cache.get("own/1", future)).rejects.toMatchObject({ code: "TimedOut", retryable: true });
    const controller = new AbortController();
    const pending = cache.get("own/1", { ...future, timeoutMs: 5_000, signal: controller.signal });
    controller.abort(new Error("no more"));
    await expect(pending).rejects.toMatchObject({ code: "Aborted", cause: { message: "no more" } });
  });

  it("lists subranges in byte order, and rejects keys outside its range", async () => {
    const keys = ["order/a", "order/b/1", "order/b/2", "order/\u{1f600}", "order/\uff5e"];
    for (const key of keys) await direct.put(key, "1");
    const binary = [Uint8Array.of(...Buffer.from("order/"), 0xff, 1), Uint8Array.of(...Buffer.from("order/"), 0xff, 2)];
    for (const key of binary) await direct.put(key, "1");
    await using cache = await createCache(client, { prefix: "order/" });
    const { kvs } = await direct.list({ prefix: "order/" });
    expect(cache.peekList().kvs).toEqual(kvs);
    expect(cache.size).toBe(7);
    expect(cache.peekList({ prefix: "order/b/" }).kvs.map(({ key }) => key)).toEqual(["order/b/1", "order/b/2"]);
    expect(cache.peekList({ from: "order/b", to: "order/b/2" }).kvs.map(({ key }) => key)).toEqual(["order/b/1"]);
    expect(cache.peek(binary[1] ?? "")?.keyBytes).toEqual(binary[1]);
    expect(() => cache.peek("elsewhere")).toThrow(RangeError);
    expect(() => cache.peekList({ prefix: "order" })).toThrow(RangeError);
    await expect(cache.get("elsewhere")).rejects.toThrow(RangeError);
    await expect(cache.list({ all: true })).rejects.toThrow(RangeError);
  });

  it("delivers each revision to watchers as one batch, with the previous values", async () => {
    await direct.put("told/0", "before");
    await using cache = await createCache(client, { prefix: "told/" });
    const all = cache.watch(undefined, { initial: "state" })[Symbol.asyncIterator]();
    const part = cache.watch({ prefix: "told/1" })[Symbol.asyncIterator]();
    const { header } = await direct.txn({
      then: [
        { kind: "put", key: "told/0", value: "after", options: {} },
        { kind: "put", key: "told/1", value: "new", options: {} },
      ],
    });
    expect(await next(all)).toMatchObject({ events: [{ type: "put", kv: { value: "before" } }], resync: false });
    expect(await next(all)).toMatchObject({
      revision: header.revision,
      events: [
        { type: "put", kv: { key: "told/0", value: "after" }, created: false, previous: { value: "before" } },
        { type: "put", kv: { key: "told/1", value: "new" }, created: true },
      ],
    });
    expect(await next(part)).toMatchObject({ events: [{ kv: { key: "told/1" } }] });
    await direct.delete("told/1");
    expect(await next(part)).toMatchObject({
      events: [{ type: "delete", key: "told/1", previous: { value: "new" } }],
    });
    await part.return?.();
    await cache.close();
    expect(await next(all)).toMatchObject({ events: [{ type: "delete", key: "told/1" }] });
    expect(await all.next()).toMatchObject({ done: true });
  });

  it("fails a slow watcher without affecting the others", async () => {
    await using cache = await createCache(client, { prefix: "slow/" });
    await live(cache);
    const slow = cache.watch(undefined, { highWaterMark: 3 })[Symbol.asyncIterator]();
    const unlimited = cache.watch()[Symbol.asyncIterator]();
    for (let index = 0; index < 6; index++) await direct.put("slow/x", String(index));
    await cache.catchUp();
    const values: unknown[] = [];
    const failure = await (async (): Promise<unknown> => {
      try {
        for (;;) values.push((await slow.next()).value);
      } catch (error) {
        return error;
      }
    })();
    expect(failure).toMatchObject({ code: "SlowConsumer", resumeRevision: cache.revision - 2n });
    expect(values).toHaveLength(3);
    for (let index = 0; index < 6; index++) {
      expect((await unlimited.next()).value).toMatchObject({ events: [{ kv: { value: String(index) } }] });
    }
  });

  it("serves stale data and reports its state while disconnected, then catches up", async () => {
    await direct.put("cut/0", "old");
    await using cache = await createCache(client, { prefix: "cut/" });
    await live(cache);
    proxy.admit("refuse");
    proxy.cut();
    await direct.put("cut/0", "new");
    await expect.poll(() => cache.state).toBe("disconnected");
    expect((await cache.get("cut/0", { consistency: "serializable" }))?.value).toBe("old");
    expect(cache.staleMs).toBeGreaterThan(0);
    await expect(cache.get("cut/0", { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    proxy.admit("all");
    expect((await cache.get("cut/0"))?.value).toBe("new");
    await expect.poll(() => cache.state).toBe("live");
  });

  it("reports staleMs as 0 while live, and measures it from the last change once disconnected", async () => {
    await using cache = await createCache(client, { prefix: "age/" });
    await live(cache);
    const beforeChangeMs = performance.now();
    await direct.put("age/0", "new");
    await expect.poll(() => cache.peek("age/0")?.value).toBe("new");
    expect(cache.staleMs).toBe(0);
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => cache.state).toBe("disconnected");
    expect(cache.staleMs).toBeLessThan(performance.now() - beforeChangeMs);
  });

  it("does not serve content older than maxStaleMs", async () => {
    await direct.put("stale/0", "old");
    await using cache = await createCache(client, { prefix: "stale/" }, { maxStaleMs: 0, timeoutMs: 15_000 });
    proxy.flow({ replies: "hold" });
    await direct.put("stale/0", "new");
    const read = cache.get("stale/0", { consistency: "serializable" });
    expect(cache.peek("stale/0")?.value).toBe("old");
    proxy.flow({ replies: "pass" });
    expect((await read)?.value).toBe("new");
  });

  it("reports the net changes as a resync after missed revisions were compacted", async () => {
    for (const key of ["gone", "kept", "changed", "reborn"]) await direct.put(`gap/${key}`, "1");
    await using cache = await createCache(client, { prefix: "gap/" });
    const changes = cache.watch()[Symbol.asyncIterator]();
    await live(cache);
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => cache.state).toBe("disconnected");
    await direct.delete("gap/gone");
    await direct.put("gap/changed", "2");
    await direct.delete("gap/reborn");
    await direct.put("gap/reborn", "2");
    const { header } = await direct.put("gap/new", "2");
    await direct.put("gap/passing", "x");
    const last = await direct.delete("gap/passing");
    await direct.compact(header.revision + 2n);
    proxy.admit("all");
    const step = await changes.next();
    expect(step.value).toMatchObject({ resync: true, revision: last.header.revision });
    const summaries = (step.value as CacheBatch<string>).events.map((event) =>
      event.type === "put"
        ? `put ${event.kv.key} ${event.created ? "created" : "changed"} ${event.previous?.value ?? "-"}`
        : `delete ${event.key} ${event.previous?.value ?? "-"} ${event.modRevision === last.header.revision}`,
    );
    expect(summaries).toEqual([
      "delete gap/gone 1 true",
      "put gap/changed changed 1",
      "put gap/new created -",
      "put gap/reborn created 1",
    ]);
    expect(text((await cache.list()).kvs)).toEqual(["gap/changed=2", "gap/kept=1", "gap/new=2", "gap/reborn=2"]);
  });

  it("uses the client's namespace and codec", async () => {
    const view = client.namespace("space/").as(json<{ readonly n: number }>());
    await view.put("a", { n: 1 });
    await direct.put("outside", "1");
    await using cache = await createCache(view, { all: true });
    expect(cache.peekList().kvs.map(({ key, value }) => [key, value])).toEqual([["a", { n: 1 }]]);
    await view.put("b", { n: 2 });
    expect((await cache.get("b"))?.value).toEqual({ n: 2 });
    await direct.put("space/c", "no json");
    const bad = await cache.get("c");
    expect(() => bad?.value).toThrow("failed to decode the value");
  });

  it("returns the last decodable value from lastGood if the current value cannot be decoded", async () => {
    const view = client.as(json<number>());
    await direct.put("good/a", "1");
    await direct.put("good/b", "?");
    await using cache = await createCache(view, { prefix: "good/" });
    await direct.put("good/a", "?");
    await direct.put("good/a", "??");
    await direct.put("good/c", "3");
    const { kvs } = await cache.list();
    expect(kvs.map(({ key }) => key)).toEqual(["good/a", "good/b", "good/c"]);
    expect(kvs[2]?.value).toBe(3);
    expect(() => cache.peek("good/a")?.value).toThrow('"good/a"');
    expect(cache.lastGood("good/a")).toMatchObject({ value: 1, version: 1 });
    expect([cache.lastGood("good/b"), cache.lastGood("good/c")?.value]).toEqual([undefined, 3]);
    await direct.put("good/a", "4");
    await direct.delete("good/c");
    await cache.catchUp();
    expect([cache.lastGood("good/a")?.value, cache.lastGood("good/c")]).toEqual([4, undefined]);
  });

  it("reports disconnected if the server becomes unreachable before the watch starts", async () => {
    await using cache = await createCache(client, { prefix: "early/" });
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => cache.state).toBe("disconnected");
    proxy.admit("all");
    await expect.poll(() => cache.state).toBe("live");
  });

  it("reports disconnected if the server is unreachable during a reload", async () => {
    const compactedError = new CompactedError({ compactRevision: 2n, resumeRevision: 1n }, {});
    const failCompacted = (): Promise<never> => Promise.reject(compactedError);
    let isFirst = true;
    const watch: EtcdClient["watch"] = (range, options) => {
      const real = client.watch(range, options);
      if (!isFirst) return real;
      isFirst = false;
      proxy.admit("refuse");
      proxy.cut();
      return Object.assign(real, { [Symbol.asyncIterator]: () => ({ next: failCompacted }) });
    };
    const compactedClient = Object.assign(Object.create(client) as EtcdClient, { watch });
    await using cache = await createCache(compactedClient, { prefix: "again/" });
    await expect.poll(() => cache.state).toBe("disconnected");
    proxy.admit("all");
    await expect.poll(() => cache.state, { timeout: 10_000 }).toBe("live");
  });

  it("fails with CacheFull when it exceeds keysMax or bytesMax", async () => {
    for (let index = 0; index < 3; index++) await direct.put(`full/${index}`, "x".repeat(10));
    const keysMax = createCache(client, { prefix: "full/" }, { keysMax: 2 });
    await expect(keysMax).rejects.toMatchObject({ code: "CacheFull" });
    const cache = await createCache(client, { prefix: "full/" }, { bytesMax: 60 });
    const changes = cache.watch()[Symbol.asyncIterator]();
    await direct.put("full/0", "y".repeat(22));
    expect((await cache.get("full/0"))?.value).toHaveLength(22);
    expect(await changes.next()).toMatchObject({ done: false });
    await direct.put("full/3", "z");
    await expect(changes.next()).rejects.toMatchObject({ code: "CacheFull" });
    await expect(cache.get("full/0")).rejects.toMatchObject({ code: "CacheFull" });
    expect(cache.state).toBe("closed");
    expect(cache.failure).toMatchObject({ code: "CacheFull" });
    await cache.close();
  });

  it("closes when its client closes, its signal is aborted or close() is called", async () => {
    const controller = new AbortController();
    const signalled = await createCache(client, { prefix: "end/" }, { signal: controller.signal });
    const closed = await createCache(client, { prefix: "end/" });
    const orphan = await createCache(client, { prefix: "end/" });
    controller.abort();
    await closed.close();
    const waiting = orphan.watch()[Symbol.asyncIterator]().next();
    await client.close();
    expect(await waiting).toMatchObject({ done: true });
    for (const cache of [signalled, closed, orphan]) {
      await expect.poll(() => cache.state).toBe("closed");
      await expect(cache.get("end/0")).rejects.toMatchObject({ code: "ClientClosed" });
      expect(() => cache.peek("end/0")).toThrow("closed");
      expect(cache.failure).toBeUndefined();
    }
  });

  it("rejects if the initial load fails", async () => {
    proxy.admit("refuse");
    const attempt = createCache(client, { prefix: "never/" }, { timeoutMs: 200 });
    await expect(attempt).rejects.toMatchObject({ code: "TimedOut" });
  });
});
