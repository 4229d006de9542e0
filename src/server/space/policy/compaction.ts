/** Chooses the revisions to compact to: by the configured retention, and earlier if space runs low. */
import { countBack, countSkipped, type Skip } from "../../../base/revisions/skips.js";
import { clearShare } from "./limits.js";
import type { AutoCompactionRule, Usage } from "./sample.js";

/** The store's revision at a point in monotonic time. */
export interface RevisionSample {
  readonly atMs: number;
  readonly revision: number;
}

/** Samples the revision over time, to find the latest revision that has a given age. */
class RevisionAges {
  /** Oldest first. Each change creates a new array. */
  samples: readonly RevisionSample[];
  private readonly ageMs: number;

  /** `samples` are from before a restart. Without them, all existing history counts as written at the first sample. */
  constructor(ageMs: number, samples: readonly RevisionSample[]) {
    this.ageMs = ageMs;
    this.samples = samples;
  }

  /** Adds a sample and returns true, unless the last one is younger than `stepMs`. */
  add(sample: RevisionSample, stepMs: number): boolean {
    if (sample.atMs - (this.samples.at(-1)?.atMs ?? -Infinity) < stepMs) return false;
    const oldest = this.samples.findLastIndex(({ atMs }) => sample.atMs - atMs >= this.ageMs);
    this.samples = [...this.samples.slice(Math.max(oldest, 0)), sample];
    return true;
  }

  oldEnoughAt(timeMs: number): number | undefined {
    return this.samples.findLast(({ atMs }) => timeMs - atMs >= this.ageMs)?.revision;
  }
}

const hourMs = 3_600_000;
const revisionIntervalMs = 5 * 60_000;
const samplesPerInterval = 10;

/**
 * etcd's auto-compaction. Periodic mode compacts once per retention period or hour, whichever is shorter, and revision mode every five
 * minutes. Followers take samples too, since they may become the leader.
 */
export class Retention {
  readonly ages: RevisionAges;
  /** The time between two checks. */
  readonly stepMs: number;
  private readonly rule: AutoCompactionRule;
  private checkedMs: number;
  private last = { revision: -1, atMs: -Infinity };

  constructor(rule: AutoCompactionRule, startedMs: number, samples: readonly RevisionSample[] = []) {
    this.rule = rule;
    this.checkedMs = startedMs;
    this.ages = new RevisionAges(rule.kind === "periodic" ? rule.retentionMs : 0, samples);
    this.stepMs =
      rule.kind === "periodic" ? Math.min(rule.retentionMs, hourMs) / samplesPerInterval : revisionIntervalMs;
  }

  /** Returns the revision to compact to now, if any. */
  due(nowMs: number, revision: number, skips: readonly Skip[] = []): number | undefined {
    const { rule, ages, last, stepMs } = this;
    let target: number | undefined;
    if (rule.kind === "periodic" && ages.add({ atMs: nowMs, revision }, stepMs)) {
      if (nowMs - last.atMs >= stepMs * samplesPerInterval) target = ages.oldEnoughAt(nowMs);
    } else if (rule.kind === "revision" && nowMs - this.checkedMs >= stepMs) {
      this.checkedMs = nowMs;
      const oldest = countBack(skips, revision, rule.retentionRevisions);
      if (oldest > 0) target = oldest;
    }
    return target === last.revision ? undefined : target;
  }

  /** Records a successful compaction. If this is not called, `due` returns a target again at its next check. */
  compacted(revision: number, atMs: number): void {
    this.last = { revision, atMs };
  }
}

/** No compaction is due below this share of the budget. */
const startShare = 0.5;
/** A compaction that discards at least this share of the revisions shows how much space compacting can free. */
const deepShare = 0.4;
/** Minimum time between compactions. Followers wait longer, and start later, so that normally only the leader proposes one. */
const intervalMs = 200;
const followerWaitMsMax = 2000;
const samplesPerMinAge = 20;

/**
 * When the store has grown by a third of the space that the last compaction left, the older half of the revisions is compacted. At a steady
 * write rate, history then peaks at half of the space that live data leaves. If halving did not help and writes are blocked, everything
 * older than the minimum age is compacted.
 */
export class PressureCompaction {
  private readonly minAgeMs: number;
  private readonly ages: RevisionAges;
  private compactedRevision: number | undefined;
  private deepRevision: number | undefined;
  /** The revision when the running compaction began. */
  private idleRevision = 0;
  private compactedMs = -Infinity;
  /** The last tick without a running compaction, and the duration of the last compaction. */
  private idleMs: number | undefined;
  private durationMs = 0;
  /** The lowest usage since the last deep compaction. It is an upper bound for the size of the live data at that time. */
  floorBytes = 0;

  constructor(minAgeMs: number, samples: readonly RevisionSample[]) {
    this.minAgeMs = minAgeMs;
    this.ages = new RevisionAges(minAgeMs, samples);
  }

  /** Must be called at every tick. */
  observe({ nowMs, usedBytes, revision, compactedRevision, isCompacting, skips = [] }: Usage): void {
    this.ages.add({ atMs: nowMs, revision }, this.minAgeMs / samplesPerMinAge);
    const before = this.compactedRevision ?? compactedRevision;
    this.compactedRevision = compactedRevision;
    if (compactedRevision > before) {
      this.compactedMs = nowMs;
      this.durationMs = nowMs - (this.idleMs ?? nowMs);
      // The minimum age can make each compaction shallow, so consecutive ones count together.
      this.deepRevision ??= before;
      const from = this.deepRevision;
      const countTo = (to: number): number => to - from - countSkipped(skips, from, to);
      if (countTo(compactedRevision) >= deepShare * countTo(this.idleRevision))
        [this.floorBytes, this.deepRevision] = [usedBytes, compactedRevision];
    }
    if (!isCompacting) [this.idleRevision, this.idleMs] = [revision, nowMs];
    this.floorBytes = Math.min(this.floorBytes, usedBytes);
  }

  /** Returns the highest revision that will be old enough to compact after `delayMs`, or 0 if there is none. */
  compactableAfter(delayMs: number, { nowMs, revision }: Usage): number {
    return delayMs >= this.minAgeMs ? revision : (this.ages.oldEnoughAt(nowMs + delayMs) ?? 0);
  }

  /**
   * Returns the revision to compact to now, if any. `blockedBytes` is the size of the write that waits for space (0 for an alarm), or
   * undefined if no write is blocked.
   */
  due(usage: Usage, blockedBytes: number | undefined): number | undefined {
    const { nowMs, usedBytes, revision, quotaBytes, budgetBytes, isLeader, skips = [] } = usage;
    // The leader may still be working on the last compaction, so a follower waits about as long again as that compaction took.
    const waitMs = isLeader ? intervalMs : 2 * intervalMs + Math.min(this.durationMs, followerWaitMsMax);
    if (usage.isCompacting || nowMs - this.compactedMs < waitMs) return undefined;
    if (blockedBytes === undefined && usedBytes < this.triggerBytes(budgetBytes, isLeader)) return undefined;
    const compacted = Math.max(usage.compactedRevision, 0);
    const isUrgent = blockedBytes !== undefined && this.floorBytes + blockedBytes >= clearShare * quotaBytes;
    const retained = revision - compacted - countSkipped(skips, compacted, revision);
    const wanted = isUrgent ? revision : countBack(skips, revision, Math.floor(retained / 2));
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
