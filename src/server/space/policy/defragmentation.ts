/**
 * Decides when a member defragments by itself. A defragmentation returns free pages to the file system. It also repacks: compaction leaves
 * partly filled pages, which count against the quota, and the copy merges them. Only a repack shows how large the live data really is.
 */
import { copyBytesNeeded, freeBytesMin } from "./disk-thresholds.js";
import { clearShare, raiseShare } from "./limits.js";
import type { DefragmentationRule, Usage, WriteMark } from "./sample.js";

/**
 * - `startup`: for `--bootstrap-defrag-threshold-megabytes`.
 * - `routine`: runs only on one member at a time, in a healthy cluster.
 * - `full`: writes are waiting or refused, so the member does not wait for its peers.
 */
export type DefragmentationReason = "startup" | "routine" | "full";

const defaultRule: DefragmentationRule = {
  freeShareMin: 0.5,
  freeBytesMin: 64 * 1024 * 1024,
  delayMs: 60_000,
  intervalMs: 600_000,
};
/** Minimum interval between attempts that were postponed or left the store full. */
const retryMs = 2000;
/** A store that stays full is not repacked for this multiple of the time that the last repack took, unless keys are deleted. */
const pauseFactor = 4;
const deletedShare = 0.01;
/** Writes keep waiting after a failed repack, because the next one succeeds more easily without them. After this many failures, they are refused. */
const failuresMax = 3;
/** Repacking a large store takes minutes. Writes wait for `afterMs`, and may then exceed the quota by `share` until the repack ends. */
const overshoot = { afterMs: 1000, share: 0.1 } as const;
/** A nearly full store is repacked routinely if it has grown by this share of the quota since the last repack. */
const growthShare = 0.05;

export class DefragmentationPolicy {
  private readonly rule: DefragmentationRule;
  /** The time since which a routine defragmentation has been worthwhile and possible. */
  wantedSinceMs: number | undefined;
  /** Whether a defragmentation is worthwhile, but its copy does not fit on the disk. */
  lacksDiskSpace = false;
  /** An upper bound for the space that deletes have left since the last repack began. */
  deletedBytes = 0;
  private failures = 0;
  /** The history that was already deleted when the last repack began. */
  private packedRevision = -Infinity;
  /** The lowest usage since the last repack. */
  private packedBytes = 0;
  private readonly notBeforeMs = { routine: -Infinity, full: -Infinity };
  private attemptMs = -Infinity;
  private shortage: { readonly sinceMs: number; readonly mark: WriteMark } | undefined;

  constructor(rule: DefragmentationRule = defaultRule) {
    this.rule = rule;
  }

  /** Returns the size up to which writes are admitted. */
  limitBytes({ nowMs, quotaBytes }: Usage): number {
    const isSlow = this.shortage !== undefined && nowMs - this.shortage.sinceMs >= overshoot.afterMs;
    return isSlow && this.failures === 0 ? quotaBytes * (1 + overshoot.share) : quotaBytes;
  }

  /** Whether a repack is possible, and could free space that the history up to `mark` has left. */
  mayRepack(usage: Usage, mark: WriteMark): boolean {
    const { nowMs, quotaBytes, isCorrupt } = usage;
    const isResting = nowMs < this.notBeforeMs.full && this.deletedBytes < deletedShare * quotaBytes;
    return mayFit(usage) && !isResting && !isCorrupt && this.packedRevision < mark.revision;
  }

  /** `needsRepack` is set if compaction did not free enough space. `floorBytes` is the usage after the last deep compaction. */
  due(usage: Usage, needsRepack: WriteMark | undefined, floorBytes: number): DefragmentationReason | undefined {
    const { nowMs } = usage;
    this.packedBytes = Math.min(this.packedBytes, usage.usedBytes);
    if (!usage.isDefragmenting) this.shortage = undefined;
    if (needsRepack !== undefined) this.shortage ??= { sinceMs: nowMs, mark: needsRepack };
    if (usage.isDefragmenting) return undefined;
    if (needsRepack !== undefined) {
      this.deletedBytes = 0;
      return "full";
    }
    const isWorthwhile = nowMs >= this.notBeforeMs.routine && this.isWorthwhile(usage, floorBytes);
    this.lacksDiskSpace = isWorthwhile
      ? !hasSpaceForCopy(usage, "routine")
      : usage.alarmed.length > 0 && !mayFit(usage);
    this.wantedSinceMs = isWorthwhile && !this.lacksDiskSpace ? (this.wantedSinceMs ?? nowMs) : undefined;
    // New writes reuse free pages, so wait to see whether the pages stay free.
    const dueMs = (this.wantedSinceMs ?? Infinity) + (isTight(usage) ? 0 : this.rule.delayMs);
    if (usage.isCompacting || nowMs < Math.max(dueMs, this.attemptMs + retryMs)) return undefined;
    this.attemptMs = nowMs;
    return "routine";
  }

  ended(run: { readonly before: Usage; readonly after: Usage; readonly isDone: boolean }): void {
    const { before, after, isDone } = run;
    this.notBeforeMs.routine = after.nowMs + this.rule.intervalMs;
    this.wantedSinceMs = undefined;
    this.notBeforeMs.full = -Infinity;
    this.failures = isDone ? 0 : this.failures + 1;
    if (isDone) [this.packedRevision, this.packedBytes] = [Math.max(before.compactedRevision, 0), after.usedBytes];
    const mark = this.shortage?.mark;
    // A run that began before the mark was compacted has copied history, and says nothing about the live data.
    if (mark === undefined || Math.max(before.compactedRevision, 0) < mark.revision) return;
    // Later writes can take twice their size in pages. Up to the overshoot, that error cannot make a store of 80% look full.
    const laterBytes = after.writtenBytes - mark.writtenBytes;
    const liveBytes = after.usedBytes - laterBytes - Math.max(0, laterBytes - overshoot.share * after.quotaBytes);
    const isFull = liveBytes >= (after.alarmed.length > 0 ? clearShare : raiseShare) * after.quotaBytes;
    if (isDone ? isFull : this.failures >= failuresMax)
      this.notBeforeMs.full = after.nowMs + Math.max(retryMs, pauseFactor * (after.nowMs - before.nowMs));
  }

  /** Must be called when a snapshot has replaced the state. */
  restored(): void {
    [this.packedRevision, this.packedBytes, this.notBeforeMs.full] = [-Infinity, 0, -Infinity];
  }

  private isWorthwhile(usage: Usage, floorBytes: number): boolean {
    const { allocatedBytes, inUseBytes, disk, quotaBytes } = usage;
    const freeBytes = allocatedBytes - inUseBytes;
    if (floorBytes >= Math.max(clearShare * quotaBytes, this.packedBytes + growthShare * quotaBytes)) return true;
    if (disk !== undefined && isTight(usage) && freeBytes >= freeBytesMin(disk) / 4) return true;
    return freeBytes >= Math.max(this.rule.freeShareMin * allocatedBytes, this.rule.freeBytesMin);
  }
}

/** Whether the disk is nearly full or close to it. */
function isTight({ disk }: Usage): boolean {
  return disk !== undefined && disk.freeBytes < 2 * freeBytesMin(disk);
}

/** The copy must fit. A routine copy also must not make the disk nearly full, unless it already is. A full store refuses writes anyway. */
function hasSpaceForCopy({ disk, inUseBytes, isDiskLow }: Usage, reason: DefragmentationReason): boolean {
  if (disk === undefined || disk.totalBytes === 0) return true;
  const reservedBytes = reason === "full" || isDiskLow || disk.freeBytes < freeBytesMin(disk) ? 0 : freeBytesMin(disk);
  return disk.freeBytes - reservedBytes >= copyBytesNeeded(inUseBytes, disk);
}

function mayFit(usage: Usage): boolean {
  return usage.holdsSecondFile || hasSpaceForCopy(usage, "full");
}
