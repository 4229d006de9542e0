/**
 * Files and directories at rest: what kind each is, where the current state of a member is, and how a snapshot is copied and
 * checked.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import { closeSync, existsSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { basename, join } from "node:path";
import { syncHandle } from "../../base/disk-sync.js";
import { logFile } from "../raft-log/log-store.js";
import { hasWal } from "../sqlite/at-rest.js";
import { followLink } from "../sqlite/files.js";
import { applicationId } from "../sqlite/migrations.js";

/** Why a file or a directory at rest was not worked on. Nothing was changed. */
export type OfflineReason =
  /** A file of etcd's own store, bbolt, which this program reads and does not write. */
  | "bbolt"
  /** No such file or directory, or one that is in the way. */
  | "place"
  /** No state of litecd, or a damaged one. */
  | "damaged"
  /** What is asked for does not exist here: WAL files, other storage versions. */
  | "unsupported";

/** The message says what is wrong, in etcd's words where etcd has some. */
export class OfflineRefused extends Error {
  override readonly name = "OfflineRefused";
  readonly reason: OfflineReason;

  constructor(reason: OfflineReason, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.reason = reason;
  }
}

const digestBytes = 32;
/** Databases come in whole pages of at least this; what is over must be the digest. */
const pageBytesMin = 512;
const chunkBytes = 1024 * 1024;

export interface CopyOptions {
  readonly from: string;
  readonly hashCheck: "check" | "skip";
  readonly onProgress: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /**
   * Called when the source is open and long enough. Says where to write: a file that must not exist, and that only its owner may
   * read. Nowhere if undefined; then the digest is checked all the same.
   */
  readonly prepare: () => string | undefined;
}

/** Whether a file of this size is a snapshot with its digest, and not a copy of the database alone. */
export function hasDigest(sizeBytes: number): boolean {
  return sizeBytes % pageBytesMin === digestBytes;
}

/**
 * Copies the database out of a snapshot file and checks the SHA-256 digest behind it. Durable when it resolves. Rejects with
 * OfflineRefused in etcd's words, and with the system's errors.
 */
export async function copyDatabase({ from, hashCheck, onProgress, prepare }: CopyOptions): Promise<void> {
  await using source = await open(from, "r");
  const { size } = await source.stat();
  if (size < digestBytes) throw new OfflineRefused("damaged", `seek ${from}: invalid argument`);
  const to = prepare();
  const isDigested = hasDigest(size);
  if (!isDigested && hashCheck === "check") {
    throw new OfflineRefused("damaged", "snapshot missing hash but --skip-hash-check=false");
  }
  const databaseBytes = isDigested ? size - digestBytes : size;
  if (to === undefined && hashCheck === "skip") return;
  await using target = to === undefined ? undefined : await open(to, "wx", 0o600);
  const digest = await copyBytes(source, target, { from, databaseBytes, onProgress });
  if (target !== undefined) await syncHandle(target);
  if (!isDigested || hashCheck === "skip") return;
  const stored = await bytesAt(source, from, { at: databaseBytes, length: digestBytes });
  if (timingSafeEqual(stored, digest)) return;
  throw new OfflineRefused("damaged", `expected sha256 ${decimal(stored)}, got ${decimal(digest)}`);
}

interface Copying {
  readonly from: string;
  readonly databaseBytes: number;
  readonly onProgress: CopyOptions["onProgress"];
}

/** Returns the digest of what was copied. */
async function copyBytes(source: FileHandle, target: FileHandle | undefined, copying: Copying): Promise<Buffer> {
  const { from, databaseBytes, onProgress } = copying;
  const hash = createHash("sha256");
  for (let done = 0; done < databaseBytes; ) {
    const chunk = await bytesAt(source, from, { at: done, length: Math.min(chunkBytes, databaseBytes - done) });
    hash.update(chunk);
    await target?.writeFile(chunk); // at the file's position: appends
    done += chunk.length;
    onProgress?.(done, databaseBytes);
  }
  return hash.digest();
}

async function bytesAt(source: FileHandle, from: string, part: { at: number; length: number }): Promise<Buffer> {
  const bytes = Buffer.alloc(part.length);
  let done = 0;
  while (done < part.length) {
    const { bytesRead } = await source.read(bytes, done, part.length - done, part.at + done);
    if (bytesRead === 0) throw new OfflineRefused("damaged", `read ${from}: unexpected EOF`);
    done += bytesRead;
  }
  return bytes;
}

/** As Go prints a slice of bytes. */
function decimal(bytes: Uint8Array): string {
  return `[${bytes.join(" ")}]`;
}

/** Files are told by magic numbers, before anything opens them as databases. */
const sqliteMagic = "SQLite format 3\0";
const applicationIdAt = 68;
/** bbolt's first page is a meta page: 16 bytes of page header, then this number, in the machine's byte order. */
const bboltMagicAt = 16;
const bboltMagic = 0xed0cdaed;
const headBytes = 100;

/** Throws OfflineRefused unless the file is a database of litecd, and the system's error if it cannot be opened. */
export function assertOurFile(path: string): void {
  // Before its first checkpoint, a database has its application id only in the WAL. Opening it checks the id in any case.
  const isOurs = !statSync(path).isDirectory() && (isOurFile(path) || hasWal(path));
  if (!isOurs || isLog(path)) throw new OfflineRefused("damaged", "invalid database");
}

/** A member's Raft log, which must not be opened without the directory's lock. */
function isLog(path: string): boolean {
  return basename(followLink(path)) === logFile && !hasDigest(statSync(path).size);
}

/** Throws like {@link isBboltFile}. */
export function isOurFile(path: string): boolean {
  const head = headOf(path);
  return (
    head.length >= headBytes &&
    head.toString("latin1", 0, sqliteMagic.length) === sqliteMagic &&
    head.readUInt32BE(applicationIdAt) === applicationId
  );
}

/** Whether it is a file of etcd's own. Throws OfflineRefused for a directory, and the system's error if it cannot be opened. */
export function isBboltFile(path: string): boolean {
  const head = headOf(path);
  if (head.length < bboltMagicAt + 4) return false;
  if (head.readUInt32BE(bboltMagicAt) === bboltMagic) {
    throw new OfflineRefused(
      "unsupported",
      `${path} was written by an etcd on a big-endian machine; it reads it only there`,
    );
  }
  return head.readUInt32LE(bboltMagicAt) === bboltMagic;
}

/** Where etcd has its database inside a data directory. */
export function etcdFileOf(dataDir: string): string {
  return join(dataDir, "member", "snap", "db");
}

/** The directory of a member inside a data directory. Throws OfflineRefused if there is none of litecd. */
export function memberDirectory(dataDir: string): string {
  const dir = join(dataDir, "member");
  if (holdsMember(dir)) return dir;
  const bbolt = etcdFileOf(dataDir);
  if (existsSync(bbolt)) {
    throw new OfflineRefused("bbolt", `${bbolt} is a bbolt database of an etcd; use etcd's own etcdutl for it`);
  }
  // etcd's words, since scripts look for them; ours would be another file.
  throw new OfflineRefused("place", `stat ${bbolt}: no such file or directory`);
}

function headOf(path: string): Buffer {
  const descriptor = openSync(path, "r");
  try {
    const head = Buffer.alloc(headBytes);
    if (fstatSync(descriptor).isDirectory()) throw new OfflineRefused("place", `read ${path}: is a directory`);
    return head.subarray(0, readSync(descriptor, head, 0, headBytes, 0));
  } finally {
    closeSync(descriptor);
  }
}

/** Whether a directory holds a member's log. */
export function holdsMember(dir: string): boolean {
  return existsSync(join(dir, logFile));
}
