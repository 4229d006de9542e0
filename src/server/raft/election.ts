/**
 * Leader election: timeouts, PreVote, voting, CheckQuorum, and failover when the leader's process is known to be down. See the Raft thesis,
 * sections 3.4, 4.2.3 and 9.6.
 */

import type { RaftState } from "./core-state.js";
import { majority, tally } from "./membership.js";
import { commitTo } from "./replication.js";
import { becomeCandidate, becomeFollower, becomeLeader, becomePreCandidate } from "./roles.js";
import type { CommittedEntry, MemberId, Message } from "./types.js";

type VoteRequest = Extract<Message, { kind: "preVote" | "vote" }>;
type VoteReply = Extract<Message, { kind: "preVoteReply" | "voteReply" }>;

/** Starts an election, unless this member is the leader or is not eligible. */
export function campaign(state: RaftState): void {
  if (state.role === "leader" || !canCampaign(state)) return;
  if (state.config.preVote) requestPreVotes(state);
  else requestVotes(state, { forced: false });
}

/** Starts an election for a leadership transfer. The election skips PreVote, and voters respond even if they have a live leader. */
export function campaignForTransfer(state: RaftState): void {
  requestVotes(state, { forced: true });
}

/** Campaigns if this member is eligible. Otherwise only forgets the current leader. */
export function onElectionTimeout(state: RaftState): void {
  if (canCampaign(state)) campaign(state);
  else becomeFollower(state, state.term, undefined);
}

/** Learners and removed members cannot campaign, nor can a member that is installing a snapshot. */
export function canCampaign(state: RaftState): boolean {
  return state.isVoter && !state.log.installing;
}

/**
 * Forgets a leader whose process is down, so that this member grants pre-votes immediately. This is safe because a candidate still needs a
 * majority of pre-votes, and because reads do not rely on a leader lease.
 */
export function forgetLeader(state: RaftState): void {
  if (state.role === "follower" && state.leader !== undefined) becomeFollower(state, state.term, undefined);
}

/**
 * CheckQuorum: the leader steps down unless a majority has responded within the last election timeout. This keeps the clients of a
 * partitioned leader from waiting forever. See the Raft thesis, section 6.2.
 */
export function checkQuorum(state: RaftState): void {
  let active = 0;
  for (const voter of state.membership.voters) {
    if (voter === state.id || state.peers.get(voter)?.active === true) active += 1;
  }
  for (const peer of state.peers.values()) peer.active = false;
  if (active < majority(state.membership.voters.length)) becomeFollower(state, state.term, undefined);
}

/**
 * Leader stickiness: a member with a live leader ignores vote requests and does not adopt their term. See the Raft thesis, section 4.2.3.
 */
export function isSticky(state: RaftState): boolean {
  return state.leader !== undefined && state.electionElapsed < state.config.electionTicks;
}

export function onVoteRequest(state: RaftState, request: VoteRequest): void {
  learnCommit(state, request);
  const granted = mayVoteFor(state, request) && isUpToDate(state, request) && !hasOtherHistory(state, request);
  if (granted && request.kind === "vote") {
    state.vote = request.from;
    state.electionElapsed = 0;
  }
  // A granted pre-vote carries the requested term. A rejection carries our term, so that a stale candidate can catch up.
  const term = granted ? request.term : state.term;
  const kind = request.kind === "vote" ? "voteReply" : "preVoteReply";
  state.outbox.promise({ kind, from: state.id, to: request.from, term, granted, committed: committed(state) });
}

/** Rejects a pre-vote from an older term. The reply carries the current term. */
export function denyPreVote(state: RaftState, to: MemberId): void {
  const { id: from, term } = state;
  state.outbox.promise({ kind: "preVoteReply", from, to, term, granted: false, committed: committed(state) });
}

export function onVoteReply(state: RaftState, reply: VoteReply): void {
  learnCommit(state, reply);
  if (!isAwaited(state, reply)) return;
  // Only a voter's first reply in a round counts.
  if (!state.votes.has(reply.from)) state.votes.set(reply.from, reply.granted && !hasOtherHistory(state, reply));
  actOnVotes(state);
}

function committed(state: RaftState): CommittedEntry {
  const index = state.log.commit;
  return { index, term: state.log.term(index) ?? 0 };
}

/**
 * Advances the commit index to the committed entry named in a vote request or reply. This prevents a deadlock in which the member with the
 * longest log does not consider itself a voter. That member never campaigns, and it refuses to vote for shorter logs. The newer commit
 * index activates the membership change that resolves the deadlock: either a learner becomes a voter, or a removed member's vote is no
 * longer needed.
 */
function learnCommit(state: RaftState, { committed: known }: VoteRequest | VoteReply): void {
  if (known === undefined || state.role === "leader" || state.log.term(known.index) !== known.term) return;
  const { membership } = state;
  commitTo(state, known.index);
  if (state.membership === membership || state.role === "follower") return;
  if (state.isVoter) actOnVotes(state);
  else becomeFollower(state, state.term, undefined);
}

/**
 * Whether the sender contradicts this member's committed entries, which can happen after a disk was rolled back. A vote must not count then,
 * or a single member with a higher term would replace the majority's history.
 */
function hasOtherHistory({ log }: RaftState, message: VoteRequest | VoteReply): boolean {
  if ("lastIndex" in message && message.lastIndex < log.commit) return true;
  const { committed: theirs } = message;
  return theirs !== undefined && theirs.index <= log.commit && (log.term(theirs.index) ?? theirs.term) !== theirs.term;
}

function isAwaited(state: RaftState, reply: VoteReply): boolean {
  if (reply.kind === "voteReply") return state.role === "candidate";
  return state.role === "preCandidate" && (!reply.granted || reply.term === state.term + 1);
}

function actOnVotes(state: RaftState): void {
  switch (tally(state.membership.voters, state.votes)) {
    case "won":
      if (state.role === "preCandidate") requestVotes(state, { forced: false });
      else becomeLeader(state);
      return;
    case "lost":
      becomeFollower(state, state.term, undefined);
      return;
    case "open":
  }
}

function requestPreVotes(state: RaftState): void {
  becomePreCandidate(state);
  const { id: from, term, log } = state;
  const { lastIndex, lastTerm } = log;
  for (const to of otherVoters(state)) {
    const request = { from, to, term: term + 1, lastIndex, lastTerm, committed: committed(state) };
    state.outbox.send({ kind: "preVote", forced: false, ...request });
  }
  // Our own pre-vote is not binding, so it does not have to be durable.
  state.votes.set(from, true);
  actOnVotes(state);
}

/**
 * Becomes a candidate and requests votes. The requests and this member's own vote are held back until the hard state and log are durable.
 * Otherwise a candidate could lose its term or its last entries in a crash and campaign again in the same term. It could then win with
 * delayed votes that were granted for its earlier, longer log.
 */
function requestVotes(state: RaftState, { forced }: { readonly forced: boolean }): void {
  becomeCandidate(state);
  const { id: from, term, log } = state;
  const { lastIndex, lastTerm } = log;
  state.outbox.promise({ kind: "voteReply", from, to: from, term, granted: true });
  for (const to of otherVoters(state)) {
    state.outbox.promise({ kind: "vote", from, to, term, lastIndex, lastTerm, forced, committed: committed(state) });
  }
}

function otherVoters(state: RaftState): readonly MemberId[] {
  return state.membership.voters.filter((voter) => voter !== state.id);
}

function mayVoteFor(state: RaftState, request: VoteRequest): boolean {
  if (state.vote === request.from) return true;
  if (request.kind === "preVote" && request.term > state.term) return true;
  return state.vote === undefined && state.leader === undefined;
}

/**
 * Whether the candidate's log is at least as up to date as ours: its last entry has a later term, or the same term and an index that is at
 * least as high. See the Raft thesis, section 3.6.1.
 */
function isUpToDate(state: RaftState, request: VoteRequest): boolean {
  if (request.lastTerm !== state.log.lastTerm) return request.lastTerm > state.log.lastTerm;
  return request.lastIndex >= state.log.lastIndex;
}
