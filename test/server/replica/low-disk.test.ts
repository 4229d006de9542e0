/** Tests in-memory clusters in which some or all disks are low on space. */
import { afterEach, describe, expect, it } from "vitest";
import { DeleteRangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { ClusterWorld, patient, putOf, urlOf, type WorldOptions } from "./cluster-world.js";
import { defaultLimits } from "./one-member.js";

let world: ClusterWorld;

afterEach(async () => {
  expect(world.fatal).toEqual([]);
  await world.close();
});

/** Starts a cluster in which every member has the key `a`. Returns the member ids, the leader's first. */
async function start(size: number, options: WorldOptions = {}): Promise<[bigint, bigint, bigint]> {
  world = new ClusterWorld(options);
  world.found(size);
  const { id: leader } = await world.leader();
  await world.put(leader, "a");
  await world.run(1500);
  const [second = 0n, third = 0n] = world.running().flatMap(({ id }) => (id === leader ? [] : [id]));
  return [leader, second, third];
}

function fill(id: bigint, reserveBytes = 1_000_000): void {
  world.replica(id).diskMeasured({ shortage: { dir: "/data", freeBytes: 1, neededBytes: 2 }, reserveBytes });
}

function empty(id: bigint): void {
  world.replica(id).diskMeasured(undefined);
}

function propose(id: bigint, body: CommandBody, withinMs?: number): Promise<unknown> {
  return world.settle(world.replica(id).propose(body), withinMs);
}

const deleteA: CommandBody = { $case: "deleteRange", value: DeleteRangeRequest.fromPartial({ key: Buffer.from("a") }) };
const grant = (id: bigint): CommandBody => ({ $case: "leaseGrant", value: { id, ttlSeconds: 5n } });
const noSpace = status.NoSpace.message;
const noLeader = status.NoLeader.message;
const shortLog = { limits: { ...defaultLimits, catchUpEntries: 2, logSlackEntries: 2 } };

async function putMany(id: bigint): Promise<void> {
  for (let n = 0; n < 20; n += 1) await world.put(id, `k${n}`);
}

describe("exhausting the write allowance between two disk measurements", () => {
  it("stops a follower, which catches up after the next measurement", async () => {
    const [leader, follower] = await start(3);
    const { core } = world.life(follower);
    const { lastIndex } = core;
    world.replica(follower).diskMeasured(undefined, 1);
    await putMany(leader);
    await world.run(1000);
    expect([core.lastIndex, core.paused]).toEqual([lastIndex + 1, false]);
    world.replica(follower).diskMeasured(undefined, 1_000_000);
    await world.run(1000);
    expect(world.keys(follower)).toEqual(world.keys(leader));
  });

  it("makes a leader refuse puts, but not deletes, until the next measurement", async () => {
    const [leader, follower] = await start(3);
    world.replica(leader).diskMeasured(undefined, 1);
    await world.put(leader, "b");
    for (const id of [leader, follower]) {
      await expect(propose(id, putOf("c"))).rejects.toThrow(status.TooManyRequests.message);
    }
    await propose(leader, deleteA);
    world.replica(leader).diskMeasured(undefined, 1);
    await world.put(leader, "d");
    expect(world.keys(leader)).toEqual(["b=v", "d=v"]);
  });
});

describe("one member of three that is low on space", () => {
  it("stops growing, is sent no entries, and catches up when there is space", async () => {
    const [leader, low] = await start(3);
    const { core } = world.life(low);
    fill(low);
    await world.run(300);
    const { lastIndex } = core;
    world.delivered.length = 0;
    await putMany(leader);
    await world.run(3000);
    expect(core.lastIndex).toBe(lastIndex);
    expect(world.life(leader).core.peer(low)?.match).toBe(lastIndex);
    expect(world.delivered.filter(({ to, kind }) => to === low && kind === "append")).toEqual([]);
    expect(world.replica(leader).state.alarms()).toEqual([]);
    empty(low);
    await world.put(low, "b");
    expect(world.keys(low)).toEqual(world.keys(leader));
  });

  it("gets no snapshot until there is space", async () => {
    const [leader, low] = await start(3, shortLog);
    fill(low);
    await world.run(300);
    await putMany(leader);
    await world.run(3000);
    expect(world.snapshotsTried).toBe(0);
    empty(low);
    await world.until(() => world.keys(low).length === 21, "the member has caught up");
    expect(world.snapshotsSent).toBe(1);
  });

  it("immediately rejects requests that would wait for the log, but still forwards lease renewals", async () => {
    const [leader, low] = await start(3);
    await propose(leader, grant(7n));
    const replica = world.replica(low);
    fill(low);
    await world.run(200);
    await expect(propose(low, deleteA, 10)).rejects.toThrow(noLeader);
    await expect(world.settle(replica.linearizableRead(), 10)).rejects.toThrow(noLeader);
    await expect(world.settle(replica.members.remove(low, patient()), 10)).rejects.toThrow(noLeader);
    expect([replica.hasLeader(), world.life(low).hub.suspended]).toEqual([false, true]);
    expect(await world.settle(replica.leases.renew(7n, patient()))).toBe(5);
    expect(world.keys(leader)).toEqual(["a=v"]);
  });

  it("fails its pending reads when it pauses", async () => {
    const [leader, low] = await start(3);
    world.drops = ({ to, kind }) => to === low && kind === "append";
    await world.put(leader, "b");
    const read = world.replica(low).linearizableRead();
    await world.run(50);
    fill(low);
    await expect(world.settle(read, 300)).rejects.toThrow(noLeader);
  });

  it("returns the results of its writes in flight", async () => {
    const [, low] = await start(3);
    const put = world.replica(low).propose(putOf("b"));
    fill(low);
    await expect(world.settle(put, 500)).resolves.toBeDefined();
  });

  it("transfers leadership without appending or failing a write, and cannot be a transfer target", async () => {
    const [low] = await start(3);
    const { core } = world.life(low);
    const { term } = core;
    fill(low);
    await propose(low, putOf("b"), 500);
    expect(core.termAt(core.lastIndex)).toBe(term + 1);
    const leader = await world.leader();
    expect(leader.id).not.toBe(low);
    await world.run(5000);
    expect(leader.core.term).toBe(term + 1);
    const back = leader.replica.members.transfer(low, patient());
    await expect(world.settle(back)).rejects.toThrow(status.BadLeaderTransferee.message);
  });

  it("is not chosen as the successor of a stopping leader", async () => {
    const [leader, low, other] = await start(3);
    await world.put(low, "b");
    fill(low);
    await world.run(200);
    await world.settle(world.replica(leader).handOver());
    await world.run(50);
    expect(world.life(other).core.role).toBe("leader");
  });

  it.each([
    ["the log", {}],
    ["a snapshot", shortLog],
  ])("catches up from %s while the quorum needs it, and pauses again afterwards", async (_, options) => {
    const [leader, low, other] = await start(3, options);
    fill(low);
    await world.run(300);
    await putMany(leader);
    world.kill(other);
    await propose(leader, deleteA);
    await expect(propose(leader, putOf("b"))).rejects.toThrow(noSpace);
    await expect(propose(low, putOf("b"))).rejects.toThrow(noSpace);
    await world.settle(world.replica(low).linearizableRead());
    expect(world.keys(low)).toHaveLength(20);
    world.restart(other);
    await world.until(() => world.life(low).core.paused, "the member pauses");
    await world.put(leader, "b");
  });

  it("keeps replicating for the quorum while another member waits for a snapshot", async () => {
    const [leader, low, other] = await start(3, shortLog);
    world.kill(other);
    await putMany(leader);
    world.breakSnapshots = 1000;
    world.restart(other);
    await world.until(() => world.snapshotsTried > 0, "a snapshot");
    fill(low);
    await world.run(300);
    await propose(leader, deleteA, 500);
  });

  it("helps to elect a leader when the leader dies", async () => {
    const [leader, low, other] = await start(3);
    fill(low);
    await world.run(300);
    await putMany(leader);
    world.kill(leader);
    expect((await world.leader()).id).toBe(other);
    await propose(other, deleteA);
  });

  it("acknowledges nothing beyond its reserve, even if the quorum needs it", async () => {
    const [leader, low, other] = await start(3);
    fill(low, 0);
    world.kill(other);
    await world.run(1500);
    const { lastIndex } = world.life(low).core;
    await expect(propose(leader, deleteA)).rejects.toThrow(status.Timeout.message);
    await world.settle(world.replica(leader).linearizableRead());
    expect(world.keys(leader)).toEqual(["a=v"]);
    expect(world.life(low).core.lastIndex).toBe(lastIndex);
  });

  it("keeps replicating within its reserve under an older leader, which cannot signal that the quorum needs it", async () => {
    const [leader, low, other] = await start(3);
    world.drops = (message) => {
      for (const hint of ["space", "disk"]) Reflect.deleteProperty(message, hint);
      return false;
    };
    await world.run(200);
    fill(low, 1000);
    world.kill(other);
    await world.run(1500);
    await world.put(leader, "b", "v".repeat(1000));
    await expect(world.put(leader, "c")).rejects.toThrow(status.Timeout.message);
  });
});

describe.each([
  ["a single member", 1, [0]],
  ["both followers", 3, [1, 2]],
  ["the leader and a follower", 3, [0, 1]],
  ["all three members", 3, [0, 1, 2]],
])("with %s low on space", (_, size, positions) => {
  it("writes that add data are refused before they are appended, other writes commit, and writes resume automatically", async () => {
    const ids = (await start(size)).slice(0, size);
    await propose(ids[0] ?? 0n, grant(7n));
    const low = positions.map((at) => ids[at] ?? 0n);
    for (const id of low) fill(id);
    await world.run(1500);
    const { id: leader, core, replica } = await world.leader();
    const { lastIndex, term } = core;
    for (const id of ids) {
      await expect(propose(id, putOf("b"), 100)).rejects.toThrow(noSpace);
      await expect(propose(id, grant(8n), 100)).rejects.toThrow(noSpace);
    }
    expect(core.lastIndex).toBe(lastIndex);
    await propose(ids.at(-1) ?? 0n, deleteA);
    await propose(leader, { $case: "compact", value: { revision: 3n, physical: false } });
    await world.until(() => replica.state.lease(7n) === undefined, "the lease has expired");
    await world.settle(replica.members.add({ peerUrls: [urlOf(9n)], learner: true }, patient()));
    expect([core.role, core.term]).toEqual(["leader", term]);
    for (const id of low) empty(id);
    await world.run(300);
    await world.put(leader, "b");
  });
});

describe("a cluster in which every disk is low on space", () => {
  it("elects one leader and keeps it", async () => {
    const [leader, second, third] = await start(3);
    for (const id of [leader, second, third]) fill(id);
    world.kill(leader);
    const { core } = await world.leader();
    const { term } = core;
    await propose(second, deleteA);
    await world.run(10_000);
    expect([core.role, core.term]).toEqual(["leader", term]);
  });
});

describe("a learner that is low on space", () => {
  it("pauses without blocking writes, and cannot be promoted until it has space", async () => {
    const [leader] = await start(1);
    const { members } = world.replica(leader);
    await world.settle(
      world.replica(leader).propose({ $case: "memberPublish", value: { id: leader, name: "n", clientUrls: [] } }),
    );
    const { id } = await world.settle(members.add({ peerUrls: [urlOf(9n)], learner: true }, patient()));
    const { core } = world.join(id);
    await world.until(() => world.keys(id).length === 1, "the learner has the state");
    fill(id);
    await world.run(300);
    await expect(world.settle(members.promote(id, patient()))).rejects.toThrow(status.LearnerNotReady.message);
    await world.put(leader, "b");
    fill(leader);
    await world.run(1000);
    expect([core.paused, world.keys(id)]).toEqual([true, ["a=v"]]);
    empty(id);
    await world.run(500);
    await world.settle(members.promote(id, patient()));
  });
});
