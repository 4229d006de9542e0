/**
 * The data directory that a snapshot restore creates. The directory is locked as soon as its first file exists, and is removed if the
 * restore fails.
 */
import { existsSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { isSystemError } from "../../base/go/system-errors.js";
import { logFile, openLogDatabase, openLogStore, sentinelFile } from "../raft-log/log-store.js";
import type { Bootstrap } from "../raft-log/types.js";
import { linkLog } from "../raft-log/wal-directory.js";
import { createDirectory } from "../sqlite/data-directory-files.js";
import type { Database } from "../sqlite/database.js";
import { isDiskFull } from "../sqlite/storage-errors.js";
import { OfflineRefused } from "./snapshot-files.js";

export interface NewDirectoryPaths {
  /** The data directory. If it exists, it must be empty. */
  readonly dataDir: string;
  /** Directory for the Raft log, if separate from the data directory. Must not exist. */
  readonly walDir: string | undefined;
}

export class NewDirectory {
  /** The member directory. */
  readonly dir: string;
  readonly #paths: NewDirectoryPaths;
  /** Directories that did not exist before, innermost first. */
  readonly #created: readonly string[];
  #log: Database | undefined;

  /** Changes nothing yet. Throws OfflineRefused if the data directory is not empty or the WAL directory exists. */
  constructor(paths: NewDirectoryPaths) {
    const { dataDir, walDir } = paths;
    if (existsSync(dataDir) && !isEmptyDirectory(dataDir)) throw notEmptyError(dataDir);
    if (walDir !== undefined && existsSync(walDir)) {
      throw new OfflineRefused("path", `wal-dir ${JSON.stringify(walDir)} exists`);
    }
    this.dir = join(dataDir, "member");
    this.#paths = paths;
    this.#created = [...(walDir === undefined ? [] : [walDir]), this.dir].flatMap(missingDirectories);
  }

  /**
   * Creates the directory with an empty Raft log, and locks the directory by keeping that log open. Throws if a member has started in the
   * directory since the constructor ran.
   */
  lock(): void {
    const { dataDir, walDir } = this.#paths;
    createDirectory(this.dir);
    if (walDir !== undefined) linkLog(this.dir, walDir);
    const log = this.#openLog();
    if (existsSync(join(this.dir, sentinelFile))) {
      log.close();
      throw notEmptyError(dataDir);
    }
    this.#log = log;
  }

  #openLog(): Database {
    try {
      return openLogDatabase({ dir: this.dir });
    } catch (error) {
      // If another process held the lock, the error would be a different one.
      if (isDiskFull(error) && !existsSync(join(this.dir, sentinelFile))) {
        if (this.#paths.walDir !== undefined) removeLog(this.#paths.walDir);
        removeLog(this.dir);
      }
      throw error;
    }
  }

  /** Writes the member's identity to the Raft log and releases the lock. Until then, no member can start from the directory. */
  finish(bootstrap: Bootstrap): void {
    openLogStore({ dir: this.dir, bootstrap }, this.#log).close();
  }

  /** Deletes the files that were written under the lock. Then deletes the directories that this restore created, if they are empty. */
  discard(): void {
    const { walDir } = this.#paths;
    if (this.#log !== undefined) {
      for (const name of readdirSync(this.dir)) if (!name.startsWith(logFile)) rmSync(join(this.dir, name));
      // Windows cannot delete an open file, so close the log first. Other systems keep the lock until the log is deleted.
      if (process.platform === "win32") this.#log.abandon();
      if (walDir !== undefined) removeLog(walDir);
      removeLog(this.dir);
      this.#log.abandon();
    }
    for (const path of this.#created) removeIfEmpty(path);
  }
}

/** Returns `path` and its ancestors as far as they do not exist, innermost first. */
function missingDirectories(path: string): readonly string[] {
  return existsSync(path) || dirname(path) === path ? [] : [path, ...missingDirectories(dirname(path))];
}

/**
 * Deletes the Raft log. raft.db-wal is deleted first: as soon as raft.db is gone, a starting member may create new files with both names.
 */
function removeLog(dir: string): void {
  for (const name of [`${logFile}-wal`, logFile]) rmSync(join(dir, name), { force: true });
}

function removeIfEmpty(path: string): void {
  if (isEmptyDirectory(path)) rmdirSync(path);
}

function isEmptyDirectory(path: string): boolean {
  try {
    return readdirSync(path).length === 0;
  } catch (error) {
    // The path is missing, is a file, or is not readable.
    if (isSystemError(error)) return false;
    throw error;
  }
}

function notEmptyError(dataDir: string): OfflineRefused {
  return new OfflineRefused("path", `data-dir ${JSON.stringify(dataDir)} not empty or could not be read`);
}
