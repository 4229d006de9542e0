/** The mutable state of the Raft core, on which the other files in this folder operate. This file also has the core's outbox and PRNG. */
import { RaftLog } from "./in-memory-log.js";
import { isMember, membershipAfter } from "./membership.js";
import { Progress } from "./progress.js";
import type {
  ConfirmedRead,
  MemberId,
  Membership,
  Message,
  RaftConfig,
  Rejected,
  RejectReason,
  RestoredState,
  Role,
} from "./types.js";

/** A leadership transfer in progress. */
interface Transfer {
  readonly to: MemberId;
  elapsedTicks: number;
  /** Whether to send TimeoutNow as soon as the target has the whole log. */
  due: boolean;
}

/**
 * A committed removal of a member. The removal is pending until a majority of the remaining voters have recorded on disk that it is
 * committed.
 */
export interface PendingRemoval {
  /** Index of the latest removal. */
  readonly index: number;
  elapsedTicks: number;
}

/** A read that the leader must confirm. `from` is the member that forwarded it, or undefined for a local read. */
export interface PendingRead {
  readonly requestId: number;
  readonly from: MemberId | undefined;
  readonly boot: number;
}

interface ReadRound {
  readonly number: number;
  readonly index: number;
  readonly reads: readonly PendingRead[];
}

interface ForwardedReads {
  readonly requestIds: readonly number[];
  ageTicks: number;
}

/** Pending reads: waiting for a round, in the current round, or forwarded to the leader. */
class ReadQueue {
  waiting: PendingRead[] = [];
  round: ReadRound | undefined;
  roundCount = 0;
  /** Follower only: local reads that have not been forwarded yet. */
  toForward: number[] = [];
  /** Follower only: the batches of reads that were forwarded to the leader, keyed by an id that is never reused. */
  readonly forwardedBatches = new Map<number, ForwardedReads>();
  forwardedBatchCount = 0;
}

export class RaftState {
  readonly id: MemberId;
  readonly config: RaftConfig;
  readonly bootCount: number;
  readonly prng: Prng;
  readonly log: RaftLog;
  readonly outbox = new Outbox();
  readonly reads = new ReadQueue();
  /** The membership just before the first entry in the log. Persisted with each compaction. */
  base: Membership;
  #membership: Membership;
  #isVoter = false;
  #isAlone = false;

  term: number;
  vote: MemberId | undefined;
  role: Role = "follower";
  leader: MemberId | undefined;

  /** Ticks since this member started. */
  tickCount = 0;
  /** Ticks since the last message from the leader or the last vote. On a leader, ticks since the last CheckQuorum. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** Election timeout in ticks. On every change of role or term, it is set to a random value in [electionTicks, 2 * electionTicks). */
  electionTimeout: number;

  /** Candidate and pre-candidate only: the votes received. */
  readonly votes = new Map<MemberId, boolean>();
  /** Leader only: the progress of every other voter and learner. */
  readonly peers = new Map<MemberId, Progress>();
  /** Leader only: removed peers. The leader lets each one stop once a majority has persisted its removal. */
  readonly removedPeers = new Map<MemberId, Progress>();
  /** Leader only: the latest proposal that each member has forwarded, used for deduplication. */
  readonly forwarded = new Map<MemberId, { readonly boot: number; readonly sequence: number }>();
  /** Leader only: index of the no-op entry of the current term. */
  noopIndex = 0;
  transfer: Transfer | undefined;
  removal: PendingRemoval | undefined;

  /** Index of the latest committed membership change, or 0 if the log has none. */
  changeIndex = 0;
  /** The highest commit index known to be persisted. */
  durableCommit: number;
  /** Index of the change that removed this member. */
  ownRemovalIndex: number | undefined;
  /** True once the other members have persisted this member's removal. They then no longer need its vote. */
  removed = false;

  /** Follower only: number of proposals forwarded since startup. */
  forwardCount = 0;

  /** While the disk is low on space: the number of bytes that may still be written to the log. Undefined if the disk has enough space. */
  reserveBytes: number | undefined;
  /** While the disk has enough space: the number of bytes that may be written to the log before the free space is measured again. */
  allowanceBytes = Number.POSITIVE_INFINITY;
  /**
   * Whether the quorum needs this member to keep replicating even if its disk is low on space. Undefined until a leader's heartbeat
   * provides the value.
   */
  needed: boolean | undefined;
  /** The tick count at this member's last local proposal. */
  proposedAtTick = Number.NEGATIVE_INFINITY;

  constructor(config: RaftConfig, restored: RestoredState) {
    this.id = config.id;
    this.config = config;
    this.bootCount = restored.bootCount ?? 0;
    this.prng = new Prng(restored.seed);
    this.log = new RaftLog(restored);
    this.base = restored.membership;
    this.#membership = this.base;
    this.membership = this.base;
    this.durableCommit = restored.hardState.commit;
    for (const entry of this.log.changes(0, this.log.commit)) {
      this.enterMembership(membershipAfter(this.membership, entry), entry.index);
    }
    this.term = restored.hardState.term;
    this.vote = restored.hardState.vote;
    this.electionTimeout = this.randomElectionTimeout();
  }

  /** The committed configuration. Quorums for elections and for commits are computed from this configuration only. */
  get membership(): Membership {
    return this.#membership;
  }
  set membership(membership: Membership) {
    const { voters } = membership;
    this.#membership = membership;
    this.#isVoter = voters.includes(this.id);
    this.#isAlone = this.#isVoter && voters.length === 1;
  }

  get isVoter(): boolean {
    return this.#isVoter;
  }

  /** Whether this member is the only voter, so that an entry is committed once it is durable locally. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /** Activates the configuration from the committed change at `index`. */
  enterMembership(membership: Membership, index: number): void {
    if (isMember(this.#membership, this.id) && !isMember(membership, this.id)) this.ownRemovalIndex = index;
    this.membership = membership;
    this.changeIndex = index;
  }

  /** Whether leadership is being transferred. No entries are appended during a transfer, because the target needs the whole log. */
  get isTransferringLeadership(): boolean {
    return this.transfer !== undefined || (this.role === "leader" && !this.#isVoter);
  }

  /** Whether a membership change has taken effect, but the commit index that covers the change is not durable yet. */
  get changeUnsaved(): boolean {
    return this.changeIndex > this.durableCommit;
  }

  /** Returns the configuration as of the committed entry at `index`. */
  membershipAt(index: number): Membership {
    return this.log.changes(0, index).reduce(membershipAfter, this.base);
  }

  /** Returns a random election timeout, uniform in [electionTicks, 2 * electionTicks). See the Raft thesis, section 3.4. */
  randomElectionTimeout(): number {
    return this.config.electionTicks + this.prng.below(this.config.electionTicks);
  }

  /**
   * Whether an entry of the current term is committed. If so, the commit index is at least as high as that of every earlier leader. See the
   * Raft thesis, section 6.4.
   */
  get committedInTerm(): boolean {
    return this.log.term(this.log.commit) === this.term;
  }

  /** Resets the progress of all peers for a new leader. */
  resetPeers(): void {
    this.peers.clear();
    this.forwarded.clear();
    const { voters, learners } = this.membership;
    for (const members of [voters, learners]) {
      for (const id of members) if (id !== this.id) this.peers.set(id, this.newPeer());
    }
  }

  newPeer(): Progress {
    const peer = new Progress(this.log.lastIndex + 1, this.config.limits);
    peer.lastResponseTick = this.tickCount;
    return peer;
  }
}

/**
 * Buffers the core's output during one iteration of the Raft driver's loop: messages, confirmed reads and rejections. In this class, a
 * "promise" is a message that may be sent only after a disk write, not a JavaScript Promise.
 */
class Outbox {
  #send: Message[] = [];
  #promises: Message[] = [];
  /**
   * This many queued messages, counted from the front, wait for the pending snapshot install. The other messages wait for entries appended
   * after the snapshot.
   */
  #installPromiseCount = 0;
  #reads: ConfirmedRead[] = [];
  #rejected: Rejected[] = [];
  #needSnapshot: MemberId[] = [];

  /** Queues a message that may be sent at any time. */
  send(message: Message): void {
    this.#send.push(message);
  }

  /**
   * Queues a message that may be sent only once all earlier changes are durable, like etcd's msgsAfterAppend. Used for append replies, vote
   * requests, and vote and pre-vote replies, including rejections. A candidate also queues its vote for itself here, so that the vote
   * counts only once it is durable.
   */
  promise(message: Message): void {
    this.#promises.push(message);
  }

  confirm(requestId: number, index: number): void {
    this.#reads.push({ requestId, index });
  }

  reject(requestId: number, reason: RejectReason): void {
    this.#rejected.push({ requestId, reason });
  }

  needSnapshot(peer: MemberId): void {
    this.#needSnapshot.push(peer);
  }

  /** Marks all promises queued so far as waiting for the snapshot install. Promises queued afterwards wait for a later write. */
  closeInstall(): void {
    this.#installPromiseCount = this.#promises.length;
  }

  /** Drops all queued promises when the term changes, since messages from an older term are useless. */
  dropPromises(): void {
    this.#promises = [];
    this.#installPromiseCount = 0;
  }

  get hasPromises(): boolean {
    return this.#promises.length > 0;
  }

  takeSend(): readonly Message[] {
    const send = this.#send;
    if (send.length > 0) this.#send = [];
    return send.length > 0 ? send : emptyList;
  }

  takePromises(): readonly Message[] {
    const promises = this.#promises;
    if (promises.length > 0) this.#promises = [];
    return promises.length > 0 ? promises : emptyList;
  }

  /** Returns the promises that are sent once the snapshot install is durable. */
  takeInstallPromises(): readonly Message[] {
    const promises = this.#promises.splice(0, this.#installPromiseCount);
    this.#installPromiseCount = 0;
    return promises;
  }

  takeReads(): readonly ConfirmedRead[] {
    const reads = this.#reads;
    if (reads.length > 0) this.#reads = [];
    return reads.length > 0 ? reads : emptyList;
  }

  takeRejected(): readonly Rejected[] {
    const rejected = this.#rejected;
    if (rejected.length > 0) this.#rejected = [];
    return rejected.length > 0 ? rejected : emptyList;
  }

  takeNeedSnapshot(): readonly MemberId[] {
    const needSnapshot = this.#needSnapshot;
    if (needSnapshot.length > 0) this.#needSnapshot = [];
    return needSnapshot.length > 0 ? needSnapshot : emptyList;
  }
}

const emptyList: readonly never[] = [];

const WEYL_STEP = 0x9e37_79b9;
const TWO_POW_32 = 0x1_0000_0000;

/**
 * The core's deterministic PRNG: a seed produces the same sequence on every machine. Not cryptographically secure. The state is a 32-bit
 * Weyl sequence, and the output gets two rounds of mixing.
 */
export class Prng {
  #state: number;

  constructor(seed: number) {
    const whole = Math.trunc(Math.abs(seed));
    this.#state = mix((whole >>> 0) ^ Math.imul(Math.floor(whole / TWO_POW_32) >>> 0, WEYL_STEP));
  }

  /** A uniform integer in [0, bound); `bound` is at most 2^32. */
  below(bound: number): number {
    this.#state = (this.#state + WEYL_STEP) >>> 0;
    return Math.floor((mix(this.#state) / TWO_POW_32) * bound);
  }

  /** The internal state of the PRNG, which is included in the report of an invariant violation. */
  get state(): number {
    return this.#state;
  }
}

/** Spreads each input bit over the whole word. */
function mix(word: number): number {
  let mixed = word ^ (word >>> 15);
  mixed = Math.imul(mixed, 0x2c1b_3c6d);
  mixed ^= mixed >>> 12;
  mixed = Math.imul(mixed, 0x297a_2d39);
  return (mixed ^ (mixed >>> 15)) >>> 0;
}
