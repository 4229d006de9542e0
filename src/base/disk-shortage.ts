/** A member's disk that is low on space: as the member reports it among the errors of its status, and as tools read that back. */
import { humanSize } from "./shown-numbers.js";

export interface DiskShortage {
  /** The member's directory on that disk. */
  readonly dir: string;
  readonly freeBytes: number;
  /** Free bytes from which the member works normally again. */
  readonly neededBytes: number;
}

/** The entry among the errors of a status. Released tools parse it: keep the form. */
export function formatShortage({ dir, freeBytes, neededBytes }: DiskShortage): string {
  return `disk nearly full: ${freeBytes} bytes free of ${neededBytes} needed in ${dir}`;
}

/** The shortage among the errors of a status; undefined if there is none. */
export function findShortage(errors: readonly string[]): DiskShortage | undefined {
  for (const text of errors) {
    const [, free, needed, dir] = /^disk nearly full: (\d+) bytes free of (\d+) needed in (.*)$/s.exec(text) ?? [];
    if (dir !== undefined) return { dir, freeBytes: Number(free), neededBytes: Number(needed) };
  }
  return undefined;
}

/** For people: `7.3 MB free in "/var/lib/litecd/member", 13 MB needed`. */
export function describeShortage({ dir, freeBytes, neededBytes }: DiskShortage): string {
  const [free, needed] = [freeBytes, neededBytes].map((bytes) => humanSize(BigInt(Math.round(bytes))));
  return `${free} free in ${JSON.stringify(dir)}, ${needed} needed`;
}
