/**
 * Support for `--wal-dir`, which stores the Raft log outside the data directory, possibly on its own disk. The default path of the log
 * becomes a symlink. Offline commands, and later starts without the flag, find the log through that symlink.
 */
import { existsSync, readlinkSync, symlinkSync, unlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { createDirectory, isLink, syncDirectory } from "../sqlite/data-directory-files.js";
import { StorageRefused } from "../sqlite/storage-errors.js";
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
 * Creates the symlink, or verifies that the existing symlink points to the log. Throws StorageRefused (`misplacedLog`), with instructions
 * for the operator, if the log would have to be moved or belongs to another member.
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

/**
 * Removes the dangling symlink or empty log at the default path. An empty log may be the lock file of a restore that has just started. The
 * log is therefore opened first, which throws `inUse` if another process holds the lock.
 */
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

function misplaced(actualDir: string, wanted: string): StorageRefused {
  const advice = `to move it, move ${logFile} and ${logFile}-wal there while the member is stopped`;
  return refused(`this member's log is in ${actualDir}, not in --wal-dir ${wanted}: ${advice}`);
}

function refused(message: string): StorageRefused {
  return new StorageRefused("misplacedLog", message);
}
