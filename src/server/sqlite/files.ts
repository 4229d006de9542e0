/** Files of the data directory: their names, their permissions, and when they are durable. */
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
import { makeDirectories } from "../../base/directories.js";
import { syncDescriptor } from "../../base/disk-sync.js";
import { invariant } from "../../base/invariant.js";
import { asFailure, isDiskFull, StorageRefused } from "./failure.js";
import { inWords, isSystemError } from "./system-errors.js";

const directoryMode = 0o700;
const fileMode = 0o600;
export const stateFilePattern = /^state-(\d+)\.db$/;
const stateFileOrCompanion = /^state-\d+\.db(-wal|-shm|-journal)?$/;

/** File name of the first state file of a member. */
export const firstStateFile = "state-1.db";

/** State files are numbered in order: a step back would undo a switch that was made meanwhile. */
export function assertStateFileFollows(next: string, stateFile: string): void {
  invariant(numberOf(next) > numberOf(stateFile), "a state file takes the place of a later one", { next, stateFile });
}

/** Name for the state file that comes after `stateFile` (defrag, restore, snapshot install). */
export function nextStateFile(stateFile: string): string {
  return `state-${numberOf(stateFile) + 1}.db`;
}

function numberOf(stateFile: string): number {
  const number = stateFilePattern.exec(stateFile)?.[1];
  invariant(number !== undefined, "a state file has an unexpected name", { stateFile });
  return Number(number);
}

/** Where SQLite keeps a companion of a file, such as `-wal`: beside that which a link leads to. The companion need not be there. */
export function companionOf(path: string, suffix: string): Buffer {
  // No other path is asked for, since Bun cannot find out the real one where there is no /proc.
  const file = isLink(path) ? realpathSync.native(path, "buffer") : Buffer.from(path);
  return Buffer.concat([file, Buffer.from(suffix)]);
}

/** The path that a link leads to, or `path` itself. The native function also follows a link to a name that is not UTF-8. */
export function followLink(path: string): string {
  return isLink(path) ? realpathSync.native(path) : path;
}

export function isLink(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/**
 * Creates a private directory for a temporary copy of a database; the caller deletes it. Ctrl-C cannot run that cleanup during
 * synchronous work, so this first deletes the directories of this user's processes that have ended.
 */
export function createScratchDirectory(): string {
  const parent = tmpdir();
  const created = mkdtempSync(join(parent, `litecd-copy-${process.pid}-`));
  const { uid } = lstatSync(created);
  for (const name of listIfPermitted(parent)) {
    const pid = /^litecd-copy-(\d{1,9})-\w{6}$/.exec(name)?.[1];
    const path = join(parent, name);
    const isOwn = pid !== undefined && lstatSync(path, { throwIfNoEntry: false })?.uid === uid;
    if (isOwn && hasEnded(Number(pid))) rmSync(path, { recursive: true, force: true });
  }
  return created;
}

function listIfPermitted(dir: string): readonly string[] {
  try {
    return readdirSync(dir);
  } catch (error) {
    // Some systems let users write to the temporary directory, but not list it.
    if (isSystemError(error) && error.code === "EACCES") return [];
    throw error;
  }
}

function hasEnded(pid: number): boolean {
  try {
    return !process.kill(pid, 0);
  } catch (error) {
    // The other possible error, EPERM, means that the process exists.
    return isSystemError(error) && error.code === "ESRCH";
  }
}

const heldBytesMax = 64 * 1024 * 1024;

/** Occupies the free space on the disk of `path`, up to 64 MiB, with a file that has no name and so cannot be left behind. */
export function holdFreeSpace(path: string): Disposable {
  const name = `${path}-space`;
  let descriptor: number | undefined;
  try {
    descriptor = openSync(name, "w", 0o600);
    rmSync(name);
    // Not zeros, which some file systems do not store.
    const noise = randomBytes(1024 * 1024);
    for (let held = 0; held < heldBytesMax; held += noise.length) writeFileSync(descriptor, noise);
  } catch (error) {
    // The usual end: there is no more free space.
    if (!isDiskFull(asFailure(error, name))) throw error;
  }
  return { [Symbol.dispose]: () => (descriptor === undefined ? undefined : closeSync(descriptor)) };
}

/** Creates a directory that only its owner may enter, and makes its name durable. Throws {@link StorageRefused}. */
export function createDirectory(path: string): void {
  try {
    for (const created of makeDirectories(path, directoryMode)) syncDirectory(dirname(created));
  } catch (error) {
    if (!isSystemError(error)) throw error;
    throw new StorageRefused("unusable", `cannot make directory ${path}: ${inWords(error)}`, { cause: error });
  }
}

/**
 * What is wrong with the permissions of a directory that was there before, in etcd's words; undefined if nothing is, or it
 * is still to be made. As in etcd they are left as they are: they may be meant so.
 */
export function permissionProblem(path: string): string | undefined {
  const found = statSync(path, { throwIfNoEntry: false });
  const mode = (found?.mode ?? directoryMode) & 0o777;
  if (found === undefined || mode === directoryMode) return undefined;
  const [is, wanted] = [`d${lettersOf(mode)}`, `-${lettersOf(directoryMode)}`];
  return (
    `directory ${JSON.stringify(path)} exist, but the permission is "${is}". The recommended permission is "${wanted}" ` +
    "to prevent possible unprivileged access to the data"
  );
}

function lettersOf(mode: number): string {
  return Array.from("rwxrwxrwx", (letter, at) => ((mode >> (8 - at)) & 1 ? letter : "-")).join("");
}

/**
 * Creates an empty file that only its owner may read, if there is none; SQLite gives its companions the same mode. A file
 * that is there is not even opened: closing it again would drop every lock that this process has on it.
 */
export function createFile(path: string): void {
  if (!existsSync(path)) closeSync(openSync(path, "a", fileMode));
}

/** Creates an empty file that only its owner may read; throws if there is one already. */
export function createNewFile(path: string): void {
  closeSync(openSync(path, "wx", fileMode));
}

/** Makes the content of a file durable. */
export function syncFile(path: string): void {
  sync(path, "r+");
}

/** Makes the names in a directory durable. */
export function syncDirectory(path: string): void {
  sync(path, "r");
}

function sync(path: string, flags: "r" | "r+"): void {
  const descriptor = openSync(path, flags);
  try {
    syncDescriptor(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Deletes a database together with its write-ahead log. */
export function removeDatabase(path: string): void {
  for (const companion of ["", "-wal", "-shm", "-journal"]) rmSync(path + companion, { force: true });
}

/** Deletes the state files that the pointer does not name: leftovers of an unfinished defrag, restore or install. */
export function removeStrayStateFiles(dir: string, stateFile: string): readonly string[] {
  const kept = new Set([stateFile, `${stateFile}-wal`, `${stateFile}-shm`, `${stateFile}-journal`]);
  const strays = readdirSync(dir).filter((name) => stateFileOrCompanion.test(name) && !kept.has(name));
  for (const name of strays) rmSync(join(dir, name), { force: true });
  return strays;
}
