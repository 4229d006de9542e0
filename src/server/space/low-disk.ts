/**
 * Low disk space handling outside the Raft core (see also raft/disk-space.ts). A leader that is low on space transfers leadership. A member
 * that has paused replication fails the requests that it cannot complete. Pausing, resuming and refusing writes are logged.
 */
import { status, WireError } from "../../../proto/status.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import type { RaftEvent } from "../raft/types.js";
import type { AppliedWait } from "../replica/applied-wait.js";
import type { LinearizableReads } from "../replica/linearizable-reads.js";
import type { ReplicaOptions } from "../replica/options.js";

export interface LowDiskOptions
  extends Pick<ReplicaOptions, "core" | "clock" | "logger" | "limits" | "onPaused" | "onFatal"> {
  readonly reads: Pick<LinearizableReads, "wait" | "failAll">;
  readonly appliedWait: Pick<AppliedWait, "failAll">;
  readonly step: (event: RaftEvent) => void;
}

/**
 * Interval between leadership transfer attempts, as a multiple of the election timeout. Each attempt blocks writes for at most one election
 * timeout.
 */
const attemptElections = 2;

export class LowDisk {
  /** The shortage that the last disk space measurement found. Undefined if every disk has enough space. */
  measured: DiskShortage | undefined;
  /**
   * Set if the last incoming snapshot did not fit on the disk. The Raft core does not pause in this case, so the leader sends another
   * snapshot, which may be smaller.
   */
  private refusedSnapshot: { readonly shortage: DiskShortage; readonly appliedIndex: number } | undefined;
  private readonly options: LowDiskOptions;
  private paused = false;
  private isCatchingUp = false;
  private isRefusingWrites = false;
  private cooldownTicks = 0;

  constructor(options: LowDiskOptions) {
    this.options = options;
  }

  get shortage(): DiskShortage | undefined {
    return this.refusedSnapshot?.shortage ?? this.measured;
  }

  /**
   * Whether this member has paused for lack of disk space. It stays paused until it has caught up: a write would otherwise wait behind the
   * missed entries, which may fill the disk again, and its outcome would stay unknown.
   */
  get isPaused(): boolean {
    return this.paused || this.lacksSpace;
  }

  private get lacksSpace(): boolean {
    return this.options.core.paused || this.refusedSnapshot !== undefined;
  }

  snapshotChecked(shortage: DiskShortage | undefined): void {
    this.refusedSnapshot = shortage && { shortage, appliedIndex: this.options.core.appliedIndex };
  }

  /** Called on every Raft tick. */
  tick(): void {
    // If the applied index has advanced, the refused snapshot is not needed any more. This happens if a new leader still has the missing
    // entries.
    if (this.options.core.appliedIndex !== this.refusedSnapshot?.appliedIndex) this.refusedSnapshot = undefined;
    this.handOver();
    this.updatePaused();
    this.updateRefusing();
  }

  private handOver(): void {
    const { core, limits, logger, step } = this.options;
    this.cooldownTicks = Math.max(0, this.cooldownTicks - 1);
    const to = core.successorWithSpace;
    if (to === undefined || core.transferring || this.cooldownTicks > 0) return;
    this.cooldownTicks = Math.ceil((attemptElections * limits.electionMs) / limits.heartbeatMs);
    logger.warn("transferring leadership because the disk is nearly full", { to });
    step({ kind: "transfer", to });
  }

  private updatePaused(): void {
    const { core, logger, reads, appliedWait, onPaused } = this.options;
    if (!this.lacksSpace) {
      // Without a leader, nothing can catch up, and the disk is no longer the reason why requests fail.
      if (core.leader === undefined) this.resume();
      else if (this.paused && !this.isCatchingUp) void this.resumeWhenCaughtUp();
      return;
    }
    // This also ends an attempt to catch up, whose read index would be outdated after another pause.
    reads.failAll(status.NoLeader);
    if (this.paused) return;
    this.paused = true;
    onPaused?.(true);
    logger.warn("paused replication because the disk is nearly full; clients have to use other members", {
      dir: this.shortage?.dir,
      "free-bytes": this.shortage?.freeBytes,
    });
    appliedWait.failAll(status.Timeout);
  }

  /** A linearizable read ends when this member has applied everything that was committed before it. */
  private async resumeWhenCaughtUp(): Promise<void> {
    const { reads, clock, onFatal } = this.options;
    this.isCatchingUp = true;
    try {
      await reads.wait(clock.monotonicMs());
      if (!this.lacksSpace) this.resume();
    } catch (error) {
      // After a timeout, a leader change or another pause, a later tick tries again.
      if (!(error instanceof WireError)) onFatal(error);
    } finally {
      this.isCatchingUp = false;
    }
  }

  private resume(): void {
    if (!this.paused) return;
    this.paused = false;
    this.options.onPaused?.(false);
    this.options.logger.info("resumed replication");
  }

  private updateRefusing(): void {
    const { core, logger } = this.options;
    const isRefusingWrites = core.quorumSpace === "short";
    if (isRefusingWrites === this.isRefusingWrites) return;
    this.isRefusingWrites = isRefusingWrites;
    if (isRefusingWrites) {
      const peers = core.membership.voters.filter((id) => core.peer(id)?.diskLow === true);
      logger.warn("too few members have disk space to form a quorum; refusing writes that add data", {
        "local-disk-low": this.shortage !== undefined,
        "peers-with-low-disk": peers.map((id) => id.toString(16)),
      });
    } else if (core.quorumSpace === "enough") {
      logger.info("enough members have disk space again; accepting all writes");
    }
  }
}
