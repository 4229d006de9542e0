/**
 * Reads a database that no process is writing. The database is not modified, and no file is left behind. The database and its directory may
 * be read-only.
 */
import {
  accessSync,
  chmodSync,
  constants,
  copyFileSync,
  existsSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { isSystemError } from "../../base/go/system-errors.js";
import { companionPath, createScratchDirectory, withDescriptor } from "./data-directory-files.js";
import { isInWalMode } from "./journal-mode.js";
import { upgradeFile } from "./migrate-file.js";
import type { Schema } from "./migrations.js";
import { StorageRefused } from "./storage-errors.js";

export interface OfflineFile {
  readonly path: string;
  readonly schema: Schema;
  /**
   * An open descriptor of the file. Required if this process has locked the file, because opening and closing a second descriptor would
   * drop the lock.
   */
  readonly descriptor?: number;
}

/**
 * Calls `read` with the file's path, or with the path of a temporary copy. If the file is in a data directory, the caller must hold that
 * directory's lock. A copy is used in three cases:
 *
 * - The file has an older schema and must be upgraded first.
 * - The file is in WAL mode, and its -wal and -shm files cannot be created.
 * - The file has a rollback journal, because a change of its page size was interrupted. The journal must be rolled back first.
 */
export function readOffline<T>(file: OfflineFile, read: (path: string) => T): T {
  const { path, descriptor } = file;
  if (descriptor === undefined)
    return withDescriptor(path, "r", (own) => readOffline({ ...file, descriptor: own }, read));
  try {
    if (isReadableInPlace(path, descriptor)) return withCompanionCleanup(path, () => read(path));
  } catch (error) {
    if (!(error instanceof StorageRefused) || error.reason !== "olderVersion") throw error;
  }
  const dir = createScratchDirectory();
  try {
    const copy = copyInto(dir, path, descriptor);
    upgradeFile(copy, file.schema);
    return read(copy);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

/** Copies a database and its companion files into a directory, and returns the path of the copy. */
export function copyInto(dir: string, path: string, descriptor: number): string {
  const copy = join(dir, basename(path));
  copyContent(descriptor, copy);
  copyWal(path, copy);
  copyCompanion(path, copy, "-journal");
  return copy;
}

/**
 * Runs `read`, then deletes the empty -wal and -shm files that the read created. SQLite creates these files to read a database in WAL mode,
 * and a read-only connection cannot delete them. If a member could be using the file, the caller must hold the data directory's lock.
 */
export function withCompanionCleanup<T>(path: string, read: () => T): T {
  const [wal, shm] = [companionPath(path, "-wal"), companionPath(path, "-shm")];
  const created = [wal, shm].filter((companion) => !existsSync(companion));
  try {
    return read();
  } finally {
    // A reader never writes to the WAL. If the new WAL has content, another process is using the -wal and -shm files, so leave them in
    // place.
    const isForeign = created.includes(wal) && hasWal(path);
    if (!isForeign) for (const companion of created) rmSync(companion, { force: true });
  }
}

/** Whether a database has a non-empty WAL, for example after its process was killed. The WAL then holds the latest commits. */
export function hasWal(path: string): boolean {
  return hasCompanion(path, "-wal");
}

function hasCompanion(path: string, suffix: string): boolean {
  return (statSync(companionPath(path, suffix), { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Copies the WAL of a database, if it has one, next to a copy of that database. */
export function copyWal(original: string, copy: string): void {
  copyCompanion(original, copy, "-wal");
}

function copyCompanion(original: string, copy: string, suffix: string): void {
  if (!hasCompanion(original, suffix)) return;
  copyFileSync(companionPath(original, suffix), copy + suffix);
  // The original may be read-only.
  chmodSync(copy + suffix, 0o600);
}

function isReadableInPlace(path: string, descriptor: number): boolean {
  if (hasCompanion(path, "-journal")) return false;
  if (!isInWalMode(descriptor)) return true;
  const companions = ["-wal", "-shm"].map((suffix) => companionPath(path, suffix));
  return companions.every((companion) => existsSync(companion)) || isWritable(dirname(String(companions[0])));
}

function isWritable(dir: string): boolean {
  try {
    accessSync(dir, constants.W_OK);
    return true;
  } catch (error) {
    // No permission, an immutable directory, or a read-only mount.
    if (isSystemError(error) && ["EACCES", "EPERM", "EROFS"].includes(error.code ?? "")) return false;
    throw error;
  }
}

function copyContent(source: number, to: string): void {
  withDescriptor(to, "wx", (target) => {
    const buffer = Buffer.allocUnsafe(1024 * 1024);
    for (let at = 0, length = 0; (length = readSync(source, buffer, 0, buffer.length, at)) > 0; at += length) {
      writeFileSync(target, buffer.subarray(0, length));
    }
  });
}
