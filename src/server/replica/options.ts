/**
 * Options for a replica, and the interfaces for its metrics. All I/O is injected, so that production and the simulator run the same
 * code.
 */

import type { Clock, Random } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { EntriesLost } from "../raft/types.js";
import type { Identity } from "../raft-log/types.js";
import type { DiskSpace } from "../space/policy/disk-thresholds.js";
import type { SpaceSettings } from "../space/policy/sample.js";
import type { RevisionHistory } from "../space/revision-history.js";
import type { LogRunner, StateRunner, WorkObserver } from "../workers/runner-interfaces.js";
import type { LossReport } from "./lost-entries.js";
import type { AppliedListener, PeerAddress, Peers, SnapshotFiles } from "./types.js";

export interface ReplicaLimits {
  readonly heartbeatMs: number;
  readonly electionMs: number;
  /** Server-side request timeout: 5 s + 2 x election timeout, as in etcd. */
  readonly requestTimeoutMs: number;
  readonly requestBytesMax: number;
  /** Applied entries retained in the log for lagging members. */
  readonly catchUpEntries: number;
  /** Number of entries that accumulate beyond `catchUpEntries` before the excess is discarded in one batch. */
  readonly logSlackEntries: number;
  /** Maximum size of the in-memory log. Above this size, half of the applied entries are discarded, regardless of `catchUpEntries`. */
  readonly logBytesMax: number;
  /** Maximum rows scanned in one step of a physical compaction, and the pause between steps. */
  readonly compactionRowsMax: number;
  readonly compactionSleepMs: number;
}

/** Settings for membership changes: etcd's `--strict-reconfig-check` and `--max-learners`. */
export interface ReconfigurationRules {
  /** Whether to reject changes that would leave the cluster without an active quorum. */
  readonly strict: boolean;
  readonly learnersMax: number;
}

export interface ReplicaOptions extends SpaceSettings {
  readonly core: RaftCore;
  readonly identity: Identity;
  /** Incremented on every start of this member. */
  readonly bootCount: number;
  readonly log: LogRunner;
  readonly state: StateRunner;
  readonly clock: Clock;
  readonly random: Random;
  /** Calls `work` once, after the I/O events that are currently ready have been handled. */
  readonly schedule: (work: () => void) => void;
  readonly peers: Peers;
  /**
   * The initial peers of a joining member. A joining member has no member list yet, but has to reply to the leader that sends it a
   * snapshot.
   */
  readonly firstPeers: readonly PeerAddress[];
  readonly logger: Logger;
  readonly limits: ReplicaLimits;
  readonly reconfiguration: ReconfigurationRules;
  /** Whether to write the remaining time of long leases to the log every few minutes, so that a new leader does not reset their TTL. */
  readonly leaseCheckpoint: boolean;
  /** Persists the revision samples that periodic auto-compaction uses, so that they survive a restart. */
  readonly revisionHistory?: RevisionHistory | undefined;
  /** Interval between comparisons of the members' stored data. 0 disables them. */
  readonly corruptCheckIntervalMs: number;
  /** Interval between checks for a new compaction. Members are compared at each new compaction revision. Disabled if 0 or undefined. */
  readonly compactHashCheckIntervalMs?: number | undefined;
  /** Interval between passes of the scrubber, which verifies the stored data in the background. See `ScrubberOptions`. */
  readonly scrubIntervalMs?: number | undefined;
  readonly dataDir: string;
  readonly files: SnapshotFiles;
  /** Measures the free space on the disk of the data directory. Undefined if the space cannot be measured. */
  readonly diskSpace?: (() => Promise<DiskSpace>) | undefined;
  readonly onApplied: AppliedListener;
  /** Called after a snapshot has replaced the state. Watchers continue from their current revision. */
  readonly onRestored: () => void;
  /** See `WatchHub.needsHistory`. */
  readonly needsHistory: (compactRevision: number) => boolean;
  /** Called when this member pauses or resumes replication because of disk space. */
  readonly onPaused?: ((paused: boolean) => void) | undefined;
  /** Called at most once, when this member has been removed from the cluster and has to stop. */
  readonly onRemoved: () => void;
  /** Records durably that this member has lost acknowledged entries. Returns the error for `onFatal`. */
  readonly recordLostEntries?: ((loss: EntriesLost) => Error) | undefined;
  /** Called when the in-memory state may differ from the state on disk, or when an invariant is violated. The process must exit. */
  readonly onFatal: (error: unknown) => void;
  readonly observer: ReplicaObserver | undefined;
}

/** A replica's current counters and gauges, for metrics. */
export interface ReplicaCounts {
  readonly pendingProposals: number;
  readonly failedProposals: number;
  readonly slowReads: number;
  readonly failedReads: number;
  readonly leaderChanges: number;
  /** The peers that have stopped because they lost acknowledged entries. */
  readonly peersWithLostEntries: readonly LossReport[];
  /** Number of read transactions that are open for snapshots and hashes. */
  readonly longReads: number;
  /** Whether a defragmentation is running. */
  readonly defragmenting: boolean;
  /** Whether a snapshot from a peer is being installed. */
  readonly installingSnapshot: boolean;
  /** Age of the oldest write to the Raft log that has not finished, or 0. Also 0 while entries are being applied. */
  readonly pendingWriteMs: number;
  /** Age of the batch of entries that is being applied, or 0. */
  readonly applyingMs: number;
}

/** Receives replica events for metrics. All times are in ms. */
export interface ReplicaObserver extends WorkObserver {
  /** The state file was rewritten. */
  defragmented(durationMs: number): void;
  /** A snapshot is ready to be streamed. */
  exported(durationMs: number): void;
  /** The state file was fsynced, which allows compacting the Raft log up to the file's applied index. */
  madeDurable(durationMs: number): void;
  /** A physical compaction finished. */
  compacted(durationMs: number): void;
  /** The state was hashed, either completely or up to a revision. */
  hashed(what: "all" | "revision", durationMs: number): void;
  /** A received snapshot is durable. `totalMs` is the time since its first byte, and `syncMs` is the duration of the final fsync. */
  snapshotStored(times: { readonly totalMs: number; readonly syncMs: number }): void;
  /** The leader revoked an expired lease. */
  leaseExpired(): void;
  /** The leader handled a learner promotion. `refusal` is the reason if it failed. */
  promotionDecided(refusal: string | undefined): void;
  /** The leader sent its heartbeats late. */
  heartbeatLate(): void;
}
