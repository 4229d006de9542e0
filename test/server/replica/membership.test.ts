/**
 * Tests adding, updating, promoting and removing members, and leadership transfer. The leader decides each change, whichever member
 * receives the request, with etcd's checks and errors.
 */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import type { Member } from "../../../src/server/state/types.js";
import { ClusterWorld, type Life, patient, urlOf } from "./cluster-world.js";

let world = new ClusterWorld();

afterEach(async () => {
  const { fatal } = world;
  await world.close();
  expect(fatal).toEqual([]);
});

/** Starts a cluster and waits until its peers have been connected long enough for membership changes. */
async function healthy(count: number): Promise<Life> {
  world = new ClusterWorld();
  world.found(count);
  const leader = await world.leader();
  await world.run(5000);
  return leader;
}

function add(life: Life, id: bigint, learner = false): Promise<Member> {
  return world.settle(life.replica.members.add({ peerUrls: [urlOf(id)], learner }, patient()));
}

async function publish(life: Life): Promise<void> {
  const value = { id: life.id, name: `n${life.id}`, clientUrls: ["http://client"] };
  await world.settle(life.replica.propose({ $case: "memberPublish", value }));
}

describe("adding a member", () => {
  it("through a follower assigns a new id, and the member joins from a snapshot", async () => {
    const leader = await healthy(3);
    await world.put(leader.id, "a");
    const follower = await world.follower();
    const added = await add(follower, 4n);
    expect(added).toMatchObject({ name: "", peerUrls: [urlOf(4n)], clientUrls: [], learner: false });
    expect(follower.replica.state.members()).toHaveLength(4);
    const joined = world.join(added.id);
    await world.until(() => world.keys(joined.id).length === 1, "the new member has the data");
    expect(joined.core.membership.voters).toContain(added.id);
    await publish(joined);
    expect(await world.put(joined.id, "b")).toBe(3);
    expect(joined.replica.state.hashAll()).toBe(leader.replica.state.hashAll());
  });

  it("grows a single-member cluster to three", async () => {
    const first = await healthy(1);
    await world.put(1n, "a");
    for (const port of [2n, 3n]) {
      const added = await add(first, port);
      const joined = world.join(added.id);
      await world.until(
        () => joined.core.leader === 1n && world.keys(joined.id).length === 1,
        "the new member has joined",
      );
      await publish(joined);
      await world.run(6000);
    }
    world.kill(1n);
    const leader = await world.leader();
    expect(await world.put(leader.id, "b")).toBe(3);
  });

  it("is refused for a URL in use, a second learner, or an unhealthy cluster", async () => {
    const leader = await healthy(3);
    await expect(add(leader, 2n)).rejects.toMatchObject(status.PeerURLExist);
    await add(leader, 8n, true);
    await expect(add(leader, 9n, true)).rejects.toMatchObject(status.TooManyLearners);
    const victim = await world.follower();
    world.kill(victim.id);
    await expect(add(leader, 9n)).rejects.toMatchObject(status.Unhealthy);
    await expect(add(await world.follower(), 9n)).rejects.toMatchObject(status.Unhealthy);
  });

  it("is refused right after startup, until peers have been connected for five seconds", async () => {
    world = new ClusterWorld();
    world.found(3);
    const leader = await world.leader();
    await expect(add(leader, 4n)).rejects.toMatchObject(status.Unhealthy);
  });

  it("is serialized with a concurrent change", async () => {
    const leader = await healthy(3);
    const follower = await world.follower();
    const both = Promise.all([
      leader.replica.members.add({ peerUrls: [urlOf(8n)], learner: true }, patient()),
      follower.replica.members.update(2n, ["http://elsewhere:2380"], patient()),
    ]);
    await world.settle(both);
    const members = leader.replica.state.members();
    expect(members).toHaveLength(4);
    expect(members.find(({ id }) => id === 2n)?.peerUrls).toEqual(["http://elsewhere:2380"]);
  });
});

describe("updating a member", () => {
  it("changes its URLs and updates the transport of every other member", async () => {
    const leader = await healthy(3);
    await world.settle(leader.replica.members.update(3n, ["http://moved:2380"], patient()));
    await world.until(
      () => [1n, 2n].every((id) => world.life(id).linked.some(({ peerUrls }) => peerUrls[0] === "http://moved:2380")),
      "the links have the new URL",
    );
    expect(leader.core.membership.voters).toEqual([1n, 2n, 3n]);
  });

  it("is refused for an unknown member and for another member's URL", async () => {
    const leader = await healthy(3);
    const { members } = leader.replica;
    await expect(world.settle(members.update(9n, ["http://x:1"], patient()))).rejects.toMatchObject(
      status.MemberNotFound,
    );
    await expect(world.settle(members.update(2n, [urlOf(3n)], patient()))).rejects.toMatchObject(status.PeerURLExist);
  });
});

describe("a change that the leader may or may not have received", () => {
  it("is not retried, and fails with a lost-connection error", async () => {
    const leader = await healthy(3);
    const follower = await world.follower();
    world.isolate(leader.id);
    const update = follower.replica.members.update(follower.id, ["http://moved:2380"], patient());
    await expect(world.settle(update)).rejects.toMatchObject(status.TimeoutDueToConnectionLost);
  });

  it("is canceled when the caller aborts, even without a leader", async () => {
    const leader = await healthy(3);
    const follower = await world.follower();
    for (const { id } of world.running()) if (id !== follower.id) world.kill(id);
    await world.run(3000);
    const controller = new AbortController();
    const update = follower.replica.members.update(2n, ["http://moved:2380"], controller);
    await world.run(20_000);
    controller.abort();
    await expect(world.settle(update, 500)).rejects.toMatchObject(status.Canceled);
    expect(leader.alive).toBe(false);
  });
});

describe("promoting a learner", () => {
  it("is refused until it has caught up, and then makes it a voter", async () => {
    const leader = await healthy(3);
    for (let n = 0; n < 20; n += 1) await world.put(leader.id, `k${n}`);
    const { id } = await add(leader, 4n, true);
    const promote = (): Promise<void> => world.settle(leader.replica.members.promote(id, patient()));
    await expect(promote()).rejects.toMatchObject(status.LearnerNotReady);
    const learner = world.join(id);
    await world.until(() => world.keys(id).length === 20, "the learner has the data");
    expect(learner.replica.status().learner).toBe(true);
    await world.run(1000);
    await promote();
    await world.until(() => !learner.replica.status().learner, "the learner has applied its promotion");
    expect(leader.core.membership.voters).toContain(id);
    await expect(promote()).rejects.toMatchObject(status.MemberNotLearner);
  });

  it("is refused for an unknown member", async () => {
    const follower = await healthy(3).then(() => world.follower());
    const promote = world.settle(follower.replica.members.promote(99n, patient()));
    await expect(promote).rejects.toMatchObject(status.MemberNotFound);
  });
});

describe("removing a member", () => {
  it("notifies the member, and the cluster continues without it", async () => {
    const leader = await healthy(3);
    const victim = await world.follower();
    await world.settle(leader.replica.members.remove(victim.id, patient()));
    expect(leader.core.membership.voters).toHaveLength(2);
    expect(leader.replica.state.isRemoved(victim.id)).toBe(true);
    await world.put(leader.id, "a");
    const again = world.settle(leader.replica.members.remove(victim.id, patient()));
    await expect(again).rejects.toMatchObject(status.MemberNotFound);
    await world.until(() => victim.removed, "the member reports its removal", 3000);
  });

  it("that is partitioned takes effect on it when a peer rejects its connection", async () => {
    const leader = await healthy(3);
    const victim = await world.follower();
    world.isolate(victim.id);
    await world.run(1500);
    await world.settle(leader.replica.members.remove(victim.id, patient()));
    expect(leader.replica.isRemoved(victim.id)).toBe(false);
    await world.run(5200);
    expect(leader.replica.isRemoved(victim.id)).toBe(true);
    expect(leader.linked.map(({ id }) => id)).not.toContain(victim.id);
    expect(victim.removed).toBe(false);
    // Peers report the removal when the member tries to connect.
    victim.listener.removed();
    victim.listener.removed();
    await world.until(() => victim.removed, "the member reports its removal", 3000);
  });

  it("that is unreachable drops the link to it as soon as a new member has its address", async () => {
    const leader = await healthy(3);
    const victim = await world.follower();
    const linked = (): readonly bigint[] => leader.linked.map(({ id }) => id);
    world.isolate(victim.id);
    await world.settle(leader.replica.members.remove(victim.id, patient()));
    expect(linked()).toContain(victim.id);
    const added = await add(leader, victim.id);
    expect(linked()).toContain(added.id);
    expect(linked()).not.toContain(victim.id);
  });

  it("that is the leader keeps it running until the remaining members learn of the removal, however long they are partitioned", async () => {
    const leader = await healthy(2);
    const other = await world.follower();
    world.drops = ({ kind, to }) => kind === "heartbeat" && to === other.id;
    void leader.replica.members.remove(leader.id, patient());
    await world.until(() => !leader.core.membership.voters.includes(leader.id), "the removal is committed");
    world.isolate(other.id);
    world.drops = () => false;
    await world.run(20_000);
    expect(leader.removed).toBe(false);
    world.heal();
    await world.until(() => other.core.role === "leader", "the remaining member is the leader");
    expect(other.core.membership.voters).toEqual([other.id]);
  });

  it("that is the leader returns only after another member has learned of the commit", async () => {
    const leader = await healthy(3);
    const others = world.running().filter(({ id }) => id !== leader.id);
    // The followers store the change but do not learn that it is committed.
    world.drops = (message) =>
      message.kind === "heartbeat" || (message.kind === "append" && message.entries.length === 0);
    const isUnaware = ({ core }: Life): boolean => core.membership.voters.includes(leader.id);
    let answered = false;
    const removal = leader.replica.members.remove(leader.id, patient()).then(() => (answered = true));
    await world.until(() => leader.replica.state.isRemoved(leader.id), "the leader has applied its removal");
    await world.run(200);
    expect([answered, others.every(isUnaware)]).toEqual([false, true]);
    world.drops = () => false;
    await world.settle(removal, 1000);
    // From here on it is safe to destroy the removed member.
    world.kill(leader.id);
    const next = await world.leader();
    expect(next.core.membership.voters).not.toContain(leader.id);
  });

  it("that is the leader also returns when requested through a follower", async () => {
    const leader = await healthy(2);
    const follower = await world.follower();
    await world.settle(follower.replica.members.remove(leader.id, patient()), 2000);
    world.kill(leader.id);
    await world.until(() => follower.core.role === "leader", "the remaining member is the leader");
  });

  it("that is the leader reaches the only remaining member through the removed one, even after a crash and restart", async () => {
    const leader = await healthy(2);
    const other = await world.follower();
    // The other member stores the change but does not learn that it is committed, so it needs a vote that it cannot get.
    world.drops = (message) =>
      message.kind === "heartbeat" || (message.kind === "append" && message.entries.length === 0);
    void leader.replica.members.remove(leader.id, patient()).catch(() => undefined);
    await world.until(() => leader.replica.state.isRemoved(leader.id), "the leader has applied its removal");
    world.kill(leader.id);
    world.drops = () => false;
    await world.run(10_000);
    expect(other.core.role).not.toBe("leader");
    const back = world.restart(leader.id);
    await world.until(() => other.core.role === "leader", "the remaining member is the leader", 10_000);
    expect(other.replica.state.isRemoved(back.id)).toBe(true);
    expect(await world.put(other.id, "a")).toBe(2);
    expect(back.core.role).toBe("follower");
  });

  it("that is the leader transfers leadership, and the member reports its removal about a second later", async () => {
    const leader = await healthy(3);
    await world.put(leader.id, "a");
    await world.settle(leader.replica.members.remove(leader.id, patient()));
    expect(leader.removed).toBe(false);
    const removedMs = world.nowMs;
    await world.until(() => leader.removed, "the member reports its removal");
    expect(world.nowMs - removedMs).toBeLessThan(3000);
    world.kill(leader.id);
    const next = await world.leader();
    expect(await world.put(next.id, "b")).toBe(3);
    expect(next.core.membership.voters).not.toContain(leader.id);
  });

  it("returns on a follower that removes itself, although it may never apply the change", async () => {
    const leader = await healthy(3);
    const victim = await world.follower();
    await world.settle(victim.replica.members.remove(victim.id, patient()));
    expect(leader.replica.state.isRemoved(victim.id)).toBe(true);
  });

  it("is refused if the rest would lose quorum, but allowed for a member that is down", async () => {
    const leader = await healthy(3);
    const down = await world.follower();
    const up = world.running().find(({ id }) => id !== leader.id && id !== down.id) as Life;
    world.kill(down.id);
    const { members } = leader.replica;
    await expect(world.settle(members.remove(up.id, patient()))).rejects.toMatchObject(status.Unhealthy);
    await world.settle(members.remove(down.id, patient()));
    expect(leader.core.membership.voters).toHaveLength(2);
  });

  it("never leaves a cluster without a voter", async () => {
    const leader = await healthy(1);
    const remove = world.settle(leader.replica.members.remove(1n, patient()));
    await expect(remove).rejects.toMatchObject(status.MemberNotEnoughStarted);
  });
});

describe("leadership transfer", () => {
  it("resolves when the target is the leader, and loses no concurrent writes", async () => {
    const leader = await healthy(3);
    const target = await world.follower();
    const transfer = leader.replica.members.transfer(target.id, patient());
    const writes = Array.from({ length: 5 }, (_, n) => world.put(leader.id, `k${n}`));
    await world.settle(transfer);
    expect(target.core.role).toBe("leader");
    expect((await Promise.all(writes)).toSorted((a, b) => a - b)).toEqual([2, 3, 4, 5, 6]);
  });

  it("to the current leader succeeds immediately", async () => {
    const leader = await healthy(3);
    await world.settle(leader.replica.members.transfer(leader.id, patient()));
    expect(leader.core.role).toBe("leader");
  });

  it("must be requested on the leader, and the target must be a voter", async () => {
    const leader = await healthy(3);
    const follower = await world.follower();
    const { id: learner } = await add(leader, 4n, true);
    const transfer = (life: Life, to: bigint): Promise<void> =>
      world.settle(life.replica.members.transfer(to, patient()));
    await expect(transfer(follower, leader.id)).rejects.toMatchObject(status.NotLeader);
    await expect(transfer(leader, 99n)).rejects.toMatchObject(status.BadLeaderTransferee);
    await expect(transfer(leader, learner)).rejects.toMatchObject(status.BadLeaderTransferee);
  });

  it("to a member that is down times out after two election timeouts, and the leader continues", async () => {
    const leader = await healthy(3);
    const target = await world.follower();
    world.kill(target.id);
    const startedMs = world.nowMs;
    const transfer = world.settle(leader.replica.members.transfer(target.id, patient()));
    const write = world.put(leader.id, "meanwhile");
    await expect(transfer).rejects.toMatchObject(status.LeaderTransferTimeout);
    expect(world.nowMs - startedMs).toBeLessThanOrEqual(2100);
    expect(await write).toBe(2);
    expect(leader.core.role).toBe("leader");
  });

  it("does not delay shutdown when all members stop at once", async () => {
    const leader = await healthy(3);
    // The other members are too far into their shutdown to take over, and exit shortly afterwards.
    world.drops = ({ kind }) => kind === "timeoutNow";
    const closed = leader.close({ transfer: true });
    await world.run(50);
    for (const { id } of world.running()) if (id !== leader.id) world.kill(id);
    const startedMs = world.nowMs;
    await world.settle(closed);
    leader.alive = false;
    expect(world.nowMs - startedMs).toBeLessThan(100);
  });

  it("falls back to the next best voter if the target dies", async () => {
    const leader = await healthy(3);
    world.drops = ({ kind }) => kind === "timeoutNow";
    const handedOver = leader.replica.handOver();
    await world.run(50);
    const target = leader.core.transferTarget;
    world.drops = () => false;
    world.kill(target ?? 0n);
    await world.settle(handedOver, 500);
    const other = world.running().find(({ id }) => id !== leader.id);
    await world.until(() => other?.core.role === "leader", "the other voter is the leader", 200);
  });

  it("precedes a graceful shutdown", async () => {
    const leader = await healthy(3);
    const { term } = leader.core;
    const closed = leader.close({ transfer: true });
    await world.settle(Promise.all([closed, leader.close()]));
    leader.alive = false;
    const next = await world.leader();
    expect(next.id).not.toBe(leader.id);
    expect(next.core.term).toBe(term + 1);
  });
});
