/**
 * The lock of a data directory, for offline commands that only read. A member holds an exclusive SQLite lock on raft.db. A reader
 * holds a shared one, so readers and members exclude each other, those of earlier releases included.
 */
import { closeSync, existsSync, openSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { directoryInUse, logFile } from "../raft-log/log-store.js";
import { type BaseRow, logBase, logSchema } from "../raft-log/schema.js";
import { readAtRest } from "../sqlite/at-rest.js";
import { Database, neverWriting } from "../sqlite/database.js";
import { lockShared } from "../sqlite/driver.js";
import { StorageRefused } from "../sqlite/failure.js";
import { followLink, stateFilePattern } from "../sqlite/files.js";
import { holdsMember } from "./files.js";

/** Keeps members out of a directory until it is disposed of, or the process ends. Needs no write permission. */
export class ReadLock implements Disposable {
  readonly #dir: string;
  /** Open as long as the lock is held: closing any descriptor of a file drops the process's locks on it. */
  readonly #descriptor: number;
  readonly #unlock: () => void;

  /** `dir` is a member's own directory. Throws StorageRefused (`inUse`), StorageFailure and the system's errors. */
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
    return readAtRest(log, (path) => {
      const database = new Database({ path, ...neverWriting, cacheSizeKib: 1024, busyTimeoutMs: 0, schema: logSchema });
      try {
        return currentStateFile(database, this.#dir);
      } finally {
        database.close();
      }
    });
  }

  [Symbol.dispose](): void {
    this.#unlock();
    closeSync(this.#descriptor);
  }
}

/** Locks the data directory of a state file, also through a link. Undefined for any other file, such as a snapshot. */
export function lockDirectoryOf(file: string): ReadLock | undefined {
  // Whoever opens the file reports that it is missing or cannot be reached.
  if (!existsSync(file)) return undefined;
  const path = followLink(file);
  const dir = dirname(path);
  return stateFilePattern.test(basename(path)) && holdsMember(dir) ? new ReadLock(dir) : undefined;
}

/** Path of the state file that the log in `dir` points to. Throws StorageRefused (`notInitialized`) and StorageFailure. */
export function currentStateFile(log: Database, dir: string): string {
  const sql = "SELECT first_index, prev_term, members, state_file, crc FROM base";
  const row = log.read(() => log.statement<[], BaseRow>(sql).get());
  if (row === undefined) throw new StorageRefused("notInitialized", `data directory ${dir} holds no member`);
  return join(dir, logBase(row).stateFile);
}
