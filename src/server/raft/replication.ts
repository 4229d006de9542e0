/**
 * Replication: what a leader sends and what the answers mean, how a follower takes it over, what is committed, and
 * snapshots for peers that need what the log no longer holds. Thesis 3.5, 3.6.
 */
import { invariant } from "../../base/invariant.js";
import { noEntries } from "./log.js";
import { isMember, membershipAfter, quorumReached } from "./membership.js";
import type { Progress } from "./progress.js";
import { confirmReads, sendHeartbeats } from "./reads.js";
import { becomeFollower } from "./roles.js";
import { learnQuorumSpace, spendSpace, takesEntries } from "./space.js";
import type { RaftState } from "./state.js";
import type { MemberId, Membership, Message, RaftEvent } from "./types.js";

type AppendRequest = Extract<Message, { kind: "append" }>;
type AppendReply = Extract<Message, { kind: "appendReply" }>;
type Heartbeat = Extract<Message, { kind: "heartbeat" }>;
type HeartbeatReply = Extract<Message, { kind: "heartbeatReply" }>;
type SnapshotReceived = Extract<RaftEvent, { kind: "snapshotReceived" }>;

/** About what an entry takes in memory beside its data. */
const ENTRY_OVERHEAD_BYTES = 256;

export function onAppendReply(state: RaftState, answer: AppendReply): void {
  const peer = state.peers.get(answer.from);
  if (state.role !== "leader" || peer === undefined) return;
  peer.heard(state.tickCount);
  if (answer.rejected) {
    const retry = state.log.lastNotNewer({ index: answer.hintIndex, term: answer.hintTerm });
    peer.rejected(answer.index, retry, state.log.firstIndex);
    return;
  }
  invariant(answer.index <= state.log.lastIndex, "a peer acknowledged what we never sent", {
    peer: answer.from,
    index: answer.index,
    lastIndex: state.log.lastIndex,
  });
  peer.accepted(answer.index, state.log.firstIndex);
  advanceCommit(state);
}

export function onHeartbeatReply(state: RaftState, answer: HeartbeatReply): void {
  const peer = state.peers.get(answer.from);
  if (state.role !== "leader" || peer === undefined) return;
  peer.heard(state.tickCount);
  // What was in flight when the peer paused is lost.
  if (answer.disk === "paused" && peer.state === "replicate") peer.probe(peer.match + 1);
  peer.disk = answer.disk ?? "enough";
  peer.echoed(state.log.lastIndex);
  peer.readRound = Math.max(peer.readRound, answer.readRound);
  confirmReads(state);
}

/** Messages to a peer were dropped: what is in flight is probably lost, so look where the logs meet. */
export function onPeerUnreachable(state: RaftState, id: MemberId): void {
  const peer = state.peers.get(id);
  if (peer?.state === "replicate") peer.probe(peer.match + 1);
}

/**
 * Commits what a majority holds durably, if it is of our own term: an entry of an older term may be on a majority and
 * still be overwritten, so it only rides along (thesis 3.6.2). Our own disk counts like any other, while we are a
 * voter.
 */
export function advanceCommit(state: RaftState): void {
  const { log } = state;
  for (;;) {
    const { membership } = state;
    const reached = state.isAlone ? log.stable : quorumReached(matches(state));
    if (reached <= log.commit || log.term(reached) !== state.term) return;
    commitTo(state, reached);
    if (state.membership === membership) return;
    // With one voter less, what is left may be a majority for more, and for reads that wait.
    confirmReads(state);
  }
}

/** End of a leader's turn: send each peer what it lacks and may take. */
export function sendAppends(state: RaftState): void {
  for (const [id, peer] of state.peers) sendTo(state, id, peer);
}

function sendTo(state: RaftState, id: MemberId, peer: Progress): void {
  const { log } = state;
  if (peer.state === "snapshot" || peer.disk === "paused") return;
  // What comes next may be compacted, yet the peer may hold it: ask from the first entry we have before giving up.
  if (peer.next < log.firstIndex) peer.probe(log.firstIndex);
  if (peer.state === "probe") {
    if (peer.open) sendAppend(state, id, peer);
    return;
  }
  while (peer.open && peer.next <= log.lastIndex) sendAppend(state, id, peer);
  if (peer.nudged) sendAppend(state, id, peer);
  else if (peer.open && isCommitNews(state, peer)) sendCommitNews(state, id, peer);
}

/** The peer may commit more than it was told: its clients should not wait for the next heartbeat. */
function isCommitNews(state: RaftState, peer: Progress): boolean {
  return Math.min(state.log.commit, peer.next - 1) > peer.toldCommit;
}

function sendAppend(state: RaftState, to: MemberId, peer: Progress): void {
  state.outbox.send(nextAppend(state, to, peer));
}

/**
 * Not to be answered: the peer has acknowledged the entries already, and these answers would be half of all messages of
 * a put.
 */
function sendCommitNews(state: RaftState, to: MemberId, peer: Progress): void {
  state.outbox.send({ ...nextAppend(state, to, peer), quiet: true });
}

/** One append from `peer.next` on; without entries if none are left or the window is full. */
export function nextAppend(state: RaftState, to: MemberId, peer: Progress): AppendRequest {
  const { id: from, term, log } = state;
  const previousIndex = peer.next - 1;
  const previousTerm = log.term(previousIndex);
  invariant(previousTerm !== undefined, "an append would follow an entry we do not have", { to, previousIndex });
  const range = { from: peer.next, to: log.lastIndex };
  const entries =
    peer.open && range.from <= range.to ? log.slice(range, state.config.limits.messageBytesMax) : noEntries;
  const last = previousIndex + entries.length;
  const commit = log.commit;
  peer.toldCommit = Math.max(peer.toldCommit, Math.min(commit, last));
  peer.sent(last, log.bytesBetween(previousIndex, last));
  return { kind: "append", from, to, term, previousIndex, previousTerm, entries, commit };
}

function matches(state: RaftState): number[] {
  return state.membership.voters.map((voter) =>
    voter === state.id ? state.log.stable : (state.peers.get(voter)?.match ?? 0),
  );
}

export function onAppend(state: RaftState, request: AppendRequest): void {
  follow(state, request.from);
  const { log } = state;
  const { previousIndex, previousTerm, entries } = request;
  const accept = (index: number): void => {
    if (request.quiet !== true) acceptThrough(state, request.from, index);
  };
  if (previousIndex < log.commit) {
    // Old news: all of it that matters is committed here.
    accept(log.commit);
  } else if (log.term(previousIndex) === previousTerm && isConfigured(state)) {
    const taken = lagsTooFar(state) || !takesEntries(state) ? log.held(entries) : entries;
    log.merge(taken);
    spendSpace(state, taken);
    const last = previousIndex + taken.length;
    // Only what this message covers is known to be the leader's.
    commitTo(state, Math.min(request.commit, last));
    if (state.ownRemovalIndex !== undefined && request.commit >= state.ownRemovalIndex) state.removed = true;
    // What is left out counts as lost on the way: an answer would only ask for more of it.
    if (taken === entries) accept(last);
  } else {
    reply(state, request.from, { index: previousIndex, rejectedTerm: previousTerm });
  }
}

export function onHeartbeat(state: RaftState, heartbeat: Heartbeat): void {
  follow(state, heartbeat.from);
  // A leader never names more than we acknowledged, so commitTo fails in a member that lost what it had promised to
  // keep.
  commitTo(state, heartbeat.commit);
  learnQuorumSpace(state, heartbeat.space);
  const { from: to, readRound } = heartbeat;
  const plain: HeartbeatReply = { kind: "heartbeatReply", from: state.id, to, term: state.term, readRound };
  const disk = takesEntries(state) ? "low" : "paused";
  const echo: HeartbeatReply = state.reserveBytes === undefined ? plain : { ...plain, disk };
  // A removed leader stops when enough members know of the removal: what the echo says must survive a power loss.
  if (state.changeUnsaved) state.outbox.promise(echo);
  else state.outbox.send(echo);
}

/**
 * Answers a leader of an older term. Members that still hear it ignore our vote requests, so this answer is the only
 * way in which it can learn that the term has moved on.
 */
export function answerStaleLeader(state: RaftState, to: MemberId): void {
  acceptThrough(state, to, 0);
}

/** Promises the leader that our log is its own through `index`. */
function acceptThrough(state: RaftState, to: MemberId, index: number): void {
  reply(state, to, { index });
}

/** A member that sends appends, heartbeats or a snapshot in our term has won it. */
function follow(state: RaftState, leader: MemberId): void {
  invariant(state.role !== "leader", "two leaders in one term", { term: state.term, leader });
  if (state.role === "follower" && state.leader === leader) {
    state.electionElapsed = 0;
    return;
  }
  becomeFollower(state, state.term, leader);
}

/**
 * A member whose state machine does not keep up would pile up entries that cannot be compacted. So it takes no more
 * until it has caught up, while heartbeats are answered as ever. To the leader that looks like a link that loses
 * entries: it probes with one message a heartbeat. Uncommitted entries have to be taken, or nothing could be committed;
 * the leader bounds them.
 */
function lagsTooFar({ log, config: { limits } }: RaftState): boolean {
  const count = log.commit - Math.max(log.applied, log.firstIndex - 1);
  const bytes = log.bytesBetween(log.applied, log.commit) + count * ENTRY_OVERHEAD_BYTES;
  return bytes > (limits.followerLagBytesMax ?? Infinity);
}

/** A member that joins knows no configuration until a snapshot brings one; entries alone would be of no use to it. */
function isConfigured(state: RaftState): boolean {
  return state.membership.voters.length > 0;
}

/**
 * Accepts through `index`, or rejects the probe of `index` with the last entry of ours that can match: not newer in
 * term than the probe, so that each term costs the leader one probe at most.
 */
function reply(
  state: RaftState,
  to: MemberId,
  result: { readonly index: number; readonly rejectedTerm?: number },
): void {
  const { index, rejectedTerm } = result;
  const rejected = rejectedTerm !== undefined;
  const hintIndex = rejected ? state.log.lastNotNewer({ index, term: rejectedTerm }) : 0;
  const hintTerm = rejected ? (state.log.term(hintIndex) ?? 0) : 0;
  state.outbox.promise({
    kind: "appendReply",
    from: state.id,
    to,
    term: state.term,
    rejected,
    index,
    hintIndex,
    hintTerm,
  });
}

/** Raises the commit index. Changes up to it take effect before anything else happens. Answers whether it moved. */
export function commitTo(state: RaftState, index: number): boolean {
  const { log } = state;
  const before = log.commit;
  if (!log.commitTo(index)) return false;
  for (const entry of log.changes(before, index)) {
    const membership = membershipAfter(state.membership, entry);
    if (membership !== state.membership) enterMembership(state, membership, entry.index);
  }
  return true;
}

/** Drops entries that the state file holds; the configuration as of the last of them is kept for the disk. */
export function compact(state: RaftState, index: number): void {
  if (index < state.log.firstIndex) return;
  const base = state.membershipAt(index);
  state.log.compact(index);
  state.base = base;
}

function enterMembership(state: RaftState, membership: Membership, index: number): void {
  state.enterMembership(membership, index);
  if (state.role !== "leader") return;
  const { transfer } = state;
  if (transfer !== undefined && !membership.voters.includes(transfer.to)) state.transfer = undefined;
  addPeers(state);
  const someoneLeaves = removePeers(state) || !state.isVoter;
  if (someoneLeaves) announceRemoval(state, index);
}

/** A new peer counts as active, else a cluster of one that grows would lose its leader. */
function addPeers(state: RaftState): void {
  const { voters, learners } = state.membership;
  for (const members of [voters, learners]) {
    for (const id of members) {
      if (id === state.id || state.peers.has(id)) continue;
      const peer = state.newPeer();
      peer.active = true;
      state.peers.set(id, peer);
    }
  }
}

/**
 * Answers whether a peer was removed. What it forwarded is not forgotten: a duplicate of its last proposal may still be
 * on its way.
 */
function removePeers(state: RaftState): boolean {
  let removed = false;
  for (const [id, peer] of state.peers) {
    if (isMember(state.membership, id)) continue;
    state.peers.delete(id);
    state.removedPeers.set(id, peer);
    removed = true;
  }
  return removed;
}

/** Lets the others know of the removal at `index`, and finds out when they do. */
function announceRemoval(state: RaftState, index: number): void {
  state.removal = { index, elapsedTicks: 0 };
  for (const peer of state.peers.values()) peer.toldRound = undefined;
  sendHeartbeats(state);
}

/** The driver has sent what `needSnapshot` asked for, or could not. */
export function onSnapshotSent(state: RaftState, id: MemberId, ok: boolean): void {
  if (state.role === "leader") state.peers.get(id)?.snapshotSent(ok ? "delivered" : "failed", state.log.firstIndex);
}

/** Names peers that wait for a snapshot, each once. A peer that does not answer could not take it. */
export function askForSnapshots(state: RaftState): void {
  for (const [id, peer] of state.peers) {
    if (!peer.needsSnapshot || !peer.active || peer.disk === "paused") continue;
    peer.sending = true;
    state.outbox.needSnapshot(id);
  }
}

/** A snapshot from the leader of `term`: installed if it brings more than what is committed here. */
export function onSnapshotReceived(state: RaftState, { from, term, snapshot }: SnapshotReceived): void {
  if (term < state.term) {
    answerStaleLeader(state, from);
    return;
  }
  if (term > state.term) becomeFollower(state, term, from);
  else follow(state, from);
  const { log } = state;
  if (snapshot.index <= log.commit) {
    acceptThrough(state, from, log.commit);
  } else if (log.term(snapshot.index) === snapshot.term) {
    // The log has all of it; keep what follows, too.
    commitTo(state, snapshot.index);
    acceptThrough(state, from, snapshot.index);
  } else {
    log.install(snapshot);
    state.base = snapshot.membership;
    state.membership = snapshot.membership;
    acceptThrough(state, from, snapshot.index);
    state.outbox.closeInstall();
  }
}
