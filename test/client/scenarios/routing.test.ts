/** The scenarios of leaders that die, move and are cut off, and what Go's suite asks of a client in a partition. */
import { afterAll, afterEach, beforeAll, expect, it } from "vitest";
import {
  createClient,
  type EtcdClient,
  type EtcdError,
  isEtcdError,
  type StatusEvent,
} from "../../../src/client/index.js";
import { Cluster } from "../../support/cluster.js";
import { settled } from "../../support/leader.js";
import { Links } from "../../support/links.js";
import type { Member } from "../../support/member.js";
import { onTargets } from "../on-targets.js";

/** Puts that a member has served. */
async function putCount({ endpoint }: Member): Promise<number> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const pattern = /^grpc_server_handled_total\{grpc_code="OK",grpc_method="Put".*\} (\d+)/m;
  return Number(pattern.exec(text)?.[1] ?? 0);
}

/** Waits until the member knows that it has no leader. */
const leaderless = async (member: Member): Promise<void> => {
  await using lone = createClient({ endpoints: member.endpoint });
  const leader = async (): Promise<bigint | undefined> => (await lone.maintenance.status()).leader;
  await expect.poll(leader, { timeout: 10_000 }).toBeUndefined();
};

onTargets({ name: "routing scenarios with three members", timeout: 40_000 }, ({ program }) => {
  let cluster: Cluster;
  let links: Links;
  beforeAll(async () => {
    const dialers = (): Map<number, string> =>
      new Map(cluster.members.flatMap(({ pid, name }) => (pid === undefined ? [] : [[pid, name] as const])));
    links = new Links(dialers);
    cluster = await Cluster.create({
      program,
      size: 3,
      flags: ["--unsafe-no-fsync", "--heartbeat-interval=100", "--election-timeout=800"],
      between: (url, name) => links.inFrontOfPeers(url, name),
    });
    await Promise.all(cluster.members.map((member) => member.start()));
  });
  afterAll(async () => {
    await cluster.dispose();
    await links.dispose();
  });

  /** Undoes what a failed test may have left, so that the next one does not fail for it. */
  afterEach(() => links.heal());

  /** The leader first. */
  const leaderFirst = async (): Promise<[Member, Member, Member]> => {
    const leader = await settled(cluster);
    const [one, other] = cluster.members.filter((member) => member !== leader);
    if (one === undefined || other === undefined) throw new Error("a cluster of three has two followers");
    return [leader, one, other];
  };
  const isolate = (member: Member): void => {
    for (const other of cluster.members) {
      if (other !== member) links.setBoth(member.name, other.name, { blocked: true });
    }
  };

  it("scenario 25: with leader routing 99 of 100 puts land on the leader, also soon after it moved", async () => {
    await using client = createClient({ endpoints: cluster.endpoints });
    // On a busy machine a leader may be late for its followers; puts that meet an election say nothing of routing.
    let measured: { landed: number; sameTerm: boolean; next: Member } | undefined;
    while (measured?.sameTerm !== true) {
      const [leader, next] = await leaderFirst();
      const before = await putCount(leader);
      const { raftTerm } = await client.maintenance.status();
      for (let index = 0; index < 1_000; index += 20) {
        await Promise.all(Array.from({ length: 20 }, () => client.put("routed", "")));
      }
      const landed = (await putCount(leader)) - before;
      measured = { landed, sameTerm: (await client.maintenance.status()).raftTerm === raftTerm, next };
    }
    expect(measured.landed).toBeGreaterThanOrEqual(990);
    const { next } = measured;
    const { header } = await client.maintenance.status({ target: { endpoint: next.endpoint } });
    await client.maintenance.moveLeader(header.memberId);
    const movedMs = performance.now();
    for (;;) {
      const count = await putCount(next);
      for (let index = 0; index < 5; index++) await client.put("routed", "");
      if ((await putCount(next)) - count === 5) break;
    }
    // It asks every half second; asking for metrics in between, on a busy machine, takes its time too.
    expect(performance.now() - movedMs).toBeLessThan(3_000);
  });

  it("scenario 24: the leader is killed under load: a short gap, nothing acknowledged lost, nothing applied twice", async () => {
    const [leader] = await leaderFirst();
    await using client = createClient({ endpoints: cluster.endpoints });
    await client.ready();
    const acknowledged: string[] = [];
    const unknown: string[] = [];
    let lastMs = 0;
    let gapMs = 0;
    let killedAt: number | undefined;
    const writer = async (name: number): Promise<void> => {
      for (let index = 0; acknowledged.length < 600; index++) {
        const key = `load/${name}/${index}`;
        try {
          await client.put(key, "1");
          const nowMs = performance.now();
          if (killedAt !== undefined) gapMs = Math.max(gapMs, nowMs - Math.max(lastMs, killedAt));
          lastMs = nowMs;
          acknowledged.push(key);
        } catch (error) {
          if (!isEtcdError(error)) throw error;
          if (error.outcome !== "not-applied") unknown.push(key);
        }
        if (acknowledged.length > 200 && killedAt === undefined) {
          killedAt = performance.now();
          await leader.end("SIGKILL");
        }
      }
    };
    await Promise.all(Array.from({ length: 8 }, (_, name) => writer(name)));
    const { kvs } = await client.list({ prefix: "load/" });
    const stored = new Set(kvs.map((kv) => kv.key));
    expect(acknowledged.filter((key) => !stored.has(key))).toEqual([]);
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
    const known = new Set([...acknowledged, ...unknown]);
    expect(kvs.filter((kv) => !known.has(kv.key))).toEqual([]);
    // At most what was in flight when the leader died.
    expect(unknown.length).toBeLessThanOrEqual(8);
    expect(gapMs).toBeLessThan(3_000);
    await leader.start();
    await settled(cluster);
  });

  it("scenario 17: a write to a member in a minority fails at once as not applied, and status says why", async () => {
    const [, follower] = await leaderFirst();
    await using lone = createClient({ endpoints: follower.endpoint });
    await using all = createClient({ endpoints: cluster.endpoints, routing: "pinned" });
    await lone.put("minority", "1");
    isolate(follower);
    await leaderless(follower);
    const events = lone.status();
    // The quickest of three, because what holds one of them up may be the machine.
    const tookMs: number[] = [];
    for (let attempt = 0; attempt < 3 && Math.min(...tookMs) >= 1_000; attempt++) {
      const startMs = performance.now();
      await expect(lone.put("minority", "2")).rejects.toMatchObject({
        code: "NoLeader",
        outcome: "not-applied",
        serverMessage: "etcdserver: no leader",
      });
      tookMs.push(performance.now() - startMs);
    }
    expect(Math.min(...tookMs)).toBeLessThan(1_000);
    const { value } = await events.next();
    expect(value).toMatchObject({ type: "unhealthy", endpoint: follower.endpoint } satisfies Partial<StatusEvent>);
    expect((await lone.get("minority", { consistency: "serializable" }))?.value).toBe("1");
    // With the others in reach, the same write goes there.
    await all.put("minority", "3");
    links.heal();
    await settled(cluster);
    expect((await lone.get("minority"))?.value).toBe("3");
  });

  it.each<[string, (client: EtcdClient) => Promise<unknown>]>([
    ["a put", (client) => client.put("partition", "1")],
    ["a delete", (client) => client.delete("partition")],
    ["a transaction", (client) => client.raw.kv.txn({ success: [put("partition")] })],
    ["a linearizable get", (client) => client.get("partition")],
    ["a lease", async (client) => (await client.leases.grant(5)).revoke()],
  ])("%s leaves a member that has lost its cluster for one that has not", async (_what, call) => {
    const [, follower, other] = await leaderFirst();
    const endpoints = [follower, other].map(({ endpoint }) => endpoint);
    await using client = createClient({ endpoints, routing: "pinned" });
    await client.get("partition");
    isolate(follower);
    await leaderless(follower);
    const startMs = performance.now();
    await call(client);
    // The member would hold each for seven seconds, was it not told to refuse without a leader.
    expect(performance.now() - startMs).toBeLessThan(3_000);
    links.heal();
  });

  it("a linearizable get goes on when the leader is cut off from its cluster", async () => {
    const [leader] = await leaderFirst();
    await using client = createClient({ endpoints: cluster.endpoints });
    await client.put("cut-off", "1");
    isolate(leader);
    await leaderless(leader);
    for (let index = 0; index < 6; index++) expect((await client.get("cut-off"))?.value).toBe("1");
    await client.put("cut-off", "2");
    links.heal();
    await settled(cluster);
  });

  it("a lease lives on when the member that renews it is killed", async () => {
    const [, follower, other] = await leaderFirst();
    const endpoints = [follower, other].map(({ endpoint }) => endpoint);
    await using client = createClient({ endpoints, routing: "pinned" });
    const lease = await client.leases.grant(10);
    await lease.refresh();
    await follower.end("SIGKILL");
    await expect.poll(() => lease.refresh().catch(() => 0), { timeout: 15_000 }).toBe(10);
    expect(lease.signal.aborted).toBe(false);
    await follower.start();
    await settled(cluster);
  });

  it("a member that shuts down fails no read, and writes only as what they are", async () => {
    const [, follower] = await leaderFirst();
    const others = cluster.endpoints.filter((endpoint) => endpoint !== follower.endpoint);
    await using client = createClient({ endpoints: [follower.endpoint, ...others], routing: "pinned" });
    await client.put("shutdown/start", "");
    let stopping: Promise<unknown> | undefined;
    const failures: EtcdError[] = [];
    const reader = async (): Promise<void> => {
      for (let index = 0; index < 150; index++) await client.get("shutdown/start");
    };
    const writer = async (name: number): Promise<void> => {
      for (let index = 0; index < 150; index++) {
        if (index === 50) stopping ??= follower.end("SIGTERM");
        await client.put(`shutdown/${name}/${index}`, "").catch((error: unknown) => {
          if (!isEtcdError(error)) throw error;
          failures.push(error);
        });
      }
    };
    await Promise.all([reader(), reader(), writer(1), writer(2)]);
    await stopping;
    expect(failures.filter(({ outcome }) => outcome !== "unknown")).toEqual([]);
    expect(failures.length).toBeLessThanOrEqual(2);
    const { kvs } = await client.list({ prefix: "shutdown/" });
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
    expect(kvs.length).toBeGreaterThanOrEqual(301 - failures.length);
    await follower.start();
    await settled(cluster);
  });
});

function put(key: string) {
  const value = { key: new TextEncoder().encode(key), value: Uint8Array.of(1) };
  return { request: { $case: "requestPut" as const, value } };
}
