/**
 * Leadership transfer, on request or after the leader is removed. This file also releases removed members, which means allowing them to
 * stop.
 *
 * A removed member is released only once a majority of the remaining voters has persisted a commit index that covers the removal. Before
 * that point, a crash could make every member forget that the removal was committed. The old configuration might then need the removed
 * member's vote.
 */

import type { PendingRemoval, RaftState } from "./core-state.js";
import { campaignForTransfer, canCampaign } from "./election.js";
import { majority } from "./membership.js";
import { sendHeartbeats } from "./read-index.js";
import { nextAppend } from "./replication.js";
import { becomeFollower } from "./roles.js";
import type { MemberId, Message } from "./types.js";

/**
 * Releases removed members once a majority has persisted a commit index that covers the removal. Runs on the leader at the end of each
 * iteration of the Raft driver's loop. If no peer responds, CheckQuorum ends the wait by making the leader step down.
 */
export function flushRemoval(state: RaftState): void {
  const { removal, membership } = state;
  if (removal === undefined) return;
  if (hasPeerToNotify(state, removal)) sendHeartbeats(state);
  const informed = membership.voters.filter((voter) => hasPersistedRemoval(state, removal, voter));
  if (informed.length < majority(membership.voters.length)) return;
  notifyRemovedPeers(state);
  if (state.isVoter) state.removal = undefined;
  else stepDown(state, removal, informed);
}

/**
 * Whether some peer has the removal entry but has not been sent a commit index that covers it. The leader then sends heartbeats
 * immediately, so that clients do not wait for the next regular heartbeat.
 */
function hasPeerToNotify({ peers }: RaftState, removal: PendingRemoval): boolean {
  for (const { match, removalSentRound } of peers.values())
    if (removalSentRound === undefined && match >= removal.index) return true;
  return false;
}

/**
 * Whether the voter has persisted a commit index that covers the removal. When a heartbeat carries such a commit index, a peer persists the
 * index before it replies. A reply to that heartbeat therefore proves that the index is durable.
 */
function hasPersistedRemoval(state: RaftState, removal: PendingRemoval, voter: MemberId): boolean {
  if (voter === state.id) return state.durableCommit >= removal.index;
  const peer = state.peers.get(voter);
  return peer?.removalSentRound !== undefined && peer.readRound >= peer.removalSentRound;
}

/** Sends removed peers one last append with the remaining entries and the commit index, so that they see their removal in the log. */
function notifyRemovedPeers(state: RaftState): void {
  for (const [id, peer] of state.removedPeers) {
    if (peer.state === "snapshot" || peer.next < state.log.firstIndex) continue;
    peer.probing = false;
    peer.window.clear();
    state.outbox.send(nextAppend(state, id, peer));
  }
  state.removedPeers.clear();
}

/**
 * Makes a removed leader transfer leadership to the most up-to-date voter in `informed` (the voters that have persisted the removal). The
 * leader waits up to one election timeout for that voter to have the whole log.
 */
function stepDown(state: RaftState, removal: PendingRemoval, informed: readonly MemberId[]): void {
  const target = mostCaughtUp(state, informed);
  if (target === undefined) return;
  const hasWholeLog = state.peers.get(target)?.match === state.log.lastIndex;
  if (!hasWholeLog && removal.elapsedTicks < state.config.electionTicks) return;
  sendTimeoutNow(state, target);
  state.removed = true;
  becomeFollower(state, state.term, undefined);
}

/**
 * Starts a leadership transfer to another voter. No entries are appended during the transfer. Does nothing unless this member is the
 * leader. See the Raft thesis, section 3.10.
 */
export function onTransfer(state: RaftState, to: MemberId): void {
  if (state.role !== "leader" || to === state.id || !state.isVoter) return;
  if (state.transfer?.to === to || !state.membership.voters.includes(to)) return;
  state.transfer = { to, elapsedTicks: 0, due: true };
}

/** Handles TimeoutNow from the current leader by starting a forced election without PreVote. */
export function onTimeoutNow(state: RaftState, message: Extract<Message, { kind: "timeoutNow" }>): void {
  if (state.role === "follower" && message.from === state.leader && canCampaign(state)) campaignForTransfer(state);
}

/** Aborts a transfer after one election timeout, because writes are blocked during the transfer. */
export function tickTransfer(state: RaftState): void {
  const { transfer, removal } = state;
  if (removal !== undefined) removal.elapsedTicks += 1;
  if (transfer === undefined) return;
  transfer.elapsedTicks += 1;
  if (transfer.elapsedTicks >= state.config.electionTicks) state.transfer = undefined;
}

/** Sends TimeoutNow once the target has the whole log. Runs on the leader at the end of each iteration of the Raft driver's loop. */
export function flushTransfer(state: RaftState): void {
  const { transfer } = state;
  if (transfer?.due !== true || state.peers.get(transfer.to)?.match !== state.log.lastIndex) return;
  transfer.due = false;
  sendTimeoutNow(state, transfer.to);
}

/** Returns the member of `voters` with the highest match index, excluding this member. In a tie, returns the earliest one in the list. */
export function mostCaughtUp(state: RaftState, voters: readonly MemberId[]): MemberId | undefined {
  let best: MemberId | undefined;
  let bestMatch = -1;
  for (const voter of voters) {
    const match = state.peers.get(voter)?.match ?? -1;
    if (match <= bestMatch) continue;
    best = voter;
    bestMatch = match;
  }
  return best;
}

function sendTimeoutNow(state: RaftState, to: MemberId): void {
  state.outbox.send({ kind: "timeoutNow", from: state.id, to, term: state.term });
}
