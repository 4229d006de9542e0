/** Everything one member's Raft core remembers between two events; the other files of this folder work on it. */
import { RaftLog } from "./log.js";
import { isMember, membershipAfter } from "./membership.js";
import { Progress } from "./progress.js";
import { ReadQueue } from "./reads.js";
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

/** Leadership on its way to another voter. */
interface Transfer {
  readonly to: MemberId;
  elapsedTicks: number;
  /** The target may be told to campaign, as soon as it has the whole log. */
  due: boolean;
}

/** Members were removed, and wait until a majority of the others durably knows of it. */
export interface PendingRemoval {
  /** Of the newest removal. */
  readonly index: number;
  elapsedTicks: number;
}

export class RaftState {
  readonly id: MemberId;
  readonly config: RaftConfig;
  readonly bootCount: number;
  readonly prng: Prng;
  readonly log: RaftLog;
  readonly outbox = new Outbox();
  readonly reads = new ReadQueue();
  /** The configuration as of the entry before the log's first; what goes to disk with a compaction. */
  base: Membership;
  #membership: Membership;
  #isVoter = false;
  #isAlone = false;

  term: number;
  vote: MemberId | undefined;
  role: Role = "follower";
  leader: MemberId | undefined;

  /** All ticks since this member started. */
  tickCount = 0;
  /** Ticks since we last heard from a leader or voted; at a leader, since the last check of the quorum. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** Drawn anew from [E, 2E) at every change of role or term. */
  electionTimeout: number;

  /** Candidates: what the voters answered. */
  readonly votes = new Map<MemberId, boolean>();
  /** Leader: every other voter and learner. */
  readonly peers = new Map<MemberId, Progress>();
  /** Leader: peers that were removed, and are told so when the others know. */
  readonly removedPeers = new Map<MemberId, Progress>();
  /** Leader: the newest forwarded proposal of each member, so that a duplicate is not appended twice. */
  readonly forwarded = new Map<MemberId, { readonly boot: number; readonly sequence: number }>();
  /** Leader: index of the empty entry of its term. */
  noopIndex = 0;
  transfer: Transfer | undefined;
  removal: PendingRemoval | undefined;

  /** Index of the newest change that took effect; 0 if the log holds none. */
  changeIndex = 0;
  /** The commit index as the disk holds it for sure. */
  durableCommit: number;
  /** Index of the change that removed this member. */
  ownRemovalIndex: number | undefined;
  /** This member was removed, and the others durably know it: they no longer need its vote. */
  removed = false;

  /** Follower: proposals forwarded in this boot. */
  forwardCount = 0;

  /** Bytes of entries that may still be written while the disk is low on space; undefined while it is not. */
  reserveBytes: number | undefined;
  /** Bytes of entries that may still be written until the next measurement of a disk with enough space. */
  allowanceBytes = Number.POSITIVE_INFINITY;
  /** Whether the quorum needs this member even if it is low on space; undefined until a leader has reported it. */
  needed: boolean | undefined;
  /** The tick of this member's last own proposal. */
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
    this.electionTimeout = this.drawTimeout();
  }

  /** The committed configuration: the only one that counts, for elections as for commits. */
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

  /** The only voter: its own disk is the quorum. */
  get isAlone(): boolean {
    return this.#isAlone;
  }

  /** The change at `index` is committed and takes effect. */
  enterMembership(membership: Membership, index: number): void {
    if (isMember(this.#membership, this.id) && !isMember(membership, this.id)) this.ownRemovalIndex = index;
    this.membership = membership;
    this.changeIndex = index;
  }

  /** Leadership is on its way to another voter: the next leader needs the whole log, so it does not grow any more. */
  get handingOver(): boolean {
    return this.transfer !== undefined || (this.role === "leader" && !this.#isVoter);
  }

  /** A change took effect that this member would not know of after a power loss. */
  get changeUnsaved(): boolean {
    return this.changeIndex > this.durableCommit;
  }

  /** The configuration as of a committed entry of the log. */
  membershipAt(index: number): Membership {
    return this.log.changes(0, index).reduce(membershipAfter, this.base);
  }

  /** Uniform in [E, 2E) ticks. Thesis 3.4. */
  drawTimeout(): number {
    return this.config.electionTicks + this.prng.below(this.config.electionTicks);
  }

  /** An entry of our own term is committed, so the commit index is at least every older leader's. Thesis 6.4. */
  get committedInTerm(): boolean {
    return this.log.term(this.log.commit) === this.term;
  }

  /** A new leader knows nothing of its peers yet. */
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
    peer.heardAtTick = this.tickCount;
    return peer;
  }
}

/** What one turn has produced so far: messages that may leave, answers that wait for the disk, reads, rejections. */
class Outbox {
  #send: Message[] = [];
  #promises: Message[] = [];
  /**
   * The first so many promises rest on the snapshot that is to be installed, the others on what was appended after it.
   */
  #installPromiseCount = 0;
  #reads: ConfirmedRead[] = [];
  #rejected: Rejected[] = [];
  #needSnapshot: MemberId[] = [];

  /** Leaves at any time. */
  send(message: Message): void {
    this.#send.push(message);
  }

  /**
   * Leaves once everything written so far is durable: append replies, votes and pre-votes, rejections included. A
   * candidate's vote for itself is such a promise too, addressed to itself.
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

  /** What was promised so far waits for the installation of a snapshot, and what comes later for a later write. */
  closeInstall(): void {
    this.#installPromiseCount = this.#promises.length;
  }

  /** The term moved on: answers in an older one are of no use. */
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
    return send.length > 0 ? send : none;
  }

  takePromises(): readonly Message[] {
    const promises = this.#promises;
    if (promises.length > 0) this.#promises = [];
    return promises.length > 0 ? promises : none;
  }

  /** The promises that leave with the installation of a snapshot. */
  takeInstallPromises(): readonly Message[] {
    const promises = this.#promises.splice(0, this.#installPromiseCount);
    this.#installPromiseCount = 0;
    return promises;
  }

  takeReads(): readonly ConfirmedRead[] {
    const reads = this.#reads;
    if (reads.length > 0) this.#reads = [];
    return reads.length > 0 ? reads : none;
  }

  takeRejected(): readonly Rejected[] {
    const rejected = this.#rejected;
    if (rejected.length > 0) this.#rejected = [];
    return rejected.length > 0 ? rejected : none;
  }

  takeNeedSnapshot(): readonly MemberId[] {
    const needSnapshot = this.#needSnapshot;
    if (needSnapshot.length > 0) this.#needSnapshot = [];
    return needSnapshot.length > 0 ? needSnapshot : none;
  }
}

const none: readonly never[] = [];

const WEYL_STEP = 0x9e37_79b9;
const TWO_POW_32 = 0x1_0000_0000;

/**
 * The core's own random numbers: one seed gives the same draws on every machine and in every run. Not for secrets. 32
 * bits of state: a counter that walks through all values, then two rounds of mixing.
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

  /** What the next draw depends on; part of the dump of a broken invariant. */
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
