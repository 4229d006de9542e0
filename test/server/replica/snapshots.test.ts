/** Tests snapshots between replicas: catching up a lagging member, and recovering from failed transfers. */
import { EventEmitter, once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { afterEach, describe, expect, it } from "vitest";
import { drain, watching } from "../watch/hub-world.js";
import { ClusterWorld, type Life, patient, putOf } from "./cluster-world.js";
import { defaultLimits } from "./one-member.js";

let world = new ClusterWorld();

afterEach(async () => {
  const { fatal } = world;
  await world.close();
  expect(fatal).toEqual([]);
});

/** Starts a cluster that compacts its logs early, so that a member that misses some entries needs a snapshot. */
async function shortLogs(): Promise<Life> {
  world = new ClusterWorld({ limits: { ...defaultLimits, catchUpEntries: 10, logSlackEntries: 10 } });
  world.found(3);
  return world.leader();
}

async function write(leader: Life, count: number): Promise<void> {
  for (let from = 0; from < count; from += 10) {
    const batch = Array.from({ length: 10 }, (_, n) => leader.replica.propose(putOf(`k${from + n}`)));
    await world.settle(Promise.all(batch));
  }
}

async function lagging(): Promise<{ readonly leader: Life; readonly lagging: Life }> {
  const leader = await shortLogs();
  const follower = await world.follower();
  world.isolate(follower.id);
  await write(leader, 100);
  await world.until(() => leader.core.firstIndex > 50, "the leader's log is compacted");
  return { leader, lagging: follower };
}

async function oneFollower(): Promise<Life> {
  await shortLogs();
  return world.follower();
}

function leftovers(life: Life): string[] {
  return readdirSync(dirname(world.stateFileOf(life.id))).filter((name) => name.includes("tmp"));
}

describe("a member that lags behind the leader's compacted log", () => {
  it("installs a snapshot, keeps its watchers, and resumes replication", async () => {
    const { leader, lagging: follower } = await lagging();
    const stream = follower.hub.open(() => undefined);
    stream.create(watching("k", { rangeEnd: "l" }));
    world.heal();
    await world.until(() => world.keys(follower.id).length === 100, "the follower has the data");
    expect(follower.replica.state.hashAll()).toBe(leader.replica.state.hashAll());
    const events = drain(stream).flatMap((message) => (message.kind === "events" ? message.events : []));
    expect(new Set(events.map(({ kv }) => kv?.modRevision)).size).toBe(100);
    stream.close();
    await world.put(leader.id, "next");
    await world.until(() => world.keys(follower.id).length === 101, "the follower replicates the log");
    expect(follower.stores.state.file).not.toBe("state-1.db");
  });

  it("opens the installed state after a restart", async () => {
    const { leader, lagging: follower } = await lagging();
    world.heal();
    await world.until(() => world.keys(follower.id).length === 100, "the follower has the data");
    world.kill(follower.id);
    await world.put(leader.id, "next");
    world.restart(follower.id);
    await world.until(() => world.keys(follower.id).length === 101, "the follower has caught up");
  });

  it("gets another snapshot if a transfer breaks, and no temporary files remain", async () => {
    const { leader, lagging: follower } = await lagging();
    world.breakSnapshots = 2;
    world.heal();
    await world.until(() => world.keys(follower.id).length === 100, "the follower has the data");
    expect(world.breakSnapshots).toBe(0);
    expect(leftovers(follower)).toEqual([]);
    await world.run(61_000);
    expect(leftovers(leader)).toEqual([]);
  });

  it("rejects a damaged snapshot and installs the next one", async () => {
    const { lagging: follower } = await lagging();
    world.damageSnapshots = 1;
    world.heal();
    await world.until(() => world.keys(follower.id).length === 100, "the follower has the data");
    expect(world.damageSnapshots).toBe(0);
  });

  it("finds the entries after its snapshot in the leader's log, however long the transfer took", async () => {
    const { leader, lagging: follower } = await lagging();
    const gate = new EventEmitter();
    world.snapshotGate = once(gate, "open").then(() => undefined);
    world.heal();
    await world.until(() => world.snapshotsTried > 0, "a snapshot transfer starts");
    await write(leader, 200);
    gate.emit("open");
    await world.until(() => world.keys(follower.id).length === 200, "the follower has caught up");
    expect(world.snapshotsSent).toBe(1);
  });

  it("is sent snapshots with exponential backoff when transfers fail", async () => {
    await lagging();
    world.breakSnapshots = 1000;
    world.heal();
    await world.run(10_000);
    // After 0, 1, 3 and 7 election timeouts.
    expect(world.snapshotsTried).toBe(4);
  });

  it("completes calls that wait for entries covered by the snapshot", async () => {
    const leader = await shortLogs();
    const follower = await world.follower();
    world.drops = ({ kind, to }) => kind === "append" && to === follower.id;
    const updated = follower.replica.members.update(follower.id, ["http://moved:2380"], patient());
    await write(leader, 100);
    await world.until(() => leader.core.firstIndex > 50, "the leader's log is compacted");
    const read = follower.replica.linearizableRead();
    world.drops = () => false;
    await world.settle(Promise.all([updated, read]), 3000);
    expect(world.snapshotsSent).toBe(1);
    expect(world.keys(follower.id)).toHaveLength(100);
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

  it("receives one snapshot at a time, and replaces a transfer in progress with a newer snapshot", async () => {
    const life = await oneFollower();
    const { listener } = life;
    const first = listener.receiveSnapshot(head);
    await first.write(new Uint8Array(5));
    expect(() => listener.receiveSnapshot(head)).toThrow("another state file is being written");
    const second = listener.receiveSnapshot({ ...head, index: 1001 });
    await expect(first.write(new Uint8Array(5))).rejects.toThrow("superseded by a newer snapshot");
    await second.write(new Uint8Array(10));
    await expect(world.settle(second.finish())).rejects.toThrow("damaged or not a state file");
    expect(readdirSync(dirname(world.stateFileOf(life.id)))).not.toContain("state-2.db");
    listener.receiveSnapshot(head).abort(new Error("the stream broke"));
  });

  it("does not overwrite the file of a defragmentation that was queued first", async () => {
    const life = await oneFollower();
    const { listener, replica } = life;
    const first = listener.receiveSnapshot(head);
    await first.write(new Uint8Array(5));
    const defragmented = replica.maintenance.defragment();
    await world.run(100);
    const second = listener.receiveSnapshot({ ...head, index: 1001 });
    await world.settle(defragmented);
    await world.settle(second.write(new Uint8Array(10)));
    await expect(world.settle(second.finish())).rejects.toThrow("damaged or not a state file");
    expect(world.stateFileOf(life.id)).toMatch(/state-2\.db$/);
    expect(existsSync(world.stateFileOf(life.id))).toBe(true);
    await world.settle(replica.maintenance.defragment());
    expect(world.stateFileOf(life.id)).toMatch(/state-3\.db$/);
  });

  it("refuses more bytes than were announced", async () => {
    const { listener } = await oneFollower();
    const sink = listener.receiveSnapshot(head);
    await expect(sink.write(new Uint8Array(11))).rejects.toThrow("longer than announced");
  });

  it("does not run concurrently with a defragmentation", async () => {
    const { listener, replica } = await oneFollower();
    const sink = listener.receiveSnapshot(head);
    const defragmented = replica.maintenance.defragment();
    await world.run(1000);
    sink.abort(new Error("enough"));
    await world.settle(defragmented);
    expect(() => listener.receiveSnapshot({ ...head, index: 1 })).toThrow("is already committed on this member");
  });
});
