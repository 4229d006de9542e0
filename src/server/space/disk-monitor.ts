/**
 * Polls the free disk space, and maintains the ballast. A nearly full disk affects only this member, so the monitor raises no alarm and only
 * notifies the local replica.
 */
import { statSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { dirname } from "node:path";
import { errorCode } from "../../base/error-values.js";
import type { DiskShortage } from "../../base/files/disk-shortage.js";
import { isSystemError } from "../../base/go/system-errors.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { ExpectedFile } from "../maintenance/defragmentation.js";
import type { LocalReplica } from "../replica/replica.js";
import { diskSpace, dropBallast, lacksBallast, writeBallast } from "./ballast.js";
import {
  type DiskSpace,
  freeBytesMin,
  freeBytesMinWithCopy,
  needsBallastSpace,
  reserveBytes,
  resumeBytes,
  workBytes,
} from "./policy/disk-thresholds.js";

interface DiskMonitorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The directories that the member writes to. The first holds the state file. */
  readonly dirs: readonly [string, ...string[]];
  /** The file in which the Helm chart's agent stores the size of the volume claim, in bytes. It may appear or change at any time. */
  readonly volumeSizeFile?: string;
  /** Whether to keep the disks from filling up. If false, the measurements only reach the space policy. */
  readonly reservesSpace: boolean;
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
/**
 * A shortage also ends when the disk has had `freeBytesMin` free for this long. Otherwise a temporary file, such as the copy of a
 * defragmentation, would stop writes for good on a disk that had less than `resumeBytes` free before.
 */
const settledMs = 10_000;

type DiskListener = Pick<LocalReplica, "diskMeasured" | "limitWals" | "stateWalBytes" | "copySpace" | "space">;
/** `usable` excludes the space that a running defragmentation still needs. */
type MeasuredDisk = DiskSpace & DiskShortage & { readonly usable: DiskSpace };

export class DiskMonitor {
  private readonly options: DiskMonitorOptions;
  private readonly ended = new AbortController();
  private readonly startedMs: number;
  /** The directories that are nearly full, each with the last time at which it had less than `freeBytesMin` besides a deleted ballast. */
  private readonly lowDirs = new Map<string, { readonly shortMs: number; readonly ballastBytes: number }>();
  private intervalMs = intervalMs;
  private volumeBytes: number | undefined;
  private checking: Promise<void> | undefined;
  private cancelCheck: (() => void) | undefined;

  constructor(options: DiskMonitorOptions) {
    this.options = options;
    this.startedMs = options.clock.monotonicMs();
  }

  /** Measures the disks immediately, before the member accepts any entries, and then periodically until {@link stop}. */
  async watch(replica: DiskListener): Promise<void> {
    this.checking = this.checkDisks(replica);
    await this.checking;
    if (!this.ended.signal.aborted)
      this.cancelCheck = this.options.clock.after(this.intervalMs, () => void this.watch(replica));
  }

  /** Stops the checks, and resolves when their disk writes have finished. */
  async stop(): Promise<void> {
    this.cancelCheck?.();
    this.ended.abort();
    await this.checking;
  }

  /**
   * Measures the disks and reports the result to the replica. Never rejects. If a disk cannot be measured, an earlier shortage stays in
   * effect.
   */
  private async checkDisks(replica: DiskListener): Promise<void> {
    const { dirs, reservesSpace, logger, onFatal, measure = diskSpace } = this.options;
    try {
      const volumeBytes = await this.readVolumeSize();
      if (!reservesSpace) return replica.space.diskMeasured({ ...(await measure(dirs[0])), volumeBytes });
      const disks = await Promise.all(dirs.map((dir) => this.measure(dir, replica)));
      if (disks[0] !== undefined) replica.space.diskMeasured({ ...disks[0], volumeBytes });
      // The state's WAL grows for as long as a copy reads it. It may take half of the room. Other members' writes need the rest.
      const walBytes = replica.stateWalBytes();
      replica.copySpace.isSpaceScarce = disks.some(({ usable }) => usable.freeBytes - freeBytesMin(usable) < walBytes);
      const [lowest] = disks
        .filter(({ freeBytes, neededBytes }) => freeBytes < neededBytes)
        .toSorted((a, b) => reserveBytes(a.usable) - reserveBytes(b.usable));
      // Limit the size of the SQLite WALs, because a checkpoint grows a database by up to the size of its WAL. On a small disk, a WAL alone
      // could also use up the free space. Writes would then be rejected, and without writes the WAL would never shrink.
      const spareBytes = Math.min(...disks.map(({ freeBytes, neededBytes }) => freeBytes - neededBytes));
      const stateFile = replica.limitWals(Math.max(spareBytes / 4, walBytesMin));
      const allowanceBytes =
        lowest === undefined ? Math.min(...disks.map((disk) => allowance(disk, stateFile))) : Number.POSITIVE_INFINITY;
      replica.diskMeasured(lowest && { shortage: lowest, reserveBytes: allowance(lowest, stateFile) }, allowanceBytes);
      this.intervalMs = allowanceBytes < smallAllowance.bytes ? smallAllowance.intervalMs : intervalMs;
      if (lowest === undefined) for (const disk of disks) await this.ensureBallast(disk);
    } catch (error) {
      if (this.ended.signal.aborted) return;
      if (!isSystemError(error)) return onFatal(error);
      logger.warn("failed to check the free disk space", { error });
      this.intervalMs = intervalMs;
      // Lift the limit on writes (the allowance). Without new measurements, the allowance would run out and block all writes.
      if (this.lowDirs.size > 0) return;
      replica.diskMeasured(undefined);
      replica.limitWals(Number.POSITIVE_INFINITY);
    }
  }

  /** Keeps the last size if the file cannot be read, because a lack of file descriptors must not stop the measurements. */
  private async readVolumeSize(): Promise<number | undefined> {
    if (this.options.volumeSizeFile === undefined) return undefined;
    try {
      const bytes = Number(await readFile(this.options.volumeSizeFile, "utf8"));
      this.volumeBytes = bytes > 0 ? bytes : undefined;
    } catch (error) {
      if (errorCode(error) === "ENOENT") this.volumeBytes = undefined;
    }
    return this.volumeBytes;
  }

  /** Counts the growth of expected files as used. Otherwise they would compete with the member's writes for the last free bytes. */
  private async measure(dir: string, { copySpace }: DiskListener): Promise<MeasuredDisk> {
    const { clock, logger, onMeasured, measure = diskSpace } = this.options;
    const growth = growthBytes(copySpace.expectedFiles().filter(({ path }) => dirname(path) === dir));
    let space = await measure(dir);
    const wasLow = this.lowDirs.has(dir);
    const [usableBytes, nowMs] = [space.freeBytes - growth, clock.monotonicMs()];
    let { shortMs, ballastBytes } = this.lowDirs.get(dir) ?? { shortMs: -Infinity, ballastBytes: 0 };
    const minBytes = !wasLow && copySpace.holdsSecondFile ? freeBytesMinWithCopy(space) : freeBytesMin(space);
    if (usableBytes - ballastBytes < minBytes) shortMs = nowMs;
    const isLow = usableBytes < resumeBytes(space) && nowMs - shortMs < settledMs;
    if (needsBallastSpace(space) && dropBallast(dir)) {
      logger.warn("the disk is nearly full: deleted the ballast (a placeholder file) to free space", { dir });
      // Deleting the ballast must not end the shortage by itself, so report less free space than is needed to resume. The next check
      // decides whether the shortage is over.
      space = { ...space, freeBytes: Math.min((await measure(dir)).freeBytes, resumeBytes(space) - 1) };
      ballastBytes = workBytes(space);
    }
    const neededBytes = growth + (isLow ? resumeBytes(space) : Math.ceil(minBytes));
    const fields = { dir, "free-bytes": space.freeBytes, "needed-bytes": neededBytes };
    if (isLow && !wasLow) logger.warn("the disk is nearly full: free some space or enlarge the disk", fields);
    if (wasLow && !isLow) logger.info("the disk has enough space again", fields);
    if (isLow) this.lowDirs.set(dir, { shortMs, ballastBytes });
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
