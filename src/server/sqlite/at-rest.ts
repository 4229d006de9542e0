/** Reads databases that no process writes, without changing them or their directory, which may be read-only. */
import {
  accessSync,
  chmodSync,
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  openSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { StorageRefused } from "./failure.js";
import { companionOf, createScratchDirectory } from "./files.js";
import type { Schema } from "./migrations.js";
import { bringFileUpToDate } from "./older-files.js";
import { isSystemError } from "./system-errors.js";

export interface FileAtRest {
  readonly path: string;
  readonly schema: Schema;
  /** Of a file that this process has locked. It is used instead of a second one, whose closing would drop the lock. */
  readonly descriptor?: number;
}

/**
 * Calls `read` with the file's path, or with that of a temporary copy if SQLite cannot read the file in place: when its schema
 * is older, or when it is in WAL mode and its companion files cannot be created. In a data directory, the caller holds the lock.
 */
export function readAtRest<T>(file: FileAtRest, read: (path: string) => T): T {
  const { path, descriptor } = file;
  if (descriptor === undefined) {
    const own = openSync(path, "r");
    try {
      return readAtRest({ ...file, descriptor: own }, read);
    } finally {
      closeSync(own);
    }
  }
  try {
    if (isReadableInPlace(path, descriptor)) return withoutTrace(path, () => read(path));
  } catch (error) {
    if (!(error instanceof StorageRefused) || error.reason !== "olderVersion") throw error;
  }
  const dir = createScratchDirectory();
  try {
    const copy = join(dir, basename(path));
    copyContent(descriptor, copy);
    copyWal(path, copy);
    bringFileUpToDate(copy, file.schema);
    return read(copy);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

/**
 * Reading a file in WAL mode creates an empty -wal and a -shm file if they are missing, and a read-only connection cannot delete
 * them. This deletes those two again. In a data directory, the caller holds the lock, or the file is one that no member uses.
 */
export function withoutTrace<T>(path: string, read: () => T): T {
  const [wal, shm] = [companionOf(path, "-wal"), companionOf(path, "-shm")];
  const created = [wal, shm].filter((companion) => !existsSync(companion));
  try {
    return read();
  } finally {
    // A reader never writes to the WAL: if it has content now, both files are another process's.
    const isForeign = created.includes(wal) && hasWal(path);
    if (!isForeign) for (const companion of created) rmSync(companion, { force: true });
  }
}

/** Whether a database has a WAL with content, as after its process was killed. The newest commits are there. */
export function hasWal(path: string): boolean {
  return (statSync(companionOf(path, "-wal"), { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Copies the WAL of a database, if it has one, next to a copy of that database. */
export function copyWal(original: string, copy: string): void {
  if (!hasWal(original)) return;
  copyFileSync(companionOf(original, "-wal"), `${copy}-wal`);
  // The original may be read-only.
  chmodSync(`${copy}-wal`, 0o600);
}

/** Offset of the "read version" in SQLite's header, and its value in WAL mode. */
const readVersionAt = 19;
const walMode = 2;

function isReadableInPlace(path: string, descriptor: number): boolean {
  const version = Buffer.alloc(1);
  readSync(descriptor, version, 0, 1, readVersionAt);
  if (version[0] !== walMode) return true;
  const companions = ["-wal", "-shm"].map((suffix) => companionOf(path, suffix));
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
  const target = openSync(to, "wx", 0o600);
  try {
    const buffer = Buffer.allocUnsafe(1024 * 1024);
    for (let at = 0, length = 0; (length = readSync(source, buffer, 0, buffer.length, at)) > 0; at += length) {
      writeFileSync(target, buffer.subarray(0, length));
    }
  } finally {
    closeSync(target);
  }
}
