/** Tests that the leader detects members whose states differ after the same entries, and raises the alarm for the minority. */
import { afterEach, describe, expect, it } from "vitest";
import { differing } from "../../../src/server/replica/corruption.js";
import { ClusterWorld } from "./cluster-world.js";

let world = new ClusterWorld();

afterEach(async () => {
  const { fatal } = world;
  await world.close();
  expect(fatal).toEqual([]);
});

function marks(id: bigint, ...pairs: (readonly [index: number, hash: number])[]) {
  return { id, marks: pairs.map(([index, hash]) => ({ index, hash })) };
}

function blamed(...members: ReturnType<typeof marks>[]): bigint[] {
  return differing(members).map(({ id }) => id);
}

describe("comparing state marks", () => {
  it("blames no member if the hashes agree at every shared index", () => {
    expect(blamed(marks(1n, [10, 1], [20, 2]), marks(2n, [10, 1]), marks(3n, [20, 2], [30, 3]))).toEqual([]);
  });

  it("blames the minority", () => {
    expect(blamed(marks(1n, [10, 1]), marks(2n, [10, 9]), marks(3n, [10, 1]))).toEqual([2n]);
  });

  it("blames the leader itself if it is the minority", () => {
    expect(blamed(marks(1n, [10, 9]), marks(2n, [10, 1]), marks(3n, [10, 1]))).toEqual([1n]);
  });

  it("blames member 0, meaning the whole cluster, if no hash has a majority", () => {
    expect(blamed(marks(1n, [10, 1]), marks(2n, [10, 9]))).toEqual([0n]);
  });

  it("prefers an index that identifies the minority", () => {
    const lagging = marks(3n, [10, 1]);
    expect(blamed(marks(1n, [10, 1], [20, 2]), marks(2n, [10, 9], [20, 8]), lagging)).toEqual([2n]);
  });
});

describe("divergence detection", () => {
  it("raises the CORRUPT alarm for a divergent member within seconds of the next mark", async () => {
    world = new ClusterWorld({ markIntervalEntries: 8 });
    world.found(3);
    const leader = await world.leader();
    const victim = await world.follower();
    await world.put(leader.id, "a");
    world.spoilMarks = victim.id;
    for (let n = 0; n < 20; n += 1) await world.put(leader.id, `k${n}`);
    await world.until(() => leader.replica.state.alarms().length > 0, "an alarm", 15_000);
    expect(leader.replica.state.alarms()).toEqual([{ memberId: victim.id, type: "CORRUPT" }]);
  });

  it("raises the alarm for different stored data at the next periodic check, if that check is enabled", async () => {
    for (const corruptCheckIntervalMs of [0, 20_000]) {
      await world.close();
      world = new ClusterWorld({ corruptCheckIntervalMs });
      world.found(3);
      const leader = await world.leader();
      const victim = await world.follower();
      await world.put(leader.id, "a");
      world.spoilHashes = victim.id;
      await world.run(15_000);
      expect(leader.replica.state.alarms()).toEqual([]);
      await world.run(10_000);
      const expected = corruptCheckIntervalMs === 0 ? [] : [{ memberId: victim.id, type: "CORRUPT" }];
      expect(leader.replica.state.alarms()).toEqual(expected);
    }
  });

  it("raises no false alarm when checks run during writes and compactions", async () => {
    world = new ClusterWorld({ corruptCheckIntervalMs: 200 });
    world.found(3);
    const leader = await world.leader();
    const lagging = await world.follower();
    let asked = 0;
    const { listener } = lagging;
    const answer = listener.answer.bind(listener);
    listener.answer = (from, question) => {
      if (question.kind?.$case === "hashKv") asked += 1;
      return answer(from, question);
    };
    for (let n = 0; n < 40; n += 1) {
      if (n === 20) world.isolate(lagging.id);
      if (n === 30) world.heal();
      const revision = BigInt(await world.put(leader.id, `k${n % 5}`));
      if (n % 10 === 9)
        await world.settle(leader.replica.propose({ $case: "compact", value: { revision, physical: false } }));
      await world.run(100);
    }
    expect(asked).toBeGreaterThan(10);
    expect(leader.replica.state.alarms()).toEqual([]);
  });

  it("raises no alarm while all members agree", async () => {
    world = new ClusterWorld({ markIntervalEntries: 8 });
    world.found(3);
    const leader = await world.leader();
    for (let n = 0; n < 20; n += 1) await world.put(leader.id, `k${n}`);
    await world.run(15_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    expect(leader.replica.state.stateMarks().length).toBeGreaterThan(1);
  });
});
