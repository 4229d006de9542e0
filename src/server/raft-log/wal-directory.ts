/**
 * Support for `--wal-dir`, which stores the Raft log outside the data directory, possibly on its own disk. A symlink to the log is created
 * at the log's default path. Offline commands follow that symlink, and so does a member that is later started without the flag.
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
  /** Whether to leave the disk unchanged. */
  readonly checksOnly?: boolean;
}

/**
 * Creates the symlink, or verifies that the existing symlink points to the log. Throws StorageRefused (`misplacedLog`) if the log is
 * missing, is in another directory, or belongs to another member. The error includes instructions for the operator.
 */
export function prepareWalDirectory({ dir, walDir, hasData, checksOnly = false }: LogLocation): void {
  const defaultPath = join(dir, logFile);
  const linked = readLinkTarget(defaultPath);
  const wanted = walDir === undefined ? linked : join(resolve(walDir), logFile);
  if (wanted === undefined) return;
  if (linked === undefined && existsSync(defaultPath) && hasData)
    throw misplaced(dirname(defaultPath), dirname(wanted));
  if (linked !== undefined && linked !== wanted && existsSync(linked))
    throw misplaced(dirname(linked), dirname(wanted));
  if (hasData && !existsSync(wanted)) {
    throw refused(`this member's Raft log was not found at ${wanted}; check that its disk is mounted`);
  }
  if (!hasData && linked !== wanted && existsSync(wanted)) {
    throw refused(
      `${wanted} belongs to another member, or to a member whose data directory was deleted; use an empty --wal-dir`,
    );
  }
  if (checksOnly) return;
  if (linked === wanted) return createDirectory(dirname(wanted));
  // Remove a dangling symlink, or the empty log left by an interrupted start.
  if (linked !== undefined || existsSync(defaultPath)) removeUnusedLog(dir, linked);
  linkLog(dir, dirname(wanted));
}

/**
 * Removes the dangling symlink or empty log at the default path. An empty log may belong to a restore that has just started and uses the
 * log as its lock. To detect that case, the log is opened first, which throws `inUse` if the log is locked.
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
  const advice = `stop the member, then move ${logFile} and ${logFile}-wal to the --wal-dir directory`;
  return refused(`this member's Raft log is in ${actualDir}, not in --wal-dir ${wanted}: ${advice}`);
}

function refused(message: string): StorageRefused {
  return new StorageRefused("misplacedLog", message);
}
