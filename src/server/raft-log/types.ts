/** Interfaces of the Raft log store. The store is synchronous and runs on the main thread or on a worker thread. */
import type { Entry, HardState, LogCompaction, MemberId, Membership, SnapshotMeta } from "../raft/types.js";
import type { CheckStep } from "../sqlite/database.js";

/** The cluster and member ids. Set at bootstrap and read from disk on every later start. */
export interface Identity {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
}

/** The start of the log, with the membership at that point and the current state file. */
export interface LogBase {
  readonly firstIndex: number;
  readonly previousTerm: number;
  /** The membership as of the entry before `firstIndex`. */
  readonly membership: Membership;
  /** Name (not path) of the current state file. */
  readonly stateFile: string;
}

/** The contents of the log store when it is opened. */
export interface InitialState extends LogBase {
  readonly identity: Identity;
  readonly hardState: HardState;
  readonly entries: readonly Entry[];
  /** The initial members of the cluster, as given at bootstrap. Empty for a member that joined later. */
  readonly initialMembers?: readonly StoredMember[];
  /** Number of times the store has been opened. It makes request ids unique across restarts. */
  readonly bootCount: number;
}

/**
 * The first data that a new member writes. For an initial member, index 1 (term 1) represents the bootstrap, so the log starts at index 2.
 * The bootstrap acts as a snapshot that contains only the initial members. A joining member starts with no entries and no membership, so
 * the leader has to send it a snapshot first.
 */
export interface Bootstrap {
  readonly kind: "initial" | "join";
  readonly identity: Identity;
  /** The initial members. Empty for a joining member. */
  readonly membership: Membership;
  /**
   * The initial members with their URLs. If the state file is lost soon after bootstrap, it is rebuilt from this list, because the
   * command-line flags may have changed.
   */
  readonly initialMembers?: readonly StoredMember[];
  /** Creation time in Unix seconds, for information only. Default: 0. */
  readonly createdSeconds?: number;
}

/** One durable write: a single SQLite transaction with one fsync. The fields mirror the `append` effect of the Raft core. */
export interface LogBatch {
  readonly hardState: HardState | undefined;
  readonly truncateFrom: number | undefined;
  readonly entries: readonly Entry[];
  readonly compact: LogCompaction | undefined;
  /**
   * A snapshot to install. Installing clears the log, sets the first index to follow the snapshot, and makes `install.file` the current
   * state file.
   */
  readonly install: SnapshotMeta | undefined;
}

/** Bounds for the size of the log's WAL at which a commit runs a checkpoint. */
export const checkpointBytes = { min: 16 * 1024 * 1024, max: 56 * 1024 * 1024 } as const;

/** An inclusive range of indexes. A read returns as many of its entries as fit in `bytesMax`, but at least one. */
export interface LogRead {
  readonly from: number;
  readonly to: number;
  readonly bytesMax: number;
}

export interface LogStore {
  readonly initial: InitialState;
  /**
   * Drops `initial.entries`. Call this once the Raft core has loaded the entries, so that they can be garbage-collected after compaction.
   */
  releaseEntries(): void;
  /** Writes a batch and fsyncs it. Any error is fatal to the process. */
  append(batch: LogBatch): void;
  /** Records that the durable entries up to `index` are committed. The record survives a kill, but not always a power failure. */
  recordCommit(index: number): void;
  /** Makes `stateFile` the current state file, in one durable transaction. Used for defragmentation, restore and snapshot install. */
  switchStateFile(stateFile: string): void;
  /** Reads entries, which must be in the log. Throws StorageFailure `corrupt`. */
  read(range: LogRead): readonly Entry[];
  /** Verifies the checksums of up to `rowsMax` entries, continuing where the previous call stopped. Throws StorageFailure `corrupt`. */
  check(rowsMax: number): CheckStep;
  /**
   * Empties the WAL if it is larger than `bytesMax`, and if the disk has space for the checkpoint. A limit below `checkpointBytes.min`
   * also suspends SQLite's own checkpoints, so the caller must then call this method regularly.
   */
  limitWal(bytesMax: number): void;
  close(): void;
}

/** A log store that separates writes from fsync, so that the caller can continue while the disk syncs. */
export interface PipelinedLogStore extends LogStore {
  /** Index of the last durable entry. */
  readonly durableIndex: number;
  /**
   * Writes a batch without fsync. The batch must not truncate the log or install a snapshot. It is durable after the next sync or `append`.
   */
  write(batch: LogBatch): void;
  /** Makes all earlier writes durable. */
  sync(): void;
  /**
   * Like `sync`, but runs on another thread. Calls `done` on completion, with the error if the sync failed. Only one call may be in flight.
   */
  syncAsync(done: (failure?: unknown) => void): void;
}

/** A cluster member as stored in raft.db and in the state file. */
export interface StoredMember {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly learner: boolean;
}
