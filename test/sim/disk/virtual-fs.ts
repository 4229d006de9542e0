/**
 * The simulator's in-memory file system, which replaces `node:fs` and `node:fs/promises` in the code under test. The content of a database
 * file is held by an open connection (see sqlite.ts). Unsynced data can be lost.
 */
import { constants } from "node:fs";
import type BetterSqlite3 from "better-sqlite3";
import type { RandomStream } from "../world/random.js";
import { forgetNames, nameChanges, namesSynced } from "./directory-entries.js";

/** Content of a database file. */
export interface DatabaseContent {
  connection: BetterSqlite3.Database;
  synchronous: "OFF" | "NORMAL" | "FULL";
  /** Whether a durable commit has synced the directory, including this file's own entry. */
  namesSynced: boolean;
  /** Copies that a power loss may revert to. The first one is durable. */
  copies: Buffer[];
  /** Number of connections that were not closed. The last one to close moves the WAL into the file. */
  openConnections: number;
}

export interface VirtualFile {
  bytes: Buffer;
  synced: boolean;
  /** Earlier contents since the last sync, oldest first. A power loss may revert to one of them. */
  former: Buffer[];
  database: DatabaseContent | undefined;
}

const files = new Map<string, VirtualFile>();
const directories = new Set<string>(["/"]);
const descriptors = new Map<
  number,
  { readonly path: string; readonly file: VirtualFile | undefined; position: number }
>();
let lastDescriptor = 100;
const formerCountMax = 4;

/** Fault-injection settings and hooks, which each run sets. */
export const disk = {
  random: undefined as RandomStream | undefined,
  /** Probability that a commit to a state file is saved as a copy that a power loss may revert to. */
  copyChance: 0,
  /** Throws if the file cannot be written now (full or broken disk). */
  beforeWrite: (_path: string): void => undefined,
  /** Throws if the file cannot be deleted because the power has failed. */
  beforeRemove: (_path: string): void => undefined,
  isLowOnSpace: (_dir: string): boolean => false,
};

/** Deletes all files before the next run. */
export function resetFiles(): void {
  for (const file of files.values()) file.database?.connection.close();
  files.clear();
  directories.clear();
  directories.add("/");
  descriptors.clear();
  forgetNames();
}

export function fileAt(path: string): VirtualFile | undefined {
  return files.get(path);
}

export function createFileAt(path: string): VirtualFile {
  const file: VirtualFile = { bytes: Buffer.alloc(0), synced: false, former: [], database: undefined };
  nameChanges(path, files.get(path));
  files.set(path, file);
  return file;
}

/** Reverts a directory entry after a power loss, to `file` or to no file. */
export function revertEntry(path: string, file: VirtualFile | undefined): void {
  if (file === undefined) files.delete(path);
  else files.set(path, file);
}

export function pathsUnder(dir: string): string[] {
  return [...files.keys()].filter((path) => path.startsWith(`${dir}/`));
}

/** An error with a file system or SQLite error code. */
export class FsError extends Error {
  readonly code: string;
  constructor(code: string, path: string) {
    super(`${code}: ${path}`);
    this.code = code;
  }
}

function requireFile(path: string): VirtualFile {
  const file = files.get(path);
  if (file === undefined) throw new FsError("ENOENT", path);
  return file;
}

/** Returns the current contents of a file. */
export function readContent(path: string): Buffer {
  const file = requireFile(path);
  return file.database === undefined ? file.bytes : file.database.connection.serialize();
}

export { constants };

export function existsSync(path: string | Buffer): boolean {
  return files.has(String(path)) || directories.has(String(path));
}

export function mkdirSync(path: string): void {
  const parts = path.split("/").filter((part) => part !== "");
  for (let count = 1; count <= parts.length; count += 1) directories.add(`/${parts.slice(0, count).join("/")}`);
}

export function readdirSync(path: string): string[] {
  if (!directories.has(path)) throw new FsError("ENOENT", path);
  const prefix = `${path}/`;
  const names = [...files.keys(), ...directories]
    .filter((one) => one.startsWith(prefix))
    .map((one) => one.slice(prefix.length));
  return [...new Set(names.map((name) => name.split("/")[0] ?? name))].toSorted();
}

export function rmSync(name: string | Buffer, options: { force?: boolean; recursive?: boolean } = {}): void {
  const path = String(name);
  if (options.recursive === true) for (const one of pathsUnder(path)) removeFile(one);
  if (options.recursive === true)
    for (const one of directories) if (one === path || one.startsWith(`${path}/`)) directories.delete(one);
  if (files.has(path)) removeFile(path);
  else if (options.force !== true && !directories.has(path)) throw new FsError("ENOENT", path);
}

/** Unlinks a file. A power loss may restore it until the directory is synced. */
function removeFile(path: string): void {
  disk.beforeRemove(path);
  nameChanges(path, files.get(path));
  files.delete(path);
}

export function unlinkSync(path: string): void {
  rmSync(path);
}

export function renameSync(from: string, to: string): void {
  const file = requireFile(from);
  nameChanges(from, file);
  nameChanges(to, files.get(to));
  files.delete(from);
  files.set(to, file);
}

/** The virtual file system has no symbolic links. */
export const realpathSync = { native: (path: string): Buffer => Buffer.from(requireFile(path) && path) };

export function openSync(path: string, flags: string | number = "r"): number {
  const creates = typeof flags === "string" ? /^[aw]/.test(flags) : (flags & constants.O_CREAT) !== 0;
  const exclusive = typeof flags === "string" ? flags.includes("x") : (flags & constants.O_EXCL) !== 0;
  if (exclusive && files.has(path)) throw new FsError("EEXIST", path);
  if (!files.has(path) && !directories.has(path)) {
    if (!creates) throw new FsError("ENOENT", path);
    disk.beforeWrite(path);
    createFileAt(path);
  }
  const file = files.get(path);
  if (typeof flags === "string" && flags.startsWith("w") && file !== undefined) change(file, Buffer.alloc(0));
  lastDescriptor += 1;
  descriptors.set(lastDescriptor, { path, file, position: 0 });
  return lastDescriptor;
}

function opened(descriptor: number): {
  readonly path: string;
  readonly file: VirtualFile | undefined;
  position: number;
} {
  const entry = descriptors.get(descriptor);
  if (entry === undefined) throw new FsError("EBADF", String(descriptor));
  return entry;
}

export function closeSync(descriptor: number): void {
  opened(descriptor);
  descriptors.delete(descriptor);
}

export function fsyncSync(descriptor: number): void {
  const { file, path } = opened(descriptor);
  disk.beforeWrite(path);
  if (file === undefined) {
    namesSynced(path);
    return;
  }
  file.synced = true;
  file.former = [];
  const { database } = file;
  if (database?.openConnections === 0) database.copies = [database.connection.serialize()];
}

export function fdatasync(descriptor: number, done: (error: null) => void): void {
  fsyncSync(descriptor);
  done(null);
}

export function fdatasyncSync(descriptor: number): void {
  fsyncSync(descriptor);
}

/** The optional arguments of `node:fs` reads and writes: offset and length in the buffer, and position in the file. */
type Slice = [offset?: number | undefined, length?: number | undefined, position?: number | null | undefined];

export function readSync(descriptor: number, buffer: Uint8Array, ...slice: Slice): number {
  const [offset = 0, length = buffer.length, position = null] = slice;
  const entry = opened(descriptor);
  const from = position ?? entry.position;
  const bytes = readContent(entry.path);
  const read = bytes.copy(buffer, offset, from, Math.min(bytes.length, from + length));
  if (position === null) entry.position += read;
  return read;
}

export function writeSync(descriptor: number, data: Uint8Array, ...slice: Slice): number {
  const [offset = 0, length = data.length - offset, position = null] = slice;
  const entry = opened(descriptor);
  disk.beforeWrite(entry.path);
  const { file } = entry;
  if (file === undefined) throw new FsError("EISDIR", entry.path);
  const at = position ?? entry.position;
  const chunk = data.subarray(offset, offset + length);
  change(file, at === 0 && length >= file.bytes.length ? Buffer.from(chunk) : patched(file.bytes, chunk, at));
  if (position === null) entry.position += length;
  return length;
}

function patched(bytes: Buffer, chunk: Uint8Array, at: number): Buffer {
  const next = Buffer.alloc(Math.max(bytes.length, at + chunk.length));
  bytes.copy(next);
  next.set(chunk, at);
  return next;
}

function change(file: VirtualFile, bytes: Buffer): void {
  file.former.push(file.bytes);
  if (file.former.length > formerCountMax) file.former.shift();
  file.bytes = bytes;
  file.synced = false;
}

interface VirtualStat {
  readonly size: number;
  isDirectory(): boolean;
  isFile(): boolean;
  isSymbolicLink(): boolean;
}

/** The virtual file system has no symbolic links. */
export function lstatSync(path: string): VirtualStat {
  return statPath(path);
}

export function fstatSync(descriptor: number): VirtualStat {
  return statPath(opened(descriptor).path);
}

export function statSync(path: string, options?: { throwIfNoEntry?: boolean }): VirtualStat | undefined {
  if (options?.throwIfNoEntry === false && !existsSync(path)) return undefined;
  return statPath(path);
}

function statPath(path: string): VirtualStat {
  if (directories.has(path))
    return { size: 0, isDirectory: () => true, isFile: () => false, isSymbolicLink: () => false };
  const { database, bytes } = requireFile(path);
  const pages = (pragma: string): number => Number(database?.connection.pragma(pragma, { simple: true }));
  const size = database === undefined ? bytes.length : pages("page_count") * pages("page_size");
  return { size, isDirectory: () => false, isFile: () => true, isSymbolicLink: () => false };
}

export function readFileSync(path: string): Buffer {
  return readContent(path);
}

export function writeFileSync(path: string, data: Uint8Array): void {
  const descriptor = openSync(path, "w");
  writeSync(descriptor, data, 0, data.length, 0);
  closeSync(descriptor);
}

/** The subset of `FileHandle` that the code under test uses. */
class VirtualHandle {
  readonly fd: number;
  constructor(descriptor: number) {
    this.fd = descriptor;
  }
  async read(buffer: Uint8Array, ...slice: Slice): Promise<{ bytesRead: number; buffer: Uint8Array }> {
    return { bytesRead: readSync(this.fd, buffer, ...slice), buffer };
  }
  async write(data: Uint8Array, ...slice: Slice): Promise<{ bytesWritten: number }> {
    return { bytesWritten: writeSync(this.fd, data, ...slice) };
  }
  async writeFile(data: Uint8Array): Promise<void> {
    writeSync(this.fd, data);
  }
  async stat(): Promise<VirtualStat> {
    return fstatSync(this.fd);
  }
  async sync(): Promise<void> {
    fsyncSync(this.fd);
  }
  async datasync(): Promise<void> {
    fsyncSync(this.fd);
  }
  async close(): Promise<void> {
    closeSync(this.fd);
  }
}

export async function open(path: string, flags?: string): Promise<VirtualHandle> {
  return new VirtualHandle(openSync(path, flags));
}

export async function stat(path: string): Promise<VirtualStat> {
  return statPath(path);
}

export async function rm(path: string, options?: { force?: boolean; recursive?: boolean }): Promise<void> {
  rmSync(path, options);
}

export async function readdir(path: string): Promise<string[]> {
  return readdirSync(path);
}

export async function mkdir(path: string): Promise<void> {
  mkdirSync(path);
}

export async function readFile(path: string): Promise<Buffer> {
  return readContent(path);
}

export async function writeFile(path: string, data: Uint8Array): Promise<void> {
  writeFileSync(path, data);
}

export function copyFileSync(from: string, to: string): void {
  writeFileSync(to, readFileSync(from));
}

export function mkdtempSync(prefix: string): string {
  mkdirSync(`${prefix}1`);
  return `${prefix}1`;
}

export async function rename(from: string, to: string): Promise<void> {
  renameSync(from, to);
}

/** A stopping member calls this to decide whether to merge its key index. */
export function statfsSync(dir: string): { readonly bavail: number; readonly blocks: number; readonly bsize: number } {
  return { bavail: disk.isLowOnSpace(dir) ? 0 : 2 ** 30, blocks: 2 ** 30, bsize: 4096 };
}

/** Always reports plenty of space. Disks are full only when the nemesis injects that fault. */
export async function statfs(): Promise<{ readonly bavail: number; readonly blocks: number; readonly bsize: number }> {
  return { bavail: 2 ** 30, blocks: 2 ** 30, bsize: 4096 };
}

/** Only offline commands call these, and none runs in the simulator. */
export function accessSync(): never {
  throw new Error("the simulated disk has no permissions");
}

export function chmodSync(): never {
  return accessSync();
}

/** Only files of several megabytes are freed in steps, and the simulator's files are smaller. */
export function ftruncateSync(): never {
  throw new Error("the simulated disk cannot truncate files");
}

export function ftruncate(): never {
  return ftruncateSync();
}

export function truncateSync(): never {
  return ftruncateSync();
}
