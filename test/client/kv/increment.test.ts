/** `increment`: atomic counters, their expiry, and the combining of concurrent calls. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished } from "vitest";
import { type EtcdClient, type EtcdError, json } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs, waitedOutMs } from "../../support/timing.js";
import { afterResponse } from "../after-response.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

const patient = { timeoutMs: hourMs };

function oneTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}

onTargets({ name: "increment", timeout: 120_000 }, (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  let proxy: TcpProxy;
  let proxied: EtcdClient;
  withServer(target, (started) => ({ server, client } = started));
  withProxy(
    () => server,
    (started) => ({ proxy, client: proxied } = started),
  );
  const stored = async (key: string): Promise<string | undefined> => (await client.get(key))?.value;

  it("counts from zero, in both directions, as decimal text in any view", async () => {
    expect([await client.increment("n/a"), await client.increment("n/a", 41)]).toEqual([1, 42]);
    expect(await client.namespace("n/").as(json()).increment("a", -50)).toBe(-8);
    expect(await client.increment("n/a", 0)).toBe(-8);
    expect(await stored("n/a")).toBe("-8");
  });

  it.each([
    { clients: 1, rounds: 5 },
    { clients: 25, rounds: 1 },
  ])("gives 100 callers in 4 processes distinct values and leaks no lease: %o", async ({ clients, rounds }) => {
    const key = `processes/${clients}`;
    const before = await client.leases.list();
    const args = [server.endpoint, key, "25", String(clients), String(rounds)];
    const children = oneTo(4).map(() => fork(new URL("incrementer.mjs", import.meta.url), args, { execArgv: [] }));
    onTestFinished(() => children.forEach((child) => child.kill()));
    const messages = (): Promise<unknown[]> =>
      Promise.all(
        children.map(async (child) => (await Promise.race([once(child, "message"), once(child, "close")]))[0]),
      );
    expect(await messages()).toEqual(children.map(() => "ready"));
    const results = messages();
    for (const child of children) child.send("start");
    const values = (await results).flat() as number[];
    expect(values.toSorted((one, other) => one - other)).toEqual(oneTo(100 * rounds));
    const counter = await client.get(key);
    expect(counter?.value).toBe(String(100 * rounds));
    expect((await client.leases.list()).filter((id) => !before.includes(id))).toEqual([counter?.lease]);
  });

  it("combines concurrent calls into one write, in call order, but not across different options", async () => {
    expect(await Promise.all(oneTo(1000).map(() => client.increment("combined", 1, patient)))).toEqual(oneTo(1000));
    expect((await client.get("combined"))?.version).toBe(1);
    await Promise.all([client.increment("combined"), client.increment("combined", 1, { ttl: 600 })]);
    expect(await client.get("combined")).toMatchObject({ value: "1002", version: 3, lease: expect.any(BigInt) });
  });

  it("applies ttl only to a key without a lease", async () => {
    await client.put("window", "5");
    await client.increment("window", 1, { ttl: 600 });
    const lease = (await client.get("window"))?.lease ?? 0n;
    const leases = await client.leases.list();
    await client.increment("window", 1, { ttl: 900 });
    await client.increment("window");
    expect(await client.get("window")).toMatchObject({ value: "8", lease });
    expect(await client.leases.timeToLive(lease)).toMatchObject({ grantedTtl: 600 });
    expect((await client.leases.list()).length).toBe(leases.length);
  });

  it("starts a new window if the key expires between the read and the write", async () => {
    await client.increment("rollover", 7, { ttl: 600 });
    const old = (await client.get("rollover"))?.lease ?? 0n;
    using _ = afterResponse("Range", () => client.leases.revoke(old));
    expect(await client.increment("rollover", 1, { ttl: 600 })).toBe(1);
    expect([old, undefined]).not.toContain((await client.get("rollover"))?.lease);
  });

  it("revokes its lease if another client creates the counter first", async () => {
    const before = await client.leases.list();
    using _ = afterResponse("LeaseGrant", () => proxied.increment("second", 10, { ttl: 600 }));
    expect(await client.increment("second", 1, { ttl: 600 })).toBe(11);
    const lease = (await client.get("second"))?.lease;
    expect((await client.leases.list()).filter((id) => !before.includes(id))).toEqual([lease]);
  });

  it.each(["secret", "", "1.5", "1e3", "0x10", " 1", "1\n", "9007199254740992"])(
    "refuses the value %j",
    async (value) => {
      await client.put("text", value);
      const error: unknown = await client.increment("text").catch((reason: unknown) => reason);
      expect(error).toMatchObject({ code: "Decode", outcome: "not-applied", key: "text" });
      expect(String(error)).toMatch(/needs a decimal integer/);
      expect(String(error)).not.toContain("secret");
      expect(await stored("text")).toBe(value);
    },
  );

  it("fails only the calls that would overflow", async () => {
    const max = Number.MAX_SAFE_INTEGER;
    await client.put("large", String(max - 1));
    expect(await Promise.allSettled([2, 1, 1, -5].map((by) => client.increment("large", by)))).toMatchObject([
      { reason: expect.any(RangeError) },
      { value: max },
      { reason: expect.any(RangeError) },
      { value: max - 5 },
    ]);
    await expect(client.increment("large", 6)).rejects.toThrow(RangeError);
    expect(await client.get("large")).toMatchObject({ value: String(max - 5), version: 2 });
  });

  it("refuses invalid arguments and unknown options", async () => {
    for (const by of [1.5, Number.NaN, "1", 1n, null, { ttl: 60 }])
      await expect(client.increment("invalid", by as never)).rejects.toThrow("takes an integer");
    for (const options of [60, { ttl: 0.5 }, { lease: 1n }, { retry: "idempotent" }, { max: 5 }, { ifAbsent: true }])
      await expect(client.increment("invalid", 1, options as never)).rejects.toThrow(TypeError);
    await expect(client.increment({ prefix: "invalid" } as never)).rejects.toThrow("single key");
    expect(await stored("invalid")).toBeUndefined();
  });

  it("reports a lost response as unknown to every caller, applies it once and keeps its lease", async () => {
    using _ = afterResponse("LeaseGrant", async () => proxy.flow({ replies: "swallow" }));
    const results = Promise.allSettled(oneTo(3).map(() => proxied.increment("lost", 1, { ttl: 600, ...patient })));
    await expect.poll(() => stored("lost"), { timeout: 20_000 }).toBe("3");
    proxy.cut();
    proxy.flow({ replies: "pass" });
    expect(await results).toMatchObject(oneTo(3).map(() => ({ reason: { outcome: "unknown" } })));
    expect(await proxied.increment("lost", 1, patient)).toBe(4);
  });

  it("leaves out a call that is aborted before the write, and reports a later abort as unknown", async () => {
    const [early, late] = [new AbortController(), new AbortController()];
    using _ = afterResponse("Range", async () => {
      early.abort();
      await first;
      proxy.flow({ replies: "hold" });
    });
    const first = proxied.increment("left", 100, { signal: early.signal, ...patient }).catch((error: unknown) => error);
    const second = proxied.increment("left", 10, { signal: late.signal, ...patient });
    const third = proxied.increment("left", 1, patient);
    expect(await first).toMatchObject({ code: "Aborted", outcome: "not-applied" });
    await expect.poll(() => stored("left"), { timeout: 20_000 }).toBe("11");
    late.abort();
    await expect(second).rejects.toMatchObject({ code: "Aborted", outcome: "unknown" });
    await expect(proxied.increment("left", 1000, { timeoutMs: 20 })).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "not-applied",
    });
    proxy.flow({ replies: "pass" });
    expect([await third, await proxied.increment("left")]).toEqual([11, 12]);
  });

  it("reports its conflicts if it times out", async () => {
    using _ = afterResponse("Range", async () => {
      await client.put("contended", "7");
      void afterResponse("Txn", async () => proxy.flow({ replies: "hold" }));
    });
    const call = proxied.increment("contended", 1, { timeoutMs: waitedOutMs });
    await expect(call).rejects.toMatchObject({
      code: "TimedOut",
      // The retry is a write, which is sent at once.
      outcome: "unknown",
      message: expect.stringContaining("after 1 conflict with other writers"),
    });
    proxy.flow({ replies: "pass" });
  });

  it("rejects with a ConflictError after maxAttempts", async () => {
    using _ = afterResponse("Range", () => client.put("busy", "7"));
    await expect(client.increment("busy", 1, { maxAttempts: 1 })).rejects.toMatchObject({ code: "Conflict" });
    expect(await stored("busy")).toBe("7");
  });
});

it("names the cause of an outage, limits its queue, and fails waiting calls when the client closes", async () => {
  await using server = await startTestServer({ faults: true });
  const client = server.client();
  server.fault.refuse();
  await expect(client.increment("a", 1, { timeoutMs: waitedOutMs })).rejects.toMatchObject({
    code: "ConnectFailed",
    outcome: "not-applied",
    message: expect.stringContaining(`increment: timed out after ${waitedOutMs} ms (`),
  });
  const calls = oneTo(10_001).map(() => client.increment("a", 1, patient).catch(({ code }: { code: string }) => code));
  expect(await calls.pop()).toBe("TooManyRequests");
  await client.close();
  expect(new Set(await Promise.all(calls))).toEqual(new Set(["ClientClosed"]));
});

it("applies no increment twice while every member of a cluster restarts", { timeout: 120_000 }, async () => {
  await using server = await startTestServer({ members: 3 });
  const values: number[] = [];
  let unknown = 0;
  const stop = new AbortController();
  const callers = oneTo(3).map(async () => {
    const client = server.client(patient);
    while (!stop.signal.aborted) {
      await client.increment("n").then(
        (value) => values.push(value),
        ({ outcome }: EtcdError) => (unknown += Number(outcome === "unknown")),
      );
    }
  });
  for (const member of server.members) {
    await member.stop();
    await expect.poll(() => values.length, { timeout: 30_000 }).toBeGreaterThan(values.length + 5);
    await member.start();
  }
  stop.abort();
  await Promise.all(callers);
  const total = await server.client(patient).increment("n", 0);
  expect(new Set(values).size).toBe(values.length);
  expect(total).toBeGreaterThanOrEqual(values.length);
  expect(total).toBeLessThanOrEqual(values.length + unknown);
});

it("needs only permissions on its keys, as do tryPut and getMany", async () => {
  await using server = await startTestServer({ auth: true, tls: true });
  const { auth } = server.client();
  await auth.roles.add("app");
  await auth.roles.grant("app", { range: { prefix: "app/" }, kind: "readwrite" });
  await auth.users.add("ada", { password: "secret" });
  await auth.users.grant("ada", "app");
  const ada = server.client({ auth: { username: "ada", password: "secret" } });
  expect(await ada.increment("app/n", 2, { ttl: 600 })).toBe(2);
  expect(await ada.tryPut("app/n", "0", { ifAbsent: true, ttl: 600 })).toMatchObject({ succeeded: false });
  expect((await ada.getMany(["app/n"])).kvs).toMatchObject([{ value: "2" }]);
  expect((await ada.getMany(["app/n"], { at: new Date() })).kvs).toMatchObject([{ value: "2" }]);
  expect((await ada.getMany([])).kvs).toEqual([]);
  const denied = { code: "PermissionDenied" };
  await expect(ada.increment("other", 1, { ttl: 600 })).rejects.toMatchObject(denied);
  await expect(ada.tryPut("other", "0", { ifAbsent: true, ttl: 600 })).rejects.toMatchObject(denied);
  await expect(ada.getMany(["app/n", "other"])).rejects.toMatchObject(denied);
  expect(await server.client().leases.list()).toHaveLength(1);
});
