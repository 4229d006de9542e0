/** Watches against one server: events, progress, reconnecting and closing. Some cases follow those of etcd's Go client. */
import { beforeEach, expect, it } from "vitest";
import { createClient, type EtcdClient, SlowConsumerError, type WatchEvent } from "../../../src/client/index.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";
import { eventKey, eventRevision, putMany, revisions, take, watcherCount } from "./watch-events.js";

onTargets("a watch", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  let proxy: TcpProxy;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started), { mortal: true });
  withProxy(
    () => server,
    (started) => ({ proxy, client } = started),
  );
  beforeEach(async () => {
    await direct.delete({ all: true });
  });

  it("delivers puts and deletes with their previous values", async () => {
    await using watch = client.watch("w/one", { previous: true });
    const from = await watch.started;
    await direct.put("w/one", "1");
    await direct.put("w/other", "-");
    await direct.put("w/one", "2");
    await direct.delete("w/one");
    const events = await take(watch.events(), 3);
    expect(events).toMatchObject([
      { type: "put", created: true, kv: { key: "w/one", value: "1", modRevision: from } },
      { type: "put", created: false, kv: { value: "2" }, previous: { value: "1" } },
      { type: "delete", key: "w/one", modRevision: from + 3n, previous: { value: "2" } },
    ]);
    expect(watch.resumeRevision).toBe(from + 4n);
    expect(watch.state).toBe("live");
  });

  it("fails alone if its key exceeds requestBytesMax", async () => {
    await using limited = createClient({ endpoints: server.endpoint, requestBytesMax: 1024 });
    await using small = limited.watch("w/two");
    const from = await small.started;
    await expect(limited.watch("k".repeat(2000), { from }).started).rejects.toMatchObject({ code: "RequestTooLarge" });
    await direct.put("w/two", "1");
    expect((await take(small.events(), 1)).map(eventKey)).toEqual(["w/two"]);
    await expect(limited.watch("w/three", { from }).started).resolves.toBe(from);
  });

  it("delivers every event to each of several watches on the same key or prefix", async () => {
    const single = ["a", "b", "c"].flatMap((key) => [client.watch(`m/${key}`), client.watch(`m/${key}`)]);
    const prefixed = [client.watch({ prefix: "m/" }), client.watch({ from: "m/b" })];
    await Promise.all([...single, ...prefixed].map((watch) => watch.started));
    for (const key of ["c", "a", "b"]) await direct.put(`m/${key}`, "");
    const got = await Promise.all(single.map(async (watch) => (await take(watch.events(), 1)).map(eventKey)));
    expect(got.flat()).toEqual(["m/a", "m/a", "m/b", "m/b", "m/c", "m/c"]);
    const [all, later] = prefixed;
    if (!all || !later) throw new Error("expected two watches");
    expect((await take(all.events(), 3)).map(eventKey)).toEqual(["m/c", "m/a", "m/b"]);
    expect((await take(later.events(), 2)).map(eventKey)).toEqual(["m/c", "m/b"]);
  });

  it("delivers only the event type that its filter selects", async () => {
    await using puts = client.watch({ prefix: "f/" }, { only: "put" });
    await using deletes = client.watch({ prefix: "f/" }, { only: "delete" });
    await Promise.all([puts.started, deletes.started]);
    await direct.put("f/a", "1");
    await direct.delete("f/a");
    await direct.put("f/b", "2");
    expect((await take(puts.events(), 2)).map(eventKey)).toEqual(["f/a", "f/b"]);
    expect(await take(deletes.events(), 1)).toMatchObject([{ type: "delete", key: "f/a" }]);
  });

  it("starts after everything that was written before it was created", async () => {
    for (let index = 0; index < 20; index++) {
      const { header } = await direct.put("now", `${index}`);
      await using watch = client.watch("now");
      expect(await watch.started).toBe(header.revision + 1n);
    }
  });

  it("continues in a second loop where the first one stopped", async () => {
    await using watch = client.watch({ prefix: "loops/" });
    await watch.started;
    for (const key of ["1", "2", "3"]) await direct.put(`loops/${key}`, "");
    expect((await take(watch.events(), 1)).map(eventKey)).toEqual(["loops/1"]);
    expect((await take(watch, 2)).flatMap(({ events }) => events.map(eventKey))).toEqual(["loops/2", "loops/3"]);
  });

  it("delivers a revision that exceeds the response size limit completely and once", async () => {
    await using small = createClient({ endpoints: server.endpoint, responseBytesMax: 2_500_000 });
    const count = 8;
    for (let index = 0; index < count; index++) await direct.put(`large/${index}`, String(index).repeat(400_000));
    const { header } = await direct.delete({ prefix: "large/" });
    const watch = small.watch({ prefix: "large/" }, { from: header.revision, previous: true });
    await direct.put("large/next", "");
    const events = await take(watch.events(), count + 1);
    expect(events.map((event) => event.previous?.value.slice(0, 1) ?? "new").join()).toBe("0,1,2,3,4,5,6,7,new");
  });

  it("loses no live events across repeated disconnects", async () => {
    await using watch = client.watch({ prefix: "live/" });
    const first = await watch.started;
    const reading = take(watch.events(), 300);
    for (let index = 0; index < 300; index++) {
      if (index % 60 === 30) proxy.cut();
      await direct.put(`live/${index}`, "");
    }
    expect((await reading).map(eventRevision)).toEqual(revisions(first, 300));
  });

  it("delivers its event when a hundred watches open and close while connections are cut", async () => {
    await direct.put("overlap", "0");
    const { header } = await direct.put("overlap", "1");
    const one = async (index: number): Promise<bigint[]> => {
      await using watch = client.watch("overlap", { from: header.revision });
      if (index % 20 === 7) proxy.cut();
      return (await take(watch.events(), 1)).map(eventRevision);
    };
    const got = await Promise.all(Array.from({ length: 100 }, (_, index) => one(index)));
    expect(got.flat()).toEqual(Array(100).fill(header.revision));
    await expect.poll(() => watcherCount(server)).toBe(0);
  });

  it("resumes after a restart of the server", async () => {
    await using watch = client.watch({ prefix: "restart/" });
    const first = await watch.started;
    await direct.put("restart/1", "");
    await server.restart();
    await direct.put("restart/2", "");
    expect((await take(watch.events(), 2)).map(eventRevision)).toEqual(revisions(first, 2));
  });

  it("resolves requestProgress right after starting, after other writes, and after a disconnect", async () => {
    await using watch = client.watch("asked");
    const started = await watch.started;
    expect(await watch.requestProgress()).toBe(started - 1n);
    const { header } = await direct.put("other", "1");
    expect(await watch.requestProgress()).toBe(header.revision);
    proxy.cut();
    expect(await watch.requestProgress()).toBe(header.revision);
  });

  it("fails with SlowConsumerError and a resume revision if overflow is error", async () => {
    await using watch = client.watch({ prefix: "over/" }, { highWaterMark: 5, overflow: "error" });
    const first = await watch.started;
    await putMany(direct, "over/", 20);
    await expect.poll(() => watch.state).toBe("closed");
    const seen: WatchEvent<string>[] = [];
    const failure: unknown = await (async () => {
      for await (const event of watch.events()) seen.push(event);
    })().catch((error: unknown) => error);
    if (!(failure instanceof SlowConsumerError)) throw failure;
    await using rest = client.watch({ prefix: "over/" }, { from: failure.resumeRevision });
    const all = [...seen, ...(await take(rest.events(), 20 - seen.length))];
    expect(all.map(eventRevision)).toEqual(revisions(first, 20));
  });

  it("ends its loops when it is closed, connected or not, and is removed from the server", async () => {
    const [connected, disconnected] = [client.watch("end"), client.watch("end")];
    const loops = [take(connected, 1), take(disconnected, 1)];
    await Promise.all([connected.started, disconnected.started]);
    await connected.close();
    expect(await loops[0]).toEqual([]);
    await expect.poll(() => watcherCount(server)).toBe(1);
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => disconnected.state).toBe("disconnected");
    await disconnected.close();
    expect(await loops[1]).toEqual([]);
    await expect.poll(() => watcherCount(server)).toBe(0);
  });

  it("ends its loops when its client is closed: after it started, together with it, or before it was created", async () => {
    const running = client.watch("running");
    await running.started;
    const closing = Array.from({ length: 10 }, (_, index) => client.watch(`closing/${index}`));
    const loops = [running, ...closing].map((watch) => take(watch, 1));
    await Promise.all([...closing.map((watch) => watch.close()), client.close()]);
    expect((await Promise.all(loops)).flat()).toEqual([]);
    const late = client.watch("late");
    expect(await take(late, 1)).toEqual([]);
    expect([running.state, late.state]).toEqual(["closed", "closed"]);
  });

  it("ends when it is closed before the server confirms it, and leaves no watcher on the server", async () => {
    const watches = Array.from({ length: 20 }, (_, index) => client.watch(`early/${index}`));
    const loops = watches.map((watch) => take(watch, 1));
    await Promise.all(watches.map((watch) => watch.close()));
    expect((await Promise.all(loops)).flat()).toEqual([]);
    await expect(watches[0]?.started).rejects.toThrow("ended");
    await expect.poll(() => watcherCount(server)).toBe(0);
  });

  it("rejects with the caller's reason when its signal aborts", async () => {
    const controller = new AbortController();
    const watch = client.watch("abort", { signal: controller.signal });
    await watch.started;
    controller.abort(new Error("enough"));
    await expect(take(watch, 1)).rejects.toMatchObject({ code: "Aborted", cause: { message: "enough" } });
  });

  it("fails after maxDisconnectedMs without a server", async () => {
    // Without timeoutMs, maxDisconnectedMs would also limit the first connection.
    const watch = client.watch("lost", { maxDisconnectedMs: 300, timeoutMs: 60_000 });
    await watch.started;
    proxy.admit("refuse");
    proxy.cut();
    await expect(take(watch, 1)).rejects.toMatchObject({ code: "TimedOut", retryable: true });
  });
});
