/**
 * Handling of nearly full disks in the Raft core. Raft's safety does not depend on this file: a follower that accepts no entries looks like
 * a lossy link, and a rejected proposal was never appended.
 *
 * Followers report low disk space in their heartbeat replies. The leader's heartbeats report whether a quorum has enough space. If a quorum
 * has space, members that are low on space pause replication. Otherwise those members keep writing into their remaining space, called the
 * reserve. The leader then rejects commands that would grow the state.
 *
 * A burst of writes can fill a small disk between two measurements of the free space. Each measurement therefore sets an allowance: the
 * number of bytes that may be written until the next measurement.
 */

import type { RaftState } from "./core-state.js";
import { majority } from "./membership.js";
import type { Progress } from "./progress.js";
import type { Entry, MemberId, QuorumSpace, RaftEvent, RejectReason } from "./types.js";

export function onDiskSpace(state: RaftState, event: Extract<RaftEvent, { kind: "diskSpace" }>): void {
  const { log } = state;
  // Subtract the entries that still have to be written or applied, because the measurement does not include them. A follower does not
  // subtract durable but uncommitted entries. Committing them may require further appends, which an exhausted allowance would block. The
  // leader's allowance blocks only commands that add data.
  const pendingBytes =
    state.role === "leader"
      ? log.bytesBetween(log.applied, log.lastIndex)
      : log.bytesBetween(log.applied, log.commit) + log.bytesBetween(log.stable, log.lastIndex);
  state.reserveBytes = event.reserveBytes === undefined ? undefined : event.reserveBytes - pendingBytes;
  state.allowanceBytes = (event.allowanceBytes ?? Number.POSITIVE_INFINITY) - pendingBytes;
}

/** Leader only: returns whether the responsive voters with disk space form a majority. */
export function quorumSpace(state: RaftState): QuorumSpace {
  const counts = { enough: 0, unknown: 0, low: 0, snapshot: 0, silent: 0 };
  for (const voter of state.membership.voters) counts[classifyVoterSpace(state, voter)] += 1;
  const needed = majority(state.membership.voters.length);
  const { enough, unknown, low, snapshot } = counts;
  if (enough >= needed) return "enough";
  if (enough + unknown >= needed || low === 0) return "unknown";
  // Report "short" only if a majority responds. Otherwise the leader is about to step down, and disk space is not the cause.
  return enough + unknown + low + snapshot >= needed ? "short" : "unknown";
}

/**
 * Classifies a voter by its disk space. A peer that needs a snapshot does not count as having space, because it acknowledges nothing until
 * it has the snapshot. The transfer can take a long time, and the snapshot may not fit on the peer's disk.
 */
function classifyVoterSpace(state: RaftState, voter: MemberId): "enough" | "unknown" | "low" | "snapshot" | "silent" {
  if (voter === state.id) return state.reserveBytes === undefined ? "enough" : "low";
  const peer = state.peers.get(voter);
  if (peer === undefined || isSilent(state, peer)) return "silent";
  if (peer.disk === "low" || peer.disk === "paused") return "low";
  return peer.behindLog ? "snapshot" : peer.disk;
}

function isSilent(state: RaftState, peer: Progress): boolean {
  return state.tickCount - peer.lastResponseTick >= state.config.electionTicks;
}

/** Leader only: returns the other voters that are responsive, have disk space and do not need a snapshot. */
export function votersWithSpace(state: RaftState): readonly MemberId[] {
  return state.membership.voters.filter((voter) => voter !== state.id && classifyVoterSpace(state, voter) === "enough");
}

/**
 * Leader only: returns the reason to reject this command for lack of space, if any. A leader that is low on space transfers leadership if a
 * quorum has enough space. While that is possible, the reason is "transferring", which makes the command wait for the next leader.
 */
export function spaceRefusal(state: RaftState, data: Uint8Array): RejectReason | undefined {
  const isShort = quorumSpace(state) === "short";
  const isLow = state.reserveBytes !== undefined;
  if (!isShort && !isLow && state.allowanceBytes > 0) return undefined;
  if (state.config.grows?.(data) !== true) return undefined;
  if (isShort) return "noSpace";
  return isLow ? "transferring" : "tooManyUnapplied";
}

/**
 * Whether this member has paused replication. A non-leader that is low on space pauses if the quorum does not need it, or if its reserve is
 * used up. A sole voter never pauses, even before it has elected itself. A paused member may serve reads before it has replayed its log,
 * and after a crash the state lacks the latest writes.
 */
export function isPaused({ role, isAlone, reserveBytes, needed }: RaftState): boolean {
  return reserveBytes !== undefined && role !== "leader" && !isAlone && (needed === false || reserveBytes <= 0);
}

/**
 * Follower only: whether to accept new entries. A member that is low on space normally accepts entries only if the quorum needs it. It also
 * accepts entries for one election timeout after its last proposal, so that its clients get the results of their in-flight writes.
 */
export function acceptsEntries(state: RaftState): boolean {
  const { reserveBytes, needed, tickCount, proposedAtTick, config } = state;
  if (reserveBytes === undefined) return state.allowanceBytes > 0;
  return reserveBytes > 0 && (needed === true || tickCount - proposedAtTick < config.electionTicks);
}

/** Follower only: subtracts the size of `entries` from the reserve and the allowance. Only the next measurement refills these budgets. */
export function spendSpace(state: RaftState, entries: readonly Entry[]): void {
  const bytes = entries.reduce((sum, { data }) => sum + data.length, 0);
  state.allowanceBytes -= bytes;
  if (state.reserveBytes !== undefined) state.reserveBytes -= bytes;
}

/**
 * Follower only: records whether the quorum needs this member, based on the `space` field of a heartbeat. A leader that runs an older
 * version omits the field. This member then assumes that it is needed.
 */
export function learnQuorumSpace(state: RaftState, space: QuorumSpace | undefined): void {
  if (space !== "unknown") state.needed = space !== "enough";
}
