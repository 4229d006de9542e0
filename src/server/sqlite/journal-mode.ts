/** The journal mode in the header of a database file. SQLite needs a writable directory to read a file in WAL mode. */
import { readSync, writeSync } from "node:fs";
import { withDescriptor } from "./data-directory-files.js";

/** Offsets of the write version and the read version in the database header. The value is 1 for a rollback journal and 2 for a WAL. */
export const journalModeOffsets = [18, 19] as const;

export function isInWalMode(descriptor: number): boolean {
  const version = Buffer.alloc(1);
  readSync(descriptor, version, 0, 1, journalModeOffsets[1]);
  return version[0] === 2;
}

/** Puts a file into rollback journal mode, without a sync. The file must have no WAL and no connection. Throws a system error. */
export function leaveWalMode(path: string): void {
  withDescriptor(path, "r+", (descriptor) => {
    if (isInWalMode(descriptor)) writeSync(descriptor, Uint8Array.of(1, 1), 0, 2, journalModeOffsets[0]);
  });
}
