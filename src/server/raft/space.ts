/**
 * What the core does about disks that are nearly full. Safety rests on none of it: a follower that takes no entries
 * looks like a link that loses them, and a refused proposal was never appended.
 *
 * Followers report a shortage in their heartbeat replies, and the leader's heartbeats report whether a quorum has
 * space. While one has, members that are low on space pause. While none has, they write to their reserve, and the leader
 * refuses the commands that make the state grow.
 *
 * A burst of writes can fill a small disk between two measurements, so each measurement also limits the bytes that may
 * be written until the next.
 */
import { majority } from "./membership.js";
import type { Progress } from "./progress.js";
import type { RaftState } from "./state.js";
import type { Entry, MemberId, QuorumSpace, RaftEvent, RejectReason } from "./types.js";

export function onDiskSpace(state: RaftState, event: Extract<RaftEvent, { kind: "diskSpace" }>): void {
  const { log } = state;
  // The measurement misses entries on their way to the disk. Those that wait for a commit are not counted: the commit
  // may need further entries.
  const pendingBytes = log.bytesBetween(log.applied, log.commit) + log.bytesBetween(log.stable, log.lastIndex);
  state.reserveBytes = event.reserveBytes;
  state.allowanceBytes = (event.allowanceBytes ?? Number.POSITIVE_INFINITY) - pendingBytes;
}

/** Leader: whether the voters that respond and have space are a majority. */
export function quorumSpace(state: RaftState): QuorumSpace {
  const counts = { enough: 0, unknown: 0, low: 0, snapshot: 0, silent: 0 };
  for (const voter of state.membership.voters) counts[spaceOfVoter(state, voter)] += 1;
  const needed = majority(state.membership.voters.length);
  const { enough, unknown, low, snapshot } = counts;
  if (enough >= needed) return "enough";
  if (enough + unknown >= needed || low === 0) return "unknown";
  // Without a quorum of any kind the leader is about to step down, and space is not the reason.
  return enough + unknown + low + snapshot >= needed ? "short" : "unknown";
}

/** A peer that needs a snapshot acknowledges nothing until it has one, which may take long or not fit on its disk. */
function spaceOfVoter(state: RaftState, voter: MemberId): "enough" | "unknown" | "low" | "snapshot" | "silent" {
  if (voter === state.id) return state.reserveBytes === undefined ? "enough" : "low";
  const peer = state.peers.get(voter);
  if (peer === undefined || isSilent(state, peer)) return "silent";
  if (peer.disk === "low" || peer.disk === "paused") return "low";
  return peer.behindLog ? "snapshot" : peer.disk;
}

function isSilent(state: RaftState, peer: Progress): boolean {
  return state.tickCount - peer.heardAtTick >= state.config.electionTicks;
}

/** Leader: the other voters that respond, have reported space, and follow the log. */
export function votersWithSpace(state: RaftState): readonly MemberId[] {
  return state.membership.voters.filter((voter) => voter !== state.id && spaceOfVoter(state, voter) === "enough");
}

/**
 * Leader: why this command is not appended for lack of space. A leader that is low on space while others may have some
 * is about to hand over, so the command waits for the next leader.
 */
export function spaceRefusal(state: RaftState, data: Uint8Array): RejectReason | undefined {
  const isShort = quorumSpace(state) === "short";
  const isLow = state.reserveBytes !== undefined;
  if (!isShort && !isLow && state.allowanceBytes > 0) return undefined;
  if (state.config.grows?.(data) !== true) return undefined;
  if (isShort) return "noSpace";
  return isLow ? "transferring" : "tooManyUnapplied";
}

/** This member is low on space and does not follow the log: it is not needed, or its reserve is used up. */
export function isPaused({ role, reserveBytes, needed }: RaftState): boolean {
  return reserveBytes !== undefined && role !== "leader" && (needed === false || reserveBytes <= 0);
}

/**
 * Follower: whether new entries are written. For an election timeout after its last proposal a member goes on although
 * it is paused, so that its clients get the results of the writes in flight.
 */
export function takesEntries(state: RaftState): boolean {
  const { reserveBytes, needed, tickCount, proposedAtTick, config } = state;
  if (reserveBytes === undefined) return state.allowanceBytes > 0;
  return reserveBytes > 0 && (needed === true || tickCount - proposedAtTick < config.electionTicks);
}

/** Follower: counts entries against the reserve and the allowance, which only the next measurement refills. */
export function spendSpace(state: RaftState, entries: readonly Entry[]): void {
  const bytes = entries.reduce((sum, { data }) => sum + data.length, 0);
  state.allowanceBytes -= bytes;
  if (state.reserveBytes !== undefined) state.reserveBytes -= bytes;
}

/** Follower: takes the verdict of a heartbeat. A leader of an older version sends none, and may need every voter. */
export function learnQuorumSpace(state: RaftState, space: QuorumSpace | undefined): void {
  if (space !== "unknown") state.needed = space !== "enough";
}
