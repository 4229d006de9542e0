/** Copies of a data directory that stand for a snapshot of its disk. */
import { cpSync } from "node:fs";

/** A snapshot of a disk keeps all file times, so the member finds no evidence of a copy. Omitting its record has the same effect. */
export function copyAsDiskImage(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !path.endsWith("files.identity") });
}
