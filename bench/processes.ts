/** Reads the CPU time, disk writes and memory of processes from /proc, and the disk usage of their files. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, statSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";

/** /proc reports CPU time in hundredths of a second on every machine. */
const tickUs = 10_000;
const blockBytes = 512;

/** Returns the total CPU time of the processes, over all their threads. */
export function cpuTimeUs(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => {
    const line = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The second field is the process name in parentheses, which can contain any character.
    const [user, system] = line
      .slice(line.lastIndexOf(")") + 2)
      .split(" ")
      .slice(11, 13);
    return sum + (Number(user) + Number(system)) * tickUs;
  }, 0);
}

/** Returns the total bytes that the processes have written to storage. The kernel counts a cached page when it becomes dirty. */
export function writtenBytes(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => {
    const bytes = /^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, "utf8"))?.[1];
    if (bytes === undefined) throw new Error(`the kernel reports no write_bytes for process ${pid}`);
    return sum + Number(bytes);
  }, 0);
}

/**
 * Flushes the file system of a directory, and returns the total bytes that all processes have written to its block device. Returns
 * undefined if the kernel lists no such device, as for tmpfs, overlayfs and btrfs.
 */
export function deviceWrittenBytes(directory: string): number | undefined {
  const { dev } = statSync(directory, { bigint: true });
  // The encoding of makedev(3).
  const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xffffff00n)];
  const path = `/sys/dev/block/${major}:${minor}/stat`;
  if (!existsSync(path)) return undefined;
  execFileSync("sync", ["-f", directory]);
  // The seventh field counts written sectors.
  return Number(readFileSync(path, "utf8").trim().split(/\s+/)[6]) * blockBytes;
}

export interface Memory {
  readonly residentMebibytes: number;
  /** Excludes file-backed pages, which the kernel can reclaim. */
  readonly anonymousMebibytes: number;
  /** The highest resident memory since the process started. */
  readonly peakMebibytes: number;
}

export function memoryUsage(pid: number): Memory {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const mebibytes = (field: string): number => {
    const kibibytes = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(status)?.[1];
    if (kibibytes === undefined) throw new Error(`the kernel reports no ${field} for process ${pid}`);
    return Number(kibibytes) / 1024;
  };
  return {
    residentMebibytes: mebibytes("VmRSS"),
    anonymousMebibytes: mebibytes("RssAnon"),
    peakMebibytes: mebibytes("VmHWM"),
  };
}

/** Returns the disk usage of all files under a directory. The directory must not be written to meanwhile. */
export async function diskBytes(directory: string): Promise<number> {
  const entries = await readdir(directory, { withFileTypes: true, recursive: true });
  const sizes = entries
    .filter((entry) => entry.isFile())
    .map(async ({ parentPath, name }) => {
      return (await stat(join(parentPath, name))).blocks * blockBytes;
    });
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
}
