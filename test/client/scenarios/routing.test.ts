/** The client against three members, while members are killed, shut down or partitioned and while leadership moves. */
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { createClient, type EtcdClient, type EtcdError, isEtcdError } from "../../../src/client/index.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import type { Member } from "../../support/member.js";
import { Links } from "../../support/network/links.js";
import { onTargets } from "../on-targets.js";
import { eventKey, eventRevision, revisions, take } from "../watch/watch-events.js";

/** Returns the number of successful puts that a member has served. */
async function putCount({ endpoint }: Member): Promise<number> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const pattern = /^grpc_server_handled_total\{grpc_code="OK",grpc_method="Put".*\} (\d+)/m;
  return Number(pattern.exec(text)?.[1] ?? 0);
}

/** Waits until the member reports that it has no leader. */
const leaderless = async (member: Member): Promise<void> => {
  await using lone = createClient({ endpoints: member.endpoint });
  const leader = async (): Promise<bigint | undefined> => (await lone.maintenance.status()).leader;
  await expect.poll(leader).toBeUndefined();
};

/** A client that has only this member at first. Whatever it opens before `addOthers` is certain to be on that member. */
const pinnedTo = (member: Member): EtcdClient => createClient({ endpoints: member.endpoint, routing: "pinned" });

onTargets("a client of three members", ({ program }) => {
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
      peerProxy: (url, name) => links.inFrontOfPeers(url, name),
    });
    await Promise.all(cluster.members.map((member) => member.start()));
  });
  afterAll(async () => {
    await cluster.dispose();
    await links.dispose();
  });

  const ended: Member[] = [];
  /** Stops a member until the end of the test. */
  const end = async (member: Member, signal: NodeJS.Signals): Promise<void> => {
    await member.end(signal);
    ended.push(member);
  };
  // A test that fails must not leave a partition or a dead member to the next one.
  afterEach(async () => {
    links.heal();
    await Promise.all(ended.splice(0).map((member) => member.start()));
  });

  /** Returns the members with the leader first. */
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

  const addOthers = (client: EtcdClient, member: Member): void =>
    client.setEndpoints([member.endpoint, ...cluster.endpoints.filter((endpoint) => endpoint !== member.endpoint)]);

  it("sends 99 of 100 puts to the leader, and follows a leadership transfer", async () => {
    await using client = createClient({ endpoints: cluster.endpoints });
    const getStatus = ({ endpoint }: Member) => client.maintenance.status({ target: { endpoint } });
    const reachesLeader = async (): Promise<boolean> => {
      const { header, leader } = await client.maintenance.status({ target: "leader" });
      return header.memberId === leader;
    };
    // A busy machine can cause an election. Puts that overlap one prove nothing about routing, so they are repeated.
    let measured: { landed: number; sameLeader: boolean; next: Member } | undefined;
    while (measured?.sameLeader !== true) {
      const [leader, next] = await leaderFirst();
      const { header, leader: leaderId, raftTerm } = await getStatus(leader);
      await expect.poll(reachesLeader).toBe(true);
      const before = await putCount(leader);
      for (let index = 0; index < 1_000; index += 20) {
        await Promise.all(Array.from({ length: 20 }, () => client.put("routed", "")));
      }
      const landed = (await putCount(leader)) - before;
      const sameLeader = leaderId === header.memberId && (await getStatus(leader)).raftTerm === raftTerm;
      measured = { landed, sameLeader, next };
    }
    expect(measured.landed).toBeGreaterThanOrEqual(990);

    // ../routing.test.ts checks on a controlled clock how often the client looks for the leader.
    const { next } = measured;
    const { memberId } = (await getStatus(next)).header;
    await client.maintenance.moveLeader(memberId);
    const landedOfTen = async (): Promise<number> => {
      // An election can also undo the transfer.
      if ((await settled(cluster)) !== next) await client.maintenance.moveLeader(memberId);
      const before = await putCount(next);
      for (let index = 0; index < 10; index++) await client.put("routed", "");
      return (await putCount(next)) - before;
    };
    await expect.poll(landedOfTen).toBe(10);
  });

  it("neither loses nor duplicates a write or a watch event when the leader is killed under load", async () => {
    const [leader] = await leaderFirst();
    await using client = createClient({ endpoints: cluster.endpoints });
    await client.ready();
    await using watcher = createClient({ endpoints: leader.endpoint });
    await using watch = watcher.watch({ prefix: "load/" });
    const first = await watch.started;
    addOthers(watcher, leader);
    const acknowledged: string[] = [];
    const unknown: string[] = [];
    let killing: Promise<unknown> | undefined;
    const writer = async (name: number): Promise<EtcdError[]> => {
      const failures: EtcdError[] = [];
      for (let index = 0; acknowledged.length < 600; index++) {
        const key = `load/${name}/${index}`;
        try {
          await client.put(key, "1");
          acknowledged.push(key);
        } catch (error) {
          if (!isEtcdError(error)) throw error;
          failures.push(error);
          if (error.outcome !== "not-applied") unknown.push(key);
        }
        if (acknowledged.length > 200) killing ??= end(leader, "SIGKILL");
      }
      return failures;
    };
    const failures = await Promise.all(Array.from({ length: 8 }, (_, name) => writer(name)));
    await killing;

    const { kvs } = await client.list({ prefix: "load/" });
    const stored = new Set(kvs.map((kv) => kv.key));
    expect(acknowledged.filter((key) => !stored.has(key))).toEqual([]);
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
    const known = new Set([...acknowledged, ...unknown]);
    expect(kvs.filter((kv) => !known.has(kv.key))).toEqual([]);
    // Only the writes that were in flight when the leader was killed can have an unknown outcome.
    expect(unknown.length).toBeLessThanOrEqual(8);
    for (const ofWriter of failures) expect(ofWriter.length).toBeLessThan(10);
    // A write that went to a follower before the election would be forwarded to the dead leader and time out.
    expect(failures.flat().filter(({ code }) => code.startsWith("Time"))).toEqual([]);

    const events = await take(watch.events(), kvs.length);
    expect(events.map(eventRevision)).toEqual(revisions(first, kvs.length));
    expect(new Set(events.map(eventKey))).toEqual(stored);
  });

  it("moves a watch and a lease to another member when their follower is killed", async () => {
    const [leader, follower] = await leaderFirst();
    await using client = pinnedTo(follower);
    await using writer = createClient({ endpoints: leader.endpoint });
    const lease = await client.leases.grant(60);
    await lease.refresh();
    await using watch = client.watch({ prefix: "kill/" });
    const first = await watch.started;
    addOthers(client, follower);
    const reading = take(watch.events(), 100);
    for (let index = 0; index < 100; index++) {
      if (index === 50) await end(follower, "SIGKILL");
      await writer.put(`kill/${index}`, "");
    }
    expect((await reading).map(eventRevision)).toEqual(revisions(first, 100));
    await expect.poll(() => lease.refresh().catch(() => 0)).toBe(60);
    expect(lease.signal.aborted).toBe(false);
  });

  it("fails a write to a minority as not applied, reports the endpoint, and moves a watch to the majority", async () => {
    const [leader, follower] = await leaderFirst();
    await using lone = createClient({ endpoints: follower.endpoint });
    await using majority = createClient({ endpoints: leader.endpoint });
    await using watcher = pinnedTo(follower);
    await using watch = watcher.watch("minority");
    const first = await watch.started;
    addOthers(watcher, follower);
    await lone.put("minority", "1");
    isolate(follower);
    await leaderless(follower);

    // A member that accepted the write would respond with a timeout. ../retry.test.ts checks how long the client retries.
    const events = lone.status();
    await expect(lone.put("minority", "2")).rejects.toMatchObject({
      code: "NoLeader",
      outcome: "not-applied",
      retryable: true,
      serverMessage: "etcdserver: no leader",
    });
    expect((await events.next()).value).toMatchObject({ type: "unhealthy", endpoint: follower.endpoint });
    expect((await lone.get("minority", { consistency: "serializable" }))?.value).toBe("1");

    await majority.put("minority", "3");
    expect((await take(watch.events(), 2)).map(eventRevision)).toEqual(revisions(first, 2));
    await majority.put("minority", "4");
    expect((await take(watch.events(), 1)).map(eventRevision)).toEqual([first + 2n]);
    links.heal();
    await settled(cluster);
    expect((await lone.get("minority"))?.value).toBe("4");
  });

  it("retries each kind of call on another member when a member in a minority refuses it", async () => {
    const calls: Record<string, (client: EtcdClient) => Promise<unknown>> = {
      put: (client) => client.put("partition", "1"),
      delete: (client) => client.delete("partition"),
      transaction: (client) => client.raw.kv.txn({ success: [put("partition")] }),
      "linearizable get": (client) => client.get("partition"),
      "lease grant": async (client) => (await client.leases.grant(60)).revoke(),
    };
    const [, follower] = await leaderFirst();
    // One client for each call, because a client avoids a member after its first refusal.
    const cases = Object.entries(calls).map(([name, call]) => ({ name, call, client: pinnedTo(follower) }));
    onTestFinished(async () => {
      await Promise.all(cases.map(({ client }) => client.close()));
    });
    for (const { client } of cases) {
      await client.put("partition", "0");
      addOthers(client, follower);
    }
    isolate(follower);
    await leaderless(follower);
    for (const { name, call, client } of cases) {
      const events = client.status();
      await call(client);
      // The member refused the call, instead of holding it until the request timeout.
      expect((await events.next()).value, name).toMatchObject({
        type: "unhealthy",
        endpoint: follower.endpoint,
        cause: { message: expect.stringContaining("no leader") },
      });
    }
  });

  it("keeps reading and writing when the leader is partitioned from its cluster", async () => {
    const [leader] = await leaderFirst();
    await using client = createClient({ endpoints: cluster.endpoints });
    await client.put("cut-off", "1");
    isolate(leader);
    await leaderless(leader);
    for (let index = 0; index < 6; index++) expect((await client.get("cut-off"))?.value).toBe("1");
    await client.put("cut-off", "2");
  });

  it("fails no read, and only the writes in flight, when a member shuts down", async () => {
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
        if (index === 50) stopping ??= end(follower, "SIGTERM");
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
  });
});

function put(key: string) {
  const value = { key: new TextEncoder().encode(key), value: Uint8Array.of(1) };
  return { request: { $case: "requestPut" as const, value } };
}
