/** `TestServer.advanceTime`: leases age, and nothing else does. */
import { describe, expect, it } from "vitest";
import { lock } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient, type Lease } from "../../../src/client/index.js";
import { startTcpProxy, startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { hourMs } from "../../support/timing.js";

const minuteMs = 60_000;

/** Returns the leader's index in `server.members`, and the Raft term. */
async function leadership(server: TestServer): Promise<{ readonly at: number; readonly term: bigint }> {
  const client = server.client();
  await client.get("any");
  const statuses = await Promise.all(
    server.endpoints.map((endpoint) => client.raw.maintenance.status({}, { target: { endpoint } })),
  );
  const at = statuses.findIndex(({ header, leader }) => header?.memberId === leader);
  return { at, term: statuses[at]?.raftTerm ?? 0n };
}

function grant(server: TestServer, id: bigint | undefined, keepAlive: boolean): Promise<Lease> {
  return server.client().leases.grant(600, { id, keepAlive });
}

async function keys(client: EtcdClient): Promise<string[]> {
  return (await client.list({ all: true })).kvs.map(({ key }) => key);
}

describe("one member", () => {
  it("refuses to advance after it is closed", async () => {
    const server = await startTestServer();
    await server.close();
    await expect(server.advanceTime(1)).rejects.toThrow("the server is closed");
  });

  it("expires the leases that are due, in order, and ages the others", async () => {
    await using server = await startTestServer();
    const client = server.client();
    const long = await client.leases.grant(3600, { keepAlive: false });
    await client.put("long", "", { lease: long });
    await client.put("second", "", { ttl: 1200 });
    const { header } = await client.put("first", "", { ttl: 600 });
    await Promise.all([server.advanceTime(10 * minuteMs), server.advanceTime(10 * minuteMs)]);
    expect([await keys(client), await client.leases.list()]).toEqual([["long"], [long.id]]);
    expect(await client.count("first", { revision: header.revision + 1n })).toBe(0);
    for (const leftMs of [((await client.leases.timeToLive(long.id))?.ttl ?? 0) * 1000, long.remainingMs]) {
      expect(leftMs).toBeLessThanOrEqual(40 * minuteMs);
      expect(leftMs).toBeGreaterThan(35 * minuteMs);
    }
    await client.put("later", "", { ttl: 3600 });
    await server.advanceTime(40 * minuteMs);
    expect(await keys(client)).toEqual(["later"]);
    expect(long.signal.reason).toMatchObject({ reason: "expired" });
  });

  it("expires more leases than one scan does", async () => {
    await using server = await startTestServer();
    const client = server.client({ timeoutMs: hourMs });
    await Promise.all(Array.from({ length: 1200 }, (_, at) => client.put(`${at}`, "", { ttl: 600 })));
    await server.advanceTime(10 * minuteMs);
    expect([await keys(client), await client.leases.list()]).toEqual([[], []]);
  });

  it("keeps the leases that any client in this process keeps alive, until they are released", async () => {
    await using server = await startTestServer();
    await using proxy = await startTcpProxy(server.endpoints[0]);
    await using own = createClient({ endpoints: proxy.endpoint });
    const lease = await own.leases.grant(600);
    const raw = await own.raw.lease.leaseGrant({ TTL: 600n });
    const renewals = own.raw.lease.keepAlive(raw.ID)[Symbol.asyncIterator]();
    await renewals.next();
    await server.advanceTime(24 * hourMs);
    expect([lease.state, (await own.leases.list()).length]).toEqual(["held", 2]);
    lease.release();
    await renewals.return?.(undefined);
    await server.advanceTime(10 * minuteMs);
    expect([lease.state, await own.leases.list()]).toEqual(["lost", []]);
  });

  it("keeps a lease whose grant is still in flight", async () => {
    await using server = await startTestServer();
    await using proxy = await startTcpProxy(server.endpoints[0]);
    await using slow = createClient({ endpoints: proxy.endpoint, timeoutMs: hourMs });
    await slow.put("connected", "");
    proxy.flow({ replies: "hold" });
    const calls = Promise.all([slow.leases.grant(600), slow.put("key", "", { ttl: 600 })]);
    const client = server.client();
    await expect.poll(() => client.leases.list(), { timeout: 20_000 }).toHaveLength(2);
    await server.advanceTime(hourMs);
    proxy.flow({ replies: "pass" });
    await calls;
    expect(await client.leases.list()).toHaveLength(2);
  });

  it("passes a lock on once its holder has closed", async () => {
    await using server = await startTestServer();
    const holder = server.client();
    const held = await lock(holder, "job", { ttl: 600 });
    const waiting = lock(server.client(), "job", { ttl: 600 });
    await server.advanceTime(hourMs);
    expect(held.signal.aborted).toBe(false);
    await holder.close();
    await server.advanceTime(10 * minuteMs);
    expect((await waiting).signal.aborted).toBe(false);
  });

  it("expires the lease of a client that cannot reach the server", async () => {
    await using server = await startTestServer();
    await using proxy = await startTcpProxy(server.endpoints[0]);
    await using cutOff = createClient({ endpoints: proxy.endpoint });
    const lease = await cutOff.leases.grant(600);
    proxy.flow({ requests: "swallow" });
    await server.advanceTime(10 * minuteMs);
    expect(lease.signal.reason).toMatchObject({ reason: "unreachable" });
    expect(await server.client().leases.list()).toEqual([]);
  });

  it("does not affect another server, even if a lease there has the same ID", async () => {
    await using server = await startTestServer();
    await using other = await startTestServer();
    const others = [await grant(other, 1n, true), await grant(other, 2n, false), await grant(other, undefined, false)];
    for (const id of [1n, 2n]) await grant(server, id, false);
    await server.advanceTime(hourMs);
    expect(await server.client().leases.list()).toEqual([]);
    expect(await other.client().leases.list()).toHaveLength(3);
    expect(others.map(({ state }) => state)).toEqual(["held", "held", "held"]);
  });

  it("leaves tokens, revision timestamps and auto-compaction on real time", async () => {
    const config = { autoCompaction: { kind: "periodic", retentionMs: hourMs } } as const;
    await using server = await startTestServer({ auth: true, config });
    const { token } = await server.client().raw.auth.authenticate({ name: "root", password: "root" });
    const client = server.client({ auth: { token } });
    const first = (await client.put("key", "old")).header.revision;
    await client.put("key", "newer");
    await server.advanceTime(48 * hourMs);
    const { revision } = (await client.put("key", "new")).header;
    const time = (await client.moments("key", [revision])).get(revision)?.time;
    expect(time?.getTime()).toBeLessThanOrEqual(Date.now());
    expect((await client.get("key", { revision: first }))?.value).toBe("old");
  });

  it("refuses invalid durations, an existing server and a stopped server", async () => {
    await using server = await startTestServer();
    for (const ms of [-1, Number.NaN, Infinity, "60s", undefined])
      await expect(server.advanceTime(ms as number)).rejects.toThrow(TypeError);
    await using existing = await startTestServer({ endpoint: server.endpoint });
    await expect(existing.advanceTime(1)).rejects.toThrow("cannot move the clock of an existing server");
    await server.members[0]?.stop();
    await expect(server.advanceTime(1)).rejects.toThrow("time was not advanced: 0 of 1 members are running");
    await server.members[0]?.start();
  });
});

describe("three members", { timeout: 60_000 }, () => {
  it("deletes the keys on every member without an election", async () => {
    // With this timeout, only a jump of the Raft clock could cause an election.
    await using server = await startTestServer({ members: 3, config: { electionTimeoutMs: 10_000 } });
    const before = await leadership(server);
    const clients = server.endpoints.map((endpoints) => server.client({ endpoints }));
    for (const client of clients) {
      await client.put("key", "", { ttl: 600 });
      await server.advanceTime(hourMs);
      const counts = clients.map((each) => each.count("key", { consistency: "serializable" }));
      expect(await Promise.all(counts)).toEqual([0, 0, 0]);
    }
    expect(await leadership(server)).toEqual(before);
  });

  it("expires the lease of a partitioned holder, which learns of the loss first", async () => {
    await using server = await startTestServer({ members: 3, faults: true });
    const held = await lock(server.client({ endpoints: server.endpoints.slice(0, 1) }), "job", { ttl: 600 });
    const waiting = lock(server.client({ endpoints: server.endpoints.slice(1) }), "job", { ttl: 600 });
    const wasLostAtTakeover = waiting.then(() => held.signal.aborted);
    server.fault.blackHole(0);
    await server.advanceTime(11 * minuteMs);
    expect(await wasLostAtTakeover).toBe(true);
  });

  it("finishes its revocations across a leader change, and works after restarts", async () => {
    await using server = await startTestServer({ members: 3 });
    const client = server.client({ timeoutMs: hourMs });
    await Promise.all(Array.from({ length: 600 }, (_, at) => client.put(`${at}`, "", { ttl: 600 })));
    await client.put("long", "", { ttl: 3600 });
    const leader = server.members[(await leadership(server)).at];
    await using watch = client.watch({ all: true });
    await watch.started;
    const advancing = server.advanceTime(11 * minuteMs);
    await watch[Symbol.asyncIterator]().next();
    await leader?.stop();
    await advancing;
    expect(await keys(client)).toEqual(["long"]);

    await leader?.start();
    await Promise.all(server.members.map((member) => member.stop()));
    await Promise.all(server.members.map((member) => member.start()));
    await server.advanceTime(55 * minuteMs);
    expect(await keys(client)).toEqual(["long"]);
    await server.advanceTime(6 * minuteMs);
    expect(await keys(client)).toEqual([]);
  });
});
