/**
 * The sentinel: a small file that records the last durable log position and this member's latest vote. SQLite treats a corrupt WAL as a
 * torn write and silently drops the end of the WAL. The sentinel makes that loss detectable. It is written after each append and is never
 * ahead of the log. If the log ends before the sentinel's position, entries have been lost.
 *
 * The sentinel also records the commit index, before the results of each applied batch are reported. A killed member therefore knows which
 * entries it has served as committed, although the state commits much less often.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, readSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import { syncDescriptor } from "../../base/files/disk-sync.js";
import { invariant } from "../../base/invariant.js";
import type { HardState } from "../raft/types.js";
import { crc32, decodeId, encodeId, positionMax } from "../sqlite/checksum.js";
import { syncDirectory } from "../sqlite/data-directory-files.js";
import { asFailure, StorageFailure } from "../sqlite/storage-errors.js";

/**
 * File layout: the log position, the ballot (term and vote) and the commit index, each with its own checksum. The files of earlier releases
 * end after the first or the second part.
 */
const positionBytes = 16;
const ballotBytes = 18;
const commitBytes = 10;
const commitAt = positionBytes + ballotBytes;
const checksumBytes = 4;
const termBytes = 6;

/** The index and term of a log entry. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

/** This member's current term and its vote in that term. */
export type Ballot = Pick<HardState, "term" | "vote">;

export interface SentinelRecord extends LogPosition {
  /** Undefined if the file has no ballot, because an older version wrote it. */
  readonly ballot: Ballot | undefined;
  /** At most `index`. Undefined if an older version wrote the file. */
  readonly commit: number | undefined;
}

/** An open sentinel file. The instance owns the file descriptor, so it must be closed. */
export class Sentinel {
  readonly path: string;
  readonly #descriptor: number;
  readonly #buffer = Buffer.alloc(commitAt + commitBytes);
  readonly #position = this.#buffer.subarray(0, positionBytes);
  readonly #ballot = this.#buffer.subarray(positionBytes, commitAt);
  readonly #commit = this.#buffer.subarray(commitAt);
  /** The commit index for the next write, which records no more than its position. */
  commit = 0;

  /** Throws StorageFailure. */
  constructor(path: string, access: "readWrite" | "readOnly" = "readWrite") {
    this.path = path;
    // No O_TRUNC or O_APPEND: the file is overwritten in place.
    const flags = access === "readOnly" ? "r" : constants.O_RDWR | constants.O_CREAT;
    this.#descriptor = this.#io(() => openSync(path, flags, 0o600));
  }

  /** Returns the record, or undefined if none was written. Throws StorageFailure if the file is corrupt. */
  read(): SentinelRecord | undefined {
    const size = fstatSync(this.#descriptor).size;
    if (size === 0) return undefined;
    const read = readSync(this.#descriptor, this.#buffer, 0, this.#buffer.length, 0);
    // After a power failure during `create`, some file systems keep the file's length without its data.
    if (this.#buffer.subarray(0, read).every((byte) => byte === 0)) return undefined;
    const hasBallot = read > positionBytes;
    const hasCommit = read > commitAt && this.#commit.some((byte) => byte !== 0);
    const parts = [this.#position, ...(hasBallot ? [this.#ballot] : []), ...(hasCommit ? [this.#commit] : [])];
    if (![positionBytes, commitAt, this.#buffer.length].includes(read) || !parts.every(hasValidChecksum)) {
      throw new StorageFailure("corrupt", `${this.path} is damaged; replace this member`);
    }
    const [index, term] = [this.#position.readUIntLE(0, termBytes), this.#position.readUIntLE(termBytes, termBytes)];
    const commit = hasCommit ? this.#commit.readUIntLE(0, termBytes) : undefined;
    return { index, term, ballot: hasBallot ? this.#readBallot() : undefined, commit };
  }

  /** Records the log position and the ballot. Does not fsync: a power failure may leave an older record, which is harmless. */
  write({ index, term }: LogPosition, ballot: Ballot): void {
    invariant(index < positionMax && term < positionMax, "the log index and term must fit in the sentinel file", {
      index,
      term,
    });
    this.#position.writeUIntLE(index, 0, termBytes);
    this.#position.writeUIntLE(term, termBytes, termBytes);
    writeChecksum(this.#position);
    this.#ballot.writeUIntLE(ballot.term, 0, termBytes);
    encodeId(ballot.vote ?? noVote).copy(this.#ballot, termBytes);
    writeChecksum(this.#ballot);
    this.#commit.writeUIntLE(Math.min(this.commit, index), 0, termBytes);
    writeChecksum(this.#commit);
    this.#io(() => writeSync(this.#descriptor, this.#buffer, 0, this.#buffer.length, 0));
  }

  /**
   * Records an earlier position and fsyncs the file. Must be called before the log is truncated. Without the fsync, a power failure could
   * bring back the later position, and an intact log would appear to have lost its tail.
   */
  lower(position: LogPosition, ballot: Ballot): void {
    this.write(position, ballot);
    this.#io(() => syncDescriptor(this.#descriptor));
  }

  /**
   * Writes the first complete record, and fsyncs the file and its directory. Otherwise a power failure could leave the file missing or
   * damaged. Later records have the same length, and overwrite the first in place.
   */
  create(position: LogPosition, ballot: Ballot): void {
    this.lower(position, ballot);
    this.#io(() => syncDirectory(dirname(this.path)));
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  #io<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw asFailure(error, this.path);
    }
  }

  #readBallot(): Ballot {
    const vote = decodeId(this.#ballot.subarray(termBytes, -checksumBytes));
    return { term: this.#ballot.readUIntLE(0, termBytes), vote: vote === noVote ? undefined : vote };
  }
}

/** Reads a sentinel without creating it. Returns undefined if the file is missing or empty. Throws StorageFailure. */
export function readSentinel(path: string): SentinelRecord | undefined {
  if (!existsSync(path)) return undefined;
  const sentinel = new Sentinel(path, "readOnly");
  try {
    return sentinel.read();
  } finally {
    sentinel.close();
  }
}

/** Encodes "no vote". No member has this id. */
const noVote = 0n;

function hasValidChecksum(part: Buffer): boolean {
  return computeChecksum(part) === part.readUInt32LE(part.length - checksumBytes);
}

function writeChecksum(part: Buffer): void {
  part.writeUInt32LE(computeChecksum(part), part.length - checksumBytes);
}

function computeChecksum(part: Buffer): number {
  return crc32(part.subarray(0, -checksumBytes));
}
