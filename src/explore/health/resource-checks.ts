/** Checks of what a cluster lives on: space, disks, network, clocks, files and certificates. */

import { describeShortage } from "../../base/disk-shortage.js";
import { humanSize } from "../../base/shown-numbers.js";
import type { Certificate } from "../members/certificates.js";
import { isPaused, shortageOf } from "../members/disk-report.js";
import { memberName } from "../members/member-name.js";
import type { Observations } from "../members/metrics.js";
import {
  type Answer,
  type Facts,
  type Finding,
  known,
  type MemberFacts,
  type Outcome,
  type Unseen,
  unknown,
} from "./facts.js";
import {
  answers,
  type Check,
  compaction,
  found,
  grouped,
  highShare,
  listed,
  makeSpace,
  nothing,
  ofEach,
  percent,
  quorumFirst,
  quotaOf,
  statuses,
  whatTakesSpace,
  withStatus,
  word,
} from "./judging.js";

const quotaShareCritical = 0.95;

function spaceLow(facts: Facts): Outcome {
  return ofEach(facts, highShare, (share, member) => {
    const quota = quotaOf(member);
    if (share === undefined || member.status.kind === "unknown" || quota.kind === "unknown") return undefined;
    const { dbSize, dbSizeInUse } = member.status.value;
    const url = word(member.endpoint ?? "");
    return {
      level: share < quotaShareCritical ? "warning" : "critical",
      member: memberName(member),
      what: `${memberName(member)} uses ${percent(share)} of its space: ${humanSize(dbSize)} of ${humanSize(BigInt(quota.value))}`,
      meaning: `At 100 % the whole cluster refuses writes.${whatTakesSpace(facts)}`,
      ...(isFragmented(dbSize, dbSizeInUse)
        ? { help: `'litectl defrag --endpoints ${url}' gives ${humanSize(dbSize - dbSizeInUse)} back.` }
        : { help: makeSpace(facts), helpAlone: quorumFirst }),
    };
  });
}

function diskFull({ members }: Facts): Outcome {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const withSpace = voters.filter((voter) => answers(voter) && shortageOf(voter) === undefined);
  const hasSpaceQuorum = withSpace.length * 2 > voters.length;
  return found(
    ...members.map((member): Finding | undefined => {
      const shortage = shortageOf(member);
      if (shortage === undefined) return undefined;
      const effect = isPaused(member)
        ? "The member is paused: it stores no new writes, and its clients have to use other members."
        : "The member is writing to its last reserve.";
      const refusal = " No quorum has space, so the cluster refuses writes that add data.";
      const help = "Free space on that disk, or enlarge it. The member then resumes by itself.";
      const replace =
        " If it waits for a snapshot, shrink that: delete keys, compact, and defragment the other members." +
        " If its own data fills the disk, replace the member.";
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

/** Below this it is not worth a defragmentation. */
const fragmentedBytesMin = 100_000_000n;

function isFragmented(sizeBytes: bigint, inUseBytes: bigint): boolean {
  return sizeBytes >= fragmentedBytesMin && inUseBytes * 2n < sizeBytes;
}

function fragmented(facts: Facts): Outcome {
  return found(
    ...statuses(facts).map(([member, { dbSize, dbSizeInUse }]): Finding | undefined => {
      if (!isFragmented(dbSize, dbSizeInUse)) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} uses ${humanSize(dbSizeInUse)} of the ${humanSize(dbSize)} that its database takes`,
        meaning: "The rest is free, but counts for the quota, and belongs to no other program.",
        help: `'litectl defrag --endpoints ${word(member.endpoint ?? "")}' gives it back. The member does not answer meanwhile.`,
      };
    }),
  );
}

/** A cluster that was never compacted is small up to here. */
const neverCompactedRevisionsMin = 10_000;
/** An hour of five thousand writes a second is less. */
const keptRevisionsMax = 20_000_000;

function historyGrows(facts: Facts): Outcome {
  const unseen: Unseen[] = [];
  for (const [member, { header }] of statuses(facts)) {
    const compacted = compactRevisionOf(member);
    if (compacted === undefined) {
      unseen.push({ member: memberName(member), why: "it does not tell when it was compacted" });
      continue;
    }
    const isNever = compacted <= 0;
    const kept = Number(header?.revision ?? 0n) - Math.max(0, compacted);
    if (kept < (isNever ? neverCompactedRevisionsMin : keptRevisionsMax)) return nothing;
    return found({
      level: "warning",
      what: isNever
        ? `The history has never been compacted, and has ${grouped(kept)} revisions`
        : `${grouped(kept)} revisions have been written since the last compaction`,
      meaning: "The cluster keeps every old value, until its space has run out.",
      help:
        "Start the members with --auto-compaction-retention, such as 1h, so that they forget old values. " +
        `${compaction(facts)} does it once.`,
      helpAlone: quorumFirst,
    });
  }
  return { findings: [], unseen };
}

function compactRevisionOf({ hash, metrics }: MemberFacts): number | undefined {
  if (hash.kind === "known") return Number(hash.value.compactRevision);
  return metrics.kind === "known" ? metrics.value.sum("etcd_debugging_mvcc_compact_revision") : undefined;
}

const idleLeasesMax = 1_000;
const leasesMax = 100_000;

function leasesPileUp({ leases, keys }: Facts): Outcome {
  if (leases.kind === "unknown") return { findings: [], unseen: [{ why: leases.why }] };
  const idle = keys?.kind === "known" ? leases.value - keys.value : 0;
  if (idle < idleLeasesMax && leases.value < leasesMax) return nothing;
  const without = idle > 0 ? `, of which ${grouped(idle)} or more have no key` : "";
  return found({
    level: "warning",
    what: `There are ${grouped(leases.value)} leases${without}`,
    meaning:
      "A program grants leases and neither uses nor revokes them. They cost memory, and time when the leader changes.",
    help: "'litectl lease list' shows them, 'litectl lease timetolive ID --keys' what one is for. Share a lease among keys.",
  });
}

const fsyncSecondsMax = 0.1;
/** A single slow write says nothing: disks have hiccups. */
const slowWritesMin = 2;

/** What the disk has taken for each batch of the log, since the look began. */
function recentWrites({ writes }: Facts, { metrics, earlierMetrics }: MemberFacts): Answer<Observations> {
  if (metrics.kind === "unknown") return metrics;
  if (earlierMetrics.kind === "unknown") return earlierMetrics;
  const recent = metrics.value.since(earlierMetrics.value, "etcd_disk_wal_fsync_duration_seconds", fsyncSecondsMax);
  // With --unsafe-no-fsync nothing waits for the disk, whatever is written.
  return recent.count === 0 && writes.kind === "unknown"
    ? unknown(`nothing was written: ${writes.why}`)
    : known(recent);
}

function diskSlow(facts: Facts): Outcome {
  return ofEach(
    facts,
    (member) => recentWrites(facts, member),
    ({ count, above, bound }, member) => {
      if (above < slowWritesMin || above / count < 0.01) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${grouped(above)} of ${grouped(count)} writes to the disk of ${memberName(member)} have just taken more than ${inMs(bound)}`,
        meaning: "Every put waits for the disks of a majority, and a slow one can cost the leader its office.",
        help: "Give the log an SSD that nobody else keeps busy (--wal-dir). 'litectl check perf' measures the cluster.",
      };
    },
  );
}

const agreementMsMax = 150;

function networkSlow(facts: Facts): Outcome {
  if (facts.members.filter(({ isLearner }) => !isLearner).length < 2) return nothing;
  return ofEach(
    facts,
    // What keeps a member from agreeing with others is told by other checks.
    ({ agreementMs }) => (agreementMs.kind === "known" ? agreementMs : known(0)),
    (ms, member) => {
      if (ms < agreementMsMax) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `A read that ${memberName(member)} has to agree on with others takes ${Math.round(ms)} ms longer than one of its own data`,
        meaning: "Writes wait for a majority, and members that hear nothing of their leader elect another one.",
        help: "For members that are far apart: --heartbeat-interval of about the round trip, --election-timeout ten times that.",
      };
    },
  );
}

function inMs(seconds: number): string {
  return `${Math.round(seconds * 1_000)} ms`;
}

const electionsAnHourMax = 4;

function manyElections(facts: Facts): Outcome {
  return ofEach(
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
        what: `${memberName(member)} has seen ${grouped(changes)} leaders in ${hours < 2 ? "the last hour" : `${Math.round(hours)} hours`}`,
        meaning: "Nothing is written while there is no leader. Disks or network are too slow, or members restart.",
        help: "Look at disk-slow, network-slow and the members' logs; --heartbeat-interval and --election-timeout can be raised.",
      };
    },
  );
}

const openFilesShareMax = 0.8;

function filesRunOut(facts: Facts): Outcome {
  return ofEach(
    facts,
    ({ metrics }) => metrics,
    (metrics, member) => {
      const open = metrics.sum("os_fd_used") ?? 0;
      const limit = metrics.sum("os_fd_limit") ?? Infinity;
      if (open / limit < openFilesShareMax) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} has ${grouped(open)} files open, and may have ${grouped(limit)}`,
        meaning: "Each connection takes one. When they have run out, nobody can connect.",
        help: "Raise the limit (LimitNOFILE in systemd), or find out who has so many connections.",
      };
    },
  );
}

/** Of what a page tells, which is cut to seconds and may have been under way for a while. */
const clockMsMax = 3_000;

/** The members' clocks are compared with the middle one of them, so that it is told if this machine's is wrong. */
function clockOff(facts: Facts): Outcome {
  const ahead = facts.members.flatMap(({ clockAheadMs }) =>
    clockAheadMs.kind === "known" ? [clockAheadMs.value] : [],
  );
  const middle = middleOf(ahead);
  const members = ofEach(
    facts,
    ({ clockAheadMs }) => clockAheadMs,
    (aheadMs, member) => {
      return clockFinding(
        `The clock of ${memberName(member)}`,
        aheadMs - middle,
        "that of another member",
        memberName(member),
      );
    },
  );
  const own = clockFinding(
    "The clock of this machine",
    -middle,
    ahead.length > 1 ? "those of the members" : "that of the member",
  );
  return { ...members, findings: [...members.findings, ...found(own).findings] };
}

/** Of two in the middle, the one that is closer to this machine's clock. */
function middleOf(aheadMs: readonly number[]): number {
  const sorted = aheadMs.toSorted((left, right) => left - right);
  const [low = 0, high = 0] = [sorted[Math.floor((sorted.length - 1) / 2)], sorted[Math.floor(sorted.length / 2)]];
  return Math.abs(low) < Math.abs(high) ? low : high;
}

function clockFinding(whose: string, aheadMs: number, others: string, member?: string): Finding | undefined {
  if (Math.abs(aheadMs) <= clockMsMax) return undefined;
  const seconds = grouped(Math.round(Math.abs(aheadMs) / 1_000));
  return {
    level: "warning",
    ...(member === undefined ? {} : { member }),
    what: `${whose} is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} ${others}`,
    meaning: "Logs cannot be compared, and certificates and tokens are valid too late or too long.",
    help: "Let a time service set it, such as chrony.",
  };
}

const dayMs = 86_400_000;
const certificateDaysMin = 30;
const certificateDaysCritical = 3;

function certificateExpires({ nowMs, members, ownCertificate }: Facts): Outcome {
  const unseen: Unseen[] = [];
  /** One certificate often serves several URLs, and an authority several certificates. */
  const places = new Map<string, { readonly certificate: Certificate; readonly urls: string[] }>();
  for (const member of members) {
    for (const { url, chain } of member.certificates) {
      if (chain.kind === "unknown" && answers(member)) {
        unseen.push({ member: memberName(member), why: `${url}: ${chain.why}` });
      }
      for (const certificate of chain.kind === "known" ? chain.value : []) {
        const name = `${certificate.subject} ${certificate.untilMs}`;
        const place = places.get(name) ?? { certificate, urls: [] };
        place.urls.push(url);
        places.set(name, place);
      }
    }
  }
  const shown = [...places.values()].map(({ certificate, urls }) => expiry(certificate, `at ${listed(urls)}`, nowMs));
  const own = ownCertificate === undefined ? undefined : expiry(ownCertificate, "of --cert", nowMs);
  return { ...found(...shown, own), unseen };
}

/** Certificates that live for days only are renewed late: a fifth of their life is enough for them. */
function expiry({ subject, fromMs, untilMs }: Certificate, where: string, nowMs: number): Finding | undefined {
  const leftDays = (untilMs - nowMs) / dayMs;
  const lifeDays = (untilMs - fromMs) / dayMs;
  if (leftDays > Math.min(certificateDaysMin, lifeDays / 5)) return undefined;
  const date = new Date(untilMs).toISOString().slice(0, 16).replace("T", " ");
  return {
    level: leftDays < Math.min(certificateDaysCritical, lifeDays / 10) ? "critical" : "warning",
    what: `The certificate "${subject}" ${where} ${leftDays < 0 ? "has expired" : "expires"}: ${date} UTC`,
    meaning: "From then on no connection is made that needs it.",
    help: "Put a new one into the same file. Servers and clients take it for their next connection, without a restart.",
  };
}

export const resourceChecks: readonly Check[] = [
  { name: "disk-full", needs: "more", look: diskFull },
  { name: "space-low", needs: "more", look: spaceLow },
  { name: "fragmented", needs: "api", look: withStatus(fragmented) },
  { name: "history-grows", needs: "more", look: withStatus(historyGrows) },
  { name: "leases-pile-up", needs: "api", look: leasesPileUp },
  { name: "certificate-expires", needs: "more", look: certificateExpires },
  { name: "disk-slow", needs: "more", look: diskSlow },
  { name: "network-slow", needs: "api", look: networkSlow },
  { name: "many-elections", needs: "more", look: manyElections },
  { name: "clock-off", needs: "more", look: clockOff },
  { name: "files-run-out", needs: "more", look: filesRunOut },
];
