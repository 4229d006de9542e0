/**
 * Linearizable reads with ReadIndex (Raft thesis, section 6.4). The leader numbers its rounds of heartbeats. Once a majority has
 * acknowledged a round, all reads that arrived before that round are confirmed. Reads never depend on a clock. A leader lease would save
 * the round trip, but is unsafe when a process pauses or clocks drift.
 */

import type { PendingRead, RaftState } from "./core-state.js";
import { quorumSpace } from "./disk-space.js";
import { quorumReached } from "./membership.js";
import type { Message } from "./types.js";

/** Handles a local read. If there is no leader, the read is rejected, and the caller may retry with a new id. */
export function onRead(state: RaftState, requestId: number): void {
  const { reads, outbox } = state;
  if (state.role === "leader") {
    if (state.isAlone && state.committedInTerm) outbox.confirm(requestId, state.log.commit);
    else reads.waiting.push({ requestId, from: undefined, boot: 0 });
  } else if (state.leader === undefined) {
    outbox.reject(requestId, "noLeader");
  } else {
    reads.toForward.push(requestId);
  }
}

/**
 * Handles a read forwarded by a follower. A non-leader ignores the read. The follower retries it after a timeout, or rejects it when the
 * leader changes.
 */
export function onReadForward(state: RaftState, message: Extract<Message, { kind: "readForward" }>): void {
  if (state.role !== "leader") return;
  state.reads.waiting.push({ requestId: message.requestId, from: message.from, boot: message.boot });
}

export function onReadReply(state: RaftState, message: Extract<Message, { kind: "readReply" }>): void {
  if (message.from !== state.leader || message.boot !== state.bootCount) return;
  const forwarded = state.reads.forwardedBatches.get(message.requestId);
  if (forwarded === undefined) return;
  state.reads.forwardedBatches.delete(message.requestId);
  for (const requestId of forwarded.requestIds) state.outbox.confirm(requestId, message.index);
}

/**
 * Runs at the end of each iteration of the Raft driver's loop. A leader starts the next round. A follower forwards all new reads to the
 * leader in one message.
 */
export function flushReads(state: RaftState): void {
  if (state.role !== "leader") return forwardReads(state);
  startRound(state);
  // A sole voter needs no acknowledgements, but its round may wait for the commit index.
  if (state.isAlone) confirmReads(state);
}

/**
 * Completes the current round once a majority, including this member, has acknowledged it. This confirms the round's reads, because they
 * all arrived before the round began.
 */
export function confirmReads(state: RaftState): void {
  const { round } = state.reads;
  if (round === undefined || round.index > state.log.commit) return;
  const reached = state.membership.voters.map((voter) =>
    voter === state.id ? round.number : (state.peers.get(voter)?.readRound ?? 0),
  );
  if (quorumReached(reached) < round.number) return;
  state.reads.round = undefined;
  for (const read of round.reads) completeRead(state, read, round.index);
}

/** Rejects all pending reads after a change of leader, term or role, because their read index could be stale. */
export function abandonReads(state: RaftState): void {
  const { reads, outbox } = state;
  for (const read of [...(reads.round?.reads ?? []), ...reads.waiting]) {
    if (read.from === undefined) outbox.reject(read.requestId, "leaderChanged");
  }
  for (const forwarded of reads.forwardedBatches.values()) {
    for (const requestId of forwarded.requestIds) outbox.reject(requestId, "leaderChanged");
  }
  for (const requestId of reads.toForward) outbox.reject(requestId, "leaderChanged");
  reads.waiting = [];
  reads.round = undefined;
  reads.roundCount = 0;
  reads.toForward = [];
  reads.forwardedBatches.clear();
}

/** Retries a forwarded batch under a new id after an election timeout without a reply. */
export function tickReads(state: RaftState): void {
  for (const [number, forwarded] of state.reads.forwardedBatches) {
    forwarded.ageTicks += 1;
    if (forwarded.ageTicks < state.config.electionTicks) continue;
    state.reads.forwardedBatches.delete(number);
    state.reads.toForward.push(...forwarded.requestIds);
  }
}

/** Starts a round if reads are waiting and none is in flight. Reads that arrive later join the next round. */
function startRound(state: RaftState): void {
  const { reads } = state;
  if (reads.waiting.length === 0 || reads.round !== undefined || !state.committedInTerm) return;
  reads.roundCount += 1;
  // A sole voter applies entries before it marks them as committed, so its own clients may have read any of them.
  const index = state.isAlone ? state.log.lastIndex : state.log.commit;
  reads.round = { number: reads.roundCount, index, reads: reads.waiting };
  reads.waiting = [];
  if (!state.isAlone) sendHeartbeats(state);
}

function forwardReads(state: RaftState): void {
  const { reads, leader } = state;
  if (leader === undefined || reads.toForward.length === 0) return;
  reads.forwardedBatchCount += 1;
  reads.forwardedBatches.set(reads.forwardedBatchCount, { requestIds: reads.toForward, ageTicks: 0 });
  reads.toForward = [];
  state.outbox.send({
    kind: "readForward",
    from: state.id,
    to: leader,
    term: state.term,
    boot: state.bootCount,
    requestId: reads.forwardedBatchCount,
  });
}

function completeRead(state: RaftState, read: PendingRead, index: number): void {
  const { requestId, from: to, boot } = read;
  if (to === undefined) state.outbox.confirm(requestId, index);
  else state.outbox.send({ kind: "readReply", from: state.id, to, term: state.term, boot, requestId, index });
}

/** Sends every peer a heartbeat with the latest round number. The commit index in each heartbeat is capped at that peer's match index. */
export function sendHeartbeats(state: RaftState): void {
  const { id: from, term, log, removal, reads } = state;
  // While a member's removal is pending, each broadcast gets a new round number. The round number in a reply then shows which heartbeat,
  // and so which commit index, the peer received.
  if (removal !== undefined) reads.roundCount += 1;
  const readRound = reads.roundCount;
  const spaceOfVoters = quorumSpace(state);
  for (const [to, peer] of state.peers) {
    const commit = Math.min(peer.match, log.commit);
    if (removal !== undefined && commit >= removal.index) peer.removalSentRound ??= readRound;
    // A learner is never part of a quorum, so it may always pause when its disk is low. Sending "enough" allows that. The leader checks who
    // is a learner, because a paused learner accepts no entries and would miss its own promotion.
    const space = state.membership.learners.includes(to) ? "enough" : spaceOfVoters;
    const heartbeat = { kind: "heartbeat", from, to, term, commit, readRound, space } as const;
    const commitTerm = log.term(commit);
    state.outbox.send(commitTerm === undefined ? heartbeat : { ...heartbeat, commitTerm });
  }
}
