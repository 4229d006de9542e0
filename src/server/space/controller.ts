/** Measures the member, passes the samples to the space policy (policy/policy.ts), and carries out its decisions. */
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import type { SpaceAnswer } from "../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../proto/status.js";
import { errorIfAborted, pause } from "../../base/async/cancellation.js";
import { isSystemError } from "../../base/go/system-errors.js";
import type { LogFields, Logger } from "../../runtime/logger.js";
import type { Defragmentation } from "../maintenance/defragmentation.js";
import type { Maintenance } from "../maintenance/maintenance.js";
import type { ReplicaOptions } from "../replica/options.js";
import type { Proposals } from "../replica/proposals.js";
import type { Quota, WaitOptions } from "../replica/types.js";
import type { Applied, CommandBody, StateReader } from "../state/types.js";
import { DefragmentationOrder } from "./defragmentation-order.js";
import { findLargestPrefixes } from "./largest-prefixes.js";
import type { LowDisk } from "./low-disk.js";
import { PeerReports } from "./peer-reports.js";
import type { DefragmentationReason } from "./policy/defragmentation.js";
import type { DelayedWrite } from "./policy/delayed-writes.js";
import type { DiskSpace } from "./policy/disk-thresholds.js";
import { encodeLimit } from "./policy/limits.js";
import { type AlarmChange, SpacePolicy } from "./policy/policy.js";
import type { SpaceSettings, Usage } from "./policy/sample.js";

export interface SpaceOptions
  extends SpaceSettings,
    Pick<ReplicaOptions, "core" | "peers" | "limits" | "revisionHistory" | "clock" | "logger" | "onFatal"> {
  readonly memberId: bigint;
  readonly state: StateReader;
  readonly maintenance: Pick<Maintenance, "defragment" | "isCompacting" | "compactedRevision">;
  readonly defragmentation: Pick<Defragmentation, "isRunning" | "holdsSecondFile" | "isCramped">;
  readonly lowDisk: Pick<LowDisk, "isPaused" | "shortage">;
  readonly proposals: Pick<Proposals, "pendingBytes">;
  /** Proposes a command on behalf of the server, from any member. */
  readonly propose: (body: CommandBody, options?: WaitOptions) => Promise<unknown>;
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
  readonly linearizableRead: () => Promise<void>;
}

/** The kinds of background work. Each runs at most once at a time. */
type Job = "alarm" | "retention" | "pressure" | "defragmentation" | "scan";

/** Approximate size of a stored change without its key and value. */
const rowBytes = 32;
/** A deleted key leaves at most a page that only a repack frees. */
const deletedKeyBytesMax = 4096;
/** Interval between decisions without auto-maintenance. With it, writes may be waiting, so the policy decides at every tick. */
const decisionIntervalMs = 500;
/** With auto-maintenance, the minimum time between two measurements for writes that seem not to fit. */
const measureIntervalMs = 10;
/** Pause after a failed change of an alarm. */
const alarmRetryMs = 1000;
/** Minimum time between two scans for the largest prefixes. */
const scanIntervalMs = 60_000;
/** Revision samples are persisted only for a retention of at least this long. With a shorter one, losing them delays compaction only briefly. */
const persistedRetentionMsMin = 10 * 60_000;

export class SpaceController implements Quota {
  readonly policy: SpacePolicy;
  private readonly options: SpaceOptions;
  private readonly stopped = new AbortController();
  private readonly reports: PeerReports;
  private readonly order: DefragmentationOrder;
  private readonly persistsRevisions: boolean;
  private readonly jobs = new Set<Job>();
  private readonly waiting = new Map<DelayedWrite, { call: WaitOptions; settle: (error?: WireError) => void }>();
  private disk: DiskSpace | undefined;
  private measuredMs = -Infinity;
  private decidedMs = -Infinity;

  constructor(options: SpaceOptions) {
    const { clock, state, limits, revisionHistory, autoCompaction: rule, autoMaintenance } = options;
    this.options = options;
    this.persistsRevisions = rule.kind === "periodic" && rule.retentionMs >= persistedRetentionMsMin;
    const history = this.persistsRevisions || autoMaintenance !== undefined ? revisionHistory : undefined;
    const settings = { ...options, requestTimeoutMs: limits.requestTimeoutMs };
    this.policy = new SpacePolicy(settings, clock.monotonicMs(), history?.read(clock, state.revision()) ?? []);
    this.reports = new PeerReports({ ...options, timeoutMs: 2 * limits.electionMs });
    this.order = new DefragmentationOrder({ ...options, reports: this.reports });
  }

  get delaysWrites(): boolean {
    return this.policy.isAutomatic;
  }

  get quotaBytes(): number {
    const { quotaBackendBytes = 0 } = this.options;
    // etcd reports a negative quota as it was configured.
    return !this.policy.isAutomatic && quotaBackendBytes < 0
      ? quotaBackendBytes
      : encodeLimit(this.policy.limits.quotaBytes);
  }

  /** The size that counts against the quota. */
  get usedBytes(): number {
    return this.policy.countedBytes(this.options.state.size(), this.tombstoneBytes());
  }

  /** Returns this member's response to a peer's poll. */
  report(): SpaceAnswer {
    const { core, lowDisk, defragmentation } = this.options;
    const { policy } = this;
    return {
      autoMaintenance: policy.isAutomatic,
      quotaBytes: BigInt(encodeLimit(policy.ownLimits.quotaBytes)),
      budgetBytes: BigInt(encodeLimit(policy.ownLimits.budgetBytes)),
      leader: core.leader ?? 0n,
      appliedIndex: BigInt(core.appliedIndex),
      paused: lowDisk.isPaused,
      wantsDefragmentation: policy.defragmentation.wantedSinceMs !== undefined,
      defragmenting: defragmentation.isRunning || this.order.isBusy,
    };
  }

  tryAdmit(costBytes: number): boolean {
    const { policy } = this;
    if (policy.tryAdmit(costBytes)) return true;
    if (this.stopped.signal.aborted) return false;
    if (policy.isAutomatic && this.options.clock.monotonicMs() - this.measuredMs < measureIntervalMs) return false;
    this.measure();
    return policy.tryAdmit(costBytes);
  }

  async admit(costBytes: number, call: WaitOptions): Promise<void> {
    const { memberId, lowDisk } = this.options;
    if (this.stopped.signal.aborted) throw new WireError(status.Stopped);
    if (this.delaysWrites && lowDisk.isPaused) throw new WireError(status.NoLeader);
    const usage = this.measure();
    const write = this.policy.delay(costBytes, usage);
    if ("mark" in write) {
      return new Promise((resolve, reject) => {
        this.waiting.set(write, { call, settle: (error) => (error === undefined ? resolve() : reject(error)) });
      });
    }
    // As in etcd, the alarm is active by the time the client gets the refusal.
    if (!this.delaysWrites && !usage.alarmed.includes(memberId)) {
      const logger = this.options.logger.in("server");
      logger.warn("quota exceeded, raising the NOSPACE alarm", { sizeBytes: usage.usedBytes, costBytes });
      // After a failure, the next write tries again.
      await this.proposeAlarm({ kind: "raise", memberId }, { signal: call.signal }).catch((error: unknown) =>
        this.warn(logger, "failed to raise the NOSPACE alarm", { error }),
      );
    }
    throw new WireError(write);
  }

  applied(batch: readonly Applied[]): void {
    for (const { changes, request } of batch) {
      if (changes === undefined) continue;
      const { putBytes, savedBytes, puts, deletes } = changes.counts;
      this.policy.defragmentation.deletedBytes += deletedKeyBytesMax * deletes;
      if (puts > 0)
        this.policy.written(putBytes - savedBytes + rowBytes * puts, request?.origin === this.options.memberId);
    }
  }

  diskMeasured(disk: DiskSpace): void {
    // During a defragmentation, the copy makes the disk look fuller than it will be.
    if (this.options.defragmentation.isRunning || this.stopped.signal.aborted) return;
    const isFirst = this.disk === undefined;
    this.disk = disk;
    // Clients can request the quota before the first tick.
    if (isFirst) this.measure();
  }

  tick(nowMs: number): void {
    const { policy } = this;
    const { ages, stepMs } = policy.retention;
    // The Raft tick before this one may have stopped the member.
    if (this.stopped.signal.aborted) return;
    if (policy.isAutomatic) this.reports.tick(nowMs);
    else if (nowMs - this.decidedMs < decisionIntervalMs && stepMs > decisionIntervalMs) return;
    this.decidedMs = nowMs;
    for (const [write, { call }] of this.waiting) {
      const error = errorIfAborted(call);
      if (error === undefined) continue;
      this.settle(write, error);
      // The first write keeps its place. Otherwise clients with short timeouts would never wait long enough to cause a repack.
      if (write !== policy.delayed.first) policy.delayed.remove(write);
    }
    const [usage, { samples }] = [this.measure(), ages];
    const { verdicts, isExhausted, alarm, compact, defragment } = policy.decide(usage);
    for (const { write, refusal } of verdicts) this.settle(write, refusal && new WireError(refusal));
    if (alarm !== undefined) this.start("alarm", () => this.changeAlarm(alarm));
    if (isExhausted === true) this.start("scan", () => this.logLargestPrefixes());
    if (compact !== undefined) this.start(compact.reason, () => this.compact(compact.revision, compact.reason, usage));
    if (defragment !== undefined) this.start("defragmentation", () => this.defragment(defragment, usage));
    if (policy.defragmentation.wantedSinceMs === undefined) this.order.reset(policy.defragmentation.lacksDiskSpace);
    if (this.persistsRevisions && ages.samples !== samples)
      this.options.revisionHistory?.write(this.options.clock, ages.samples);
  }

  stop(): void {
    this.stopped.abort();
    for (const write of this.waiting.keys()) this.settle(write, new WireError(status.Stopped));
  }

  private measure(): Usage {
    const { core, state, clock, maintenance, defragmentation, lowDisk, proposals } = this.options;
    this.stopped.signal.throwIfAborted();
    this.measuredMs = clock.monotonicMs();
    return this.policy.observe({
      ...state.size(),
      nowMs: this.measuredMs,
      revision: state.revision(),
      skips: state.skips(),
      tombstoneBytes: this.tombstoneBytes(),
      compactedRevision: maintenance.compactedRevision,
      isCompacting: maintenance.isCompacting,
      isDefragmenting: defragmentation.isRunning || this.jobs.has("defragmentation"),
      holdsSecondFile: defragmentation.holdsSecondFile,
      isCramped: defragmentation.isCramped && lowDisk.shortage === undefined,
      pendingBytes: proposals.pendingBytes,
      alarms: state.alarms(),
      disk: this.disk,
      isDiskLow: lowDisk.shortage !== undefined,
      lacksSpaceQuorum: core.role === "leader" && core.quorumSpace === "short",
      canPropose: core.leader !== undefined && !lowDisk.isPaused,
      isLeader: core.role === "leader",
      voters: core.membership.voters,
      peers: this.reports.others,
      isClusterKnown: core.leader !== undefined && this.reports.isComplete,
    });
  }

  private tombstoneBytes(): number {
    const { compactedRevision } = this.options.maintenance;
    return this.policy.isAutomatic && compactedRevision > 0 ? this.options.state.tombstoneBytes(compactedRevision) : 0;
  }

  private settle(write: DelayedWrite, error: WireError | undefined): void {
    this.waiting.get(write)?.settle(error);
    this.waiting.delete(write);
  }

  /** A rejected request needs no action: another member was faster or there is no quorum, and a later decision repeats it. */
  private start(job: Job, work: () => Promise<void>): void {
    if (this.jobs.has(job)) return;
    this.jobs.add(job);
    work()
      .catch((error: unknown) => {
        if (!(error instanceof WireError) && !this.stopped.signal.aborted) this.options.onFatal(error);
      })
      .finally(() => this.jobs.delete(job));
  }

  /** Logs a rejected request or a failed system call. Throws any other error. */
  private warn(logger: Logger, message: string, fields: LogFields & { readonly error: unknown }): void {
    if (!(fields.error instanceof WireError) && !isSystemError(fields.error)) throw fields.error;
    if (!this.stopped.signal.aborted) logger.warn(message, fields);
  }

  private sizeFields({ usedBytes }: Usage): Record<string, number> {
    return { [this.policy.isAutomatic ? "used-bytes" : "size-bytes"]: usedBytes, "quota-bytes": this.quotaBytes };
  }

  private async changeAlarm(change: AlarmChange): Promise<void> {
    const { linearizableRead, clock } = this.options;
    const { isAutomatic } = this.policy;
    const logger = isAutomatic ? this.options.logger : this.options.logger.in("space");
    try {
      // A lagging member would act on a state that is long gone.
      if (isAutomatic) await linearizableRead();
      const usage = this.measure();
      if (isAutomatic && !this.policy.needs(change, usage)) return;
      const fields = this.sizeFields(usage);
      const cause = isAutomatic ? "the store is full even after compaction" : "the database size exceeds the quota";
      if (change.kind === "raise") logger.warn(`${cause}, raising the NOSPACE alarm`, fields);
      else logger.info("clearing the NOSPACE alarm", { "member-id": change.memberId, ...fields });
      await this.proposeAlarm(change);
    } catch (error) {
      this.warn(logger, isAutomatic ? "failed to change the NOSPACE alarm" : "failed to check the quota", { error });
      await pause(clock, alarmRetryMs, this.stopped.signal);
    }
  }

  private proposeAlarm({ kind, memberId: memberID }: AlarmChange, call?: WaitOptions): Promise<unknown> {
    const action = kind === "raise" ? Action.ACTIVATE : Action.DEACTIVATE;
    return this.options.propose({ $case: "alarm", value: { action, memberID, alarm: AlarmType.NOSPACE } }, call);
  }

  private async compact(revision: number, reason: "retention" | "pressure", usage: Usage): Promise<void> {
    const { propose, proposeAsLeader, clock, logger } = this.options;
    const command: CommandBody = { $case: "compact", value: { revision: BigInt(revision), physical: false } };
    if (reason === "pressure") {
      await propose(command);
      return logger.info("compacted history to free space", { revision, ...this.sizeFields(usage) });
    }
    try {
      await proposeAsLeader(command);
      logger.info("completed auto-compaction", { revision });
    } catch (error) {
      // If a client has already compacted further, treat that as success.
      if (!(error instanceof WireError) || error.message !== status.Compacted.message)
        return this.warn(logger, "auto-compaction failed", { revision, error });
    }
    this.policy.retention.compacted(revision, clock.monotonicMs());
  }

  private async defragment(reason: DefragmentationReason, before: Usage): Promise<void> {
    const { maintenance } = this.options;
    const isStartup = reason === "startup";
    const logger = isStartup ? this.options.logger.in("space") : this.options.logger;
    const run = async (): Promise<void> => {
      if (isStartup)
        logger.info("defragmenting after startup", { "free-bytes": before.allocatedBytes - before.inUseBytes });
      else logger.info(`defragmenting automatically${reason === "full" ? " because the store is full" : ""}`);
      let isDone = true;
      await maintenance.defragment().catch((error: unknown) => {
        isDone = false;
        if (isStartup) this.warn(logger, "failed to defragment after startup", { error });
        // The defragmentation logs a WireError itself. The old file is still in use.
        else if (!(error instanceof WireError)) this.warn(logger, "failed to defragment", { error });
      });
      this.policy.defragmentation.ended({ before, after: this.measure(), isDone });
    };
    await (reason === "routine" ? this.order.runIfNext(run) : run());
  }

  private async logLargestPrefixes(): Promise<void> {
    const { state, clock, logger } = this.options;
    const { prefixes, isComplete } = await findLargestPrefixes(state, clock, this.stopped.signal);
    logger.warn("writes are refused for lack of space: delete keys or raise --quota-backend-bytes", {
      "largest-prefixes": prefixes.map(({ prefix, bytes }) => `${prefix} (${bytes} bytes)`).join(", "),
      "all-keys-scanned": isComplete,
    });
    await pause(clock, scanIntervalMs, this.stopped.signal);
  }
}
