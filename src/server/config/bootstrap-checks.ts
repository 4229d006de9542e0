/**
 * Checks whether a member with an empty data directory may bootstrap or join a cluster, and computes its member and cluster ids. Later
 * starts read the ids from disk. Error messages start with etcd's text.
 */
import { createHash } from "node:crypto";
import { versionFits } from "../../base/versions.js";
import type { InitialMember, ServerConfig } from "./config.js";

/** A view of a running cluster: its state as reported by one of its members. */
export interface ClusterView {
  readonly clusterId: bigint;
  readonly members: readonly ViewedMember[];
  /** The cluster version (x.y.z), in litecd's internal version numbering. Empty until the leader has set it. */
  readonly clusterVersion: string;
  /** Ids of removed members, which must not rejoin. */
  readonly removed: readonly bigint[];
  /**
   * Identifies the data that the cluster started from, such as a snapshot. Distinguishes clusters that have the same id. Absent if unknown.
   */
  readonly origin?: string | undefined;
}

export interface ViewedMember {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  /** Empty until the member has started once. */
  readonly clientUrls: readonly string[];
  readonly learner: boolean;
}

/** The cluster id and member id that a joining member adopts. */
export interface JoiningIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** Returns a one-line reason why this config can neither bootstrap nor join a cluster, or undefined if the config is valid. */
export function bootstrapProblem(config: ServerConfig): string | undefined {
  const { initialCluster, initialAdvertisePeerUrls, name } = config;
  const self = initialCluster.find((member) => member.name === name);
  if (self === undefined) {
    return `couldn't find local name ${JSON.stringify(name)} in the initial cluster configuration`;
  }
  if (!sameUrls(self.peerUrls, initialAdvertisePeerUrls)) {
    const [theirs, ours] = [self.peerUrls.join(","), initialAdvertisePeerUrls.join(",")];
    return `--initial-cluster has ${name}=${theirs}, which differs from --initial-advertise-peer-urls=${ours}`;
  }
  const shared = findDuplicateUrl(initialCluster);
  return shared === undefined ? undefined : `the initial cluster has a duplicate url: ${shared}`;
}

/** Returns the peer URLs of all other members, which a new member queries for the cluster's state. */
export function otherPeerUrls({ initialCluster, name }: ServerConfig): readonly string[] {
  return initialCluster.filter((member) => member.name !== name).flatMap(({ peerUrls }) => peerUrls);
}

/**
 * Returns the reason why an initial member must not bootstrap, if any. A member must not bootstrap if it already belonged to this cluster
 * and has lost its data. It would have forgotten the entries that it acknowledged, and could help elect a leader that lacks them.
 */
export function newClusterProblem(config: ServerConfig, view: ClusterView): string | undefined {
  return rejoinProblem(view, computeMemberId(config.initialAdvertisePeerUrls, config.initialClusterToken));
}

/**
 * Returns the ids of a joining member, or the reason why it cannot join. `ours` is this member's version.
 *
 * Some views may be stale, so one view that lists the member is enough to accept it. However, the member is rejected if any view shows that
 * it was removed or has started before.
 */
export function joiningIdentity(
  config: ServerConfig,
  views: readonly ClusterView[],
  ours: string,
): JoiningIdentity | string {
  let problem = "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs";
  let lastRejoinError: string | undefined;
  for (const view of views) {
    const identity = findIdentity(config, view, ours);
    if (typeof identity === "string") {
      problem = identity;
      continue;
    }
    const rejoinError = views
      .map((other) => rejoinProblem(other, identity.memberId))
      .find((text) => text !== undefined);
    if (rejoinError === undefined) return identity;
    lastRejoinError = rejoinError;
  }
  return lastRejoinError ?? problem;
}

/** Returns the reason why the member with this id must not start with an empty data directory, if any. */
function rejoinProblem(view: ClusterView, memberId: bigint): string | undefined {
  const member = `member ${memberId.toString(16)}`;
  if (view.removed.includes(memberId)) return `${member} has been permanently removed from the cluster`;
  const known = view.members.find(({ id }) => id === memberId);
  // A member with client URLs has started before. After losing its data, it must be added again under a new id.
  return known !== undefined && known.clientUrls.length > 0 ? `${member} has already been bootstrapped` : undefined;
}

/** Finds the joining member in the cluster by its peer URLs. */
function findIdentity(config: ServerConfig, view: ClusterView, ours: string): JoiningIdentity | string {
  const problem = memberListProblem(config.initialCluster, view.members) ?? versionProblem(view.clusterVersion, ours);
  if (problem !== undefined) return problem;
  const learners = view.members.filter(({ learner }) => learner).length;
  if (learners > config.learnersMax) {
    return `the cluster has ${learners} learners, but --max-learners is ${config.learnersMax}`;
  }
  const self = view.members.find(({ peerUrls }) => sameUrls(peerUrls, config.initialAdvertisePeerUrls));
  if (self === undefined) return `the cluster has no member at ${config.initialAdvertisePeerUrls.join(",")}`;
  return { clusterId: view.clusterId, memberId: self.id };
}

/** Returns an error message unless --initial-cluster lists exactly the members of the running cluster. */
function memberListProblem(initial: readonly InitialMember[], members: readonly ViewedMember[]): string | undefined {
  if (initial.length !== members.length) {
    return `error validating peerURLs: member count is unequal (${initial.length} in --initial-cluster, ${members.length} in the cluster)`;
  }
  const unlisted = members.find(({ peerUrls }) => !initial.some((named) => sameUrls(named.peerUrls, peerUrls)));
  if (unlisted === undefined) return undefined;
  return `error validating peerURLs: no match found for existing member (${unlisted.id.toString(16)}, ${unlisted.peerUrls.join(",")})`;
}

function versionProblem(clusterVersion: string, ours: string): string | undefined {
  if (versionFits(ours, clusterVersion)) return undefined;
  return `incompatible with current running cluster: the cluster's member version is ${clusterVersion}, but this litecd has ${ours}`;
}

function findDuplicateUrl(members: readonly InitialMember[]): string | undefined {
  const urls = members.flatMap((member) => member.peerUrls);
  return urls.find((url, at) => urls.indexOf(url) !== at);
}

function sameUrls(some: readonly string[], others: readonly string[]): boolean {
  return some.toSorted().join(",") === others.toSorted().join(",");
}

/** Computes the id of an initial member from its peer URLs and the cluster token, using etcd's algorithm. */
export function computeMemberId(peerUrls: readonly string[], clusterToken: string): bigint {
  const hash = createHash("sha1").update(peerUrls.toSorted().join("")).update(clusterToken);
  return hash.digest().readBigUInt64BE(0);
}

/** Computes the cluster id from the initial members, in any order, using etcd's algorithm. */
export function computeClusterId(initialMembers: readonly InitialMember[], clusterToken: string): bigint {
  const ids = initialMembers.map((member) => computeMemberId(member.peerUrls, clusterToken));
  const bytes = Buffer.alloc(8 * ids.length);
  for (const [at, id] of ids.toSorted((a, b) => (a < b ? -1 : 1)).entries()) bytes.writeBigUInt64BE(id, 8 * at);
  return createHash("sha1").update(bytes).digest().readBigUInt64BE(0);
}

const addAgain =
  "run 'litectl member remove ID' and 'litectl member add', then start with the settings that 'member add' prints";

/** Hints for the errors in this file, matched by pattern. The errors keep etcd's wording so that users can search for them. */
const hints: readonly (readonly [problem: RegExp, remedy: string])[] = [
  [/^couldn't find local name/, "add this member to --initial-cluster, under the name given in --name"],
  [/which differs from --initial-advertise-peer-urls/, "use the same peer URLs for this member in both flags"],
  [/has a duplicate url/, "each member needs its own peer URLs"],
  [
    /permanently removed from the cluster$/,
    "to rejoin, add this member again with 'litectl member add', then start with an empty --data-dir and " +
      "the settings that the command prints",
  ],
  [
    /has already been bootstrapped$/,
    `this member has started before, but its data is missing: check its volume and --data-dir, or ${addAgain}`,
  ],
  [
    /could not retrieve cluster information/,
    "to join a cluster, its members must be running and reachable at the peer URLs in --initial-cluster; " +
      "to bootstrap a new cluster, use --initial-cluster-state new",
  ],
  [
    /members cannot be in the same cluster$/,
    "remove this member with 'etcdctl member remove', then start a separate litecd cluster and copy the data to it: " +
      "see docs/guides/moving.md",
  ],
  [
    /^error validating peerURLs/,
    "--initial-cluster must match the value that 'litectl member add' printed; " +
      "run 'litectl member list' to see the current members",
  ],
  [/^the cluster has no member at/, "add this member first: 'litectl member add NAME --peer-urls URL'"],
  [
    /^the cluster has \d+ learners/,
    "promote or remove a learner with 'litectl member promote' or 'litectl member remove'",
  ],
  [
    /^incompatible with current running cluster/,
    "members may differ by at most one minor version: upgrade one version at a time",
  ],
];

/** Returns the hint for a bootstrap or join error, or undefined if there is none. */
export function findBootstrapHint(problem: string): string | undefined {
  return hints.find(([pattern]) => pattern.test(problem))?.[1];
}
