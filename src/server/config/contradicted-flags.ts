/**
 * Warns about cluster flags that contradict a member's data directory. These flags apply only when the directory is empty. Without a
 * warning, an operator who changes them later would not notice that the change is ignored. There is no warning for a flag that is merely
 * outdated after a membership change.
 */

import { shellQuote } from "../../base/text/shell-quote.js";
import { computeClusterId, computeMemberId } from "./bootstrap-checks.js";
import type { ConfigWarning, InitialMember, ServerConfig } from "./config.js";
import { flags } from "./flags.js";

interface KnownMember {
  readonly id: bigint;
  /** Absent or empty until the member has started. */
  readonly name?: string;
  readonly peerUrls: readonly string[];
}

/** The cluster information stored in the data directory. */
export interface StoredCluster {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The current members. Empty if this member has joined but has not received the cluster's state yet. */
  readonly members: readonly KnownMember[];
  /** Members added or updated by entries in the Raft log, which may not have been applied yet. */
  readonly logged: readonly KnownMember[];
  /** The members that bootstrapped the cluster. Empty if this member joined later or was restored from a snapshot. */
  readonly initialMembers: readonly KnownMember[];
  readonly removedCount: number;
  /** Whether the member was started with `litecd join`. */
  readonly isManaged?: boolean;
}

export function contradictedFlags(config: ServerConfig, stored: StoredCluster): readonly ConfigWarning[] {
  if (stored.members.length === 0) return [];
  return [initialCluster, peerUrls, checkClusterToken].flatMap((check) => check(config, stored) ?? []);
}

const startOver =
  "to form or join another cluster, stop this member, save its data if it is needed, and start with an empty --data-dir";

function initialCluster(config: ServerConfig, stored: StoredCluster): ConfigWarning | undefined {
  // Do not warn if the flag lists only one member. That is the default, and is normal in a cluster that has grown from one member.
  if (config.initialCluster.length < 2) return undefined;
  if (computeClusterId(config.initialCluster, config.initialClusterToken) === stored.clusterId) return undefined;
  const known = [...stored.members, ...stored.logged, ...stored.initialMembers];
  const unknown = config.initialCluster.filter((named) => {
    return named.name !== config.name && !known.some((member) => isSameMember(named, member));
  });
  // Only the ids of removed members are stored, so their entries in the flag look unknown. Allow one unknown entry per removed member.
  if (unknown.length <= stored.removedCount) return undefined;
  return {
    message: "--initial-cluster is ignored: the data directory belongs to a cluster with different members",
    fields: {
      "not-members": formatMembers(unknown),
      "members-in-data": formatMembers(stored.members),
      "data-dir": config.dataDir,
      hint: `${startOver}; to grow this cluster, use 'litectl member add'`,
    },
  };
}

function isSameMember(named: InitialMember, member: KnownMember): boolean {
  return named.name === member.name || named.peerUrls.some((url) => member.peerUrls.includes(url));
}

/** Returns the peer URLs in the flags, unless they are the default. The flag is often omitted after the first start. */
export function configuredPeerUrls({ initialAdvertisePeerUrls: urls }: ServerConfig): readonly string[] | undefined {
  return urls.join() === flags["initial-advertise-peer-urls"].defaultText ? undefined : urls;
}

function peerUrls(config: ServerConfig, stored: StoredCluster): ConfigWarning | undefined {
  const { memberId, members, logged, isManaged = false } = stored;
  const given = formatUrls(config.initialAdvertisePeerUrls);
  if (configuredPeerUrls(config) === undefined) return undefined;
  const own = [...members, ...logged].findLast(({ id }) => id === memberId);
  if (own === undefined || formatUrls(own.peerUrls) === given) return undefined;
  const problem = `--${isManaged ? "advertise" : "initial-advertise-peer-urls"} has changed`;
  const purpose = isManaged ? "if the stored address does not change by itself" : "if this member has moved";
  return {
    message: `${problem}: the data directory has different peer URLs for this member`,
    fields: {
      "peer-urls-in-flag": given,
      "peer-urls-in-data": formatUrls(own.peerUrls),
      hint: `${purpose}, run 'litectl member update ${memberId.toString(16)} --peer-urls ${shellQuote(given)}'`,
    },
  };
}

/** Detects a changed cluster token by recomputing the ids of the initial members, which are derived from the token. */
function checkClusterToken(
  { initialClusterToken }: ServerConfig,
  { initialMembers }: StoredCluster,
): ConfigWarning | undefined {
  if (initialClusterToken === flags["initial-cluster-token"].defaultText) return undefined;
  if (initialMembers.every((member) => computeMemberId(member.peerUrls, initialClusterToken) === member.id))
    return undefined;
  return {
    message: "--initial-cluster-token is ignored: the data directory belongs to a cluster with a different token",
    fields: { hint: startOver },
  };
}

function formatMembers(members: readonly Omit<KnownMember, "id">[]): string {
  return members.flatMap(({ name, peerUrls: urls }) => urls.map((url) => (name ? `${name}=${url}` : url))).join(",");
}

function formatUrls(urls: readonly string[]): string {
  return urls.toSorted().join(",");
}
