/**
 * The `doctor` checks of quota, disk space, fragmentation, history size, leases, disk and network latency, elections, file descriptors,
 * clock skew and certificate expiry.
 */

import { describeShortage } from "../../base/files/disk-shortage.js";
import { humanSize } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { assessExpiry } from "../../certificates/lifetime.js";
import type { Certificate } from "../members/certificates.js";
import { getDiskShortage, isPaused } from "../members/disk-shortage.js";
import { memberName } from "../members/member-name.js";
import type { Observations } from "../members/parse-metrics.js";
import {
  agreementMsMax,
  type Check,
  checkEachMember,
  compactionCommand,
  countedSize,
  deleteKeysAdvice,
  describeLargestPrefixes,
  formatUtc,
  found,
  freeSpaceAdvice,
  getQuota,
  grouped,
  hasAutoMaintenance,
  highQuotaUsage,
  isBlocked,
  isResponding,
  listed,
  noFindings,
  percent,
  restoreQuorumAdvice,
  skipped,
  statuses,
  withStatus,
} from "./check-support.js";
import {
  type Facts,
  type Fetched,
  type Finding,
  known,
  type MemberFacts,
  type Outcome,
  type SkippedCheck,
  unknown,
} from "./facts-and-findings.js";
import { assessQuotaUsage } from "./rules.js";

function spaceLow(facts: Facts): Outcome {
  return checkEachMember(facts, highQuotaUsage, (share, member) => {
    const quota = getQuota(member);
    if (share === undefined || member.status.kind === "unknown" || quota.kind === "unknown") return undefined;
    const { dbSize, dbSizeInUse } = member.status.value;
    const usedBytes = countedSize(member.status.value, member.metrics);
    const isMaintained = hasAutoMaintenance(member);
    const url = shellQuote(member.endpoint ?? "");
    return {
      level: assessQuotaUsage(share) === "critical" ? "critical" : "warning",
      member: memberName(member),
      what: `${memberName(member)} uses ${percent(share)} of its quota: ${humanSize(usedBytes)} of ${humanSize(BigInt(quota.value))}`,
      meaning: `At 100 % the whole cluster refuses writes.${describeLargestPrefixes(facts)}`,
      ...(!isMaintained && isFragmented(dbSize, dbSizeInUse)
        ? { help: `Run 'litectl defrag --endpoints ${url}' to reclaim ${humanSize(dbSize - dbSizeInUse)}.` }
        : { help: isMaintained ? deleteKeysAdvice : freeSpaceAdvice(facts), helpWithoutQuorum: restoreQuorumAdvice }),
    };
  });
}

function diskFull({ members }: Facts): Outcome {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const withSpace = voters.filter((voter) => isResponding(voter) && getDiskShortage(voter) === undefined);
  const hasSpaceQuorum = withSpace.length * 2 > voters.length;
  return found(
    ...members.map((member): Finding | undefined => {
      const shortage = getDiskShortage(member);
      if (shortage === undefined) return undefined;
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
        member: memberName(member),
        what: `The disk of ${memberName(member)} is nearly full: ${describeShortage(shortage)}`,
        meaning: hasSpaceQuorum || isPaused(member) ? effect : effect + refusal,
        help: isPaused(member) ? help + replace : help,
      };
    }),
  );
}

/** Smaller databases are not worth defragmenting. */
const fragmentedBytesMin = 100_000_000n;

function isFragmented(sizeBytes: bigint, inUseBytes: bigint): boolean {
  return sizeBytes >= fragmentedBytesMin && inUseBytes * 2n < sizeBytes;
}

function fragmented(facts: Facts): Outcome {
  return found(
    ...statuses(facts).map(([member, { dbSize, dbSizeInUse }]): Finding | undefined => {
      if (hasAutoMaintenance(member) || !isFragmented(dbSize, dbSizeInUse)) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `The database of ${memberName(member)} is fragmented: ${humanSize(dbSizeInUse)} of ${humanSize(dbSize)} in use`,
        meaning: "The unused space counts towards the quota and is not available to other programs.",
        help:
          `Run 'litectl defrag --endpoints ${shellQuote(member.endpoint ?? "")}' to reclaim the unused space. ` +
          "The member does not respond while it defragments.",
      };
    }),
  );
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
  for (const [member, { header }] of statuses(facts)) {
    const compacted = getCompactRevision(member);
    if (compacted === undefined) {
      unseen.push({ member: memberName(member), why: "the member does not report its compact revision" });
      continue;
    }
    const isNever = compacted <= 0;
    const retained = Number(header?.revision ?? 0n) - Math.max(0, compacted);
    if (retained < (isNever ? neverCompactedRevisionsMin : retainedRevisionsMax)) return noFindings;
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
  return metrics.kind === "known" ? metrics.value.sum("etcd_debugging_mvcc_compact_revision") : undefined;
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

const fsyncSecondsMax = 0.1;
/** A single slow fsync is ignored, since every disk has occasional latency spikes. */
const slowWritesMin = 2;

/** Returns the WAL fsync latencies observed between the two metrics scrapes. */
function recentWrites({ writes }: Facts, { metrics, earlierMetrics }: MemberFacts): Fetched<Observations> {
  if (metrics.kind === "unknown") return metrics;
  if (earlierMetrics.kind === "unknown") return earlierMetrics;
  const recent = metrics.value.since(earlierMetrics.value, "etcd_disk_wal_fsync_duration_seconds", fsyncSecondsMax);
  // Observing no fsyncs is a valid result if the test writes succeeded, because the member may run with --unsafe-no-fsync.
  // Other checks report why the writes failed.
  return recent.count === 0 && writes.kind === "unknown" && writes.isFailure !== true
    ? unknown(`the test writes failed: ${writes.why}`)
    : known(recent);
}

function diskSlow(facts: Facts): Outcome {
  return checkEachMember(
    facts,
    (member) => recentWrites(facts, member),
    ({ count, above, bound }, member) => {
      if (above < slowWritesMin || above / count < 0.01) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${grouped(above)} of ${grouped(count)} recent fsyncs on ${memberName(member)} took more than ${inMs(bound)}`,
        meaning: "Every write waits for fsync on a quorum, and a slow disk can trigger a leader election.",
        help: "Put the WAL on a dedicated SSD (--wal-dir). Benchmark the cluster with 'litectl check perf'.",
      };
    },
  );
}

function networkSlow(facts: Facts): Outcome {
  if (facts.members.filter(({ isLearner }) => !isLearner).length < 2) return noFindings;
  return checkEachMember(
    facts,
    // Ignore a member that cannot serve a linearizable read, because other checks report that failure.
    ({ agreementMs }) => (agreementMs.kind === "known" ? agreementMs : known(0)),
    (ms, member) => {
      if (ms < agreementMsMax || isBlocked(member)) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `A linearizable read on ${memberName(member)} takes ${Math.round(ms)} ms longer than a serializable read`,
        meaning:
          "Network latency delays every write, and followers that miss the leader's heartbeats start an election.",
        help:
          "If the members are far apart, set --heartbeat-interval to about the round-trip time and --election-timeout " +
          "to ten times the heartbeat interval.",
      };
    },
  );
}

function inMs(seconds: number): string {
  return `${Math.round(seconds * 1_000)} ms`;
}

const electionsAnHourMax = 4;

function manyElections(facts: Facts): Outcome {
  return checkEachMember(
    facts,
    ({ metrics }) => metrics,
    (metrics, member) => {
      const changes = metrics.sum("etcd_server_leader_changes_seen_total") ?? 0;
      const startedMs = (metrics.sum("process_start_time_seconds") ?? 0) * 1_000;
      const hours = Math.max(1, (facts.nowMs - startedMs) / 3_600_000);
      if (startedMs === 0 || changes / hours < electionsAnHourMax) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} has seen ${grouped(changes)} leader changes in ${hours < 2 ? "the last hour" : `${Math.round(hours)} hours`}`,
        meaning:
          "Writes stall while there is no leader. Likely causes are slow disks, a slow network, restarts or move-leader.",
        help:
          'Check whether this report has "disk-slow" or "network-slow" findings, and read the members\' logs. ' +
          "Consider raising --heartbeat-interval and --election-timeout.",
      };
    },
  );
}

const openFilesShareMax = 0.8;

function fileDescriptorsLow(facts: Facts): Outcome {
  return checkEachMember(
    facts,
    ({ metrics }) => metrics,
    (metrics, member) => {
      const open = metrics.sum("os_fd_used") ?? 0;
      const limit = metrics.sum("os_fd_limit") ?? Infinity;
      if (open / limit < openFilesShareMax) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} has ${grouped(open)} files open, of a maximum of ${grouped(limit)}`,
        meaning: "Each connection uses a file descriptor. At the limit, the member cannot accept new connections.",
        help: "Raise the limit (LimitNOFILE in systemd), or find the client that opens so many connections.",
      };
    },
  );
}

/** Maximum clock skew. Allows for the Date header's one-second resolution and for network delay. */
const clockSkewMsMax = 3_000;

/**
 * Checks for clock skew. Each member's clock is compared with the median of the members' clocks. The local clock is compared with the same
 * median, so that a wrong local clock is not blamed on the members.
 */
function clockSkew(facts: Facts): Outcome {
  const ahead = facts.members.flatMap(({ clockAheadMs }) =>
    clockAheadMs.kind === "known" ? [clockAheadMs.value] : [],
  );
  const medianAheadMs = median(ahead);
  const members = checkEachMember(
    facts,
    ({ clockAheadMs }) => clockAheadMs,
    (aheadMs, member) => {
      return clockFinding(
        `The clock of ${memberName(member)}`,
        aheadMs - medianAheadMs,
        "that of another member",
        memberName(member),
      );
    },
  );
  const own = clockFinding(
    "The clock of this machine",
    -medianAheadMs,
    ahead.length > 1 ? "those of the members" : "that of the member",
  );
  return { ...members, findings: [...members.findings, ...found(own).findings] };
}

/** Returns the median clock offset. For an even count, returns whichever of the two middle values is closer to the local clock. */
function median(aheadMs: readonly number[]): number {
  const sorted = aheadMs.toSorted((left, right) => left - right);
  const [low = 0, high = 0] = [sorted[Math.floor((sorted.length - 1) / 2)], sorted[Math.floor(sorted.length / 2)]];
  return Math.abs(low) < Math.abs(high) ? low : high;
}

function clockFinding(whose: string, aheadMs: number, others: string, member?: string): Finding | undefined {
  if (Math.abs(aheadMs) <= clockSkewMsMax) return undefined;
  const seconds = grouped(Math.round(Math.abs(aheadMs) / 1_000));
  return {
    level: "warning",
    ...(member === undefined ? {} : { member }),
    what: `${whose} is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} ${others}`,
    meaning:
      "Log timestamps cannot be correlated, and certificates and tokens become valid or expire at the wrong time.",
    help: "Synchronize the clock with an NTP service such as chrony.",
  };
}

function certificateExpires({ nowMs, members, ownCertificate, isManaged = false }: Facts): Outcome {
  const unseen: SkippedCheck[] = [];
  /** Each distinct certificate, with the URLs that present it. Several URLs often share a certificate or a CA. */
  const usages = new Map<string, { readonly certificate: Certificate; readonly urls: string[] }>();
  for (const member of members) {
    for (const { url, chain, peerPort } of member.certificates) {
      const hasMetric = peerPort !== undefined && filesFromMetrics(member, isManaged).some(({ use }) => use === "peer");
      // This is no failure, because a firewall often closes the peer ports to clients. `url-unreachable` covers the client URLs.
      if (chain.kind === "unknown" && isResponding(member) && !hasMetric) {
        unseen.push({ member: memberName(member), why: `${url}: ${chain.why}` });
      }
      for (const [at, presented] of (chain.kind === "known" ? chain.value : []).entries()) {
        const certificate = isManaged && at === 0 ? withRenewalTime(presented, member) : presented;
        const name = `${certificate.subject} ${certificate.untilMs}`;
        const usage = usages.get(name) ?? { certificate, urls: [] };
        usage.urls.push(url);
        usages.set(name, usage);
      }
    }
  }
  const help = isManaged ? managedRenewalHelp : renewalHelp;
  const seen = [...usages.values()].map(({ certificate }) => certificate);
  const shown = [...usages.values()].map(({ certificate, urls }) =>
    expiryFinding(
      certificate,
      {
        name: `The certificate ${certificate.subject === "" ? "" : `"${certificate.subject}" `}at ${listed(urls)}`,
        help: help.member,
      },
      nowMs,
    ),
  );
  // A CA that a port presents has been reported above.
  const hidden = members
    .flatMap((member) => filesFromMetrics(member, isManaged))
    .filter(({ untilMs, isCa }) => !isCa || !seen.some((one) => one.untilMs === untilMs && one.x509?.ca === true))
    .map((file) => expiryFinding(file, { name: file.name, help: file.isCa ? help.ca : help.member }, nowMs));
  const own =
    ownCertificate &&
    expiryFinding(
      ownCertificate,
      {
        name: `The certificate "${ownCertificate.subject}" of ${isManaged ? "this client" : "--cert"}`,
        help: help.own,
      },
      nowMs,
    );
  return { ...found(...shown, ...hidden, own), unseen };
}

/**
 * A managed member's certificate has the start date of its CA, so only the member's metrics give its lifetime. Without them, the
 * certificate is reported only when it has expired.
 */
function withRenewalTime(certificate: Certificate, { metrics }: MemberFacts): Certificate {
  const seconds =
    metrics.kind === "known" ? metrics.value.byLabel("litecd_certificate_lifetime_seconds", "use").get("client") : 0;
  return { ...certificate, fromMs: certificate.untilMs - (seconds ?? 0) * 1_000 };
}

const overwriteHelp =
  "Overwrite the certificate file with a renewed certificate. Servers and clients load it for their next connection, " +
  "without a restart.";

const renewalHelp = {
  member: overwriteHelp,
  own: overwriteHelp,
  ca: "Add a new CA to the file on every member, and issue new certificates from it. Then remove the old CA from the file.",
};

const managedRenewalHelp = {
  member:
    "Members renew their own certificates, so check the member's log and clock. If the certificate is a CA, run 'litectl cert rotate-ca'.",
  own: "As root, issue a new certificate with 'litectl cert issue'. Then update this client's files or context.",
  ca: "Run 'litectl cert rotate-ca'.",
};

/** The files that no port presents, by the label `use` of the expiry metric. "peer" is one of them if a peer port is unreachable. */
const hiddenFiles = [
  { use: "peer", title: "The peer certificate", flag: "--peer-cert-file", isCa: false },
  { use: "peer-client", title: "The peer client certificate", flag: "--peer-client-cert-file", isCa: false },
  { use: "peer-ca", title: "A peer CA", flag: "--peer-trusted-ca-file", isCa: true },
  { use: "client-ca", title: "A client CA", flag: "--trusted-ca-file", isCa: true },
] as const;

function filesFromMetrics(member: MemberFacts, isManaged: boolean) {
  if (member.metrics.kind === "unknown") return [];
  const expiries = member.metrics.value.byLabel("litecd_certificate_expiry_timestamp_seconds", "use");
  const lifetimes = member.metrics.value.byLabel("litecd_certificate_lifetime_seconds", "use");
  const isPeerHidden = member.certificates.some(
    ({ chain, peerPort }) => peerPort !== undefined && chain.kind === "unknown",
  );
  return hiddenFiles.flatMap(({ use, title, flag, isCa }) => {
    const [expiry, lifetime] = [expiries.get(use), lifetimes.get(use)];
    if (expiry === undefined || lifetime === undefined || (use === "peer" && !isPeerHidden)) return [];
    const name = `${title} of ${memberName(member)}${isManaged ? "" : ` (${flag})`}`;
    return [{ name, use, isCa, fromMs: (expiry - lifetime) * 1_000, untilMs: expiry * 1_000 }];
  });
}

/** Returns a finding if a certificate expires soon. */
function expiryFinding(
  { fromMs, untilMs }: Pick<Certificate, "fromMs" | "untilMs">,
  { name, help }: { readonly name: string; readonly help: string },
  nowMs: number,
): Finding | undefined {
  const level = assessExpiry({ issuedMs: fromMs, untilMs }, nowMs);
  if (level === undefined) return undefined;
  return {
    level,
    what: `${name} ${untilMs < nowMs ? "expired" : "expires"} on ${formatUtc(untilMs)}`,
    meaning: "After expiry, new connections that use this certificate fail.",
    help,
  };
}

function localDnsSlow({ slowLookup }: Facts): Outcome {
  if (slowLookup === undefined) return noFindings;
  return found({
    level: "warning",
    what: `The ${slowLookup}`,
    meaning: "A name server is slow or down. Clients on this machine connect slowly, or time out.",
    help: "Fix or remove the failing name server in /etc/resolv.conf.",
  });
}

export const resourceChecks: readonly Check[] = [
  { name: "disk-full", needs: "more", run: diskFull },
  { name: "space-low", needs: "more", run: spaceLow },
  { name: "fragmented", needs: "api", run: withStatus(fragmented) },
  { name: "history-grows", needs: "more", run: withStatus(historyGrows) },
  { name: "leases-pile-up", needs: "api", run: leasesPileUp },
  { name: "certificate-expires", needs: "more", run: certificateExpires },
  { name: "disk-slow", needs: "more", run: diskSlow },
  { name: "network-slow", needs: "api", run: networkSlow },
  { name: "many-elections", needs: "more", run: manyElections },
  { name: "clock-off", needs: "more", run: clockSkew },
  { name: "local-dns-slow", needs: "more", run: localDnsSlow },
  { name: "files-run-out", needs: "more", run: fileDescriptorsLow },
];
