/**
 * The Raft core of one member: events in, one {@link Effects} out. It has no I/O, no clock and no randomness of its
 * own, so a run repeats from its events.
 *
 * The driver passes each event to `step` and takes the effects once a turn of its event loop. Until the driver performs
 * them, nothing has happened in the world. It owes the core this:
 * - `send` may leave at any time after `take`, in any order, and may be lost.
 * - Each `append` is performed whole, durably and in order. Then its `sendAfter` may leave, and `durable` is stepped.
 * - Each `apply` is performed in order, then `applied` is stepped.
 * - A failure of any of these ends the process. After a failed fsync nobody knows what is on disk, and a later one that
 *   succeeds proves nothing.
 *
 * What is proposed while a write is under way forms the next one, so that one fsync serves many. A leader sends entries
 * while its own disk still writes them, and counts its disk like any other. A cluster of one member runs the same code.
 *
 * Where it departs from the papers and from etcd:
 * - A vote request waits for the disk, as a vote does. A candidate that forgot in a crash that it had asked could stand
 *   again in the same term with a shorter log, and win by late answers.
 * - A membership change takes effect when it is committed: not when it is appended, as in the thesis, nor when it is
 *   applied, as in etcd. No member knows of a change that it must not act on yet, and there is nothing to undo when an
 *   entry is overwritten. What makes it safe is that entries are stored together with the commit index known at that
 *   moment: a leader appends change k+1 only after change k is committed, so a member whose log holds k+1 counts votes
 *   by configuration k or a later one, even after a crash. Neighbouring configurations differ by one voter at most, so
 *   their majorities overlap, and a member that is further behind has too old a log to be elected.
 * - A removed member is let go when a majority of the others durably knows of the removal. Until then its vote may be
 *   needed.
 * - A refused proposal was certainly not appended, so the driver may repeat it.
 * - A follower that is told that the leader's process is gone does not wait for its election timeout.
 * - A member whose disk is nearly full takes no entries while the others are a quorum without it (space.ts).
 */
import { InvariantError } from "../../base/invariant.js";
import { campaign, checkQuorum, forgetLeader, onElectionTimeout } from "./election.js";
import { flushRemoval, flushTransfer, mostCaughtUp, onTransfer, tickTransfer } from "./handover.js";
import { checkPeers, checkRestored, EventTrace, StepCheck } from "./invariants.js";
import type { IndexRange } from "./log.js";
import { isChangePending, onMessage, onPropose, onProposeChange } from "./messages.js";
import type { ProgressState } from "./progress.js";
import { flushReads, onRead, sendHeartbeats, tickReads } from "./reads.js";
import {
  advanceCommit,
  askForSnapshots,
  compact,
  onPeerUnreachable,
  onSnapshotReceived,
  onSnapshotSent,
  sendAppends,
} from "./replication.js";
import { isPaused, onDiskSpace, quorumSpace, spaceRefusal, votersWithSpace } from "./space.js";
import { RaftState } from "./state.js";
import type {
  Append,
  Effects,
  Entry,
  HardState,
  MemberId,
  Membership,
  Message,
  QuorumSpace,
  RaftConfig,
  RaftEvent,
  RestoredState,
  Role,
  RoleChange,
  SnapshotMeta,
} from "./types.js";

/** What a leader knows of one peer; for status and metrics. */
export interface PeerStatus {
  readonly state: ProgressState;
  readonly match: number;
  readonly next: number;
  /** Heard from since the last check of the quorum. */
  readonly active: boolean;
  /** Ticks since it was last heard, or since it became a peer of this leader. */
  readonly lastActiveTicks: number;
  /** It has reported that its disk is low on space. */
  readonly diskLow: boolean;
}

const APPENDS_INFLIGHT_MAX = 1;

export class RaftCore {
  readonly #state: RaftState;
  readonly #trace = new EventTrace();
  readonly #check: StepCheck;
  readonly #appendsInflightMax: number;
  #appendCount = 0;
  /** Term and vote as last handed to the disk. */
  #savedTerm: number;
  #savedVote: MemberId | undefined;
  #savedCommit: number;
  /** What the writes under way say of the commit index, oldest first. */
  readonly #commitsInflight: number[] = [];
  /** Promises to ourselves (our own vote), by the append they wait for. */
  readonly #toSelf = new Map<number, readonly Message[]>();
  #reported: RoleChange;
  #reportedMembership: Membership;

  /** Throws InvariantError if what the disk holds does not fit together. */
  constructor(config: RaftConfig, restored: RestoredState) {
    checkRestored(config, restored);
    this.#state = new RaftState(config, restored);
    this.#check = new StepCheck(this.#state);
    this.#appendsInflightMax = config.limits.appendsInflightMax ?? APPENDS_INFLIGHT_MAX;
    this.#savedTerm = this.#state.term;
    this.#savedVote = this.#state.vote;
    this.#savedCommit = this.#state.durableCommit;
    this.#reported = { role: this.role, term: this.term, leader: this.leader };
    this.#reportedMembership = restored.membership;
  }

  /** Takes one event. Nothing happens in the world until {@link take}. Throws InvariantError, which ends the member. */
  step(event: RaftEvent): void {
    this.#trace.record(event);
    try {
      this.#dispatch(event);
      this.#check.check(this.#state);
    } catch (error) {
      throw this.#withTrace(error);
    }
  }

  /** What is to be done for all events since the last call; undefined if that is nothing. */
  take(): Effects | undefined {
    try {
      return this.#collect();
    } catch (error) {
      throw this.#withTrace(error);
    }
  }

  get role(): Role {
    return this.#state.role;
  }
  get term(): number {
    return this.#state.term;
  }
  /** The candidate that this member has voted for in its term. */
  get vote(): MemberId | undefined {
    return this.#state.vote;
  }
  get leader(): MemberId | undefined {
    return this.#state.leader;
  }
  /** The committed configuration. */
  get membership(): Membership {
    return this.#state.membership;
  }
  get commitIndex(): number {
    return this.#state.log.commit;
  }
  get appliedIndex(): number {
    return this.#state.log.applied;
  }
  /** The log is durable on this member up to here. */
  get stableIndex(): number {
    return this.#state.log.stable;
  }
  get firstIndex(): number {
    return this.#state.log.firstIndex;
  }
  get lastIndex(): number {
    return this.#state.log.lastIndex;
  }
  /** Bytes of the entries that are kept in memory. */
  get logBytes(): number {
    const { log } = this.#state;
    return log.bytesBetween(log.firstIndex - 1, log.lastIndex);
  }
  /** Term of the entry at `index`; undefined if it is compacted or not there yet. */
  termAt(index: number): number | undefined {
    return this.#state.log.term(index);
  }
  /**
   * The entries of a range, which must be in the log: firstIndex <= from, to <= lastIndex. Cut where their bytes pass
   * `bytesMax`, but at least one.
   */
  entries(range: IndexRange, bytesMax = Number.POSITIVE_INFINITY): readonly Entry[] {
    return this.#state.log.slice(range, bytesMax);
  }
  /** Leader: how far a peer is; undefined for any other id, and on any other member. */
  peer(id: MemberId): PeerStatus | undefined {
    const peer = this.role === "leader" ? this.#state.peers.get(id) : undefined;
    if (peer === undefined) return undefined;
    const { state, match, next, active, heardAtTick, disk } = peer;
    const diskLow = disk === "low" || disk === "paused";
    return { state, match, next, active, lastActiveTicks: this.#state.tickCount - heardAtTick, diskLow };
  }
  /** A membership change would be refused now because an earlier one, or what a new leader found, is not applied. */
  get changePending(): boolean {
    return isChangePending(this.#state);
  }
  /**
   * This member was removed and the others no longer need it: it may stop. A removed leader first makes sure that the
   * others know, so its applied removal alone is no reason to stop.
   */
  get removed(): boolean {
    return this.#state.removed;
  }
  /** Leadership is being handed over: nothing is appended. */
  get transferring(): boolean {
    return this.#state.handingOver;
  }
  /** The voter that a `transfer` in progress hands leadership to. */
  get transferTarget(): MemberId | undefined {
    return this.#state.transfer?.to;
  }
  /** Leader: the active voter with the longest log, the best one to transfer leadership to. One with space, if any. */
  get transferCandidate(): MemberId | undefined {
    const state = this.#state;
    if (state.role !== "leader") return undefined;
    const active = state.membership.voters.filter((voter) => state.peers.get(voter)?.active);
    const withSpace = active.filter((voter) => this.peer(voter)?.diskLow === false);
    return mostCaughtUp(state, withSpace.length > 0 ? withSpace : active);
  }
  /** Leader that is low on space while a quorum has enough: the voter that should lead instead. */
  get successorWithSpace(): MemberId | undefined {
    const state = this.#state;
    if (state.reserveBytes === undefined || this.quorumSpace !== "enough") return undefined;
    return mostCaughtUp(state, votersWithSpace(state));
  }
  /** Only a leader knows. */
  get quorumSpace(): QuorumSpace {
    return this.role === "leader" ? quorumSpace(this.#state) : "unknown";
  }
  /** This member does not follow the log, for lack of disk space: its state falls behind. */
  get paused(): boolean {
    return isPaused(this.#state);
  }
  /** Whether this member leads, and would not append the command for lack of disk space. */
  lacksSpaceFor(data: Uint8Array): boolean {
    return this.role === "leader" && spaceRefusal(this.#state, data) !== undefined;
  }
  /** Snapshots that were received and are not durable yet, oldest first. The file of any other is not needed. */
  get installs(): readonly SnapshotMeta[] {
    return this.#state.log.installs;
  }

  #dispatch(event: RaftEvent): void {
    const state = this.#state;
    switch (event.kind) {
      case "tick":
        return onTick(state);
      case "message":
        return onMessage(state, event.message);
      case "campaign":
        return campaign(state);
      case "propose":
        return onPropose(state, event.requestId, event.data);
      case "proposeChange":
        return onProposeChange(state, event);
      case "read":
        return onRead(state, event.requestId);
      case "durable":
        return this.#onDurable(event.appendId);
      case "applied":
        return state.log.appliedTo(event.index);
      case "compact":
        return compact(state, event.index);
      case "transfer":
        return onTransfer(state, event.to);
      case "snapshotSent":
        return onSnapshotSent(state, event.peer, event.ok);
      case "snapshotReceived":
        return onSnapshotReceived(state, event);
      case "diskSpace":
        return onDiskSpace(state, event);
      case "peerUnreachable":
        return onPeerUnreachable(state, event.peer);
      case "leaderUnreachable":
        return forgetLeader(state);
    }
  }

  #onDurable(appendId: number): void {
    const state = this.#state;
    state.log.completeWrite(appendId);
    state.durableCommit = this.#commitsInflight.shift() ?? state.durableCommit;
    const toSelf = this.#toSelf.get(appendId);
    if (toSelf !== undefined) {
      this.#toSelf.delete(appendId);
      for (const message of toSelf) onMessage(state, message);
    }
    if (state.role === "leader") advanceCommit(state);
  }

  #collect(): Effects | undefined {
    const state = this.#state;
    if (state.role === "leader") {
      sendAppends(state);
      askForSnapshots(state);
      checkPeers(state);
      flushTransfer(state);
      flushRemoval(state);
    }
    flushReads(state);
    const append = this.#takeAppend();
    const apply = state.log.nextApply(state.config.limits);
    const send = state.outbox.takeSend();
    const reads = state.outbox.takeReads();
    const rejected = state.outbox.takeRejected();
    const role = this.#takeRole();
    const needSnapshot = state.outbox.takeNeedSnapshot();
    const membership = this.#takeMembership();
    if (append === undefined && apply === undefined && role === undefined && membership === undefined) {
      if (send.length + reads.length + rejected.length + needSnapshot.length === 0) return undefined;
    }
    return { send, append, apply, reads, rejected, role, needSnapshot, membership };
  }

  /**
   * The next entries after `index` that are committed as soon as the writes handed out so far are durable, since no
   * other member has a vote. A driver that applies them right behind those writes has the results when the core asks
   * for them.
   */
  decidedAfter(index: number): readonly Entry[] {
    const { role, isAlone, log, config } = this.#state;
    return role === "leader" && isAlone && log.lastChange <= log.commit ? log.beingWritten(index, config.limits) : [];
  }

  /** The next write, unless enough are under way: then what comes in meanwhile joins the one after. */
  #takeAppend(): Append | undefined {
    const { log, outbox } = this.#state;
    const voteMoved = this.#savedTerm !== this.term || this.#savedVote !== this.#state.vote;
    // The commit index need not be written for its own sake: after a restart it is a lower bound. But a configuration
    // that took effect must not be forgotten.
    const hardStateMoved = voteMoved || this.#state.changeIndex > this.#savedCommit;
    const dirty = hardStateMoved || log.dirty;
    if (!dirty && !outbox.hasPromises) return undefined;
    if (!dirty && log.writesInflight === 0) {
      // All that the answers rest on is durable already.
      for (const message of outbox.takePromises()) outbox.send(message);
      return undefined;
    }
    if (log.writesInflight >= this.#appendsInflightMax) return undefined;
    return this.#beginAppend(hardStateMoved);
  }

  #beginAppend(hardStateMoved: boolean): Append {
    const { log, outbox } = this.#state;
    this.#appendCount += 1;
    const id = this.#appendCount;
    const { truncateFrom, entries, compactTo, install } = log.beginWrite(id);
    const promises = install === undefined ? outbox.takePromises() : outbox.takeInstallPromises();
    const toSelf = promises.filter((message) => message.to === this.#state.id);
    if (toSelf.length > 0) this.#toSelf.set(id, toSelf);
    const sendAfter = toSelf.length > 0 ? promises.filter((message) => message.to !== this.#state.id) : promises;
    const wanted = hardStateMoved || entries.length > 0 || install !== undefined;
    // What was appended after a snapshot is not on disk with it, however much of it is committed.
    const hardState = wanted ? this.#hardState(install?.index ?? this.commitIndex) : undefined;
    this.#commitsInflight.push(this.#savedCommit);
    const compacted = compactTo === undefined ? undefined : { to: compactTo, membership: this.#state.base };
    return { id, hardState, truncateFrom, entries, compact: compacted, install, sendAfter };
  }

  /** Entries never reach the disk without the commit index known at that moment: membership changes rest on it. */
  #hardState(commit: number): HardState {
    this.#savedTerm = this.term;
    this.#savedVote = this.#state.vote;
    this.#savedCommit = commit;
    return { term: this.#savedTerm, vote: this.#savedVote, commit };
  }

  #takeMembership(): Membership | undefined {
    const { membership } = this.#state;
    if (membership === this.#reportedMembership) return undefined;
    this.#reportedMembership = membership;
    return membership;
  }

  #takeRole(): RoleChange | undefined {
    const { role, term, leader } = this.#state;
    if (role === this.#reported.role && term === this.#reported.term && leader === this.#reported.leader)
      return undefined;
    this.#reported = { role, term, leader };
    return this.#reported;
  }

  /**
   * Adds the last events to the numbers of a broken invariant; not to its message, which is the last line of the log.
   */
  #withTrace(error: unknown): unknown {
    if (error instanceof InvariantError) {
      Object.assign(error.details, { events: this.#trace.lines(), prng: this.#state.prng.state });
    }
    return error;
  }
}

/** Time as the core knows it: one tick after the other. */
function onTick(state: RaftState): void {
  state.tickCount += 1;
  state.electionElapsed += 1;
  if (state.role === "leader") tickLeader(state);
  else tickFollower(state);
}

function tickFollower(state: RaftState): void {
  tickReads(state);
  if (state.electionElapsed >= state.electionTimeout) onElectionTimeout(state);
}

function tickLeader(state: RaftState): void {
  if (state.electionElapsed >= state.config.electionTicks) {
    state.electionElapsed = 0;
    checkQuorum(state);
    if (state.role !== "leader") return;
  }
  tickTransfer(state);
  for (const peer of state.peers.values()) peer.tick(state.config.electionTicks);
  state.heartbeatElapsed += 1;
  if (state.heartbeatElapsed < state.config.heartbeatTicks) return;
  state.heartbeatElapsed = 0;
  for (const peer of state.peers.values()) peer.repairDue = true;
  if (state.transfer !== undefined) state.transfer.due = true;
  sendHeartbeats(state);
}
