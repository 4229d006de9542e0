/**
 * `--auto-maintenance`: measures the store at every tick, and connects the quota, compaction under pressure, backpressure, the NOSPACE alarm
 * and defragmentation. Every decision is local, and reaches the replicated state only as an ordinary compaction or alarm command.
 */
import type { SpaceAnswer } from "../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../proto/status.js";
import { isSystemError } from "../../base/go/system-errors.js";
import type { Defragmentation } from "../maintenance/defragmentation.js";
import type { Maintenance } from "../maintenance/maintenance.js";
import type { AutoMaintenanceRule, ReplicaOptions } from "../replica/options.js";
import type { Proposals } from "../replica/proposals.js";
import type { ManagedQuota, WaitOptions } from "../replica/types.js";
import { usedBytes } from "../state/quota-size.js";
import type { Applied, CommandBody, StateReader } from "../state/types.js";
import { AutoDefragmentation } from "./auto-defragmentation.js";
import type { DiskSpace } from "./ballast.js";
import { DelayedWrites, type WriteMark } from "./delayed-writes.js";
import type { LowDisk } from "./low-disk.js";
import { decodeLimits, encodeLimits, PeerReports } from "./peer-reports.js";
import { PressureCompaction, type StoreUsage } from "./pressure-compaction.js";
import { clearShare, fixedLimits, limitsOnDisk, majorityLimit, type SpaceLimits } from "./quota-rules.js";
import { SpaceAlarms } from "./space-alarms.js";

export interface AutoMaintenanceOptions
  extends Pick<
    ReplicaOptions,
    "core" | "peers" | "limits" | "diskSpace" | "revisionHistory" | "clock" | "logger" | "onFatal"
  > {
  readonly memberId: bigint;
  readonly state: StateReader;
  readonly quotaBackendBytes: number;
  readonly maintenance: Pick<Maintenance, "defragment" | "isCompacting" | "compactedRevision">;
  readonly defragmentation: Pick<Defragmentation, "isRunning" | "finishedCount">;
  readonly lowDisk: Pick<LowDisk, "isPaused" | "shortage">;
  readonly proposals: Pick<Proposals, "pendingBytes">;
  /** Proposes a command on behalf of the server, from any member. */
  readonly propose: (body: CommandBody) => Promise<unknown>;
  readonly linearizableRead: () => Promise<void>;
}

/** A write waits only for history that reaches the minimum age within this time. Clients commonly time out after 5 s. */
const ageWaitMsMax = 3000;
/** Maximum wait of a write for a compaction that is slow. */
const waitMsMax = 30_000;
/** Approximate size of a stored change without its key and value. */
const rowBytes = 32;
const diskIntervalMs = 1000;
/** Minimum time between two readings of the store's size for writes that seem not to fit. */
const sizeIntervalMs = 10;
/** Repacking a full store is tried again only after this share of the quota has been written. */
const repackShare = 0.25;

/** Returns the space report of a member. `auto` is undefined if auto-maintenance is off. */
export function spaceReport(options: AutoMaintenanceOptions, auto: AutoMaintenance | undefined): SpaceAnswer {
  const { core, lowDisk, defragmentation, quotaBackendBytes } = options;
  return {
    autoMaintenance: auto !== undefined,
    ...encodeLimits(auto?.ownLimits ?? fixedLimits(quotaBackendBytes)),
    leader: core.leader ?? 0n,
    appliedIndex: BigInt(core.appliedIndex),
    paused: lowDisk.isPaused,
    wantsDefragmentation: auto?.defragmenter.isWanted ?? false,
    defragmenting: defragmentation.isRunning || (auto?.defragmenter.isBusy ?? false),
  };
}

export class AutoMaintenance implements ManagedQuota {
  readonly defragmenter: AutoDefragmentation;
  /** The limits that this member's flags and disk allow. */
  ownLimits: SpaceLimits;
  private readonly options: AutoMaintenanceOptions;
  private readonly stopped = new AbortController();
  private readonly reports: PeerReports;
  private readonly pressure: PressureCompaction;
  private readonly alarms: SpaceAlarms;
  private readonly delayed = new DelayedWrites();
  private limits: SpaceLimits;
  private disk: DiskSpace | undefined;
  /** Infinity while a measurement is in flight. */
  private diskDueMs = -Infinity;
  private isDiskKnown: boolean;
  /** False until the disk and the peers' limits are known. Acting on a guess could discard history or refuse writes for no reason. */
  private isReady = false;
  private isProposing = false;
  private leaderSeenMs = -Infinity;
  /** The last size read, plus the writes that were in flight then or that any member has added since. */
  private estimateBytes = 0;
  private estimatedMs = -Infinity;
  private writtenBytes = 0;
  private repacked = { finishedCount: 0, writtenBytes: -Infinity };

  constructor(options: AutoMaintenanceOptions, rule: AutoMaintenanceRule) {
    const { state, clock, limits, lowDisk, maintenance, revisionHistory } = options;
    this.options = options;
    this.isDiskKnown = options.diskSpace === undefined;
    // Until the disk is measured, the default quota is unknown and must not lower the cluster's quota.
    this.ownLimits = fixedLimits(options.quotaBackendBytes === 0 && !this.isDiskKnown ? -1 : options.quotaBackendBytes);
    this.limits = this.ownLimits;
    this.reports = new PeerReports({ ...options, timeoutMs: 2 * limits.electionMs });
    this.pressure = new PressureCompaction(rule.minAgeMs, revisionHistory?.read(clock, state.revision()) ?? []);
    this.alarms = new SpaceAlarms({
      ...options,
      reports: this.reports,
      measure: () => this.measure(),
      isDiskLow: () => lowDisk.shortage !== undefined,
      signal: this.stopped.signal,
    });
    this.defragmenter = new AutoDefragmentation({
      ...options,
      reports: this.reports,
      rule: rule.defragmentation,
      defragment: () => maintenance.defragment(),
      isPaused: () => lowDisk.isPaused,
    });
    this.measureDisk();
  }

  get quotaBytes(): number {
    return this.limits.quotaBytes === Infinity ? -1 : this.limits.quotaBytes;
  }

  get memberQuotaBytes(): number {
    return this.ownLimits.quotaBytes === Infinity ? -1 : this.ownLimits.quotaBytes;
  }

  get delayedCount(): number {
    return this.delayed.count;
  }

  tryAdmit(costBytes: number): boolean {
    if (!this.isReady) return true;
    if (this.delayed.firstBytes !== undefined) return false;
    const { clock, proposals } = this.options;
    const fits = (): boolean => this.estimateBytes + costBytes < this.limits.quotaBytes;
    if (!fits() && clock.monotonicMs() - this.estimatedMs >= sizeIntervalMs)
      this.estimate(this.measure(), proposals.pendingBytes);
    if (!fits()) return false;
    this.estimateBytes += costBytes;
    return true;
  }

  async admit(costBytes: number, options: WaitOptions): Promise<void> {
    if (this.stopped.signal.aborted) throw new WireError(status.Stopped);
    if (this.options.lowDisk.isPaused) throw new WireError(status.NoLeader);
    if (costBytes >= this.limits.quotaBytes || this.alarms.active().length > 0) throw new WireError(status.NoSpace);
    const { clock, state } = this.options;
    const nowMs = clock.monotonicMs();
    const mark = this.mark({ nowMs, revision: state.revision() });
    try {
      await this.delayed.wait({ costBytes, options, mark, deadlineMs: nowMs + waitMsMax });
    } catch (error) {
      const isFull = error instanceof WireError && error.message === status.NoSpace.message;
      if (isFull && !this.stopped.signal.aborted && this.alarms.active().length === 0) this.alarms.writeRefused();
      throw error;
    }
  }

  applied(batch: readonly Applied[]): void {
    for (const { changes, request } of batch) {
      if (changes === undefined) continue;
      const bytes = changes.counts.putBytes + rowBytes * changes.counts.puts;
      this.writtenBytes += bytes;
      if (request?.origin !== this.options.memberId) this.estimateBytes += bytes;
    }
  }

  tick(nowMs: number): void {
    const { core, lowDisk, proposals, limits } = this.options;
    if (nowMs >= this.diskDueMs) this.measureDisk();
    this.reports.tick(nowMs);
    this.updateLimits();
    const usage = this.measure();
    this.pressure.observe(usage);
    this.isReady ||= this.isDiskKnown && core.leader !== undefined && this.reports.isComplete;
    if (!this.isReady) return;
    if (core.leader !== undefined && !lowDisk.isPaused) this.leaderSeenMs = nowMs;
    else if (nowMs - this.leaderSeenMs >= limits.requestTimeoutMs) this.delayed.failAll(status.NoLeader);
    const alarmed = this.alarms.active();
    if (alarmed.length > 0) this.delayed.failAll(status.NoSpace);
    const { pendingBytes } = proposals;
    this.estimate(usage, pendingBytes + this.delayed.release(usage, this.mark(usage), pendingBytes));
    this.defragment(usage);
    // A learner's size says little about the cluster, because the learner may be far behind.
    if (core.leader === undefined || lowDisk.isPaused || !core.membership.voters.includes(this.options.memberId))
      return;
    this.alarms.tick(usage, alarmed);
    const isAlarmCause = alarmed.length > 0 && usage.usedBytes >= clearShare * usage.quotaBytes;
    // If the disks are full, writes are refused below the quota. Only a compaction makes the copy of a defragmentation small enough.
    if (core.role === "leader" && core.quorumSpace === "short") this.compact(usage, Infinity);
    else this.compact(usage, this.delayed.firstBytes ?? (isAlarmCause ? 0 : undefined));
    // The writes may all arrive at other members. An empty write takes their place here, and raises the alarm if it is refused.
    if (usage.usedBytes >= usage.quotaBytes && alarmed.length === 0 && this.delayed.firstBytes === undefined)
      this.admit(0, this.stopped).catch((error: unknown) => this.report(error));
  }

  stop(): void {
    this.stopped.abort();
    this.delayed.failAll(status.Stopped);
  }

  private measure(): StoreUsage {
    const { state, clock, maintenance } = this.options;
    const { isCompacting, compactedRevision } = maintenance;
    const store = { usedBytes: usedBytes(state.size()), revision: state.revision(), isCompacting, compactedRevision };
    return { nowMs: clock.monotonicMs(), ...this.limits, ...store };
  }

  private estimate(usage: StoreUsage, inflightBytes: number): void {
    this.estimateBytes = usage.usedBytes + inflightBytes;
    this.estimatedMs = usage.nowMs;
  }

  private mark(now: Pick<StoreUsage, "nowMs" | "revision">): WriteMark {
    return { revision: this.pressure.compactableAfter(ageWaitMsMax, now), writtenBytes: this.writtenBytes };
  }

  private measureDisk(): void {
    const { diskSpace, clock, state, defragmentation, quotaBackendBytes } = this.options;
    // During a defragmentation, the copy makes the disk look fuller than it will be.
    if (diskSpace === undefined || defragmentation.isRunning) return;
    this.diskDueMs = Infinity;
    const run = async (): Promise<void> => {
      try {
        this.disk = await diskSpace();
      } catch (error) {
        // The last measurement stays in effect. The disk monitor logs the failure.
        if (!isSystemError(error)) throw error;
      }
      if (this.stopped.signal.aborted) return;
      this.ownLimits = limitsOnDisk(quotaBackendBytes, this.disk, state.size().allocatedBytes);
      this.isDiskKnown = true;
      this.diskDueMs = clock.monotonicMs() + diskIntervalMs;
      this.updateLimits();
    };
    run().catch((error: unknown) => this.report(error));
  }

  private updateLimits(): void {
    const { core, memberId, quotaBackendBytes } = this.options;
    const { voters } = core.membership;
    const voting: SpaceLimits[] = voters.includes(memberId) ? [this.ownLimits] : [];
    // A member without auto-maintenance raises the alarm at its own quota, so history must stay below that. An earlier release does not
    // report its quota, and is assumed to have the same flag as this member.
    let budgetBytesMax = Infinity;
    for (const { id } of this.reports.others) {
      const report = this.reports.known(id);
      if (report === undefined) continue;
      const limits = report === "unsupported" ? fixedLimits(quotaBackendBytes) : decodeLimits(report);
      if (report === "unsupported" || !report.autoMaintenance)
        budgetBytesMax = Math.min(budgetBytesMax, limits.quotaBytes);
      else if (voters.includes(id)) voting.push(limits);
    }
    if (voting.length === 0) voting.push(this.ownLimits);
    const agreed = (name: keyof SpaceLimits): number =>
      majorityLimit(
        voting.map((limits) => limits[name]),
        voters.length,
      );
    this.limits = { quotaBytes: agreed("quotaBytes"), budgetBytes: Math.min(agreed("budgetBytes"), budgetBytesMax) };
  }

  private compact(usage: StoreUsage, blockedBytes: number | undefined): void {
    const { core, state, propose, logger } = this.options;
    if (this.isProposing) return;
    const revision = this.pressure.due(usage, core.role === "leader", blockedBytes);
    if (revision === undefined || state.alarms().some(({ type }) => type === "CORRUPT")) return;
    this.isProposing = true;
    const fields = { revision, "used-bytes": usage.usedBytes, "quota-bytes": this.quotaBytes };
    propose({ $case: "compact", value: { revision: BigInt(revision), physical: false } })
      .then(() => logger.info("compacted history to free space", fields))
      .catch((error: unknown) => this.report(error))
      .finally(() => (this.isProposing = false));
  }

  private defragment({ nowMs, quotaBytes, isCompacting }: StoreUsage): void {
    const { state, defragmentation } = this.options;
    const { finishedCount, isRunning } = defragmentation;
    if (finishedCount !== this.repacked.finishedCount)
      this.repacked = { finishedCount, writtenBytes: this.writtenBytes };
    if (isRunning) return;
    const needsRepacking =
      this.alarms.active().length > 0 &&
      this.pressure.floorBytes >= clearShare * quotaBytes &&
      this.writtenBytes - this.repacked.writtenBytes >= repackShare * quotaBytes;
    this.defragmenter.tick({ ...state.size(), nowMs, disk: this.disk, isCompacting, needsRepacking });
  }

  /** A rejected request needs no action: another member was faster or there is no quorum, and a later tick tries again. */
  private report(error: unknown): void {
    if (!(error instanceof WireError) && !this.stopped.signal.aborted) this.options.onFatal(error);
  }
}
