/**
 * Whether a member without data may found a cluster or join one, and which ids it gets. Only for an empty data directory:
 * afterwards the identity comes from the disk. The errors begin with etcd's words.
 */
import { createHash } from "node:crypto";
import { fit } from "../../base/versions.js";
import type { InitialMember, ServerConfig } from "./config.js";

/** A running cluster as one of its members describes it. */
export interface ClusterView {
  readonly clusterId: bigint;
  readonly members: readonly ViewedMember[];
  /** Among members, x.y.z; empty until the cluster has one. */
  readonly clusterVersion: string;
  /** Ids of removed members, which must not come back. */
  readonly removed: readonly bigint[];
  /** The history that the member's data belongs to; absent if unknown. */
  readonly origin?: string | undefined;
}

export interface ViewedMember {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  /** Empty until the member has started once. */
  readonly clientUrls: readonly string[];
  readonly learner: boolean;
}

/** The ids of a member that joins a cluster. */
export interface JoiningIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** Why a member can neither found nor join a cluster with this config, in one line; undefined if it may try. */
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
  const shared = sharedUrl(initialCluster);
  return shared === undefined ? undefined : `the initial cluster has a duplicate url: ${shared}`;
}

/** The peer URLs of all other members, where one without data can ask about the cluster. */
export function otherPeerUrls({ initialCluster, name }: ServerConfig): readonly string[] {
  return initialCluster.filter((member) => member.name !== name).flatMap(({ peerUrls }) => peerUrls);
}

/**
 * Why a founder may not found: the cluster that it would found knows it already, so it has been a member of it and has lost
 * its data. With an empty log it could help to elect a leader that misses what it once acknowledged.
 */
export function foundingProblem(config: ServerConfig, view: ClusterView): string | undefined {
  return returningProblem(view, memberIdOf(config.initialAdvertisePeerUrls, config.initialClusterToken));
}

/** A member with client URLs has had data. If it comes back without, it must be added again, under another id. */
function lostProblem({ id, clientUrls }: ViewedMember): string | undefined {
  return clientUrls.length > 0 ? `member ${id.toString(16)} has already been bootstrapped` : undefined;
}

/**
 * The identity of a member that joins, or a string that says why it cannot. One view that accepts it is enough, since other
 * members may not know it yet. But one view is also enough to refuse a member that lost its data or was removed, since others may
 * not know that yet. `ours` is this member's version.
 */
export function joiningIdentity(
  config: ServerConfig,
  views: readonly ClusterView[],
  ours: string,
): JoiningIdentity | string {
  let problem = "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs";
  let returning: string | undefined;
  for (const view of views) {
    const identity = identityIn(config, view, ours);
    if (typeof identity === "string") {
      problem = identity;
      continue;
    }
    const final = views.map((other) => returningProblem(other, identity.memberId)).find((text) => text !== undefined);
    if (final === undefined) return identity;
    returning = final;
  }
  return returning ?? problem;
}

/** Why a member with this id must not start without data. */
function returningProblem(view: ClusterView, memberId: bigint): string | undefined {
  if (view.removed.includes(memberId)) return removedText(memberId);
  const known = view.members.find(({ id }) => id === memberId);
  return known === undefined ? undefined : lostProblem(known);
}

/** Finds the joining member in the cluster by its peer URLs. */
function identityIn(config: ServerConfig, view: ClusterView, ours: string): JoiningIdentity | string {
  const problem = mismatch(config.initialCluster, view.members) ?? versionProblem(view.clusterVersion, ours);
  if (problem !== undefined) return problem;
  const learners = view.members.filter(({ learner }) => learner).length;
  if (learners > config.learnersMax) {
    return `the cluster has ${learners} learners, but --max-learners is ${config.learnersMax}`;
  }
  const self = view.members.find(({ peerUrls }) => sameUrls(peerUrls, config.initialAdvertisePeerUrls));
  if (self === undefined) return `the cluster has no member at ${config.initialAdvertisePeerUrls.join(",")}`;
  return { clusterId: view.clusterId, memberId: self.id };
}

function removedText(id: bigint): string {
  return `member ${id.toString(16)} has been permanently removed from the cluster`;
}

/** The initial cluster must match the running one, member by member. */
function mismatch(initial: readonly InitialMember[], members: readonly ViewedMember[]): string | undefined {
  if (initial.length !== members.length) {
    return `error validating peerURLs: member count is unequal (${initial.length} in --initial-cluster, ${members.length} in the cluster)`;
  }
  const stranger = members.find(({ peerUrls }) => !initial.some((named) => sameUrls(named.peerUrls, peerUrls)));
  if (stranger === undefined) return undefined;
  return `error validating peerURLs: no match found for existing member (${stranger.id.toString(16)}, ${stranger.peerUrls.join(",")})`;
}

function versionProblem(clusterVersion: string, ours: string): string | undefined {
  if (fit(ours, clusterVersion) === "fits") return undefined;
  return `incompatible with current running cluster: its member version is ${clusterVersion}, this litecd's ${ours}`;
}

function sharedUrl(members: readonly InitialMember[]): string | undefined {
  const urls = members.flatMap((member) => member.peerUrls);
  return urls.find((url, at) => urls.indexOf(url) !== at);
}

function sameUrls(some: readonly string[], others: readonly string[]): boolean {
  return some.toSorted().join(",") === others.toSorted().join(",");
}

/** The id of a founder, from its peer URLs and the cluster's token. All founders compute the same ids, and the same as etcd. */
export function memberIdOf(peerUrls: readonly string[], clusterToken: string): bigint {
  const hash = createHash("sha1").update(peerUrls.toSorted().join("")).update(clusterToken);
  return hash.digest().readBigUInt64BE(0);
}

/** The id of a cluster, from its founders in any order, computed as in etcd. */
export function clusterIdOf(founders: readonly InitialMember[], clusterToken: string): bigint {
  const ids = founders.map((founder) => memberIdOf(founder.peerUrls, clusterToken));
  const bytes = Buffer.alloc(8 * ids.length);
  for (const [at, id] of ids.toSorted((a, b) => (a < b ? -1 : 1)).entries()) bytes.writeBigUInt64BE(id, 8 * at);
  return createHash("sha1").update(bytes).digest().readBigUInt64BE(0);
}

const addAgain =
  "'litectl member remove ID' and 'litectl member add' make a place for it; then start with what that prints";

/** What a problem of this file begins or ends with, and what to do about it. Users find the first in etcd's documents, and the second here. */
const remedies: readonly (readonly [problem: RegExp, remedy: string])[] = [
  [/^couldn't find local name/, "--initial-cluster has to have this member, too, under the name that --name gives it"],
  [/which differs from --initial-advertise-peer-urls/, "give the same URLs of this member in both flags"],
  [/has a duplicate url/, "each member needs peer URLs of its own"],
  [
    /permanently removed from the cluster$/,
    "to take part again it has to be added as a new member: 'litectl member add', then start with an empty --data-dir and " +
      "with what that prints",
  ],
  [/has already been bootstrapped$/, `it has been a member, and its data is gone: ${addAgain}`],
  [
    /could not retrieve cluster information/,
    "to join a cluster, its members have to run and to be reachable at the peer URLs in --initial-cluster; " +
      "--initial-cluster-state new founds one",
  ],
  [
    /members cannot be in the same cluster$/,
    "undo the 'member add' with 'etcdctl member remove', start a separate litecd cluster and copy the data: see docs/guides/moving.md",
  ],
  [
    /^error validating peerURLs/,
    "--initial-cluster has to be as 'litectl member add' has printed it: see 'litectl member list'",
  ],
  [/^the cluster has no member at/, "announce it first: 'litectl member add NAME --peer-urls URL'"],
  [/^the cluster has \d+ learners/, "'litectl member promote' or 'litectl member remove' makes room"],
  [
    /^incompatible with current running cluster/,
    "members may differ by one minor version: upgrade one version at a time",
  ],
];

/** What to do about a problem that keeps a member from taking part; undefined if its text says all. */
export function remedyFor(problem: string): string | undefined {
  return remedies.find(([pattern]) => pattern.test(problem))?.[1];
}
