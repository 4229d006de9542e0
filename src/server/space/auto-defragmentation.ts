/**
 * Decides when this member defragments by itself.
 *
 * No coordinator is involved, so leader changes and restarts lose nothing. A member first marks itself as busy, and then requests a new
 * report from every other member. It starts only if all of them are healthy and none is busy. Of two members that try at the same time, at
 * least one therefore sees the other's mark. Followers go in the order of their ids, and the leader goes last.
 */
import { WireError } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { copyBytesNeeded } from "../maintenance/defragmentation.js";
import type { RaftCore } from "../raft/core.js";
import type { DefragmentationRule } from "../replica/options.js";
import type { Peers } from "../replica/types.js";
import type { StateReader, StateSize } from "../state/types.js";
import { type DiskSpace, freeBytesMin, resumeBytes } from "./ballast.js";
import type { PeerReport, PeerReports } from "./peer-reports.js";

interface AutoDefragmentationOptions {
  readonly memberId: bigint;
  readonly core: Pick<RaftCore, "role" | "leader" | "commitIndex" | "appliedIndex">;
  readonly state: Pick<StateReader, "alarms">;
  readonly peers: Pick<Peers, "activeSinceMs">;
  readonly reports: Pick<PeerReports, "others" | "request">;
  readonly rule: DefragmentationRule | undefined;
  readonly defragment: () => Promise<void>;
  readonly isPaused: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

/** The state of the local store and its disk at one tick. */
export interface FileUsage extends StateSize {
  readonly nowMs: number;
  readonly disk: DiskSpace | undefined;
  readonly isCompacting: boolean;
  /** Whether the store is nearly full even after compaction, and may have many partly filled pages that a copy would merge. */
  readonly needsRepacking: boolean;
}

const defaultRule: DefragmentationRule = {
  freeShareMin: 0.5,
  freeBytesMin: 64 * 1024 * 1024,
  delayMs: 60_000,
  intervalMs: 600_000,
};
/** Interval between attempts while the cluster is not ready. */
const retryMs = 2000;
/** A member must have been connected for this long, so that a defragmentation does not start in the middle of a rolling restart. */
const connectedMsMin = 10_000;

export class AutoDefragmentation {
  private readonly options: AutoDefragmentationOptions;
  private readonly rule: DefragmentationRule;
  /** The time since which a defragmentation has been worthwhile and possible. */
  private wantedSinceMs: number | undefined;
  private notBeforeMs = -Infinity;
  private attemptMs = -Infinity;
  /** The commit index at the previous attempt. A member that has not applied it is lagging. */
  private attemptIndex: number | undefined;
  /** The last reason for waiting that was logged. */
  private obstacle: string | undefined;
  private isAttempting = false;
  /** True from the last check of the other members until the end of the defragmentation. */
  isBusy = false;

  constructor(options: AutoDefragmentationOptions) {
    this.options = options;
    this.rule = options.rule ?? defaultRule;
  }

  get isWanted(): boolean {
    return this.wantedSinceMs !== undefined;
  }

  tick(usage: FileUsage): void {
    if (this.isAttempting) return;
    const { nowMs, disk } = usage;
    const isWorthwhile = nowMs >= this.notBeforeMs && this.isWorthwhile(usage);
    if (!isWorthwhile || !hasSpaceForCopy(usage)) {
      this.logObstacle(isWorthwhile ? "the disk has too little free space for a copy of the data" : undefined);
      this.wantedSinceMs = undefined;
      this.attemptIndex = undefined;
      return;
    }
    this.wantedSinceMs ??= nowMs;
    // New writes reuse free pages, so wait to see whether the pages stay free.
    const delayMs = usage.needsRepacking || isTight(disk) ? 0 : this.rule.delayMs;
    if (usage.isCompacting || nowMs - this.wantedSinceMs < delayMs || nowMs - this.attemptMs < retryMs) return;
    const appliedIndexMin = this.attemptIndex;
    this.attemptMs = nowMs;
    this.attemptIndex = this.options.core.commitIndex;
    if (appliedIndexMin !== undefined) this.attempt(appliedIndexMin).catch(this.options.onFatal);
  }

  private isWorthwhile({ allocatedBytes, inUseBytes, disk, needsRepacking }: FileUsage): boolean {
    const freeBytes = allocatedBytes - inUseBytes;
    if (needsRepacking) return true;
    if (disk !== undefined && isTight(disk) && freeBytes >= freeBytesMin(disk) / 4) return true;
    return freeBytes >= Math.max(this.rule.freeShareMin * allocatedBytes, this.rule.freeBytesMin);
  }

  private async attempt(appliedIndexMin: number): Promise<void> {
    const { defragment, clock, logger } = this.options;
    this.isAttempting = true;
    try {
      // Check once without the mark. Otherwise the members that go later could block the first one at every attempt.
      if (!(await this.mayStart(appliedIndexMin))) return;
      this.isBusy = true;
      if (!(await this.mayStart(appliedIndexMin))) return;
      logger.info("defragmenting automatically");
      await defragment().catch((error: unknown) => {
        // The defragmentation has logged its failure, and the old file is still in use.
        if (!(error instanceof WireError)) throw error;
      });
      this.notBeforeMs = clock.monotonicMs() + this.rule.intervalMs;
      this.wantedSinceMs = undefined;
    } finally {
      this.isAttempting = false;
      this.isBusy = false;
    }
  }

  /** Requests a report from every other member, and logs the reason if this member must wait. */
  private async mayStart(appliedIndexMin: number): Promise<boolean> {
    const { reports } = this.options;
    const peers = await Promise.all(reports.others.map(async ({ id }) => ({ id, report: await reports.request(id) })));
    const problems = [
      ...peers.map(({ id, report }) => ({ id, problem: this.healthProblem(id, report, appliedIndexMin) })),
      ...peers.map(({ id, report }) => ({ id, problem: this.orderProblem(id, report) })),
    ];
    const first = problems.find(({ problem }) => problem !== undefined);
    this.logObstacle(
      this.ownObstacle(appliedIndexMin) ?? (first && `member ${first.id.toString(16)} ${first.problem}`),
    );
    return this.obstacle === undefined;
  }

  private ownObstacle(appliedIndexMin: number): string | undefined {
    const { core, state, isPaused } = this.options;
    if (core.leader === undefined) return "there is no leader";
    if (state.alarms().some(({ type }) => type === "CORRUPT")) return "the CORRUPT alarm is active";
    return core.appliedIndex < appliedIndexMin && !isPaused() ? "this member is lagging" : undefined;
  }

  private healthProblem(id: bigint, report: PeerReport, appliedIndexMin: number): string | undefined {
    const { core, peers, clock } = this.options;
    const activeSinceMs = peers.activeSinceMs(id);
    if (report === "unreachable" || activeSinceMs === undefined) return "is unreachable";
    if (clock.monotonicMs() - activeSinceMs < connectedMsMin) return "has only just connected";
    if (report === "unsupported") return undefined;
    if (report.paused) return "is paused for lack of disk space";
    return report.leader !== core.leader || report.appliedIndex < appliedIndexMin ? "is lagging" : undefined;
  }

  private orderProblem(id: bigint, report: PeerReport): string | undefined {
    const { core, memberId, isPaused } = this.options;
    if (typeof report === "string") return undefined;
    if (report.defragmenting) return "is defragmenting";
    // The others wait for a paused member to recover, so that member must not wait for them.
    const isAhead = !isPaused() && id !== core.leader && (core.role === "leader" || id < memberId);
    return report.wantsDefragmentation && isAhead ? "defragments first" : undefined;
  }

  private logObstacle(obstacle: string | undefined): void {
    if (obstacle !== undefined && obstacle !== this.obstacle)
      this.options.logger.info("postponed defragmentation", { reason: obstacle });
    this.obstacle = obstacle;
  }
}

/** Whether the disk is nearly full or close to it. */
function isTight(disk: DiskSpace | undefined): boolean {
  return disk !== undefined && disk.freeBytes < 2 * freeBytesMin(disk);
}

/** The copy must fit, and must not make the disk nearly full unless it already is. */
function hasSpaceForCopy({ disk, inUseBytes }: FileUsage): boolean {
  if (disk === undefined || disk.totalBytes === 0) return true;
  const reservedBytes = disk.freeBytes < resumeBytes(disk) ? 0 : freeBytesMin(disk);
  return disk.freeBytes - reservedBytes >= copyBytesNeeded(inUseBytes, disk);
}
