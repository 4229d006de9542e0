/** Tests that a member with corrupt data is detected, identified and replaced while the other two members keep running. */
import BetterSqlite3 from "better-sqlite3";
import { afterEach, describe, expect, it } from "vitest";
import { AlarmRequest_AlarmAction, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { pairChecksum, revisionChecksum } from "../../../src/server/sqlite/checksum.js";
import { InMemoryCluster, type MemberInstance, neverAborted, peerUrl } from "../replica/in-memory-cluster.js";

let cluster: InMemoryCluster;

afterEach(async () => {
  await cluster.close();
});

async function startCluster(options: ConstructorParameters<typeof InMemoryCluster>[0]): Promise<MemberInstance> {
  cluster = new InMemoryCluster(options);
  cluster.bootstrap(3);
  const leader = await cluster.leader();
  for (const key of ["a", "b", "c"]) await cluster.put(leader.id, key, "right");
  // Peers must have been connected for a while before a membership change is allowed.
  await cluster.run(5000);
  return leader;
}

/** Changes stored values and updates their checksums, so that only a comparison between members can detect the change. */
function forge(path: string): void {
  inFile(path, (database) => {
    const rows = database.prepare("SELECT id, prev, del, kv FROM rev").safeIntegers().all() as {
      id: bigint;
      prev: bigint | null;
      del: bigint;
      kv: Buffer;
    }[];
    for (const { id, prev, del, kv } of rows) {
      kv.write("wrong", kv.indexOf("right"), "latin1");
      const crc = revisionChecksum(id, prev ?? 0n, del !== 0n, pairChecksum(kv));
      database.prepare("UPDATE rev SET kv = ?, crc = ? WHERE id = ?").run(kv, crc, id);
    }
  });
}

function inFile(path: string, work: (database: BetterSqlite3.Database) => void): void {
  const database = new BetterSqlite3(path);
  work(database);
  database.close();
}

async function replace(leader: MemberInstance, broken: bigint): Promise<MemberInstance> {
  const others = cluster.running().filter(({ id }) => id !== broken);
  const healthy = others.find(({ id }) => id === leader.id) ?? leader;
  await cluster.settle(healthy.replica.members.remove(broken, neverAborted()));
  if (cluster.instance(broken).alive) cluster.kill(broken);
  const { id } = await cluster.settle(
    healthy.replica.members.add({ peerUrls: [peerUrl(9n)], learner: false }, neverAborted()),
  );
  const fresh = cluster.join(id);
  await cluster.until(() => cluster.keys(id).length === cluster.keys(healthy.id).length, "the new member has the data");
  return fresh;
}

describe("a member with wrong data but valid checksums", () => {
  it("gets the CORRUPT alarm, which blocks writes until the member is replaced and the alarm is disarmed", async () => {
    const leader = await startCluster({ corruptCheckIntervalMs: 5000 });
    const broken = (await cluster.follower()).id;
    forge(cluster.stateFilePath(broken));
    expect(cluster.keys(broken)).toEqual(["a=wrong", "b=wrong", "c=wrong"]);
    await cluster.until(() => leader.replica.state.alarms().length > 0, "an alarm");
    expect(leader.replica.state.alarms()).toEqual([{ memberId: broken, type: "CORRUPT" }]);
    await expect(cluster.put(leader.id, "d")).rejects.toMatchObject(status.Corrupt);
    expect(cluster.keys(leader.id)).toEqual(["a=right", "b=right", "c=right"]);

    const fresh = await replace(leader, broken);
    const value = { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID: broken, alarm: AlarmType.CORRUPT };
    await cluster.settle(leader.replica.propose({ $case: "alarm", value }));
    await cluster.put(leader.id, "d", "right");
    await cluster.run(12_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    expect(cluster.keys(fresh.id)).toEqual(["a=right", "b=right", "c=right", "d=right"]);
    expect(cluster.fatal).toEqual([]);
  });

  it("is detected at the next compaction if the compact hash check is enabled", async () => {
    const leader = await startCluster({ compactHashCheckIntervalMs: 60_000 });
    await cluster.run(60_000);
    const broken = (await cluster.follower()).id;
    forge(cluster.stateFilePath(broken));
    await cluster.run(60_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    await cluster.settle(leader.replica.propose({ $case: "compact", value: { revision: 3n, physical: false } }));
    await cluster.run(61_000);
    expect(leader.replica.state.alarms()).toEqual([{ memberId: broken, type: "CORRUPT" }]);
  });

  it("fails the initial corruption check, while the other members pass it", async () => {
    const leader = await startCluster({});
    const broken = await cluster.follower();
    await cluster.settle(broken.replica.checkInitially());
    forge(cluster.stateFilePath(broken.id));
    await expect(cluster.settle(broken.replica.checkInitially())).rejects.toThrow(
      `${broken.id.toString(16)} found data inconsistency with peers`,
    );
    cluster.kill(broken.id);
    await cluster.settle(leader.replica.checkInitially());
  });
});

describe("the scrubber", () => {
  it("stops a member with a damaged value that is never read; the others continue, and the member can be replaced", async () => {
    const leader = await startCluster({ scrubIntervalMs: 20_000 });
    await cluster.run(60_000);
    expect(cluster.fatal).toEqual([]);
    const broken = (await cluster.follower()).id;
    inFile(cluster.stateFilePath(broken), (database) =>
      database.exec("UPDATE rev SET crc = crc + 1 WHERE id >> 20 = 3"),
    );
    await cluster.run(30_000);
    const [failure] = cluster.fatal.splice(0);
    expect(failure).toMatchObject({
      reason: "corrupt",
      exitCode: 70,
      message: expect.stringContaining("replace this"),
    });
    cluster.kill(broken);
    await cluster.put(leader.id, "d", "right");
    const fresh = await replace(leader, broken);
    expect(cluster.keys(fresh.id)).toEqual(["a=right", "b=right", "c=right", "d=right"]);
    cluster.fatal.splice(0);
  });

  it("is disabled if its interval is 0", async () => {
    await startCluster({ scrubIntervalMs: 0 });
    const quiet = (await cluster.follower()).id;
    inFile(cluster.stateFilePath(quiet), (database) =>
      database.exec("UPDATE rev SET crc = crc + 1 WHERE id >> 20 = 3"),
    );
    await cluster.run(60_000);
    expect(cluster.fatal).toEqual([]);
  });
});
