/**
 * Watches the space of a member. The quota concerns the cluster: a state that has outgrown it raises the NOSPACE alarm,
 * whichever member took the writes. A disk that is nearly full concerns this member alone, and is reported to its replica.
 * Also keeps a ballast file, which is deleted to make room when the disk is full.
 */
import { WireError } from "../../../proto/status.js";
import type { DiskShortage } from "../../base/disk-shortage.js";
import { countedBytes, isSpaceAlarmRaised, raiseSpaceAlarm } from "../api/quota.js";
import {
  type DiskSpace,
  diskSpace,
  dropBallast,
  freeBytesMin,
  lacksBallast,
  layBallast,
  needsBallastSpace,
  reserveBytes,
  resumeBytes,
} from "../replica/ballast.js";
import type { LocalReplica } from "../replica/replica.js";
import type { Replica } from "../replica/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { isSystemError } from "../sqlite/system-errors.js";
import type { Applied } from "../state/types.js";

export interface SpaceWatchOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Below 0: no quota. */
  readonly quotaBytes: number;
  /** Where the member writes. Empty if its data may be lost, in development and tests: then only the quota is watched. */
  readonly dirs: readonly string[];
  /** Free bytes in the state file from which a start defragments it; 0: never. */
  readonly defragBytesMin: number;
  readonly measure?: (dir: string) => Promise<DiskSpace>;
  /** Called with every measurement, for metrics. */
  readonly onMeasured?: (dir: string, disk: DiskShortage) => void;
  /** Called with an error that a later check cannot cure, such as a storage failure. */
  readonly onFatal: (error: unknown) => void;
}

const intervalMs = 500;
/** The allowance until the next measurement limits write throughput, so a small one is renewed more often. */
const smallAllowance = { bytes: 128 * 1024 * 1024, intervalMs: 50 } as const;
/** A shorter write-ahead log is not worth truncating. */
const walBytesMin = 1024 * 1024;
/** The ballast is written late: a start has other things to write, and short-lived members need none. */
const ballastAfterMs = 10_000;

type WatchedReplica = Pick<Replica, "status" | "state" | "propose" | "maintenance">;
type DiskListener = Pick<LocalReplica, "diskMeasured" | "limitStateWal">;
type MeasuredDisk = DiskSpace & DiskShortage;
/** They run apart: raising an alarm may wait for seconds, in which a disk can fill. */
type CheckName = "quota" | "disks";

export class SpaceWatch {
  private readonly options: SpaceWatchOptions;
  private readonly ended = new AbortController();
  private readonly startedMs: number;
  private readonly cancels: Partial<Record<CheckName, () => void>> = {};
  private readonly checking: Partial<Record<CheckName, Promise<void>>> = {};
  private readonly lowDirs = new Set<string>();
  private readonly intervalsMs: Record<CheckName, number> = { quota: intervalMs, disks: intervalMs };
  private grown = false;
  private defragmenting: Promise<void> = Promise.resolve();

  constructor(options: SpaceWatchOptions) {
    this.options = options;
    this.startedMs = options.clock.monotonicMs();
  }

  /**
   * Has to hear of what is applied. Only a put makes the state grow, so a disarmed alarm stays off until the next one, as in
   * etcd.
   */
  applied(batch: readonly Applied[]): void {
    this.grown ||= batch.some(({ changes }) => changes !== undefined && changes.counts.puts > 0);
  }

  /** Has to hear when another state has replaced all of it. */
  restored(): void {
    this.grown = true;
  }

  /** Measures the disks now, before the member takes any entries, and then at intervals until {@link stop}. */
  async watchDisks(replica: DiskListener): Promise<void> {
    if (this.options.dirs.length === 0) return;
    await this.checkDisks(replica);
    this.repeat("disks", () => this.checkDisks(replica));
  }

  /** Defragments if that is worth it, and checks the quota at intervals until {@link stop}. */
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

  /** Resolves when nothing writes to the disk for it. */
  async stop(): Promise<void> {
    for (const cancel of Object.values(this.cancels)) cancel();
    this.ended.abort();
    await Promise.all([...Object.values(this.checking), this.defragmenting]);
  }

  /** Never rejects. The member serves meanwhile; etcd defragments before it starts. */
  private async defragment({ state, maintenance }: WatchedReplica): Promise<void> {
    const { defragBytesMin, logger } = this.options;
    const { allocatedBytes, inUseBytes } = state.size();
    const freeBytes = allocatedBytes - inUseBytes;
    if (defragBytesMin === 0 || freeBytes < defragBytesMin) return;
    logger.info("defragmenting after the start", { "free-bytes": freeBytes });
    try {
      await maintenance.defragment();
    } catch (error) {
      this.report(error, "failed to defragment after the start");
    }
  }

  /** Logs a refused request (no quorum, no space for a copy) or a failed system call. Any other error ends the member. */
  private report(error: unknown, message: string): void {
    if (this.ended.signal.aborted) return;
    if (error instanceof WireError || isSystemError(error)) this.options.logger.warn(message, { error });
    else this.options.onFatal(error);
  }

  /** Never rejects: what fails is tried again at the next check. */
  private async checkQuota(replica: WatchedReplica): Promise<void> {
    const { quotaBytes, logger } = this.options;
    if (quotaBytes < 0 || !this.grown) return;
    try {
      const sizeBytes = countedBytes(replica.state.size());
      this.grown = sizeBytes >= quotaBytes && !isSpaceAlarmRaised(replica);
      const { leader, paused } = replica.status();
      // Without a leader no alarm is needed: nothing can be written.
      if (!this.grown || leader === undefined || paused === true) return;
      const fields = { "size-bytes": sizeBytes, "quota-bytes": quotaBytes };
      logger.warn("the state has outgrown its quota, raising the NOSPACE alarm", fields);
      await raiseSpaceAlarm(replica, this.ended.signal);
    } catch (error) {
      this.report(error, "failed to check the quota");
    }
  }

  /** Never rejects: if a disk cannot be measured, the last measurement stands. */
  private async checkDisks(replica: DiskListener): Promise<void> {
    try {
      const disks = await Promise.all(this.options.dirs.map((dir) => this.measure(dir)));
      const [lowest] = disks
        .filter(({ freeBytes, neededBytes }) => freeBytes < neededBytes)
        .toSorted((a, b) => reserveBytes(a) - reserveBytes(b));
      const allowanceBytes = lowest === undefined ? Math.min(...disks.map(reserveBytes)) : Number.POSITIVE_INFINITY;
      replica.diskMeasured(lowest && { shortage: lowest, reserveBytes: reserveBytes(lowest) }, allowanceBytes);
      this.intervalsMs.disks = allowanceBytes < smallAllowance.bytes ? smallAllowance.intervalMs : intervalMs;
      // On a small disk the write-ahead log alone could cause a shortage, and would never shrink while writes are refused.
      const spareBytes = Math.min(...disks.map(({ freeBytes, neededBytes }) => freeBytes - neededBytes));
      replica.limitStateWal(Math.max(spareBytes / 4, walBytesMin));
      if (lowest === undefined) for (const disk of disks) await this.keepBallast(disk);
    } catch (error) {
      this.report(error, "failed to check the free disk space");
      this.intervalsMs.disks = intervalMs;
      // An allowance that is never renewed would end all writes.
      if (this.lowDirs.size === 0) replica.diskMeasured(undefined);
    }
  }

  private async measure(dir: string): Promise<MeasuredDisk> {
    const { logger, onMeasured, measure = diskSpace } = this.options;
    let space = await measure(dir);
    const wasLow = this.lowDirs.has(dir);
    const isLow = space.freeBytes < (wasLow ? resumeBytes(space) : freeBytesMin(space));
    if (needsBallastSpace(space) && dropBallast(dir)) {
      logger.warn("the disk is almost full: deleted the ballast file to keep working", { dir });
      // Whether the shortage is over is left to the next check.
      space = { ...space, freeBytes: Math.min((await measure(dir)).freeBytes, resumeBytes(space) - 1) };
    }
    const neededBytes = isLow ? resumeBytes(space) : Math.ceil(freeBytesMin(space));
    const fields = { dir, "free-bytes": space.freeBytes, "needed-bytes": neededBytes };
    if (isLow && !wasLow) logger.warn("the disk is nearly full: free some space or enlarge it", fields);
    if (wasLow && !isLow) logger.info("the disk has enough space again", fields);
    if (isLow) this.lowDirs.add(dir);
    else this.lowDirs.delete(dir);
    const disk = { ...space, dir, neededBytes };
    onMeasured?.(dir, disk);
    return disk;
  }

  private async keepBallast(disk: MeasuredDisk): Promise<void> {
    const { clock, logger } = this.options;
    if (clock.monotonicMs() - this.startedMs < ballastAfterMs || !lacksBallast(disk.dir, disk)) return;
    await layBallast(disk.dir, disk, this.ended.signal);
    logger.info("wrote the ballast file, which is deleted when the disk is full", { dir: disk.dir });
  }
}
