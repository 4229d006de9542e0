/**
 * Free disk space thresholds, and the ballast: a file whose only purpose is to reserve disk space. On a full disk every SQLite write fails,
 * even a delete. The ballast is therefore removed when the disk is almost full or a write has failed. Removing it frees enough space to
 * restart, delete keys and compact.
 */
import { randomFillSync } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { open, statfs } from "node:fs/promises";
import { join } from "node:path";
import { freeBytesIn } from "../../base/files/free-space.js";

export interface DiskSpace {
  /** Bytes available to this process. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

const gibibyte = 1024 ** 3;
const workBytesMax = 64 * 1024 ** 2;
/** Caps `freeBytesMin` and `workBytes` at this fraction of the disk. */
const reservedShare = 0.05;

export async function diskSpace(dir: string): Promise<DiskSpace> {
  const stats = await statfs(dir);
  return { freeBytes: freeBytesIn(stats), totalBytes: stats.blocks * stats.bsize };
}

/**
 * Returns the free space below which a member accepts no more data: 1 GiB, or 5% of a disk smaller than 20 GiB. The remaining space is
 * needed for deletes, compaction and the WALs. The threshold is deliberately low, so that litecd rarely rejects writes on a disk where etcd
 * would still work.
 */
export function freeBytesMin({ totalBytes }: Pick<DiskSpace, "totalBytes">): number {
  return Math.min(gibibyte, totalBytes * reservedShare);
}

/**
 * Returns the free space that a member needs to keep running for a while: 64 MiB, or 5% of a disk smaller than 1.25 GiB. This is also the
 * size of the ballast.
 */
export function workBytes({ totalBytes }: Pick<DiskSpace, "totalBytes">): number {
  return Math.floor(Math.min(workBytesMax, totalBytes * reservedShare));
}

/**
 * Returns the free space at which a member that was low on space resumes normal operation. The margin above `freeBytesMin` prevents
 * flapping. Removing the ballast alone never raises the free space this high.
 */
export function resumeBytes(space: Pick<DiskSpace, "totalBytes">): number {
  return Math.ceil(freeBytesMin(space) * 1.25);
}

/** Whether free space is so low that the ballast must be removed. */
export function needsBallastSpace(space: DiskSpace): boolean {
  return space.freeBytes < workBytes(space) / 4;
}

/** Each entry is written four times: to the Raft log, to the state file, and to the WAL of each database. */
const copiesOfAnEntry = 4;

/** Returns how many bytes of log entries still fit on the disk, leaving some space for recording votes. */
export function reserveBytes(space: DiskSpace): number {
  return Math.max(0, Math.floor((space.freeBytes - workBytes(space) / 8) / copiesOfAnEntry));
}

/** The ballast is written and synced in steps of this size, because one large fsync would delay the fsyncs of the Raft log. */
const stepBytes = 1024 * 1024;
const fileMode = 0o600;

export const ballastFile = "ballast";

/** Removes the ballast. Returns false if there was none. */
export function dropBallast(dir: string): boolean {
  const path = join(dir, ballastFile);
  if (statSync(path, { throwIfNoEntry: false }) === undefined) return false;
  rmSync(path);
  return true;
}

/** Whether the ballast is missing or too small, and there is plenty of free space to write it. */
export function lacksBallast(dir: string, space: DiskSpace): boolean {
  const currentBytes = statSync(join(dir, ballastFile), { throwIfNoEntry: false })?.size ?? 0;
  const wanted = workBytes(space);
  return currentBytes < wanted && space.freeBytes - wanted >= 2 * freeBytesMin(space);
}

/** Writes the ballast. If a write fails, removes the file and rejects with the system error. */
export async function writeBallast(dir: string, space: DiskSpace, signal: AbortSignal): Promise<void> {
  // Use random data, because some file systems do not allocate space for zeros.
  const randomData = randomFillSync(Buffer.allocUnsafe(stepBytes));
  const file = await open(join(dir, ballastFile), "w", fileMode);
  try {
    for (let remainingBytes = workBytes(space); remainingBytes > 0 && !signal.aborted; remainingBytes -= stepBytes) {
      await file.write(randomData, 0, Math.min(remainingBytes, stepBytes));
      await file.datasync();
    }
  } catch (error) {
    dropBallast(dir);
    throw error;
  } finally {
    await file.close();
  }
}
