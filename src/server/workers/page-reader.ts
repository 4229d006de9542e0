/**
 * Reads the bytes of a live database as of one SQLite commit, without writing a copy. The code follows the "Reader Algorithm" of SQLite's
 * file format (https://sqlite.org/fileformat2.html#walread). Each page comes from the last write-ahead log (WAL) frame that holds the page,
 * ignoring frames after the commit. If there is no such frame, the page comes from the database file.
 *
 * While the reader is in use, a SQLite connection must hold a read transaction on the same commit. SQLite then gives two guarantees
 * (https://sqlite.org/wal.html#concurrency). First, no checkpoint overwrites a page that this reader takes from the database file. Second,
 * the WAL is not reset while this reader uses it. The reader is therefore correct regardless of when checkpoints run or how far they get.
 */
import { read } from "node:fs";
import { frameHeaderBytes, walHeaderBytes } from "../sqlite/database.js";
import { journalModeOffsets } from "../sqlite/journal-mode.js";
import type { CommitPages } from "../state/types.js";

/**
 * File descriptors of a database and its WAL. Close them only after the last SQLite connection has closed, because closing a file drops all
 * of the process's locks on that file.
 */
export interface DatabaseFiles {
  readonly database: number;
  readonly wal: number;
}

export const pageBytes = 4096;
const frameBytes = frameHeaderBytes + pageBytes;
/** Location of the salt, which is stored in the WAL's header and in every frame. The salt changes when the WAL is reset. */
const salt = { inWalHeader: 16, inFrame: 8, bytes: 8 } as const;
const framesPerRead = 256;
/** SQLite uses the page at 1 GiB for locks and never writes it. */
const lockBytePage = 2 ** 30 / pageBytes + 1;

interface WalIndex {
  readonly salt: Buffer;
  /** Maps each page number to the page's last frame. Frames are counted from 0. */
  readonly frames: ReadonlyMap<number, number>;
}

export class PageReader {
  readonly #files: DatabaseFiles;
  readonly #commit: CommitPages;
  readonly #inFlight = new Set<Promise<void>>();
  #index: Promise<WalIndex> | undefined;

  constructor(files: DatabaseFiles, commit: CommitPages) {
    this.#files = files;
    this.#commit = commit;
  }

  /**
   * Fills `target` with the bytes at `position`. The whole range must lie inside the database. In the returned bytes, the database header
   * specifies rollback journal mode, so that the copy can be opened on read-only media. Rejects on a system error, or if the files do not
   * contain the commit.
   */
  read(target: Uint8Array, position: number): Promise<void> {
    const reading = this.#read(target, position).finally(() => this.#inFlight.delete(reading));
    this.#inFlight.add(reading);
    return reading;
  }

  /** Resolves when no read is using the descriptors. */
  async idle(): Promise<void> {
    await Promise.allSettled(this.#inFlight);
  }

  async #read(target: Uint8Array, position: number): Promise<void> {
    this.#index ??= this.#indexWal();
    const index = await this.#index;
    // The file may be shorter than the database: new pages are only in the WAL until a checkpoint.
    const fileEnd = position + (await readAt(this.#files.database, target, position));
    const end = position + target.length;
    const overlays: Promise<void>[] = [];
    for (let page = Math.floor(position / pageBytes) + 1; (page - 1) * pageBytes < end; page += 1) {
      const start = (page - 1) * pageBytes;
      const [from, to] = [Math.max(start, position), Math.min(start + pageBytes, end)];
      if (to <= fileEnd && !index.frames.has(page)) continue;
      overlays.push(this.#overlay(index, page, target.subarray(from - position, to - position), from - start));
    }
    for (const outcome of await Promise.allSettled(overlays)) if (outcome.status === "rejected") throw outcome.reason;
    for (const offset of journalModeOffsets) if (offset >= position && offset < end) target[offset - position] = 1;
  }

  /**
   * Fills `part` from a page's WAL frame, starting at `offset` within the page. The lock-byte page may be absent from both the WAL and the
   * database file; in that case `part` is filled with zeros.
   */
  async #overlay(index: WalIndex, page: number, part: Uint8Array, offset: number): Promise<void> {
    const number = index.frames.get(page);
    if (number === undefined) {
      if (page !== lockBytePage) throw new Error(`page ${page} is neither in the database file nor in its WAL`);
      part.fill(0);
      return;
    }
    const frame = Buffer.allocUnsafe(frameBytes);
    await this.#readWal(frame, walHeaderBytes + number * frameBytes);
    if (pageOfFrame(frame, index.salt) !== page)
      throw new Error(`WAL frame ${number + 1} was overwritten while it was still needed`);
    part.set(frame.subarray(frameHeaderBytes + offset, frameHeaderBytes + offset + part.length));
  }

  async #indexWal(): Promise<WalIndex> {
    const { walFrames } = this.#commit;
    const frames = new Map<number, number>();
    const header = Buffer.alloc(walHeaderBytes);
    if (walFrames > 0) await this.#readWal(header, 0);
    const index = { frames, salt: header.subarray(salt.inWalHeader, salt.inWalHeader + salt.bytes) };
    const buffer = Buffer.allocUnsafeSlow(Math.min(walFrames, framesPerRead) * frameBytes);
    for (let first = 0; first < walFrames; first += framesPerRead) {
      const count = Math.min(framesPerRead, walFrames - first);
      await this.#readWal(buffer.subarray(0, count * frameBytes), walHeaderBytes + first * frameBytes);
      for (let at = 0; at < count; at += 1) {
        frames.set(pageOfFrame(buffer.subarray(at * frameBytes), index.salt), first + at);
      }
    }
    return index;
  }

  async #readWal(target: Uint8Array, position: number): Promise<void> {
    const bytes = await readAt(this.#files.wal, target, position);
    if (bytes < target.length)
      throw new Error(`the WAL is too short: expected at least ${this.#commit.walFrames} frames`);
  }
}

/** Returns the page number in a frame's header. Throws if the frame's salt shows that it belongs to a different generation of the WAL. */
function pageOfFrame(frame: Buffer, expectedSalt: Buffer): number {
  if (expectedSalt.compare(frame, salt.inFrame, salt.inFrame + salt.bytes) !== 0) {
    throw new Error("a WAL frame has the wrong salt: it does not match the WAL header");
  }
  return frame.readUInt32BE(0);
}

/** Resolves to the number of bytes read, which is less than the length of `target` only at the end of the file. */
async function readAt(descriptor: number, target: Uint8Array, position: number): Promise<number> {
  let total = 0;
  while (total < target.length) {
    const offset = total;
    const bytes = await new Promise<number>((resolve, reject) => {
      read(descriptor, target, offset, target.length - offset, position + offset, (error, count) =>
        error === null ? resolve(count) : reject(error),
      );
    });
    if (bytes === 0) break;
    total += bytes;
  }
  return total;
}
