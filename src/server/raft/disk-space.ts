/**
 * Handling of nearly full disks in the Raft core. Safety does not depend on any of it: a follower that accepts no entries looks like a
 * lossy link, and a rejected proposal was never appended.
 *
 * Followers report low space in heartbeat replies, and the leader's heartbeats report whether a quorum has space. If so, members that are
 * low on space pause replication. If not, they write into their reserve, and the leader rejects commands that grow the state.
 *
 * A burst of writes can fill a small disk between two measurements, so each measurement also limits the bytes that may be written until the
 * next one.
 */
import { majority } from "./membership.js";
import type { Progress } from "./progress.js";
import type { RaftState } from "./state.js";
import type { Entry, MemberId, QuorumSpace, RaftEvent, RejectReason } from "./types.js";

export function onDiskSpace(state: RaftState, event: Extract<RaftEvent, { kind: "diskSpace" }>): void {
  const { log } = state;
  // The measurement does not include entries that are yet to be written or applied. Durable entries that are waiting for a commit are not
  // subtracted, because committing them may take further entries.
  const pendingBytes = log.bytesBetween(log.applied, log.commit) + log.bytesBetween(log.stable, log.lastIndex);
  state.reserveBytes = event.reserveBytes;
  state.allowanceBytes = (event.allowanceBytes ?? Number.POSITIVE_INFINITY) - pendingBytes;
}

/** Leader only: returns whether the responsive voters with disk space form a majority. */
export function quorumSpace(state: RaftState): QuorumSpace {
  const counts = { enough: 0, unknown: 0, low: 0, snapshot: 0, silent: 0 };
  for (const voter of state.membership.voters) counts[spaceOfVoter(state, voter)] += 1;
  const needed = majority(state.membership.voters.length);
  const { enough, unknown, low, snapshot } = counts;
  if (enough >= needed) return "enough";
  if (enough + unknown >= needed || low === 0) return "unknown";
  // If no quorum responds at all, the leader is about to step down, and disk space is not the cause.
  return enough + unknown + low + snapshot >= needed ? "short" : "unknown";
}

/** A peer that needs a snapshot acknowledges nothing until it has one. That can take long, or the snapshot may not fit on its disk. */
function spaceOfVoter(state: RaftState, voter: MemberId): "enough" | "unknown" | "low" | "snapshot" | "silent" {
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
  return state.membership.voters.filter((voter) => voter !== state.id && spaceOfVoter(state, voter) === "enough");
}

/**
 * Leader only: returns the reason to reject this command for lack of space, if any. A leader that is low on space while others may have
 * enough is about to transfer leadership, so the command waits for the next leader.
 */
export function spaceRefusal(state: RaftState, data: Uint8Array): RejectReason | undefined {
  const isShort = quorumSpace(state) === "short";
  const isLow = state.reserveBytes !== undefined;
  if (!isShort && !isLow && state.allowanceBytes > 0) return undefined;
  if (state.config.grows?.(data) !== true) return undefined;
  if (isShort) return "noSpace";
  return isLow ? "transferring" : "tooManyUnapplied";
}

/** Whether this member has paused replication: it is low on space, and the quorum does not need it or its reserve is used up. */
export function isPaused({ role, reserveBytes, needed }: RaftState): boolean {
  return reserveBytes !== undefined && role !== "leader" && (needed === false || reserveBytes <= 0);
}

/**
 * Follower only: whether to accept new entries. A paused member keeps accepting them for one election timeout after its last proposal, so
 * that its clients get the results of their in-flight writes.
 */
export function acceptsEntries(state: RaftState): boolean {
  const { reserveBytes, needed, tickCount, proposedAtTick, config } = state;
  if (reserveBytes === undefined) return state.allowanceBytes > 0;
  return reserveBytes > 0 && (needed === true || tickCount - proposedAtTick < config.electionTicks);
}

/** Follower only: charges entries to the reserve and the allowance, which only the next measurement refills. */
export function spendSpace(state: RaftState, entries: readonly Entry[]): void {
  const bytes = entries.reduce((sum, { data }) => sum + data.length, 0);
  state.allowanceBytes -= bytes;
  if (state.reserveBytes !== undefined) state.reserveBytes -= bytes;
}

/** Follower only: records from a heartbeat whether the quorum needs this member. An older leader omits this and may need every voter. */
export function learnQuorumSpace(state: RaftState, space: QuorumSpace | undefined): void {
  if (space !== "unknown") state.needed = space !== "enough";
}
