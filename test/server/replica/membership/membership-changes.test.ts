/**
 * Tests adding, updating, promoting and removing members, and leadership transfer. The leader decides each change, whichever member
 * receives the request, with etcd's checks and errors.
 */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import type { Member } from "../../../../src/server/state/types.js";
import { InMemoryCluster, type MemberInstance, neverAborted, peerUrl } from "../in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

/** Starts a cluster and waits until its peers have been connected long enough for membership changes. */
async function startHealthy(count: number): Promise<MemberInstance> {
  cluster = new InMemoryCluster();
  cluster.bootstrap(count);
  const leader = await cluster.leader();
  await cluster.run(5000);
  return leader;
}

function add(member: MemberInstance, id: bigint, learner = false): Promise<Member> {
  return cluster.settle(member.replica.members.add({ peerUrls: [peerUrl(id)], learner }, neverAborted()));
}

async function publish(member: MemberInstance): Promise<void> {
  const value = { id: member.id, name: `n${member.id}`, clientUrls: ["http://client"] };
  await cluster.settle(member.replica.propose({ $case: "memberPublish", value }));
}

describe("adding a member", () => {
  it("through a follower assigns a new id, and the member joins from a snapshot", async () => {
    const leader = await startHealthy(3);
    await cluster.put(leader.id, "a");
    const follower = await cluster.follower();
    const added = await add(follower, 4n);
    expect(added).toMatchObject({ name: "", peerUrls: [peerUrl(4n)], clientUrls: [], learner: false });
    expect(follower.replica.state.members()).toHaveLength(4);
    const joined = cluster.join(added.id);
    await cluster.until(() => cluster.keys(joined.id).length === 1, "the new member has the data");
    expect(joined.core.membership.voters).toContain(added.id);
    await publish(joined);
    expect(await cluster.put(joined.id, "b")).toBe(3);
    expect(joined.replica.state.hashAll()).toBe(leader.replica.state.hashAll());
  });

  it("grows a single-member cluster to three", async () => {
    const first = await startHealthy(1);
    await cluster.put(1n, "a");
    for (const port of [2n, 3n]) {
      const added = await add(first, port);
      const joined = cluster.join(added.id);
      await cluster.until(
        () => joined.core.leader === 1n && cluster.keys(joined.id).length === 1,
        "the new member has joined",
      );
      await publish(joined);
      await cluster.run(6000);
    }
    cluster.kill(1n);
    const leader = await cluster.leader();
    expect(await cluster.put(leader.id, "b")).toBe(3);
  });

  it("is refused for a URL in use, a second learner, or an unhealthy cluster", async () => {
    const leader = await startHealthy(3);
    await expect(add(leader, 2n)).rejects.toMatchObject(status.PeerURLExist);
    await add(leader, 8n, true);
    await expect(add(leader, 9n, true)).rejects.toMatchObject(status.TooManyLearners);
    const victim = await cluster.follower();
    cluster.kill(victim.id);
    await expect(add(leader, 9n)).rejects.toMatchObject(status.Unhealthy);
    await expect(add(await cluster.follower(), 9n)).rejects.toMatchObject(status.Unhealthy);
  });

  it("is refused right after startup, until peers have been connected for five seconds", async () => {
    cluster = new InMemoryCluster();
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    await expect(add(leader, 4n)).rejects.toMatchObject(status.Unhealthy);
  });

  it("is serialized with a concurrent change", async () => {
    const leader = await startHealthy(3);
    const follower = await cluster.follower();
    const both = Promise.all([
      leader.replica.members.add({ peerUrls: [peerUrl(8n)], learner: true }, neverAborted()),
      follower.replica.members.update(2n, ["http://elsewhere:2380"], neverAborted()),
    ]);
    await cluster.settle(both);
    const members = leader.replica.state.members();
    expect(members).toHaveLength(4);
    expect(members.find(({ id }) => id === 2n)?.peerUrls).toEqual(["http://elsewhere:2380"]);
  });
});

describe("updating a member", () => {
  it("changes its URLs and updates the transport of every other member", async () => {
    const leader = await startHealthy(3);
    await cluster.settle(leader.replica.members.update(3n, ["http://moved:2380"], neverAborted()));
    await cluster.until(
      () =>
        [1n, 2n].every((id) => cluster.instance(id).linked.some(({ peerUrls }) => peerUrls[0] === "http://moved:2380")),
      "the links have the new URL",
    );
    expect(leader.core.membership.voters).toEqual([1n, 2n, 3n]);
  });

  it("is refused for an unknown member and for another member's URL", async () => {
    const leader = await startHealthy(3);
    const { members } = leader.replica;
    await expect(cluster.settle(members.update(9n, ["http://x:1"], neverAborted()))).rejects.toMatchObject(
      status.MemberNotFound,
    );
    await expect(cluster.settle(members.update(2n, [peerUrl(3n)], neverAborted()))).rejects.toMatchObject(
      status.PeerURLExist,
    );
  });
});

describe("a change that the leader may or may not have received", () => {
  it("is not retried, and fails with a lost-connection error", async () => {
    const leader = await startHealthy(3);
    const follower = await cluster.follower();
    cluster.isolate(leader.id);
    const update = follower.replica.members.update(follower.id, ["http://moved:2380"], neverAborted());
    await expect(cluster.settle(update)).rejects.toMatchObject(status.TimeoutDueToConnectionLost);
  });

  it("is canceled when the caller aborts, even without a leader", async () => {
    const leader = await startHealthy(3);
    const follower = await cluster.follower();
    for (const { id } of cluster.running()) if (id !== follower.id) cluster.kill(id);
    await cluster.run(3000);
    const controller = new AbortController();
    const update = follower.replica.members.update(2n, ["http://moved:2380"], controller);
    await cluster.run(20_000);
    controller.abort();
    await expect(cluster.settle(update, 500)).rejects.toMatchObject(status.Canceled);
    expect(leader.alive).toBe(false);
  });
});

describe("promoting a learner", () => {
  it("is refused until it has caught up, and then makes it a voter", async () => {
    const leader = await startHealthy(3);
    for (let n = 0; n < 20; n += 1) await cluster.put(leader.id, `k${n}`);
    const { id } = await add(leader, 4n, true);
    const promote = (): Promise<void> => cluster.settle(leader.replica.members.promote(id, neverAborted()));
    await expect(promote()).rejects.toMatchObject(status.LearnerNotReady);
    const learner = cluster.join(id);
    await cluster.until(() => cluster.keys(id).length === 20, "the learner has the data");
    expect(learner.replica.status().learner).toBe(true);
    await cluster.run(1000);
    await promote();
    await cluster.until(() => !learner.replica.status().learner, "the learner has applied its promotion");
    expect(leader.core.membership.voters).toContain(id);
    await expect(promote()).rejects.toMatchObject(status.MemberNotLearner);
  });

  it("is refused for an unknown member", async () => {
    const follower = await startHealthy(3).then(() => cluster.follower());
    const promote = cluster.settle(follower.replica.members.promote(99n, neverAborted()));
    await expect(promote).rejects.toMatchObject(status.MemberNotFound);
  });
});

describe("removing a member", () => {
  it("notifies the member, and the cluster continues without it", async () => {
    const leader = await startHealthy(3);
    const victim = await cluster.follower();
    await cluster.settle(leader.replica.members.remove(victim.id, neverAborted()));
    expect(leader.core.membership.voters).toHaveLength(2);
    expect(leader.replica.state.isRemoved(victim.id)).toBe(true);
    await cluster.put(leader.id, "a");
    const again = cluster.settle(leader.replica.members.remove(victim.id, neverAborted()));
    await expect(again).rejects.toMatchObject(status.MemberNotFound);
    await cluster.until(() => victim.removed, "the member reports its removal", 3000);
  });

  it("that is partitioned takes effect on it when a peer rejects its connection", async () => {
    const leader = await startHealthy(3);
    const victim = await cluster.follower();
    cluster.isolate(victim.id);
    await cluster.run(1500);
    await cluster.settle(leader.replica.members.remove(victim.id, neverAborted()));
    expect(leader.replica.isRemoved(victim.id)).toBe(false);
    await cluster.run(5200);
    expect(leader.replica.isRemoved(victim.id)).toBe(true);
    expect(leader.linked.map(({ id }) => id)).not.toContain(victim.id);
    expect(victim.removed).toBe(false);
    // Peers report the removal when the member tries to connect.
    victim.listener.removed();
    victim.listener.removed();
    await cluster.until(() => victim.removed, "the member reports its removal", 3000);
  });

  it("that is unreachable drops the link to it as soon as a new member has its address", async () => {
    const leader = await startHealthy(3);
    const victim = await cluster.follower();
    const linked = (): readonly bigint[] => leader.linked.map(({ id }) => id);
    cluster.isolate(victim.id);
    await cluster.settle(leader.replica.members.remove(victim.id, neverAborted()));
    expect(linked()).toContain(victim.id);
    const added = await add(leader, victim.id);
    expect(linked()).toContain(added.id);
    expect(linked()).not.toContain(victim.id);
  });

  it("that is the leader keeps it running until the remaining members learn of the removal, however long they are partitioned", async () => {
    const leader = await startHealthy(2);
    const other = await cluster.follower();
    cluster.drops = ({ kind, to }) => kind === "heartbeat" && to === other.id;
    void leader.replica.members.remove(leader.id, neverAborted());
    await cluster.until(() => !leader.core.membership.voters.includes(leader.id), "the removal is committed");
    cluster.isolate(other.id);
    cluster.drops = () => false;
    await cluster.run(20_000);
    expect(leader.removed).toBe(false);
    cluster.heal();
    await cluster.until(() => other.core.role === "leader", "the remaining member is the leader");
    expect(other.core.membership.voters).toEqual([other.id]);
  });

  it("that is the leader returns only after another member has learned of the commit", async () => {
    const leader = await startHealthy(3);
    const others = cluster.running().filter(({ id }) => id !== leader.id);
    // The followers store the change but do not learn that it is committed.
    cluster.drops = (message) =>
      message.kind === "heartbeat" || (message.kind === "append" && message.entries.length === 0);
    const isUnaware = ({ core }: MemberInstance): boolean => core.membership.voters.includes(leader.id);
    let returned = false;
    const removal = leader.replica.members.remove(leader.id, neverAborted()).then(() => (returned = true));
    await cluster.until(() => leader.replica.state.isRemoved(leader.id), "the leader has applied its removal");
    await cluster.run(200);
    expect([returned, others.every(isUnaware)]).toEqual([false, true]);
    cluster.drops = () => false;
    await cluster.settle(removal, 1000);
    // From here on it is safe to destroy the removed member.
    cluster.kill(leader.id);
    const next = await cluster.leader();
    expect(next.core.membership.voters).not.toContain(leader.id);
  });

  it("that is the leader also returns when requested through a follower", async () => {
    const leader = await startHealthy(2);
    const follower = await cluster.follower();
    await cluster.settle(follower.replica.members.remove(leader.id, neverAborted()), 2000);
    cluster.kill(leader.id);
    await cluster.until(() => follower.core.role === "leader", "the remaining member is the leader");
  });

  it("that is the leader reaches the only remaining member through the removed one, even after a crash and restart", async () => {
    const leader = await startHealthy(2);
    const other = await cluster.follower();
    // The other member stores the change but does not learn that it is committed, so it needs a vote that it cannot get.
    cluster.drops = (message) =>
      message.kind === "heartbeat" || (message.kind === "append" && message.entries.length === 0);
    void leader.replica.members.remove(leader.id, neverAborted()).catch(() => undefined);
    await cluster.until(() => leader.replica.state.isRemoved(leader.id), "the leader has applied its removal");
    cluster.kill(leader.id);
    cluster.drops = () => false;
    await cluster.run(10_000);
    expect(other.core.role).not.toBe("leader");
    const back = cluster.restart(leader.id);
    await cluster.until(() => other.core.role === "leader", "the remaining member is the leader", 10_000);
    expect(other.replica.state.isRemoved(back.id)).toBe(true);
    expect(await cluster.put(other.id, "a")).toBe(2);
    expect(back.core.role).toBe("follower");
  });

  it("that is the leader transfers leadership, and the member reports its removal about a second later", async () => {
    const leader = await startHealthy(3);
    await cluster.put(leader.id, "a");
    await cluster.settle(leader.replica.members.remove(leader.id, neverAborted()));
    expect(leader.removed).toBe(false);
    const removedMs = cluster.nowMs;
    await cluster.until(() => leader.removed, "the member reports its removal");
    expect(cluster.nowMs - removedMs).toBeLessThan(3000);
    cluster.kill(leader.id);
    const next = await cluster.leader();
    expect(await cluster.put(next.id, "b")).toBe(3);
    expect(next.core.membership.voters).not.toContain(leader.id);
  });

  it("returns on a follower that removes itself, although it may never apply the change", async () => {
    const leader = await startHealthy(3);
    const victim = await cluster.follower();
    await cluster.settle(victim.replica.members.remove(victim.id, neverAborted()));
    expect(leader.replica.state.isRemoved(victim.id)).toBe(true);
  });

  it("is refused if the rest would lose quorum, but allowed for a member that is down", async () => {
    const leader = await startHealthy(3);
    const down = await cluster.follower();
    const up = cluster.running().find(({ id }) => id !== leader.id && id !== down.id) as MemberInstance;
    cluster.kill(down.id);
    const { members } = leader.replica;
    await expect(cluster.settle(members.remove(up.id, neverAborted()))).rejects.toMatchObject(status.Unhealthy);
    await cluster.settle(members.remove(down.id, neverAborted()));
    expect(leader.core.membership.voters).toHaveLength(2);
  });

  it("never leaves a cluster without a voter", async () => {
    const leader = await startHealthy(1);
    const remove = cluster.settle(leader.replica.members.remove(1n, neverAborted()));
    await expect(remove).rejects.toMatchObject(status.MemberNotEnoughStarted);
  });
});

describe("leadership transfer", () => {
  it("resolves when the target is the leader, and loses no concurrent writes", async () => {
    const leader = await startHealthy(3);
    const target = await cluster.follower();
    const transfer = leader.replica.members.transfer(target.id, neverAborted());
    const writes = Array.from({ length: 5 }, (_, n) => cluster.put(leader.id, `k${n}`));
    await cluster.settle(transfer);
    expect(target.core.role).toBe("leader");
    expect((await Promise.all(writes)).toSorted((a, b) => a - b)).toEqual([2, 3, 4, 5, 6]);
  });

  it("to the current leader succeeds immediately", async () => {
    const leader = await startHealthy(3);
    await cluster.settle(leader.replica.members.transfer(leader.id, neverAborted()));
    expect(leader.core.role).toBe("leader");
  });

  it("must be requested on the leader, and the target must be a voter", async () => {
    const leader = await startHealthy(3);
    const follower = await cluster.follower();
    const { id: learner } = await add(leader, 4n, true);
    const transfer = (member: MemberInstance, to: bigint): Promise<void> =>
      cluster.settle(member.replica.members.transfer(to, neverAborted()));
    await expect(transfer(follower, leader.id)).rejects.toMatchObject(status.NotLeader);
    await expect(transfer(leader, 99n)).rejects.toMatchObject(status.BadLeaderTransferee);
    await expect(transfer(leader, learner)).rejects.toMatchObject(status.BadLeaderTransferee);
  });

  it("to a member that is down times out after two election timeouts, and the leader continues", async () => {
    const leader = await startHealthy(3);
    const target = await cluster.follower();
    cluster.kill(target.id);
    const startedMs = cluster.nowMs;
    const transfer = cluster.settle(leader.replica.members.transfer(target.id, neverAborted()));
    const write = cluster.put(leader.id, "meanwhile");
    await expect(transfer).rejects.toMatchObject(status.LeaderTransferTimeout);
    expect(cluster.nowMs - startedMs).toBeLessThanOrEqual(2100);
    expect(await write).toBe(2);
    expect(leader.core.role).toBe("leader");
  });

  it("does not delay shutdown when all members stop at once", async () => {
    const leader = await startHealthy(3);
    // The other members are too far into their shutdown to take over, and exit shortly afterwards.
    cluster.drops = ({ kind }) => kind === "timeoutNow";
    const closed = leader.replica.handOver().then(() => leader.close());
    await cluster.run(50);
    for (const { id } of cluster.running()) if (id !== leader.id) cluster.kill(id);
    const startedMs = cluster.nowMs;
    await cluster.settle(closed);
    leader.alive = false;
    expect(cluster.nowMs - startedMs).toBeLessThan(100);
  });

  it("falls back to the next best voter if the target dies", async () => {
    const leader = await startHealthy(3);
    cluster.drops = ({ kind }) => kind === "timeoutNow";
    const handedOver = leader.replica.handOver();
    await cluster.run(50);
    const target = leader.core.transferTarget;
    cluster.drops = () => false;
    cluster.kill(target ?? 0n);
    await cluster.settle(handedOver, 500);
    const other = cluster.running().find(({ id }) => id !== leader.id);
    await cluster.until(() => other?.core.role === "leader", "the other voter is the leader", 200);
  });

  it("precedes a graceful shutdown", async () => {
    const leader = await startHealthy(3);
    const { term } = leader.core;
    await cluster.settle(leader.replica.handOver().then(() => Promise.all([leader.close(), leader.close()])));
    leader.alive = false;
    const next = await cluster.leader();
    expect(next.id).not.toBe(leader.id);
    expect(next.core.term).toBe(term + 1);
  });
});
