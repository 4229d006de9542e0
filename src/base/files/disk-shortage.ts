/** Formats and parses the "disk nearly full" entry in the `errors` field of a member's Status response. */
import { humanSize } from "../text/format-numbers.js";

export interface DiskShortage {
  /** The member's directory on the affected disk. */
  readonly dir: string;
  readonly freeBytes: number;
  /** Free space that the member needs to resume normal operation. */
  readonly neededBytes: number;
}

/** Formats the entry for `errors`. Do not change the format: released tools parse it. */
export function formatShortage({ dir, freeBytes, neededBytes }: DiskShortage): string {
  return `disk nearly full: ${freeBytes} bytes free of ${neededBytes} needed in ${dir}`;
}

/** Finds and parses the "disk nearly full" entry in `errors`. Returns undefined if there is none. */
export function findShortage(errors: readonly string[]): DiskShortage | undefined {
  for (const text of errors) {
    const [, free, needed, dir] = /^disk nearly full: (\d+) bytes free of (\d+) needed in (.*)$/s.exec(text) ?? [];
    if (dir !== undefined) return { dir, freeBytes: Number(free), neededBytes: Number(needed) };
  }
  return undefined;
}

/** Returns a human-readable description: `7.3 MB free in "/var/lib/litecd/member", 13 MB needed`. */
export function describeShortage({ dir, freeBytes, neededBytes }: DiskShortage): string {
  const [free, needed] = [freeBytes, neededBytes].map((bytes) => humanSize(BigInt(Math.round(bytes))));
  return `${free} free in ${JSON.stringify(dir)}, ${needed} needed`;
}
