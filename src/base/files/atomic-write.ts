/**
 * Atomic file writes through a temporary file and a rename. Symlinks are preserved. Pipes, terminals and devices are written directly,
 * because they must not be replaced by a regular file.
 */
import { constants } from "node:fs";
import { type FileHandle, lstat, open, readlink, rename, rm, stat } from "node:fs/promises";
import { dirname, isAbsolute } from "node:path";
import { errorCode } from "../error-values.js";
import { nodeCrypto } from "../lazy-builtins.js";
import { syncFolder, syncHandle } from "./disk-sync.js";

/**
 * Calls `work` to write the temporary file `name` + `suffix`, and then renames that file to `name`. On failure, removes the temporary file,
 * leaves any existing file unchanged and rejects with the system error. `name` need not be valid UTF-8. If `name` is a pipe, the call waits
 * for a reader. If two calls use the same temporary file at once, the earlier one fails.
 */
export async function writeAtomically<T>(
  name: string | Buffer,
  suffix: string,
  work: (pendingFile: PendingFile) => Promise<T>,
) {
  const given = Buffer.from(name as string);
  if (await isSpecialFile(given)) return writeDirectly(given, work);
  const destination = await followSymlinks(given);
  const tempPath = Buffer.concat([destination, Buffer.from(suffix)]);
  const file = await openTemporaryFile(tempPath);
  let isOwn: boolean | undefined;
  try {
    const result = await work(toPendingFile(file, tempPath, () => file.datasync()));
    await syncHandle(file);
    isOwn = await isAt(file, tempPath);
    if (!isOwn) throw replacedError(tempPath, destination);
    const { size } = await file.stat();
    await file.close();
    const privatePath = Buffer.concat([parentDirectory(tempPath), Buffer.from(`/.${nodeCrypto().randomUUID()}.part`)]);
    await rename(tempPath, privatePath);
    isOwn = false;
    await publish(privatePath, { tempPath, destination, size });
    await syncFolder(parentDirectory(destination), "if permitted");
    return result;
  } catch (error) {
    // A failure of the cleanup must not hide the first error.
    isOwn ??= await isAt(file, tempPath).catch(() => false);
    await file.close();
    if (isOwn) await rm(tempPath, { force: true });
    throw error;
  }
}

/**
 * Checks the file again under a name that no other writer uses, because it may have been replaced just before it got that name. The size
 * identifies it here: some file systems cannot rename an open file, or change the inode number in a rename.
 */
async function publish(
  privatePath: Buffer,
  { tempPath, destination, size }: { readonly tempPath: Buffer; readonly destination: Buffer; readonly size: number },
): Promise<void> {
  try {
    if ((await lstat(privatePath)).size !== size) throw replacedError(tempPath, destination);
    await rename(privatePath, destination);
  } catch (error) {
    await rm(privatePath, { force: true });
    // Messages name the temporary file, as etcdctl's do.
    throw Object.assign(error as Error, { path: tempPath.toString() });
  }
}

/** Whether `path` still names the open file. Another writer cannot tell a temporary file in use from a leftover, and replaces it. */
async function isAt(file: FileHandle, path: Buffer): Promise<boolean> {
  try {
    return (await file.stat({ bigint: true })).ino === (await lstat(path, { bigint: true })).ino;
  } catch (error) {
    if (errorCode(error) === "ENOENT") return false;
    throw error;
  }
}

/** Has the fields of a system error, so that callers report it like any other failed rename. */
function replacedError(tempPath: Buffer, destination: Buffer): Error {
  const fields = { code: "ESTALE", syscall: "rename", path: tempPath.toString(), dest: destination.toString() };
  return Object.assign(new Error("another process replaced or removed the temporary file"), fields);
}

/** A file that is being written. */
export interface PendingFile {
  /** Path of the temporary file, or undefined when writing directly to a pipe or device. */
  readonly tempPath: Buffer | undefined;
  readonly write: (data: string | Uint8Array) => Promise<void>;
  /** Syncs the data written so far, so that the final sync is fast. */
  readonly sync: () => Promise<void>;
}

/** Bytes written between fsyncs. One large fsync at the end could block the Raft log writes of a member on the same disk for seconds. */
const syncBytes = 2 * 1024 * 1024;

/** File mode that allows access only to the owner, because the files contain keys, values and possibly secrets. */
const ownerOnly = 0o600;

/**
 * Creates the temporary file, replacing any regular file that a killed process left at that path. Throws if anything else, such as a
 * symlink, is at that path.
 */
async function openTemporaryFile(tempPath: Buffer): Promise<FileHandle> {
  // Ignore errors from `lstat`. Usually the file does not exist, and `open` reports any other problem.
  const found = await lstat(tempPath).catch(() => undefined);
  if (found?.isFile() === true) await rm(tempPath, { force: true });
  return open(tempPath, "wx", ownerOnly);
}

async function writeDirectly<T>(name: Buffer, work: (pendingFile: PendingFile) => Promise<T>): Promise<T> {
  const file = await open(name, constants.O_WRONLY);
  try {
    const hasDisk = (await file.stat()).isBlockDevice();
    const result = await work(toPendingFile(file, undefined, () => (hasDisk ? file.datasync() : Promise.resolve())));
    if (hasDisk) await syncHandle(file);
    return result;
  } finally {
    await file.close();
  }
}

function toPendingFile(file: FileHandle, tempPath: Buffer | undefined, sync: PendingFile["sync"]): PendingFile {
  let unsyncedBytes = 0;
  const write: PendingFile["write"] = async (data) => {
    // `FileHandle.writeFile` writes at the current position, so it appends.
    await file.writeFile(data);
    unsyncedBytes += data.length;
    if (unsyncedBytes < syncBytes) return;
    unsyncedBytes = 0;
    await sync();
  };
  return { tempPath, write, sync };
}

/** Whether the path exists and is neither a regular file nor a directory. */
async function isSpecialFile(name: Buffer): Promise<boolean> {
  try {
    const found = await stat(name);
    return !found.isFile() && !found.isDirectory();
  } catch (error) {
    // Throw on a symlink loop, because `followSymlinks` would never return. Any other error either means that the file is new, or will
    // recur when the temporary file is opened.
    if (errorCode(error) === "ELOOP") throw error;
    return false;
  }
}

/** Follows symlinks and returns the final target, which need not exist. */
async function followSymlinks(name: Buffer): Promise<Buffer> {
  let target: Buffer;
  try {
    target = await readlink(name, { encoding: "buffer" });
  } catch (error) {
    // EIO may mean that the path is a symlink that cannot be read. Throw, or the rename would replace that symlink. Other errors mean that
    // there is no link to follow.
    if (errorCode(error) === "EIO") throw error;
    return name;
  }
  // Do not normalize the path, because the meaning of `..` depends on symlinks.
  const start = isAbsolute(target.toString("latin1")) ? [] : [parentDirectory(name), Buffer.from("/")];
  return followSymlinks(Buffer.concat([...start, target]));
}

function parentDirectory(name: Buffer): Buffer {
  return Buffer.from(dirname(name.toString("latin1")), "latin1");
}
