/**
 * Chooses compactions that free space before the retention period is over. No I/O, and the caller passes the time.
 *
 * When the store has grown by a third of the space that the last compaction left, the older half of the revisions is compacted. At a steady
 * write rate, history then peaks at half of the space that live data leaves. If halving did not help and writes are blocked, everything
 * older than the minimum age is compacted.
 */

import { clearShare, type SpaceLimits } from "./quota-rules.js";
import type { RevisionSample } from "./revision-history.js";

/** The state of the local store at one tick. */
export interface StoreUsage extends SpaceLimits {
  readonly nowMs: number;
  readonly usedBytes: number;
  readonly revision: number;
  /** The compact revision up to which rows have been deleted. */
  readonly compactedRevision: number;
  readonly isCompacting: boolean;
}

/** No compaction is due below this share of the budget. */
const startShare = 0.5;
/** A compaction that discards at least this share of the revisions shows how much space compacting can free. */
const deepShare = 0.4;
/** Minimum time between compactions. Followers wait longer, and start later, so that normally only the leader proposes one. */
const intervalMs = 200;
const followerWaitMsMax = 2000;
const samplesPerMinAge = 20;

export class PressureCompaction {
  private readonly minAgeMs: number;
  /** Oldest first. Only the first sample can be older than the minimum age. */
  private samples: RevisionSample[];
  private compactedRevision: number | undefined;
  /** The revision when the running compaction began. */
  private idleRevision = 0;
  private compactedMs = -Infinity;
  /** The last tick without a running compaction, and the duration of the last compaction. */
  private idleMs: number | undefined;
  private durationMs = 0;
  /** The lowest usage since the last deep compaction. It is an upper bound for the size of the live data at that time. */
  floorBytes = 0;

  /** `samples` are from before a restart. Without them, all existing history counts as written at the first tick. */
  constructor(minAgeMs: number, samples: readonly RevisionSample[]) {
    this.minAgeMs = minAgeMs;
    this.samples = [...samples];
  }

  /** Must be called at every tick. */
  observe({ nowMs, usedBytes, revision, compactedRevision, isCompacting }: StoreUsage): void {
    if (nowMs - (this.samples.at(-1)?.atMs ?? -Infinity) >= this.minAgeMs / samplesPerMinAge) {
      const oldest = this.samples.findLastIndex(({ atMs }) => nowMs - atMs >= this.minAgeMs);
      this.samples = [...this.samples.slice(Math.max(oldest, 0)), { atMs: nowMs, revision }];
    }
    const before = this.compactedRevision ?? compactedRevision;
    this.compactedRevision = compactedRevision;
    if (compactedRevision > before) {
      this.compactedMs = nowMs;
      this.durationMs = nowMs - (this.idleMs ?? nowMs);
      if (compactedRevision - before >= deepShare * (this.idleRevision - before)) this.floorBytes = usedBytes;
    }
    if (!isCompacting) [this.idleRevision, this.idleMs] = [revision, nowMs];
    this.floorBytes = Math.min(this.floorBytes, usedBytes);
  }

  /** Returns the highest revision that will be old enough to compact after `delayMs`, or 0 if there is none. */
  compactableAfter(delayMs: number, { nowMs, revision }: Pick<StoreUsage, "nowMs" | "revision">): number {
    if (delayMs >= this.minAgeMs) return revision;
    return this.samples.findLast(({ atMs }) => nowMs + delayMs - atMs >= this.minAgeMs)?.revision ?? 0;
  }

  /**
   * Returns the revision to compact to now, if any. `blockedBytes` is the size of the write that waits for space (0 for an alarm), or
   * undefined if no write is blocked.
   */
  due(usage: StoreUsage, isLeader: boolean, blockedBytes: number | undefined): number | undefined {
    const { nowMs, usedBytes, revision, quotaBytes, budgetBytes } = usage;
    // The leader may still be working on the last compaction, so a follower waits about as long again as that compaction took.
    const waitMs = isLeader ? intervalMs : 2 * intervalMs + Math.min(this.durationMs, followerWaitMsMax);
    if (usage.isCompacting || nowMs - this.compactedMs < waitMs) return undefined;
    if (blockedBytes === undefined && usedBytes < this.triggerBytes(budgetBytes, isLeader)) return undefined;
    const compacted = Math.max(usage.compactedRevision, 0);
    const isUrgent = blockedBytes !== undefined && this.floorBytes + blockedBytes >= clearShare * quotaBytes;
    const wanted = isUrgent ? revision : Math.ceil((compacted + revision) / 2);
    const target = Math.min(wanted, this.compactableAfter(0, usage));
    if (target <= compacted) return undefined;
    this.compactedMs = nowMs;
    return target;
  }

  private triggerBytes(budgetBytes: number, isLeader: boolean): number {
    const stepBytes = Math.max((budgetBytes - this.floorBytes) / 3, budgetBytes / 50);
    return Math.max(startShare * budgetBytes, this.floorBytes + stepBytes) + (isLeader ? 0 : stepBytes / 4);
  }
}
