/** The request and the result of a restore from a backup in an object store. */
import type { DamagedObject, RestorePoint } from "../../../backup/format/errors.js";
import type { ReadOptions } from "../../../backup/format/payload.js";
import type { Target } from "../../../backup/format/plan.js";
import type { CommittedState } from "../../state/backup-types.js";
import type { RevisionBump } from "../../state/file/restore.js";

export type BackupProgress =
  | { readonly step: "list" | "check" | "finish" }
  /** `copy`, `download` and `checksums` count stored bytes, and `replay` counts log entries. */
  | { readonly step: "copy" | "download" | "replay" | "checksums"; readonly done: number; readonly total: number };

export interface BackupRequest extends ReadOptions {
  /** The timeline's id. */
  readonly timeline: string;
  readonly target: Target;
  /** Whether a restore also undoes the revocations and the deletions of users that follow the target. */
  readonly revivesCredentials?: boolean | undefined;
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
  /** Called with the name of each snapshot or segment that needs no further check of its checksum or its key. */
  readonly onChecked?: ((name: string) => void) | undefined;
  readonly onDamage?: ((damage: DamagedObject) => void) | undefined;
  /** The file of an earlier restore. If that restore began with the same snapshot, a copy of the file replaces the download. */
  readonly resumed?: { readonly path: string; readonly state: ReachedState } | undefined;
  readonly onReached?: ((state: ReachedState) => void) | undefined;
}

export interface RestoreRequest extends BackupRequest {
  /** The store's URL, with its options. */
  readonly url: string;
  /** Throws to refuse the point that was reached. */
  readonly check: (point: ReachedPoint) => void;
  /** Returns how to raise the restored revision. */
  readonly bump: (point: ReachedPoint) => RevisionBump;
}

/** The name of a restore's snapshot, and the position that the restore has reached. The cluster ID is in decimal. */
export type ReachedState = CommittedState & Readonly<{ name: string; clusterId: string; hasTime: boolean }>;

/** The point that a restore has reached. */
export interface ReachedPoint extends RestorePoint {
  readonly timeline: string;
  /** The number of log entries that were applied to the snapshot. */
  readonly entries: number;
  /** The number of state hashes, recorded by the cluster, that the replayed state has matched. */
  readonly hashes: number;
  /** The reasons why the state may not be the requested one. They are also in `warnings`. */
  readonly doubts: readonly string[];
  /** The warning, if no recorded hash confirms the state. It is also in `warnings`. */
  readonly unconfirmed: string | undefined;
  /** The revisions after this one lie within the resolution of the requested time, so they may be later than that time. */
  readonly lastCertainRevision: number;
  /** Whether a restore to `revision` gives the same state. If not, leases or users may have changed after that revision. */
  readonly isAtRevision: boolean;
  /** The messages can contain object names, which are untrusted text. */
  readonly warnings: readonly string[];
}
