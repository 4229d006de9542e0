/** Runs the `doctor` checks on the facts gathered from a cluster, and collects their findings and the checks that were skipped. */
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { deadlineText, errorText } from "../error-text.js";
import { fetchCopy, type Ranking, rankCopies } from "../members/best-copy.js";
import { silentMessage } from "../members/endpoint-probe.js";
import { lookUpHost } from "../members/host-lookup.js";
import { memberName } from "../members/member-name.js";
import { surveyMembers } from "../members/member-reachability.js";
import { OperationError } from "../operation-error.js";
import { addressChecks } from "./address-checks.js";
import { alarmChecks } from "./alarm-checks.js";
import { autoMaintenanceChecks } from "./auto-maintenance-checks.js";
import { backupChecks } from "./backup-checks.js";
import { describeSafeRevision, formatAge, formatSpan, toTimestamp } from "./backup-status.js";
import { listed } from "./check-support.js";
import { clientChecks } from "./client-checks.js";
import { consistencyChecks } from "./consistency-checks.js";
import { findWithoutLogin } from "./diagnosis-without-login.js";
import { expiryChecks } from "./expiry-checks.js";
import { gather } from "./gather-facts.js";
import { machineChecks } from "./machine-checks.js";
import { memberChecks } from "./member-checks.js";
import { peerCertificateCheck } from "./peer-certificate-check.js";
import { getQuorum, quorumChecks } from "./quorum-checks.js";
import { spaceChecks } from "./space-checks.js";
import { trustChecks } from "./trust-checks.js";
import type { Facts, Finding, SkippedCheck } from "./types.js";
import { writeChecks } from "./write-checks.js";

// Re-exported so that callers need only one dynamic import. Each dynamic import adds to the code that every command loads at startup.
export { separateStoresProblem } from "./separate-stores.js";

/** All checks. */
export const checks = [
  ...quorumChecks,
  ...alarmChecks,
  ...consistencyChecks,
  ...memberChecks,
  ...writeChecks,
  ...spaceChecks,
  ...expiryChecks,
  ...machineChecks,
  peerCertificateCheck,
  ...trustChecks,
  ...autoMaintenanceChecks,
  ...addressChecks,
  ...backupChecks,
  ...clientChecks,
];

export type Named<T> = T & { readonly name: string };

export interface Diagnosis {
  /** Critical findings first. */
  readonly findings: readonly Named<Finding>[];
  readonly unseen: readonly Named<SkippedCheck>[];
  /** The number of members, or 0 if unknown. */
  readonly memberCount: number;
  /** True if the diagnosis is inconclusive: a check that needs only the gRPC API was skipped, so the cluster cannot be declared healthy. */
  readonly isOpen: boolean;
  /** The newest write that can be restored from the continuous backup, if there is one. */
  readonly backup?: SafeWrite | undefined;
  /** Set if there is no quorum. */
  readonly recovery?: Ranking;
}

interface SafeWrite {
  readonly revision: bigint;
  readonly isRevisionMin: boolean;
  /** RFC 3339, or null if unknown. */
  readonly time: string | null;
  readonly lagMs: bigint;
  readonly sentence: string;
  /** Problems that no longer hold up the backup, such as a past gap. They do not count as findings. */
  readonly earlierProblems: readonly string[];
  /** These do not count as findings either, because the backup is healthy despite them. */
  readonly warnings: readonly string[];
}

/** Gathers facts and runs all checks. Throws OperationError if no endpoint returns the member list. */
export async function examine(cluster: ConnectedCluster): Promise<Diagnosis> {
  const facts = await gather(cluster);
  // A restarted member that waits for a quorum responds only to HTTP, so it has no `endpoint`.
  const members = facts.members.flatMap((member) => {
    const endpoint = member.endpoint ?? member.urls[0]?.url;
    return endpoint === undefined ? [] : { endpoint, name: `${memberName(member)} (${endpoint})` };
  });
  return await withRecovery(cluster, diagnose(facts), members);
}

async function withRecovery(
  cluster: ConnectedCluster,
  diagnosis: Diagnosis,
  members: readonly { readonly endpoint: string; readonly name: string }[],
): Promise<Diagnosis> {
  if (!diagnosis.findings.some(({ name }) => name === "no-quorum")) return diagnosis;
  const copies = await Promise.all(members.map(({ endpoint, name }) => fetchCopy(cluster, endpoint, name)));
  const unlisted = { name: "the other members", position: "add them to --endpoints" };
  return {
    ...diagnosis,
    recovery: rankCopies([...copies, ...(diagnosis.memberCount > copies.length ? [unlisted] : [])]),
  };
}

/** Returns the error to report for `failure`. A login times out if the members accept connections but wait for a quorum, or if DNS is slow. */
async function explainFailure(cluster: ConnectedCluster, failure: unknown): Promise<unknown> {
  if (errorText(failure) !== deadlineText) return failure;
  const lookups = await Promise.all(cluster.endpoints.map((endpoint) => lookUpHost(cluster.web(endpoint).url)));
  const dnsProblems = lookups.flatMap(({ problem, slow }) => problem ?? (slow === undefined ? [] : `the ${slow.text}`));
  if (dnsProblems.length === lookups.length)
    return new OperationError("failed", `${deadlineText}: ${dnsProblems[0]}; fix DNS, or raise --dial-timeout`);
  try {
    await surveyMembers({ cluster, timeoutMs: cluster.deadline().timeoutMs });
    return failure;
  } catch (error) {
    if (!(error instanceof OperationError)) throw error;
    return error.message.includes(silentMessage) ? error : failure;
  }
}

/** Runs the checks that need no login, after `failure` has prevented the others. Throws if they do not explain it. */
export async function examineWithoutLogin(
  cluster: ConnectedCluster,
  failure: unknown,
  isLoginFailure: boolean,
): Promise<Diagnosis> {
  const hasTimedOut = isLoginFailure && /deadline exceeded|request timed out/.test(errorText(failure));
  const found = await findWithoutLogin(cluster, hasTimedOut);
  if (found === undefined) throw await explainFailure(cluster, failure);
  if (found.findings[0]?.name === "writes-fail") {
    // This finding names no cause, so prefer one on the client's side.
    const explained = await explainFailure(cluster, failure);
    if (explained !== failure) throw explained;
  }
  const skipped = checks.filter(({ name }) => !found.findings.some((finding) => finding.name === name));
  const unseen = skipped.map(({ name }) => ({ name, why: "not logged in" }));
  const members = [...new Set(cluster.endpoints)].map((endpoint) => ({ endpoint, name: endpoint }));
  return await withRecovery(cluster, { ...found, unseen, isOpen: true }, members);
}

const outages: ReadonlySet<string> = new Set([
  "no-quorum",
  "no-leader",
  "disk-full",
  "disk-stalled",
  "apply-slow",
  "writes-fail",
]);

export function diagnose(facts: Facts): Diagnosis {
  const outcomes = checks.map(({ name, needs, run }) => ({ name, needs, ...run(facts) }));
  const lacksQuorum = getQuorum(facts).state === "lost";
  const findings = outcomes.flatMap(({ name, findings: found }) => {
    return found.map(({ helpWithoutQuorum, ...finding }) => {
      return {
        name,
        ...finding,
        ...(lacksQuorum && helpWithoutQuorum !== undefined ? { help: helpWithoutQuorum } : {}),
      };
    });
  });
  const skipped = outcomes.flatMap(({ name, unseen }) => unseen.map((one) => ({ name, ...one })));
  // A request that fails during a reported outage is a consequence of that outage.
  const isExplained = ({ member }: SkippedCheck): boolean =>
    findings.some(({ name, member: affected }) => outages.has(name) && (affected === undefined || affected === member));
  const failed = new Set(skipped.filter((one) => one.isFailure === true && !isExplained(one)));
  return {
    findings: [
      ...findings.filter(({ level }) => level === "critical"),
      ...findings.filter(({ level }) => level === "warning"),
      ...describeFailures([...failed]),
    ],
    unseen: skipped.filter((one) => !failed.has(one)),
    memberCount: facts.members.length,
    isOpen: outcomes.some(({ needs, unseen }) => needs === "api" && unseen.length > 0),
    backup: facts.backup?.kind === "known" ? findSafeWrite(facts.backup.value.state, facts.nowMs) : undefined,
  };
}

/** Returns one finding for each request that failed, with the checks that needed its response. */
function describeFailures(failed: readonly Named<SkippedCheck>[]): readonly Named<Finding>[] {
  const requests = new Map(failed.map((one) => [JSON.stringify([one.member, one.why]), one]));
  return [...requests.values()].map(({ member, why }) => {
    const names = new Set(failed.filter((one) => one.member === member && one.why === why).map(({ name }) => name));
    return {
      name: "check-failed",
      level: "warning",
      ...(member === undefined ? {} : { member }),
      what: `A request to ${member ?? "the cluster"} failed: ${why}`,
      meaning: `The requests of other clients may fail too. These checks did not run: ${listed([...names])}.`,
      help: "Check the member's log and the network to it. If a large cluster only needs more time, raise --command-timeout.",
    };
  });
}

function findSafeWrite(state: BackupState, nowMs: number): SafeWrite | undefined {
  const { safeRevision: revision, safeTimeMs, lagMs, warnings } = state;
  if (revision === 0n) return undefined;
  const time = toTimestamp(safeTimeMs);
  const age = time === null ? "" : `, as of ${formatAge(safeTimeMs, nowMs)}`;
  const sentence = `The newest write in the backup is ${describeSafeRevision(state)}${age}; the lag is ${formatSpan(Number(lagMs))}.`;
  const earlierProblems = state.problems.filter(({ resolved }) => resolved).map(({ message }) => message);
  return { revision, isRevisionMin: state.safeRevisionOrLater, time, lagMs, sentence, earlierProblems, warnings };
}
