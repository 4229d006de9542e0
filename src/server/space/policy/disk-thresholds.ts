/** The thresholds of free disk space. */

export interface DiskSpace {
  /** Bytes available to this process. */
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** The part of a shared file system that is meant for this member, if that is known. It limits only the default quota. */
  readonly volumeBytes?: number | undefined;
}

const gibibyte = 1024 ** 3;
const workBytesMax = 64 * 1024 ** 2;
/** Caps `freeBytesMin` and `workBytes` at this fraction of the disk. */
const reservedShare = 0.05;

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
 * Replaces `freeBytesMin` while a defragmentation holds a second state file. That space comes back by itself, so the writes that
 * cannot wait for it may use most of the minimum.
 */
export function freeBytesMinWithCopy(space: Pick<DiskSpace, "totalBytes">): number {
  return workBytes(space) / 2;
}

/**
 * Returns the free space at which a member that was low on space resumes normal operation at once. The margin above `freeBytesMin`
 * prevents flapping. Removing the ballast alone never raises the free space this high.
 */
export function resumeBytes(space: Pick<DiskSpace, "totalBytes">): number {
  return Math.ceil(freeBytesMin(space) * 1.25);
}

/** Whether free space is so low that the ballast must be removed. */
export function needsBallastSpace(space: DiskSpace): boolean {
  return space.freeBytes < workBytes(space) / 4;
}

/**
 * Each entry is written four times: to the Raft log, to the state file, and to the WAL of each database. A row that is slightly larger
 * than half a page takes a whole page in each.
 */
const bytesPerEntryByte = 4 * 2;

/** Returns how many bytes of log entries still fit on the disk, leaving some space for recording votes. */
export function reserveBytes(space: DiskSpace): number {
  return Math.max(0, Math.floor((space.freeBytes - workBytes(space) / 8) / bytesPerEntryByte));
}

/**
 * Returns the free space that a defragmentation needs, including a margin for writes that arrive during the copy. A small store gets a
 * smaller margin, so that it can still be defragmented when its bloated file has nearly filled the disk.
 */
export function copyBytesNeeded(inUseBytes: number, space: DiskSpace): number {
  return inUseBytes + Math.min(workBytes(space), inUseBytes + workBytes(space) / 8);
}
