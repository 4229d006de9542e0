/** The `doctor` checks of the machines and the network that the members run on. */
import { memberName } from "../members/member-name.js";
import type { Observations } from "../members/parse-metrics.js";
import { agreementMsMax, type Check, checkEachMember, found, grouped, isBlocked, noFindings } from "./check-support.js";
import {
  type Facts,
  type Fetched,
  type Finding,
  known,
  knownValue,
  type MemberFacts,
  type Outcome,
  unknown,
} from "./types.js";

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
  const ahead = facts.members.flatMap(({ clockAheadMs }) => knownValue(clockAheadMs) ?? []);
  const medianAheadMs = median(ahead);
  const members = checkEachMember(
    facts,
    ({ clockAheadMs }) => clockAheadMs,
    (aheadMs, member) =>
      clockFinding(`The clock of ${memberName(member)}`, aheadMs - medianAheadMs, "that of another member"),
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

function clockFinding(whose: string, aheadMs: number, others: string): Finding | undefined {
  if (Math.abs(aheadMs) <= clockSkewMsMax) return undefined;
  const seconds = grouped(Math.round(Math.abs(aheadMs) / 1_000));
  return {
    level: "warning",
    what: `${whose} is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} ${others}`,
    meaning:
      "Log timestamps cannot be correlated, and certificates and tokens become valid or expire at the wrong time.",
    help: "Synchronize the clock with an NTP service such as chrony.",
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

export const machineChecks: readonly Check[] = [
  { name: "disk-slow", needs: "more", run: diskSlow },
  { name: "network-slow", needs: "api", run: networkSlow },
  { name: "many-elections", needs: "more", run: manyElections },
  { name: "clock-off", needs: "more", run: clockSkew },
  { name: "local-dns-slow", needs: "more", run: localDnsSlow },
  { name: "files-run-out", needs: "more", run: fileDescriptorsLow },
];
