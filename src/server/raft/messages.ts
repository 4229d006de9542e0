/**
 * Inputs of the Raft core: peer messages, whose term is checked here before any handler runs, and proposals, which a leader appends and a
 * follower forwards.
 */

import { spaceRefusal } from "./disk-space.js";
import { denyPreVote, isSticky, onVoteReply, onVoteRequest } from "./election.js";
import { onTimeoutNow } from "./leadership-transfer.js";
import { encodeChange, nextMembership } from "./membership.js";
import { onReadForward, onReadReply } from "./read-index.js";
import { onAppend, onAppendReply, onHeartbeat, onHeartbeatReply, replyToStaleLeader } from "./replication.js";
import { becomeFollower } from "./roles.js";
import type { RaftState } from "./state.js";
import type { EntryKind, MembershipChange, Message, RaftEvent, RejectReason } from "./types.js";

export function onMessage(state: RaftState, message: Message): void {
  if (message.to !== state.id) return;
  if (message.term < state.term) {
    handleOlderTerm(state, message);
    return;
  }
  if (message.term > state.term && (isReplyFromNonMember(state, message) || !enterNewerTerm(state, message))) return;
  handle(state, message);
}

/** Ignores a message from an older term, unless its sender needs a reply to make progress: a stale leader or pre-candidate. */
function handleOlderTerm(state: RaftState, message: Message): void {
  if (message.kind === "append" || message.kind === "heartbeat") replyToStaleLeader(state, message.from);
  else if (message.kind === "preVote") {
    denyPreVote(state, message.from);
  }
}

/** A removed member may still reply to earlier messages. Its higher term must not make the leader step down. */
function isReplyFromNonMember(state: RaftState, { kind, from }: Message): boolean {
  return state.role === "leader" && (kind === "appendReply" || kind === "heartbeatReply") && !state.peers.has(from);
}

/** Adopts the sender's higher term, unless it is only the prospective term of a pre-vote. Returns whether to handle the message. */
function enterNewerTerm(state: RaftState, message: Message): boolean {
  switch (message.kind) {
    case "preVote":
      return !isSticky(state);
    case "vote":
      // A forced vote is part of a leadership transfer, which the leader itself requested.
      if (isSticky(state) && !message.forced) return false;
      break;
    case "preVoteReply":
      if (message.granted) return true;
      break;
    case "append":
    case "heartbeat":
      becomeFollower(state, message.term, message.from);
      return true;
    case "timeoutNow":
    case "voteReply":
    case "appendReply":
    case "heartbeatReply":
    case "readForward":
    case "readReply":
    case "proposeForward":
    case "proposeRejected":
  }
  becomeFollower(state, message.term, undefined);
  return true;
}

function handle(state: RaftState, message: Message): void {
  switch (message.kind) {
    case "preVote":
    case "vote":
      onVoteRequest(state, message);
      return;
    case "timeoutNow":
      onTimeoutNow(state, message);
      return;
    case "preVoteReply":
    case "voteReply":
      onVoteReply(state, message);
      return;
    case "append":
      onAppend(state, message);
      return;
    case "appendReply":
      onAppendReply(state, message);
      return;
    case "heartbeat":
      onHeartbeat(state, message);
      return;
    case "heartbeatReply":
      onHeartbeatReply(state, message);
      return;
    case "readForward":
      onReadForward(state, message);
      return;
    case "readReply":
      onReadReply(state, message);
      return;
    case "proposeForward":
      onProposeForward(state, message);
      return;
    case "proposeRejected":
      onProposeRejected(state, message);
  }
}

const APPLIED_LAG_BYTES_MAX = 32 * 1024 * 1024;

type ProposeForward = Extract<Message, { kind: "proposeForward" }>;
type ProposeChange = Extract<RaftEvent, { kind: "proposeChange" }>;
type ProposeRejected = Extract<Message, { kind: "proposeRejected" }>;

/** Handles a local proposal. Unless it is rejected, it may or may not commit. Only applying its entry confirms the outcome. */
export function onPropose(state: RaftState, requestId: number, data: Uint8Array): void {
  state.proposedAtTick = state.tickCount;
  if (state.role === "leader") {
    const reason = spaceRefusal(state, data) ?? checkBackpressure(state, data.length);
    if (reason === undefined) append(state, "command", data);
    else state.outbox.reject(requestId, reason);
  } else if (state.leader === undefined) {
    state.outbox.reject(requestId, "noLeader");
  } else {
    const { id: from, leader: to, term, bootCount: boot } = state;
    state.forwardCount += 1;
    const sequence = state.forwardCount;
    state.outbox.send({ kind: "proposeForward", from, to, term, boot, sequence, requestId, data });
  }
}

/** Handles a local membership change. The replica has just run all other checks, in the same synchronous call. */
export function onProposeChange(state: RaftState, { requestId, change, data }: ProposeChange): void {
  const reason = changeRefusal(state, change) ?? checkBackpressure(state, data.length);
  if (reason === undefined) append(state, "change", encodeChange(change, data));
  else state.outbox.reject(requestId, reason);
}

/**
 * Only one membership change may be pending. A new leader's log may contain a change, and until its no-op entry commits, it may be unaware
 * of a competing change from an earlier term (Ongaro's note of 2015). So a leader also waits until its no-op entry is applied.
 */
export function isChangePending(state: RaftState): boolean {
  const { log } = state;
  return log.lastChange > log.applied || (state.role === "leader" && state.noopIndex > log.applied);
}

function changeRefusal(state: RaftState, change: MembershipChange): RejectReason | undefined {
  if (state.role !== "leader") return "noLeader";
  if (state.handingOver) return "transferring";
  if (isChangePending(state)) return "changePending";
  return nextMembership(state.membership, change) === undefined ? "changeInvalid" : undefined;
}

/**
 * Handles a proposal forwarded by a follower. Each member's sequence numbers increase, so a proposal that is not newer than the last one is
 * a duplicate or was reordered. It is dropped without a reply, so that a rejection always means "not appended". A non-leader does not reply
 * either, because it cannot know what it appended before a restart.
 */
function onProposeForward(state: RaftState, message: ProposeForward): void {
  if (state.role !== "leader" || !isNew(state, message)) return;
  const { from: to, boot, sequence, requestId, data } = message;
  state.forwarded.set(to, { boot, sequence });
  const reason = spaceRefusal(state, data) ?? checkBackpressure(state, data.length);
  if (reason === undefined) append(state, "command", data);
  else state.outbox.send({ kind: "proposeRejected", from: state.id, to, term: state.term, boot, requestId, reason });
}

function isNew(state: RaftState, { from, boot, sequence }: ProposeForward): boolean {
  const newest = state.forwarded.get(from);
  return newest === undefined || boot > newest.boot || (boot === newest.boot && sequence > newest.sequence);
}

function onProposeRejected(state: RaftState, message: ProposeRejected): void {
  if (message.boot === state.bootCount) state.outbox.reject(message.requestId, message.reason);
}

function append(state: RaftState, kind: EntryKind, data: Uint8Array): void {
  state.log.append({ index: state.log.lastIndex + 1, term: state.term, kind, data });
  state.allowanceBytes -= data.length;
}

/**
 * Backpressure: returns the reason to reject a proposal if the leader is not committing or applying fast enough. When nothing is
 * uncommitted, one proposal may exceed the limit on uncommitted bytes.
 */
function checkBackpressure(state: RaftState, bytes: number): RejectReason | undefined {
  if (state.handingOver) return "transferring";
  const { log } = state;
  const { limits } = state.config;
  if (log.commit - log.applied > limits.appliedLagEntriesMax) return "tooManyUnapplied";
  const lagBytesMax = limits.appliedLagBytesMax ?? APPLIED_LAG_BYTES_MAX;
  if (log.bytesBetween(log.applied, log.commit) > lagBytesMax) return "tooManyUnapplied";
  const uncommittedBytes = log.bytesBetween(log.commit, log.lastIndex);
  if (uncommittedBytes > 0 && uncommittedBytes + bytes > limits.uncommittedBytesMax) return "tooManyUncommitted";
  return undefined;
}
