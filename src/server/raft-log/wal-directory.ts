/**
 * A log that lives outside of its member's directory (`--wal-dir`), perhaps on a disk of its own. A symbolic link stands in its
 * usual place: so a later start without the flag finds the log, and so do the offline commands.
 */
import { existsSync, readlinkSync, symlinkSync, unlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { StorageRefused } from "../sqlite/failure.js";
import { createDirectory, isLink, syncDirectory } from "../sqlite/files.js";
import { logFile, openLogDatabase } from "./log-store.js";

export interface LogPlace {
  /** The member's own directory. */
  readonly dir: string;
  /** Where the log is to be; undefined leaves it where it is. */
  readonly walDir: string | undefined;
  /** Whether the directory holds a member already. */
  readonly hasData: boolean;
}

/**
 * Makes the link, or sees that it leads to the log. A log is never moved, and never taken for another member's: throws
 * StorageRefused (`misplacedLog`) with what to do instead.
 */
export function placeLog({ dir, walDir, hasData }: LogPlace): void {
  const usual = join(dir, logFile);
  const linked = linkedPlace(usual);
  const wanted = walDir === undefined ? linked : join(resolve(walDir), logFile);
  if (wanted === undefined) return;
  if (linked === undefined && existsSync(usual) && hasData) throw misplaced(dirname(usual), dirname(wanted));
  if (linked !== undefined && linked !== wanted && existsSync(linked))
    throw misplaced(dirname(linked), dirname(wanted));
  if (hasData && !existsSync(wanted)) {
    throw refused(`the log of this member should be ${wanted}, which is not there; is its disk mounted?`);
  }
  if (!hasData && linked !== wanted && existsSync(wanted)) {
    throw refused(
      `${wanted} is the log of another member, or of one whose data directory is gone; use an empty --wal-dir`,
    );
  }
  if (linked === wanted) return createDirectory(dirname(wanted));
  // A link that leads nowhere any more, or the empty file of a start that was cut off.
  if (linked !== undefined || existsSync(usual)) removeUnusedLog(dir, linked);
  linkLog(dir, dirname(wanted));
}

/** An empty log may be the lock of a restore that has just begun: taking the lock first throws `inUse` then. */
function removeUnusedLog(dir: string, linked: string | undefined): void {
  if (linked === undefined) openLogDatabase({ dir }).close();
  unlinkSync(join(dir, logFile));
}

/** Creates both directories and the link. Throws EEXIST if `dir` has a log or a link already. */
export function linkLog(dir: string, walDir: string): void {
  createDirectory(walDir);
  createDirectory(dir);
  symlinkSync(join(resolve(walDir), logFile), join(dir, logFile));
  syncDirectory(dir);
}

/** Where a link leads; undefined if there is none. */
function linkedPlace(usual: string): string | undefined {
  return isLink(usual) ? resolve(dirname(usual), readlinkSync(usual)) : undefined;
}

function misplaced(is: string, wanted: string): StorageRefused {
  const advice = `to move it, move ${logFile} and ${logFile}-wal there while the member is stopped`;
  return refused(`the log of this member is in ${is}, not in the --wal-dir ${wanted}: ${advice}`);
}

function refused(message: string): StorageRefused {
  return new StorageRefused("misplacedLog", message);
}
