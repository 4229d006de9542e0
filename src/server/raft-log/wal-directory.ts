/**
 * Support for `--wal-dir`, which stores the log outside the data directory, possibly on its own disk. A symlink at the default path lets
 * offline commands, and later starts without the flag, find the log.
 */
import { existsSync, readlinkSync, symlinkSync, unlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { StorageRefused } from "../sqlite/failure.js";
import { createDirectory, isLink, syncDirectory } from "../sqlite/files.js";
import { logFile, openLogDatabase } from "./log-store.js";

export interface LogLocation {
  /** The data directory. */
  readonly dir: string;
  /** The directory for the log. If undefined, the log stays where it is. */
  readonly walDir: string | undefined;
  /** Whether the data directory already holds member data. */
  readonly hasData: boolean;
}

/**
 * Creates the symlink, or verifies that it points to the log. Never moves a log or adopts another member's log: in those cases it throws
 * StorageRefused (`misplacedLog`) with instructions.
 */
export function prepareWalDirectory({ dir, walDir, hasData }: LogLocation): void {
  const defaultPath = join(dir, logFile);
  const linked = readLinkTarget(defaultPath);
  const wanted = walDir === undefined ? linked : join(resolve(walDir), logFile);
  if (wanted === undefined) return;
  if (linked === undefined && existsSync(defaultPath) && hasData)
    throw misplaced(dirname(defaultPath), dirname(wanted));
  if (linked !== undefined && linked !== wanted && existsSync(linked))
    throw misplaced(dirname(linked), dirname(wanted));
  if (hasData && !existsSync(wanted)) {
    throw refused(`this member's log was not found at ${wanted}; is its disk mounted?`);
  }
  if (!hasData && linked !== wanted && existsSync(wanted)) {
    throw refused(
      `${wanted} belongs to another member, or to a member whose data directory was deleted; use an empty --wal-dir`,
    );
  }
  if (linked === wanted) return createDirectory(dirname(wanted));
  // Remove a dangling symlink, or the empty log left by an interrupted start.
  if (linked !== undefined || existsSync(defaultPath)) removeUnusedLog(dir, linked);
  linkLog(dir, dirname(wanted));
}

/** An empty log may be the lock file of a restore that has just started. Taking the lock first throws `inUse` in that case. */
function removeUnusedLog(dir: string, linked: string | undefined): void {
  if (linked === undefined) openLogDatabase({ dir }).close();
  unlinkSync(join(dir, logFile));
}

/** Creates both directories and the symlink. Throws EEXIST if `dir` already has a log or a symlink. */
export function linkLog(dir: string, walDir: string): void {
  createDirectory(walDir);
  createDirectory(dir);
  symlinkSync(join(resolve(walDir), logFile), join(dir, logFile));
  syncDirectory(dir);
}

/** Returns the target of the symlink, or undefined if the path is not a symlink. */
function readLinkTarget(defaultPath: string): string | undefined {
  return isLink(defaultPath) ? resolve(dirname(defaultPath), readlinkSync(defaultPath)) : undefined;
}

function misplaced(is: string, wanted: string): StorageRefused {
  const advice = `to move it, move ${logFile} and ${logFile}-wal there while the member is stopped`;
  return refused(`this member's log is in ${is}, not in --wal-dir ${wanted}: ${advice}`);
}

function refused(message: string): StorageRefused {
  return new StorageRefused("misplacedLog", message);
}
