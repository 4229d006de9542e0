/**
 * The Raft log store, raft.db. It holds the log entries, the hard state, and the name of the current state file. raft.db is the source of
 * truth. It is separate from the state file so that SQLite checkpoints of a large state do not block writes to the log.
 *
 * The sentinel is a small extra file that records the last durable log position. It reveals whether entries were lost from the end of the
 * log (see sentinel.ts).
 *
 * SQLite writes whole pages, so a running member uses small pages to keep the write for one entry small. A file with
 * larger pages is converted when it is opened.
 */

import { join } from "node:path";
import { invariant } from "../../base/invariant.js";
import type { Entry, LogCompaction, SnapshotMeta } from "../raft/types.js";
import { decodeId, encodeId, entryChecksum } from "../sqlite/checksum.js";
import {
  assertStateFileFollows,
  createDirectory,
  firstStateFile,
  syncDirectory,
  walFileBytes,
} from "../sqlite/data-directory-files.js";
import { type CheckStep, Database } from "../sqlite/database.js";
import { standardPageBytes } from "../sqlite/page-size.js";
import { StorageFailure, StorageRefused } from "../sqlite/storage-errors.js";
import { assertSound, checkedEnd, checkedEntries, entriesMissing, kindCodes } from "./entry-rows.js";
import {
  assertIdentity,
  decodeInitialMembers,
  encodeInitialMembers,
  identityChecksum,
  logSchema,
  parseBaseRow,
  parseHardRow,
  toBaseRow,
  toHardRow,
} from "./schema.js";
import { type Ballot, type LogPosition, Sentinel, type SentinelRecord } from "./sentinel.js";
import { prepareStatements, type Statements } from "./statements.js";
import {
  type Bootstrap,
  checkpointBytes,
  type InitialState,
  type LogBase,
  type LogBatch,
  type LogRead,
  type PipelinedLogStore,
} from "./types.js";

/** File name of the log in the data directory. */
export const logFile = "raft.db";
export const sentinelFile = "raft.sentinel";

/** An append writes about four pages. Larger ones would take less CPU time for large entries, but write more for a single small one. */
const smallPageBytes = 1024;
/**
 * The log reuses the pages of compacted entries, and a checkpoint copies each page once. A WAL that is several times as large as the file
 * therefore saves most of the copying. A log above `usedBytesMax` is checkpointed early, because appends wait for the checkpoint.
 */
const longWal = { factor: 3, usedBytesMax: 24 * 1024 * 1024, reviewBytes: 1024 * 1024 } as const;
/** A log with more data than this keeps its page size at startup, because the conversion would delay the start. */
const convertedBytesMax = 16 * 1024 * 1024;
/** A compaction inserts the remaining entries again only if they have at most this much data. */
const reinsertedBytesMax = 2 * 1024 * 1024;
/** SQLite treats a negative LIMIT as none. */
const noLimit = -1;

export interface LogStoreOptions {
  /** The member's data directory; created if it is missing. */
  readonly dir: string;
  /** The initial data of a new member. It is written only if the directory has no member data yet. */
  readonly bootstrap?: Bootstrap | undefined;
  /**
   * If true, `write` does not fsync, and the caller must call {@link PipelinedLogStore.sync} or `syncAsync`. Otherwise every write fsyncs.
   */
  readonly defersSync?: boolean | undefined;
  /** If true, raft.db gets small pages. Worthwhile only for a running member. */
  readonly smallPages?: boolean | undefined;
  /** Limits the data in `initial.entries`, which may then be only the start of the log. The caller gets the rest with `read`. */
  readonly loadedBytesMax?: number | undefined;
  /** Disables fsync, so a power failure can lose acknowledged writes. For tests. */
  readonly unsafeNoFsync?: boolean | undefined;
}

/**
 * Opens the log, verifies all of it and increments the boot count. The directory stays locked until the store is closed. Throws
 * StorageRefused (`inUse`, `notInitialized`, `unsupportedVersion`) or StorageFailure (`corrupt`, `lostTail`, `io`).
 */
export function openLogStore(
  options: LogStoreOptions,
  database: Database = openLogDatabase(options),
): PipelinedLogStore {
  try {
    return new SqliteLogStore(database, options);
  } catch (error) {
    database.close();
    throw error;
  }
}

/**
 * Opens raft.db and thereby locks the directory. Use this function to work on the database before calling {@link openLogStore}. Then pass
 * the database to `openLogStore`, which takes ownership of it.
 */
export function openLogDatabase({ dir, defersSync, smallPages, unsafeNoFsync }: LogStoreOptions): Database {
  createDirectory(dir);
  try {
    return new Database({
      path: join(dir, logFile),
      synchronous: unsafeNoFsync === true ? "OFF" : defersSync === true ? "NORMAL" : "FULL",
      lockingMode: "exclusive",
      newPageBytes: smallPages === true ? smallPageBytes : standardPageBytes,
      walAutocheckpointPages: checkpointBytes.min / standardPageBytes,
      closesLast: true,
      journalSizeLimitBytes: 64 * 1024 * 1024,
      cacheSizeKib: 8 * 1024,
      busyTimeoutMs: 0,
      schema: logSchema,
    });
  } catch (error) {
    if (!(error instanceof StorageRefused) || error.reason !== "inUse") throw error;
    throw directoryInUse(dir, error);
  }
}

/** Discards all entries, so that the log continues at `base`. Only for a sole voter. */
export function restartLog(database: Database, base: LogBase, term: number): void {
  const { clear, putBase, putHard } = prepareStatements(database);
  database.writeDurably(() => {
    clear.run();
    putBase.run(toBaseRow(base));
    putHard.run(toHardRow({ term, vote: undefined, commit: base.firstIndex - 1 }));
  });
}

/** The error for a data directory whose log has no identity. A restore writes the identity last. */
export function noMemberData(dir: string): StorageRefused {
  const advice = "if a restore into it was killed, delete it and restore again";
  return new StorageRefused("notInitialized", `data directory ${dir} contains no member data; ${advice}`);
}

export function directoryInUse(dir: string, cause?: unknown): StorageRefused {
  const holder = "stop the running member, or wait for the offline command (such as litectl utl) to finish";
  return new StorageRefused("inUse", `data directory ${dir} is in use by another litecd process: ${holder}`, { cause });
}

/** The position of the last log entry, and this member's term and vote. */
interface DurablePoint {
  readonly last: LogPosition;
  readonly ballot: Ballot;
}

class SqliteLogStore implements PipelinedLogStore {
  #initial: InitialState;
  readonly #database: Database;
  readonly #statements: Statements;
  readonly #sentinel: Sentinel;
  #base: LogBase;
  #last: LogPosition;
  #ballot: Ballot;
  /** The durable values of `#last` and `#ballot`, as recorded in the sentinel. */
  #durable: DurablePoint;
  /** The values that `#durable` will have once the running fsync completes. Undefined if a synchronous fsync has made them obsolete. */
  #syncing: DurablePoint | undefined;
  /** The last index that {@link check} has verified. */
  #checkedTo = 0;
  #walBytesMax = Number.POSITIVE_INFINITY;
  /** The size of the entries that were appended since the checkpoints were last scheduled. */
  #unreviewedBytes = 0;

  constructor(database: Database, options: LogStoreOptions) {
    this.#database = database;
    this.#statements = prepareStatements(database);
    this.#bootstrap(options);
    // Checkpoint the SQLite WAL left by the previous run, so that everything loaded below is durable.
    database.checkpoint("TRUNCATE");
    this.#initial = this.#load(options.loadedBytesMax);
    const { firstIndex, previousTerm, membership, stateFile } = this.#initial;
    this.#base = { firstIndex, previousTerm, membership, stateFile };
    const { index, term } = this.#initial.entries.at(-1) ?? positionBefore(this.#base);
    this.#last = this.#verifyAfter({ index, term });
    this.#ballot = this.#initial.hardState;
    this.#durable = { last: this.#last, ballot: this.#ballot };
    this.#sentinel = new Sentinel(join(options.dir, sentinelFile));
    try {
      const recorded = this.#sentinel.read();
      this.#assertComplete(recorded);
      const hardState = {
        ...this.#initial.hardState,
        commit: Math.max(this.#initial.hardState.commit, recorded?.commit ?? 0),
      };
      this.#initial = { ...this.#initial, hardState };
      this.#sentinel.commit = hardState.commit;
      if (recorded?.commit === undefined && options.unsafeNoFsync !== true)
        this.#sentinel.create(this.#last, this.#ballot);
      else this.#sentinel.write(this.#last, this.#ballot);
      if (options.smallPages === true) useSmallPages(database);
      this.#scheduleCheckpoints();
      database.writeDurably(() => {
        this.#countBoot();
        // The Raft core relies on the commit index of its hard state being durable.
        this.#statements.putHard.run(toHardRow(hardState));
      });
    } catch (error) {
      this.#sentinel.close();
      throw error;
    }
  }

  get initial(): InitialState {
    return this.#initial;
  }

  releaseEntries(): void {
    this.#initial = { ...this.#initial, entries: [] };
  }

  get durableIndex(): number {
    return this.#durable.last.index;
  }

  append(batch: LogBatch): void {
    const { install, hardState: hard } = batch;
    if (install === undefined) this.#extend(batch, (work) => this.#database.writeDurably(work));
    else this.#install(batch, install);
    if (hard !== undefined) this.#ballot = hard;
    this.#syncing = undefined;
    this.#reached({ last: this.#last, ballot: this.#ballot });
  }

  write(batch: LogBatch): void {
    const { install, truncateFrom, hardState: hard } = batch;
    invariant(
      install === undefined && truncateFrom === undefined,
      "a write without fsync must not truncate the log or install a snapshot",
    );
    this.#extend(batch, (work) => this.#database.write(work));
    if (hard !== undefined) this.#ballot = hard;
  }

  sync(): void {
    this.#database.syncWal();
    this.#syncing = undefined;
    this.#reached({ last: this.#last, ballot: this.#ballot });
  }

  syncAsync(done: (failure?: unknown) => void): void {
    const written: DurablePoint = { last: this.#last, ballot: this.#ballot };
    this.#syncing = written;
    this.#database.syncWalAsync((failure) => {
      if (failure === undefined && this.#syncing === written) this.#reached(written);
      done(failure);
    });
  }

  #reached(now: DurablePoint): void {
    const { last, ballot } = this.#durable;
    this.#durable = now;
    if (now.last !== last || now.ballot !== ballot) this.#sentinel.write(now.last, now.ballot);
  }

  recordCommit(index: number): void {
    if (index <= this.#sentinel.commit) return;
    this.#sentinel.commit = index;
    this.#sentinel.write(this.#durable.last, this.#durable.ballot);
  }

  switchStateFile(stateFile: string): void {
    assertStateFileFollows(stateFile, this.#base.stateFile);
    const base = { ...this.#base, stateFile };
    this.#database.writeDurably(() => this.#statements.putBase.run(toBaseRow(base)));
    this.#base = base;
  }

  read({ from, to, bytesMax }: LogRead): readonly Entry[] {
    const isInLog = this.#base.firstIndex <= from && from <= to && to <= this.#last.index;
    invariant(isInLog, "the requested entries must be in the log", { from, to, last: this.#last });
    const { path } = this.#database;
    // The term of the preceding entry is not needed to find a gap.
    const start = { index: from - 1, term: 0 };
    const entries = this.#database.read(() =>
      checkedEntries(this.#statements.after.iterate(from - 1, to - from + 1), start, path, bytesMax),
    );
    if (entries.length === 0) throw entriesMissing(from - 1, path);
    return entries;
  }

  check(rowsMax: number): CheckStep {
    const rows = this.#database.read(() => this.#statements.after.all(this.#checkedTo, rowsMax));
    for (const row of rows) assertSound(row, this.#database.path);
    const done = rows.length < rowsMax;
    this.#checkedTo = done ? 0 : (rows.at(-1)?.idx ?? 0);
    return { rows: rows.length, bytes: rows.reduce((sum, { data }) => sum + data.length, 0), done };
  }

  limitWal(bytesMax: number): void {
    this.#walBytesMax = bytesMax;
    this.#scheduleCheckpoints();
    if (walFileBytes(this.#database.path) > bytesMax) this.#database.checkpoint("TRUNCATE");
  }

  #scheduleCheckpoints(): void {
    const database = this.#database;
    const pageBytes = database.pragma("page_size");
    const mayBeLong = this.#walBytesMax >= checkpointBytes.max && usedBytes(database) <= longWal.usedBytesMax;
    const longBytes = mayBeLong ? longWal.factor * database.pragma("page_count") * pageBytes : 0;
    const bytes = Math.min(Math.max(longBytes, checkpointBytes.min), checkpointBytes.max);
    // SQLite's own checkpoint does not check the free space. It could take the rest of the disk in one step.
    database.setAutocheckpoint(this.#walBytesMax < checkpointBytes.min ? 0 : bytes / pageBytes);
    this.#unreviewedBytes = 0;
  }

  close(): void {
    this.#sentinel.close();
    this.#database.close();
  }

  #extend(batch: LogBatch, commit: (work: () => void) => void): void {
    const { truncateFrom, entries, hardState: hard, compact } = batch;
    const start = this.#appendPoint(batch);
    // Move the sentinel back before truncating the log, so that the sentinel is never ahead of the log.
    if (start.index < this.#last.index) this.#sentinel.lower(start, this.#durable.ballot);
    commit(() => {
      if (truncateFrom !== undefined) this.#statements.truncate.run(truncateFrom);
      this.#last = this.#insert(entries, start);
      if (hard !== undefined) this.#statements.putHard.run(toHardRow(hard));
      if (compact !== undefined) this.#compact(compact);
    });
    for (const { data } of entries) this.#unreviewedBytes += data.length;
    if (this.#unreviewedBytes >= longWal.reviewBytes) this.#scheduleCheckpoints();
  }

  /**
   * Installs a snapshot. One transaction clears the log, sets the first index to follow the snapshot, and switches to the snapshot's state
   * file. Before that, the sentinel is moved back to the entry just before the start of the old log. That position is valid for both the
   * old and the new log, so a crash in between is safe.
   */
  #install({ hardState: hard, ...others }: LogBatch, { index, term, membership, file }: SnapshotMeta): void {
    const { firstIndex } = this.#base;
    const isOnlyChange =
      others.entries.length === 0 && others.truncateFrom === undefined && others.compact === undefined;
    invariant(isOnlyChange, "a snapshot install must not be batched with other log changes", { index });
    invariant(index >= firstIndex, "a snapshot must not be older than the start of the log", { index, firstIndex });
    assertStateFileFollows(file, this.#base.stateFile);
    const base: LogBase = { firstIndex: index + 1, previousTerm: term, membership, stateFile: file };
    this.#sentinel.lower(positionBefore(this.#base), this.#durable.ballot);
    this.#database.writeDurably(() => {
      this.#statements.clear.run();
      this.#statements.putBase.run(toBaseRow(base));
      if (hard !== undefined) this.#statements.putHard.run(toHardRow(hard));
    });
    this.#base = base;
    this.#last = { index, term };
  }

  /** Returns the position of the last entry that remains after the log is truncated at `truncateFrom`. */
  #appendPoint({ truncateFrom }: LogBatch): LogPosition {
    if (truncateFrom === undefined) return this.#last;
    invariant(truncateFrom >= this.#base.firstIndex, "log truncation must not start at a compacted index", {
      truncateFrom,
    });
    return truncateFrom > this.#last.index ? this.#last : this.#position(truncateFrom - 1);
  }

  #insert(entries: readonly Entry[], start: LogPosition): LogPosition {
    let last = start;
    const values: (number | Uint8Array)[] = [];
    for (const { index, term, kind, data } of entries) {
      assertFollows({ index, term }, last);
      values.push(index, term, kindCodes[kind], entryChecksum(index, term, kindCodes[kind], data), data);
      last = { index, term };
    }
    this.#statements.insert.run(values);
    return last;
  }

  #compact({ to, membership }: LogCompaction): void {
    if (to < this.#base.firstIndex) return;
    invariant(to <= this.#last.index, "the compaction index must not exceed the last log index", {
      to,
      last: this.#last,
    });
    const { index, term } = this.#position(to);
    this.#discardUpTo(to);
    this.#base = { ...this.#base, firstIndex: index + 1, previousTerm: term, membership };
    this.#statements.putBase.run(toBaseRow(this.#base));
  }

  /**
   * Deleting rows one by one writes most of their pages to the WAL once more, but emptying the table does not. If few entries remain, they
   * are therefore inserted into the emptied table again.
   */
  #discardUpTo(index: number): void {
    const { after, bytesAfter, clear, dropUpTo, insert } = this.#statements;
    const [discarded, remaining] = [index - this.#base.firstIndex + 1, this.#last.index - index];
    const remainsLittle = remaining <= discarded / 4 && (bytesAfter.get(index)?.bytes ?? 0) <= reinsertedBytesMax;
    if (!remainsLittle) return void dropUpTo.run(index);
    const rows = after.all(index, remaining);
    for (const row of rows) assertSound(row, this.#database.path);
    if (rows.length !== remaining) throw entriesMissing(index, this.#database.path);
    clear.run();
    insert.run(rows.flatMap(({ idx, term, kind, crc, data }) => [idx, term, kind, crc, data]));
  }

  /** Returns the index and term of an entry in the log. `index` may also be the index just before the first entry. */
  #position(index: number): LogPosition {
    if (index === this.#base.firstIndex - 1) return positionBefore(this.#base);
    const row = this.#database.read(() => this.#statements.entry.get(index));
    invariant(row !== undefined, "the log must have an entry at the requested index", { index, last: this.#last });
    assertSound(row, this.#database.path);
    return { index, term: row.term };
  }

  #bootstrap({ dir, bootstrap }: LogStoreOptions): void {
    const present = this.#database.read(() => this.#statements.identity.get() !== undefined);
    if (present) return;
    if (bootstrap === undefined) throw noMemberData(dir);
    const { kind, identity, membership, initialMembers = [], createdSeconds = 0 } = bootstrap;
    const { clusterId, memberId } = identity;
    // For an initial member, index 1 (term 1) represents the bootstrap, so the log starts at index 2. The log of a joining member starts at
    // index 1.
    const bootstrapIndex = kind === "initial" ? 1 : 0;
    const base: LogBase = {
      firstIndex: bootstrapIndex + 1,
      previousTerm: bootstrapIndex,
      membership,
      stateFile: firstStateFile,
    };
    this.#database.writeDurably(() => {
      const encodedMembers = encodeInitialMembers(initialMembers);
      this.#statements.putIdentity.run(encodeId(clusterId), encodeId(memberId), encodedMembers, createdSeconds);
      this.#statements.putHard.run(toHardRow({ term: bootstrapIndex, vote: undefined, commit: bootstrapIndex }));
      this.#statements.putBase.run(toBaseRow(base));
    });
    syncDirectory(dir);
  }

  #load(bytesMax: number | undefined): InitialState {
    return this.#database.read(() => {
      const identity = this.#statements.identity.get();
      const hard = this.#statements.hard.get();
      const base = this.#statements.base.get();
      const { path } = this.#database;
      if (!singleRowTables.every((table) => this.#database.quickCheckTable(table))) {
        throw new StorageFailure("corrupt", `${path} failed SQLite's integrity check; replace this member`);
      }
      if (identity === undefined || hard === undefined || base === undefined) {
        throw new StorageFailure("corrupt", `${path} is missing a required metadata row; replace this member`);
      }
      assertIdentity(identity);
      const logBase = parseBaseRow(base);
      const start = positionBefore(logBase);
      return {
        ...logBase,
        identity: { clusterId: decodeId(identity.cluster_id), memberId: decodeId(identity.member_id) },
        hardState: parseHardRow(hard),
        entries: checkedEntries(this.#statements.entries.iterate(), start, path, bytesMax),
        initialMembers: decodeInitialMembers(identity.founders),
        bootCount: identity.boot + 1,
      };
    });
  }

  /** Verifies the entries after `start` without keeping them in memory. Returns the end of the log. */
  #verifyAfter(start: LogPosition): LogPosition {
    const { path } = this.#database;
    return this.#database.read(() => checkedEnd(this.#statements.after.iterate(start.index, noLimit), start, path));
  }

  #countBoot(): void {
    const identity = this.#statements.identity.get();
    invariant(identity !== undefined, "raft.db must contain the member's identity at startup");
    const boot = identity.boot + 1;
    this.#statements.countBoot.run(boot, identityChecksum({ ...identity, boot }));
  }

  /**
   * Throws StorageFailure `lostTail` if raft.db has lost acknowledged entries or a vote. That happens if the file is corrupt or was
   * replaced by an older copy.
   */
  #assertComplete(sentinelRecord: SentinelRecord | undefined): void {
    const { commit, term, vote } = this.#initial.hardState;
    const path = this.#database.path;
    const end = `${path} ends at entry ${this.#last.index} of term ${this.#last.term}`;
    if (commit > this.#last.index) {
      throw new StorageFailure("lostTail", `${end}, but entry ${commit} was committed; replace this member`);
    }
    const ballot = sentinelRecord?.ballot;
    const isVoteLost = ballot?.vote !== undefined && ballot.term === term && ballot.vote !== vote;
    if (ballot !== undefined && (ballot.term > term || isVoteLost)) {
      const lost = `has lost the term or vote that this member recorded in term ${ballot.term}`;
      throw new StorageFailure("lostTail", `${path} ${lost}; replace this member`);
    }
    if (sentinelRecord === undefined || sentinelRecord.index < this.#base.firstIndex - 1) return;
    if (sentinelRecord.index <= this.#last.index && this.#position(sentinelRecord.index).term === sentinelRecord.term)
      return;
    const written = `entry ${sentinelRecord.index} of term ${sentinelRecord.term} was written earlier and has been lost`;
    throw new StorageFailure("lostTail", `${end}, but ${written}; replace this member`);
  }
}

function useSmallPages(database: Database): void {
  if (usedBytes(database) <= convertedBytesMax) database.changePageSize(smallPageBytes);
}

function usedBytes(database: Database): number {
  return (database.pragma("page_count") - database.pragma("freelist_count")) * database.pragma("page_size");
}

/** Tables with a single row each. A member cannot start without these rows. */
const singleRowTables = ["ident", "hard", "base"];

/** Returns the position just before the first entry of the log. */
function positionBefore({ firstIndex, previousTerm }: LogBase): LogPosition {
  return { index: firstIndex - 1, term: previousTerm };
}

function assertFollows(next: LogPosition, last: LogPosition): void {
  invariant(next.index === last.index + 1, "log indexes must be contiguous", { next, last });
  invariant(next.term >= last.term, "log terms must not decrease", { next, last });
}
