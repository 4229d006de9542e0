/**
 * Locks a data directory for read-only offline commands. A running member holds an exclusive SQLite lock on raft.db, and an offline command
 * holds a shared lock, so the two exclude each other. Members of earlier releases hold the same exclusive lock.
 */
import { closeSync, existsSync, openSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { directoryInUse, logFile, noMemberData } from "../raft-log/log-store.js";
import { type BaseRow, logSchema, parseBaseRow } from "../raft-log/schema.js";
import { followLink, stateFilePattern } from "../sqlite/data-directory-files.js";
import { Database, readOnlyOptions } from "../sqlite/database.js";
import { lockShared } from "../sqlite/driver.js";
import { copyInto, readOffline } from "../sqlite/read-offline.js";
import { containsMember } from "./snapshot-files.js";

/** Prevents a member from opening the directory until the lock is disposed or the process exits. Needs no write permission. */
export class ReadLock implements Disposable {
  readonly #dir: string;
  /**
   * A descriptor of raft.db. It stays open while the lock is held, because closing any descriptor of a file drops the process's locks on
   * that file.
   */
  readonly #descriptor: number;
  readonly #unlock: () => void;

  /** `dir` is the member directory. Throws StorageRefused (`inUse`, `unusable`), StorageFailure or a system error. */
  constructor(dir: string) {
    const path = join(dir, logFile);
    const unlock = lockShared(path);
    if (unlock === undefined) throw directoryInUse(dir);
    try {
      this.#descriptor = openSync(path, "r");
    } catch (error) {
      unlock();
      throw error;
    }
    this.#dir = dir;
    this.#unlock = unlock;
  }

  /** Path of the current state file. Throws StorageRefused (`notInitialized`) and StorageFailure. */
  stateFile(): string {
    const log = { path: join(this.#dir, logFile), descriptor: this.#descriptor, schema: logSchema };
    return readOffline(log, (path) => {
      const database = new Database({
        path,
        ...readOnlyOptions,
        cacheSizeKib: 1024,
        busyTimeoutMs: 0,
        schema: logSchema,
      });
      try {
        return currentStateFile(database, this.#dir);
      } finally {
        database.close();
      }
    });
  }

  /** Copies raft.db into another directory. */
  copyLog(to: string): void {
    copyInto(to, join(this.#dir, logFile), this.#descriptor);
  }

  [Symbol.dispose](): void {
    this.#unlock();
    closeSync(this.#descriptor);
  }
}

/**
 * Locks the data directory that contains `file`, which may be a symlink. Returns undefined unless `file` is a member's state file. For
 * example, a snapshot needs no lock.
 */
export function lockContainingDirectory(file: string): ReadLock | undefined {
  // A missing or inaccessible file is reported later, when the caller opens it.
  if (!existsSync(file)) return undefined;
  const path = followLink(file);
  const dir = dirname(path);
  return stateFilePattern.test(basename(path)) && containsMember(dir) ? new ReadLock(dir) : undefined;
}

/**
 * Returns the path of the current state file, whose name is stored in `log`. Throws StorageRefused (`notInitialized`) and StorageFailure.
 */
export function currentStateFile(log: Database, dir: string): string {
  const sql = "SELECT first_index, prev_term, members, state_file, crc FROM base";
  const row = log.read(() => log.statement<[], BaseRow>(sql).get());
  if (row === undefined) throw noMemberData(dir);
  return join(dir, parseBaseRow(row).stateFile);
}
