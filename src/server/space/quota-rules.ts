/** The arithmetic of auto-maintenance: a member's own quota, and the quota of the cluster. No I/O and no clock. */
import { quotaBytes } from "../state/quota-size.js";
import { type DiskSpace, freeBytesMin } from "./ballast.js";

/**
 * The default quota, as a share of the disk. A defragmentation or an incoming snapshot needs as much again, and the Raft log and the WALs
 * need some of the rest.
 */
const diskShare = 0.25;

/** A NOSPACE alarm is cleared below this share of the quota. */
export const clearShare = 0.9;
/** A refused write raises the NOSPACE alarm only above this share. The gap to {@link clearShare} prevents flapping. */
export const raiseShare = 0.95;

/** The limits of one member, in bytes. Infinity means no limit. */
export interface SpaceLimits {
  readonly quotaBytes: number;
  /** The size that data and history together should stay below. It is less than the quota if other files take most of the disk. */
  readonly budgetBytes: number;
}

/** Returns the limits of a member without auto-maintenance, from its `--quota-backend-bytes`. */
export function fixedLimits(configuredBytes: number): SpaceLimits {
  const bytes = configuredBytes < 0 ? Infinity : quotaBytes(configuredBytes);
  return { quotaBytes: bytes, budgetBytes: bytes };
}

/** Returns the limits of a member with auto-maintenance. `fileBytes` is the size of its state file. */
export function limitsOnDisk(configuredBytes: number, disk: DiskSpace | undefined, fileBytes: number): SpaceLimits {
  // Some network and FUSE file systems report a size of 0.
  if (disk === undefined || disk.totalBytes === 0) return fixedLimits(configuredBytes);
  const quota =
    configuredBytes === 0 ? Math.floor(disk.totalBytes * diskShare) : fixedLimits(configuredBytes).quotaBytes;
  const spareBytes = Math.max(0, disk.freeBytes - 2 * freeBytesMin(disk));
  return { quotaBytes: quota, budgetBytes: Math.min(quota, Math.floor(fileBytes + spareBytes / 2)) };
}

/**
 * Returns the highest limit that a majority of the voters allow, so that a minority with small disks cannot stop the cluster. `known` must
 * not be empty. The voters that it lacks count as its highest value.
 */
export function majorityLimit(known: readonly number[], voterCount: number): number {
  const ascending = known.toSorted((a, b) => (a < b ? -1 : 1));
  const minority = Math.floor((Math.max(voterCount, known.length) - 1) / 2);
  return ascending[Math.min(minority, known.length - 1)] ?? Infinity;
}
