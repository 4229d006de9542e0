/**
 * Tests leases in a cluster: the leader tracks their TTLs, any member serves lease requests, and a leader change never shortens a lease.
 */
import { afterEach, describe, expect, it, vi } from "vitest";
import { status } from "../../../proto/status.js";
import type { Message, RaftEvent } from "../../../src/server/raft/types.js";
import { decodeCommand } from "../../../src/server/state/command.js";
import { ClusterWorld, type Life, patient, urlOf } from "./cluster-world.js";

let world = new ClusterWorld();

afterEach(async () => {
  const { fatal } = world;
  await world.close();
  expect(fatal).toEqual([]);
});

async function three(options: ConstructorParameters<typeof ClusterWorld>[0] = {}): Promise<Life> {
  world = new ClusterWorld(options);
  world.found(3);
  return world.leader();
}

async function grant(life: Life, id: bigint, ttlSeconds: bigint): Promise<void> {
  await world.settle(life.replica.propose({ $case: "leaseGrant", value: { id, ttlSeconds } }));
}

function renew(life: Life, id: bigint): Promise<number> {
  return world.settle(life.replica.leases.renew(id, patient()));
}

async function remaining(life: Life, id: bigint): Promise<number | undefined> {
  return (await world.settle(life.replica.leases.timeToLive(id, patient())))?.remainingSeconds;
}

function holdsEntries(message: Message): boolean {
  return message.kind === "append" && message.entries.length > 0;
}

describe("a lease in a cluster", () => {
  it("can be renewed and queried on any member", async () => {
    const leader = await three();
    const follower = await world.follower();
    await grant(follower, 7n, 60n);
    await world.run(10_000);
    expect(await remaining(leader, 7n)).toBe(49);
    expect(await remaining(follower, 7n)).toBe(49);
    expect(await renew(follower, 7n)).toBe(60);
    expect(await remaining(leader, 7n)).toBe(59);
  });

  it("that does not exist renews to 0 and has no TTL, on any member", async () => {
    const leader = await three();
    for (const life of [leader, await world.follower()]) {
      expect(await renew(life, 99n)).toBe(0);
      expect(await world.settle(life.replica.leases.timeToLive(99n, patient()))).toBeUndefined();
    }
  });

  it("is expired by the leader and removed on all members", async () => {
    const leader = await three();
    await grant(leader, 7n, 5n);
    await world.run(4900);
    expect(world.running().every(({ replica }) => replica.state.lease(7n) !== undefined)).toBe(true);
    await world.until(
      () => world.running().every(({ replica }) => replica.state.lease(7n) === undefined),
      "the lease is revoked",
      2000,
    );
  });

  it("gets at least its full TTL again after a leader change", async () => {
    const leader = await three();
    await grant(leader, 7n, 20n);
    await world.run(12_000);
    const left = (await remaining(leader, 7n)) ?? 0;
    expect(left).toBeLessThan(8);
    world.kill(leader.id);
    const next = await world.leader();
    expect(await remaining(next, 7n)).toBeGreaterThanOrEqual(20);
    await world.run(19_000);
    expect(next.replica.state.lease(7n)).toBeDefined();
    await world.until(() => next.replica.state.lease(7n) === undefined, "the lease expires under the new leader", 5000);
  });

  it("is never expired by a partitioned leader, however long the partition lasts", async () => {
    const old = await three();
    await grant(old, 7n, 5n);
    world.isolate(old.id);
    const others = world.running().filter(({ id }) => id !== old.id);
    await world.until(() => others.some(({ core }) => core.role === "leader"), "a new leader");
    const client = others[0] as Life;
    for (let n = 0; n < 10; n += 1) {
      await world.run(2000);
      expect(await renew(client, 7n)).toBe(5);
    }
    world.heal();
    await world.run(2000);
    expect(await renew(old, 7n)).toBe(5);
    expect(client.replica.state.lease(7n)).toBeDefined();
  });

  it("is renewed only by a leader that has confirmed its quorum", async () => {
    const leader = await three();
    await grant(leader, 7n, 60n);
    world.isolate(leader.id);
    const renewal = leader.replica.leases.renew(7n, patient());
    let answered = false;
    renewal.then(
      () => (answered = true),
      () => undefined,
    );
    await world.run(900);
    expect(leader.core.role).toBe("leader");
    expect(answered).toBe(false);
    world.heal();
    expect(await world.settle(renewal)).toBe(60);
  });

  it("does not expire while a timely renewal waits for the leader to confirm its quorum", async () => {
    const leader = await three();
    await grant(leader, 7n, 5n);
    await world.run(4700);
    world.isolate(leader.id);
    const renewal = leader.replica.leases.renew(7n, patient());
    await world.run(900);
    expect(leader.core.role).toBe("leader");
    world.heal();
    expect(await world.settle(renewal)).toBe(5);
    await world.run(4000);
    expect(leader.replica.state.lease(7n)).toBeDefined();
    await world.until(() => leader.replica.state.lease(7n) === undefined, "the lease expires", 3000);
  });

  it("that has expired is renewed by the next leader if its revocation never committed", async () => {
    const leader = await three();
    const follower = await world.follower();
    await grant(leader, 7n, 5n);
    // Nothing commits from here on, so the revocation hangs and the renewal waits for it.
    world.drops = (message) => message.from === leader.id && holdsEntries(message);
    await world.run(6500);
    const renewal = follower.replica.leases.renew(7n, patient());
    await world.run(100);
    world.isolate(leader.id);
    world.drops = () => false;
    expect(await world.settle(renewal)).toBe(5);
  });

  it("is not revoked after a process stall until the leader has confirmed its quorum", async () => {
    const leader = await three();
    await grant(leader, 7n, 5n);
    await world.run(4850);
    const { lastIndex } = leader.core;
    world.isolate(leader.id);
    world.jump(400);
    await world.run(550);
    expect(leader.core.role).toBe("leader");
    expect(leader.core.lastIndex).toBe(lastIndex);
    world.heal();
    await world.until(() => leader.replica.state.lease(7n) === undefined, "the lease expires", 3000);
  });

  it("is expired with a revocation that is valid only in the leader's term", async () => {
    const leader = await three();
    await grant(leader, 7n, 5n);
    await world.until(() => leader.replica.state.lease(7n) === undefined, "the lease is revoked");
    const entries = leader.core.entries({ from: leader.core.firstIndex, to: leader.core.lastIndex });
    const revocations = entries.flatMap(({ kind, data }) => {
      const body = kind === "command" ? decodeCommand(data).body : undefined;
      return body?.$case === "leaseRevoke" ? [body.value] : [];
    });
    expect(revocations).toEqual([{ id: 7n, onlyInTerm: BigInt(leader.core.term) }]);
  });

  it("does not expire because the process was paused", async () => {
    const leader = await three();
    await grant(leader, 7n, 5n);
    world.jump(60_000);
    await world.run(1000);
    const client = await world.leader();
    expect(await renew(client, 7n)).toBe(5);
  });

  it("is no longer renewed once the caller aborts", async () => {
    await three();
    const follower = await world.follower();
    for (const { id } of world.running()) if (id !== follower.id) world.kill(id);
    await world.run(3000);
    const controller = new AbortController();
    const renewal = follower.replica.leases.renew(7n, controller);
    await world.run(1000);
    controller.abort();
    await expect(world.settle(renewal, 200)).rejects.toMatchObject(status.Canceled);
  });

  it("fails to renew with NoLeader after the request timeout on a member without a leader", async () => {
    const leader = await three();
    const follower = await world.follower();
    for (const { id } of world.running()) if (id !== follower.id) world.kill(id);
    await world.run(3000);
    await expect(renew(follower, 7n)).rejects.toMatchObject(status.NoLeader);
    expect(leader.alive).toBe(false);
  });
});

async function voterWithLease(): Promise<Life> {
  world = new ClusterWorld();
  world.found(1);
  const leader = await world.leader();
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
      await world.until(() => replica.state.lease(id)?.ttlSeconds === ttlSeconds, "the change is visible to reads");
      expect(replica.leases.renewAtOnce(id)).toBeUndefined();
      const calls = Promise.all([replica.leases.renew(id, patient()), replica.leases.timeToLive(id, patient())]);
      await world.run(50);
      holding.mockRestore();
      for (const event of held) step(event);
      await world.settle(proposed);
      const [renewed, time] = await world.settle(calls);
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
      renewals.push(replica.leases.renewAtOnce(7n), replica.leases.renew(7n, patient()));
      return batch;
    });
    await world.settle(replica.propose(revoke));
    expect(await world.settle(Promise.all(renewals))).toEqual([undefined, 0]);
  });

  it("is not renewed once a learner has applied the revocation", async () => {
    const { replica } = await voterWithLease();
    const { id } = await world.settle(replica.members.add({ peerUrls: [urlOf(9n)], learner: true }, patient()));
    const learner = world.join(id).replica;
    await world.until(() => learner.state.lease(7n) !== undefined, "the learner has the lease");
    world.hangingState = 1n;
    const revoked = replica.propose(revoke);
    await world.until(() => learner.state.lease(7n) === undefined, "the learner has revoked the lease");
    expect(replica.state.lease(7n)).toBeDefined();
    expect(replica.leases.renewAtOnce(7n)).toBeUndefined();
    const renewal = replica.leases.renew(7n, patient());
    await world.run(100);
    world.hangingState = undefined;
    await world.settle(revoked);
    expect(await world.settle(renewal)).toBe(0);
  });
});

describe("lease checkpoints", () => {
  const fiveMinutes = 300_000;

  it("preserve a long lease's remaining TTL across a leader change", async () => {
    const leader = await three({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await world.run(fiveMinutes + 1000);
    world.kill(leader.id);
    const next = await world.leader();
    const left = (await remaining(next, 7n)) ?? 0;
    expect(left).toBeGreaterThan(680);
    expect(left).toBeLessThan(710);
  });

  it("are cleared by a renewal, so that a leader change cannot shorten the renewed TTL", async () => {
    const leader = await three({ leaseCheckpoint: true });
    await grant(leader, 7n, 1000n);
    await world.run(fiveMinutes + 1000);
    expect(leader.replica.state.lease(7n)?.remainingSeconds).toBeGreaterThan(0);
    expect(await renew(await world.follower(), 7n)).toBe(1000);
    expect(leader.replica.state.lease(7n)?.remainingSeconds).toBe(0);
    world.kill(leader.id);
    expect(await remaining(await world.leader(), 7n)).toBeGreaterThanOrEqual(1000);
  });

  it("are written in entries of at most a thousand leases", async () => {
    const leader = await three({ leaseCheckpoint: true });
    const grants = Array.from({ length: 1500 }, (_, n) => {
      const value = { id: BigInt(n + 1), ttlSeconds: 1000n };
      return leader.replica.propose({ $case: "leaseGrant", value });
    });
    await world.settle(Promise.all(grants));
    const { lastIndex } = leader.core;
    await world.run(fiveMinutes + 1000);
    const entries = leader.core.entries({ from: lastIndex + 1, to: leader.core.lastIndex });
    const sizes = entries.map(({ data }) => {
      const { body } = decodeCommand(data);
      return body.$case === "leaseCheckpoint" ? body.value.leases.length : body.$case;
    });
    expect(sizes).toEqual([1000, 500]);
  });

  it("are not written for a lease that expires before the next checkpoint", async () => {
    const leader = await three({ leaseCheckpoint: true });
    await grant(leader, 7n, 400n);
    const { appliedIndex } = leader.replica.status();
    await world.run(fiveMinutes + 1000);
    expect(leader.replica.state.lease(7n)).toMatchObject({ remainingSeconds: 0 });
    expect(leader.replica.status().appliedIndex).toBe(appliedIndex);
  });

  it("are not written unless the option is enabled", async () => {
    const leader = await three();
    await grant(leader, 7n, 1000n);
    const { appliedIndex } = leader.replica.status();
    await world.run(fiveMinutes + 1000);
    expect(leader.replica.status().appliedIndex).toBe(appliedIndex);
  });
});
