/** Detecting a server that returns with a different history, as after a restore from an older backup or a loss of its data. */
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import { observeLeader } from "../../../src/client/concurrency/index.js";
import { endpoints } from "../../../src/client/discovery/index.js";
import { createClient, type EtcdClient, type KeyValue } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets } from "../on-targets.js";
import { eventKey, follow, take } from "./watch-events.js";

/** Restarts the server with an empty data directory and the same addresses and IDs, while the proxy keeps clients disconnected. */
async function wipeAndRestart(server: RealEtcd, proxy: TcpProxy): Promise<void> {
  proxy.admit("refuse");
  await server.kill();
  for (const name of readdirSync(server.dataDir)) rmSync(join(server.dataDir, name), { recursive: true });
  await server.restart();
}

/** Returns the first item that satisfies `wanted`. Rejects if the iteration fails. */
async function until<T>(items: AsyncIterable<T>, wanted: (item: T) => boolean): Promise<T> {
  for await (const item of items) if (wanted(item)) return item;
  throw new Error("the loop has ended");
}

const texts = (kvs: Iterable<KeyValue<string>>): string[] => Array.from(kvs, ({ key, value }) => `${key}: ${value}`);

onTargets("a replaced history", (target) => {
  let server: RealEtcd;
  let proxy: TcpProxy;
  let direct: EtcdClient;
  let client: EtcdClient;
  beforeAll(async () => {
    server = await target.start({ mortal: true });
    proxy = await startTcpProxy(server.endpoint);
    direct = createClient({ endpoints: server.endpoint });
    client = createClient({ endpoints: proxy.endpoint });
  });
  afterAll(async () => {
    await client.close();
    await direct.close();
    await proxy.stop();
    await server.stop();
  });

  async function fill(value: string, count: number): Promise<void> {
    await direct.put("vote/a", value);
    await direct.put("service/one", JSON.stringify({ Addr: value }));
    for (let index = 0; index < count; index++) await direct.put(`keys/${index % 3}`, `${value} ${index}`);
  }

  it.each([
    ["is at a lower revision", 2],
    ["has passed the old revision", 60],
  ])("is detected if the new store %s: watches fail, and caches and followers reload", async (_, count) => {
    await direct.delete({ all: true });
    await fill("old", 20);
    const [first, last] = [client.watch({ prefix: "keys/" }, { from: 1 }), client.watch({ prefix: "keys/" })];
    await Promise.all([take(first, 1), last.started]);
    const cache = await createCache(client, { prefix: "keys/" });
    const following = follow(client, { prefix: "keys/" });
    await following.next();
    const services = endpoints(client, "service")[Symbol.asyncIterator]();
    const leaders = observeLeader(client, "vote")[Symbol.asyncIterator]();
    expect([await services.next(), await leaders.next()]).toMatchObject([
      { value: [{ addr: "old" }] },
      { value: { value: "old" } },
    ]);
    const found = until({ [Symbol.asyncIterator]: () => services }, ([one]) => one?.addr === "new");
    const leading = until({ [Symbol.asyncIterator]: () => leaders }, (leader) => leader?.value === "new");
    const changes = until(cache.watch(), ({ resync }) => resync);

    await wipeAndRestart(server, proxy);
    await fill("new", count);
    proxy.admit("all");

    for (const watch of [first, last])
      await expect(take(watch, 100)).rejects.toMatchObject({ code: "HistoryReplaced" });
    const now = texts((await direct.list({ prefix: "keys/" })).kvs);
    expect(texts((await cache.list()).kvs)).toEqual(now);
    const snapshot = await following.next();
    expect(snapshot.kind === "snapshot" && snapshot.resync && texts(snapshot.kvs.values())).toEqual(now);
    expect((await changes).events.map(eventKey).toSorted()).toEqual(["keys/0", "keys/1", "keys/2"]);
    await Promise.all([found, leading, cache.close(), following.return()]);
  });

  it.each([10, 100_000])("is detected if only the %i-byte values differ", async (size) => {
    const fillWith = async (letter: string): Promise<void> => {
      for (let index = 0; index < 6; index++) await direct.put("same", letter.repeat(size));
    };
    await wipeAndRestart(server, proxy);
    await fillWith("a");
    proxy.admit("all");
    const watch = client.watch("same", { from: 1 });
    expect(await take(watch.events(), 6)).toHaveLength(6);
    await wipeAndRestart(server, proxy);
    await fillWith("b");
    proxy.admit("all");
    await expect(take(watch, 1)).rejects.toMatchObject({ code: "HistoryReplaced", revision: 7n, resumeRevision: 8n });
  });

  it.each(["before", "after"])("is detected by a missing delete that was made %s the range was read", async (when) => {
    const backup = async (): Promise<void> => {
      await wipeAndRestart(server, proxy);
      for (const key of ["undone/a", "undone/b"]) await direct.put(key, "v");
    };
    await backup();
    proxy.admit("all");
    await using own = createClient({ endpoints: proxy.endpoint });
    if (when === "before") await direct.delete("undone/a");
    await using cache = await createCache(own, { prefix: "undone/" });
    await using lister = createClient({ endpoints: proxy.endpoint });
    const { header } = await lister.list({ prefix: "undone/" });
    await using watch = lister.watch({ prefix: "undone/" }, { from: header.revision + 1n });
    await watch.started;
    if (when === "after") await Promise.all([direct.delete("undone/a"), take(watch, 1)]);
    expect(texts((await cache.list()).kvs)).toEqual(["undone/b: v"]);
    await backup();
    for (let index = 0; index < 5; index++) await direct.put("other", "v");
    proxy.admit("all");
    expect(texts((await cache.list()).kvs)).toEqual(["undone/a: v", "undone/b: v"]);
    await expect(take(watch, 1)).rejects.toMatchObject({ code: "HistoryReplaced" });
  });

  it("is detected by a watch without events, based on an earlier write by its client", async () => {
    await client.put("idle/1", "old");
    const watch = client.watch({ prefix: "idle/" });
    const next = await watch.started;
    await wipeAndRestart(server, proxy);
    while ((await direct.put("idle/1", "new")).header.revision < next);
    proxy.admit("all");
    await expect(take(watch, 1)).rejects.toMatchObject({ code: "HistoryReplaced", resumeRevision: next });
  });

  it("is detected by a watch that is created while another one reconnects, if it follows a read of the old history", async () => {
    const { header } = await direct.put("late/1", "old");
    const from = header.revision + 1n;
    await client.get("late/1");
    const early = client.watch("late/1", { from });
    await early.started;
    await wipeAndRestart(server, proxy);
    while ((await direct.put("late/1", "new")).header.revision < from);
    proxy.flow({ requests: "hold" });
    proxy.admit("all");
    const late = client.watch("late/1", { from });
    proxy.flow({ requests: "pass" });
    for (const watch of [early, late]) await expect(take(watch, 1)).rejects.toMatchObject({ code: "HistoryReplaced" });
  });

  it.each([1, 80])("is detected by a mirror that resumes from a checkpoint (%i changes)", async (count) => {
    await using other = await target.start();
    await using to = createClient({ endpoints: other.endpoint });
    const options = { prefix: "keys/", checkpoint: "checkpoint" };
    const untilCopied = async (value: string, more: object = {}) => {
      for await (const { phase } of mirror(client, to, { ...options, ...more }))
        if (phase === "follow" && (await to.get("keys/0"))?.value === value) return;
    };
    await fill("old", 20);
    const copied = untilCopied("last");
    await expect.poll(async () => (await to.get("keys/0"))?.value).toBe("old 18");
    await direct.put("keys/0", "last");
    await copied;
    await wipeAndRestart(server, proxy);
    await fill("new", count);
    proxy.admit("all");
    await expect(untilCopied("new")).rejects.toMatchObject({ code: "HistoryReplaced" });
    await untilCopied((await direct.get("keys/0"))?.value ?? "", { extraKeys: "delete" });
    expect(texts((await to.list({ prefix: "keys/" })).kvs)).toEqual(
      texts((await direct.list({ prefix: "keys/" })).kvs),
    );
  });

  it("is not reported after a restart, a compaction or the deletion of all watched keys", async () => {
    const watches = ["a", "b"].map((name) => client.watch({ prefix: `same/${name}` }));
    await Promise.all(watches.map(({ started }) => started));
    await direct.put("same/a", "1");
    const { header } = await direct.put("same/b", "1");
    await Promise.all(watches.map((watch) => take(watch, 1)));
    proxy.admit("refuse");
    await server.restart();
    await direct.delete({ prefix: "same/" });
    await direct.put("same/a", "2");
    await direct.compact(header.revision);
    proxy.admit("all");
    const [a, b] = await Promise.all(watches.map((watch) => take(watch.events(), 1)));
    expect([a, b].map((events) => events?.[0]?.type)).toEqual(["delete", "delete"]);
  });
});
