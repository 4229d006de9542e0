/** The `Check` type, and the functions that checks use to iterate over members and format findings. */

import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { byteText } from "../../base/go/go-formats.js";
import { keyBytes } from "../../base/keys/keys.js";
import { humanSize } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { Hotspot } from "../keys/hotspots.js";
import type { Counts } from "../keys/usage.js";
import { memberName } from "../members/member-name.js";
import {
  type Facts,
  type Fetched,
  type Finding,
  known,
  type MemberFacts,
  type Outcome,
  type Unknown,
  unknown,
} from "./types.js";

/** A `doctor` check. It is a pure function of the facts, which are the data that `doctor` has collected from the cluster beforehand. */
export interface Check {
  /** The check's ID. Scripts rely on it, so it must not change. */
  readonly name: string;
  /**
   * The data that the check needs: "api" for the gRPC API only, or "more" for other data as well, such as /metrics. The cluster can be
   * declared healthy even if a "more" check is skipped.
   */
  readonly needs: "api" | "more";
  readonly run: (facts: Facts) => Outcome;
}

export const noFindings: Outcome = { findings: [], unseen: [] };

export function found(...findings: readonly (Finding | undefined)[]): Outcome {
  return { findings: findings.filter((finding) => finding !== undefined), unseen: [] };
}

/** Calls `evaluate` for each of these members, and attributes the finding to that member. */
export function findPerMember(
  members: readonly MemberFacts[],
  evaluate: (member: MemberFacts) => Finding | undefined,
): Outcome {
  const findings = members.map((member) => {
    const finding = evaluate(member);
    if (finding === undefined) return undefined;
    const { level, ...texts } = finding;
    return { level, member: memberName(member), ...texts };
  });
  return found(...findings);
}

/** Returns the outcome of a check that lacks a fact. `diagnose` turns it into a finding if a request has failed. */
export function skipped({ why, isFailure }: Unknown, member?: string): Outcome {
  const unseen = { ...(member === undefined ? {} : { member }), why, ...(isFailure ? { isFailure } : {}) };
  return { findings: [], unseen: [unseen] };
}

/** Returns the sum of a member's metric, or undefined if the metric is unknown. */
export function metricOf({ metrics }: Pick<MemberFacts, "metrics">, name: string): number | undefined {
  return metrics.kind === "known" ? metrics.value.sum(name) : undefined;
}

/**
 * Calls `evaluate` for each responding member, passing the value that `getFact` returns for that member. Members that do not respond are
 * reported by another check.
 */
export function checkEachMember<T>(
  { members }: Facts,
  getFact: (member: MemberFacts) => Fetched<T>,
  evaluate: (value: T, member: MemberFacts) => Finding | undefined = () => undefined,
): Outcome {
  const outcomes = members.filter(isResponding).map((member): Outcome => {
    const fact = getFact(member);
    if (fact.kind === "known") return findPerMember([member], () => evaluate(fact.value, member));
    return skipped(fact, memberName(member));
  });
  return {
    findings: outcomes.flatMap(({ findings }) => findings),
    unseen: outcomes.flatMap(({ unseen }) => unseen),
  };
}

export const getStatus = ({ status }: MemberFacts): MemberFacts["status"] => status;

export function isResponding({ endpoint }: MemberFacts): boolean {
  return endpoint !== undefined;
}

/**
 * Wraps a check that needs each member's status. If a member responds but its status is unavailable, the check is reported as skipped for
 * that member.
 */
export function withStatus(run: Check["run"]): Check["run"] {
  return (facts) => {
    const { findings, unseen } = run(facts);
    const silent = checkEachMember(facts, getStatus);
    return { findings, unseen: [...silent.unseen, ...unseen] };
  };
}

/** Returns the members whose status is known. */
export function statuses({ members }: Facts): readonly (readonly [member: MemberFacts, status: StatusResponse])[] {
  return members.flatMap((member) => (member.status.kind === "known" ? [[member, member.status.value] as const] : []));
}

/** Returns the highest commit index that any member reports. */
export function highestCommitIndex(members: readonly MemberFacts[]): bigint {
  const indexes = members.flatMap(({ status }) => (status.kind === "known" ? [status.value.raftIndex] : []));
  return indexes.reduce((newest, one) => (one > newest ? one : newest), 0n);
}

export function knownRevisions(members: readonly Pick<MemberFacts, "status">[]): readonly bigint[] {
  return members.flatMap(({ status }) => (status.kind === "known" ? [status.value.header?.revision ?? 0n] : []));
}

/** Returns the command that compacts all history. */
export function compactionCommand(facts: Facts): string {
  const revisions = knownRevisions(facts.members);
  return `'litectl compaction ${revisions.reduce((newest, one) => (one > newest ? one : newest), 0n)}'`;
}

export function freeSpaceAdvice(facts: Facts): string {
  return (
    `Run ${compactionCommand(facts)} to discard old revisions and 'litectl defrag --cluster' to reclaim their space. If that ` +
    "is not enough, restart the members with a larger --quota-backend-bytes."
  );
}

/** Returns the last step of replacing a member, as a clause. A managed cluster refuses `member add`. */
export function rejoinAdvice({ isManaged }: Facts): string {
  return isManaged === true
    ? "start it with 'litecd join' and an empty data directory"
    : "add it again with an empty data directory";
}

/** A 1 472-byte payload fills a packet of 1 500 bytes. */
export const mtuAdvice =
  "Test the MTU between the members' machines with 'ping -M do -s 1472 HOST' (the interface's MTU minus 28). If that fails, " +
  "lower the MTU with 'ip link set dev DEVICE mtu BYTES'.";

const stalledSecondsMin = 2;

/** Returns for how long a member's disk has stalled, or undefined if it has not. Installing a snapshot is a long write, but no stall. */
export function stalledSeconds(member: Pick<MemberFacts, "metrics">): number | undefined {
  const seconds = metricOf(member, "litecd_disk_write_pending_seconds") ?? 0;
  const isInstalling = metricOf(member, "etcd_server_snapshot_apply_in_progress_total") === 1;
  return seconds < stalledSecondsMin || isInstalling ? undefined : seconds;
}

/** Returns for how long a member has been applying the same entries, or undefined if that is not long. */
export function slowApplySeconds(member: Pick<MemberFacts, "metrics">): number | undefined {
  const seconds = metricOf(member, "litecd_apply_pending_seconds") ?? 0;
  return seconds < stalledSecondsMin ? undefined : seconds;
}

/** Returns the number of expensive requests in the last minute, or undefined unless there were several. One large delete is normal. */
export function repeatedLongApplies(member: Pick<MemberFacts, "metrics">): number | undefined {
  const count = metricOf(member, "litecd_recent_long_applies") ?? 0;
  return count < 2 ? undefined : count;
}

/** The delay of a linearizable read, compared with a serializable read, that counts as slow. */
export const agreementMsMax = 150;

/** Whether the member's linearizable test reads were slow or failed while it applied slow requests. Also works with etcd's metrics. */
export function readsWaitedForApply({ isLearner, agreementMs, metrics, earlierMetrics }: MemberFacts): boolean {
  if (isLearner || metrics.kind === "unknown" || earlierMetrics.kind === "unknown") return false;
  if (metricOf({ metrics }, "etcd_server_has_leader") === 0) return false;
  if (agreementMs.kind === "known" && agreementMs.value < agreementMsMax) return false;
  const slowerThan = (seconds: number): number =>
    metrics.value.since(earlierMetrics.value, "etcd_server_apply_duration_seconds", seconds).above;
  return slowerThan(0.1) > 0 || slowerThan(0.003) >= 50;
}

/** Whether `disk-stalled` or `apply-slow` reports the member, and so explains its other symptoms. */
export function isBlocked(member: MemberFacts): boolean {
  // Past requests explain nothing once the member has lost its leader.
  const wasBusy = repeatedLongApplies(member) !== undefined && metricOf(member, "etcd_server_has_leader") !== 0;
  return wasBusy || (stalledSeconds(member) ?? slowApplySeconds(member)) !== undefined || readsWaitedForApply(member);
}

/** Returns the hexadecimal IDs of the members that have reported to their peers that they, or the leader, lost log entries. */
export function membersWithLostEntries(
  peers: readonly Pick<MemberFacts, "metrics">[],
  lostBy?: "peer" | "leader",
): ReadonlySet<string> {
  const matching = new RegExp(`lost_by="${lostBy ?? ""}`);
  const reports = peers.flatMap(({ metrics }) =>
    metrics.kind === "known" ? [...metrics.value.byLabel("litecd_peer_entries_lost", "Remote", matching)] : [],
  );
  return new Set(reports.filter(([, value]) => value === 1).map(([id]) => id));
}

export function describeLostEntries(name: string): string {
  return `${name} has lost log entries that it had acknowledged, and refuses to start. Its disk was probably emptied, or restored from an older copy`;
}

/** A member that has lost entries cannot help to restore the quorum. */
export const rolledBackWithoutQuorumAdvice =
  "Keep its data directory for now. Start the other missing members, if they have their data. If too few members with intact " +
  "disks are left for a quorum, restart one of those with --force-new-cluster.";

/** Returns a finding for each member that has reported committed entries that the leader lacks. */
export function lostWrites(
  peers: readonly Pick<MemberFacts, "metrics">[],
  name: (id: string) => string,
): readonly Finding[] {
  return [...membersWithLostEntries(peers, "leader")].map(name).map((member) => ({
    level: "critical",
    member,
    what: `Member ${member} has acknowledged writes that the leader lacks, and does not serve`,
    meaning:
      "The other members serve without those writes, probably because disks were emptied, or restored from an older copy.",
    help:
      `Do not empty the data directory of ${member}. To keep its writes, save the newer ones with 'litectl export', stop all ` +
      `members, and start ${member} with --force-new-cluster. To give its writes up, replace ${member}.`,
  }));
}

/** The advice to show when a fix needs a quorum but the cluster has lost its quorum. */
export const restoreQuorumAdvice = "Fixing this requires a quorum, so restart the missing members first.";

/** Returns the fraction of its quota that a member uses. The value is undefined if usage is below the warning threshold. */
export function highQuotaUsage({ status, metrics }: MemberFacts): Fetched<number | undefined> {
  const quota = getQuota({ status, metrics });
  if (status.kind === "unknown") return status;
  if (quota.kind === "unknown") return quota;
  const share = Number(countedSize(status.value, metrics)) / quota.value;
  return known(share >= 0.8 ? share : undefined);
}

/** Whether the member runs with `--auto-maintenance`. Only its metrics report that. */
export function hasAutoMaintenance({ metrics }: Pick<MemberFacts, "metrics">): boolean {
  return metricOf({ metrics }, "litecd_auto_maintenance") === 1;
}

/** Returns the size that counts against a member's quota. */
export function countedSize({ dbSize, dbSizeInUse }: StatusResponse, metrics: MemberFacts["metrics"]): bigint {
  if (!hasAutoMaintenance({ metrics })) return dbSize;
  // The metric leaves out the tombstones that do not count.
  return BigInt(Math.round(metricOf({ metrics }, "litecd_quota_used_bytes") ?? Number(dbSizeInUse)));
}

/** The advice for a full store with `--auto-maintenance`, where compaction and defragmentation need no operator. */
export const deleteKeysAdvice =
  "Delete keys that you do not need, enlarge the disks, or restart the members with a larger --quota-backend-bytes.";

/** Returns a member's quota in bytes. Servers before 3.6 report the quota only in their metrics. */
export function getQuota({ status, metrics }: Pick<MemberFacts, "status" | "metrics">): Fetched<number> {
  if (status.kind === "unknown") return status;
  if (status.value.dbSizeQuota > 0n) return known(Number(status.value.dbSizeQuota));
  if (metrics.kind === "unknown") return metrics;
  const quota = metrics.value.sum("etcd_server_quota_backend_bytes") ?? 0;
  return quota > 0 ? known(quota) : unknown("the member does not report its quota");
}

/** Returns a sentence that lists the largest prefixes, or an empty string if they are unknown. */
export function describeLargestPrefixes({ hotspots }: Facts): string {
  const command = "'litectl tree --sort history'";
  if (hotspots?.kind !== "known") return hotspots === undefined ? "" : ` To see what fills the store, run ${command}.`;
  const { measure, total, largest, busiest } = hotspots.value;
  const large = listed(largest.map((spot) => `${shortened(spot)} (${spaceText(spot)})`));
  const busy = listed(busiest.map((spot) => `${shortened(spot)} (${grouped(spot.changes)})`));
  const parts = [
    ` As ${measure}, the keys and their history take ${spaceText(total)}.`,
    largest.length === 0 ? "" : ` The largest parts are ${large}.`,
    busiest.length === 0
      ? ""
      : ` Of ${grouped(total.changes)} changes since the last compaction, the most are in ${busy}.`,
  ];
  return `${parts.join("")} See ${command}.`;
}

function spaceText({ historyBytes, liveBytes }: Counts): string {
  return `${humanSize(BigInt(historyBytes))}, ${humanSize(BigInt(liveBytes))} of it live`;
}

const prefixLengthMax = 128;

function shortened({ name }: Hotspot): string {
  const prefix = byteText(keyBytes(name));
  return prefix.length > prefixLengthMax ? `${shellQuote(prefix.slice(0, prefixLengthMax))}...` : shellQuote(prefix);
}

/** Joins names into a list: "m1", "m1 and m2", "m1, m2 and m3". */
export function listed(names: readonly string[]): string {
  const last = names.at(-1) ?? "";
  return names.length < 2 ? last : `${names.slice(0, -1).join(", ")} and ${last}`;
}

/** Formats a number with thousands separators. */
export function grouped(count: number | bigint): string {
  return count.toLocaleString("en-US");
}

export function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

/** Formats a Unix time in ms: "2026-06-21 12:00 UTC". */
export function formatUtc(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
