/** The types of revision timestamps and time queries. */
import type { KeyRange } from "../auth/auth-types.js";

/** The author of a revision: a user, a lease expiry, or unknown. */
export interface Author {
  /** Empty if the write was not authenticated. */
  readonly user: string;
  /** ID of the expired lease, or 0n. */
  readonly lease: bigint;
}

/** The timestamp and author of a revision. */
export interface RevisionTimestamp extends Author {
  /** Unix time, or 0 if unknown. */
  readonly seconds: number;
  /** Whether the time is unreliable, because a clock was wrong or the time is unknown. */
  readonly isDoubtful: boolean;
}

/** A period for which a restored cluster has no history, in Unix ms. Both ends are exclusive. */
export interface HistoryGap {
  readonly fromMs: number;
  /** Undefined until the leader of the restored cluster has written its first timestamp to the log. */
  readonly untilMs?: number;
}

/** The latest revision at a given time. */
export interface RevisionAtTime {
  /** 0 if the revision is unknown or compacted. */
  readonly revision: number;
  /**
   * The latest revision that was certainly written before the queried time. Timestamps have limited precision, so later revisions up to
   * `revision` may have been written just after that time.
   */
  readonly orderedRevision: number;
  /** Whether the correct revision may be higher than `revision`. This happens if the following revisions have no reliable timestamp. */
  readonly isDoubtful: boolean;
  /** The earliest time that can be queried, in Unix seconds, or 0 if no time can be queried. */
  readonly earliestSeconds: number;
  readonly earliestMilliseconds: number;
  /** Set if the queried time falls in a history gap, which is a period that was lost when the cluster was restored from a backup. */
  readonly gap: HistoryGap | undefined;
}

export interface TimestampRequest extends KeyRange {
  readonly revision: number;
  /** Index of the change at which the search starts: 0, or the `position` from the previous result. */
  readonly position: number;
}

export type TimestampResult =
  | { readonly kind: "found"; readonly timestamp: RevisionTimestamp & { readonly milliseconds: number } }
  | { readonly kind: "none" }
  /** The revision is large and the search is unfinished. Let other work run, then continue at `position`. */
  | { readonly kind: "more"; readonly position: number };
