/** Handles proposals in the Raft core. A leader appends them to its log, and a follower forwards them to the leader. */

import type { RaftState } from "./core-state.js";
import { spaceRefusal } from "./disk-space.js";
import { encodeChange, nextMembership } from "./membership.js";
import type { EntryKind, MembershipChange, Message, RaftEvent, RejectReason } from "./types.js";

const APPLIED_LAG_BYTES_MAX = 32 * 1024 * 1024;

type ProposeForward = Extract<Message, { kind: "proposeForward" }>;
type ProposeChange = Extract<RaftEvent, { kind: "proposeChange" }>;
type ProposeRejected = Extract<Message, { kind: "proposeRejected" }>;

/**
 * Handles a local proposal. Even a proposal that is not rejected may fail to commit. The proposer can be sure of the commit only when the
 * entry is applied.
 */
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

/**
 * Handles a locally proposed membership change. The replica has just run all other checks on the change, so their results are still
 * current.
 */
export function onProposeChange(state: RaftState, { requestId, change, data }: ProposeChange): void {
  const reason = checkChangeAllowed(state, change) ?? checkBackpressure(state, data.length);
  if (reason === undefined) append(state, "change", encodeChange(change, data));
  else state.outbox.reject(requestId, reason);
}

/**
 * Whether a new membership change has to wait. Only one change may be pending at a time. A new leader must also wait until its no-op entry
 * is applied. Until that entry commits, the leader may be unaware of a competing change from an earlier term (see Ongaro's 2015 note on
 * single-server changes).
 */
export function isChangePending(state: RaftState): boolean {
  const { log } = state;
  return log.lastChange > log.applied || (state.role === "leader" && state.noopIndex > log.applied);
}

function checkChangeAllowed(state: RaftState, change: MembershipChange): RejectReason | undefined {
  if (state.role !== "leader") return "noLeader";
  if (state.isTransferringLeadership) return "transferring";
  if (isChangePending(state)) return "changePending";
  return nextMembership(state.membership, change) === undefined ? "changeInvalid" : undefined;
}

/**
 * Handles a proposal forwarded by a follower. Each follower numbers its proposals in increasing order. A proposal whose number has not
 * increased is a duplicate or was reordered. It is dropped instead of rejected, because a rejection must always mean "not appended". For
 * the same reason, a non-leader drops all forwarded proposals: it may have appended them as leader before a restart.
 */
export function onProposeForward(state: RaftState, message: ProposeForward): void {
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

export function onProposeRejected(state: RaftState, message: ProposeRejected): void {
  if (message.boot === state.bootCount) state.outbox.reject(message.requestId, message.reason);
}

function append(state: RaftState, kind: EntryKind, data: Uint8Array): void {
  state.log.append({ index: state.log.lastIndex + 1, term: state.term, kind, data });
  state.allowanceBytes -= data.length;
}

/**
 * Backpressure: returns the reason to reject a proposal if the leader is not committing or applying fast enough. If all entries are
 * committed, a single proposal may exceed the limit on uncommitted bytes.
 */
function checkBackpressure(state: RaftState, bytes: number): RejectReason | undefined {
  if (state.isTransferringLeadership) return "transferring";
  const { log } = state;
  const { limits } = state.config;
  if (log.commit - log.applied > limits.appliedLagEntriesMax) return "tooManyUnapplied";
  const lagBytesMax = limits.appliedLagBytesMax ?? APPLIED_LAG_BYTES_MAX;
  if (log.bytesBetween(log.applied, log.commit) > lagBytesMax) return "tooManyUnapplied";
  const uncommittedBytes = log.bytesBetween(log.commit, log.lastIndex);
  if (uncommittedBytes > 0 && uncommittedBytes + bytes > limits.uncommittedBytesMax) return "tooManyUncommitted";
  return undefined;
}
