/** Tests that a member with corrupt data is detected, identified and replaced while the other two members keep running. */
import BetterSqlite3 from "better-sqlite3";
import { afterEach, describe, expect, it } from "vitest";
import { AlarmRequest_AlarmAction, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { pairChecksum, revisionChecksum } from "../../../src/server/sqlite/checksum.js";
import { ClusterWorld, type Life, patient, urlOf } from "./cluster-world.js";

let world: ClusterWorld;

afterEach(async () => {
  await world.close();
});

async function cluster(options: ConstructorParameters<typeof ClusterWorld>[0]): Promise<Life> {
  world = new ClusterWorld(options);
  world.found(3);
  const leader = await world.leader();
  for (const key of ["a", "b", "c"]) await world.put(leader.id, key, "right");
  // Peers must have been connected for a while before a membership change is allowed.
  await world.run(5000);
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

async function replace(leader: Life, broken: bigint): Promise<Life> {
  const others = world.running().filter(({ id }) => id !== broken);
  const asked = others.find(({ id }) => id === leader.id) ?? leader;
  await world.settle(asked.replica.members.remove(broken, patient()));
  if (world.life(broken).alive) world.kill(broken);
  const { id } = await world.settle(asked.replica.members.add({ peerUrls: [urlOf(9n)], learner: false }, patient()));
  const fresh = world.join(id);
  await world.until(() => world.keys(id).length === world.keys(asked.id).length, "the new member has the data");
  return fresh;
}

describe("a member with wrong data but valid checksums", () => {
  it("gets the CORRUPT alarm, which blocks writes until the member is replaced and the alarm is disarmed", async () => {
    const leader = await cluster({ corruptCheckIntervalMs: 5000 });
    const broken = (await world.follower()).id;
    forge(world.stateFileOf(broken));
    expect(world.keys(broken)).toEqual(["a=wrong", "b=wrong", "c=wrong"]);
    await world.until(() => leader.replica.state.alarms().length > 0, "an alarm");
    expect(leader.replica.state.alarms()).toEqual([{ memberId: broken, type: "CORRUPT" }]);
    await expect(world.put(leader.id, "d")).rejects.toMatchObject(status.Corrupt);
    expect(world.keys(leader.id)).toEqual(["a=right", "b=right", "c=right"]);

    const fresh = await replace(leader, broken);
    const value = { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID: broken, alarm: AlarmType.CORRUPT };
    await world.settle(leader.replica.propose({ $case: "alarm", value }));
    await world.put(leader.id, "d", "right");
    await world.run(12_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    expect(world.keys(fresh.id)).toEqual(["a=right", "b=right", "c=right", "d=right"]);
    expect(world.fatal).toEqual([]);
  });

  it("is detected at the next compaction if the compact hash check is enabled", async () => {
    const leader = await cluster({ compactHashCheckIntervalMs: 60_000 });
    await world.run(60_000);
    const broken = (await world.follower()).id;
    forge(world.stateFileOf(broken));
    await world.run(60_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    await world.settle(leader.replica.propose({ $case: "compact", value: { revision: 3n, physical: false } }));
    await world.run(61_000);
    expect(leader.replica.state.alarms()).toEqual([{ memberId: broken, type: "CORRUPT" }]);
  });

  it("fails the initial corruption check, while the other members pass it", async () => {
    const leader = await cluster({});
    const broken = await world.follower();
    await world.settle(broken.replica.checkInitially());
    forge(world.stateFileOf(broken.id));
    await expect(world.settle(broken.replica.checkInitially())).rejects.toThrow(
      `${broken.id.toString(16)} found data inconsistency with peers`,
    );
    world.kill(broken.id);
    await world.settle(leader.replica.checkInitially());
  });
});

describe("the scrubber", () => {
  it("stops a member with a damaged value that is never read; the others continue, and the member can be replaced", async () => {
    const leader = await cluster({ scrubIntervalMs: 20_000 });
    await world.run(60_000);
    expect(world.fatal).toEqual([]);
    const broken = (await world.follower()).id;
    inFile(world.stateFileOf(broken), (database) => database.exec("UPDATE rev SET crc = crc + 1 WHERE id >> 20 = 3"));
    await world.run(30_000);
    const [failure] = world.fatal.splice(0);
    expect(failure).toMatchObject({
      reason: "corrupt",
      exitCode: 70,
      message: expect.stringContaining("replace this"),
    });
    world.kill(broken);
    await world.put(leader.id, "d", "right");
    const fresh = await replace(leader, broken);
    expect(world.keys(fresh.id)).toEqual(["a=right", "b=right", "c=right", "d=right"]);
    world.fatal.splice(0);
  });

  it("is disabled if its interval is 0", async () => {
    await cluster({ scrubIntervalMs: 0 });
    const quiet = (await world.follower()).id;
    inFile(world.stateFileOf(quiet), (database) => database.exec("UPDATE rev SET crc = crc + 1 WHERE id >> 20 = 3"));
    await world.run(60_000);
    expect(world.fatal).toEqual([]);
  });
});
