/** Distinguishes cluster flags that contradict a member's data from flags that are merely outdated. */
import { expect, it } from "vitest";
import { computeClusterId, computeMemberId } from "../../../src/server/config/bootstrap-checks.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { contradictedFlags, type StoredCluster } from "../../../src/server/config/contradicted-flags.js";
import { defaultConfig } from "../../../src/server/config/parse.js";

function member(name: string, host = name) {
  const peerUrls = [`http://${host}:2380`];
  return { id: computeMemberId(peerUrls, "etcd-cluster"), name, peerUrls };
}

const [m1, m2, m3, m4] = [member("m1"), member("m2"), member("m3"), member("m4")];
const three = [m1, m2, m3];
const config: ServerConfig = {
  ...defaultConfig(),
  name: "m1",
  initialCluster: three,
  initialAdvertisePeerUrls: m1.peerUrls,
};
const bootstrapped: StoredCluster = {
  clusterId: computeClusterId(three, "etcd-cluster"),
  memberId: m1.id,
  members: three,
  logged: [],
  initialMembers: three,
  removedCount: 0,
};
const joined: StoredCluster = { ...bootstrapped, clusterId: 7n, initialMembers: [] };
const movedM1 = { ...m1, peerUrls: ["http://new:2380"] };

const cases: readonly [string, Partial<ServerConfig>, StoredCluster, readonly string[]][] = [
  ["the flags that bootstrapped the cluster", {}, bootstrapped, []],
  ["no cluster flags at all", { ...defaultConfig(), name: "m1" }, bootstrapped, []],
  ["a cluster that has grown", {}, { ...joined, members: [...three, m4] }, []],
  ["a cluster that replaced a member", {}, { ...joined, members: [m1, m2, m4], removedCount: 1 }, []],
  ["a cluster that was forced down to one member", {}, { ...joined, members: [m1], removedCount: 2 }, []],
  ["another member whose peer URL has changed", {}, { ...joined, members: [m1, m2, member("m3", "elsewhere")] }, []],
  [
    "an added member that is only in the Raft log so far",
    {},
    { ...joined, members: [m1, m2], logged: [{ ...m3, name: "" }] },
    [],
  ],
  [
    "a peer URL update that is only in the Raft log so far",
    { initialAdvertisePeerUrls: movedM1.peerUrls },
    { ...bootstrapped, logged: [movedM1] },
    [],
  ],
  ["a joining member that has no state yet", {}, { ...joined, members: [] }, []],
  [
    "the data of a single-member cluster",
    {},
    { ...joined, members: [m1], initialMembers: [m1] },
    ["--initial-cluster"],
  ],
  ["a restore without the cluster's flags", {}, { ...joined, members: [m1] }, ["--initial-cluster"]],
  ["a member that was never added", { initialCluster: [...three, m4] }, bootstrapped, ["--initial-cluster"]],
  ["new peer URLs", { initialAdvertisePeerUrls: movedM1.peerUrls }, bootstrapped, ["--initial-advertise-peer-urls"]],
  ["a new token", { initialClusterToken: "other" }, bootstrapped, ["--initial-cluster-token"]],
];

it.each(cases)("reports the contradicted flags, if any, for %s", (_title, flags, stored, expected) => {
  const warnings = contradictedFlags({ ...config, ...flags }, stored);
  expect(warnings.map(({ message }) => message.split(" ")[0])).toEqual(expected);
});
