/**
 * How much room the disk has, how much of it a member leaves free, and the ballast: a file that only takes up room. On
 * a full disk nothing works in SQLite, not even a delete. So the ballast is deleted when the disk is almost full, or
 * after a write has failed, which leaves the member room to start again, to delete and to compact.
 */
import { randomFillSync } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { open, statfs } from "node:fs/promises";
import { join } from "node:path";
import { freeBytesIn } from "../../base/free-space.js";

export interface DiskSpace {
  /** What this process may still write. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

const gibibyte = 1024 ** 3;
const workBytesMax = 64 * 1024 ** 2;
/** The share of a small disk that stands for either limit. */
const reservedShare = 0.05;

export async function diskSpace(dir: string): Promise<DiskSpace> {
  const stats = await statfs(dir);
  return { freeBytes: freeBytesIn(stats), totalBytes: stats.blocks * stats.bsize };
}

/**
 * Free bytes below which a member takes no more data: 1 GiB, or 5 % of a disk that is smaller than 20 GiB. Deletes,
 * compaction and the write-ahead logs still need some. The limit is low because etcd has none, and a nearly full disk
 * is no surprise to its owner.
 */
export function freeBytesMin({ totalBytes }: Pick<DiskSpace, "totalBytes">): number {
  return Math.min(gibibyte, totalBytes * reservedShare);
}

/** Bytes with which a member can work for a while: 64 MiB, or 5 % of a disk that is smaller than 1.25 GiB. */
export function workBytes({ totalBytes }: Pick<DiskSpace, "totalBytes">): number {
  return Math.floor(Math.min(workBytesMax, totalBytes * reservedShare));
}

/**
 * Free bytes from which a member that was low on space works normally again. The margin keeps it from switching back
 * and forth, and is more than deleting the ballast can free.
 */
export function resumeBytes(space: Pick<DiskSpace, "totalBytes">): number {
  return Math.ceil(freeBytesMin(space) * 1.25);
}

/** Whether so little is free that the next writes need the ballast's space. */
export function needsBallastSpace(space: DiskSpace): boolean {
  return space.freeBytes < workBytes(space) / 4;
}

/** An entry is written to the log and to the state, and to the write-ahead log of each. */
const copiesOfAnEntry = 4;

/** Bytes of entries that fit on the disk, with some space left for votes. */
export function reserveBytes(space: DiskSpace): number {
  return Math.max(0, Math.floor((space.freeBytes - workBytes(space) / 8) / copiesOfAnEntry));
}

/** The ballast is written and synced in small steps: one large fsync would hold up those of the log. */
const stepBytes = 1024 * 1024;
const fileMode = 0o600;

export const ballastFile = "ballast";

/** Deletes the ballast; false if there was none. */
export function dropBallast(dir: string): boolean {
  const path = join(dir, ballastFile);
  if (statSync(path, { throwIfNoEntry: false }) === undefined) return false;
  rmSync(path);
  return true;
}

/** Whether a ballast is missing or too small, and much more is free than a member needs. */
export function lacksBallast(dir: string, space: DiskSpace): boolean {
  const present = statSync(join(dir, ballastFile), { throwIfNoEntry: false })?.size ?? 0;
  const wanted = workBytes(space);
  return present < wanted && space.freeBytes - wanted >= 2 * freeBytesMin(space);
}

/** Writes the ballast. Rejects with the system's error if there is no room after all; nothing is left behind then. */
export async function layBallast(dir: string, space: DiskSpace, signal: AbortSignal): Promise<void> {
  // Not zeros, which some file systems do not store.
  const noise = randomFillSync(Buffer.allocUnsafe(stepBytes));
  const file = await open(join(dir, ballastFile), "w", fileMode);
  try {
    for (let left = workBytes(space); left > 0 && !signal.aborted; left -= stepBytes) {
      await file.write(noise, 0, Math.min(left, stepBytes));
      await file.datasync();
    }
  } catch (error) {
    dropBallast(dir);
    throw error;
  } finally {
    await file.close();
  }
}
