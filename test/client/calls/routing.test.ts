/** Routing of calls to endpoints, tested with a simulated cluster. */
import { afterEach, describe, expect, it } from "vitest";
import { Code, status } from "../../../proto/status.js";
import { type ClientOptions, createClient, type EtcdClient } from "../../../src/client/index.js";
import { TransportError } from "../../../src/client/transport/transport.js";
import { FakeCluster } from "../fake-cluster.js";

const open: EtcdClient[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((client) => client.close()));
});

function createTrackedClient(cluster: FakeCluster, options: Partial<ClientOptions> = {}): EtcdClient {
  const client = createClient({ endpoints: [...cluster.members.keys()], transport: cluster, ...options });
  open.push(client);
  return client;
}

const writesAt = (cluster: FakeCluster, name: string): number =>
  cluster.member(name).calls.filter((method) => method === "Put").length;
const readsAt = (cluster: FakeCluster, name: string): number =>
  cluster.member(name).calls.filter((method) => method === "Range").length;

describe("leader-writes", () => {
  it("sends every write to the leader, including the first, and balances reads", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    cluster.leader = 2n;
    const client = createTrackedClient(cluster);
    for (let index = 0; index < 30; index++) {
      await client.put("k", "v");
      await client.get("k");
    }
    expect(writesAt(cluster, "b")).toBe(30);
    expect(["a", "b", "c"].map((name) => readsAt(cluster, name))).toEqual([10, 10, 10]);
  });

  it.each([
    ["a lease is granted", "LeaseGrant", (client: EtcdClient) => client.raw.lease.leaseGrant({ TTL: 5n, ID: 1n })],
    ["a lease is revoked", "LeaseRevoke", (client: EtcdClient) => client.raw.lease.leaseRevoke({ ID: 1n })],
    ["a lease's TTL is read", "LeaseTimeToLive", (client: EtcdClient) => client.raw.lease.leaseTimeToLive({ ID: 1n })],
    ["history is compacted", "Compact", (client: EtcdClient) => client.compact(3n)],
    ["leadership is transferred", "MoveLeader", (client: EtcdClient) => client.maintenance.moveLeader(1n)],
    ["a user is added", "UserAdd", (client: EtcdClient) => client.raw.auth.userAdd({ name: "u" })],
    ["a member is added", "MemberAdd", (client: EtcdClient) => client.raw.cluster.memberAdd({ peerURLs: ["x"] })],
  ])("sends the call to the leader when %s", async (_what, method, call) => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    cluster.leader = 3n;
    const client = createTrackedClient(cluster);
    for (let index = 0; index < 4; index++) await call(client);
    expect(cluster.member("c").calls).toEqual(Array.from({ length: 4 }, () => method));
  });

  it("treats a read-only transaction as a read", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    const range = { request: { $case: "requestRange" as const, value: { key: Uint8Array.of(1) } } };
    for (let index = 0; index < 6; index++) await client.raw.kv.txn({ success: [range] });
    expect(["a", "b", "c"].map((name) => cluster.member(name).calls.length)).toEqual([2, 2, 2]);
    cluster.member("a").failures.push(connectionReset());
    cluster.member("b").failures.push(connectionReset());
    cluster.member("c").failures.push(connectionReset());
    await client.raw.kv.txn({ success: [range] });
  });

  it("learns the leader from response headers without a Status call", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    for (const member of cluster.members.values()) member.hints = true;
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    const statuses = cluster.member("a").statusCount;
    cluster.leader = 3n;
    cluster.term = 3n;
    await client.get("k");
    await client.put("k", "v");
    expect(writesAt(cluster, "c")).toBe(1);
    expect(cluster.member("a").statusCount).toBe(statuses);
  });

  it("looks up the leader again when a header shows a higher term", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.leader = 3n;
    cluster.term = 3n;
    await client.get("k");
    await expect
      .poll(async () => {
        const before = writesAt(cluster, "c");
        await client.put("k", "v");
        return writesAt(cluster, "c") - before;
      })
      .toBe(1);
  });

  it("retries on another member than the one that just rejected the call, even if that one is the leader or pinned", async () => {
    const refused = new TransportError(status.NoLeader.message, { grpcStatus: status.NoLeader.code, sent: true });
    for (const routing of ["leader-writes", "pinned"] as const) {
      const cluster = new FakeCluster(["a", "b"]);
      const client = createTrackedClient(cluster, { routing });
      await client.put("k", "v");
      cluster.member("a").failures.push(refused, refused);
      await client.put("k", "v");
      expect(["a", "b"].map((name) => writesAt(cluster, name))).toEqual([2, 1]);
    }
  });

  it("waits for a new leader while the other members still report the failed one", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.member("a").up = false;
    const statusCalls = cluster.member("b").statusCount;
    const put = client.put("k", "v");
    await expect.poll(() => cluster.member("b").statusCount).toBeGreaterThan(statusCalls + 1);
    expect(["b", "c"].map((name) => writesAt(cluster, name))).toEqual([0, 0]);
    cluster.leader = 3n;
    cluster.term = 3n;
    await put;
    expect(["b", "c"].map((name) => writesAt(cluster, name))).toEqual([0, 1]);
  });

  it("looks for a leader twice per second while there is none, regardless of the number of writes", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    cluster.leader = 0n;
    let nowMs = 0;
    const client = createTrackedClient(cluster, { clock: { now: () => nowMs } });
    await client.put("k", "v");
    const initialStatusCalls = cluster.member("a").statusCount;
    for (const halfSeconds of [1, 2, 3]) {
      nowMs = halfSeconds * 500;
      for (let index = 0; index < 10; index++) await client.put("k", "v");
      expect(cluster.member("a").statusCount - initialStatusCalls).toBe(halfSeconds);
    }
  });

  it("reports a member without a leader as unhealthy", async () => {
    const cluster = new FakeCluster(["a"]);
    const client = createTrackedClient(cluster);
    const { code, message } = status.NoLeader;
    cluster.member("a").failures.push(new TransportError(message, { grpcStatus: code, sent: true }));
    const events = client.status();
    await client.put("k", "v");
    const unhealthy = { type: "unhealthy", endpoint: "a", attempt: 1, cause: { message } };
    expect([(await events.next()).value, (await events.next()).value]).toMatchObject([
      { type: "connected" },
      unhealthy,
    ]);
  });

  it("uses a failed endpoint again after 5 s", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    let nowMs = 0;
    const client = createTrackedClient(cluster, { routing: "spread", clock: { now: () => nowMs } });
    cluster.member("a").up = false;
    for (let index = 0; index < 4; index++) await client.get("k");
    cluster.member("a").up = true;
    nowMs = 4_000;
    for (let index = 0; index < 4; index++) await client.get("k");
    expect(["a", "b"].map((name) => readsAt(cluster, name))).toEqual([0, 8]);
    nowMs = 5_001;
    for (let index = 0; index < 4; index++) await client.get("k");
    expect(["a", "b"].map((name) => readsAt(cluster, name))).toEqual([2, 10]);
  });

  it("uses a frozen endpoint again only after it has answered a probe", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    let nowMs = 0;
    const client = createTrackedClient(cluster, { routing: "spread", clock: { now: () => nowMs } });
    const readAt = async (timeMs: number) => {
      nowMs = timeMs;
      for (let index = 0; index < 4; index++) await client.get("k").catch(() => {});
      return readsAt(cluster, "a");
    };
    cluster.member("a").freeze = () => void (nowMs += 8_000);
    expect([await readAt(0), await readAt(100_000), await readAt(200_000)]).toEqual([1, 1, 1]);
    cluster.member("a").freeze = undefined;
    await expect.poll(() => readAt(300_000)).toBeGreaterThan(1);
  });

  it("does not fail if the leader hint is wrong", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    cluster.leader = 99n;
    for (const member of cluster.members.values()) member.hints = true;
    const client = createTrackedClient(cluster);
    for (let index = 0; index < 30; index++) await client.put("k", "v");
    expect(["a", "b", "c"].map((name) => writesAt(cluster, name))).toEqual([10, 10, 10]);
    const statusCalls = ["a", "b", "c"].reduce((sum, name) => sum + cluster.member(name).statusCount, 0);
    expect(statusCalls).toBeLessThanOrEqual(6);
  });

  it("uses the other members while the leader is unreachable, and returns to the leader when it recovers", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.member("a").up = false;
    await expect(client.put("k", "v")).resolves.toBeDefined();
    expect(writesAt(cluster, "b") + writesAt(cluster, "c")).toBe(1);
    cluster.member("a").up = true;
    const before = writesAt(cluster, "a");
    await expect
      .poll(async () => {
        await client.put("k", "v");
        return writesAt(cluster, "a") - before;
      })
      .toBeGreaterThan(0);
  });

  it("does not treat an endpoint that several members share as the leader", async () => {
    const cluster = new FakeCluster(["proxy", "b"]);
    const client = createTrackedClient(cluster);
    for (let index = 0; index < 12; index++) {
      cluster.member("proxy").memberId = [1n, 3n, 4n][index % 3] ?? 1n;
      await client.get("k");
      await client.put("k", "v");
    }
    const before = writesAt(cluster, "proxy");
    for (let index = 0; index < 10; index++) {
      cluster.member("proxy").memberId = [1n, 3n, 4n][index % 3] ?? 1n;
      await client.put("k", "v");
    }
    expect(writesAt(cluster, "proxy") - before).toBe(5);
  });

  it("follows the leader when a new member replaces it at the same endpoint", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.member("a").memberId = 5n;
    cluster.leader = 5n;
    cluster.term = 3n;
    await client.put("k", "v");
    await expect
      .poll(async () => {
        const before = writesAt(cluster, "a");
        for (let index = 0; index < 4; index++) await client.put("k", "v");
        return writesAt(cluster, "a") - before;
      })
      .toBe(4);
  });
});

describe("other routing modes", () => {
  it("spread: uses the endpoints round-robin", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster, { routing: "spread" });
    for (let index = 0; index < 6; index++) await client.put("k", "v");
    expect(["a", "b", "c"].map((name) => writesAt(cluster, name))).toEqual([2, 2, 2]);
  });

  it("pinned: sends everything to the first working endpoint and does not probe the others", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster, { routing: "pinned" });
    for (let index = 0; index < 6; index++) await client.put("k", "v");
    expect(writesAt(cluster, "a")).toBe(6);
    expect(cluster.member("b").statusCount).toBe(0);
    cluster.member("a").up = false;
    await client.get("k");
    await client.put("k", "v");
    expect(writesAt(cluster, "b")).toBe(1);
  });

  it("nearest: sends reads to the endpoint with the lowest latency, and writes to the leader", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    cluster.member("a").delayMs = 60;
    cluster.member("b").delayMs = 30;
    const client = createTrackedClient(cluster, { routing: "nearest" });
    await client.ready();
    for (let index = 0; index < 10; index++) await client.get("k");
    await client.put("k", "v");
    expect(["a", "b", "c"].map((name) => readsAt(cluster, name))).toEqual([0, 0, 10]);
    expect(writesAt(cluster, "a")).toBe(1);
  });
});

describe("a target", () => {
  it("member ID is resolved to an endpoint by probing", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster, { routing: "spread" });
    await client.get("k", { target: { memberId: 3n } });
    expect(readsAt(cluster, "c")).toBe(1);
  });

  it("member ID that no endpoint has fails with UnknownMember", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    await expect(client.get("k", { target: { memberId: 0xabcn } })).rejects.toMatchObject({
      code: "UnknownMember",
      outcome: "not-applied",
      message: "none of the client's endpoints belongs to member abc",
    });
  });

  it("member is waited for while an unidentified endpoint is down", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    cluster.member("b").up = false;
    const client = createTrackedClient(cluster);
    const get = client.get("k", { target: { memberId: 2n } });
    await expect(client.get("k", { target: { memberId: 2n }, timeoutMs: 100 })).rejects.toMatchObject({
      code: "ConnectFailed",
    });
    cluster.member("b").up = true;
    await get;
    expect(readsAt(cluster, "b")).toBe(1);
  });
});

describe("learners", () => {
  it("are detected from their error response on a client without credentials", async () => {
    const cluster = new FakeCluster(["voter", "learner"]);
    const client = createTrackedClient(cluster, { routing: "spread" });
    const { code, message } = status.NotSupportedForLearner;
    cluster.member("learner").learner = true;
    // The first read also triggers a MemberList request, which a learner rejects too.
    for (let call = 0; call < 2; call++)
      cluster.member("learner").failures.push(new TransportError(message, { grpcStatus: code, sent: true }));
    for (let index = 0; index < 8; index++) await client.get("k");
    expect(["voter", "learner"].map((name) => readsAt(cluster, name))).toEqual([8, 1]);
  });

  it("are not used while a voter is available", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    cluster.member("c").learner = true;
    const client = createTrackedClient(cluster);
    for (let index = 0; index < 9; index++) await client.get("k", { consistency: "linearizable" });
    expect(readsAt(cluster, "c")).toBe(0);
  });

  it("are avoided immediately after they reject a call as a learner", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    const client = createTrackedClient(cluster, { routing: "pinned" });
    const { code, message } = status.NotSupportedForLearner;
    cluster.member("a").learner = true;
    cluster.member("a").failures.push(new TransportError(message, { grpcStatus: code, sent: true }));
    await client.put("k", "v");
    await client.put("k", "v");
    expect([writesAt(cluster, "a"), writesAt(cluster, "b")]).toEqual([1, 2]);
  });
});

describe("serializable reads", () => {
  it("stick to one member, and switch if its revision is older than a previous read", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    const read = (): Promise<unknown> => client.get("k", { consistency: "serializable" });
    for (let index = 0; index < 9; index++) await read();
    const counts = ["a", "b", "c"].map((name) => readsAt(cluster, name));
    expect(counts.filter((count) => count > 0)).toEqual([9]);
    const stickyMember = ["a", "b", "c"][counts.indexOf(9)] ?? "";
    cluster.member(stickyMember).revision = 9n;
    const { header } = await client.list("k", { consistency: "serializable" });
    expect(header.revision).toBe(10n);
  });

  it("accept an older revision once all members report it, as after a restore", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster);
    const read = (): Promise<unknown> => client.get("k", { consistency: "serializable" });
    const counted = () => ["a", "b", "c"].reduce((sum, name) => sum + readsAt(cluster, name), 0);
    await read();
    for (const name of ["a", "b", "c"]) cluster.member(name).revision = 5n;
    await read();
    const before = counted();
    for (let index = 0; index < 9; index++) {
      // A successful write marks an endpoint as usable again.
      await client.put("k", "v");
      await read();
    }
    expect(counted() - before).toBe(9);
  });

  it("are balanced with spread routing", async () => {
    const cluster = new FakeCluster(["a", "b", "c"]);
    const client = createTrackedClient(cluster, { routing: "spread" });
    for (let index = 0; index < 9; index++) await client.get("k", { consistency: "serializable" });
    expect(["a", "b", "c"].map((name) => readsAt(cluster, name))).toEqual([3, 3, 3]);
  });
});

describe("an endpoint of another cluster", () => {
  it("is outvoted by the majority and receives only Status calls", async () => {
    const cluster = new FakeCluster(["foreign", "b", "c"]);
    cluster.member("foreign").clusterId = 8n;
    const client = createTrackedClient(cluster);
    const events = client.status();
    for (let index = 0; index < 9; index++) {
      await client.put("k", "v");
      await client.get("k");
    }
    expect(cluster.member("foreign").calls).toEqual([]);
    const seen: unknown[] = [];
    for await (const event of events) {
      seen.push(event);
      if (event.type === "unhealthy") break;
    }
    expect(seen.at(-1)).toMatchObject({ endpoint: "foreign", cause: { code: "WrongCluster" } });
  });

  it("that is added later receives no writes, and its responses are discarded", async () => {
    const cluster = new FakeCluster(["a"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.add("foreign", { clusterId: 8n });
    client.setEndpoints(["foreign", "a"]);
    for (let index = 0; index < 6; index++) {
      await client.put("k", "v");
      await client.get("k");
    }
    expect(cluster.member("foreign").calls.filter((name) => name !== "Range")).toEqual([]);
    expect(readsAt(cluster, "foreign")).toBeLessThanOrEqual(1);
    expect(writesAt(cluster, "a")).toBe(7);
    client.setEndpoints(["foreign"]);
    await expect(client.put("k", "v")).rejects.toMatchObject({ code: "WrongCluster", outcome: "not-applied" });
    await expect(client.get("k")).rejects.toMatchObject({ code: "WrongCluster" });
    expect(writesAt(cluster, "foreign")).toBe(0);
  });

  it("is detected after a reconnect, before anything is written", async () => {
    const cluster = new FakeCluster(["a"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.member("a").up = false;
    const put = client.put("k", "v").catch((error: unknown) => error);
    await expect(client.get("k", { timeoutMs: 60 })).rejects.toMatchObject({ outcome: "not-applied" });
    cluster.member("a").clusterId = 8n;
    cluster.member("a").up = true;
    expect(await put).toMatchObject({ code: "WrongCluster", outcome: "not-applied" });
    expect(writesAt(cluster, "a")).toBe(1);
  });

  it("is detected after the transport reconnects by itself, before anything is written", async () => {
    const cluster = new FakeCluster(["a"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.member("a").clusterId = 8n;
    cluster.reconnect("a");
    await expect(client.put("k", "v")).rejects.toMatchObject({ code: "WrongCluster", outcome: "not-applied" });
    expect(writesAt(cluster, "a")).toBe(1);
  });

  it("that a spread read reaches first does not supply that read's result", async () => {
    const cluster = new FakeCluster(["a"]);
    const client = createTrackedClient(cluster, { routing: "spread" });
    await client.put("k", "v");
    cluster.add("foreign", { clusterId: 8n });
    client.setEndpoints(["foreign", "a"]);
    for (let index = 0; index < 4; index++) expect((await client.list("k")).header.clusterId).toBe(7n);
    expect(readsAt(cluster, "foreign")).toBe(1);
  });

  it("can be targeted explicitly for a status call, but not for a write", async () => {
    const cluster = new FakeCluster(["a", "b"]);
    const client = createTrackedClient(cluster);
    await client.put("k", "v");
    cluster.add("foreign", { clusterId: 8n, memberId: 5n });
    const { header } = await client.maintenance.status({ target: { endpoint: "foreign" } });
    expect(header.clusterId).toBe(8n);
    await expect(client.put("k", "v", { target: { endpoint: "foreign" } })).rejects.toMatchObject({
      code: "WrongCluster",
    });
    await client.put("k", "v");
    expect(writesAt(cluster, "foreign")).toBe(0);
  });
});

function connectionReset(): TransportError {
  return new TransportError("connection reset", { grpcStatus: Code.UNAVAILABLE, sent: true });
}
