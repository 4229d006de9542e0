/** The `doctor` checks that all endpoints serve the same data. */
import { isPaused } from "../members/disk-shortage.js";
import { memberName } from "../members/member-name.js";
import {
  type Check,
  checkEachMember,
  found,
  isResponding,
  knownRevisions,
  listed,
  noFindings,
  rejoinAdvice,
  restoreQuorumAdvice,
} from "./check-support.js";
import type { Facts, Finding, MemberFacts, Outcome } from "./types.js";

function clustersDiffer({ clusters, isManaged }: Facts): Outcome {
  const [first, ...others] = clusters;
  const otherEndpoints = others.filter(({ clusterId }) => clusterId !== first?.clusterId);
  if (first === undefined || otherEndpoints.length === 0) return noFindings;
  return found({
    level: "critical",
    what: `${listed(otherEndpoints.map(({ endpoint }) => endpoint))} and ${first.endpoint} belong to different clusters`,
    meaning:
      "Clients that use all of these endpoints see different keys depending on the endpoint. " +
      `This report covers the cluster of ${first.endpoint}.`,
    help:
      "Use the endpoints of only one cluster. If these members were meant to form one cluster, " +
      (isManaged === true
        ? "run 'litecd init' on only one of them, and 'litecd join' on the others."
        : "check --initial-cluster: they were bootstrapped separately."),
  });
}

function separateStores({ separateStores: pairs = [], isManaged }: Facts): Outcome {
  const [first, ...more] = pairs;
  if (first === undefined) return noFindings;
  const others = more.map(({ endpoints }) => endpoints.join(" and ")).join("; ");
  return found({
    level: "critical",
    what:
      `${first.endpoints.join(" and ")} are separate stores with the same cluster id: ${first.reason}` +
      (others === "" ? "" : `. The same applies to ${others}`),
    meaning:
      "A write reaches only one store, so reads from the other stores miss it. Usually each member was first started " +
      "alone, and a member with existing data ignores --initial-cluster. Using --force-new-cluster can also split a cluster.",
    help:
      "Back up each store with 'litectl snapshot save'. Then keep one store and add the other members to it with " +
      `'${isManaged === true ? "litecd join" : "litectl member add"}', ` +
      "using empty data directories. Alternatively, restore all members from one snapshot.",
  });
}

function dataDiffers(facts: Facts): Outcome {
  const compared = facts.members.filter((member) => isResponding(member) && !isPaused(member));
  if (compared.length < 2) return noFindings;
  const { unseen } = checkEachMember({ ...facts, members: compared }, ({ hash }) => hash);
  const groups = new Map<string, MemberFacts[]>();
  for (const member of facts.members) {
    if (member.hash.kind === "unknown") continue;
    const { hash, compactRevision } = member.hash.value;
    const group = `${compactRevision} ${hash}`;
    groups.set(group, [...(groups.get(group) ?? []), member]);
  }
  const compactions = new Set([...groups.keys()].map((group) => group.split(" ")[0]));
  // Identical data can hash differently while a compaction is in progress.
  if (compactions.size > 1) {
    // At the compact revision itself, only some members may have a cached hash from before the compaction.
    const isAtCompaction = knownRevisions(compared).every((revision) => compactions.has(String(revision)));
    const why = isAtCompaction ? "no write has followed the last compaction" : "a compaction is in progress";
    return { findings: [], unseen: [...unseen, { why }] };
  }
  const [largestGroup = [], ...others] = [...groups.values()].toSorted((left, right) => right.length - left.length);
  if (others.length === 0) return { findings: [], unseen };
  const differingNames = others.flat().map(memberName);
  const finding: Finding = {
    level: "critical",
    what: `The data of ${listed(differingNames)} differs from that of ${listed(largestGroup.map(memberName))} at the same revision`,
    meaning:
      "Reads return different results depending on the member. This indicates corruption and does not repair itself.",
    help: `Back up each member with 'litectl snapshot save'. Then remove the corrupt member and ${rejoinAdvice(facts)}.`,
    helpWithoutQuorum: `Back up each member with 'litectl snapshot save --accept-loss'. ${restoreQuorumAdvice}`,
  };
  return { findings: [finding], unseen };
}

export const consistencyChecks: readonly Check[] = [
  { name: "clusters-differ", needs: "api", run: clustersDiffer },
  { name: "separate-stores", needs: "api", run: separateStores },
  { name: "data-differs", needs: "api", run: dataDiffers },
];
