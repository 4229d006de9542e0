/** Tests that the leader detects members whose states differ after the same entries, and raises the alarm for the minority. */
import { afterEach, describe, expect, it } from "vitest";
import { findDivergent } from "../../../src/server/maintenance/divergence-check.js";
import { InMemoryCluster } from "../replica/in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

function marks(id: bigint, ...pairs: (readonly [index: number, hash: number])[]) {
  return { id, marks: pairs.map(([index, hash]) => ({ index, hash })) };
}

function blamed(...members: ReturnType<typeof marks>[]): bigint[] {
  return findDivergent(members).map(({ id }) => id);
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
    cluster = new InMemoryCluster({ markIntervalEntries: 8 });
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    const victim = await cluster.follower();
    await cluster.put(leader.id, "a");
    cluster.corruptMarks = victim.id;
    for (let n = 0; n < 20; n += 1) await cluster.put(leader.id, `k${n}`);
    await cluster.until(() => leader.replica.state.alarms().length > 0, "an alarm", 15_000);
    expect(leader.replica.state.alarms()).toEqual([{ memberId: victim.id, type: "CORRUPT" }]);
  });

  it("raises the alarm for different stored data at the next periodic check, if that check is enabled", async () => {
    for (const corruptCheckIntervalMs of [0, 20_000]) {
      await cluster.close();
      cluster = new InMemoryCluster({ corruptCheckIntervalMs });
      cluster.bootstrap(3);
      const leader = await cluster.leader();
      const victim = await cluster.follower();
      await cluster.put(leader.id, "a");
      cluster.corruptHashes = victim.id;
      await cluster.run(15_000);
      expect(leader.replica.state.alarms()).toEqual([]);
      await cluster.run(10_000);
      const expected = corruptCheckIntervalMs === 0 ? [] : [{ memberId: victim.id, type: "CORRUPT" }];
      expect(leader.replica.state.alarms()).toEqual(expected);
    }
  });

  it("raises no false alarm when checks run during writes and compactions", async () => {
    cluster = new InMemoryCluster({ corruptCheckIntervalMs: 200 });
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    const lagging = await cluster.follower();
    let hashRequests = 0;
    const { listener } = lagging;
    const handle = listener.handleRequest.bind(listener);
    listener.handleRequest = (from, request) => {
      if (request.kind?.$case === "hashKv") hashRequests += 1;
      return handle(from, request);
    };
    for (let n = 0; n < 40; n += 1) {
      if (n === 20) cluster.isolate(lagging.id);
      if (n === 30) cluster.heal();
      const revision = BigInt(await cluster.put(leader.id, `k${n % 5}`));
      if (n % 10 === 9)
        await cluster.settle(leader.replica.propose({ $case: "compact", value: { revision, physical: false } }));
      await cluster.run(100);
    }
    expect(hashRequests).toBeGreaterThan(10);
    expect(leader.replica.state.alarms()).toEqual([]);
  });

  it("raises no alarm while all members agree", async () => {
    cluster = new InMemoryCluster({ markIntervalEntries: 8 });
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    for (let n = 0; n < 20; n += 1) await cluster.put(leader.id, `k${n}`);
    await cluster.run(15_000);
    expect(leader.replica.state.alarms()).toEqual([]);
    expect(leader.replica.state.stateMarks().length).toBeGreaterThan(1);
  });
});
