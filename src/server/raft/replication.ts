/**
 * Log replication: sends and handles appends and heartbeats, advances the commit index, and requests snapshots for peers whose missing
 * entries were compacted. See the Raft thesis, sections 3.5 and 3.6.
 */
import { invariant } from "../../base/invariant.js";
import type { RaftState } from "./core-state.js";
import { acceptsEntries, learnQuorumSpace, spendSpace } from "./disk-space.js";
import { noEntries } from "./in-memory-log.js";
import { isMember, membershipAfter, quorumReached } from "./membership.js";
import type { Progress } from "./progress.js";
import { confirmReads, sendHeartbeats } from "./read-index.js";
import { becomeFollower } from "./roles.js";
import { EntriesLost, type MemberId, type Membership, type Message, type RaftEvent } from "./types.js";

type AppendRequest = Extract<Message, { kind: "append" }>;
type AppendReply = Extract<Message, { kind: "appendReply" }>;
type Heartbeat = Extract<Message, { kind: "heartbeat" }>;
type HeartbeatReply = Extract<Message, { kind: "heartbeatReply" }>;
type SnapshotReceived = Extract<RaftEvent, { kind: "snapshotReceived" }>;

/** Approximate memory use of an entry, excluding its payload. */
const ENTRY_OVERHEAD_BYTES = 256;
const RESENT_ENTRIES_MAX = 1000;

export function onAppendReply(state: RaftState, response: AppendReply): void {
  const peer = state.peers.get(response.from);
  if (state.role !== "leader" || peer === undefined) return;
  peer.markActive(state.tickCount);
  if (response.rejected) {
    const retry = state.log.findConflictByTerm({ index: response.hintIndex, term: response.hintTerm });
    peer.rejected(response.index, retry, state.log.firstIndex);
    return;
  }
  if (response.index > state.log.lastIndex) {
    const evidence = `member ${response.from.toString(16)} has committed entry ${response.index}, but the leader's log ends at entry ${state.log.lastIndex}`;
    throw new EntriesLost("behind-follower", evidence);
  }
  peer.accepted(response.index, state.log.firstIndex);
  advanceCommit(state);
}

export function onHeartbeatReply(state: RaftState, response: HeartbeatReply): void {
  const peer = state.peers.get(response.from);
  if (state.role !== "leader" || peer === undefined) return;
  peer.markActive(state.tickCount);
  // A peer that paused for lack of disk space has dropped the appends that were in flight, so fall back to probing.
  if (response.disk === "paused" && peer.state === "replicate") peer.probe(peer.match + 1);
  peer.disk = response.disk ?? "enough";
  peer.heartbeatAcked(state.log.lastIndex);
  peer.readRound = Math.max(peer.readRound, response.readRound);
  confirmReads(state);
}

/** Falls back to probing after messages to the peer were dropped, because the in-flight appends are probably lost. */
export function onPeerUnreachable(state: RaftState, id: MemberId): void {
  const peer = state.peers.get(id);
  if (peer?.state === "replicate") peer.probe(peer.match + 1);
}

/**
 * Commits the highest index that is durable on a majority, if that entry is from the current term. An entry from an older term can be on a
 * majority and still be overwritten, so it is committed only together with a later entry (Raft thesis, section 3.6.2). The leader counts
 * its own stable index only while it is a voter.
 */
export function advanceCommit(state: RaftState): void {
  const { log } = state;
  for (;;) {
    const { membership } = state;
    const reached = state.isAlone ? log.stable : quorumReached(voterMatchIndexes(state));
    if (reached <= log.commit || log.term(reached) !== state.term) return;
    commitTo(state, reached);
    if (state.membership === membership) return;
    // After a removal, the smaller quorum may commit more entries and confirm pending reads.
    confirmReads(state);
  }
}

/**
 * Sends each peer its missing entries, as far as flow control allows. Runs on the leader at the end of each iteration of the Raft driver's
 * loop.
 */
export function sendAppends(state: RaftState): void {
  for (const [id, peer] of state.peers) sendTo(state, id, peer);
}

function sendTo(state: RaftState, id: MemberId, peer: Progress): void {
  const { log } = state;
  if (peer.state === "snapshot" || peer.disk === "paused") return;
  // The leader has compacted the entry at `peer.next`, but the peer may already have that entry. Probe from our first entry before falling
  // back to a snapshot.
  if (peer.next < log.firstIndex) peer.probe(log.firstIndex);
  if (peer.state === "probe") {
    if (peer.open) sendAppend(state, id, peer);
    return;
  }
  while (peer.open && peer.next <= log.lastIndex) sendAppend(state, id, peer);
  if (peer.nudged) sendAppend(state, id, peer);
  else if (peer.open && needsCommitUpdate(state, peer)) sendCommitUpdate(state, id, peer);
}

/**
 * Whether a new commit index would let the peer commit more entries. The leader then sends the index immediately, so that the peer's
 * clients do not wait for the next heartbeat. Under load, the driver may omit the message (replica/commit-updates.ts).
 */
function needsCommitUpdate(state: RaftState, peer: Progress): boolean {
  return Math.min(state.log.commit, peer.next - 1) > peer.sentCommit;
}

function sendAppend(state: RaftState, to: MemberId, peer: Progress): void {
  state.outbox.send(nextAppend(state, to, peer));
}

/**
 * Sends the commit index in an empty append that the peer does not acknowledge. The peer acknowledges the entries separately, and
 * acknowledging commit updates too would double the number of acks for a put.
 */
function sendCommitUpdate(state: RaftState, to: MemberId, peer: Progress): void {
  state.outbox.send({ ...nextAppend(state, to, peer), quiet: true });
}

/** Builds an append that starts at `peer.next`. The append is empty if there are no more entries or the flow-control window is full. */
export function nextAppend(state: RaftState, to: MemberId, peer: Progress): AppendRequest {
  const { id: from, term, log } = state;
  const previousIndex = peer.next - 1;
  const previousTerm = log.term(previousIndex);
  invariant(previousTerm !== undefined, "the entry that precedes an append must be in the log", { to, previousIndex });
  const range = { from: peer.next, to: log.lastIndex };
  const entries =
    peer.open && range.from <= range.to ? log.slice(range, state.config.limits.messageBytesMax) : noEntries;
  const last = previousIndex + entries.length;
  const commit = log.commit;
  peer.sentCommit = Math.max(peer.sentCommit, Math.min(commit, last));
  peer.sent(last, log.bytesBetween(previousIndex, last));
  return { kind: "append", from, to, term, previousIndex, previousTerm, entries, commit };
}

function voterMatchIndexes(state: RaftState): number[] {
  return state.membership.voters.map((voter) =>
    voter === state.id ? state.log.stable : (state.peers.get(voter)?.match ?? 0),
  );
}

export function onAppend(state: RaftState, request: AppendRequest): void {
  follow(state, request.from);
  assertLeaderHasCommitted(state, request);
  const { log } = state;
  const { previousIndex, previousTerm, entries } = request;
  const accept = (index: number): void => {
    if (request.quiet !== true) acceptThrough(state, request.from, index);
  };
  if (previousIndex < log.commit) {
    // The append starts below our commit index. Acknowledge the commit index, through which our log matches the leader's.
    accept(log.commit);
  } else if (log.term(previousIndex) === previousTerm && isConfigured(state)) {
    const acceptedEntries = lagsTooFar(state) || !acceptsEntries(state) ? log.matchingPrefix(entries) : entries;
    log.merge(acceptedEntries);
    spendSpace(state, acceptedEntries);
    const last = previousIndex + acceptedEntries.length;
    // Only the entries that this message covers are known to match the leader's log.
    commitTo(state, Math.min(request.commit, last));
    if (state.ownRemovalIndex !== undefined && request.commit >= state.ownRemovalIndex) state.removed = true;
    // If some entries were not accepted, send no ack, as if the append had been lost. An ack would only make the leader send more.
    if (acceptedEntries === entries) accept(last);
  } else {
    reply(state, request.from, { index: previousIndex, rejectedTerm: previousTerm });
  }
}

/**
 * Throws {@link EntriesLost} if an append contradicts a committed entry. Members whose disks were rolled back can elect a leader that lacks
 * such entries, and can even repeat a term. By the Log Matching Property, it is enough to compare the last entry that both logs cover.
 */
function assertLeaderHasCommitted(
  { log }: RaftState,
  { previousIndex, previousTerm, entries, from }: AppendRequest,
): void {
  if (previousIndex > log.commit) return;
  const index = Math.min(log.commit, previousIndex + entries.length);
  const theirs = entries[index - previousIndex - 1];
  const [theirTerm, ourTerm] = [theirs?.term ?? previousTerm, log.term(Math.max(index, log.firstIndex - 1)) ?? 0];
  // The term of a compacted entry is at most that of the last compacted entry.
  const hasSameTerm = index < log.firstIndex - 1 ? theirTerm <= ourTerm : theirTerm === ourTerm;
  const [ours] = theirs === undefined || index < log.firstIndex ? [] : log.slice({ from: index, to: index }, 0);
  const hasSameData = ours === undefined || theirs === undefined || Buffer.compare(ours.data, theirs.data) === 0;
  if (hasSameTerm && hasSameData) return;
  throw new EntriesLost(
    "ahead-of-leader",
    `it has committed entries up to ${log.commit}, but the leader ${from.toString(16)} has a different entry ${index}`,
  );
}

/**
 * Throws {@link EntriesLost} if the heartbeat proves a loss. A heartbeat's commit index never exceeds what this member has acknowledged in
 * the heartbeat's term. An acknowledgement is sent only once the entries and the term are durable, and no leader overwrites its own
 * entries. An intact member therefore has both. Call this before adopting the heartbeat's term.
 */
export function assertNothingLost({ log, term }: RaftState, heartbeat: Heartbeat): void {
  const { commit, commitTerm } = heartbeat;
  if (commit === 0) return;
  const ownTerm = log.term(commit);
  const hasEntry = commit <= log.commit || (ownTerm !== undefined && ownTerm === (commitTerm ?? ownTerm));
  if (hasEntry && term === heartbeat.term) return;
  throw new EntriesLost(
    "entries-lost",
    `it acknowledged entry ${commit} in term ${heartbeat.term}, but is in term ${term} with a log that ends at entry ${log.lastIndex} of term ${log.lastTerm}`,
  );
}

export function onHeartbeat(state: RaftState, heartbeat: Heartbeat): void {
  follow(state, heartbeat.from);
  commitTo(state, heartbeat.commit);
  learnQuorumSpace(state, heartbeat.space);
  const { from: to, readRound } = heartbeat;
  const baseReply: HeartbeatReply = { kind: "heartbeatReply", from: state.id, to, term: state.term, readRound };
  const disk = acceptsEntries(state) ? "low" : "paused";
  const heartbeatReply: HeartbeatReply = state.reserveBytes === undefined ? baseReply : { ...baseReply, disk };
  // A leader that was removed from the cluster stops once a majority has acknowledged the commit index of that removal. After any
  // membership change commits, delay the reply until the commit index is durable.
  if (state.changeUnsaved) state.outbox.promise(heartbeatReply);
  else state.outbox.send(heartbeatReply);
}

/**
 * Sends the current term to a leader from an older term. The stale leader has no other way to learn the term, because it and its followers
 * ignore our vote requests.
 */
export function replyToStaleLeader(state: RaftState, to: MemberId): void {
  acceptThrough(state, to, 0);
}

/** Acknowledges that our log matches the leader's through `index`. The reply is sent once the log is durable. */
function acceptThrough(state: RaftState, to: MemberId, index: number): void {
  reply(state, to, { index });
}

/** Follows the sender of an append, heartbeat or snapshot in the current term, which must be that term's leader. */
function follow(state: RaftState, leader: MemberId): void {
  invariant(state.role !== "leader", "there must not be two leaders in one term", { term: state.term, leader });
  if (state.role === "follower" && state.leader === leader) {
    state.electionElapsed = 0;
    return;
  }
  becomeFollower(state, state.term, leader);
}

/**
 * Whether too many committed entries are waiting to be applied. They use memory and cannot be compacted. The follower then accepts no more
 * entries until it catches up, but still replies to heartbeats. To the leader this looks like a lossy link, so the leader sends one probe
 * per heartbeat.
 *
 * Uncommitted entries are not counted: they may need a later entry to commit, so refusing that entry could block all commits. The leader
 * has its own limit on uncommitted entries.
 */
function lagsTooFar({ log, config: { limits } }: RaftState): boolean {
  const count = log.commit - Math.max(log.applied, log.firstIndex - 1);
  const bytes = log.bytesBetween(log.applied, log.commit) + count * ENTRY_OVERHEAD_BYTES;
  return bytes > (limits.followerLagBytesMax ?? Infinity);
}

/** Whether this member has a configuration. A joining member gets its configuration from a snapshot, and cannot use entries before then. */
function isConfigured(state: RaftState): boolean {
  return state.membership.voters.length > 0;
}

/**
 * Acknowledges the entries through `index`, or rejects the append whose previous index is `index`. A rejection carries a hint: our last
 * entry whose term is at most `rejectedTerm`. With this hint, the leader needs at most one probe per term.
 */
function reply(
  state: RaftState,
  to: MemberId,
  result: { readonly index: number; readonly rejectedTerm?: number },
): void {
  const { index, rejectedTerm } = result;
  const rejected = rejectedTerm !== undefined;
  const hintIndex = rejected ? rejectionHint(state, { index, term: rejectedTerm }) : 0;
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

/**
 * If the last committed entry is from an earlier term, the hint points just before it, so that the leader sends that entry again. If its term
 * was used twice, only its data shows that the histories differ; see {@link assertLeaderHasCommitted}. The hint does not go back far,
 * because the leader may have compacted those entries.
 */
function rejectionHint({ log, term }: RaftState, rejected: { readonly index: number; readonly term: number }): number {
  const hint = log.findConflictByTerm(rejected);
  const isUnchecked = log.commit >= log.firstIndex && log.term(log.commit) !== term;
  return isUnchecked && hint - log.commit < RESENT_ENTRIES_MAX ? Math.min(hint, log.commit - 1) : hint;
}

/** Raises the commit index and immediately activates any newly committed membership changes. Returns true if the commit index advanced. */
export function commitTo(state: RaftState, index: number): boolean {
  const { log } = state;
  const before = log.commit;
  if (!log.commitTo(index)) return false;
  for (const entry of log.changes(before, index)) {
    const membership = membershipAfter(state.membership, entry);
    // An update leaves the configuration as it is, but the stored commit index must cover it like any other change.
    if (membership === state.membership) state.changeIndex = entry.index;
    else enterMembership(state, membership, entry.index);
  }
  return true;
}

/**
 * Discards the entries through `index`, which are already applied to the state file. Records the configuration as of `index`, which is
 * persisted together with the log compaction.
 */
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
  const hasRemoval = removePeers(state) || !state.isVoter;
  if (hasRemoval) announceRemoval(state, index);
}

/**
 * Starts replicating to new members. A new peer counts as active at first. Otherwise the leader of a single-member cluster would fail
 * CheckQuorum right after adding a voter.
 */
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
 * Stops replicating to removed peers and returns true if there were any. Their records in `state.forwarded` remain, so that the leader can
 * still detect a late duplicate of a forwarded proposal.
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

/**
 * Sends heartbeats to announce that the member removal at `index` is committed. Starts tracking which voters have persisted that commit
 * index.
 */
function announceRemoval(state: RaftState, index: number): void {
  state.removal = { index, elapsedTicks: 0 };
  for (const peer of state.peers.values()) peer.removalSentRound = undefined;
  sendHeartbeats(state);
}

/** Handles the Raft driver's report on a snapshot transfer that was requested through `needSnapshot`. */
export function onSnapshotSent(state: RaftState, id: MemberId, ok: boolean): void {
  if (state.role === "leader") state.peers.get(id)?.snapshotSent(ok ? "delivered" : "failed", state.log.firstIndex);
}

/**
 * Asks the Raft driver to send a snapshot to each peer that needs one, once per peer. Skips inactive peers and peers that have paused for
 * lack of disk space.
 */
export function requestSnapshots(state: RaftState): void {
  for (const [id, peer] of state.peers) {
    if (!peer.needsSnapshot || !peer.active || peer.disk === "paused") continue;
    peer.sending = true;
    state.outbox.needSnapshot(id);
  }
}

/**
 * Handles a snapshot from the leader of `term`. The snapshot is installed only if its last entry is above our commit index and is not in
 * our log.
 */
export function onSnapshotReceived(state: RaftState, { from, term, snapshot }: SnapshotReceived): void {
  if (term < state.term) {
    replyToStaleLeader(state, from);
    return;
  }
  if (term > state.term) becomeFollower(state, term, from);
  else follow(state, from);
  const { log } = state;
  if (snapshot.index <= log.commit) {
    acceptThrough(state, from, log.commit);
  } else if (log.term(snapshot.index) === snapshot.term) {
    // The log already contains everything in the snapshot. Keep the log, including any later entries.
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
