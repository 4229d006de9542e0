/** Handles peer messages in the Raft core. The term of each message is checked here before its handler runs. */

import type { RaftState } from "./core-state.js";
import { denyPreVote, isSticky, onVoteReply, onVoteRequest } from "./election.js";
import { onTimeoutNow } from "./leadership-transfer.js";
import { onProposeForward, onProposeRejected } from "./proposals.js";
import { onReadForward, onReadReply } from "./read-index.js";
import {
  assertNothingLost,
  onAppend,
  onAppendReply,
  onHeartbeat,
  onHeartbeatReply,
  replyToStaleLeader,
} from "./replication.js";
import { becomeFollower } from "./roles.js";
import type { Message } from "./types.js";

export function onMessage(state: RaftState, message: Message): void {
  if (message.to !== state.id) return;
  if (message.term < state.term) {
    handleOlderTerm(state, message);
    return;
  }
  if (message.kind === "heartbeat") assertNothingLost(state, message);
  if (message.term > state.term && (isReplyFromNonMember(state, message) || !enterNewerTerm(state, message))) return;
  handle(state, message);
}

/**
 * Handles a message from an older term. A stale leader or pre-candidate gets a reply, because it needs the current term to make progress.
 * All other messages are ignored.
 */
function handleOlderTerm(state: RaftState, message: Message): void {
  if (message.kind === "append" || message.kind === "heartbeat") replyToStaleLeader(state, message.from);
  else if (message.kind === "preVote") {
    denyPreVote(state, message.from);
  }
}

/** Whether the message is a late reply from a removed member. A higher term in such a reply must not make the leader step down. */
function isReplyFromNonMember(state: RaftState, { kind, from }: Message): boolean {
  return state.role === "leader" && (kind === "appendReply" || kind === "heartbeatReply") && !state.peers.has(from);
}

/**
 * Adopts the sender's higher term, and returns whether the message should be handled. Pre-vote requests and granted pre-vote replies do not
 * change the term, because they refer to a term that has not started yet.
 */
function enterNewerTerm(state: RaftState, message: Message): boolean {
  switch (message.kind) {
    case "preVote":
      return !isSticky(state);
    case "vote":
      // A member with a live leader ignores vote requests. A forced request is the exception, because the leader itself asked for the
      // transfer.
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
