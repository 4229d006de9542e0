/**
 * Writes files that are complete whenever they have their name. A link stays a link, and what is no regular file is written into:
 * a pipe, a terminal or a disk must not be replaced by a file.
 */
import { constants } from "node:fs";
import { type FileHandle, lstat, open, readlink, rename, rm, stat } from "node:fs/promises";
import { dirname, isAbsolute } from "node:path";
import { syncHandle } from "./disk-sync.js";

/**
 * Lets `work` write a draft, which gets its name when `work` is done. If anything rejects, a file that was there is as it was, and
 * no part is left. `name` may be bytes that are no text; with `suffix` behind it, it is the name of the part. A pipe waits for its
 * reader. Rejects with the system's errors.
 */
export async function writeWhole<T>(name: string | Buffer, suffix: string, work: (draft: Draft) => Promise<T>) {
  const given = Buffer.from(name as string);
  if (await isStream(given)) return writeInto(given, work);
  const place = await behindLinks(given);
  const part = Buffer.concat([place, Buffer.from(suffix)]);
  const file = await openPart(part);
  try {
    const result = await work(draftOf(file, part));
    await syncHandle(file);
    await file.close();
    await rename(part, place);
    await syncFolder(folderOf(place));
    return result;
  } catch (error) {
    await file.close();
    await rm(part, { force: true });
    throw error;
  }
}

/** A file that is being written. */
export interface Draft {
  /** Where the bytes are until the file has its name; undefined if they go into a pipe or a device at once. */
  readonly part: Buffer | undefined;
  readonly write: (data: string | Uint8Array) => Promise<void>;
  /** Writes out what was written so far, so that the final sync has little left to do. */
  readonly sync: () => Promise<void>;
}

/** The files hold keys, values and perhaps secrets. */
const ownerOnly = 0o600;

/** Replaces a part that a killed process has left. Anything else of that name stays, and is an error. */
async function openPart(part: Buffer): Promise<FileHandle> {
  // Usually there is none. Any other error recurs in `open`, which reports it.
  const found = await lstat(part).catch(() => undefined);
  if (found?.isFile() === true) await rm(part, { force: true });
  return open(part, "wx", ownerOnly);
}

async function writeInto<T>(name: Buffer, work: (draft: Draft) => Promise<T>): Promise<T> {
  const file = await open(name, constants.O_WRONLY);
  try {
    const hasDisk = (await file.stat()).isBlockDevice();
    const draft = draftOf(file, undefined);
    const result = await work(hasDisk ? draft : { ...draft, sync: () => Promise.resolve() });
    if (hasDisk) await syncHandle(file);
    return result;
  } finally {
    await file.close();
  }
}

function draftOf(file: FileHandle, part: Buffer | undefined): Draft {
  // `writeFile` of an open file writes at its position, and so appends.
  return { part, write: (data) => file.writeFile(data), sync: () => file.datasync() };
}

/** Whether the name is that of something that is neither a file nor a folder. */
async function isStream(name: Buffer): Promise<boolean> {
  try {
    const found = await stat(name);
    return !found.isFile() && !found.isDirectory();
  } catch (error) {
    // A new file, or a path that cannot be reached, which opening the part reports. A loop of links would never be resolved.
    if (codeOf(error) === "ELOOP") throw error;
    return false;
  }
}

/** The name that links lead to, whether it exists or not. */
async function behindLinks(name: Buffer): Promise<Buffer> {
  let target: Buffer;
  try {
    target = await readlink(name, { encoding: "buffer" });
  } catch (error) {
    // Treating an unreadable link as a plain name would replace the link. For the other errors there is no link to follow.
    if (codeOf(error) === "EIO") throw error;
    return name;
  }
  // The path is not normalized: where `..` leads depends on links.
  const start = isAbsolute(target.toString("latin1")) ? [] : [folderOf(name), Buffer.from("/")];
  return behindLinks(Buffer.concat([...start, target]));
}

function folderOf(name: Buffer): Buffer {
  return Buffer.from(dirname(name.toString("latin1")), "latin1");
}

/** A new name is durable once its folder is. Windows cannot open a folder. */
async function syncFolder(name: Buffer): Promise<void> {
  if (process.platform === "win32") return;
  try {
    await using folder = await open(name, "r");
    await syncHandle(folder);
  } catch (error) {
    if (!unsyncedFolders.includes(codeOf(error))) throw error;
  }
}

/** Errors for folders that may be written but not read, and of file systems that cannot sync a folder. */
const unsyncedFolders: readonly unknown[] = ["EACCES", "EPERM", "EINVAL", "ENOTSUP", "EISDIR"];

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}
