/** Free space of a file system, from the result of `statfs`. */
import type { StatsFs } from "node:fs";

/**
 * Returns the number of bytes that this process may still write. A file system that reports no blocks, such as ramfs, counts as unlimited.
 */
export function freeBytesIn({ bavail, blocks, bsize }: StatsFs): number {
  return blocks === 0 ? Number.MAX_SAFE_INTEGER : bavail * bsize;
}
