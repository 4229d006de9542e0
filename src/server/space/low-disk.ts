/**
 * Low disk space handling outside the Raft core (see also raft/disk-space.ts). A leader that is low on space transfers leadership. A member
 * that has paused replication fails the requests that it cannot complete. Pausing, resuming and refusing writes are logged.
 */
import { status } from "../../../proto/status.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import type { RaftEvent } from "../raft/types.js";
import type { AppliedWait } from "../replica/applied-wait.js";
import type { LinearizableReads } from "../replica/linearizable-reads.js";
import type { ReplicaOptions } from "../replica/options.js";

export interface LowDiskOptions extends Pick<ReplicaOptions, "core" | "logger" | "limits" | "onPaused"> {
  readonly reads: Pick<LinearizableReads, "failAll">;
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
  private isRefusingWrites = false;
  private cooldownTicks = 0;

  constructor(options: LowDiskOptions) {
    this.options = options;
  }

  get shortage(): DiskShortage | undefined {
    return this.refusedSnapshot?.shortage ?? this.measured;
  }

  /** Whether this member has paused replication for lack of disk space. */
  get isPaused(): boolean {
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
    const { logger, reads, appliedWait, onPaused } = this.options;
    if (this.isPaused === this.paused) return;
    this.paused = this.isPaused;
    onPaused?.(this.paused);
    if (!this.paused) {
      logger.info("resumed replication");
      return;
    }
    logger.warn("paused replication because the disk is nearly full; clients have to use other members", {
      dir: this.shortage?.dir,
      "free-bytes": this.shortage?.freeBytes,
    });
    reads.failAll(status.NoLeader);
    appliedWait.failAll(status.Timeout);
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
