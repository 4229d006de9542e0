/**
 * Validation of membership changes. The checks run in the same order as in etcd and fail with the same errors. They are pure functions. The
 * leader calls them only while no earlier change is pending, so a change that passes is still valid when it is applied.
 */
import { createHash } from "node:crypto";
import { status, WireError, type WireStatus } from "../../../../proto/status.js";
import { majority } from "../../raft/membership.js";
import type { MembershipChange } from "../../raft/types.js";
import type { CommandBody, Member } from "../../state/types.js";
import type { ReconfigurationRules } from "../options.js";

/** A requested membership change. The id of an added member is generated unless the request has one. */
export type ChangeRequest =
  | { readonly kind: "add"; readonly peerUrls: readonly string[]; readonly learner: boolean; readonly id?: bigint }
  | { readonly kind: "remove"; readonly id: bigint }
  | { readonly kind: "update"; readonly id: bigint; readonly peerUrls: readonly string[] }
  | { readonly kind: "promote"; readonly id: bigint };

/** A validated membership change, ready to be proposed. */
export interface PreparedChange {
  readonly change: MembershipChange;
  readonly body: CommandBody;
}

export interface ClusterStatus {
  readonly members: readonly Member[];
  readonly isRemoved: (id: bigint) => boolean;
  readonly self: bigint;
  readonly rules: ReconfigurationRules;
  /** Returns how long a member has been active (connected and responding), in ms, or undefined if it is inactive. */
  readonly activeForMs: (id: bigint) => number | undefined;
  /** The leader's last index and each member's progress. Undefined if this member is not the leader. */
  readonly progress: LeaderProgress | undefined;
  /** Unix time in seconds, used to derive the id of a new member. */
  readonly nowSeconds: number;
}

interface LeaderProgress {
  readonly lastIndex: number;
  readonly of: (id: bigint) => PeerProgress | undefined;
}

export interface PeerProgress {
  /** The member's match index. */
  readonly match: number;
  /** Time since the member's last response. */
  readonly silentMs: number;
}

/** A member counts as healthy once it has been active for this long, as in etcd. */
const healthyMs = 5000;
/** The fraction of the log that a learner must have before it can be promoted, as in etcd. */
const promotionMatch = 0.9;
/**
 * Limits on the lag and the unresponsiveness of a learner that is being promoted. etcd does not have these limits. A new voter that is far
 * behind or unresponsive could delay the next commit.
 */
const promotionLagEntriesMax = 1000;
const promotionSilentMsMax = 5000;

/** Validates a change. Throws the same WireError as etcd if the change is not allowed. */
export function prepareChange(request: ChangeRequest, cluster: ClusterStatus): PreparedChange {
  switch (request.kind) {
    case "add":
      return add(request, cluster);
    case "remove":
      return remove(request.id, cluster);
    case "update":
      return update(request, cluster);
    case "promote":
      return promote(request.id, cluster);
  }
}

/** Runs the checks that need no leader, so that a member without a leader can reject a change immediately. */
export function checkHealth(request: ChangeRequest, cluster: ClusterStatus): void {
  if (!cluster.rules.strict) return;
  if (request.kind === "add") checkAdd(request, cluster);
  if (request.kind === "remove") checkRemove(request.id, cluster);
}

function add(request: Extract<ChangeRequest, { kind: "add" }>, cluster: ClusterStatus): PreparedChange {
  checkHealth(request, cluster);
  const { peerUrls, learner } = request;
  const id = request.id ?? newMemberId(peerUrls, cluster.nowSeconds);
  if (cluster.isRemoved(id)) fail(status.MemberNotFound);
  if (cluster.members.some((member) => member.id === id)) fail(status.MemberExist);
  refuseUsedUrls(cluster.members, peerUrls);
  const learners = cluster.members.filter((member) => member.learner).length;
  if (learner && learners + 1 > cluster.rules.learnersMax) fail(status.TooManyLearners);
  const value = { id, peerUrls: [...peerUrls], learner };
  return { change: { op: learner ? "addLearner" : "addVoter", member: id }, body: { $case: "memberAdd", value } };
}

function remove(id: bigint, cluster: ClusterStatus): PreparedChange {
  checkHealth({ kind: "remove", id }, cluster);
  requireMember(cluster, id);
  // The last voter can never be removed, even without strict checks.
  if (getVoters(cluster).every((voter) => voter.id === id)) fail(status.MemberNotEnoughStarted);
  return { change: { op: "remove", member: id }, body: { $case: "memberRemove", value: { id } } };
}

function update(request: Extract<ChangeRequest, { kind: "update" }>, cluster: ClusterStatus): PreparedChange {
  const { id, peerUrls } = request;
  requireMember(cluster, id);
  refuseUsedUrls(
    cluster.members.filter((member) => member.id !== id),
    peerUrls,
  );
  const value = { id, peerUrls: [...peerUrls] };
  return { change: { op: "update", member: id }, body: { $case: "memberUpdate", value } };
}

function promote(id: bigint, cluster: ClusterStatus): PreparedChange {
  const { progress } = cluster;
  if (progress === undefined) throw new WireError(status.NotLeader);
  const member = requireMember(cluster, id);
  const { match, silentMs } = getProgress(id, cluster.self, progress);
  if (match < progress.lastIndex * promotionMatch) fail(status.LearnerNotReady);
  if (!member.learner) fail(status.MemberNotLearner);
  if (progress.lastIndex - match > promotionLagEntriesMax) fail(status.LearnerNotReady);
  if (silentMs > promotionSilentMsMax) fail(status.LearnerNotReady);
  const voters = getVoters(cluster);
  // Add 1 for the learner. It has caught up, so it must have started.
  if (cluster.rules.strict && startedCount(voters) + 1 < majority(voters.length + 1))
    fail(status.MemberNotEnoughStarted);
  return { change: { op: "promote", member: id }, body: { $case: "memberPromote", value: { id } } };
}

function getProgress(id: bigint, self: bigint, { lastIndex, of }: LeaderProgress): PeerProgress {
  if (id === self) return { match: lastIndex, silentMs: 0 };
  return of(id) ?? { match: 0, silentMs: Infinity };
}

function checkAdd({ learner }: Extract<ChangeRequest, { kind: "add" }>, cluster: ClusterStatus): void {
  const voters = getVoters(cluster);
  const started = startedCount(voters);
  const quorum = majority(voters.length + 1);
  // A single-member cluster may always add a second voter, although that voter is needed for the quorum and has not started yet.
  const isSecondVoter = voters.length === 1 && started === 1;
  if (!learner && started < quorum && !isSecondVoter) fail(status.MemberNotEnoughStarted);
  if (voters.length >= 2 && activeCount(voters, cluster) < quorum) fail(status.Unhealthy);
}

function checkRemove(id: bigint, cluster: ClusterStatus): void {
  if (cluster.members.some((member) => member.id === id && member.learner)) return;
  const voters = getVoters(cluster);
  const remainingVoters = voters.filter((voter) => voter.id !== id);
  if (startedCount(remainingVoters) < majority(remainingVoters.length)) fail(status.MemberNotEnoughStarted);
  // An unreachable member is not part of the active quorum, so removing it is safe.
  if (id !== cluster.self && cluster.activeForMs(id) === undefined) return;
  const active = activeCount(voters, cluster);
  if (active - 1 < 1 + Math.floor((voters.length - 1) / 2)) fail(status.Unhealthy);
}

function fail(wireStatus: WireStatus): never {
  throw new WireError(wireStatus);
}

function getVoters({ members }: ClusterStatus): readonly Member[] {
  return members.filter(({ learner }) => !learner);
}

/** Counts the members that have started. A member has started once it has published its name. */
function startedCount(members: readonly Member[]): number {
  return members.filter(({ name }) => name !== "").length;
}

/** Counts this member and the peers that have been active for at least `healthyMs`. */
function activeCount(members: readonly Member[], { self, activeForMs }: ClusterStatus): number {
  return members.filter(({ id }) => id === self || (activeForMs(id) ?? 0) >= healthyMs).length;
}

function requireMember({ members }: ClusterStatus, id: bigint): Member {
  const member = members.find((candidate) => candidate.id === id);
  if (member === undefined) throw new WireError(status.MemberNotFound);
  return member;
}

function refuseUsedUrls(members: readonly Member[], peerUrls: readonly string[]): void {
  const used = new Set(members.flatMap((member) => member.peerUrls));
  if (peerUrls.some((url) => used.has(url))) fail(status.PeerURLExist);
}

/** Returns the id for a new member. As in etcd, the id is the first eight bytes of a SHA-1 hash over the sorted URLs and the time. */
function newMemberId(peerUrls: readonly string[], nowSeconds: number): bigint {
  const text = `${peerUrls.toSorted().join("")}${nowSeconds}`;
  return createHash("sha1").update(text).digest().readBigUInt64BE(0);
}
