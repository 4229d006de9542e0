/**
 * File syncs that survive a power cut. Every sync that durability depends on goes through this module.
 *
 * On macOS, fsync and fdatasync only move data to the drive's volatile cache. Flushing that cache takes fcntl(F_FULLFSYNC). Node and Deno
 * issue that call in their sync functions. Bun does not, so under Bun this module issues it after each sync. SQLite's own syncs are covered
 * by `PRAGMA fullfsync`.
 */
import { fdatasync, fdatasyncSync, fsyncSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { constants } from "node:os";
import { errorCode } from "../error-values.js";

/** Makes the content and metadata of a file, or the names in a directory, durable. Throws the system's error. */
export function syncDescriptor(descriptor: number): void {
  fsyncSync(descriptor);
  flushDriveCache(descriptor);
}

/** Like {@link syncDescriptor}, but skips metadata that is not needed to read the content. */
export function syncData(descriptor: number): void {
  fdatasyncSync(descriptor);
  flushDriveCache(descriptor);
}

/**
 * Runs {@link syncData} in the thread pool. The descriptor must stay open until `done` is called. With Bun on macOS, the final flush of the
 * drive's cache still blocks the calling thread.
 */
export function syncDataAsync(descriptor: number, done: (error: Error | null) => void): void {
  fdatasync(descriptor, (error) => done(error ?? tryFlushDriveCache(descriptor)));
}

/**
 * Like {@link syncDescriptor}, for a `FileHandle`. Runs in the thread pool. With Bun on macOS, the final flush of the drive's cache still
 * blocks the calling thread.
 */
export async function syncHandle(file: FileHandle): Promise<void> {
  await file.sync();
  flushDriveCache(file.fd);
}

/**
 * Syncs a directory to make a rename durable. Skipped on Windows, which cannot open directories, and on file systems that cannot sync them
 * (SMB, some FUSE). "if permitted" also skips a directory that is writable but not readable.
 */
export async function syncFolder(name: string | Buffer, mode?: "if permitted"): Promise<void> {
  if (process.platform === "win32") return;
  try {
    await using folder = await open(name, "r");
    await syncHandle(folder);
  } catch (error) {
    const ignored = ["EINVAL", "ENOTSUP", "ENOSYS", "EISDIR", ...(mode === undefined ? [] : ["EACCES", "EPERM"])];
    if (!ignored.includes(errorCode(error))) throw error;
  }
}

/** The part of `bun:ffi` that is used here. */
interface Ffi {
  readonly dlopen: (
    library: string,
    functions: Readonly<Record<string, { readonly args: readonly string[]; readonly returns: string }>>,
  ) => { readonly symbols: { fcntl(descriptor: number, command: number): number; __error(): number } };
  readonly read: { i32(pointer: number, offset: number): number };
}

/** F_FULLFSYNC in macOS's <sys/fcntl.h>. */
const fullSyncCommand = 51;

/**
 * Errors from file systems that lack F_FULLFSYNC, such as SMB mounts. They are ignored, because an ordinary sync is the best available
 * there.
 */
const unsupported: readonly string[] = ["ENOTSUP", "EOPNOTSUPP", "ENOTTY", "EINVAL", "ENODEV"];

/** Issues F_FULLFSYNC and returns errno, or 0. Loaded on first use. */
let fullSync: ((descriptor: number) => number) | undefined;

function flushDriveCache(descriptor: number): void {
  const error = tryFlushDriveCache(descriptor);
  if (error !== null) throw error;
}

function tryFlushDriveCache(descriptor: number): Error | null {
  if (process.platform !== "darwin" || process.versions["bun"] === undefined) return null;
  fullSync ??= loadFullSync();
  let errno = fullSync(descriptor);
  // A signal interrupted the call before it completed.
  while (errno === constants.errno.EINTR) errno = fullSync(descriptor);
  if (errno === 0) return null;
  const code = Object.entries(constants.errno).find(([, number]) => number === errno)?.[0] ?? "EIO";
  if (unsupported.includes(code)) return null;
  const error = new Error(`${code}: cannot flush the drive's cache, fcntl`);
  return Object.assign(error, { code, errno: -errno, syscall: "fcntl" });
}

function loadFullSync(): (descriptor: number) => number {
  const { dlopen, read } = process.getBuiltinModule("bun:ffi") as Ffi;
  // fcntl is variadic, and the FFI cannot pass variadic arguments on arm64. The call still works, because F_FULLFSYNC needs only the two
  // fixed arguments.
  const { symbols } = dlopen("/usr/lib/libSystem.B.dylib", {
    fcntl: { args: ["i32", "i32"], returns: "i32" },
    __error: { args: [], returns: "ptr" },
  });
  // The address of this thread's errno. It is safe to cache, because each thread has its own instance of this module.
  const errno = symbols["__error"]();
  return (descriptor) => (symbols.fcntl(descriptor, fullSyncCommand) === -1 ? read.i32(errno, 0) || -1 : 0);
}
