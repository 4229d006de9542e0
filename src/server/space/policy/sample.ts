/** The inputs of the space policy: its settings, and one measurement of the member. */
import type { SpaceAnswer } from "../../../../proto/gen/internal/peer.js";
import type { Skip } from "../../../base/revisions/skips.js";
import type { Alarm, StateSize } from "../../state/types.js";
import type { DiskSpace } from "./disk-thresholds.js";

export interface SpaceSettings {
  readonly autoCompaction: AutoCompactionRule;
  /** If undefined, the member follows etcd's rules. */
  readonly autoMaintenance?: AutoMaintenanceRule | undefined;
  /** The value of `--quota-backend-bytes`. Default: 0. */
  readonly quotaBackendBytes?: number | undefined;
}

/** etcd's `--auto-compaction-mode` and `--auto-compaction-retention`. */
export type AutoCompactionRule =
  | { readonly kind: "off" }
  | { readonly kind: "periodic"; readonly retentionMs: number }
  | { readonly kind: "revision"; readonly retentionRevisions: number };

/** Settings of `--auto-maintenance`. */
interface AutoMaintenanceRule {
  /** Compaction under pressure retains at least the history of this period. */
  readonly minAgeMs: number;
  /** Default: the production values. */
  readonly defragmentation?: DefragmentationRule | undefined;
}

export interface DefragmentationRule {
  /** A defragmentation is worthwhile if at least this share of the state file, and at least `freeBytesMin`, have been free for `delayMs`. */
  readonly freeShareMin: number;
  readonly freeBytesMin: number;
  readonly delayMs: number;
  /** Minimum time between an automatic defragmentation, even a failed one, and the next routine one. */
  readonly intervalMs: number;
}

/** A peer's response to one request for its space report. */
export type PeerReport = SpaceAnswer | "unreachable";

export interface PeerSample {
  readonly id: bigint;
  /** Undefined before the first poll has ended. */
  latest: PeerReport | undefined;
  /** The last response, which stays valid while the peer is down. */
  known: Exclude<PeerReport, "unreachable"> | undefined;
}

export interface SpaceSample extends StateSize {
  readonly nowMs: number;
  readonly revision: number;
  readonly skips?: readonly Skip[];
  /** The compact revision up to which rows have been deleted. */
  readonly compactedRevision: number;
  /**
   * The size of the tombstones of `compactedRevision`, which a watch can still start at. Only the compaction of a later write deletes them,
   * so they must not block writes.
   */
  readonly tombstoneBytes: number;
  readonly isCompacting: boolean;
  readonly isDefragmenting: boolean;
  /** Whether the copy of a defragmentation, or the file that it replaced, may still take space on the disk. */
  readonly holdsSecondFile: boolean;
  /** Whether that file leaves too little room for more writes on a disk that is not nearly full. Writes then wait for the space. */
  readonly isCramped: boolean;
  /** The size of the commands that this member has proposed and not yet applied. */
  readonly pendingBytes: number;
  readonly alarms: readonly Alarm[];
  /** The disk of the data directory. Undefined if it cannot be measured. */
  readonly disk: DiskSpace | undefined;
  readonly isDiskLow: boolean;
  /** Whether this member leads, and refuses writes because too few voters have free disk space. */
  readonly lacksSpaceQuorum: boolean;
  /** Whether a leader is known and this member has not paused replication. */
  readonly canPropose: boolean;
  readonly isLeader: boolean;
  readonly voters: readonly bigint[];
  /** The other members. They are polled only with auto-maintenance. */
  readonly peers: readonly PeerSample[];
  /** Whether there is a leader, and every connected peer has responded at least once. */
  readonly isClusterKnown: boolean;
}

/** The limits of a member or the cluster, in bytes. Infinity means no limit. */
export interface SpaceLimits {
  readonly quotaBytes: number;
  /** The size that data and history together should stay below. It is less than the quota if other files take most of the disk. */
  readonly budgetBytes: number;
}

/** A sample, with the values that the policy derives from it. */
export interface Usage extends SpaceSample, SpaceLimits {
  /** The size that counts against the quota. */
  readonly usedBytes: number;
  /** Total size of the puts that this member has applied. */
  readonly writtenBytes: number;
  /** The members that have a NOSPACE alarm. */
  readonly alarmed: readonly bigint[];
  readonly isCorrupt: boolean;
}

/** The progress of the store when it ran out of space. */
export interface WriteMark {
  /** The history up to this revision is reclaimed before the store counts as full. */
  readonly revision: number;
  readonly writtenBytes: number;
}
