/** Auto-maintenance on an in-memory cluster: the quota, compaction under pressure, the NOSPACE alarm and defragmentation. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType, DeleteRangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import type { MemberDependencies } from "../../../src/server/member/assemble.js";
import type { DiskSpace } from "../../../src/server/space/policy/disk-thresholds.js";
import { majorityLimit } from "../../../src/server/space/policy/limits.js";
import { InMemoryCluster, neverAborted, putCommand } from "../replica/in-memory-cluster.js";

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;
const quotaBackendBytes = mebibyte;
const value = "x".repeat(20 * kibibyte);
const defragmentation = { freeShareMin: 0.5, freeBytesMin: 64 * kibibyte, delayMs: 5000, intervalMs: 60_000 };

let cluster: InMemoryCluster;
/** The log lines of all members, as "id message". */
let log: string[];

afterEach(async () => {
  await cluster.close();
  expect(cluster.fatal).toEqual([]);
});

async function start(size: number, forMember: (id: bigint) => Partial<MemberDependencies> = () => ({})): Promise<void> {
  log = [];
  cluster = new InMemoryCluster({
    forMember: (id) => {
      const record = (message: string, fields?: { readonly reason?: unknown }): void =>
        void log.push(`${id} ${message}${typeof fields?.reason === "string" ? `: ${fields.reason}` : ""}`);
      const logger = { ...silentLogger, info: record, warn: record };
      return { logger, quotaBackendBytes, autoMaintenance: { minAgeMs: 1000, defragmentation }, ...forMember(id) };
    },
  });
  cluster.bootstrap(size);
  for (const { id, replica } of cluster.running()) {
    const disk = await forMember(id).diskSpace?.();
    if (disk !== undefined) replica.space.diskMeasured(disk);
  }
  await cluster.leader();
  await cluster.run(500);
}

/** Puts a key after the same quota check as in the API. */
async function write(id: bigint, key: string, text = value): Promise<void> {
  const replica = cluster.replica(id);
  const costBytes = key.length + text.length;
  if (!replica.space.tryAdmit(costBytes)) await replica.space.admit(costBytes, neverAborted());
  await replica.propose(putCommand(key, text));
}

async function writeMany(id: bigint, count: number, key: (n: number) => string): Promise<void> {
  for (let n = 0; n < count; n++) await write(id, key(n));
}

async function deleteAll(id: bigint): Promise<number> {
  const all = DeleteRangeRequest.fromPartial({ key: new Uint8Array(1), rangeEnd: new Uint8Array(1) });
  return (await cluster.settle(cluster.replica(id).propose({ $case: "deleteRange", value: all }))).revision;
}

async function raiseAlarm(memberID: bigint): Promise<void> {
  const request = { action: Action.ACTIVATE, memberID, alarm: AlarmType.NOSPACE };
  await cluster.settle(cluster.replica(1n).propose({ $case: "alarm", value: request }));
}

const alarmed = (): bigint[] =>
  cluster
    .replica(1n)
    .state.alarms()
    .map(({ memberId }) => memberId);

function onDisk(disk: () => DiskSpace): Partial<MemberDependencies> {
  return { quotaBackendBytes: 0, diskSpace: async () => disk() };
}

const emptyDisk = (totalBytes: number) => onDisk(() => ({ totalBytes, freeBytes: totalBytes }));

describe("the quota", () => {
  it("is the highest that a majority allows, so that one small disk does not stop the cluster", async () => {
    await start(3, (id) => emptyDisk([1, 40, 80][Number(id) - 1]! * mebibyte));
    for (const { replica } of cluster.running()) expect(replica.space.quotaBytes).toBe(10 * mebibyte);
    await cluster.settle(writeMany(1n, 30, (n) => `k${n}`));
    // A restarted member must not act on its own quota before its peers have reported theirs.
    cluster.kill(1n);
    cluster.restart(1n).replica.space.diskMeasured({ totalBytes: mebibyte, freeBytes: mebibyte });
    await cluster.run(5000);
    expect([alarmed(), cluster.replica(1n).state.compactRevision()]).toEqual([[], -1]);
    expect([majorityLimit([1], 3), majorityLimit([2, 1], 2), majorityLimit([4, 1, 2, 3], 5)]).toEqual([1, 1, 3]);
  });

  it("refuses a write that is too large for the remaining space without raising the alarm", async () => {
    await start(1);
    await cluster.settle(writeMany(1n, 30, (n) => `k${n}`));
    await expect(cluster.settle(write(1n, "large", value.repeat(30)))).rejects.toThrow(status.NoSpace.message);
    await cluster.run(500);
    await cluster.settle(write(1n, "small"));
    expect(alarmed()).toEqual([]);
  });
});

describe("compaction under pressure", () => {
  it("retains history below half of the quota, and then discards only the older half", async () => {
    await start(1);
    await cluster.settle(writeMany(1n, 20, () => "k"));
    await cluster.run(3000);
    expect(cluster.replica(1n).state.compactRevision()).toBe(-1);
    await cluster.settle(writeMany(1n, 9, () => "k"));
    await cluster.run(3000);
    expect(cluster.replica(1n).state.compactRevision()).toBeOneOf([12, 13, 14, 15]);
  });

  it("does not count skipped revisions for that half", async () => {
    await start(1);
    await cluster.settle(writeMany(1n, 20, () => "k"));
    const skip = { shared: 21n, next: 5_000_000_000n };
    await cluster.settle(cluster.replica(1n).propose({ $case: "skipRevisions", value: skip }));
    await cluster.run(3000);
    await cluster.settle(writeMany(1n, 9, () => "k"));
    await cluster.run(3000);
    expect(cluster.replica(1n).state.compactRevision()).toBeOneOf([12, 13, 14, 15]);
  });

  it("frees the space without hashing the store first", async () => {
    await start(1);
    await cluster.settle(writeMany(1n, 29, () => "k"));
    await cluster.run(3000);
    const { state, maintenance } = cluster.replica(1n);
    const compactRevision = state.compactRevision();
    expect(compactRevision).toBeGreaterThan(0);
    // A hash from before the compaction would report the previous compact revision.
    expect(await cluster.settle(maintenance.hashKv(compactRevision))).toMatchObject({ compactRevision });
  });

  it("delays writers at all members without refusing them, even if live data takes most of the quota", async () => {
    await start(3);
    await cluster.settle(writeMany(1n, 35, (n) => `live${n}`));
    await cluster.settle(Promise.all([1n, 2n, 3n].map((id) => writeMany(id, 40, () => `hot${id}`))));
    expect(cluster.replica(2n).space.policy.delayed.count).toBeGreaterThan(0);
    expect(log.join()).not.toContain("NOSPACE");
  });

  it("refuses writes rather than go below the minimum age, and recovers when the history is old enough", async () => {
    await start(1, () => ({ autoMaintenance: { minAgeMs: 20_000 } }));
    await expect(cluster.settle(writeMany(1n, 99, () => "k"))).rejects.toThrow(status.NoSpace.message);
    await cluster.run(18_000);
    expect([alarmed(), cluster.replica(1n).state.compactRevision()]).toEqual([[1n], -1]);
    await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 10_000);
  });

  it("repacks for a write whose client has given up, so that the client's retry fits", async () => {
    await start(1, () => ({ autoMaintenance: { minAgeMs: 1000 } }));
    await cluster.settle(Promise.all(Array.from({ length: 600 }, (_, n) => write(1n, `k${n}`, "x".repeat(900)))));
    await cluster.settle(Promise.all(Array.from({ length: 300 }, (_, n) => write(1n, `k${2 * n}`, "x"))));
    const { space } = cluster.replica(1n);
    const cancelled = space.admit(550 * kibibyte, { signal: AbortSignal.abort() });
    await expect(cluster.settle(cancelled)).rejects.toThrow(status.Canceled.message);
    await cluster.run(5000);
    expect([steps(), space.tryAdmit(550 * kibibyte)]).toEqual([inOrder([1n]), true]);
  });

  it("fails a delayed write if the cluster has lost its quorum", async () => {
    await start(3);
    await cluster.settle(writeMany(1n, 30, (n) => `k${n}`));
    cluster.isolate(1n);
    await expect(cluster.settle(write(1n, "large", value.repeat(30)), 15_000)).rejects.toThrow(status.NoLeader.message);
  });

  it("starts earlier on a disk that other files nearly fill", async () => {
    await start(1, () => onDisk(() => ({ totalBytes: 100 * mebibyte, freeBytes: 11 * mebibyte })));
    await cluster.settle(writeMany(1n, 60, () => "k"));
    await cluster.until(() => cluster.replica(1n).state.compactRevision() > 1, "history is compacted", 5000);
  });

  it("keeps history below the quota of members without auto-maintenance, even if one of them leads", async () => {
    await start(3, (id) => (id === 1n ? { quotaBackendBytes: -1 } : { autoMaintenance: undefined }));
    const leader = await cluster.leader();
    if (leader.id === 1n) await cluster.settle(leader.replica.members.transfer(2n, neverAborted()));
    await cluster.settle(writeMany(2n, 35, () => "k"));
    await cluster.until(() => cluster.replica(2n).state.compactRevision() > 1, "history is compacted", 5000);
  });
});

/** Returns the number of keys that fit. */
async function fillUntilAlarm(pair: (n: number) => [key: string, text: string]): Promise<number> {
  let count = 0;
  const fill = async (): Promise<void> => {
    for (;;) await write(1n, ...pair(count++));
  };
  await cluster.settle(Promise.allSettled(Array.from({ length: 20 }, fill)));
  await cluster.run(5000);
  expect(alarmed()).not.toEqual([]);
  return count;
}

describe("the NOSPACE alarm", () => {
  it("is raised when live data fills the store, and cleared after a delete", async () => {
    await start(3);
    const filling = [1n, 2n, 3n].map((id) => writeMany(id, 99, (n) => `k${id}/${n}`).catch(String));
    for (const error of await cluster.settle(Promise.all(filling))) expect(error).toContain(status.NoSpace.message);
    await cluster.run(5000);
    expect(alarmed()).not.toEqual([]);
    expect(cluster.replica(1n).state.size().inUseBytes).toBeLessThan(1.2 * quotaBackendBytes);
    await deleteAll(2n);
    await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 10_000);
  });

  it("is cleared by a repack after scattered deletes, even after a restart and with a member down", async () => {
    await start(3);
    const count = await fillUntilAlarm((n) => [`k${n}`, "x".repeat(900)]);
    cluster.kill(3n);
    await cluster.leader();
    const deletes = Array.from({ length: count / 4 }, (_, n) => {
      const request = DeleteRangeRequest.fromPartial({ key: Buffer.from(`k${4 * n}`) });
      return cluster.replica(1n).propose({ $case: "deleteRange", value: request });
    });
    await cluster.settle(Promise.all(deletes));
    cluster.kill(1n);
    cluster.restart(1n);
    expect(alarmed()).not.toEqual([]);
    await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 20_000);
  });

  it.each([1000, 10_000])(
    "stays cleared after a delete with very large tombstones, at a minimum age of %i ms",
    async (minAgeMs) => {
      await start(1, () => ({ autoMaintenance: { minAgeMs } }));
      await fillUntilAlarm((n) => [String(n).padStart(900), ""]);
      await deleteAll(1n);
      await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 20_000);
      await cluster.settle(write(1n, "first"));
      await cluster.run(500);
      const { space } = cluster.replica(1n);
      expect(space.usedBytes).toBeLessThan(0.8 * space.quotaBytes);
      await cluster.settle(writeMany(1n, 30, (n) => `k${n}`));
    },
  );

  it("is cleared for a member that is removed or down, but not for one that runs without auto-maintenance", async () => {
    await start(3, (id) => (id === 3n ? { autoMaintenance: undefined } : {}));
    for (const id of [3n, 99n]) await raiseAlarm(id);
    await cluster.run(5000);
    expect(alarmed()).toEqual([3n]);
    cluster.kill(3n);
    await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 20_000);
  });

  it("stays while the member's disk is nearly full", async () => {
    await start(1);
    cluster.replica(1n).diskMeasured({ shortage: { dir: "d", freeBytes: 1, neededBytes: 2 }, reserveBytes: mebibyte });
    await raiseAlarm(1n);
    await cluster.run(3000);
    expect(alarmed()).toEqual([1n]);
    cluster.replica(1n).diskMeasured(undefined);
    await cluster.until(() => alarmed().length === 0, "the alarm is cleared", 3000);
  });
});

async function fragment(): Promise<void> {
  await cluster.settle(writeMany(1n, 20, (n) => `k${n}`));
  const compaction = { revision: BigInt(await deleteAll(1n)), physical: false };
  await cluster.settle(cluster.replica(1n).propose({ $case: "compact", value: compaction }));
}

const steps = (): string[] => log.filter((line) => /(starting to|finished) defragment/.test(line));
const inOrder = (ids: readonly bigint[]): string[] =>
  ids.flatMap((id) => [`${id} starting to defragment`, `${id} finished defragmenting`]);
const followersThen = (leader: bigint): bigint[] => [...[1n, 2n, 3n].filter((id) => id !== leader), leader];

describe("defragmentation", () => {
  it("waits until all members are healthy, and then runs on one at a time with the current leader last", async () => {
    await start(3);
    await fragment();
    const former = await cluster.leader();
    cluster.kill(former.id);
    await cluster.run(20_000);
    expect(steps()).toEqual([]);
    expect(log.filter((line) => line.includes("postponed")).join()).toContain(
      `postponed defragmentation: member ${former.id} is unreachable`,
    );
    cluster.restart(former.id);
    await cluster.until(() => steps().length === 6, "all members have defragmented");
    expect(steps()).toEqual(inOrder(followersThen((await cluster.leader()).id)));
  });

  it("makes writes wait on a scarce disk until the copy's space is back, and lets the key index lag meanwhile", async () => {
    await start(1);
    const replica = cluster.replica(1n);
    const { upkeep } = replica["components"];
    const isTight: boolean[] = [];
    const { state } = replica["options"];
    const exportTo = state.exportTo.bind(state);
    let copy: (() => void) | undefined;
    vi.spyOn(state, "exportTo").mockImplementation((...args) => void (copy = () => exportTo(...args)));
    const defragmented = replica.maintenance.defragment();
    await cluster.until(() => copy !== undefined, "the copy starts");
    replica.copySpace.isSpaceScarce = true;
    replica.limitWals(mebibyte);
    isTight.push(upkeep.isDiskTight);
    await cluster.run(200);
    const written = write(1n, "a", "v");
    await cluster.run(10_000);
    expect(cluster.keys(1n)).toEqual([]);
    copy?.();
    await cluster.settle(defragmented);
    replica.limitWals(mebibyte);
    isTight.push(upkeep.isDiskTight);
    replica.copySpace.isSpaceScarce = false;
    await cluster.settle(written, 500);
    expect([cluster.keys(1n), isTight]).toEqual([["a=v"], [false, true]]);
  });

  it("does not start while another member is defragmenting, even after a leader change", async () => {
    await start(3);
    await fragment();
    const leader = await cluster.leader();
    const [first = 0n] = followersThen(leader.id);
    let finish: (() => void) | undefined;
    const { maintenance } = cluster.replica(first);
    const defragment = maintenance.defragment.bind(maintenance);
    const started = new Promise<void>((resolve) => {
      maintenance.defragment = () => new Promise<void>((done) => resolve(void (finish = done))).then(defragment);
    });
    await cluster.settle(started);
    await cluster.settle(leader.replica.members.transfer(first, neverAborted()));
    await cluster.run(10_000);
    expect(steps()).toEqual([]);
    finish?.();
    await cluster.until(() => steps().length === 6, "all members have defragmented");
  });

  it("skips a member whose disk lacks space for the copy", async () => {
    const nearlyFull = onDisk(() => ({ totalBytes: 100 * mebibyte, freeBytes: 100 * kibibyte }));
    await start(3, (id) => (id === 1n ? nearlyFull : {}));
    await fragment();
    await cluster.until(() => steps().length === 4, "two members have defragmented");
    await cluster.run(5000);
    expect(log.filter((line) => /^1 .*defragment/.test(line))).toEqual([
      "1 postponed defragmentation: a copy of the data would leave too little free disk space",
    ]);
  });
});

describe("without auto-maintenance", () => {
  it.each([
    { values: 1, hasHash: [true, true, true, true] },
    { values: 7, hasHash: [true, false, false, true] },
  ])(
    "skips hashes of overlapping compactions only if writes are filling the quota: %o",
    async ({ values, hasHash }) => {
      await start(1, () => ({ autoMaintenance: undefined }));
      await cluster.settle(writeMany(1n, 35, (n) => `k${n}`));
      const replica = cluster.replica(1n);
      const revisions = [2, 3, 4, 5];
      const compact = (revision: number) =>
        replica.propose({ $case: "compact", value: { revision: BigInt(revision), physical: false } });
      // The first hash is held until the other compactions and a write have been applied.
      const { state } = replica["options"];
      const hashCompaction = vi.spyOn(state, "hashCompaction").mockImplementation(() => undefined);
      await cluster.settle(Promise.all(revisions.map(compact)));
      await cluster.put(1n, "more", value.repeat(values));
      const held = [...hashCompaction.mock.calls];
      hashCompaction.mockRestore();
      for (const call of held) state.hashCompaction(...call);
      await cluster.settle(replica.maintenance.compactionFinished());
      const hashes = await cluster.settle(Promise.allSettled(revisions.map((at) => replica.maintenance.hashKv(at))));
      expect(hashes.map((hash) => hash.status === "fulfilled")).toEqual(hasHash);
    },
  );

  it("raises the alarm of a member that no client writes to, and after a disarm only once more is put", async () => {
    await start(3, (id) => ({ autoMaintenance: undefined, quotaBackendBytes: id === 3n ? 100 * kibibyte : -1 }));
    await cluster.put(1n, "a", value);
    await cluster.run(2000);
    expect(alarmed()).toEqual([]);
    await cluster.put(1n, "a", value.repeat(5));
    await cluster.run(2000);
    expect(alarmed()).toEqual([3n]);
    const disarm = { action: Action.DEACTIVATE, memberID: 3n, alarm: AlarmType.NOSPACE };
    await cluster.settle(cluster.replica(1n).propose({ $case: "alarm", value: disarm }));
    await deleteAll(1n);
    await cluster.run(2000);
    expect(alarmed()).toEqual([]);
    await cluster.put(1n, "a");
    await cluster.run(2000);
    expect(alarmed()).toEqual([3n]);
  });
});
