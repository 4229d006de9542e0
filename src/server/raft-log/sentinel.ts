/**
 * A small file that knows how far the log was written, and for whom this member last voted. SQLite takes a damaged write-ahead
 * log for a torn one and drops its tail in silence; the sentinel notices, because it is written after each append and never
 * leads the log.
 */
import { closeSync, constants, fstatSync, openSync, readSync, writeSync } from "node:fs";
import { syncDescriptor } from "../../base/disk-sync.js";
import { invariant } from "../../base/invariant.js";
import type { HardState } from "../raft/types.js";
import { crc32, decodeId, encodeId, positionMax } from "../sqlite/checksum.js";
import { asFailure, StorageFailure } from "../sqlite/failure.js";

/**
 * The position, then the ballot; each with a checksum of its own. An older litecd, which knows no ballots, reads and writes the
 * first part.
 */
const positionBytes = 16;
const ballotBytes = 18;
const checksumBytes = 4;
const termBytes = 6;

/** The last entry of a log. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

/** Whom this member voted for in the latest term that it knows of. */
export type Ballot = Pick<HardState, "term" | "vote">;

export interface SentinelRecord extends LogPosition {
  /** Undefined if none was ever recorded. */
  readonly ballot: Ballot | undefined;
}

/** Owns its file descriptor. */
export class Sentinel {
  readonly path: string;
  readonly #descriptor: number;
  readonly #buffer = Buffer.alloc(positionBytes + ballotBytes);
  readonly #position = this.#buffer.subarray(0, positionBytes);
  readonly #ballot = this.#buffer.subarray(positionBytes);

  /** Throws StorageFailure. */
  constructor(path: string) {
    this.path = path;
    try {
      // Neither truncated nor appended to: it is written in place.
      this.#descriptor = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600);
    } catch (error) {
      throw asFailure(error, path);
    }
  }

  /** What was recorded; undefined if nothing ever was. Throws StorageFailure if the file is damaged. */
  read(): SentinelRecord | undefined {
    const size = fstatSync(this.#descriptor).size;
    if (size === 0) return undefined;
    const read = readSync(this.#descriptor, this.#buffer, 0, this.#buffer.length, 0);
    const hasBallot = read > positionBytes;
    const whole = read === positionBytes || read === this.#buffer.length;
    if (!whole || !isSound(this.#position) || (hasBallot && !isSound(this.#ballot))) {
      throw new StorageFailure("corrupt", `${this.path} is damaged; replace this member`);
    }
    const [index, term] = [this.#position.readUIntLE(0, termBytes), this.#position.readUIntLE(termBytes, termBytes)];
    return { index, term, ballot: hasBallot ? this.#readBallot() : undefined };
  }

  /** Records what the log has reached. No fsync: after a power cut an older record does no harm. */
  write({ index, term }: LogPosition, ballot: Ballot): void {
    invariant(index < positionMax && term < positionMax, "the log position does not fit the sentinel", { index, term });
    this.#position.writeUIntLE(index, 0, termBytes);
    this.#position.writeUIntLE(term, termBytes, termBytes);
    seal(this.#position);
    this.#ballot.writeUIntLE(ballot.term, 0, termBytes);
    encodeId(ballot.vote ?? nobody).copy(this.#ballot, termBytes);
    seal(this.#ballot);
    try {
      writeSync(this.#descriptor, this.#buffer, 0, this.#buffer.length, 0);
    } catch (error) {
      throw asFailure(error, this.path);
    }
  }

  /**
   * Records an earlier position, because the log is about to get shorter. On disk when it returns: if a power cut brought
   * the later position back, a sound log would be taken for one that has lost its tail.
   */
  lower(position: LogPosition, ballot: Ballot): void {
    this.write(position, ballot);
    try {
      syncDescriptor(this.#descriptor);
    } catch (error) {
      throw asFailure(error, this.path);
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  #readBallot(): Ballot {
    const vote = decodeId(this.#ballot.subarray(termBytes, -checksumBytes));
    return { term: this.#ballot.readUIntLE(0, termBytes), vote: vote === nobody ? undefined : vote };
  }
}

/** No member has this id. */
const nobody = 0n;

function isSound(part: Buffer): boolean {
  return checksumOf(part) === part.readUInt32LE(part.length - checksumBytes);
}

function seal(part: Buffer): void {
  part.writeUInt32LE(checksumOf(part), part.length - checksumBytes);
}

function checksumOf(part: Buffer): number {
  return crc32(part.subarray(0, -checksumBytes));
}
