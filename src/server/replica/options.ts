/**
 * What a replica is built from, and how it is observed. Everything that touches the world is handed in, so that
 * production and the simulator run the same replica.
 */
import type { RaftCore } from "../raft/core.js";
import type { Identity } from "../raft-log/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { LogRunner, StateRunner, WorkObserver } from "../workers/types.js";
import type { DiskSpace } from "./ballast.js";
import type { AutoCompactionRule, RevisionHistory } from "./compaction.js";
import type { AppliedListener, PeerAddress, Peers, SnapshotFiles } from "./types.js";

export interface ReplicaLimits {
  readonly heartbeatMs: number;
  readonly electionMs: number;
  /** Server-side bound on a request: 5 s + 2 x election timeout, as in etcd. */
  readonly requestTimeoutMs: number;
  readonly requestBytesMax: number;
  /** Log entries kept behind what is applied, for members that lag. */
  readonly catchUpEntries: number;
  /** Entries beyond the catch-up tail that pile up before they are dropped in one go. */
  readonly logSlackEntries: number;
  /** Bytes of log kept in memory; above it, half of what is applied goes, catch-up or not. */
  readonly logBytesMax: number;
  /** Rows that one step of a physical compaction looks at, and the pause between two steps. */
  readonly compactionRowsMax: number;
  readonly compactionSleepMs: number;
}

/** What an operator decides about membership changes: etcd's `--strict-reconfig-check` and `--max-learners`. */
export interface ReconfigurationRules {
  /** Refuse changes that would lose the quorum of the members that are up. */
  readonly strict: boolean;
  readonly learnersMax: number;
}

export interface ReplicaOptions {
  readonly core: RaftCore;
  readonly identity: Identity;
  /** Rises by one at every start of this member. */
  readonly bootCount: number;
  readonly log: LogRunner;
  readonly state: StateRunner;
  readonly clock: Clock;
  readonly random: Random;
  /** Calls back once, after the events that are ready now have been handled. */
  readonly schedule: (work: () => void) => void;
  readonly peers: Peers;
  /**
   * The peers of a member that joins and does not know the membership yet: it has to answer the one that sends its
   * snapshot.
   */
  readonly firstPeers: readonly PeerAddress[];
  readonly logger: Logger;
  readonly limits: ReplicaLimits;
  readonly reconfiguration: ReconfigurationRules;
  /**
   * Write the remaining time of long leases to the log every few minutes, so that a new leader does not start them
   * anew.
   */
  readonly leaseCheckpoint: boolean;
  readonly autoCompaction: AutoCompactionRule;
  /** Where a retention outlives a restart, if anywhere. */
  readonly revisionHistory?: RevisionHistory | undefined;
  /** Time between comparisons of what the members have stored; 0: never. */
  readonly corruptCheckIntervalMs: number;
  /** Time between looks for compactions at which the members are to be compared; never if 0 or not given. */
  readonly compactHashCheckIntervalMs?: number | undefined;
  /** From one walk of the scrubber to the next; never if 0 or not given. */
  readonly scrubIntervalMs?: number | undefined;
  readonly dataDir: string;
  readonly files: SnapshotFiles;
  /** Of the disk with the data directory; undefined if it is unknown. */
  readonly diskSpace?: (() => Promise<DiskSpace>) | undefined;
  readonly onApplied: AppliedListener;
  /** The state was replaced by a later one: its watchers read on from where they stand. */
  readonly onRestored: () => void;
  /** This member has stopped following the log for lack of disk space, or follows it again. */
  readonly onPaused?: (paused: boolean) => void;
  /** This member is no longer part of the cluster and has to stop. Called at most once. */
  readonly onRemoved: () => void;
  /** Memory and disk may differ, or an invariant is broken: the process must end. */
  readonly onFatal: (error: unknown) => void;
  readonly observer: ReplicaObserver | undefined;
}

/** Told what happens in a replica, for metrics; gives nothing back. All times are milliseconds. */
export interface ReplicaObserver extends WorkObserver {
  /** The state file was rewritten. */
  defragmented(durationMs: number): void;
  /** A snapshot is ready to be streamed. */
  exported(durationMs: number): void;
  /** The state is on the disk, so that the log before it may go. */
  madeDurable(durationMs: number): void;
  /** A compaction has deleted all that it can. */
  compacted(durationMs: number): void;
  /** The state was hashed: all of it, or up to a revision. */
  hashed(what: "all" | "revision", durationMs: number): void;
  /**
   * A snapshot that another member sent is on the disk: the time since its first byte, and what the last sync took of
   * it.
   */
  snapshotStored(times: { readonly totalMs: number; readonly syncMs: number }): void;
  /** This member, as the leader, revoked a lease that had run out. */
  leaseExpired(): void;
  /** This member, as the leader, decided on the promotion of a learner; `refusal` is why not. */
  promotionDecided(refusal: string | undefined): void;
  /** This member, as the leader, sent its heartbeats too late. */
  heartbeatLate(): void;
}
