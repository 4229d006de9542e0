/** Interfaces of the Raft log store. The store is synchronous and runs on the main thread or on a worker thread. */
import type { Entry, HardState, LogCompaction, MemberId, Membership, SnapshotMeta } from "../raft/types.js";
import type { CheckStep } from "../sqlite/database.js";

/** The cluster and member ids. Set at bootstrap and read from disk on every later start. */
export interface Identity {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
}

/** The contents of the log store when it is opened. */
export interface InitialState {
  readonly identity: Identity;
  readonly hardState: HardState;
  readonly firstIndex: number;
  readonly previousTerm: number;
  readonly entries: readonly Entry[];
  /** The membership as of the entry before `firstIndex`. */
  readonly membership: Membership;
  /** The initial members of the cluster, as given at bootstrap. Empty for a member that joined later. */
  readonly initialMembers?: readonly StoredMember[];
  /** Name (not path) of the current state file. */
  readonly stateFile: string;
  /** Incremented on every open. Makes request ids unique across restarts. */
  readonly bootCount: number;
}

/**
 * The first data that a new member writes. An initial member starts after entry 1 of term 1, which represents the bootstrap: `membership`
 * and the members in the state file are the snapshot at that index. A joining member starts with no entries and no membership, so the
 * leader has to send it a snapshot first.
 */
export interface Bootstrap {
  readonly kind: "initial" | "join";
  readonly identity: Identity;
  /** The initial members. Empty for a joining member. */
  readonly membership: Membership;
  /** The initial members with their URLs, so that a state file lost soon after bootstrap can be rebuilt even if the flags have changed. */
  readonly initialMembers?: readonly StoredMember[];
  /** Creation time in Unix seconds, for information only. Default: 0. */
  readonly createdSeconds?: number;
}

/** One durable write: a single FULL transaction, one fsync. Mirrors the core's append effect. */
export interface LogBatch {
  readonly hardState: HardState | undefined;
  readonly truncateFrom: number | undefined;
  readonly entries: readonly Entry[];
  readonly compact: LogCompaction | undefined;
  /** Clears the log, restarts it after the snapshot, and switches the state file pointer to `install.file`. */
  readonly install: SnapshotMeta | undefined;
}

export interface LogStore {
  readonly initial: InitialState;
  /** Drops `initial.entries` once the core has loaded them, so that entries which the core compacts can be garbage-collected. */
  releaseEntries(): void;
  /** Writes a batch and fsyncs it. Any error is fatal to the process. */
  append(batch: LogBatch): void;
  /** Switches the pointer to another state file in one durable transaction (defrag, restore, snapshot install). */
  switchStateFile(stateFile: string): void;
  /** Verifies the checksums of the next `rowsMax` entries at most. Throws StorageFailure `corrupt`. */
  check(rowsMax: number): CheckStep;
  close(): void;
}

/** A log store that separates writes from fsync, so that the caller can continue while the disk syncs. */
export interface PipelinedLogStore extends LogStore {
  /** Index of the last durable entry. */
  readonly durableIndex: number;
  /** Writes a batch that neither truncates the log nor installs a snapshot. It is durable after the next sync or `append`. */
  write(batch: LogBatch): void;
  /** Makes all earlier writes durable. */
  sync(): void;
  /** Like `sync`, but on another thread. Calls `done` on completion, with the error if it failed. Only one may be in flight. */
  syncAsync(done: (failure?: unknown) => void): void;
}

/** A cluster member as stored in the log and the state. */
export interface StoredMember {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly learner: boolean;
}
