/** Puts with a `ttl`: the key goes by itself, and no lease is left for a key that was not written. */
/* oxlint-disable unicorn/no-thenable -- `then` is etcd's word for a branch; an array is no thenable */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createClient, type EtcdClient, op, TransportError, utf8 } from "../../src/client/index.js";
import { hourMs } from "../support/timing.js";
import { afterResponse } from "./after-response.js";
import { FakeCluster } from "./fake-cluster.js";
import { onTargets, withServer } from "./on-targets.js";

onTargets("a ttl", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => {
    client = started.client;
  });

  it("ends the key although the client lives on", async () => {
    await client.put("short", "1", { ttl: 1 });
    expect((await client.get("short"))?.value).toBe("1");
    await expect.poll(() => client.get("short"), { timeout: 20_000 }).toBeUndefined();
  });

  it("names the whole time limit of a put that runs out of time", async () => {
    let nowMs = 0;
    await using own = createClient({ endpoints: [...client.endpoints], clock: { now: () => (nowMs += hourMs) } });
    await expect(own.put("late", "1", { ttl: 60, timeoutMs: 60_000 })).rejects.toThrow("within 60000 ms");
  });

  it("is that of the key's own lease, also if the put is guarded or in a namespace", async () => {
    const view = client.namespace("in/");
    await view.put("a", "1", { ttl: 60, ifAbsent: true, timeoutMs: 10_000 });
    const lease = (await client.get("in/a"))?.lease ?? 0n;
    const info = await client.leases.timeToLive(lease, { keys: true });
    expect(info).toMatchObject({ grantedTtl: 60, keys: [utf8.encode("in/a")] });
    await view.put("a", "2");
    expect((await client.get("in/a"))?.lease).toBeUndefined();
  });

  it("leaves no lease where a guard keeps the key from being written", async () => {
    await client.put("taken", "1");
    const before = await client.leases.list();
    await expect(client.put("taken", "2", { ttl: 60, ifAbsent: true })).rejects.toMatchObject({ code: "Conflict" });
    expect(await client.leases.list()).toEqual(before);
  });

  async function leaseOf(key: string): Promise<bigint> {
    return (await client.get(key))?.lease ?? 0n;
  }

  it("alternates between two leases when a key is refreshed by puts, guarded puts or transactions", async () => {
    const before = (await client.leases.list()).length;
    for (let round = 0; round < 4; round++) {
      const { header } = await client.put("again/a", "1", { ttl: 600 });
      await client.namespace("again/").put("a", "2", { ttl: 600, ifRevision: header.revision });
      await expect(client.put("again/a", "3", { ttl: 600, ifAbsent: true })).rejects.toMatchObject({
        code: "Conflict",
      });
      await client.txn({ then: [op.put("again/b", "1", { ttl: 600 }), op.put("again/c", "1", { ttl: 600 })] });
    }
    expect((await client.leases.list()).length - before).toBeLessThanOrEqual(4);
    expect(await client.count({ prefix: "again/" })).toBe(3);
  });

  it("renews a lease before reusing it, and leaves the key's own lease alone if the put fails", async () => {
    await client.put("renewed", "1", { ttl: 600 });
    const first = await leaseOf("renewed");
    await client.put("renewed", "2", { ttl: 600 });
    const second = await leaseOf("renewed");
    const leftSeconds = async (id: bigint): Promise<number> => (await client.leases.timeToLive(id))?.ttl ?? 0;
    await expect.poll(() => leftSeconds(second), { timeout: 20_000 }).toBeLessThan(599);
    const before = await leftSeconds(first);
    await expect(client.put("renewed", "3", { ttl: 600, ifAbsent: true })).rejects.toMatchObject({ code: "Conflict" });
    expect(await leftSeconds(second)).toBeLessThan(599);
    await client.put("renewed", "3", { ttl: 600 });
    expect(await leaseOf("renewed")).toBe(first);
    expect(await leftSeconds(first)).toBeGreaterThan(before);
  });

  it("does not reuse a lease that has a key in another namespace, or that was revoked", async () => {
    const view = client.namespace("own/");
    await view.put("a", "1", { ttl: 600 });
    const shared = await leaseOf("own/a");
    await client.put("foreign", "1", { lease: shared });
    await view.put("a", "2", { ttl: 600 });
    const revoked = await leaseOf("own/a");
    await view.put("a", "3", { ttl: 600 });
    expect(await leaseOf("own/a")).not.toBe(shared);
    await client.leases.revoke(revoked);
    await view.put("a", "4", { ttl: 600 });
    expect((await view.get("a"))?.value).toBe("4");
    expect(await leaseOf("foreign")).toBe(shared);
  });

  it("keeps a key that another client binds to a lease just after it was found empty", async () => {
    await client.put("raced/a", "1", { ttl: 600 });
    const spare = await leaseOf("raced/a");
    await client.put("raced/a", "2", { ttl: 600 });
    using _ = afterResponse("LeaseTimeToLive", () => client.put("raced/other", "1", { lease: spare }));
    await expect(client.put("raced/a", "3", { ttl: 600, ifAbsent: true })).rejects.toMatchObject({ code: "Conflict" });
    expect(await leaseOf("raced/other")).toBe(spare);
  });

  it("works in a transaction, where the branch that does not run leaves no lease", async () => {
    const before = new Set(await client.leases.list());
    await client.txn({
      then: [
        op.put("t/1", "1", { ttl: 60 }),
        op.txn({ then: [op.put("t/2", "2", { ttl: 60 }), op.put("t/3", "3", { ttl: 70 }), op.put("t/4", "4")] }),
      ],
      else: [op.put("t/5", "5", { ttl: 80 })],
    });
    const { kvs } = await client.list({ prefix: "t/" });
    const [one, two, three, four] = kvs.map(({ lease }) => lease);
    expect(two).toBe(one);
    expect(four).toBeUndefined();
    const granted = (await client.leases.list()).filter((id) => !before.has(id));
    expect(new Set(granted)).toEqual(new Set([one, three]));
    expect(await client.leases.timeToLive(three ?? 0n)).toMatchObject({ grantedTtl: 70 });
  });
});

/** An answer that never comes: nobody knows what became of the request. */
const lost = () => new TransportError("Connection dropped", { grpcStatus: 14, sent: true });

describe("a put with a ttl", () => {
  let cluster: FakeCluster;
  let client: EtcdClient;
  beforeEach(() => {
    cluster = new FakeCluster(["one:1"]);
    client = createClient({ endpoints: "one:1", transport: cluster });
  });
  afterEach(() => client.close());

  it("was surely not applied if its lease could not be granted", async () => {
    cluster.member("one:1").failures.push(lost());
    const put = client.put("a", "1", { ttl: 60, retry: "none" });
    await expect(put).rejects.toMatchObject({ code: "ConnectionLost", outcome: "not-applied" });
    expect(cluster.member("one:1").asked).toEqual(["LeaseGrant"]);
  });

  it("keeps its lease if the outcome is unknown, and knows it again after a lost answer", async () => {
    const exists = new TransportError("etcdserver: lease already exists", { grpcStatus: 9, sent: true });
    cluster.member("one:1").failures.push(lost(), exists, lost());
    await expect(client.put("a", "1", { ttl: 60 })).rejects.toMatchObject({ outcome: "unknown" });
    expect(cluster.member("one:1").asked).toEqual(["LeaseGrant", "LeaseGrant", "Put"]);
  });

  it("is refused before anything is granted if it has a lease too, or no whole number of seconds", async () => {
    await expect(client.put("a", "1", { ttl: 60, lease: 7n })).rejects.toThrow("ttl and lease exclude each other");
    for (const ttl of [0, -1, 1.5, Number.NaN, "60" as never, null as never]) {
      await expect(client.put("a", "1", { ttl })).rejects.toThrow(/^ttl is a whole number of seconds, at least 1, /);
      await expect(client.txn({ then: [op.put("a", "1", { ttl })] })).rejects.toThrow(TypeError);
    }
    expect(cluster.member("one:1").asked).toEqual([]);
  });
});
