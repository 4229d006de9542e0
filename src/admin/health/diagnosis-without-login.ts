/** Diagnoses a cluster when the login or the member list request fails. Uses only the metrics of the configured endpoints. */
import { describeShortage } from "../../base/files/disk-shortage.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { getDiskShortage, isPaused } from "../members/disk-shortage.js";
import { diagnoseConnection } from "../members/endpoint-probe.js";
import { describeLostQuorum, type EndpointMetrics, hasLeader, metricsAt } from "../members/leader-from-metrics.js";
import {
  describeLostEntries,
  lostWrites,
  membersWithLostEntries,
  mtuAdvice,
  rolledBackWithoutQuorumAdvice,
} from "./check-support.js";
import { peerCertificateCheck, rejectionsAtEndpoint } from "./peer-certificate-check.js";
import { forceNewClusterAdvice } from "./quorum-checks.js";
import { unusableLists } from "./trust-checks.js";
import { type Finding, unknown } from "./types.js";
import { slowApplyFinding, slowRequests, stalledDiskFinding } from "./write-checks.js";

type NamedFinding = Finding & { readonly name: string };

/**
 * Returns findings for endpoints that have no leader, are paused for lack of disk space or have an unusable revocation list, or else for a
 * login that timed out. Returns undefined if the login or member list request failed for another reason, such as a wrong password.
 */
export async function findWithoutLogin(
  cluster: ConnectedCluster,
  hasLoginTimedOut: boolean,
): Promise<{ readonly findings: readonly NamedFinding[]; readonly memberCount: number } | undefined> {
  const endpoints = [...new Set(cluster.endpoints)];
  const reports = await Promise.all(endpoints.map((endpoint) => probeEndpoint(cluster, endpoint)));
  const paused = reports.flatMap(pausedFindings);
  const leaderless = reports.filter((report) => hasLeader(report) === false && pausedFindings(report).length === 0);
  const lists = reports
    .flatMap((report) => unusableLists(report, report.endpoint))
    .map((finding) => ({ name: "revocation-list", ...finding }));
  const isUnexplained = paused.length === 0 && leaderless.length === 0 && lists.length === 0;
  if (isUnexplained && !(hasLoginTimedOut && reports.some(hasLeader))) return undefined;
  const lostQuorum = leaderless.length === 0 ? undefined : describeLostQuorum(reports);
  const leaders = lostQuorum === undefined ? leaderless.map(partitionedFinding) : [noQuorum(lostQuorum)];
  const certificates = leaderless
    .flatMap(({ endpoint, metrics }) => rejectionsAtEndpoint(endpoint, metrics))
    .map((finding) => ({ name: peerCertificateCheck.name, ...finding }));
  return {
    findings: [
      ...(isUnexplained ? slowLoginFindings(reports) : leaders),
      ...lists,
      ...certificates,
      ...rolledBackFindings(reports),
      ...lostWrites(reports, String).map((finding) => ({ name: "writes-lost", ...finding })),
      ...paused,
      ...reports.flatMap(unreachableFindings),
    ],
    memberCount: Math.max(...reports.map(memberCountAt)),
  };
}

async function probeEndpoint(cluster: ConnectedCluster, endpoint: string): Promise<EndpointMetrics> {
  const web = cluster.web(endpoint);
  const report = await metricsAt(endpoint, web, cluster.deadline().timeoutMs);
  const problem = report.metrics.kind === "unknown" ? await diagnoseConnection(web.url) : undefined;
  return problem === undefined ? report : { endpoint, metrics: unknown(problem) };
}

/** Returns the number of members that an endpoint reports in its metrics. Returns 0 if the metric is missing, as it is in etcd 3.4. */
function memberCountAt({ metrics }: EndpointMetrics): number {
  return (metrics.kind === "known" ? metrics.value.sum("etcd_network_known_peers") : undefined) ?? 0;
}

function noQuorum(what: string): NamedFinding {
  return {
    name: "no-quorum",
    level: "critical",
    what,
    meaning: "Writes, linearizable reads and logins fail until a majority of the members is connected.",
    help: `Start the missing members and check the network between the members. If a majority is permanently lost, ${forceNewClusterAdvice}`,
  };
}

function partitionedFinding({ endpoint }: EndpointMetrics): NamedFinding {
  return {
    name: "no-leader",
    level: "critical",
    what: `${endpoint} reports no leader, although other endpoints report a leader`,
    meaning: "The member is partitioned from the others. Its clients cannot write or log in.",
    help: "Check this member's log and the network between the members.",
  };
}

/** A login is a write, so it times out for the same reasons. */
function slowLoginFindings(reports: readonly EndpointMetrics[]): readonly NamedFinding[] {
  const causes = Object.entries({ "disk-stalled": stalledDiskFinding, "apply-slow": slowApplyFinding }).flatMap(
    ([name, find]) =>
      reports.flatMap((report) => find(report, report.endpoint) ?? []).map((finding) => ({ name, ...finding })),
  );
  if (causes.some(({ level }) => level === "critical")) return causes;
  return [
    {
      name: "writes-fail",
      level: "critical",
      what: "The login timed out, although the cluster has a leader",
      meaning: "A login is a write. Expensive requests may delay all writes, or the network may drop large packets.",
      help: `Try a longer --dial-timeout. ${slowRequests} ${mtuAdvice}`,
    },
    ...causes,
  ];
}

function rolledBackFindings(reports: readonly EndpointMetrics[]): readonly NamedFinding[] {
  return [...membersWithLostEntries(reports, "peer")].map((id) => ({
    name: "member-rolled-back",
    level: "critical",
    what: describeLostEntries(`Member ${id}`),
    meaning: "The member does not count towards the quorum, and must be replaced.",
    help: rolledBackWithoutQuorumAdvice,
  }));
}

function pausedFindings({ endpoint, metrics }: EndpointMetrics): readonly NamedFinding[] {
  const member = { status: unknown("not logged in"), metrics };
  const shortage = isPaused(member) ? getDiskShortage(member) : undefined;
  if (shortage === undefined) return [];
  return [
    {
      name: "disk-full",
      level: "critical",
      what: `The member at ${endpoint} is paused because its disk is nearly full: ${describeShortage(shortage)}`,
      meaning: "The member accepts no writes or logins, and does not count towards the quorum.",
      help: "Free up space on the member's disk. The member then resumes automatically.",
    },
  ];
}

function unreachableFindings({ endpoint, metrics }: EndpointMetrics): readonly NamedFinding[] {
  if (metrics.kind === "known") return [];
  return [
    {
      name: "endpoint-silent",
      level: "warning",
      what: `${endpoint} is not responding: ${metrics.why}`,
      meaning: "If this endpoint is a member, the cluster may need it for a quorum.",
      help: 'Read the end of the member\'s log. Unless it shows "replace this member" or "acknowledged writes", restart the member.',
    },
  ];
}
