/** The cluster version: how it is derived from the members' versions, and which member may write it. */
import { afterEach, expect, it } from "vitest";
import type { Answer } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import {
  ClusterVersion,
  haveReached,
  nextVersion,
  versionRefusal,
} from "../../../src/server/member/cluster-version.js";
import { InMemoryCluster, type MemberInstance, neverAborted } from "../replica/in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(() => cluster.close());

/** Starts the version monitor on a member. Its peer requests stay pending until the test calls the returned function. */
function startWithPendingPeers({ replica }: MemberInstance) {
  const release = new AbortController();
  const released = new Promise((resolve) => release.signal.addEventListener("abort", resolve));
  const versions = new ClusterVersion({
    replica,
    peers: { ask: () => released.then(() => ({ kind: undefined })) },
    clock: cluster.clock,
    logger: silentLogger,
    memberVersion: "3.7.0",
    bootstrapWaitMs: 1000,
    downgradeCheckMs: 500,
    onVersion: () => undefined,
  });
  versions.start();
  return { versions, respond: () => release.abort() };
}

it("lets the leader decide the cluster version", async () => {
  cluster = new InMemoryCluster();
  cluster.bootstrap(3);
  const leader = await cluster.leader();
  const { versions, respond } = startWithPendingPeers(leader);
  respond();
  // No other member has reported its version, so they might run the previous release.
  const decided = (): boolean => cluster.running().every(({ replica }) => replica.state.clusterVersion() === "3.6.0");
  await cluster.until(decided, "all members have the cluster version");
  versions.stop();
});

it("does not let a leader that was deposed while querying peers write the version through its successor", async () => {
  cluster = new InMemoryCluster();
  cluster.bootstrap(3);
  const leader = await cluster.leader();
  const { versions, respond } = startWithPendingPeers(leader);
  const successor = await cluster.follower();
  await cluster.settle(leader.replica.members.transfer(successor.id, neverAborted()));
  respond();
  await cluster.run(500);
  expect(cluster.running().map(({ replica }) => replica.state.clusterVersion())).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  versions.stop();
});

/** Starts the version monitor on a member whose peers report these versions or do not respond. Downgrades are checked every 500 ms. */
function startMonitor({ replica }: MemberInstance, all: { version: string; others?: string | undefined }) {
  const respond = (): Answer => ({
    kind: {
      $case: "clusterView",
      value: {
        clusterId: 0n,
        members: [],
        removed: [],
        connected: [],
        clusterVersion: "",
        serverVersion: all.others ?? all.version,
      },
    },
  });
  const versions = new ClusterVersion({
    replica,
    peers: { ask: async () => ("others" in all && all.others === undefined ? { kind: undefined } : respond()) },
    clock: cluster.clock,
    logger: silentLogger,
    get memberVersion() {
      return all.version;
    },
    bootstrapWaitMs: 1000,
    downgradeCheckMs: 500,
    onVersion: () => undefined,
  });
  versions.start();
  return versions;
}

it("waits briefly for all initial members and then uses their version", async () => {
  cluster = new InMemoryCluster();
  cluster.bootstrap(3);
  const leader = await cluster.leader();
  const { state } = leader.replica;
  const all: { version: string; others: string | undefined } = { version: "3.7.0", others: undefined };
  const versions = startMonitor(leader, all);
  await cluster.run(400);
  expect(state.clusterVersion()).toBeUndefined();
  all.others = "3.7.0";
  await cluster.until(() => state.clusterVersion() !== undefined, "the cluster version is set");
  expect(state.clusterVersion()).toBe("3.7.0");
  versions.stop();
});

it("allows for a late initial member with an older version, and raises the version soon after all are current", async () => {
  cluster = new InMemoryCluster();
  cluster.bootstrap(3);
  const leader = await cluster.leader();
  const { state } = leader.replica;
  const all: { version: string; others: string | undefined } = { version: "3.7.0", others: undefined };
  const versions = startMonitor(leader, all);
  await cluster.run(600);
  expect(state.clusterVersion()).toBe("3.6.0");
  all.others = "3.6.4";
  await cluster.run(10_000);
  expect(state.clusterVersion()).toBe("3.6.0");
  all.others = "3.7.0";
  await cluster.run(600);
  expect(state.clusterVersion()).toBe("3.7.0");
  versions.stop();
});

it("lowers the version at the second check of a downgrade, and ends the downgrade when all members run the target", async () => {
  cluster = new InMemoryCluster();
  cluster.bootstrap(3);
  const { replica } = await cluster.leader();
  const { state } = replica;
  const all = { version: "3.7.2" };
  const versions = startMonitor({ replica } as MemberInstance, all);
  await cluster.until(() => state.clusterVersion() === "3.7.0", "the cluster version is set");
  const ask = (action: 1 | 2) => {
    const body = { $case: "downgrade", value: { action, version: action === 1 ? "3.6.0" : "" } } as const;
    return cluster.settle(replica.propose(body, { ...neverAborted(), caller: { kind: "server" } }));
  };
  await ask(1);
  await ask(2);
  await cluster.run(2000);
  expect(state.clusterVersion()).toBe("3.7.0");
  await ask(1);
  await cluster.until(() => state.clusterVersion() === "3.6.0", "the cluster version is lowered");
  await cluster.run(10_000);
  expect([state.clusterVersion(), state.downgradeTarget()]).toEqual(["3.6.0", "3.6.0"]);
  all.version = "3.6.9";
  await cluster.until(() => state.downgradeTarget() === undefined, "the downgrade has ended");
  expect(state.clusterVersion()).toBe("3.6.0");
  all.version = "3.7.2";
  await cluster.until(() => state.clusterVersion() === "3.7.0", "the cluster version is raised again");
  versions.stop();
});

it.each<[string, string | undefined, readonly (string | undefined)[], string | undefined]>([
  ["a new cluster takes the lowest member version", undefined, ["3.7.0", "3.6.9", "3.7.1"], "3.6.0"],
  [
    "a new cluster assumes that an unresponsive initial member is older",
    undefined,
    ["3.7.0", undefined, "3.7.2"],
    "3.6.0",
  ],
  [
    "a new cluster goes no lower for an unresponsive member if another member is already older",
    undefined,
    ["3.7.0", undefined, "3.6.0"],
    "3.6.0",
  ],
  ["there is no cluster version if no member's version is known", undefined, [undefined], undefined],
  ["the version rises when all members are upgraded", "3.6.0", ["3.7.0", "3.7.2", "3.10.0"], "3.7.0"],
  ["minor versions are compared numerically", "3.9.0", ["3.10.0", "3.10.1"], "3.10.0"],
  ["the version stays while a member is behind", "3.6.0", ["3.7.0", "3.6.1"], undefined],
  ["the version stays while a member does not respond", "3.6.0", ["3.7.0", undefined], undefined],
  ["the version stays if it is already current", "3.7.0", ["3.7.0", "3.7.5"], undefined],
  ["the version never falls without a downgrade", "3.7.0", ["3.6.0", "3.6.0"], undefined],
])("%s", (_what, current, versions, next) => {
  expect(nextVersion(current, versions)).toBe(next);
});

it.each([
  ["all members run the target, in any patch version", ["3.6.4", "3.6.0"], true],
  ["one member is newer", ["3.6.4", "3.7.0"], false],
  ["one member does not respond", ["3.6.4", undefined], false],
])("a downgrade: %s", (_what, versions, reached) => {
  expect(haveReached("3.6.0", versions)).toBe(reached);
});

it.each([
  ["3.7.4", "3.7.0", undefined],
  ["3.8.0", "3.7.0", undefined],
  ["3.7.0", undefined, undefined],
  ["3.6.9", "3.7.0", /^invalid downgrade; server version is lower than determined cluster version: .*3\.7\.0.*3\.6\.9/],
  ["3.9.0", "3.7.0", undefined],
])("checks whether a server at version %s may run in a cluster at version %s", (ours, clusterVersion, refusal) => {
  const message = versionRefusal(ours, clusterVersion)?.message;
  if (refusal === undefined) expect(message).toBeUndefined();
  else expect(message).toMatch(refusal);
});
