/** The arithmetic of the quota: a member's own limits, and the limits of the cluster. */
import type { SpaceAnswer } from "../../../../proto/gen/internal/peer.js";
import { freeBytesMin } from "./disk-thresholds.js";
import type { SpaceLimits, SpaceSample } from "./sample.js";

/** etcd's quota when none is configured. */
export const quotaBytesDefault: number = 2 * 1024 ** 3;
/**
 * The default quota of auto-maintenance, as a share of the disk. A defragmentation or an incoming snapshot needs as much again, and the Raft
 * log and the WALs need some of the rest.
 */
const diskShare = 0.25;
/** An empty database is this much larger than etcd's. The difference is not counted, so that a small quota holds as much as in etcd. */
export const emptyTablesBytes = 40 * 1024;

/** A NOSPACE alarm is cleared below this share of the quota. */
export const clearShare = 0.9;
/** A refused write raises the NOSPACE alarm only above this share. The gap to {@link clearShare} prevents flapping. */
export const raiseShare = 0.95;

/** In responses, metrics and logs, a negative value means no limit. */
export const encodeLimit = (bytes: number): number => (bytes === Infinity ? -1 : bytes);
const decodeLimit = (bytes: number | bigint): number => (bytes < 0 ? Infinity : Number(bytes));

function decodeLimits({ quotaBytes, budgetBytes }: SpaceAnswer): SpaceLimits {
  return { quotaBytes: decodeLimit(quotaBytes), budgetBytes: decodeLimit(budgetBytes) };
}

/** Returns the limits of a member without auto-maintenance, from its `--quota-backend-bytes`. */
export function fixedLimits(configuredBytes: number): SpaceLimits {
  const bytes = configuredBytes === 0 ? quotaBytesDefault : decodeLimit(configuredBytes);
  return { quotaBytes: bytes, budgetBytes: bytes };
}

/** Returns the limits of a member with auto-maintenance. */
export function limitsOnDisk(configuredBytes: number, { disk, allocatedBytes }: SpaceSample): SpaceLimits {
  // Some network and FUSE file systems report a size of 0.
  if (disk === undefined || disk.totalBytes === 0) return fixedLimits(configuredBytes);
  const sizeBytes = Math.min(disk.totalBytes, disk.volumeBytes ?? Infinity);
  const quota = configuredBytes === 0 ? Math.floor(sizeBytes * diskShare) : decodeLimit(configuredBytes);
  const spareBytes = Math.max(0, disk.freeBytes - 2 * freeBytesMin(disk));
  return { quotaBytes: quota, budgetBytes: Math.min(quota, Math.floor(allocatedBytes + spareBytes / 2)) };
}

/** Returns the limits that a member with auto-maintenance enforces, from its own limits and its peers' reports. */
export function clusterLimits(memberId: bigint, configuredBytes: number, sample: SpaceSample): SpaceLimits {
  const { voters, peers } = sample;
  const voting: SpaceLimits[] = [];
  // A member without auto-maintenance raises the alarm at its own quota, so history must stay below that.
  let budgetBytesMax = Infinity;
  for (const { id, known } of peers) {
    if (known === undefined) continue;
    const limits = decodeLimits(known);
    if (!known.autoMaintenance) budgetBytesMax = Math.min(budgetBytesMax, limits.quotaBytes);
    else if (voters.includes(id)) voting.push(limits);
  }
  if (voters.includes(memberId) || voting.length === 0) voting.push(limitsOnDisk(configuredBytes, sample));
  const [quotas, budgets] = [voting.map((one) => one.quotaBytes), voting.map((one) => one.budgetBytes)];
  const budgetBytes = Math.min(majorityLimit(budgets, voters.length), budgetBytesMax);
  return { quotaBytes: majorityLimit(quotas, voters.length), budgetBytes };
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
