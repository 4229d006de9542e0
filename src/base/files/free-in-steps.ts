/**
 * Frees the disk space of a deleted file in small steps. Otherwise the last close frees all of it at once. A file system that discards
 * freed blocks then keeps the disk busy for about a second per gigabyte, and the Raft log's fsync has to wait.
 */
import { fstatSync, ftruncate } from "node:fs";
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { pace } from "./pacing.js";

/**
 * Truncates the file until at most one step is left, or until `signal` is aborted. The caller must then close the descriptor. A file that
 * still has a name, such as a hard link, is not changed. Nothing in this process may still be reading the file. Rejects with a system error.
 */
export async function freeInSteps(descriptor: number, signal: AbortSignal): Promise<void> {
  const { nlink, size } = fstatSync(descriptor);
  if (nlink > 0) return;
  for (let left = size - pace.free.stepBytes; left > 0 && !signal.aborted; left -= pace.free.stepBytes) {
    await new Promise<void>((resolve, reject) => {
      ftruncate(descriptor, left, (error) => (error === null ? resolve() : reject(error)));
    });
    await delay(pace.free.pauseMs);
  }
}

/**
 * Whether another process has a lock on the file, as `sqlite3` has on a database that it reads. Only Linux lists the locks, and only those
 * of the same PID namespace. Never rejects.
 */
export async function isLockedElsewhere(descriptor: number): Promise<boolean> {
  try {
    const { ino } = fstatSync(descriptor, { bigint: true });
    // The device is not compared, because the list has other device numbers than `stat` on Btrfs and overlayfs.
    const locks = (await readFile("/proc/locks", "latin1")).matchAll(/ (-?\d+) \w+:\w+:(\d+) /g);
    return [...locks].some(([, pid, inode]) => inode === String(ino) && pid !== String(process.pid));
  } catch {
    return false;
  }
}
