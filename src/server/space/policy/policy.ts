/**
 * The space policy: turns samples into decisions about writes, the NOSPACE alarm, compaction and defragmentation. It has no I/O and no
 * clock. Every decision is local, and reaches the replicated state only as an ordinary compaction or alarm command.
 *
 * By etcd's rules, the whole file counts against the quota, and reaching it raises the alarm. With auto-maintenance, only pages in use count,
 * and the member compacts and repacks before it refuses a write. docs/guides/space.md states what that guarantees.
 */
import { status, type WireStatus } from "../../../../proto/status.js";
import type { StateSize } from "../../state/types.js";
import { PressureCompaction, Retention, type RevisionSample } from "./compaction.js";
import { DefragmentationPolicy, type DefragmentationReason } from "./defragmentation.js";
import { type DelayedWrite, DelayedWrites, type Verdict } from "./delayed-writes.js";
import { clearShare, clusterLimits, emptyTablesBytes, fixedLimits, limitsOnDisk, raiseShare } from "./limits.js";
import type { SpaceLimits, SpaceSample, SpaceSettings, Usage, WriteMark } from "./sample.js";

interface PolicySettings extends SpaceSettings {
  readonly memberId: bigint;
  /** Maximum wait of a delayed write for a leader. */
  readonly requestTimeoutMs: number;
}

export interface AlarmChange {
  readonly kind: "raise" | "clear";
  readonly memberId: bigint;
}

export interface Decisions {
  verdicts: readonly Verdict[];
  /** Whether a write was refused although all the space that could be freed was freed. */
  isExhausted?: boolean;
  alarm?: AlarmChange | undefined;
  compact?: { readonly revision: number; readonly reason: "retention" | "pressure" };
  defragment?: DefragmentationReason | undefined;
}

/** A write waits only for history that reaches the minimum age within this time. Clients commonly time out after 5 s. */
const ageWaitMsMax = 3000;
/** Maximum wait of a write for a compaction or repack that is slow. */
const waitMsMax = 30_000;

export class SpacePolicy {
  readonly isAutomatic: boolean;
  readonly retention: Retention;
  readonly delayed = new DelayedWrites();
  readonly defragmentation: DefragmentationPolicy;
  /** The limits that this member's flags and disk allow. */
  ownLimits: SpaceLimits;
  /** The enforced limits. */
  limits: SpaceLimits;
  /** If set, the next decision defragments a file that has at least this many free bytes. */
  startupFreeBytes: number | undefined;
  private readonly settings: PolicySettings;
  private readonly pressure: PressureCompaction;
  /**
   * The size up to which writes are admitted. Undefined until the peers' limits are known, because acting on a guess could discard history
   * or refuse writes for no reason.
   */
  private limitBytes: number | undefined;
  /** The last size that was measured, plus the writes that any member has added since. The size is too slow to read for every write. */
  private estimateBytes = Infinity;
  private writtenBytes = 0;
  /** etcd checks the quota only after a put, so a disarmed alarm stays off until the next put. */
  private hasGrown = false;
  private leaderSeenMs = -Infinity;
  private alarmMark: WriteMark | undefined;

  constructor(settings: PolicySettings, startedMs: number, revisions: readonly RevisionSample[]) {
    const { autoMaintenance, autoCompaction, quotaBackendBytes = 0 } = settings;
    this.settings = settings;
    this.isAutomatic = autoMaintenance !== undefined;
    this.retention = new Retention(autoCompaction, startedMs, revisions);
    this.pressure = new PressureCompaction(autoMaintenance?.minAgeMs ?? Infinity, revisions);
    this.defragmentation = new DefragmentationPolicy(autoMaintenance?.defragmentation);
    // Until the disk is measured, the default quota is unknown and must not lower the cluster's quota.
    this.ownLimits = fixedLimits(this.isAutomatic && quotaBackendBytes === 0 ? -1 : quotaBackendBytes);
    this.limits = this.ownLimits;
    this.limitBytes = this.isAutomatic ? undefined : this.limits.quotaBytes;
  }

  /** Updates the limits and the estimated size from a sample. */
  observe(sample: SpaceSample): Usage {
    const { memberId, quotaBackendBytes = 0 } = this.settings;
    const { isAutomatic, writtenBytes } = this;
    if (isAutomatic) {
      this.ownLimits = limitsOnDisk(quotaBackendBytes, sample);
      this.limits = clusterLimits(memberId, quotaBackendBytes, sample);
    }
    const usedBytes = Math.max(0, this.countedBytes(sample, sample.tombstoneBytes) - emptyTablesBytes);
    this.estimateBytes = usedBytes;
    if (isAutomatic) this.estimateBytes += sample.isCramped ? Infinity : sample.pendingBytes;
    const alarmed = sample.alarms.filter(({ type }) => type === "NOSPACE").map((alarm) => alarm.memberId);
    const isCorrupt = sample.alarms.some(({ type }) => type === "CORRUPT");
    return { ...sample, ...this.limits, usedBytes, writtenBytes, alarmed, isCorrupt };
  }

  /** Returns the part of the state file that counts against the quota. */
  countedBytes({ inUseBytes, allocatedBytes }: StateSize, tombstoneBytes: number): number {
    return this.isAutomatic ? Math.max(0, inUseBytes - tombstoneBytes) : allocatedBytes;
  }

  /**
   * Returns how many of the latest compactions may retain their history until they are hashed. `startBytes` was in use when the current
   * series of overlapping compactions began.
   */
  dueHashesMax({ inUseBytes }: StateSize, startBytes: number): number {
    // Writes may be waiting for the compaction, and a hash would delay it by seconds per gigabyte.
    if (this.isAutomatic) return 0;
    // Only a compaction that arrived during another one can be skipped. etcd never has a hash for such a compaction.
    return inUseBytes - startBytes > Math.max(0, this.limits.quotaBytes - startBytes) / 3 ? 1 : Infinity;
  }

  /** Counts a write against the quota if it fits according to the estimate. */
  tryAdmit(costBytes: number): boolean {
    if (this.limitBytes === undefined) return true;
    if (this.estimateBytes + costBytes >= this.limitBytes || this.delayed.first !== undefined) return false;
    this.estimateBytes += costBytes;
    return true;
  }

  /** Queues a write that does not fit, or returns its refusal. A later decision has the verdict on a queued write. */
  delay(costBytes: number, usage: Usage): DelayedWrite | WireStatus {
    if (!this.isAutomatic || costBytes >= usage.quotaBytes || usage.alarmed.length > 0) return status.NoSpace;
    const write = { costBytes, mark: this.mark(usage), deadlineMs: usage.nowMs + waitMsMax };
    return this.delayed.add(write) ? write : status.TooManyRequests;
  }

  /** Must be called for all applied puts. This member's own puts were counted when they were admitted. */
  written(bytes: number, isOwn: boolean): void {
    this.hasGrown = true;
    this.writtenBytes += bytes;
    if (!isOwn) this.estimateBytes += bytes;
  }

  /** Must be called when a snapshot has replaced the state. */
  restored(): void {
    this.hasGrown = true;
    this.defragmentation.restored();
  }

  decide(usage: Usage): Decisions {
    const decisions = this.isAutomatic ? this.maintain(usage) : this.checkQuota(usage);
    const revision = this.retention.due(usage.nowMs, usage.revision, usage.skips);
    if (revision !== undefined && usage.isLeader) decisions.compact = { revision, reason: "retention" };
    const freeBytes = usage.allocatedBytes - usage.inUseBytes;
    if (!usage.isDefragmenting && freeBytes >= (this.startupFreeBytes ?? Infinity)) decisions.defragment = "startup";
    this.startupFreeBytes = undefined;
    return decisions;
  }

  /** Whether auto-maintenance needs this change of an alarm. */
  needs({ kind, memberId }: AlarmChange, { usedBytes, quotaBytes, alarmed }: Usage): boolean {
    // If the store is not full, a refused write was merely too large for the rest. Smaller writes can continue.
    if (kind === "raise") return alarmed.length === 0 && usedBytes >= raiseShare * quotaBytes;
    return alarmed.includes(memberId) && usedBytes < clearShare * quotaBytes;
  }

  /** etcd's rule: a member raises its alarm at the quota, regardless of which member received the writes. */
  private checkQuota({ usedBytes, quotaBytes, alarmed, canPropose }: Usage): Decisions {
    const { memberId } = this.settings;
    this.hasGrown &&= usedBytes >= quotaBytes && !alarmed.includes(memberId);
    return { verdicts: [], alarm: this.hasGrown && canPropose ? { kind: "raise", memberId } : undefined };
  }

  private maintain(usage: Usage): Decisions {
    const { delayed, defragmentation, pressure } = this;
    const { memberId, requestTimeoutMs } = this.settings;
    const { nowMs, usedBytes, alarmed } = usage;
    pressure.observe(usage);
    if (this.limitBytes === undefined && !usage.isClusterKnown) return { verdicts: [] };
    if (usage.canPropose) this.leaderSeenMs = nowMs;
    this.limitBytes = defragmentation.limitBytes(usage);

    let refusal: WireStatus | undefined = alarmed.length > 0 ? status.NoSpace : undefined;
    if (nowMs - this.leaderSeenMs >= requestTimeoutMs) refusal = status.NoLeader;
    const { verdicts, admittedBytes, needsRepack } =
      refusal === undefined
        ? delayed.release(usage, this.limitBytes, this.mark(usage), (mark) => defragmentation.mayRepack(usage, mark))
        : delayed.refuseAll(refusal);
    this.estimateBytes += admittedBytes;
    const isExhausted = refusal === undefined && verdicts.some((verdict) => verdict.refusal === status.NoSpace);
    const isAlarmCause = alarmed.length > 0 && usedBytes >= clearShare * usage.quotaBytes;
    const repack = this.repackForAlarm(usage, isAlarmCause) ?? needsRepack;
    const defragment = defragmentation.due(usage, repack, pressure.floorBytes);
    const decisions: Decisions = { verdicts, isExhausted, defragment };
    if (!usage.canPropose) return decisions;

    const changed = isExhausted ? memberId : alarmed.find((id) => this.mayClear(id, usage));
    const alarm =
      changed === undefined ? undefined : ({ kind: isExhausted ? "raise" : "clear", memberId: changed } as const);
    if (alarm !== undefined && this.needs(alarm, usage)) decisions.alarm = alarm;
    // A learner's size says little about the cluster, because the learner may be far behind.
    if (!usage.voters.includes(memberId)) return decisions;
    // Discarding history does not help a write that waits for a defragmentation to return its disk space.
    const waiting = usage.isCramped ? undefined : delayed.first;
    const blockedBytes = waiting?.costBytes ?? (isAlarmCause ? 0 : undefined);
    // If the disks are full, writes are refused below the quota. Only a compaction makes the copy of a defragmentation small enough.
    const revision = pressure.due(usage, usage.lacksSpaceQuorum ? Infinity : blockedBytes);
    if (revision !== undefined && !usage.isCorrupt) decisions.compact = { revision, reason: "pressure" };
    // The writes may all arrive at other members. An empty write takes their place here, and raises the alarm if it is refused.
    if (usedBytes >= this.limitBytes && delayed.first === undefined) this.delay(0, usage);
    return decisions;
  }

  /** Like a delayed write, an alarm leads to a repack once the history before it is compacted. Each later delete starts that over. */
  private repackForAlarm(usage: Usage, isAlarmCause: boolean): WriteMark | undefined {
    const mark = this.alarmMark ?? this.mark(usage);
    this.alarmMark = isAlarmCause && this.defragmentation.mayRepack(usage, mark) ? mark : undefined;
    return !usage.isCompacting && Math.max(usage.compactedRevision, 0) >= mark.revision ? this.alarmMark : undefined;
  }

  /** A running member is responsible for its own alarm. The others clear it only if that member is removed, unreachable or paused. */
  private mayClear(id: bigint, { peers, isDiskLow }: Usage): boolean {
    // Earlier releases raised the alarm for a full disk.
    if (id === this.settings.memberId) return !isDiskLow;
    const peer = peers.find((other) => other.id === id);
    if (peer === undefined || peer.latest === "unreachable") return true;
    return typeof peer.latest === "object" && peer.latest.autoMaintenance && peer.latest.paused;
  }

  private mark(usage: Usage): WriteMark {
    // A client may have compacted history that is younger than the minimum age.
    const revision = Math.max(this.pressure.compactableAfter(ageWaitMsMax, usage), usage.compactedRevision);
    return { revision, writtenBytes: usage.writtenBytes };
  }
}
