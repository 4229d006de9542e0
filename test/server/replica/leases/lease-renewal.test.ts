/**
 * Tests leases in a cluster: the leader tracks their TTLs, any member serves lease requests, and a leader change never shortens a lease.
 */
import { afterEach, describe, expect, it, vi } from "vitest";
import { status, WireError } from "../../../../proto/status.js";
import type { Message, RaftEvent } from "../../../../src/server/raft/types.js";
import { decodeCommand } from "../../../../src/server/state/command-codec.js";
import {
  applySlowly,
  InMemoryCluster,
  type MemberInstance,
  neverAborted,
  peerUrl,
  putCommand,
} from "../in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

async function startThree(options: ConstructorParameters<typeof InMemoryCluster>[0] = {}): Promise<MemberInstance> {
  cluster = new InMemoryCluster(options);
  cluster.bootstrap(3);
  return cluster.leader();
}

async function grant(member: MemberInstance, id: bigint, ttlSeconds: bigint): Promise<void> {
  await cluster.settle(member.replica.propose({ $case: "leaseGrant", value: { id, ttlSeconds } }));
}

function renew(member: MemberInstance, id: bigint): Promise<number> {
  return cluster.settle(member.replica.leases.renew(id, neverAborted()));
}

async function remaining(member: MemberInstance, id: bigint): Promise<number | undefined> {
  return (await cluster.settle(member.replica.leases.timeToLive(id, neverAborted())))?.remainingSeconds;
}

function holdsEntries(message: Message): boolean {
  return message.kind === "append" && message.entries.length > 0;
}

describe("a lease in a cluster", () => {
  it("can be renewed and queried on any member", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    await grant(follower, 7n, 60n);
    await cluster.run(10_000);
    expect(await remaining(leader, 7n)).toBe(49);
    expect(await remaining(follower, 7n)).toBe(49);
    expect(await renew(follower, 7n)).toBe(60);
    expect(await remaining(leader, 7n)).toBe(59);
  });

  it("gets an id of its own, however many are granted in one millisecond", async () => {
    const { leases } = (await startThree()).replica;
    const ids = Array.from({ length: 1000 }, () => leases.nextId());
    await cluster.run(1);
    ids.push(...Array.from({ length: 1000 }, () => leases.nextId()));
    expect(new Set(ids).size).toBe(2000);
  });

  it("that does not exist renews to 0 and has no TTL, on any member", async () => {
    const leader = await startThree();
    for (const member of [leader, await cluster.follower()]) {
      expect(await renew(member, 99n)).toBe(0);
      expect(await cluster.settle(member.replica.leases.timeToLive(99n, neverAborted()))).toBeUndefined();
    }
  });

  it("is expired by the leader and removed on all members", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.run(4900);
    expect(cluster.running().every(({ replica }) => replica.state.lease(7n) !== undefined)).toBe(true);
    await cluster.until(
      () => cluster.running().every(({ replica }) => replica.state.lease(7n) === undefined),
      "the lease is revoked",
      2000,
    );
  });

  it("gets at least its full TTL again after a leader change", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 20n);
    await cluster.run(12_000);
    const left = (await remaining(leader, 7n)) ?? 0;
    expect(left).toBeLessThan(8);
    cluster.kill(leader.id);
    const next = await cluster.leader();
    expect(await remaining(next, 7n)).toBeGreaterThanOrEqual(20);
    await cluster.run(19_000);
    expect(next.replica.state.lease(7n)).toBeDefined();
    await cluster.until(
      () => next.replica.state.lease(7n) === undefined,
      "the lease expires under the new leader",
      5000,
    );
  });

  it("is never expired by a partitioned leader, however long the partition lasts", async () => {
    const old = await startThree();
    await grant(old, 7n, 5n);
    cluster.isolate(old.id);
    const others = cluster.running().filter(({ id }) => id !== old.id);
    await cluster.until(() => others.some(({ core }) => core.role === "leader"), "a new leader");
    const client = others[0] as MemberInstance;
    for (let n = 0; n < 10; n += 1) {
      await cluster.run(2000);
      expect(await renew(client, 7n)).toBe(5);
    }
    cluster.heal();
    await cluster.run(2000);
    expect(await renew(old, 7n)).toBe(5);
    expect(client.replica.state.lease(7n)).toBeDefined();
  });

  it("is renewed only by a leader that has confirmed its quorum", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 60n);
    cluster.isolate(leader.id);
    const renewal = leader.replica.leases.renew(7n, neverAborted());
    let hasResponse = false;
    renewal.then(
      () => (hasResponse = true),
      () => undefined,
    );
    await cluster.run(900);
    expect(leader.core.role).toBe("leader");
    expect(hasResponse).toBe(false);
    cluster.heal();
    expect(await cluster.settle(renewal)).toBe(60);
  });

  it("does not expire while a timely renewal waits for the leader to confirm its quorum", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.run(4700);
    cluster.isolate(leader.id);
    const renewal = leader.replica.leases.renew(7n, neverAborted());
    await cluster.run(900);
    expect(leader.core.role).toBe("leader");
    cluster.heal();
    expect(await cluster.settle(renewal)).toBe(5);
    await cluster.run(4000);
    expect(leader.replica.state.lease(7n)).toBeDefined();
    await cluster.until(() => leader.replica.state.lease(7n) === undefined, "the lease expires", 3000);
  });

  it("that has expired is revoked before its renewal returns 0", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.run(5010);
    expect(leader.replica.state.lease(7n)).toBeDefined();
    const renewal = leader.replica.leases.renew(7n, neverAborted());
    expect(await cluster.settle(renewal.then((ttl) => [ttl, leader.replica.state.lease(7n)]))).toEqual([0, undefined]);
  });

  it("that has expired gets 0 although its revocation cannot commit, and is revoked by the next leader", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    await grant(leader, 7n, 5n);
    cluster.drops = (message) => message.from === leader.id && holdsEntries(message);
    await cluster.run(6500);
    expect(await cluster.settle(follower.replica.leases.renew(7n, neverAborted()), 500)).toBe(0);
    cluster.isolate(leader.id);
    cluster.drops = () => false;
    await cluster.until(() => follower.replica.state.lease(7n) === undefined, "the lease is revoked");
  });

  it("is not revoked after a process stall until the leader has confirmed its quorum", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.run(4850);
    const { lastIndex } = leader.core;
    cluster.isolate(leader.id);
    cluster.jump(400);
    await cluster.run(550);
    expect(leader.core.role).toBe("leader");
    expect(leader.core.lastIndex).toBe(lastIndex);
    cluster.heal();
    await cluster.until(() => leader.replica.state.lease(7n) === undefined, "the lease expires", 3000);
  });

  it("is expired with a revocation that is valid only in the leader's term", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.until(() => leader.replica.state.lease(7n) === undefined, "the lease is revoked");
    const entries = leader.core.entries({ from: leader.core.firstIndex, to: leader.core.lastIndex });
    const revocations = entries.flatMap(({ kind, data }) => {
      const body = kind === "command" ? decodeCommand(data).body : undefined;
      return body?.$case === "leaseRevoke" ? [body.value] : [];
    });
    expect(revocations).toEqual([{ id: 7n, onlyInTerm: BigInt(leader.core.term) }]);
  });

  it("does not run down while the leader cannot apply", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await cluster.run(4000);
    cluster.hangingState = leader.id;
    const write = leader.replica.propose({ $case: "leaseGrant", value: { id: 8n, ttlSeconds: 60n } });
    await cluster.run(1800);
    cluster.hangingState = undefined;
    await cluster.settle(write);
    expect(await renew(leader, 7n)).toBe(5);
    await cluster.until(() => leader.replica.state.lease(7n) === undefined, "the lease expires", 6000);
  });

  it("does not expire because the process was paused", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    cluster.jump(60_000);
    await cluster.run(1000);
    const client = await cluster.leader();
    expect(await renew(client, 7n)).toBe(5);
  });

  it("is no longer renewed once the caller aborts", async () => {
    await startThree();
    const follower = await cluster.follower();
    for (const { id } of cluster.running()) if (id !== follower.id) cluster.kill(id);
    await cluster.run(3000);
    const controller = new AbortController();
    const renewal = follower.replica.leases.renew(7n, controller);
    await cluster.run(1000);
    controller.abort();
    await expect(cluster.settle(renewal, 200)).rejects.toMatchObject(status.Canceled);
  });

  it("fails to renew with NoLeader after the request timeout on a member without a leader", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    for (const { id } of cluster.running()) if (id !== follower.id) cluster.kill(id);
    await cluster.run(3000);
    await expect(renew(follower, 7n)).rejects.toMatchObject(status.NoLeader);
    expect(leader.alive).toBe(false);
  });
});

/** Commits a put, and keeps every member busy from then on. */
async function occupyAll(leader: MemberInstance): Promise<void> {
  cluster.hangingState = leader.id;
  leader.replica.propose(putCommand("expensive")).catch(() => undefined);
  await cluster.until(() => leader.core.commitIndex === leader.core.lastIndex, "the entry is committed");
  for (const { id } of cluster.running()) cluster.busy.add(id);
}

describe("a lease while an expensive entry is applied", () => {
  it.each([1, 3])("is renewed through each of %i members, and the leader stays", async (size) => {
    cluster = new InMemoryCluster();
    cluster.bootstrap(size);
    const leader = await cluster.leader();
    await grant(leader, 7n, 5n);
    const { term } = leader.core;
    if (size > 1) await occupyAll(leader);
    else {
      cluster.busy.add(leader.id);
      leader.replica.propose(putCommand("expensive")).catch(() => undefined);
    }
    for (let second = 0; second < 10; second += 1) {
      await cluster.run(1000);
      for (const { replica } of cluster.running())
        expect(await cluster.settle(replica.leases.renew(7n, neverAborted()), 100)).toBe(5);
    }
    expect(cluster.keys(leader.id)).toEqual([]);
    expect(cluster.running().map(({ core }) => core.term)).toEqual(Array(size).fill(term));
  });

  it("keeps its leader until enough members are free to elect another", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await occupyAll(leader);
    const [first, second] = cluster.running().filter(({ id }) => id !== leader.id);
    await cluster.run(3000);
    cluster.busy.delete(first?.id ?? 0n);
    await cluster.run(3000);
    expect(await cluster.settle(leader.replica.leases.renewAsLeader(7n), 100)).toBe(5);
    cluster.busy.delete(second?.id ?? 0n);
    await cluster.until(() => [first, second].some((other) => other?.replica.leases.primary), "a new leader", 2000);
  });

  it("keeps its leader if the followers are free only between two expensive entries", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 5n);
    await occupyAll(leader);
    await cluster.run(3000);
    for (const { id } of cluster.running()) if (id !== leader.id) cluster.busy.delete(id);
    await cluster.run(500);
    for (const { id } of cluster.running()) cluster.busy.add(id);
    await cluster.run(3000);
    expect(await cluster.settle(leader.replica.leases.renewAsLeader(7n), 100)).toBe(5);
  });

  it("gets a prompt response if it is unknown, or its grant or revocation waits behind that entry", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    for (const id of [7n, 8n]) await grant(leader, id, 60n);
    cluster.hangingState = leader.id;
    await grant(follower, 9n, 30n);
    await cluster.settle(follower.replica.propose({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }));
    for (const { id } of cluster.running()) cluster.busy.add(id);
    // This revocation cannot commit, so no client has seen its effect.
    leader.replica.propose({ $case: "leaseRevoke", value: { id: 8n, onlyInTerm: 0n } }).catch(() => undefined);
    const renewals = [7n, 8n, 9n, 10n].map((id) => follower.replica.leases.renew(id, neverAborted()));
    expect(await cluster.settle(Promise.all(renewals), 500)).toEqual([0, 60, 30, 0]);
  });

  it("does not wait behind the renewals of many expired leases", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    const expired = Array.from({ length: 40 }, (_, at) => BigInt(100 + at));
    await grant(leader, 7n, 60n);
    for (const id of expired) await grant(leader, id, 5n);
    for (const { id } of cluster.running()) cluster.busy.add(id);
    await cluster.run(6000);
    const inOrder = async () => {
      const ttls = [];
      for (const id of [...expired, ...expired, 7n]) ttls.push(await follower.replica.leases.renew(id, neverAborted()));
      return ttls;
    };
    expect(await cluster.settle(inOrder(), 1500)).toEqual([...Array(80).fill(0), 60]);
    cluster.busy.clear();
    await cluster.until(() => leader.replica.state.leases().length === 1, "the expired leases are revoked");
  });

  it.each(["stays", "fails"])("gets the time of its checkpoint, which holds if the leader %s", async (fate) => {
    const leader = await startThree({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await cluster.run(301_000);
    const checkpointed = leader.replica.state.lease(7n)?.remainingSeconds ?? 0;
    await occupyAll(leader);
    cluster.drops = holdsEntries;
    const { lastIndex } = leader.core;
    for (const limitMs of [500, 100, 100])
      expect(await cluster.settle(leader.replica.leases.renew(7n, neverAborted()), limitMs)).toBe(checkpointed);
    expect(leader.core.lastIndex).toBe(lastIndex + 1);
    if (fate === "fails") cluster.kill(leader.id);
    cluster.drops = () => false;
    cluster.hangingState = undefined;
    cluster.busy.clear();
    const next = await cluster.leader();
    expect(await remaining(next, 7n)).toBeGreaterThanOrEqual(fate === "fails" ? checkpointed : 995);
    await cluster.run(1000);
    expect(await renew(next, 7n)).toBe(1000);
  });

  it("follows its committed commands, and ignores a later one that cannot commit", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    await grant(leader, 7n, 60n);
    cluster.hangingState = leader.id;
    await grant(follower, 8n, 30n);
    await cluster.settle(follower.replica.propose({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }));
    for (const { id } of cluster.running()) cluster.busy.add(id);
    leader.replica.propose({ $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } }).catch(() => undefined);
    leader.replica.propose({ $case: "leaseRevoke", value: { id: 8n, onlyInTerm: 0n } }).catch(() => undefined);
    const renewals = [7n, 8n].map((id) => follower.replica.leases.renew(id, neverAborted()));
    expect(await cluster.settle(Promise.all(renewals), 500)).toEqual([0, 30]);
  });

  it("is renewed if the revocation that waits behind that entry will be denied", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 60n);
    await occupyAll(leader);
    cluster.busy.clear();
    vi.spyOn(leader.replica.state, "assertLeaseAllowed").mockImplementation(() => {
      throw new WireError(status.PermissionDenied);
    });
    leader.replica.propose({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }).catch(() => undefined);
    await cluster.until(() => leader.core.commitIndex === leader.core.lastIndex, "the revocation is committed");
    expect(await cluster.settle(leader.replica.leases.renew(7n, neverAborted()), 500)).toBe(60);
  });

  it("is not renewed if a follower has applied its revocation, while other leases are", async () => {
    const leader = await startThree();
    const follower = await cluster.follower();
    await grant(leader, 7n, 60n);
    await grant(leader, 8n, 60n);
    cluster.hangingState = leader.id;
    await cluster.settle(follower.replica.propose(putCommand("k")));
    expect(await cluster.settle(leader.replica.leases.renew(7n, neverAborted()), 100)).toBe(60);
    await cluster.settle(follower.replica.propose({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }));
    const renewal = leader.replica.leases.renew(7n, neverAborted());
    expect(await cluster.settle(leader.replica.leases.renew(8n, neverAborted()), 100)).toBe(60);
    cluster.hangingState = undefined;
    expect(await cluster.settle(renewal)).toBe(0);
    await grant(leader, 7n, 30n);
    cluster.hangingState = leader.id;
    await cluster.settle(follower.replica.propose(putCommand("k")));
    expect(await cluster.settle(leader.replica.leases.renew(7n, neverAborted()), 100)).toBe(30);
  });
});

describe("a lease under a new leader that is still applying", () => {
  it("is renewed according to the committed commands, and then lasts as promised", async () => {
    const leader = await startThree();
    for (const id of [1n, 2n, 3n, 4n]) await grant(leader, id, 60n);
    const checkpoint = (id: bigint, remainingSeconds: bigint) =>
      cluster.settle(
        leader.replica.propose({
          $case: "leaseCheckpoint",
          value: { leases: [{ id, remainingSeconds }], onlyInTerm: 0n },
        }),
      );
    await checkpoint(2n, 40n);
    await cluster.run(200);
    const others = cluster.running().filter(({ id }) => id !== leader.id);
    const finish = others.map(applySlowly);
    await checkpoint(3n, 20n);
    await cluster.settle(leader.replica.propose({ $case: "leaseRevoke", value: { id: 4n, onlyInTerm: 0n } }));
    await grant(leader, 5n, 30n);
    cluster.kill(leader.id);
    const ids = [1n, 2n, 3n, 4n, 5n, 6n];
    for (const { replica } of others) {
      const renewals = Promise.all(ids.map((id) => replica.leases.renew(id, neverAborted())));
      expect(await cluster.settle(renewals)).toEqual([60, 40, 20, 0, 30, 0]);
    }
    await cluster.run(10_000);
    for (const each of finish) each();
    const next = await cluster.leader();
    const left = [];
    for (const id of ids) left.push(await remaining(next, id));
    expect(left).toEqual([60, 40, 20, undefined, 30, undefined]);
  });

  it("is not renewed without a quorum", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 60n);
    cluster.kill(leader.id);
    cluster.running().forEach(applySlowly);
    await cluster.run(5000);
    const next = cluster.running().find(({ core }) => core.role === "leader") as MemberInstance;
    expect(await renew(next, 7n)).toBe(60);
    cluster.isolate(next.id);
    await expect(renew(next, 7n)).rejects.toMatchObject(status.NoLeader);
  });
});

it("keeps a leader that writes its log during a long apply, until its disk hangs", async () => {
  const leader = await startThree();
  const { term } = leader.core;
  cluster.running().forEach(applySlowly);
  leader.replica.propose(putCommand("expensive")).catch(() => undefined);
  await cluster.run(10_000);
  expect(leader.core.term).toBe(term);
  cluster.hangingDisk = leader.id;
  await cluster.until(() => leader.core.term > term, "a transfer", 3000);
  cluster.hangingDisk = undefined;
});

async function voterWithLease(): Promise<MemberInstance> {
  cluster = new InMemoryCluster();
  cluster.bootstrap(1);
  const leader = await cluster.leader();
  await grant(leader, 7n, 60n);
  expect(leader.replica.leases.renewAtOnce(7n)).toBe(60);
  return leader;
}

describe("a lease in a cluster with one voter", () => {
  const revoke = { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } } as const;

  it.each([
    ["grant", 8n, [{ $case: "leaseGrant", value: { id: 8n, ttlSeconds: 30n } }], 30],
    ["revocation", 7n, [revoke], undefined],
    ["second grant", 7n, [revoke, { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 30n } }], 30],
  ] as const)(
    "reflects a %s that is visible to reads before the core commits it",
    async (_name, id, bodies, ttlSeconds) => {
      const { replica, core } = await voterWithLease();
      const step = core.step.bind(core);
      const held: RaftEvent[] = [];
      const holding = vi.spyOn(core, "step").mockImplementation((event) => {
        if (event.kind === "durable") held.push(event);
        else step(event);
      });
      const proposed = Promise.all(bodies.map((body) => replica.propose(body)));
      await cluster.until(() => replica.state.lease(id)?.ttlSeconds === ttlSeconds, "the change is visible to reads");
      expect(replica.leases.renewAtOnce(id)).toBeUndefined();
      const calls = Promise.all([
        replica.leases.renew(id, neverAborted()),
        replica.leases.timeToLive(id, neverAborted()),
      ]);
      await cluster.run(50);
      holding.mockRestore();
      for (const event of held) step(event);
      await cluster.settle(proposed);
      const [renewed, time] = await cluster.settle(calls);
      expect(renewed).toBe(ttlSeconds ?? 0);
      expect(time?.grantedSeconds).toBe(ttlSeconds);
      expect(time?.remainingSeconds ?? 0).toBeLessThanOrEqual(ttlSeconds ?? 0);
    },
  );

  it("is not renewed between the commit of its revocation and the arrival of the result", async () => {
    const { replica, stores } = await voterWithLease();
    const apply = stores.state.apply.bind(stores.state);
    const renewals: unknown[] = [];
    vi.spyOn(stores.state, "apply").mockImplementationOnce((entries) => {
      const batch = apply(entries);
      renewals.push(replica.leases.renewAtOnce(7n), replica.leases.renew(7n, neverAborted()));
      return batch;
    });
    await cluster.settle(replica.propose(revoke));
    expect(await cluster.settle(Promise.all(renewals))).toEqual([undefined, 0]);
  });

  it("is not renewed once a learner has applied the revocation", async () => {
    const { replica } = await voterWithLease();
    const { id } = await cluster.settle(
      replica.members.add({ peerUrls: [peerUrl(9n)], learner: true }, neverAborted()),
    );
    const learner = cluster.join(id).replica;
    await cluster.until(() => learner.state.lease(7n) !== undefined, "the learner has the lease");
    cluster.hangingState = 1n;
    const revoked = replica.propose(revoke);
    await cluster.until(() => learner.state.lease(7n) === undefined, "the learner has revoked the lease");
    expect(replica.state.lease(7n)).toBeDefined();
    expect(replica.leases.renewAtOnce(7n)).toBeUndefined();
    const renewal = replica.leases.renew(7n, neverAborted());
    await cluster.run(100);
    cluster.hangingState = undefined;
    await cluster.settle(revoked);
    expect(await cluster.settle(renewal)).toBe(0);
  });
});

describe("lease checkpoints", () => {
  const fiveMinutes = 300_000;

  it("preserve a long lease's remaining TTL across a leader change", async () => {
    const leader = await startThree({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await cluster.run(fiveMinutes + 1000);
    cluster.kill(leader.id);
    const next = await cluster.leader();
    const left = (await remaining(next, 7n)) ?? 0;
    expect(left).toBeGreaterThan(680);
    expect(left).toBeLessThan(710);
  });

  it("are cleared by a renewal, so that a leader change cannot shorten the renewed TTL", async () => {
    const leader = await startThree({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await cluster.run(fiveMinutes + 1000);
    expect(leader.replica.state.lease(7n)?.remainingSeconds).toBeGreaterThan(0);
    expect(await renew(await cluster.follower(), 7n)).toBe(1000);
    expect(leader.replica.state.lease(7n)?.remainingSeconds).toBe(0);
    cluster.kill(leader.id);
    expect(await remaining(await cluster.leader(), 7n)).toBeGreaterThanOrEqual(1000);
  });

  it("that cannot be cleared are logged, and limit the TTL until a later renewal succeeds", async () => {
    const leader = await startThree({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await cluster.run(fiveMinutes + 1000);
    const error = new Error("unexpected");
    using warn = vi.spyOn(leader.replica["options"].logger, "warn");
    vi.spyOn(leader.replica, "proposeAsLeader").mockRejectedValueOnce(error);
    expect(await renew(leader, 7n)).toBe(leader.replica.state.lease(7n)?.remainingSeconds);
    expect(warn).toHaveBeenCalledWith(expect.any(String), { "lease-id": 7n, error });
    expect(await renew(leader, 7n)).toBe(1000);
  });

  it("are written in entries of at most a thousand leases", async () => {
    const leader = await startThree({ leaseCheckpoint: true });
    const grants = Array.from({ length: 1500 }, (_, n) => {
      const value = { id: BigInt(n + 1), ttlSeconds: 1000n };
      return leader.replica.propose({ $case: "leaseGrant", value });
    });
    await cluster.settle(Promise.all(grants));
    const { lastIndex } = leader.core;
    await cluster.run(fiveMinutes + 1000);
    const entries = leader.core.entries({ from: lastIndex + 1, to: leader.core.lastIndex });
    const sizes = entries.map(({ data }) => {
      const { body } = decodeCommand(data);
      return body.$case === "leaseCheckpoint" ? body.value.leases.length : body.$case;
    });
    expect(sizes).toEqual([1000, 500]);
  });

  it("are not written for a lease that expires before the next checkpoint", async () => {
    const leader = await startThree({ leaseCheckpoint: true });
    await grant(leader, 7n, 400n);
    const { appliedIndex } = leader.replica.status();
    await cluster.run(fiveMinutes + 1000);
    expect(leader.replica.state.lease(7n)).toMatchObject({ remainingSeconds: 0 });
    expect(leader.replica.status().appliedIndex).toBe(appliedIndex);
  });

  it("are not written unless the option is enabled", async () => {
    const leader = await startThree();
    await grant(leader, 7n, 1000n);
    const { appliedIndex } = leader.replica.status();
    await cluster.run(fiveMinutes + 1000);
    expect(leader.replica.status().appliedIndex).toBe(appliedIndex);
  });
});
