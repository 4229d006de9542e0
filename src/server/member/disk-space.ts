/**
 * Monitors the space quota and the free disk space. Exceeding the quota raises the cluster-wide NOSPACE alarm, regardless of which member
 * received the writes. A nearly full disk affects only this member, so the monitor only notifies the local replica. This file also
 * maintains the ballast, a placeholder file that is deleted to free space when the disk is full.
 */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { WireError } from "../../../proto/status.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import { isSystemError } from "../../base/go/system-errors.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { isSpaceAlarmRaised, raiseSpaceAlarm } from "../api/quota.js";
import type { ExpectedFile } from "../maintenance/defragmentation.js";
import type { LocalReplica } from "../replica/replica.js";
import type { Replica } from "../replica/types.js";
import {
  type DiskSpace,
  diskSpace,
  dropBallast,
  freeBytesMin,
  lacksBallast,
  needsBallastSpace,
  reserveBytes,
  resumeBytes,
  writeBallast,
} from "../space/ballast.js";
import { countedBytes } from "../state/quota-size.js";
import type { Applied } from "../state/types.js";

export interface SpaceMonitorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** A negative value disables the quota. */
  readonly quotaBytes: number;
  /** Directories that the member writes to. The list is empty with `--unsafe-no-fsync`, and then only the quota is checked. */
  readonly dirs: readonly string[];
  /** Defragment after startup if the state file has at least this many free bytes; 0 disables it. */
  readonly defragBytesMin: number;
  readonly measure?: (dir: string) => Promise<DiskSpace>;
  /** Called with every measurement, for metrics. */
  readonly onMeasured?: (dir: string, disk: DiskShortage) => void;
  /** Called with an error that a retry cannot fix, such as a storage failure. */
  readonly onFatal: (error: unknown) => void;
}

const intervalMs = 500;
/**
 * Each disk measurement gives the member an allowance: the number of bytes that it may write before the next measurement. If the allowance
 * is below `bytes`, the disks are measured every `intervalMs`, so that the allowance does not limit write throughput.
 */
const smallAllowance = { bytes: 128 * 1024 * 1024, intervalMs: 50 } as const;
/** Lowest value for the size limit of each SQLite WAL. A smaller WAL is not worth truncating. */
const walBytesMin = 1024 * 1024;
/** Delay before the ballast file is written, so that writing it does not slow down startup. Short-lived members need no ballast. */
const ballastAfterMs = 10_000;

type WatchedReplica = Pick<Replica, "status" | "state" | "propose" | "maintenance">;
type DiskListener = Pick<LocalReplica, "diskMeasured" | "limitWals" | "expectedFiles">;
/** `usable` excludes the space that a running defragmentation still needs. */
type MeasuredDisk = DiskSpace & DiskShortage & { readonly usable: DiskSpace };
/**
 * The quota check and the disk check run independently. Raising the NOSPACE alarm can take seconds, and a disk could fill up in that time.
 */
type CheckName = "quota" | "disks";

export class SpaceMonitor {
  private readonly options: SpaceMonitorOptions;
  private readonly ended = new AbortController();
  private readonly startedMs: number;
  private readonly cancels: Partial<Record<CheckName, () => void>> = {};
  private readonly checking: Partial<Record<CheckName, Promise<void>>> = {};
  private readonly lowDirs = new Set<string>();
  private readonly intervalsMs: Record<CheckName, number> = { quota: intervalMs, disks: intervalMs };
  private grown = false;
  private defragmenting: Promise<void> = Promise.resolve();

  constructor(options: SpaceMonitorOptions) {
    this.options = options;
    this.startedMs = options.clock.monotonicMs();
  }

  /**
   * Must be called for every applied batch. The quota is checked only after a put, since only puts grow the state. As in etcd, a disarmed
   * alarm therefore stays off until the next put.
   */
  applied(batch: readonly Applied[]): void {
    this.grown ||= batch.some(({ changes }) => changes !== undefined && changes.counts.puts > 0);
  }

  /** Must be called when a snapshot has replaced the state. */
  restored(): void {
    this.grown = true;
  }

  /** Measures the disks immediately, before the member accepts any entries, and then periodically until {@link stop}. */
  async watchDisks(replica: DiskListener): Promise<void> {
    if (this.options.dirs.length === 0) return;
    await this.checkDisks(replica);
    this.repeat("disks", () => this.checkDisks(replica));
  }

  /** Defragments the state file if it has at least `defragBytesMin` free bytes. Also checks the quota periodically until {@link stop}. */
  start(replica: WatchedReplica): void {
    this.defragmenting = this.defragment(replica);
    this.repeat("quota", () => this.checkQuota(replica));
  }

  private repeat(name: CheckName, check: () => Promise<void>): void {
    if (this.ended.signal.aborted) return;
    this.cancels[name] = this.options.clock.after(this.intervalsMs[name], () => {
      this.checking[name] = check().finally(() => this.repeat(name, check));
    });
  }

  /** Stops the checks, and resolves when their disk writes have finished. */
  async stop(): Promise<void> {
    for (const cancel of Object.values(this.cancels)) cancel();
    this.ended.abort();
    await Promise.all([...Object.values(this.checking), this.defragmenting]);
  }

  /**
   * Defragments if the state file has enough free space to reclaim. Never rejects. The member keeps serving meanwhile, whereas etcd
   * defragments before it starts.
   */
  private async defragment({ state, maintenance }: WatchedReplica): Promise<void> {
    const { defragBytesMin, logger } = this.options;
    const { allocatedBytes, inUseBytes } = state.size();
    const freeBytes = allocatedBytes - inUseBytes;
    if (defragBytesMin === 0 || freeBytes < defragBytesMin) return;
    logger.info("defragmenting after startup", { "free-bytes": freeBytes });
    try {
      await maintenance.defragment();
    } catch (error) {
      this.report(error, "failed to defragment after startup");
    }
  }

  /**
   * Logs a warning for a failed system call or a rejected request (for example, no quorum, or no space to defragment). Any other error is
   * fatal.
   */
  private report(error: unknown, message: string): void {
    if (this.ended.signal.aborted) return;
    if (error instanceof WireError || isSystemError(error)) this.options.logger.warn(message, { error });
    else this.options.onFatal(error);
  }

  /** Raises the NOSPACE alarm if the database has reached the quota. Never rejects. A failure is retried at the next check. */
  private async checkQuota(replica: WatchedReplica): Promise<void> {
    const { quotaBytes, logger } = this.options;
    if (quotaBytes < 0 || !this.grown) return;
    try {
      const sizeBytes = countedBytes(replica.state.size());
      this.grown = sizeBytes >= quotaBytes && !isSpaceAlarmRaised(replica);
      const { leader, paused } = replica.status();
      // Without a leader, nothing can be written, so no alarm is needed.
      if (!this.grown || leader === undefined || paused === true) return;
      const fields = { "size-bytes": sizeBytes, "quota-bytes": quotaBytes };
      logger.warn("the database size exceeds the quota, raising the NOSPACE alarm", fields);
      await raiseSpaceAlarm(replica, this.ended.signal);
    } catch (error) {
      this.report(error, "failed to check the quota");
    }
  }

  /**
   * Measures the disks and reports the result to the replica. Never rejects. If a disk cannot be measured, an earlier shortage stays in
   * effect.
   */
  private async checkDisks(replica: DiskListener): Promise<void> {
    try {
      const disks = await Promise.all(this.options.dirs.map((dir) => this.measure(dir, replica.expectedFiles())));
      const [lowest] = disks
        .filter(({ freeBytes, neededBytes }) => freeBytes < neededBytes)
        .toSorted((a, b) => reserveBytes(a.usable) - reserveBytes(b.usable));
      // Limit the size of the SQLite WALs, because a checkpoint grows a database by up to the size of its WAL. On a small disk, a WAL alone
      // could also use up the free space. Writes would then be rejected, and without writes the WAL would never shrink.
      const spareBytes = Math.min(...disks.map(({ freeBytes, neededBytes }) => freeBytes - neededBytes));
      const stateFile = replica.limitWals(Math.max(spareBytes / 4, walBytesMin));
      const allowanceBytes =
        lowest === undefined ? Math.min(...disks.map((disk) => allowance(disk, stateFile))) : Number.POSITIVE_INFINITY;
      replica.diskMeasured(lowest && { shortage: lowest, reserveBytes: reserveBytes(lowest.usable) }, allowanceBytes);
      this.intervalsMs.disks = allowanceBytes < smallAllowance.bytes ? smallAllowance.intervalMs : intervalMs;
      if (lowest === undefined) for (const disk of disks) await this.ensureBallast(disk);
    } catch (error) {
      this.report(error, "failed to check the free disk space");
      this.intervalsMs.disks = intervalMs;
      // Lift the limit on writes (the allowance). Without new measurements, the allowance would run out and block all writes.
      if (this.lowDirs.size > 0) return;
      replica.diskMeasured(undefined);
      replica.limitWals(Number.POSITIVE_INFINITY);
    }
  }

  /** Counts the growth of `expected` files as used. Otherwise they would compete with the member's writes for the last free bytes. */
  private async measure(dir: string, expected: readonly ExpectedFile[]): Promise<MeasuredDisk> {
    const { logger, onMeasured, measure = diskSpace } = this.options;
    const growth = growthBytes(expected.filter(({ path }) => dirname(path) === dir));
    let space = await measure(dir);
    const wasLow = this.lowDirs.has(dir);
    const isLow = space.freeBytes - growth < (wasLow ? resumeBytes(space) : freeBytesMin(space));
    if (needsBallastSpace(space) && dropBallast(dir)) {
      logger.warn("the disk is nearly full: deleted the ballast (a placeholder file) to free space", { dir });
      // Deleting the ballast must not end the shortage by itself, so report less free space than is needed to resume. The next check
      // decides whether the shortage is over.
      space = { ...space, freeBytes: Math.min((await measure(dir)).freeBytes, resumeBytes(space) - 1) };
    }
    const neededBytes = growth + (isLow ? resumeBytes(space) : Math.ceil(freeBytesMin(space)));
    const fields = { dir, "free-bytes": space.freeBytes, "needed-bytes": neededBytes };
    if (isLow && !wasLow) logger.warn("the disk is nearly full: free some space or enlarge the disk", fields);
    if (wasLow && !isLow) logger.info("the disk has enough space again", fields);
    if (isLow) this.lowDirs.add(dir);
    else this.lowDirs.delete(dir);
    const disk = { ...space, dir, neededBytes };
    onMeasured?.(dir, disk);
    return { ...disk, usable: { ...space, freeBytes: space.freeBytes - growth } };
  }

  private async ensureBallast(disk: MeasuredDisk): Promise<void> {
    const { clock, logger } = this.options;
    if (clock.monotonicMs() - this.startedMs < ballastAfterMs || !lacksBallast(disk.dir, disk.usable)) return;
    await writeBallast(disk.dir, disk, this.ended.signal);
    logger.info("created the ballast, a placeholder file that is deleted to free space if the disk fills up", {
      dir: disk.dir,
    });
  }
}

/**
 * Returns the bytes of log entries that may be written to `disk` before the next measurement. Space is set aside for a pending checkpoint of
 * the state, so that a burst of writes does not leave it too little. A long read can delay that checkpoint, so writes keep a share.
 */
function allowance({ dir, usable }: MeasuredDisk, stateFile: ExpectedFile | undefined): number {
  const growth = stateFile !== undefined && dirname(stateFile.path) === dir ? growthBytes([stateFile]) : 0;
  const freeBytes = Math.max(usable.freeBytes - growth, usable.freeBytes / 4);
  return reserveBytes({ ...usable, freeBytes });
}

function growthBytes(files: readonly ExpectedFile[]): number {
  let sum = 0;
  for (const { path, bytes } of files)
    sum += Math.max(0, bytes - (statSync(path, { throwIfNoEntry: false })?.size ?? 0));
  return sum;
}
