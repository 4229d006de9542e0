/** `update`: a read-modify-write loop that retries on conflicts and never applies a change twice. */
import { expect, it, vi } from "vitest";
import { ConflictError, createClient, type EtcdClient, json, observe } from "../../../src/client/index.js";
import { UpdateQueues } from "../../../src/client/kv/update-queue.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs, useStallFreeClock } from "../../support/timing.js";
import { afterResponse } from "../after-response.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

function plusOne(count = "0"): string {
  return String(Number(count) + 1);
}

onTargets("update", (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  let proxy: TcpProxy;
  let proxied: EtcdClient;
  withServer(target, (started) => ({ server, client } = started));
  withProxy(
    () => server,
    (started) => ({ proxy, client: proxied } = started),
  );

  it("creates or changes a key and returns its new state", async () => {
    const counters = client.as(json<number>());
    const created = await counters.update("update/counter", (count = 0) => count + 1);
    const changed = await counters.update("update/counter", async (count = 0) => count + 1);
    expect([created.value, changed.value, changed.version]).toEqual([1, 2, 2]);
    expect(await counters.get("update/counter")).toEqual(changed);
  });

  it("loses none of many concurrent updates from several clients", async () => {
    const clients = Array.from({ length: 4 }, () => createClient({ endpoints: server.endpoint }));
    await Promise.all(
      clients.flatMap((one) =>
        Array.from({ length: 10 }, () => one.update("update/many", plusOne, { timeoutMs: hourMs })),
      ),
    );
    expect((await client.get("update/many"))?.value).toBe("40");
    await Promise.all(clients.map((one) => one.close()));
  });

  it("needs two requests for each concurrent update of one client, in order and across namespaces", async () => {
    const views = [
      (): Promise<{ value: string }> => client.update("update/queue", plusOne, { timeoutMs: hourMs }),
      (): Promise<{ value: string }> => client.namespace("update/").update("queue", plusOne, { timeoutMs: hourMs }),
    ];
    let calls = 0;
    using _ = observe("litecd:call:end", () => calls++);
    const results = await Promise.all(Array.from({ length: 20 }, () => views.map((update) => update())).flat());
    expect(results.map(({ value }) => Number(value))).toEqual(Array.from({ length: 40 }, (__, index) => index + 1));
    expect(calls).toBe(80);
  });

  it("reads the key again after its backoff", async () => {
    const seen: (string | undefined)[] = [];
    // The failed compare returns "first", which is overwritten before the update retries.
    using _ = afterResponse("Txn", () => client.put("update/reread", "second"));
    await client.update("update/reread", async (value) => {
      if (seen.push(value) === 1) await client.put("update/reread", "first");
      return "mine";
    });
    expect(seen).toEqual([undefined, "second"]);
  });

  /** Updates `outer` with a callback that updates `inner` on its first run. */
  function nested(outer: string, inner: string): Promise<unknown> {
    let runs = 0;
    const change = async (count?: string): Promise<string> => {
      if (runs++ === 0) await client.update(`update/${inner}`, plusOne, { timeoutMs: hourMs });
      return plusOne(count);
    };
    return client.update(`update/${outer}`, change, { timeoutMs: hourMs });
  }

  it("does not deadlock when callbacks update the same key or each other's keys", async () => {
    await Promise.all([nested("self", "self"), nested("x", "y"), nested("y", "x")]);
    const values = await Promise.all(["self", "x", "y"].map(async (key) => (await client.get(`update/${key}`))?.value));
    expect(values).toEqual(["2", "2", "2"]);
  });

  it("does not deadlock when a callback awaits an update that was queued before the callback started", async () => {
    const first = client.update("update/awaited", (count) => second.then(() => plusOne(count)), { timeoutMs: hourMs });
    const second = client.update("update/awaited", plusOne, { timeoutMs: hourMs });
    expect((await first).value).toBe("2");
  });

  it("keeps queued updates waiting while a callback takes a second", async () => {
    using _ = useStallFreeClock();
    const started: string[] = [];
    const append =
      (letter: string, ms: number) =>
      async (value = "") => {
        started.push(letter);
        await new Promise((resolve) => setTimeout(resolve, ms));
        return value + letter;
      };
    const changes = [append("a", 1000), append("b", 0)];
    const results = await Promise.all(
      changes.map((change) => client.update("update/slow", change, { timeoutMs: hourMs })),
    );
    expect([results.at(-1)?.value, started]).toEqual(["ab", ["a", "b"]]);
  });

  it("fails a queued update on its own timeout or signal", async () => {
    await proxied.put("update/held", "0");
    proxy.flow({ replies: "hold" });
    const first = proxied.update("update/held", plusOne, { timeoutMs: hourMs });
    const late = proxied.update("update/held", plusOne, { timeoutMs: 20 });
    const last = proxied.update("update/held", plusOne, { timeoutMs: hourMs });
    await expect(late).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "not-applied",
      message: "update: timed out after 20 ms while waiting for this client's earlier updates of the key",
    });
    const stop = new AbortController();
    const aborted = proxied.update("update/held", plusOne, { signal: stop.signal, timeoutMs: hourMs });
    stop.abort();
    await expect(aborted).rejects.toMatchObject({ code: "Aborted", outcome: "not-applied" });
    proxy.flow({ replies: "pass" });
    expect([(await first).value, (await last).value]).toEqual(["1", "2"]);
  });

  it("stops waiting for its callback on a timeout or an abort, and discards the result", async () => {
    let nowMs = 0;
    await using own = createClient({ endpoints: server.endpoint, clock: { now: () => nowMs } });
    const stop = new AbortController();
    const finishers: ((value: string) => void)[] = [];
    const hanging = (interrupt: () => unknown) => () => {
      interrupt();
      return new Promise<string>((resolve) => finishers.push(resolve));
    };
    await expect(
      own.update(
        "update/hung",
        hanging(() => (nowMs += hourMs)),
        { timeoutMs: 60_000 },
      ),
    ).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "not-applied",
      message: "update: timed out after 60000 ms while waiting for the callback",
    });
    const options = { signal: stop.signal, timeoutMs: hourMs };
    await expect(
      own.update(
        "update/hung",
        hanging(() => setImmediate(() => stop.abort())),
        options,
      ),
    ).rejects.toMatchObject({ code: "Aborted" });
    for (const finish of finishers) finish("late");
    expect(await own.update("update/hung", plusOne, { timeoutMs: hourMs })).toMatchObject({ value: "1", version: 1 });
  });

  it("reports the full timeout if it expires between two calls", async () => {
    let nowMs = 0;
    const clock = { now: () => nowMs };
    await using own = createClient({ endpoints: server.endpoint, clock });
    const slowly = (): string => {
      nowMs += hourMs;
      return "late";
    };
    await expect(own.update("update/late", slowly, { timeoutMs: 60_000 })).rejects.toMatchObject({
      code: "TimedOut",
      message: "update: timed out after 60000 ms",
    });
  });

  it("writes nothing if the callback returns undefined", async () => {
    expect(await client.update("update/none", () => undefined)).toBeUndefined();
    await client.put("update/none", "as it was");
    const { modRevision } = (await client.get("update/none")) ?? {};
    const left = await client.update("update/none", () => undefined);
    expect(left).toMatchObject({ value: "as it was", modRevision });
    expect(await client.get("update/none")).toEqual(left);
  });

  it("keeps the key's lease unless another one is given", async () => {
    await using lease = await client.leases.grant(60);
    await using other = await client.leases.grant(60);
    await client.put("update/leased", "1", { lease });
    expect((await client.update("update/leased", () => "2")).lease).toBe(lease.id);
    expect((await client.get("update/leased"))?.lease).toBe(lease.id);
    expect((await client.update("update/leased", () => "3", { lease: other })).lease).toBe(other.id);
    expect((await client.get("update/leased"))?.lease).toBe(other.id);
  });

  it("moves the key to a fresh lease on every write with a ttl, and reuses two leases", async () => {
    const before = (await client.leases.list()).length;
    const leases: (bigint | undefined)[] = [];
    for (let round = 0; round < 4; round++)
      leases.push((await client.update("update/ttl", plusOne, { ttl: 600 })).lease);
    expect(await client.get("update/ttl")).toMatchObject({ value: "4", lease: leases[3] });
    expect(leases[2]).not.toBe(leases[3]);
    expect(await client.leases.timeToLive(leases[3] ?? 0n)).toMatchObject({ grantedTtl: 600 });
    await client.update("update/ttl", () => undefined, { ttl: 900 });
    expect((await client.leases.list()).length - before).toBe(2);
    await expect(client.update("update/ttl", plusOne, { ttl: 600, lease: 1n })).rejects.toThrow("mutually exclusive");
    await expect(client.update("update/ttl", () => undefined, { ttl: 0 })).rejects.toThrow(TypeError);
  });

  it.each(["succeeds", "declines", "throws", "aborts"])("leaks no lease if it %s after conflicts", async (ending) => {
    const key = `update/${ending}`;
    const before = await client.leases.list();
    const stop = new AbortController();
    let runs = 0;
    const change = async (): Promise<string | undefined> => {
      if (++runs <= 2) await client.put(key, `other ${runs}`);
      else if (ending === "declines") return undefined;
      else if (ending === "throws") throw new Error("no");
      else if (ending === "aborts") stop.abort();
      return "mine";
    };
    const result = await client.update(key, change, { ttl: 600, signal: stop.signal }).catch(() => undefined);
    const added = async (): Promise<bigint[]> => (await client.leases.list()).filter((id) => !before.includes(id));
    await expect.poll(added, { timeout: 20_000 }).toEqual(ending === "succeeds" ? [result?.lease] : []);
  });

  it("replaces a lease that expired while the update was retrying", async () => {
    let nowMs = 0;
    await using own = createClient({ endpoints: server.endpoint, clock: { now: () => nowMs } });
    const before = await client.leases.list();
    const change = async (value?: string): Promise<string> => {
      if (value === undefined) await client.put("update/expired", "other");
      for (const id of await client.leases.list()) if (!before.includes(id)) await client.leases.revoke(id);
      nowMs += 1000;
      return "mine";
    };
    const { lease = 0n } = await own.update("update/expired", change, { ttl: 600 });
    expect(await client.leases.timeToLive(lease)).toMatchObject({ grantedTtl: 600 });
  });

  it("reports an undecodable value as not applied", async () => {
    await client.put("update/garbage", "{");
    const updating = client.as(json()).update("update/garbage", () => 1);
    await expect(updating).rejects.toMatchObject({ code: "Decode", outcome: "not-applied" });
  });

  it("fails after maxAttempts conflicts, with the current key in the error", async () => {
    let others = 0;
    const change = vi.fn(async () => {
      await client.put("update/busy", `other ${++others}`);
      return "mine";
    });
    const failure: unknown = await client.update("update/busy", change, { maxAttempts: 3 }).catch((error) => error);
    expect(failure).toBeInstanceOf(ConflictError);
    expect(failure).toMatchObject({ attempts: 3, outcome: "not-applied", current: { key: "update/busy" } });
    expect(change).toHaveBeenCalledTimes(3);
    expect((await client.get("update/busy"))?.value).toBe("other 3");
  });

  it("rejects if the callback throws, the signal is aborted or the key is a range", async () => {
    const thrown = new Error("no");
    await expect(client.update("update/throws", () => Promise.reject(thrown))).rejects.toBe(thrown);
    const signal = AbortSignal.abort();
    await expect(client.update("update/stopped", () => "x", { signal })).rejects.toMatchObject({ code: "Aborted" });
    await expect(client.update({ prefix: "update/" } as unknown as string, () => "x")).rejects.toThrow(TypeError);
    expect(await client.count({ prefix: "update/stopped" })).toBe(0);
  });

  it("is not applied twice if the response to its write is lost", async () => {
    await client.put("update/lost", "1");
    const attempt = proxied.update("update/lost", async (count = "0") => {
      proxy.flow({ replies: "swallow" });
      return String(Number(count) + 1);
    });
    await expect.poll(async () => (await client.get("update/lost"))?.value).toBe("2");
    proxy.cut();
    proxy.flow({ replies: "pass" });
    await expect(attempt).rejects.toMatchObject({ outcome: "unknown" });
    expect((await client.get("update/lost"))?.value).toBe("2");
  });
});

it("limits a key's queue and frees it after the last update, even if waiters left early", async () => {
  const closer = new AbortController();
  const queues = new UpdateQueues({ closing: closer.signal, settings: { clock: performance } } as never, 2);
  const first = await queues.enter("a", { timeoutMs: hourMs });
  const second = queues.enter("a", { timeoutMs: hourMs });
  await expect(queues.enter("a", { timeoutMs: 0 })).rejects.toMatchObject({ code: "TimedOut" });
  const third = queues.enter("a", { timeoutMs: hourMs });
  await expect(queues.enter("a", { timeoutMs: hourMs })).rejects.toMatchObject({ code: "TooManyRequests" });
  first.release();
  first.release();
  closer.abort();
  await expect(third).rejects.toMatchObject({ code: "ClientClosed" });
  expect(queues.size).toBe(1);
  (await second).release();
  expect(queues.size).toBe(0);
});
