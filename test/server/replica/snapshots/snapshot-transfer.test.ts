/** Tests snapshots between replicas: catching up a lagging member, and recovering from failed transfers. */
import { EventEmitter, once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { afterEach, describe, expect, it, vi } from "vitest";
import { drain, watching } from "../../watch/hub-fixture.js";
import { InMemoryCluster, type MemberInstance, neverAborted, putCommand } from "../in-memory-cluster.js";
import { defaultLimits } from "../one-member.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

/** Starts a cluster that compacts its logs early, so that a member that misses some entries needs a snapshot. */
async function shortLogs(): Promise<MemberInstance> {
  cluster = new InMemoryCluster({ limits: { ...defaultLimits, catchUpEntries: 10, logSlackEntries: 10 } });
  cluster.bootstrap(3);
  return cluster.leader();
}

async function write(leader: MemberInstance, count: number): Promise<void> {
  for (let from = 0; from < count; from += 10) {
    const batch = Array.from({ length: 10 }, (_, n) => leader.replica.propose(putCommand(`k${from + n}`)));
    await cluster.settle(Promise.all(batch));
  }
}

async function lagging(): Promise<{ readonly leader: MemberInstance; readonly lagging: MemberInstance }> {
  const leader = await shortLogs();
  const follower = await cluster.follower();
  cluster.isolate(follower.id);
  await write(leader, 100);
  await cluster.until(() => leader.core.firstIndex > 50, "the leader's log is compacted");
  return { leader, lagging: follower };
}

async function oneFollower(): Promise<MemberInstance> {
  await shortLogs();
  return cluster.follower();
}

function leftovers(member: MemberInstance): string[] {
  return readdirSync(dirname(cluster.stateFilePath(member.id))).filter((name) => name.includes("tmp"));
}

describe("a member that lags behind the leader's compacted log", () => {
  it("installs a snapshot, keeps its watchers, and resumes replication", async () => {
    const { leader, lagging: follower } = await lagging();
    const stream = follower.hub.open(() => undefined);
    stream.create(watching("k", { rangeEnd: "l" }));
    cluster.heal();
    await cluster.until(() => cluster.keys(follower.id).length === 100, "the follower has the data");
    expect(follower.replica.state.hashAll()).toBe(leader.replica.state.hashAll());
    const events = drain(stream).flatMap((message) => (message.kind === "events" ? message.events : []));
    expect(new Set(events.map(({ kv }) => kv?.modRevision)).size).toBe(100);
    stream.close();
    await cluster.put(leader.id, "next");
    await cluster.until(() => cluster.keys(follower.id).length === 101, "the follower replicates the log");
    expect(follower.stores.state.file).not.toBe("state-1.db");
  });

  it.each([
    ["stops and keeps its data if the snapshot lacks its last write", false],
    ["cannot compare a last write that the snapshot has compacted", true],
  ])("%s", async (_, isCompacted) => {
    const leader = await shortLogs();
    const follower = await cluster.follower();
    await cluster.put(follower.id, "k", "of the leader");
    cluster.isolate(follower.id);
    await write(leader, 100);
    if (isCompacted)
      await cluster.settle(leader.replica.propose({ $case: "compact", value: { revision: 50n, physical: false } }));
    await cluster.until(() => leader.core.firstIndex > 50, "the leader's log is compacted");
    const { state } = follower.replica;
    const other = state.changesSince(2, 1);
    for (const { kv } of other[0]?.changes ?? []) kv.value = Buffer.from("of another history");
    vi.spyOn(state, "changesSince").mockReturnValue(other);
    cluster.heal();
    const installed = cluster.until(() => cluster.keys(follower.id).length === 101, "the snapshot is installed");
    if (isCompacted) return await installed;
    await expect(installed).rejects.toMatchObject({ kind: "ahead-of-leader" });
    expect(cluster.keys(follower.id)).toEqual(["k=of the leader"]);
    cluster.fatal.length = 0;
  });

  it("opens the installed state after a restart", async () => {
    const { leader, lagging: follower } = await lagging();
    cluster.heal();
    await cluster.until(() => cluster.keys(follower.id).length === 100, "the follower has the data");
    cluster.kill(follower.id);
    await cluster.put(leader.id, "next");
    cluster.restart(follower.id);
    await cluster.until(() => cluster.keys(follower.id).length === 101, "the follower has caught up");
  });

  it("gets another snapshot if a transfer breaks, and no temporary files remain", async () => {
    const { leader, lagging: follower } = await lagging();
    cluster.breakSnapshots = 2;
    cluster.heal();
    await cluster.until(() => cluster.keys(follower.id).length === 100, "the follower has the data");
    expect(cluster.breakSnapshots).toBe(0);
    expect(leftovers(follower)).toEqual([]);
    await cluster.run(61_000);
    expect(leftovers(leader)).toEqual([]);
  });

  it("rejects a damaged snapshot and installs the next one", async () => {
    const { lagging: follower } = await lagging();
    cluster.damageSnapshots = 1;
    cluster.heal();
    await cluster.until(() => cluster.keys(follower.id).length === 100, "the follower has the data");
    expect(cluster.damageSnapshots).toBe(0);
  });

  it("finds the entries after its snapshot in the leader's log, however long the transfer took", async () => {
    const { leader, lagging: follower } = await lagging();
    const gate = new EventEmitter();
    cluster.snapshotGate = once(gate, "open").then(() => undefined);
    cluster.heal();
    await cluster.until(() => cluster.snapshotsTried > 0, "a snapshot transfer starts");
    await write(leader, 200);
    gate.emit("open");
    await cluster.until(() => cluster.keys(follower.id).length === 200, "the follower has caught up");
    expect(cluster.snapshotsSent).toBe(1);
  });

  it("is sent snapshots with exponential backoff when transfers fail", async () => {
    await lagging();
    cluster.breakSnapshots = 1000;
    cluster.heal();
    await cluster.run(10_000);
    // After 0, 1, 3 and 7 election timeouts.
    expect(cluster.snapshotsTried).toBe(4);
  });

  it("completes calls that wait for entries covered by the snapshot", async () => {
    const leader = await shortLogs();
    const follower = await cluster.follower();
    cluster.drops = ({ kind, to }) => kind === "append" && to === follower.id;
    const updated = follower.replica.members.update(follower.id, ["http://moved:2380"], neverAborted());
    await write(leader, 100);
    await cluster.until(() => leader.core.firstIndex > 50, "the leader's log is compacted");
    const read = follower.replica.linearizableRead();
    cluster.drops = () => false;
    await cluster.settle(Promise.all([updated, read]), 3000);
    expect(cluster.snapshotsSent).toBe(1);
    expect(cluster.keys(follower.id)).toHaveLength(100);
  });
});

describe("the snapshot receiver", () => {
  const head = { from: 1n, senderTerm: 99, index: 1000, term: 99, sizeBytes: 10 };

  it("refuses a snapshot that is already committed or is from a stale leader", async () => {
    const { listener } = await oneFollower();
    expect(() => listener.receiveSnapshot({ ...head, index: 1 })).toThrow("is already committed on this member");
    expect(() => listener.receiveSnapshot({ ...head, senderTerm: 1 })).toThrow(
      "the sender's term 1 is older than the current term",
    );
  });

  it("receives one snapshot at a time, and replaces a transfer in progress with a retry or a newer snapshot", async () => {
    const member = await oneFollower();
    const { listener } = member;
    const first = listener.receiveSnapshot(head);
    await first.write(new Uint8Array(5));
    expect(() => listener.receiveSnapshot({ ...head, index: head.index - 1 })).toThrow("busy receiving another");
    const retry = listener.receiveSnapshot(head);
    await retry.write(new Uint8Array(5));
    const second = listener.receiveSnapshot({ ...head, index: 1001 });
    for (const sink of [first, retry])
      await expect(sink.write(new Uint8Array(5))).rejects.toThrow("superseded by a newer snapshot");
    await second.write(new Uint8Array(10));
    await expect(cluster.settle(second.finish())).rejects.toThrow("damaged or not a state file");
    expect(readdirSync(dirname(cluster.stateFilePath(member.id)))).not.toContain("state-2.db");
    listener.receiveSnapshot(head).abort(new Error("the stream broke"));
  });

  it("does not overwrite the file of a defragmentation that was queued first", async () => {
    const member = await oneFollower();
    const { listener, replica } = member;
    const first = listener.receiveSnapshot(head);
    await first.write(new Uint8Array(5));
    const defragmented = replica.maintenance.defragment();
    await cluster.run(100);
    const second = listener.receiveSnapshot({ ...head, index: 1001 });
    await cluster.settle(defragmented);
    await cluster.settle(second.write(new Uint8Array(10)));
    await expect(cluster.settle(second.finish())).rejects.toThrow("damaged or not a state file");
    expect(cluster.stateFilePath(member.id)).toMatch(/state-2\.db$/);
    expect(existsSync(cluster.stateFilePath(member.id))).toBe(true);
    await cluster.settle(replica.maintenance.defragment());
    expect(cluster.stateFilePath(member.id)).toMatch(/state-3\.db$/);
  });

  it("refuses more bytes than were announced", async () => {
    const { listener } = await oneFollower();
    const sink = listener.receiveSnapshot(head);
    await expect(sink.write(new Uint8Array(11))).rejects.toThrow("larger than the size in its header");
  });

  it("does not run concurrently with a defragmentation", async () => {
    const { listener, replica } = await oneFollower();
    const sink = listener.receiveSnapshot(head);
    const defragmented = replica.maintenance.defragment();
    await cluster.run(1000);
    sink.abort(new Error("enough"));
    await cluster.settle(defragmented);
    expect(() => listener.receiveSnapshot({ ...head, index: 1 })).toThrow("is already committed on this member");
  });
});
