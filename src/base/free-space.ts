/** Free space of a file system, from the result of `statfs`. */
import type { StatsFs } from "node:fs";

/** Bytes that this process may still write. A file system without a size, such as ramfs, reports no blocks and has no limit. */
export function freeBytesIn({ bavail, blocks, bsize }: StatsFs): number {
  return blocks === 0 ? Number.MAX_SAFE_INTEGER : bavail * bsize;
}
