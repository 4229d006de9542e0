/** Tests three replicas together: elections, acknowledged writes, and what a client of any member observes. */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import type { Message } from "../../../src/server/raft/types.js";
import { limits } from "../raft/support.js";
import { InMemoryCluster, type MemberInstance, neverAborted, putCommand } from "./in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

function startThree(options: ConstructorParameters<typeof InMemoryCluster>[0] = {}): InMemoryCluster {
  cluster = new InMemoryCluster(options);
  cluster.bootstrap(3);
  return cluster;
}

describe("three replicas", () => {
  it("elect one leader and apply the same writes, whichever member receives them", async () => {
    startThree();
    const leader = await cluster.leader();
    expect(await cluster.put(1n, "a")).toBe(2);
    expect(await cluster.put(2n, "b")).toBe(3);
    expect(await cluster.put(3n, "c")).toBe(4);
    await cluster.until(() => [1n, 2n, 3n].every((id) => cluster.keys(id).length === 3), "all keys on all members");
    expect(new Set([1n, 2n, 3n].map((id) => cluster.replica(id).state.hashAll())).size).toBe(1);
    expect(cluster.running().filter(({ core }) => core.role === "leader")).toEqual([leader]);
  });

  it("return an acknowledged write to a linearizable read on any member", async () => {
    startThree();
    const leader = await cluster.leader();
    for (const { id } of cluster.running()) {
      await cluster.put(leader.id, `k${id}`);
      await cluster.settle(cluster.replica(id).linearizableRead());
      expect(cluster.keys(id)).toContain(`k${id}=v`);
    }
  });

  it("complete writes that arrived before there was a leader", async () => {
    startThree();
    const writes = [1n, 2n, 3n].map((id) => cluster.replica(id).propose<"put">(putCommand(`k${id}`)));
    await cluster.leader();
    // The writes complete immediately, without waiting for the next tick.
    const outcomes = await cluster.settle(Promise.all(writes), 50);
    expect(outcomes.map(({ revision }) => revision).toSorted((a, b) => a - b)).toEqual([2, 3, 4]);
  });

  it("keep every acknowledged write when the leader is killed, and accept writes under the next leader", async () => {
    startThree();
    const first = await cluster.leader();
    for (let n = 0; n < 20; n += 1) await cluster.put(first.id, `k${n}`);
    cluster.kill(first.id);
    const second = await cluster.leader();
    expect(second.id).not.toBe(first.id);
    expect(await cluster.put(second.id, "after")).toBe(22);
    cluster.restart(first.id);
    await cluster.leader();
    await cluster.until(() => cluster.keys(first.id).length === 21, "the restarted member has caught up");
  });

  it("apply a write once if it is proposed between two leaders", async () => {
    startThree();
    const leader = await cluster.leader();
    await cluster.put(leader.id, "before");
    cluster.isolate(leader.id);
    const follower = cluster.running().find(({ id }) => id !== leader.id);
    await cluster.until(() => follower?.core.leader !== leader.id, "the follower drops its leader");
    const write = cluster.replica(follower?.id ?? 0n).propose<"put">(putCommand("once", "x"));
    expect((await cluster.settle(write)).revision).toBe(3);
    cluster.heal();
    await cluster.leader();
    expect(await cluster.put(leader.id, "next")).toBe(4);
  });
});

describe("a burst of large writes", () => {
  const value = "v".repeat(1_000_000);
  const raft = { ...limits, uncommittedBytesMax: 12_000_000 };

  function burst({ replica }: MemberInstance): Promise<number[]> {
    const writes = Array.from({ length: 20 }, (_, n) => replica.propose<"put">(putCommand(`k${n}`, value)));
    return Promise.all(writes).then((outcomes) => outcomes.map(({ revision }) => revision).toSorted((a, b) => a - b));
  }

  const eachOnce = Array.from({ length: 20 }, (_, n) => n + 2);

  it.each(["leader", "follower"] as const)(
    "on a %s is not rejected, and makes progress without ticks",
    async (role) => {
      startThree({ raft });
      await cluster.put(1n, "before");
      const revisions = await cluster.settle(burst(await cluster[role]()), 90);
      expect(revisions).toEqual(eachOnce.map((revision) => revision + 1));
      expect(cluster.delivered.filter(({ kind }) => kind === "proposeRejected")).toEqual([]);
    },
  );

  it("is applied exactly once when the leader dies midway", async () => {
    startThree({ raft, refuses: true });
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    cluster.hangingState = follower.id;
    const revisions = burst(follower);
    await cluster.until(() => leader.replica.state.revision() > 5, "a part of the burst is applied");
    cluster.kill(leader.id);
    cluster.hangingState = undefined;
    expect(await cluster.settle(revisions)).toEqual(eachOnce);
    expect(await cluster.put(follower.id, "after")).toBe(22);
  });
});

describe("a follower that cannot apply", () => {
  const lagBytesMax = 20_000;

  it("keeps its log within the lag limit, does not disrupt the cluster, and catches up afterwards", async () => {
    startThree({ raft: { ...limits, messageBytesMax: 4096, followerLagBytesMax: lagBytesMax } });
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    const { term } = leader.core;
    cluster.hangingState = follower.id;
    for (let n = 0; n < 100; n += 1) await cluster.put(leader.id, `k${n}`, "v".repeat(1000));
    const { core } = follower;
    expect(core.logBytes).toBeGreaterThan(lagBytesMax / 2);
    const isFor = (message: Message): boolean => message.kind === "append" && message.to === follower.id;
    cluster.delivered.length = 0;
    await cluster.run(10_000);
    expect(core.logBytes).toBeLessThan(lagBytesMax + 4096);
    // One probe per heartbeat, plus the append that follows each reply.
    expect(cluster.delivered.filter(isFor).length).toBeLessThan(2 * 100 + 10);
    expect([leader.core.role, leader.core.term]).toEqual(["leader", term]);
    cluster.hangingState = undefined;
    await cluster.until(() => cluster.keys(follower.id).length === 100, "the follower has caught up");
    expect(leader.core.peer(follower.id)).toMatchObject({ state: "replicate", match: leader.core.lastIndex });
    expect(cluster.snapshotsSent).toBe(0);
  });
});

describe("a member without a quorum", () => {
  it("fails each kind of call with its own error, after the request timeout unless it is a membership change", async () => {
    startThree();
    const leader = await cluster.leader();
    const survivor = await cluster.follower();
    for (const { id } of cluster.running()) if (id !== survivor.id) cluster.kill(id);
    const killedMs = cluster.nowMs;
    await cluster.until(() => survivor.core.leader === undefined, "the survivor has no leader");
    const startedMs = cluster.nowMs;
    // Two election timeouts and a heartbeat.
    expect(startedMs - killedMs).toBeLessThanOrEqual(2100);
    const { replica } = survivor;
    const calls = {
      read: replica.linearizableRead(),
      put: replica.propose(putCommand("a")),
      renew: replica.leases.renew(7n, neverAborted()),
      time: replica.leases.timeToLive(7n, neverAborted()),
    };
    const failures = Promise.allSettled(Object.values(calls));
    const add = replica.members.add({ peerUrls: ["http://n9:2380"], learner: false }, neverAborted());
    await expect(cluster.settle(add, 100)).rejects.toMatchObject(status.Unhealthy);
    const errors = (await cluster.settle(failures)).map((result) => result.status === "rejected" && result.reason);
    expect(errors).toMatchObject([status.Timeout, status.ContextDeadlineExceeded, status.NoLeader, status.NoLeader]);
    expect(cluster.nowMs - startedMs).toBeGreaterThanOrEqual(7000);
    expect(cluster.nowMs - startedMs).toBeLessThan(7300);
    expect(leader.alive).toBe(false);
  });

  it("resends a write that was forwarded to a dead leader, and applies it once", async () => {
    startThree();
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    cluster.kill(leader.id);
    await cluster.run(500);
    // The follower still considers the dead member its leader.
    expect(follower.core.leader).toBe(leader.id);
    const startedMs = cluster.nowMs;
    const { revision } = await cluster.settle(follower.replica.propose(putCommand("again")));
    expect(revision).toBe(2);
    expect(cluster.nowMs - startedMs).toBeLessThan(5000);
    await cluster.settle(follower.replica.linearizableRead());
    expect(follower.replica.state.revision()).toBe(2);
  });

  it("resends a write as soon as the transport reports it as unsent", async () => {
    startThree();
    await cluster.leader();
    const follower = await cluster.follower();
    let lost = 0;
    cluster.drops = (message) => {
      if (message.kind !== "proposeForward" || lost === 3) return false;
      lost += 1;
      queueMicrotask(() => follower.listener.unsent([message]));
      return true;
    };
    const startedMs = cluster.nowMs;
    const { revision } = await cluster.settle(follower.replica.propose(putCommand("late")));
    expect([revision, lost]).toEqual([2, 3]);
    // This takes three heartbeats, not the request timeout.
    expect(cluster.nowMs - startedMs).toBeLessThan(1000);
    await cluster.settle(follower.replica.linearizableRead());
    expect(follower.replica.state.revision()).toBe(2);
  });

  it("reports a lost connection for a write that could not be sent before its timeout", async () => {
    startThree();
    await cluster.leader();
    const follower = await cluster.follower();
    cluster.drops = (message) => {
      if (message.kind === "proposeForward") queueMicrotask(() => follower.listener.unsent([message]));
      return message.kind === "proposeForward";
    };
    cluster.claimsUnconnected = follower.id;
    await expect(cluster.settle(follower.replica.propose(putCommand("lost")))).rejects.toMatchObject(
      status.TimeoutDueToConnectionLost,
    );
  });

  it("reports a lost connection for a write that was in flight when the link broke", async () => {
    startThree();
    await cluster.leader();
    const follower = await cluster.follower();
    cluster.drops = ({ kind }) => kind === "proposeForward";
    const write = cluster.settle(follower.replica.propose(putCommand("lost")));
    // Messages are still delivered, so there is no election. Only the transport's reported state changes.
    cluster.claimsUnconnected = follower.id;
    await expect(write).rejects.toMatchObject(status.TimeoutDueToConnectionLost);
  });
});

describe("a stalled leader", () => {
  it("transfers leadership when its disk hangs, and writes continue on the new leader", async () => {
    startThree();
    const first = await cluster.leader();
    await cluster.put(first.id, "before");
    cluster.hangingDisk = first.id;
    const [other] = cluster.running().filter(({ id }) => id !== first.id);
    void cluster
      .replica(first.id)
      .propose(putCommand("owed"))
      .catch(() => undefined);
    await cluster.until(
      () => cluster.running().some(({ core, id }) => core.role === "leader" && id !== first.id),
      "a new leader",
    );
    await cluster.put(other?.id ?? 0n, "after");
    cluster.hangingDisk = undefined;
    await cluster.until(() => cluster.keys(first.id).includes("after=v"), "the old leader catches up");
  });

  it("transfers leadership when its state machine hangs", async () => {
    startThree();
    const first = await cluster.leader();
    await cluster.put(first.id, "before");
    cluster.hangingState = first.id;
    const pending = cluster.replica(first.id).propose(putCommand("owed"));
    const successor = (): MemberInstance | undefined =>
      cluster.running().find(({ core, id }) => core.role === "leader" && id !== first.id);
    await cluster.until(() => successor() !== undefined, "a new leader", 5000);
    await cluster.put(successor()?.id ?? 0n, "after");
    cluster.hangingState = undefined;
    await cluster.settle(pending);
    await cluster.until(() => cluster.keys(first.id).includes("after=v"), "the old leader catches up");
  });

  it("is not suspected when it simply has nothing to apply", async () => {
    startThree();
    const first = await cluster.leader();
    await cluster.run(5000);
    expect(first.core.role).toBe("leader");
  });
});
