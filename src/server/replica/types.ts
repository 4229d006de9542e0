/** The replica's interface to the API layer (proposals, linearizable reads, local state), and its interface to the peer transport. */

import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import type { Owner } from "../../base/async/fair-queue.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import type { MemberId, Message, Role } from "../raft/types.js";
import type { Caller } from "../state/auth/auth-types.js";
import type { Applied, CommandBody, CommandResponse, HashResult, Member, StateReader } from "../state/types.js";

export interface WaitOptions {
  readonly signal: AbortSignal;
  /**
   * Whether `signal` is aborted. The signal is created lazily, and most calls never need it, so prefer this field. If the field is absent,
   * check the signal.
   */
  readonly isAborted?: boolean;
}

export interface ProposeOptions extends WaitOptions {
  /** The user on whose behalf the command runs. Default: a caller without credentials. */
  readonly caller?: Caller;
  /** The work of applying the command, as a share of a flow control window, up to 1. Default: 0. */
  readonly cost?: number | undefined;
  /** Identifies the sender, for fairness in the queue of a window. */
  readonly owner?: Owner | undefined;
}

/** The result of a successful proposal: the response, and the revision for its header. */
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
  /** Whether this member has paused replication for lack of disk space. Requests that need a leader then fail with NoLeader. */
  readonly paused?: boolean;
}

export interface Replica {
  status(): ReplicaStatus;
  /** The local state, as of the applied index. */
  readonly state: StateReader;
  /**
   * Replicates a command and waits for its result.
   * Rejects with a WireError: request too large, too many requests, timeout (7 s by default), server stopped, canceled.
   */
  propose<K extends CommandResponse["kind"]>(body: CommandBody, options: ProposeOptions): Promise<Outcome<K>>;
  /**
   * Proposes a leader-only command on behalf of the server itself. This member appends the command in its current term or not at all, and
   * never forwards it. Rejects with NotLeader if this member is not the leader. Other failures are the same as for `propose`.
   */
  proposeAsLeader<K extends CommandResponse["kind"]>(body: CommandBody, options: WaitOptions): Promise<Outcome<K>>;
  /** Resolves when the local state includes every write that was acknowledged before the call (ReadIndex). */
  linearizableRead(options: WaitOptions): Promise<void>;
  readonly leases: LeaseClock;
  readonly maintenance: ReplicaMaintenance;
  readonly members: MembershipControl;
  readonly space: Quota;
  /** Returns the oldest version, as clients see it, that can open this member's files after a clean shutdown, and the backup's latest point. */
  storageVersion(): string;
}

export interface Quota {
  /** The enforced quota. Negative if there is none. */
  readonly quotaBytes: number;
  /** True with auto-maintenance. Otherwise {@link admit} raises the NOSPACE alarm and rejects with NoSpace. */
  readonly delaysWrites: boolean;
  /** Counts a write against the quota if it fits now. Otherwise returns false, and the caller must use {@link admit}. */
  tryAdmit(costBytes: number): boolean;
  /**
   * Resolves when the member has freed space for a write. Rejects with NoSpace if it cannot free enough, and with TooManyRequests if
   * that takes too long. Without a leader, rejects with NoLeader after the request timeout.
   */
  admit(costBytes: number, options: WaitOptions): Promise<void>;
}

/**
 * Membership changes and leadership transfer. Any member accepts a change and forwards it to the leader. The call resolves once this member
 * has applied the change, or rejects with the same errors as etcd.
 */
export interface MembershipControl {
  /** Resolves to the new member, including its generated id. */
  add(
    member: { readonly peerUrls: readonly string[]; readonly learner: boolean },
    options: WaitOptions,
  ): Promise<Member>;
  remove(id: bigint, options: WaitOptions): Promise<void>;
  update(id: bigint, peerUrls: readonly string[], options: WaitOptions): Promise<void>;
  promote(id: bigint, options: WaitOptions): Promise<void>;
  /** Resolves when `to` is the leader. Rejects with NotLeader, BadLeaderTransferee or LeaderTransferTimeout. */
  transfer(to: bigint, options: WaitOptions): Promise<void>;
}

/** The snapshot files in the data directory. Names are relative to that directory. */
export interface SnapshotFiles {
  names(): readonly string[];
  /** Deletes a file and its SQLite sidecar files. The name can be reused immediately, but the space is freed later. */
  remove(name: string): void;
  /** Creates a file, replacing any existing file with that name. */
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
  /**
   * Fills `buffer` with the next bytes of the snapshot. Resolves to the number of bytes read, which is less than the buffer's size for the
   * last chunk and 0 after that. Calls must not overlap.
   */
  read(buffer: Uint8Array): Promise<number>;
  /** Aborts with a WireError when the member cancels the transfer. `read` then rejects with the same error. */
  readonly signal: AbortSignal;
}

/** A snapshot that is open for reading: a consistent state file as of the log entry at `index` and `term`. */
export interface SnapshotStream extends SnapshotContent {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  readonly sizeBytes: number;
  close(): void;
}

export interface FileWriter {
  write(chunk: Uint8Array): Promise<void>;
  /** Closes the file. Resolves when its contents and directory entry are durable. */
  finish(): Promise<void>;
  /** Closes and deletes the file. */
  discard(): Promise<void>;
}

/** Lease timing, which only the leader tracks. */
export interface LeaseClock {
  /**
   * Renews a lease on the leader. Resolves to its TTL in seconds, or 0 if the lease does not exist. Rejects with NoLeader, NotPrimaryLessor
   * or a timeout.
   */
  renew(id: bigint, options: WaitOptions): Promise<number>;
  /**
   * Synchronous fast path of {@link renew} for a single-member cluster. Returns the TTL in seconds, or undefined if `renew` must be used.
   */
  renewAtOnce(id: bigint): number | undefined;
  /**
   * Resolves to the lease's remaining time, or to undefined if the lease does not exist. The time comes from the leader and is never a
   * local estimate.
   */
  timeToLive(id: bigint, options: WaitOptions): Promise<LeaseTime | undefined>;
  /** Leases ordered by remaining time. */
  ordered(): readonly bigint[];
  /** Minimum TTL in seconds: 1.5 election timeouts, rounded up. */
  readonly ttlSecondsMin: number;
  /** Returns a new, positive lease id. */
  nextId(): bigint;
}

export interface LeaseTime {
  /** The remaining time, rounded down to whole seconds. */
  readonly remainingSeconds: number;
  readonly grantedSeconds: number;
}

export interface ReplicaMaintenance {
  /** Resolves when the revision timestamps of all applied entries can be read. */
  commitState(): Promise<void>;
  /** Rewrites the state file without free pages and switches to it. */
  defragment(): Promise<void>;
  /** Opens a snapshot. If a quorum is reachable, it includes every write acknowledged before the call. The caller must close it. */
  openSnapshot(options: WaitOptions): Promise<SnapshotStream>;
  /**
   * Computes etcd's HashKV for this member at a revision (0 for the current revision). If this member has compacted at that revision since
   * it started, returns the hash from before the compaction. Rejects with FutureRev, Compacted or Stopped.
   */
  hashKv(revision: number): Promise<HashResult>;
  /** Hashes this member's whole state. The result is comparable only between litecd members. */
  hashAll(): Promise<number>;
  /** Resolves when physical compaction has deleted everything below the compact revision. */
  compactionFinished(options: WaitOptions): Promise<void>;
}

/** Called after each applied batch, before any waiting call is settled. */
export type AppliedListener = (batch: readonly Applied[]) => void;

/** The peer transport. `peer/` implements it over the network, and the simulator has its own implementation. */
export interface Peers {
  /**
   * Sends messages from this member without blocking. They may be lost, duplicated or reordered. Known losses are reported through
   * `PeerListener.unreachable` and `unsent`.
   */
  send(messages: readonly Message[]): void;
  /**
   * Opens and closes links so that only the peers in `others` are connected. Called with all peers whenever the membership or a URL
   * changes.
   */
  setMembers(others: readonly PeerAddress[]): void;
  /** Resolves when the peer has received and verified the whole file. Rejects if the transfer fails or the peer refuses it. */
  sendSnapshot(to: MemberId, snapshot: OutgoingSnapshot): Promise<void>;
  /**
   * Sends a unary RPC without retries. Rejects with WireError Unavailable if there is no link to the peer, the request may have been lost,
   * or `timeoutMs` passes.
   */
  ask(to: MemberId, request: Question, options: { readonly timeoutMs: number }): Promise<Answer>;
  /** Returns the monotonic time since which traffic has flowed in both directions, or undefined if the peer is disconnected. */
  connectedSinceMs(id: MemberId): number | undefined;
  /**
   * Returns the monotonic time since which the peer has been active, or undefined if it is inactive. A peer becomes inactive when its
   * connection breaks or it has been silent for 5 s.
   */
  activeSinceMs(id: MemberId): number | undefined;
}

export interface PeerAddress {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
}

/** The header of a snapshot transfer: the sender's term, and the index and term of the snapshot's last entry. */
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

/** A proposal that is forwarded to the leader. */
export type ForwardedProposal = Extract<Message, { kind: "proposeForward" }>;

/** Receives incoming peer traffic. */
export interface PeerListener {
  messages(messages: readonly Message[]): void;
  /** Messages to this peer were dropped. Called asynchronously, and not for every drop. */
  unreachable(id: MemberId): void;
  /** These proposals were dropped and definitely not sent. Called asynchronously. */
  unsent(proposals: readonly ForwardedProposal[]): void;
  /** The peer's host refuses connections, so its process is down. */
  refused(id: MemberId): void;
  /** A peer reported that this member was removed from the cluster. May be called more than once. */
  removed(): void;
  /** Whether this member has a record that the peer has run before. The handshake passes that to the peer's `rememberedBy`. */
  hasRun(id: MemberId): boolean;
  /** A peer has a record that this member has run before. Must be called before any message or snapshot passes between the two. */
  rememberedBy(id: MemberId): void;
  /** A refused peer has the data from before this cluster was created again. May be called more than once. */
  hasEarlierWrites(id: MemberId): void;
  /** Starts receiving a snapshot. To refuse the snapshot, throw an error; its message is sent to the peer. */
  receiveSnapshot(head: SnapshotHead): SnapshotSink;
  /**
   * Handles a unary RPC. Never rejects: failures are returned as responses. `from` is undefined for a non-member, which may request only
   * the cluster view (the cluster id, members and versions).
   */
  handleRequest(from: MemberId | undefined, request: Question): Promise<Answer>;
}

/** Receives the bytes of one snapshot, in order. */
export interface SnapshotSink {
  /** Resolves when the sink is ready for more. The chunk may be a view into a larger buffer. */
  write(chunk: Uint8Array): Promise<void>;
  /** Called once all bytes have arrived and their size and SHA-256 are verified. Resolves when the snapshot is installed or refused. */
  finish(): Promise<void>;
  abort(reason: unknown): void;
}
