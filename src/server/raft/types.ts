/**
 * Input and output types of the Raft core: entries, messages, events and effects. The driver (replica/raft-driver.ts) passes events to the
 * core and performs the effects that the core returns. Indexes and terms are safe integers, and member ids are unsigned 64-bit integers.
 */

/** An unsigned 64-bit member id. */
export type MemberId = bigint;

/**
 * A log entry. `noop` is a new leader's empty entry. `command` holds an encoded command. `change` holds a membership change and its command
 * (see `encodeChange`).
 */
export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}
export type EntryKind = "noop" | "command" | "change";

/** State that must be durable before any message that depends on it is sent. After a restart, `commit` is only a lower bound. */
export interface HardState {
  readonly term: number;
  readonly vote: MemberId | undefined;
  readonly commit: number;
}

/** The voters and learners of the cluster as of the committed configuration. */
export interface Membership {
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
}

/**
 * A single-server membership change. Consecutive configurations differ by at most one voter, so their majorities overlap. The `update`
 * operation changes only a member's URLs. It is a membership change so that it is ordered with the other operations.
 */
export interface MembershipChange {
  readonly op: "addVoter" | "addLearner" | "promote" | "remove" | "update";
  readonly member: MemberId;
}

/** A snapshot that replaces the log through `index`. `file` is the driver's name for the snapshot file; the core does not interpret it. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  /** The configuration as of `index`. */
  readonly membership: Membership;
  readonly file: string;
}

export interface RaftConfig {
  readonly id: MemberId;
  /**
   * Minimum election timeout, in ticks. The actual timeout is random, in [electionTicks, 2 * electionTicks). See the Raft thesis, section
   * 3.4.
   */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  readonly preVote: boolean;
  readonly limits: RaftLimits;
  /** Returns whether a command makes the state file larger. The function must be pure. It is called only while disk space is low. */
  readonly grows?: (data: Uint8Array) => boolean;
}

/** The leader's view of whether a majority of the voters is responsive and has enough disk space. */
export type QuorumSpace = "enough" | "short" | "unknown";

export interface RaftLimits {
  readonly messageBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  readonly uncommittedBytesMax: number;
  readonly appliedLagEntriesMax: number;
  /** Proposals are rejected while the committed but unapplied entries exceed this size. Default: 32 MiB. */
  readonly appliedLagBytesMax?: number;
  /**
   * A follower accepts no more entries while its committed but unapplied entries exceed this size, including per-entry overhead. Default:
   * no limit.
   */
  readonly followerLagBytesMax?: number;
  /**
   * Maximum number of `append` effects that are not durable yet. At the limit, new entries wait and are then written as one batch. Default:
   * 1.
   */
  readonly appendsInflightMax?: number;
  /** Maximum entries in one `apply` effect. */
  readonly applyEntriesMax: number;
  readonly applyBytesMax: number;
}

/** The state that a new or restarted member starts from. */
export interface RestoredState {
  readonly hardState: HardState;
  /** Index of the first entry in `entries`. If `entries` is empty, this is the next index to be written. */
  readonly firstIndex: number;
  /** Term of the entry before `firstIndex`; 0 at the start of a log. */
  readonly previousTerm: number;
  readonly entries: readonly Entry[];
  readonly applied: number;
  /** The configuration as of the entry before `firstIndex`. Committed changes in the log are applied on top of it. */
  readonly membership: Membership;
  /** Seed of the PRNG for election timeouts. */
  readonly seed: number;
  /** Incremented on every start, to detect replies to requests from before a restart. Default: 0. */
  readonly bootCount?: number;
}

/** An input from the driver. A request id identifies one proposal or read until the process restarts. A retry must use a new id. */
export type RaftEvent =
  | { readonly kind: "tick" }
  | { readonly kind: "message"; readonly message: Message }
  /** Starts an election immediately, as a sole voter does at startup. Ignored by a leader or a learner. */
  | { readonly kind: "campaign" }
  /** The core takes ownership of `data` and retains it in the log, so `data` must not be a view into a larger buffer. */
  | { readonly kind: "propose"; readonly requestId: number; readonly data: Uint8Array }
  /**
   * Proposes a membership change on the leader. The change is rejected, and definitely not appended, in these cases:
   * - `changePending`: an earlier change is not applied yet.
   * - `noLeader`: this member is not the leader.
   * - `changeInvalid`: the change is invalid for the current configuration.
   */
  | {
      readonly kind: "proposeChange";
      readonly requestId: number;
      readonly change: MembershipChange;
      /** The command for the state machine. The core takes ownership, as in `propose`. */
      readonly data: Uint8Array;
    }
  | { readonly kind: "read"; readonly requestId: number }
  /** Transfers leadership to a voter. Aborted after one election timeout. */
  | { readonly kind: "transfer"; readonly to: MemberId }
  /** The result of sending a snapshot that `needSnapshot` requested. */
  | { readonly kind: "snapshotSent"; readonly peer: MemberId; readonly ok: boolean }
  /** A complete, verified snapshot arrived from the leader of `term`. */
  | {
      readonly kind: "snapshotReceived";
      readonly from: MemberId;
      readonly term: number;
      readonly snapshot: SnapshotMeta;
    }
  /** The `append` effect with this id is durable. */
  | { readonly kind: "durable"; readonly appendId: number }
  /** The state machine has applied everything up to this index. */
  | { readonly kind: "applied"; readonly index: number }
  /** Allows the core to discard entries through `index`, because they are durably applied to the state file. */
  | { readonly kind: "compact"; readonly index: number }
  /**
   * A disk space measurement. It limits how many bytes of entries may be written until the next measurement.
   * - If space is low, `reserveBytes` is set. A follower may still write that many bytes when the quorum depends on it.
   * - Otherwise `reserveBytes` is undefined, and `allowanceBytes` is the limit for both followers and the leader. An undefined
   *   `allowanceBytes` means no limit.
   */
  | {
      readonly kind: "diskSpace";
      readonly reserveBytes: number | undefined;
      readonly allowanceBytes?: number | undefined;
    }
  /** Messages to this peer were dropped. */
  | { readonly kind: "peerUnreachable"; readonly peer: MemberId }
  /**
   * The leader's host is up but its process is down. The core forgets the leader, so that this member grants pre-votes. The driver then
   * sends a `campaign` event after a random delay of 0 to 50 ms, and repeats `campaign` with jitter while no leader is known.
   */
  | { readonly kind: "leaderUnreachable" };

/** The work to perform in one iteration of the Raft driver's loop. See core.ts for the driver's contract. */
export interface Effects {
  /** Messages that may be sent at any time, in any order, and may be lost. */
  readonly send: readonly Message[];
  readonly append: Append | undefined;
  readonly apply: Apply | undefined;
  /** Reads that may be served once their `index` is applied. */
  readonly reads: readonly ConfirmedRead[];
  readonly rejected: readonly Rejected[];
  readonly role: RoleChange | undefined;
  /** Peers that need a snapshot. A peer is listed once, and not again until after `snapshotSent`. */
  readonly needSnapshot: readonly MemberId[];
  /** The committed configuration, if it has changed. */
  readonly membership: Membership | undefined;
}

/**
 * One durable write. The driver performs each write atomically, in `id` order, and then sends the core a `durable` event with that id. A
 * write may contain only `sendAfter`. Such a write needs no disk I/O, but must still wait for all earlier writes.
 */
export interface Append {
  readonly id: number;
  readonly hardState: HardState | undefined;
  /** Drop entries from this index on before writing `entries`. */
  readonly truncateFrom: number | undefined;
  readonly entries: readonly Entry[];
  /** Drop entries up to and including `to`. `membership` is the configuration as of entry `to`, and must be stored in the same write. */
  readonly compact: LogCompaction | undefined;
  /**
   * Replaces the log and the state with this snapshot. One transaction makes the snapshot file, which is already complete and durable, the
   * current state file. The write contains nothing else except `hardState` and `sendAfter`. No `apply` effect is emitted until the write is
   * durable.
   *
   * The `durable` event for this write also means that the new state is open, so the next `apply` starts after the snapshot. If an `apply`
   * is still running on the old state, its `applied` event may arrive before or after the `durable` event.
   */
  readonly install: SnapshotMeta | undefined;
  /** Messages that may be sent only after the write is durable. */
  readonly sendAfter: readonly Message[];
}

export interface LogCompaction {
  readonly to: number;
  readonly membership: Membership;
}

/** Entries to apply to the state machine, in order. They are committed and locally durable. */
export interface Apply {
  readonly first: number;
  readonly last: number;
  readonly entries: readonly Entry[];
}

export interface ConfirmedRead {
  readonly requestId: number;
  readonly index: number;
}

/** A rejected proposal or read. A rejected proposal was definitely not appended. */
export interface Rejected {
  readonly requestId: number;
  readonly reason: RejectReason;
}
export type RejectReason =
  | "noLeader"
  | "leaderChanged"
  | "tooManyUncommitted"
  | "tooManyUnapplied"
  /** Too few voters have disk space to form a quorum, and the command would make the state file larger. */
  | "noSpace"
  /** A leadership transfer is in progress. */
  | "transferring"
  | "changePending"
  | "changeInvalid";

export type Role = "follower" | "preCandidate" | "candidate" | "leader";

export interface RoleChange {
  readonly role: Role;
  readonly term: number;
  readonly leader: MemberId | undefined;
}

/**
 * The last entry that the sender knows to be committed. A receiver that has the same entry commits it too, which activates any membership
 * changes that the receiver missed. With an outdated membership, the receiver might request votes from the wrong members forever, or never
 * campaign.
 */
export interface CommittedEntry {
  readonly index: number;
  readonly term: number;
}

interface MessageHead {
  readonly from: MemberId;
  readonly to: MemberId;
  readonly term: number;
}

export type Message = MessageHead &
  (
    | {
        readonly kind: "preVote" | "vote";
        readonly lastIndex: number;
        readonly lastTerm: number;
        /** Whether the leader requested this election. If so, voters respond even though they have a live leader. */
        readonly forced: boolean;
        readonly committed?: CommittedEntry;
      }
    /** Leadership transfer: the receiver campaigns immediately, without PreVote. */
    | { readonly kind: "timeoutNow" }
    | {
        readonly kind: "preVoteReply" | "voteReply";
        readonly granted: boolean;
        readonly committed?: CommittedEntry;
      }
    | {
        readonly kind: "append";
        readonly previousIndex: number;
        readonly previousTerm: number;
        readonly entries: readonly Entry[];
        readonly commit: number;
        /** If set, the receiver replies only to reject the append, because an ack would give the leader no new information. */
        readonly quiet?: true;
      }
    | {
        readonly kind: "appendReply";
        readonly rejected: boolean;
        /** For an accepted append, the last index that is known to match. For a rejected append, its `previousIndex`. */
        readonly index: number;
        readonly hintIndex: number;
        readonly hintTerm: number;
      }
    | {
        readonly kind: "heartbeat";
        readonly commit: number;
        /** The term of the entry at `commit`. Absent if the leader has compacted that entry, or runs an older version. */
        readonly commitTerm?: number;
        readonly readRound: number;
        /** Whether a quorum has disk space. Absent if the leader runs an older version. */
        readonly space?: QuorumSpace;
      }
    | {
        readonly kind: "heartbeatReply";
        readonly readRound: number;
        /** Absent if the sender has enough disk space. `paused` means that the sender accepts no entries. */
        readonly disk?: "low" | "paused";
      }
    | { readonly kind: "readForward"; readonly boot: number; readonly requestId: number }
    | { readonly kind: "readReply"; readonly boot: number; readonly requestId: number; readonly index: number }
    | {
        readonly kind: "proposeForward";
        /** The pair (`boot`, `sequence`) increases with each proposal that a member forwards, so that the leader can detect duplicates. */
        readonly sequence: number;
        readonly boot: number;
        readonly requestId: number;
        readonly data: Uint8Array;
      }
    /** The leader did not append this forwarded proposal and never will. */
    | {
        readonly kind: "proposeRejected";
        readonly boot: number;
        readonly requestId: number;
        readonly reason: RejectReason;
      }
  );

/**
 * The logs of two members show that acknowledged entries were lost, which only a failure outside Raft can cause. This member must stop.
 *
 * - "entries-lost": this member has lost entries that it had acknowledged.
 * - "emptied": this member has run before, and has started again without any data.
 * - "ahead-of-leader": this member has committed entries that the leader lacks.
 * - "behind-follower": this member is such a leader.
 */
export class EntriesLost extends Error {
  override readonly name = "EntriesLost";
  readonly reason = "entriesLost";
  readonly kind: "entries-lost" | "emptied" | "ahead-of-leader" | "behind-follower";

  constructor(kind: EntriesLost["kind"], evidence: string) {
    super(evidence);
    this.kind = kind;
  }
}
