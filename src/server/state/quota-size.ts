/** The default quota, and the size of the state file that counts against a quota. */
import type { StateSize } from "./types.js";

/** The quota when none is configured: 2 GiB. */
export const quotaBytesDefault = 2 * 1024 * 1024 * 1024;

/** Returns the effective quota in bytes; negative if the quota is disabled. */
export function quotaBytes(configuredBytes: number): number {
  return configuredBytes === 0 ? quotaBytesDefault : configuredBytes;
}

/** Size difference between an empty litecd database and an empty etcd database (20 KiB). */
export const emptyTablesBytes = 32 * 1024;

/** Returns the database size that counts against the quota, adjusted so that a small quota holds about as much data as in etcd. */
export function countedBytes({ allocatedBytes }: Pick<StateSize, "allocatedBytes">): number {
  return Math.max(0, allocatedBytes - emptyTablesBytes);
}

/** Like {@link countedBytes}, but without free pages. This size counts against the quota with auto-maintenance. */
export function usedBytes({ inUseBytes }: Pick<StateSize, "inUseBytes">): number {
  return Math.max(0, inUseBytes - emptyTablesBytes);
}
