/**
 * The replica as the API sees it (propose a command, wait until reads are linearizable, read the state), and what it
 * needs of the other members.
 */
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import type { DiskShortage } from "../../base/disk-shortage.js";
import type { MemberId, Message, Role } from "../raft/types.js";
import type { Caller } from "../state/auth-types.js";
import type { Applied, CommandBody, CommandResponse, HashResult, Member, StateReader } from "../state/types.js";

export interface WaitOptions {
  readonly signal: AbortSignal;
  /**
   * Whether the signal is aborted, without the cost of making one, which most calls never need. If absent, the signal
   * tells.
   */
  readonly isAborted?: boolean;
}

export interface ProposeOptions extends WaitOptions {
  /** On whose behalf; a caller without credentials if not given. */
  readonly caller?: Caller;
}

/** What a proposal came to: the response, and the revision for its header. Failures reject with a WireError. */
export interface Outcome<K extends CommandResponse["kind"] = CommandResponse["kind"]> {
  readonly revision: number;
  readonly response: Extract<CommandResponse, { kind: K }>;
}

export interface ReplicaStatus {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly term: number;
  readonly role: Role;
  readonly leader: bigint | undefined;
  readonly learner: boolean;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  /** Present while a disk of this member is low on space. */
  readonly diskShortage?: DiskShortage | undefined;
  /** For lack of disk space this member does not follow the log, and refuses what needs a leader with NoLeader. */
  readonly paused?: boolean;
}

export interface Replica {
  status(): ReplicaStatus;
  /** Local state, as fresh as what has been applied. */
  readonly state: StateReader;
  /**
   * Replicates a command and waits for its result.
   * Rejects with a WireError: request too large, too many requests, timeout (7 s by default), server stopped, canceled.
   */
  propose<K extends CommandResponse["kind"]>(body: CommandBody, options: ProposeOptions): Promise<Outcome<K>>;
  /**
   * Proposes what rests on being the leader: appended by this member in its present term or not at all, and never
   * forwarded. The command is the server's own. Rejects with NotLeader if it does not lead, else as `propose`.
   */
  proposeAsLeader<K extends CommandResponse["kind"]>(body: CommandBody, options: WaitOptions): Promise<Outcome<K>>;
  /** Resolves when the local state holds everything that was acknowledged before the call (read index). */
  linearizableRead(options: WaitOptions): Promise<void>;
  readonly leases: LeaseClock;
  readonly maintenance: ReplicaMaintenance;
  readonly members: MembershipControl;
}

/**
 * Changes of the membership and of the leadership. Each is decided by the leader, whichever member is asked, and
 * resolves when this member has applied it. Rejects with the WireErrors that etcd has for what is refused.
 */
export interface MembershipControl {
  /** Resolves to the new member, whose id is chosen here. */
  add(
    member: { readonly peerUrls: readonly string[]; readonly learner: boolean },
    options: WaitOptions,
  ): Promise<Member>;
  remove(id: bigint, options: WaitOptions): Promise<void>;
  update(id: bigint, peerUrls: readonly string[], options: WaitOptions): Promise<void>;
  promote(id: bigint, options: WaitOptions): Promise<void>;
  /** Resolves when `to` leads. Only the leader can: NotLeader, BadLeaderTransferee, LeaderTransferTimeout. */
  transfer(to: bigint, options: WaitOptions): Promise<void>;
}

/** The files of the data directory in which snapshots of peers come and go. Names have no directory. */
export interface SnapshotFiles {
  names(): readonly string[];
  /** Deletes a file, and what a database leaves beside it: the name is free at once, the space some time later. */
  remove(name: string): void;
  /** Opens a new file; an old one of this name is replaced. */
  create(name: string): Promise<FileWriter>;
  open(name: string): Promise<FileReader>;
}

export interface FileReader {
  /** Fills `target`; rejects if the file is too short. */
  read(target: Uint8Array, position: number): Promise<void>;
  close(): Promise<void>;
}

/** The bytes of a snapshot, in order. */
export interface SnapshotContent {
  /** Fills `buffer` unless the snapshot ends first. Resolves to the number of bytes, 0 at the end. One call at a time. */
  read(buffer: Uint8Array): Promise<number>;
  /** Aborts with a WireError when the member cancels the transfer; `read` then rejects with it. */
  readonly signal: AbortSignal;
}

/** A consistent state file, as of the entry with this index and term. */
export interface SnapshotStream extends SnapshotContent {
  readonly index: number;
  readonly term: number;
  readonly sizeBytes: number;
  close(): void;
}

export interface FileWriter {
  write(chunk: Uint8Array): Promise<void>;
  /** Closes the file; resolves when its bytes and its name survive a power cut. */
  finish(): Promise<void>;
  /** Closes and deletes the file. */
  discard(): Promise<void>;
}

/** The time of leases, which only the leader keeps. */
export interface LeaseClock {
  /**
   * Restarts the lease's time at the leader, wherever that is. Resolves to the full TTL in seconds, or 0 if the lease
   * does not exist. Rejects with NoLeader, NotPrimaryLessor or a timeout.
   */
  renew(id: bigint, options: WaitOptions): Promise<number>;
  /** The same without a wait, where no other member has to be asked: undefined if {@link renew} has to find out. */
  renewAtOnce(id: bigint): number | undefined;
  /** What is left, as the leader knows it; undefined when the lease does not exist. Never a guess. */
  timeToLive(id: bigint, options: WaitOptions): Promise<LeaseTime | undefined>;
  /** Leases ordered by remaining time. */
  ordered(): readonly bigint[];
  /** Lowest TTL in seconds that is granted: ceil(3 x election ticks / 2 x heartbeat). */
  readonly ttlSecondsMin: number;
  /** A new positive id. */
  nextId(): bigint;
}

export interface LeaseTime {
  /** Whole seconds, truncated. */
  readonly remainingSeconds: number;
  readonly grantedSeconds: number;
}

export interface ReplicaMaintenance {
  /** Rewrites the state file without free pages and switches to it. */
  defragment(): Promise<void>;
  /** A snapshot with every write that was acknowledged before, if a quorum is reachable. The caller closes it. */
  openSnapshot(options: WaitOptions): Promise<SnapshotStream>;
  /**
   * etcd's HashKV at a revision (0: the newest), of this member; at the revision of a compaction since its start, as it
   * was before. Rejects with FutureRev, Compacted or Stopped.
   */
  hashKv(revision: number): Promise<HashResult>;
  /** Hash over the whole state of this member; comparable between members of this implementation only. */
  hashAll(): Promise<number>;
  /** Resolves when nothing is left to delete physically below the compact revision. */
  compactionFinished(options: WaitOptions): Promise<void>;
}

/** Called after each applied batch, before any waiting call is answered. */
export type AppliedListener = (batch: readonly Applied[]) => void;

/** What a member can do with the others. `peer/` implements it over the network, the simulator in its own world. */
export interface Peers {
  /**
   * Returns at once. May lose, repeat and reorder messages, and says so where it can (`PeerListener.unreachable` and
   * `unsent`). All are from this member.
   */
  send(messages: readonly Message[]): void;
  /** Keeps links to exactly these members; called with all others whenever the membership or a URL changes. */
  setMembers(others: readonly PeerAddress[]): void;
  /** Resolves when the peer has the whole file, verified; rejects if it could not be sent or was not wanted. */
  sendSnapshot(to: MemberId, snapshot: OutgoingSnapshot): Promise<void>;
  /**
   * Asks once. Rejects with WireError Unavailable if there is no link to this peer now, if the question may not have
   * been heard, or after `timeoutMs`.
   */
  ask(to: MemberId, question: Question, options: { readonly timeoutMs: number }): Promise<Answer>;
  /** Monotonic milliseconds since which messages to and from this peer pass; undefined while they do not. */
  connectedSinceMs(id: MemberId): number | undefined;
  /**
   * Monotonic milliseconds since which this peer has been there: its connection has not been broken, and it has not been
   * silent for 5 s. Undefined while it is away.
   */
  activeSinceMs(id: MemberId): number | undefined;
}

export interface PeerAddress {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
}

/**
 * Identifies a snapshot on its way: the sender's term, and the index and term of the last entry that the state holds.
 */
export interface SnapshotHead {
  readonly from: MemberId;
  readonly senderTerm: number;
  readonly index: number;
  readonly term: number;
  readonly sizeBytes: number;
}

export interface OutgoingSnapshot extends SnapshotHead {
  readonly content: SnapshotContent;
}

/** A proposal on its way to the leader. */
export type ForwardedProposal = Extract<Message, { kind: "proposeForward" }>;

/** Takes what the other members send. */
export interface PeerListener {
  messages(messages: readonly Message[]): void;
  /** Messages to this peer were dropped. Comes later than the call that dropped them, and not for every one. */
  unreachable(id: MemberId): void;
  /** These have certainly not left this member, and are given up. Comes later than the call that sent them. */
  unsent(proposals: readonly ForwardedProposal[]): void;
  /** The peer's host answers and refuses connections: its process is gone. */
  refused(id: MemberId): void;
  /** A peer says that this member was removed from the cluster. May come more than once. */
  removed(): void;
  /** A snapshot arrives. Throws if it is not wanted; the sender is told why. */
  receiveSnapshot(head: SnapshotHead): SnapshotSink;
  /**
   * Never rejects: a failure is an answer. `from` is undefined for a stranger, who may only ask for the cluster view.
   */
  answer(from: MemberId | undefined, question: Question): Promise<Answer>;
}

/** Takes the bytes of one snapshot, in order. */
export interface SnapshotSink {
  /** Resolves when more may come. The chunk may be a view into a larger buffer. */
  write(chunk: Uint8Array): Promise<void>;
  /**
   * All bytes have come, and their number and SHA-256 are right. Resolves when the snapshot is installed or refused.
   */
  finish(): Promise<void>;
  abort(reason: unknown): void;
}
