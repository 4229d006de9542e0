/** Tests in-memory clusters in which some or all disks are low on space. */
import { afterEach, describe, expect, it } from "vitest";
import { DeleteRangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { reserveBytes } from "../../../src/server/space/policy/disk-thresholds.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import {
  applySlowly,
  InMemoryCluster,
  type InMemoryClusterOptions,
  neverAborted,
  peerUrl,
  putCommand,
} from "../replica/in-memory-cluster.js";
import { defaultLimits } from "../replica/one-member.js";

let cluster: InMemoryCluster;

afterEach(async () => {
  expect(cluster.fatal).toEqual([]);
  await cluster.close();
});

/** Starts a cluster in which every member has the key `a`. Returns the member ids, the leader's first. */
async function start(size: number, options: InMemoryClusterOptions = {}): Promise<[bigint, bigint, bigint]> {
  cluster = new InMemoryCluster(options);
  cluster.bootstrap(size);
  const { id: leader } = await cluster.leader();
  await cluster.put(leader, "a");
  await cluster.run(1500);
  const [second = 0n, third = 0n] = cluster.running().flatMap(({ id }) => (id === leader ? [] : [id]));
  return [leader, second, third];
}

function fill(id: bigint, reserve = 1_000_000): void {
  cluster.replica(id).diskMeasured({ shortage: { dir: "/data", freeBytes: 1, neededBytes: 2 }, reserveBytes: reserve });
}

function empty(id: bigint): void {
  cluster.replica(id).diskMeasured(undefined);
}

function resumed(id: bigint): Promise<unknown> {
  return cluster.until(() => cluster.replica(id).hasLeader(), "the member resumes");
}

function propose(id: bigint, body: CommandBody, withinMs?: number): Promise<unknown> {
  return cluster.settle(cluster.replica(id).propose(body), withinMs);
}

const deleteA: CommandBody = { $case: "deleteRange", value: DeleteRangeRequest.fromPartial({ key: Buffer.from("a") }) };
const grant = (id: bigint): CommandBody => ({ $case: "leaseGrant", value: { id, ttlSeconds: 5n } });
const noSpace = status.NoSpace.message;
const noLeader = status.NoLeader.message;
const shortLog = { limits: { ...defaultLimits, catchUpEntries: 2, logSlackEntries: 2 } };

async function putMany(id: bigint): Promise<void> {
  for (let n = 0; n < 20; n += 1) await cluster.put(id, `k${n}`);
}

describe("exhausting the write allowance between two disk measurements", () => {
  it("stops a follower, which catches up after the next measurement", async () => {
    const [leader, follower] = await start(3);
    const { core } = cluster.instance(follower);
    const { lastIndex } = core;
    cluster.replica(follower).diskMeasured(undefined, 1);
    await putMany(leader);
    await cluster.run(1000);
    expect([core.lastIndex, core.paused]).toEqual([lastIndex + 1, false]);
    cluster.replica(follower).diskMeasured(undefined, 1_000_000);
    await cluster.run(1000);
    expect(cluster.keys(follower)).toEqual(cluster.keys(leader));
  });

  it("counts the leader's uncommitted entries, which still have to be applied", async () => {
    const [leader] = await start(3);
    for (const id of [1n, 2n, 3n]) if (id !== leader) cluster.kill(id);
    const uncommitted = cluster.replica(leader).propose(putCommand("b", "x".repeat(10_000)));
    uncommitted.catch(() => undefined);
    await cluster.run(100);
    cluster.replica(leader).diskMeasured(undefined, 5000);
    await expect(propose(leader, putCommand("c"))).rejects.toThrow(status.TooManyRequests.message);
  });

  it.each([1400, 2100, 30_000])("leaves space for the pages of values of %d bytes", async (valueBytes) => {
    const [leader, follower] = await start(3);
    const disk = { freeBytes: 2_000_000, totalBytes: 20_000_000 };
    const { state } = cluster.replica(follower);
    const before = state.size().allocatedBytes;
    cluster.replica(follower).diskMeasured(undefined, reserveBytes(disk));
    for (let n = 0; n * valueBytes < disk.freeBytes / 3; n += 1)
      await cluster.put(leader, `k${n}`, "x".repeat(valueBytes));
    await cluster.run(1000);
    const [stateBytes, logBytes] = [state.size().allocatedBytes - before, valueBytes * cluster.keys(follower).length];
    expect(logBytes).toBeGreaterThan(disk.freeBytes / 10);
    // Each page is in a database and in its WAL.
    expect(2 * (stateBytes + logBytes)).toBeLessThan(disk.freeBytes);
  });

  it("counts a follower's unapplied entries against its reserve", async () => {
    const [leader, follower, other] = await start(3);
    cluster.kill(other);
    await cluster.run(2000);
    const release = applySlowly(cluster.instance(follower));
    await cluster.put(leader, "b", "x".repeat(10_000));
    await cluster.run(500);
    const isPausedWith = async (reserve: number): Promise<boolean> => {
      fill(follower, reserve);
      await cluster.run(500);
      return cluster.instance(follower).core.paused;
    };
    expect([await isPausedWith(20_000), await isPausedWith(5000)]).toEqual([false, true]);
    release();
    await cluster.run(100);
    expect(await isPausedWith(5000)).toBe(false);
  });

  it("makes a leader refuse puts, but not deletes, until the next measurement", async () => {
    const [leader, follower] = await start(3);
    cluster.replica(leader).diskMeasured(undefined, 1);
    await cluster.put(leader, "b");
    for (const id of [leader, follower]) {
      await expect(propose(id, putCommand("c"))).rejects.toThrow(status.TooManyRequests.message);
    }
    await propose(leader, deleteA);
    cluster.replica(leader).diskMeasured(undefined, 1);
    await cluster.put(leader, "d");
    expect(cluster.keys(leader)).toEqual(["b=v", "d=v"]);
  });
});

describe("one member of three that is low on space", () => {
  it("stops growing, is sent no entries, and catches up when there is space", async () => {
    const [leader, low] = await start(3);
    const { core } = cluster.instance(low);
    fill(low);
    await cluster.run(300);
    const { lastIndex } = core;
    cluster.delivered.length = 0;
    await putMany(leader);
    await cluster.run(3000);
    expect(core.lastIndex).toBe(lastIndex);
    expect(cluster.instance(leader).core.peer(low)?.match).toBe(lastIndex);
    expect(cluster.delivered.filter(({ to, kind }) => to === low && kind === "append")).toEqual([]);
    expect(cluster.replica(leader).state.alarms()).toEqual([]);
    empty(low);
    await resumed(low);
    expect(cluster.keys(low)).toEqual(cluster.keys(leader));
    await cluster.put(low, "b");
  });

  it("refuses writes at once until it has caught up, also across another pause", async () => {
    const [leader, low] = await start(3);
    fill(low);
    await cluster.run(300);
    await putMany(leader);
    cluster.drops = ({ to, kind }) => to === low && kind === "append";
    for (const change of [empty, fill, empty]) {
      change(low);
      await cluster.run(10_000);
      await expect(propose(low, putCommand("b"), 10)).rejects.toThrow(noLeader);
      expect(cluster.instance(low).hub.suspended).toBe(true);
    }
    cluster.drops = () => false;
    await cluster.until(() => !cluster.instance(low).hub.suspended, "the member resumes");
    expect(cluster.keys(low)).toHaveLength(21);
  });

  it("no longer reports a pause if it has space but no leader", async () => {
    const [leader, low, other] = await start(3);
    fill(low);
    await cluster.run(300);
    for (const id of [leader, other]) cluster.kill(id);
    empty(low);
    await cluster.until(() => cluster.replica(low).status().paused === false, "the pause ends");
    expect(cluster.replica(low).hasLeader()).toBe(false);
  });

  it("gets no snapshot until there is space", async () => {
    const [leader, low] = await start(3, shortLog);
    fill(low);
    await cluster.run(300);
    await putMany(leader);
    await cluster.run(3000);
    expect(cluster.snapshotsTried).toBe(0);
    empty(low);
    await cluster.until(() => cluster.keys(low).length === 21, "the member has caught up");
    expect(cluster.snapshotsSent).toBe(1);
  });

  it("immediately rejects requests that would wait for the log, but still forwards lease renewals", async () => {
    const [leader, low] = await start(3);
    await propose(leader, grant(7n));
    const replica = cluster.replica(low);
    fill(low);
    await cluster.run(200);
    await expect(propose(low, deleteA, 10)).rejects.toThrow(noLeader);
    await expect(cluster.settle(replica.linearizableRead(), 10)).rejects.toThrow(noLeader);
    await expect(cluster.settle(replica.members.remove(low, neverAborted()), 10)).rejects.toThrow(noLeader);
    expect([replica.hasLeader(), cluster.instance(low).hub.suspended]).toEqual([false, true]);
    expect(await cluster.settle(replica.leases.renew(7n, neverAborted()))).toBe(5);
    expect(cluster.keys(leader)).toEqual(["a=v"]);
  });

  it("fails its pending reads when it pauses", async () => {
    const [leader, low] = await start(3);
    cluster.drops = ({ to, kind }) => to === low && kind === "append";
    await cluster.put(leader, "b");
    const read = cluster.replica(low).linearizableRead();
    await cluster.run(50);
    fill(low);
    await expect(cluster.settle(read, 300)).rejects.toThrow(noLeader);
  });

  it("returns the results of its writes in flight", async () => {
    const [, low] = await start(3);
    const put = cluster.replica(low).propose(putCommand("b"));
    fill(low);
    await expect(cluster.settle(put, 500)).resolves.toBeDefined();
  });

  it("transfers leadership without appending or failing a write, and cannot be a transfer target", async () => {
    const [low] = await start(3);
    const { core } = cluster.instance(low);
    const { term } = core;
    fill(low);
    await propose(low, putCommand("b"), 500);
    expect(core.termAt(core.lastIndex)).toBe(term + 1);
    const leader = await cluster.leader();
    expect(leader.id).not.toBe(low);
    await cluster.run(5000);
    expect(leader.core.term).toBe(term + 1);
    const back = leader.replica.members.transfer(low, neverAborted());
    await expect(cluster.settle(back)).rejects.toThrow(status.BadLeaderTransferee.message);
  });

  it("is not chosen as the successor of a stopping leader", async () => {
    const [leader, low, other] = await start(3);
    await cluster.put(low, "b");
    fill(low);
    await cluster.run(200);
    await cluster.settle(cluster.replica(leader).handOver());
    await cluster.run(50);
    expect(cluster.instance(other).core.role).toBe("leader");
  });

  it.each([
    ["the log", {}],
    ["a snapshot", shortLog],
  ])("catches up from %s while the quorum needs it, and pauses again afterwards", async (_, options) => {
    const [leader, low, other] = await start(3, options);
    fill(low);
    await cluster.run(300);
    await putMany(leader);
    cluster.kill(other);
    await propose(leader, deleteA);
    await expect(propose(leader, putCommand("b"))).rejects.toThrow(noSpace);
    await resumed(low);
    await expect(propose(low, putCommand("b"))).rejects.toThrow(noSpace);
    await cluster.settle(cluster.replica(low).linearizableRead());
    expect(cluster.keys(low)).toHaveLength(20);
    cluster.restart(other);
    await cluster.until(() => cluster.instance(low).core.paused, "the member pauses");
    await cluster.put(leader, "b");
  });

  it("keeps replicating for the quorum while another member waits for a snapshot", async () => {
    const [leader, low, other] = await start(3, shortLog);
    cluster.kill(other);
    await putMany(leader);
    cluster.breakSnapshots = 1000;
    cluster.restart(other);
    await cluster.until(() => cluster.snapshotsTried > 0, "a snapshot");
    fill(low);
    await cluster.run(300);
    await propose(leader, deleteA, 500);
  });

  it("helps to elect a leader when the leader dies", async () => {
    const [leader, low, other] = await start(3);
    fill(low);
    await cluster.run(300);
    await putMany(leader);
    cluster.kill(leader);
    expect((await cluster.leader()).id).toBe(other);
    await propose(other, deleteA);
  });

  it("acknowledges nothing beyond its reserve, even if the quorum needs it", async () => {
    const [leader, low, other] = await start(3);
    fill(low, 0);
    cluster.kill(other);
    await cluster.run(1500);
    const { lastIndex } = cluster.instance(low).core;
    await expect(propose(leader, deleteA)).rejects.toThrow(status.Timeout.message);
    await cluster.settle(cluster.replica(leader).linearizableRead());
    expect(cluster.keys(leader)).toEqual(["a=v"]);
    expect(cluster.instance(low).core.lastIndex).toBe(lastIndex);
  });

  it("keeps replicating within its reserve under an older leader, which cannot signal that the quorum needs it", async () => {
    const [leader, low, other] = await start(3);
    cluster.drops = (message) => {
      for (const hint of ["space", "disk"]) Reflect.deleteProperty(message, hint);
      return false;
    };
    await cluster.run(200);
    fill(low, 1000);
    cluster.kill(other);
    await cluster.run(1500);
    await cluster.put(leader, "b", "v".repeat(1000));
    await expect(cluster.put(leader, "c")).rejects.toThrow(status.Timeout.message);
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
    await cluster.run(1500);
    const { id: leader, core, replica } = await cluster.leader();
    const { lastIndex, term } = core;
    for (const id of ids) {
      await expect(propose(id, putCommand("b"), 100)).rejects.toThrow(noSpace);
      await expect(propose(id, grant(8n), 100)).rejects.toThrow(noSpace);
    }
    expect(core.lastIndex).toBe(lastIndex);
    await propose(ids.at(-1) ?? 0n, deleteA);
    await propose(leader, { $case: "compact", value: { revision: 3n, physical: false } });
    await cluster.until(() => replica.state.lease(7n) === undefined, "the lease has expired");
    await cluster.settle(replica.members.add({ peerUrls: [peerUrl(9n)], learner: true }, neverAborted()));
    expect([core.role, core.term]).toEqual(["leader", term]);
    for (const id of low) empty(id);
    await cluster.run(300);
    await cluster.put(leader, "b");
  });
});

describe("a cluster in which every disk is low on space", () => {
  it("elects one leader and keeps it", async () => {
    const [leader, second, third] = await start(3);
    for (const id of [leader, second, third]) fill(id);
    cluster.kill(leader);
    const { core } = await cluster.leader();
    const { term } = core;
    await resumed(second);
    await propose(second, deleteA);
    await cluster.run(10_000);
    expect([core.role, core.term]).toEqual(["leader", term]);
  });
});

describe("a learner that is low on space", () => {
  it("pauses without blocking writes, and cannot be promoted until it has space", async () => {
    const [leader] = await start(1);
    const { members } = cluster.replica(leader);
    await cluster.settle(
      cluster.replica(leader).propose({ $case: "memberPublish", value: { id: leader, name: "n", clientUrls: [] } }),
    );
    const { id } = await cluster.settle(members.add({ peerUrls: [peerUrl(9n)], learner: true }, neverAborted()));
    const { core } = cluster.join(id);
    await cluster.until(() => cluster.keys(id).length === 1, "the learner has the state");
    fill(id);
    await cluster.run(300);
    await expect(cluster.settle(members.promote(id, neverAborted()))).rejects.toThrow(status.LearnerNotReady.message);
    await cluster.put(leader, "b");
    fill(leader);
    await cluster.run(1000);
    expect([core.paused, cluster.keys(id)]).toEqual([true, ["a=v"]]);
    empty(id);
    await cluster.run(500);
    await cluster.settle(members.promote(id, neverAborted()));
  });
});
