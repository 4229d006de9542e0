/** The `doctor` checks of the space that the store takes. */
import { describeShortage } from "../../base/files/disk-shortage.js";
import { revisionMargin } from "../../base/revisions/revision-bump.js";
import { humanSize } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { compareVersions } from "../../base/versions.js";
import { getDiskShortage, isPaused } from "../members/disk-shortage.js";
import { memberName } from "../members/member-name.js";
import {
  type Check,
  checkEachMember,
  compactionCommand,
  countedSize,
  deleteKeysAdvice,
  describeLargestPrefixes,
  findPerMember,
  found,
  freeSpaceAdvice,
  getQuota,
  getStatus,
  grouped,
  hasAutoMaintenance,
  highQuotaUsage,
  isResponding,
  metricOf,
  noFindings,
  percent,
  restoreQuorumAdvice,
  skipped,
  statuses,
  withStatus,
} from "./check-support.js";
import type { Facts, Finding, MemberFacts, Outcome, SkippedCheck } from "./types.js";

function maintainedAdvice(facts: Facts): string {
  return (
    "This size includes history and partly filled pages, which the members reclaim when writes need the space. To see the size " +
    `without them, run ${compactionCommand(facts)}, which discards all history, and 'litectl defrag --cluster'. ` +
    `If the warning stays, the quota is too small. ${deleteKeysAdvice}`
  );
}

function spaceLow(facts: Facts): Outcome {
  return checkEachMember(facts, highQuotaUsage, (share, member) => {
    const quota = getQuota(member);
    if (share === undefined || member.status.kind === "unknown" || quota.kind === "unknown") return undefined;
    const { dbSize, dbSizeInUse } = member.status.value;
    const usedBytes = countedSize(member.status.value, member.metrics);
    const isMaintained = hasAutoMaintenance(member);
    const url = shellQuote(member.endpoint ?? "");
    const wait = isMaintained ? "writes wait for compaction and defragmentation. If those free too little, " : "";
    return {
      // With auto-maintenance, overwrites regularly fill the quota, and no write fails. If one does, the NOSPACE alarm is critical.
      level: share >= 0.95 && !isMaintained ? "critical" : "warning",
      what: `${memberName(member)} uses ${percent(share)} of its quota: ${humanSize(usedBytes)} of ${humanSize(BigInt(quota.value))}`,
      meaning: `At 100 % ${wait}the whole cluster refuses writes.${describeLargestPrefixes(facts)}`,
      ...(!isMaintained && isFragmented(dbSize, dbSizeInUse)
        ? { help: `Run 'litectl defrag --endpoints ${url}' to reclaim ${humanSize(dbSize - dbSizeInUse)}.` }
        : {
            help: isMaintained ? maintainedAdvice(facts) : freeSpaceAdvice(facts),
            helpWithoutQuorum: restoreQuorumAdvice,
          }),
    };
  });
}

function diskFull({ members }: Facts): Outcome {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const withSpace = voters.filter((voter) => isResponding(voter) && getDiskShortage(voter) === undefined);
  const hasSpaceQuorum = withSpace.length * 2 > voters.length;
  const down = voters.filter((voter) => !isResponding(voter));
  const needsDown = !hasSpaceQuorum && (withSpace.length + down.length) * 2 > voters.length;
  const restart = needsDown ? ` Restarting ${down.map(memberName).join(" and ")} also restores writes.` : "";
  return findPerMember(members, (member) => {
    const shortage = getDiskShortage(member);
    if (shortage === undefined) return isPaused(member) ? catchingUp(member) : undefined;
    const effect = isPaused(member)
      ? "The member is paused: it stores no new writes, and its clients must use other members."
      : "The member is using its last reserve of disk space.";
    const refusal = " Fewer than a quorum of members have free space, so the cluster refuses writes that add data.";
    const help = "Free up space on the disk or enlarge it. The member then resumes automatically.";
    const replace =
      " If the member is waiting for a snapshot, shrink the snapshot: delete keys, compact, and defragment the other" +
      " members. If the member's own data fills the disk, replace the member.";
    return {
      level: member.isLearner ? "warning" : "critical",
      what: `The disk of ${memberName(member)} is nearly full: ${describeShortage(shortage)}`,
      meaning: hasSpaceQuorum || isPaused(member) ? effect : effect + refusal,
      help: isPaused(member) ? help + replace : help + restart,
    };
  });
}

function catchingUp(member: MemberFacts): Finding {
  return {
    level: "warning",
    what: `${memberName(member)} has disk space again, and is catching up`,
    meaning: "Its clients must use other members until it has applied the writes that it missed while it was paused.",
    help: "Wait. If the member does not resume, check its log and the leader's log.",
  };
}

/** Smaller databases are not worth defragmenting. */
const fragmentedBytesMin = 100_000_000n;

function isFragmented(sizeBytes: bigint, inUseBytes: bigint): boolean {
  return sizeBytes >= fragmentedBytesMin && inUseBytes * 2n < sizeBytes;
}

function fragmented(facts: Facts): Outcome {
  return checkEachMember(facts, getStatus, ({ dbSize, dbSizeInUse }, member) => {
    if (hasAutoMaintenance(member) || !isFragmented(dbSize, dbSizeInUse)) return undefined;
    return {
      level: "warning",
      what: `The database of ${memberName(member)} is fragmented: ${humanSize(dbSizeInUse)} of ${humanSize(dbSize)} in use`,
      meaning: "The unused space counts towards the quota and is not available to other programs.",
      help:
        `Run 'litectl defrag --endpoints ${shellQuote(member.endpoint ?? "")}' to reclaim the unused space. ` +
        "The member does not respond while it defragments.",
    };
  });
}

/** A cluster that has never been compacted is reported once it has this many revisions. */
const neverCompactedRevisionsMin = 10_000;
/**
 * A cluster is reported once it has this many revisions since its last compaction. Even at 5,000 writes per second, reaching this limit
 * takes more than an hour.
 */
const retainedRevisionsMax = 20_000_000;

function historyGrows(facts: Facts): Outcome {
  if (facts.members.some(hasAutoMaintenance)) return noFindings;
  const unseen: SkippedCheck[] = [];
  for (const [member, { header, version }] of statuses(facts)) {
    const compacted = getCompactRevision(member);
    if (compacted === undefined) {
      unseen.push({ member: memberName(member), why: "the member does not report its compact revision" });
      continue;
    }
    const [isNever, revision] = [compacted <= 0, Number(header?.revision ?? 0n)];
    const retained = revision - Math.max(0, compacted) - (metricOf(member, "litecd_skipped_revisions") ?? 0);
    if (retained < (isNever ? neverCompactedRevisionsMin : retainedRevisionsMax)) return noFindings;
    // Every skip ends above the margin, and a server before 3.7 is etcd, which never skips.
    if (member.metrics.kind === "unknown" && revision > revisionMargin && compareVersions(version, "3.7") >= 0)
      return skipped(member.metrics, memberName(member));
    return found({
      level: "warning",
      what: isNever
        ? `The history has never been compacted and has ${grouped(retained)} revisions`
        : `${grouped(retained)} revisions have been written since the last compaction`,
      meaning: "The cluster retains every old value until it runs out of space.",
      help:
        "Start the members with --auto-compaction-retention (for example 1h) to compact automatically, " +
        `or run ${compactionCommand(facts)} to compact once.`,
      helpWithoutQuorum: restoreQuorumAdvice,
    });
  }
  return { findings: [], unseen };
}

function getCompactRevision({ hash, metrics }: MemberFacts): number | undefined {
  if (hash.kind === "known") return Number(hash.value.compactRevision);
  return metricOf({ metrics }, "etcd_debugging_mvcc_compact_revision");
}

const idleLeasesMax = 1_000;
const leasesMax = 100_000;

function leasesPileUp({ leases, keys }: Facts): Outcome {
  if (leases.kind === "unknown") return skipped(leases);
  const idle = keys?.kind === "known" ? leases.value - keys.value : 0;
  if (idle < idleLeasesMax && leases.value < leasesMax) return noFindings;
  const without = idle > 0 ? `, at least ${grouped(idle)} of them without keys` : "";
  return found({
    level: "warning",
    what: `There are ${grouped(leases.value)} leases${without}`,
    meaning:
      "An application probably grants leases that it neither uses nor revokes. " +
      "Leases consume memory and slow down leader changes.",
    help:
      "List the leases with 'litectl lease list' and inspect one with 'litectl lease timetolive ID --keys'. " +
      "Share one lease among many keys.",
  });
}

export const spaceChecks: readonly Check[] = [
  { name: "disk-full", needs: "more", run: diskFull },
  { name: "space-low", needs: "more", run: spaceLow },
  { name: "fragmented", needs: "api", run: fragmented },
  { name: "history-grows", needs: "more", run: withStatus(historyGrows) },
  { name: "leases-pile-up", needs: "api", run: leasesPileUp },
];
