/** The Maintenance service on a real state machine. */
import { createHash } from "node:crypto";
import { afterEach, describe, expect, it } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType, type DowngradeResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { memorySnapshot } from "../../support/clients/snapshot-stream.js";
import { memberVersionAt } from "../../support/versions.js";
import { type ApiFixture, clusterId, memberId, useFixtures } from "./fixture.js";
import { all, like, next, put } from "./wire.js";

const openFixture = useFixtures(afterEach);

/** Sets the internal cluster version. The default is reported to clients as 3.7. */
async function setClusterVersion({ replica }: ApiFixture, version = memberVersionAt(0)): Promise<void> {
  await replica.propose({ $case: "clusterVersionSet", value: { version } });
}

describe("status", () => {
  it("reports versions, sizes, indexes and the leader", async () => {
    const { services, context, state } = openFixture();
    await services.kv.put(put("a"), context());
    const { allocatedBytes, inUseBytes } = state.reader.size();
    expect(await services.maintenance.status({}, context())).toEqual({
      header: { clusterId, memberId, revision: 2n, raftTerm: 2n },
      version: "3.7.0",
      dbSize: BigInt(allocatedBytes),
      leader: memberId,
      raftIndex: 3n,
      raftTerm: 2n,
      raftAppliedIndex: 2n,
      errors: [],
      dbSizeInUse: BigInt(inUseBytes),
      isLearner: false,
      storageVersion: "3.7.0",
      dbSizeQuota: 2_147_483_648n,
      downgradeInfo: { enabled: false, targetVersion: "" },
    });
  });

  it("lists errors: a missing leader first, then each alarm as text", async () => {
    const { services, context, replica } = openFixture();
    replica.statusOverrides = { leader: undefined };
    for (const [memberID, alarm] of [
      [7n, AlarmType.NOSPACE],
      [0n, AlarmType.CORRUPT],
    ] as const) {
      await services.maintenance.alarm({ action: Action.ACTIVATE, memberID, alarm }, context());
    }
    const { errors, leader } = await services.maintenance.status({}, context());
    expect(leader).toBe(0n);
    expect(errors[0]).toBe("etcdserver: no leader");
    expect(errors.slice(1).toSorted()).toEqual(["alarm:CORRUPT", "memberID:7 alarm:NOSPACE"]);
  });

  it("needs no leader, read barrier or proposal", async () => {
    const { services, context, replica } = openFixture();
    replica.refusal = status.Timeout;
    await services.maintenance.status({}, context());
  });
});

describe("alarms", () => {
  it("are changed through the Raft log, and listed without a write", async () => {
    const { services, context, replica } = openFixture();
    const on = { action: Action.ACTIVATE, memberID: 7n, alarm: AlarmType.NOSPACE };
    const get = { action: Action.GET, memberID: 99n, alarm: AlarmType.NONE };
    const alarms = [{ memberID: 7n, alarm: AlarmType.NOSPACE }];
    expect((await services.maintenance.alarm(on, context())).alarms).toEqual(alarms);
    expect((await services.maintenance.alarm(get, context())).alarms).toEqual(alarms);
    expect((await services.maintenance.alarm({ ...get, alarm: AlarmType.CORRUPT }, context())).alarms).toEqual([]);
    expect((await services.maintenance.alarm({ ...on, action: Action.DEACTIVATE }, context())).alarms).toEqual(alarms);
    expect((await services.maintenance.alarm(get, context())).alarms).toEqual([]);
    expect(replica.proposed).toHaveLength(2);
  });

  it("with an unknown action or type never reach the Raft log", async () => {
    const { services, context, replica } = openFixture();
    for (const invalid of [
      { action: 9 as never, alarm: AlarmType.NOSPACE },
      { action: -1 as never, alarm: AlarmType.NOSPACE },
      { action: Action.ACTIVATE, alarm: 9 as never },
    ]) {
      const call = services.maintenance.alarm({ memberID: 1n, ...invalid }, context());
      await expect(call).rejects.toMatchObject({ code: Code.INVALID_ARGUMENT });
    }
    expect(replica.proposed).toEqual([]);
  });
});

describe("hashes", () => {
  it("from HashKV come with the hashed revision and the current revision", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 3; n += 1) await services.kv.put(put("a"), context());
    const at = (revision: bigint) => services.maintenance.hashKV({ revision }, context());
    expect(await at(3n)).toMatchObject({ header: { revision: 4n }, compactRevision: -1n, hashRevision: 3n });
    expect((await at(0n)).hash).toBe((await at(4n)).hash);
    expect((await at(3n)).hash).not.toBe((await at(4n)).hash);
    await expect(at(5n)).rejects.toMatchObject(like(status.FutureRev));
    await expect(at(2n ** 63n - 1n)).rejects.toMatchObject(like(status.FutureRev));
    await expect(at(-1n)).rejects.toMatchObject(like(status.Compacted));
    await services.kv.compact({ revision: 3n, physical: false }, context());
    await expect(at(2n)).rejects.toMatchObject(like(status.Compacted));
  });

  it("from Hash change with the state", async () => {
    const { services, context } = openFixture();
    const before = await services.maintenance.hash({}, context());
    await services.kv.put(put("a"), context());
    const after = await services.maintenance.hash({}, context());
    expect(after.header?.revision).toBe(2n);
    expect(after.hash).not.toBe(before.hash);
  });
});

describe("a snapshot", () => {
  it("is sent as 32 KiB blobs with the remaining byte count, followed by their SHA-256", async () => {
    const { services, context, replica } = openFixture();
    await services.kv.put(put("a", "x".repeat(100_000)), context());
    const messages = await all(services.maintenance.snapshot({}, context()));
    const blobs = messages.slice(0, -1);
    const size = blobs.reduce((sum, { blob }) => sum + blob.length, 0);
    let left = size;
    for (const { blob, remainingBytes, version, header } of blobs) {
      left -= blob.length;
      expect([remainingBytes, version, header]).toEqual([BigInt(left), "3.7.0", undefined]);
    }
    for (const { blob } of blobs.slice(0, -1)) expect(blob.length).toBe(32_768);
    const digest = createHash("sha256");
    for (const { blob } of blobs) digest.update(blob);
    expect(messages.at(-1)).toEqual({
      header: undefined,
      remainingBytes: 0n,
      blob: digest.digest(),
      version: "3.7.0",
    });
    expect(Buffer.from(blobs[0]?.blob.subarray(0, 15) ?? []).toString()).toBe("SQLite format 3");
    expect(replica.snapshots).toMatchObject([{ isClosed: true }]);
  });

  it("is closed when the caller cancels", async () => {
    const { services, context, replica } = openFixture();
    await services.kv.put(put("a", "x".repeat(100_000)), context());
    const abort = new AbortController();
    const stream = services.maintenance.snapshot({}, context(abort.signal))[Symbol.asyncIterator]();
    await next(stream);
    expect(replica.snapshots).toMatchObject([{ isClosed: false }]);
    abort.abort();
    await expect(stream.next()).rejects.toMatchObject(like(status.Canceled));
    expect(replica.snapshots).toMatchObject([{ isClosed: true }]);
  });

  it("is rejected while sixteen others are being read, not counting cancelled snapshots", async () => {
    const { services, context, replica } = openFixture();
    const read = () => services.maintenance.snapshot({}, context())[Symbol.asyncIterator]();
    const readers = Array.from({ length: 16 }, read);
    for (const reader of readers) await next(reader);
    await expect(read().next()).rejects.toMatchObject(like(status.TooManyRequests));
    await readers[0]?.return?.();
    replica.snapshots[1]?.cancel(new WireError(status.Timeout));
    const late = [read(), read()];
    for (const reader of late) await next(reader);
    await expect(read().next()).rejects.toMatchObject(like(status.TooManyRequests));
    for (const reader of [...late, ...readers]) await reader.return?.();
  });

  it("fails instead of ending early if it is truncated", async () => {
    const { services, context, replica } = openFixture();
    replica.maintenance.openSnapshot = async () => memorySnapshot(Buffer.from("short"), 50);
    await expect(all(services.maintenance.snapshot({}, context()))).rejects.toThrow(/shorter than its declared size/);
  });
});

describe("Defragment and MoveLeader", () => {
  it("respond without a header", async () => {
    const { services, context, replica } = openFixture();
    expect(await services.maintenance.defragment({}, context())).toEqual({ header: undefined });
    expect(replica.defragmented).toBe(1);
    expect(await services.maintenance.moveLeader({ targetID: 5n }, context())).toEqual({ header: undefined });
    expect(replica.changes).toEqual(["transfer 5"]);
  });

  it("fail with the replica's error", async () => {
    const { services, context, replica } = openFixture();
    replica.refusal = status.BadLeaderTransferee;
    const move = services.maintenance.moveLeader({ targetID: 9n }, context());
    await expect(move).rejects.toMatchObject(like(status.BadLeaderTransferee));
  });
});

function downgrade({ services, context }: ApiFixture, action: number, version = ""): Promise<DowngradeResponse> {
  return services.maintenance.downgrade({ action: action as never, version }, context());
}

describe("downgrade", () => {
  it("validates the version format, then that the target is one minor version lower", async () => {
    const fixture = openFixture();
    await setClusterVersion(fixture);
    for (const version of ["3.6", "3.6.0", "3.6.5-rc.1"])
      expect((await downgrade(fixture, 0, version)).version).toBe("3.7");
    for (const version of ["", "3", "xyz", "3.6.", "v3.6"]) {
      await expect(downgrade(fixture, 0, version)).rejects.toMatchObject(like(status.WrongDowngradeVersionFormat));
    }
    for (const version of ["3.5", "3.7", "3.8", "2.6"]) {
      await expect(downgrade(fixture, 0, version)).rejects.toMatchObject(like(status.InvalidDowngradeTargetVersion));
    }
  });

  it("stores the target as an internal member version", async () => {
    const fixture = openFixture();
    await setClusterVersion(fixture);
    await downgrade(fixture, 1, "3.6.5");
    expect(fixture.replica.state.downgradeTarget()).toBe(memberVersionAt(-1));
  });

  it("is rejected while the cluster is still at the previous version", async () => {
    const fixture = openFixture();
    await setClusterVersion(fixture, memberVersionAt(-1));
    const { storageVersion } = await fixture.services.maintenance.status({}, fixture.context());
    expect([storageVersion, (await downgrade(fixture, 2)).version]).toEqual(["3.6.0", "3.6"]);
    for (const version of ["3.5", "3.6", "3.7"]) {
      await expect(downgrade(fixture, 1, version)).rejects.toMatchObject(like(status.InvalidDowngradeTargetVersion));
    }
  });

  it("needs a cluster version", async () => {
    await expect(downgrade(openFixture(), 0, "3.6")).rejects.toMatchObject(like(status.ClusterVersionUnavailable));
  });

  it("allows one downgrade at a time, reports it in Status, and accepts a cancel even if none is in progress", async () => {
    const fixture = openFixture();
    await setClusterVersion(fixture);
    expect((await downgrade(fixture, 2)).version).toBe("3.7");
    expect((await downgrade(fixture, 1, "3.6")).version).toBe("3.7");
    const shown = await fixture.services.maintenance.status({}, fixture.context());
    expect(shown.downgradeInfo).toEqual({ enabled: true, targetVersion: "3.6.0" });
    for (const action of [0, 1]) {
      await expect(downgrade(fixture, action, "3.6")).rejects.toMatchObject(like(status.DowngradeInProcess));
    }
    await downgrade(fixture, 2);
    expect((await fixture.services.maintenance.status({}, fixture.context())).downgradeInfo?.enabled).toBe(false);
  });

  it("rejects an unknown action", async () => {
    await expect(downgrade(openFixture(), 9)).rejects.toMatchObject(like(status.UnknownMethod));
  });
});
