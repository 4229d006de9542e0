/**
 * The ballast: a file whose only purpose is to reserve disk space. On a full disk every SQLite write fails, even a delete. The ballast is
 * therefore removed when the disk is almost full or a write has failed. Removing it frees enough space to restart, delete keys and compact.
 */
import { randomFillSync } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { open, statfs } from "node:fs/promises";
import { join } from "node:path";
import { freeBytesIn } from "../../base/files/free-space.js";
import { pace } from "../../base/files/pacing.js";
import { type DiskSpace, freeBytesMin, workBytes } from "./policy/disk-thresholds.js";

export async function diskSpace(dir: string): Promise<DiskSpace> {
  const stats = await statfs(dir);
  return { freeBytes: freeBytesIn(stats), totalBytes: stats.blocks * stats.bsize };
}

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
  const randomData = randomFillSync(Buffer.allocUnsafe(pace.ballast.stepBytes));
  const file = await open(join(dir, ballastFile), "w", fileMode);
  try {
    for (
      let remainingBytes = workBytes(space);
      remainingBytes > 0 && !signal.aborted;
      remainingBytes -= pace.ballast.stepBytes
    ) {
      await file.write(randomData, 0, Math.min(remainingBytes, pace.ballast.stepBytes));
      await file.datasync();
    }
  } catch (error) {
    dropBallast(dir);
    throw error;
  } finally {
    await file.close();
  }
}
