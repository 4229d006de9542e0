/** `update`: read, change and write until nobody else wrote in between, and never twice. */
import { expect, it, vi } from "vitest";
import { ConflictError, createClient, type EtcdClient, json } from "../../src/client/index.js";
import type { TcpProxy } from "../../src/server/testing/proxy.js";
import type { RealEtcd } from "../support/real-etcd.js";
import { hourMs } from "../support/timing.js";
import { onTargets, withProxy, withServer } from "./on-targets.js";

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

  it("creates a key, changes it, and tells how it stands", async () => {
    const counters = client.as(json<number>());
    const created = await counters.update("update/counter", (count = 0) => count + 1);
    const changed = await counters.update("update/counter", async (count = 0) => count + 1);
    expect([created.value, changed.value, changed.version]).toEqual([1, 2, 2]);
    expect(await counters.get("update/counter")).toEqual(changed);
  });

  it("counts every one of many at a time, in several clients", async () => {
    const clients = Array.from({ length: 4 }, () => createClient({ endpoints: server.endpoint }));
    await Promise.all(
      clients.flatMap((one) =>
        Array.from({ length: 10 }, () => one.update("update/many", plusOne, { timeoutMs: hourMs })),
      ),
    );
    expect((await client.get("update/many"))?.value).toBe("40");
    await Promise.all(clients.map((one) => one.close()));
  });

  it("names its whole time limit when that runs out between two calls", async () => {
    let nowMs = 0;
    const clock = { now: () => nowMs };
    await using own = createClient({ endpoints: server.endpoint, clock });
    const slowly = (): string => {
      nowMs += hourMs;
      return "late";
    };
    await expect(own.update("update/late", slowly, { timeoutMs: 60_000 })).rejects.toMatchObject({
      code: "TimedOut",
      message: "update: no answer within 60000 ms",
    });
  });

  it("writes nothing for a value that is undefined", async () => {
    expect(await client.update("update/none", () => undefined)).toBeUndefined();
    await client.put("update/none", "as it was");
    const { modRevision } = (await client.get("update/none")) ?? {};
    const left = await client.update("update/none", () => undefined);
    expect(left).toMatchObject({ value: "as it was", modRevision });
    expect(await client.get("update/none")).toEqual(left);
  });

  it("keeps the lease of the key, or takes the one it is given", async () => {
    await using lease = await client.leases.grant(60);
    await using other = await client.leases.grant(60);
    await client.put("update/leased", "1", { lease });
    expect((await client.update("update/leased", () => "2")).lease).toBe(lease.id);
    expect((await client.get("update/leased"))?.lease).toBe(lease.id);
    expect((await client.update("update/leased", () => "3", { lease: other })).lease).toBe(other.id);
    expect((await client.get("update/leased"))?.lease).toBe(other.id);
  });

  it("gives up after so many conflicts, with the key as it is", async () => {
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

  it("rejects with what the function throws, when it is told to stop, and for a range", async () => {
    const thrown = new Error("no");
    await expect(client.update("update/throws", () => Promise.reject(thrown))).rejects.toBe(thrown);
    const signal = AbortSignal.abort();
    await expect(client.update("update/stopped", () => "x", { signal })).rejects.toMatchObject({ code: "Aborted" });
    await expect(client.update({ prefix: "update/" } as unknown as string, () => "x")).rejects.toThrow(TypeError);
    expect(await client.count({ prefix: "update/stopped" })).toBe(0);
  });

  it("is not applied twice when the answer to its write is lost", async () => {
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
