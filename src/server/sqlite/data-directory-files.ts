/** Files in the data directory: naming, permissions, fsync and cleanup. */
import { randomBytes } from "node:crypto";
import {
  closeSync,
  existsSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { hasExited, listIfPermitted, makeDirectories } from "../../base/files/directories.js";
import { syncDescriptor } from "../../base/files/disk-sync.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { invariant } from "../../base/invariant.js";
import { asFailure, isDiskFull, StorageRefused } from "./storage-errors.js";
import { describeSystemError } from "./system-errors.js";

const directoryMode = 0o700;
const fileMode = 0o600;
export const stateFilePattern = /^state-(\d+)\.db$/;
const stateFileOrCompanion = /^state-\d+\.db(-wal|-shm|-journal)?$/;

/** File name of the first state file of a member. */
export const firstStateFile = "state-1.db";

/** The file with the size of the member's volume, in bytes, for a volume that is only a directory of a larger file system. */
export function volumeSizePath(dataDir: string): string {
  return join(dataDir, "volume-size");
}

/** Asserts that `next` has a higher number than the current state file. Switching to a lower number would bring back an outdated file. */
export function assertStateFileFollows(next: string, stateFile: string): void {
  invariant(
    stateFileNumber(next) > stateFileNumber(stateFile),
    "the new state file must have a higher number than the current state file",
    {
      next,
      stateFile,
    },
  );
}

/** Returns the name of the state file that replaces `stateFile` in a defragmentation, restore or snapshot installation. */
export function nextStateFile(stateFile: string): string {
  return `state-${stateFileNumber(stateFile) + 1}.db`;
}

function stateFileNumber(stateFile: string): number {
  const number = stateFilePattern.exec(stateFile)?.[1];
  invariant(number !== undefined, "a state file must be named state-<number>.db", { stateFile });
  return Number(number);
}

/**
 * Returns the path of a SQLite companion file such as `-wal`. The companion file need not exist. If `path` is a symlink, SQLite puts
 * companion files next to the link's target.
 */
export function companionPath(path: string, suffix: string): Buffer {
  // Call realpath only for a symlink, because Bun's realpath fails on systems without /proc.
  const file = isLink(path) ? realpathSync.native(path, "buffer") : Buffer.from(path);
  return Buffer.concat([file, Buffer.from(suffix)]);
}

/** Returns the size of a database's WAL file. */
export function walFileBytes(path: string): number {
  return statSync(companionPath(path, "-wal"), { throwIfNoEntry: false })?.size ?? 0;
}

/** Returns the target of a symlink, or `path` itself. The native realpath also handles targets whose names are not UTF-8. */
export function followLink(path: string): string {
  return isLink(path) ? realpathSync.native(path) : path;
}

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/**
 * Creates a private directory for a temporary copy of a database. The caller must delete the directory.
 *
 * Ctrl-C during synchronous work skips the caller's cleanup and leaves the directory behind. This function therefore also deletes leftover
 * directories that belong to this user and whose process has exited.
 */
export function createScratchDirectory(parent = tmpdir()): string {
  const created = mkdtempSync(join(parent, `litecd-copy-${process.pid}-`));
  const { uid } = lstatSync(created);
  for (const name of listIfPermitted(parent)) {
    const pid = /^litecd-copy-(\d{1,9})-\w{6}$/.exec(name)?.[1];
    const path = join(parent, name);
    const isOwn = pid !== undefined && lstatSync(path, { throwIfNoEntry: false })?.uid === uid;
    if (isOwn && hasExited(Number(pid))) rmSync(path, { recursive: true, force: true });
  }
  return created;
}

const reservedBytesMax = 64 * 1024 * 1024;

/**
 * Reserves up to 64 MiB of free space on the disk of `path` until the result is disposed. The space is held by an unlinked file, so a crash
 * leaves nothing behind.
 */
export function reserveFreeSpace(path: string): Disposable {
  const name = `${path}-space`;
  let descriptor: number | undefined;
  try {
    descriptor = openSync(name, "w", 0o600);
    rmSync(name);
    // Use random data, because some file systems do not store zeros.
    const randomData = randomBytes(1024 * 1024);
    for (let reservedBytes = 0; reservedBytes < reservedBytesMax; reservedBytes += randomData.length)
      writeFileSync(descriptor, randomData);
  } catch (error) {
    // Running out of space is the expected way for the loop to end.
    if (!isDiskFull(asFailure(error, name))) throw error;
  }
  return { [Symbol.dispose]: () => (descriptor === undefined ? undefined : closeSync(descriptor)) };
}

/** Creates a directory with mode 0700 and syncs its parent. Throws {@link StorageRefused}. */
export function createDirectory(path: string): void {
  try {
    for (const created of makeDirectories(path, directoryMode)) syncDirectory(dirname(created));
  } catch (error) {
    if (!isSystemError(error)) throw error;
    throw new StorageRefused("unusable", `cannot create directory ${path}: ${describeSystemError(error)}`, {
      cause: error,
    });
  }
}

/**
 * Returns etcd's warning about the permissions of an existing directory. Returns undefined if the mode is 0700 or the directory does not
 * exist. Like etcd, litecd does not change the permissions, because they may be intentional.
 */
export function permissionProblem(path: string): string | undefined {
  const found = statSync(path, { throwIfNoEntry: false });
  const mode = (found?.mode ?? directoryMode) & 0o777;
  if (found === undefined || mode === directoryMode) return undefined;
  const [is, wanted] = [`d${formatMode(mode)}`, `-${formatMode(directoryMode)}`];
  return (
    `directory ${JSON.stringify(path)} exist, but the permission is "${is}". The recommended permission is "${wanted}" ` +
    "to prevent possible unprivileged access to the data"
  );
}

function formatMode(mode: number): string {
  return Array.from("rwxrwxrwx", (letter, at) => ((mode >> (8 - at)) & 1 ? letter : "-")).join("");
}

/**
 * Creates an empty file with mode 0600 unless the file exists. SQLite gives the -wal and -shm files the same mode. An existing file is not
 * opened, because closing the descriptor would drop all of this process's locks on the file.
 */
export function createFile(path: string): void {
  if (!existsSync(path)) closeSync(openSync(path, "a", fileMode));
}

/** Creates an empty file with mode 0600. Throws if it exists. */
export function createNewFile(path: string): void {
  closeSync(openSync(path, "wx", fileMode));
}

/** Makes the content of a file durable. */
export function syncFile(path: string): void {
  withDescriptor(path, "r+", syncDescriptor);
}

/** Makes a directory's entries durable. */
export function syncDirectory(path: string): void {
  withDescriptor(path, "r", syncDescriptor);
}

/** Opens a file for the duration of `work`. A new file gets mode 0600. Closing the descriptor drops this process's locks on the file. */
export function withDescriptor<T>(path: string, flags: "r" | "r+" | "wx", work: (descriptor: number) => T): T {
  const descriptor = openSync(path, flags, fileMode);
  try {
    return work(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Deletes a database together with its WAL and other companion files. */
export function removeDatabase(path: string): void {
  for (const companion of ["", "-wal", "-shm", "-journal"]) rmSync(path + companion, { force: true });
}

/**
 * Deletes all state files except `stateFile`, and returns the deleted names. An unfinished defrag, restore or snapshot install can leave
 * such files behind. If `defers` returns true for a name, it has taken over the deletion of that file.
 */
export function removeStrayStateFiles(
  dir: string,
  stateFile: string,
  defers?: (name: string) => boolean,
): readonly string[] {
  const current = new Set([stateFile, `${stateFile}-wal`, `${stateFile}-shm`, `${stateFile}-journal`]);
  const strays = readdirSync(dir).filter((name) => stateFileOrCompanion.test(name) && !current.has(name));
  for (const name of strays) if (defers?.(name) !== true) rmSync(join(dir, name), { force: true });
  return strays;
}
