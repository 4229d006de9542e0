/**
 * The SQLite connection to a state file: WAL checkpoints, file switches, exports and read points. A read point is an open read transaction
 * that pins one SQLite commit, so that the commit's pages can be streamed as a snapshot.
 */

import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { invariant } from "../../../base/invariant.js";
import { allowsFeature } from "../../../base/versions.js";
import type { Throttle } from "../../sqlite/copy-rows.js";
import { createNewFile, removeDatabase, syncDirectory, syncFile } from "../../sqlite/data-directory-files.js";
import { Database } from "../../sqlite/database.js";
import { leaveWalMode } from "../../sqlite/journal-mode.js";
import { downgradeFile } from "../../sqlite/migrate-file.js";
import { latestSchemaVersion, schemaVersionFor } from "../../sqlite/migrations.js";
import { hasWal } from "../../sqlite/read-offline.js";
import {
  ExportFailed,
  isDiskFull,
  noSpaceForCopy,
  StorageFailure,
  StorageRefused,
} from "../../sqlite/storage-errors.js";
import { committedState } from "../backup-metadata.js";
import { privateRecentMemory, type RecentMemory } from "../index/memory.js";
import { WriterSlots } from "../index/writer-slots.js";
import { smallTables, stateSchema } from "../schema.js";
import type { CheckpointPart, HeldReadPoint, StateSize } from "../types.js";
import { databaseSize, openReadOnly, SnapshotTables, type StateSource, type StateTables } from "./state-tables.js";
import { StateWriter } from "./state-writer.js";
import { ValueConversion } from "./value-conversion.js";

export interface StateStoreOptions {
  readonly dir: string;
  /** Name of the state file, as recorded in raft.db. */
  readonly file: string;
  /**
   * How to open the file:
   *
   * - `create` creates the file if it is missing.
   * - `existing` throws if the file is missing.
   * - `copy` is like `existing`, but with a small page cache, because it is open in addition to the member's own file.
   * - `secondary` opens an additional connection, for copies and checkpoints. Another connection in this process writes the file.
   */
  readonly mode: "create" | "existing" | "copy" | "secondary";
  /**
   * The memory for the recent changes. A secondary connection takes that of the writing connection. A writing connection without memory
   * updates the key index with every change.
   */
  readonly recent?: RecentMemory | undefined;
  /**
   * Leaves a long WAL from before a crash as it is, unless the disk is short of space. The owner must then run a `truncate` checkpoint if
   * the WAL has at least {@link checkpointFramesMin} frames.
   */
  readonly defersCheckpoint?: boolean | undefined;
  /** Leaves the deletion of the old file to the caller of {@link StateStore.switchTo}, because other threads may still have to open it. */
  readonly keepsReplacedFile?: boolean | undefined;
  /** Speeds up large transactions on a file without other connections, with a rollback journal and a larger page cache. */
  readonly isBulkLoad?: boolean | undefined;
  /** Disables fsync. For tests, and for a file that is discarded after a crash. */
  readonly unsafeNoFsync?: boolean | undefined;
  /** Called with every StorageFailure before it is thrown, because corruption found by a read must also end the process. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/** Minimum number of pending WAL frames for a checkpoint to be worthwhile. A checkpoint takes about 6 ms per thousand frames. */
export const checkpointFramesMin = 1000;
/** A `rest` checkpoint runs only once the WAL has this many frames. That checkpoint allows SQLite to reset the WAL. */
const longWalFrames = 20_000;
/** A commit checkpoints automatically once the WAL has this many pages, so that the WAL cannot grow without bound. */
const autoCheckpointPages = 32_000;
/** Free space that is enough for the writes that arrive during a checkpoint. */
const writeSpaceBytes = 64 * 1024 * 1024;
/** SQLite truncates a larger WAL file to this size when it resets the WAL. */
const walFileBytesMax = 256 * 1024 * 1024;
/** With less free disk space, a member cleans up after a crash before it starts, because its first writes may need the space. */
export const deferralFreeBytesMin = 2 * 1024 ** 3;
/** Bytes that one `shrink` step frees. */
const walShrinkBytes = 4 * 1024 * 1024;
/** Keys per step of {@link StateStore.mergeInSteps}. A key changes about one page. */
const mergeStepKeys = 100;
/** A throttled copy is checkpointed at this many frames. Its pages are scattered, so a larger sync would delay the Raft log's fsync. */
const throttledFramesMin = 64;

/** Maximum time that a WAL truncation waits for readers. No entries are applied during the wait. */
const truncateWaitMs = 50;

/**
 * Page cache size of the writing connection. The cache only needs to hold the frequently written pages, because the OS caches the rest of
 * the file.
 */
const writerCacheKib = 32 * 1024;
/** Page cache of a secondary connection and of a copy. It is small, because checkpoints, copies and hashes visit each page only once. */
const secondaryCacheKib = 8 * 1024;
/** Holds the key index of about a million keys. */
const bulkCacheKib = 64 * 1024;

/** Owns the connection to a member's current state file. */
export class StateStore implements StateSource {
  readonly dir: string;
  readonly #options: StateStoreOptions;
  #file: string;
  #database: Database;
  #access: StateWriter | SnapshotTables;
  readonly #slots: WriterSlots | undefined;
  /** The connections that hold read points in the open file. */
  #readPoints = new Set<Database>();

  /** Throws StorageRefused (`notInitialized`, `unsupportedVersion`) and StorageFailure. */
  constructor(options: StateStoreOptions) {
    const { dir, file, mode } = options;
    this.dir = dir;
    this.#options = options;
    const path = join(dir, file);
    if (mode !== "create" && !existsSync(path)) {
      throw new StorageRefused("notInitialized", `state file ${path} is missing; replace this member`);
    }
    this.#file = file;
    this.#database = openDatabase(path, options);
    const { recent } = options;
    this.#slots = mode === "secondary" || recent === undefined ? undefined : new WriterSlots(recent);
    try {
      if (mode !== "secondary") this.#checkpointAtOpen();
      this.#access =
        mode === "secondary"
          ? new SnapshotTables(this.#database, recent)
          : new StateWriter(this.#database, this.#slots);
    } catch (error) {
      this.#database.abandon();
      throw error;
    }
  }

  #checkpointAtOpen(): void {
    const database = this.#database;
    const frames = database.pendingWalFrames();
    const mayDefer = this.#options.defersCheckpoint === true && frames >= checkpointFramesMin;
    if (mayDefer && database.freeBytes() >= deferralFreeBytesMin) this.#suspendCheckpoints();
    else if (frames > 0) database.checkpoint("TRUNCATE");
  }

  get options(): Pick<StateStoreOptions, "recent" | "unsafeNoFsync"> {
    return this.#options;
  }

  /** The write transactions of the current file. */
  get writer(): StateWriter {
    const access = this.#access;
    invariant(access instanceof StateWriter, "a secondary connection must not write to the state");
    return access;
  }

  /** File name, without the directory. */
  get file(): string {
    return this.#file;
  }

  get tables(): StateTables {
    return this.#access.tables;
  }

  /**
   * Switches to another file in the same directory. The `commit` callback must record the new file name in raft.db. The old file stays in
   * use until `commit` returns, and is deleted only afterwards.
   */
  switchTo(file: string, commit: () => void): void {
    const before = this.writer;
    before.commit();
    // Skip the checkpoint that the constructor runs. The switch must be quick, because no entries are applied until it ends.
    const database = openDatabase(join(this.dir, file), this.#options);
    const writer = new StateWriter(database, this.#slots);
    writer.beforeCommit = before.beforeCommit;
    commit();
    before.discard();
    const old = this.#database;
    this.#file = file;
    this.#database = database;
    this.#access = writer;
    this.#readPoints = new Set();
    old.close();
    if (this.#options.keepsReplacedFile !== true) removeDatabase(old.path);
  }

  read<T>(work: () => T): T {
    return this.#database.read(work);
  }

  /** For a secondary connection: runs reads that all see the same SQLite commit, even if another connection writes concurrently. */
  readSnapshot<T>(work: () => T): T {
    const access = this.#access;
    invariant(access instanceof SnapshotTables, "only a secondary connection needs a snapshot");
    return access.atLastCommit(work);
  }

  /** Runs one transaction. Any exception makes this store unusable. */
  write<T>(work: () => T): T {
    return this.writer.write(work);
  }

  /** Runs one transaction. On return, this transaction and all earlier transactions are durable. */
  writeDurably<T>(work: () => T): T {
    return this.writer.writeDurably(work);
  }

  /** Returns the database size according to SQLite, excluding the WAL. */
  size(): StateSize {
    return databaseSize(this.#database);
  }

  /** Whether the file's structure is intact; see {@link Database.quickCheck}. */
  quickCheck(): boolean {
    return this.#database.quickCheck();
  }

  /** For checks and repairs that need SQL of their own. */
  get database(): Database {
    return this.#database;
  }

  /** Whether the structure of all small tables is intact. */
  quickCheckSmallTables(): boolean {
    return smallTables.every((table) => this.#database.quickCheckTable(table));
  }

  /**
   * Checkpoints the WAL. `part` selects the kind of checkpoint:
   *
   * - `most` runs if enough frames are pending. Another connection keeps writing meanwhile, so some frames remain and the WAL is not reset.
   * - `rest` runs on the writing connection if the WAL is long. It checkpoints the remaining frames, so that SQLite can reset the WAL.
   * - `truncate` also runs on the writing connection, and empties the WAL.
   *
   * {@link CheckpointPart} describes the others. Only `most` does anything while a read point is held.
   */
  checkpoint(part: CheckpointPart): void {
    const database = this.#database;
    if (part === "most") {
      const isDue = !database.isWriting && database.pendingWalFrames() >= checkpointFramesMin;
      if (isDue && this.#leavesSpaceForWrites()) database.checkpoint("PASSIVE");
      return;
    }
    if (this.#readPoints.size > 0) return;
    this.writer.commit();
    switch (part) {
      case "rest":
        if (database.walFrames().all >= longWalFrames && this.#leavesSpaceForWrites()) database.checkpoint("PASSIVE");
        return;
      case "truncate":
        database.resetWal("TRUNCATE", truncateWaitMs);
        database.setAutocheckpoint(autoCheckpointPages);
        return database.setWalSizeLimit(walFileBytesMax);
      case "restart":
        return this.#restartWal();
      case "shrink":
        return database.shrinkWal(walShrinkBytes);
      case "suspend":
        return this.#suspendCheckpoints();
    }
  }

  /**
   * Whether a checkpoint may grow the file while the WAL keeps its size and writes continue. If not, only `truncate` checkpoints, since it
   * frees at least as much space as it takes before the next write runs.
   */
  #leavesSpaceForWrites(): boolean {
    const database = this.#database;
    const growthBytes = database.read(() => database.checkpointGrowthBytes());
    if (growthBytes === 0) return true;
    const freeBytes = database.freeBytes();
    return growthBytes <= freeBytes / 8 || freeBytes - growthBytes >= writeSpaceBytes;
  }

  /** Does nothing on a nearly full disk, where even a write to the start of the WAL can fail if the file system copies on write. */
  #restartWal(): void {
    const database = this.#database;
    if (database.freeBytes() < walShrinkBytes || !this.#leavesSpaceForWrites()) return;
    database.resetWal("RESTART", truncateWaitMs);
    if (database.pendingWalFrames() > 0) return;
    // SQLite restarts the WAL with the next write, so rewrite the file's header without changing it.
    this.write(() => database.touch());
  }

  /**
   * Automatic checkpoints cannot progress past a long read, but each attempt would still sort the whole WAL. After the read, SQLite would
   * checkpoint and truncate a very large WAL within one commit.
   */
  #suspendCheckpoints(): void {
    this.#database.setAutocheckpoint(0);
    this.#database.setWalSizeLimit(-1);
  }

  /** Merges the key index in small steps. For a file without other connections. */
  mergeInSteps(throttle?: Throttle): void {
    while (this.writer.mergeStep(mergeStepKeys) > 0) this.endStep(throttle);
  }

  /** Call between the transactions on a copy. Checkpoints often, so that no fsync has much to write. */
  endStep(throttle: Throttle | undefined): void {
    const framesMin = throttle?.isSuspended === false ? throttledFramesMin : checkpointFramesMin;
    if (this.#database.pendingWalFrames() >= framesMin) this.#database.checkpoint("PASSIVE");
    throttle?.pause();
  }

  /**
   * Opens a read point; see `State.holdReadPoint`. Call this only on the writing connection, so that nothing can commit between starting
   * the read transaction and counting the WAL frames. After the last read point is released, the caller must run a `truncate` checkpoint.
   */
  holdReadPoint(): HeldReadPoint | undefined {
    const { meta } = this.tables;
    const release = this.read(() => meta.text("cluster_version"));
    if (release !== undefined && schemaVersionFor(stateSchema, release) !== latestSchemaVersion(stateSchema))
      return undefined;
    this.writer.mergeAll();
    const [database, readPoints] = [this.#database, this.#readPoints];
    const reader = openReadOnly(database.path, { cacheSizeKib: 100 });
    reader.holdSnapshot();
    readPoints.add(reader);
    this.#suspendCheckpoints();
    const { all, moved } = database.walFrames();
    const { index, term, revision } = this.read(() => committedState(meta));
    return {
      // If all frames are checkpointed, report an empty WAL. In that case the read transaction may not pin the WAL, so the next commit
      // could overwrite the frames.
      facts: { index, term, revision, pageCount: reader.pragma("page_count"), walFrames: moved === all ? 0 : all },
      release: () => {
        readPoints.delete(reader);
        reader.close();
      },
    };
  }

  /**
   * Writes a copy of the state, without free pages, to `path`, which must not exist. The copy is durable on return, and its key
   * index is up to date. Its values are compressed, and its schema is downgraded, to match the cluster version.
   *
   * If the destination causes a failure, throws {@link ExportFailed} and leaves nothing behind. Throws StorageFailure if the state cannot
   * be read.
   */
  exportTo(path: string, throttle?: Throttle): void {
    try {
      createNewFile(path);
    } catch (error) {
      // The path exists, or the disk is full or failing. The state itself is unaffected.
      throw new ExportFailed(`cannot create ${path}: ${String(error)}`, { cause: error });
    }
    try {
      if (this.#access instanceof StateWriter) this.#access.commit();
      const release = this.read(() => this.tables.meta.text("cluster_version"));
      const conversion = allowsFeature(release, "compression") ? new ValueConversion(this.tables.revisions) : undefined;
      this.#database.vacuumInto(path, throttle, conversion);
      finishStateFile(path, (copy) => {
        if (conversion?.savedBytes) copy.write(() => copy.writer.addSavedBytes(conversion.savedBytes));
        copy.mergeInSteps(throttle);
      });
      if (release !== undefined) downgradeFile(release, path, stateSchema);
      // Closing a converted copy leaves its WAL behind if there is no space for the checkpoint.
      if (hasWal(path)) throw new StorageFailure("full", `${path}: the disk is full`);
      this.#database.writeCopy(() => leaveWalMode(path));
      this.#database.writeCopy(() => syncFile(path));
      this.#database.writeCopy(() => syncDirectory(dirname(path)));
    } catch (error) {
      removeDatabase(path);
      if (isDiskFull(error)) {
        throw noSpaceForCopy(path, error);
      }
      throw error;
    }
  }

  /** Returns the number of frames in the WAL, or undefined while a transaction is open. */
  walFrames(): number | undefined {
    return this.#database.isWriting ? undefined : this.#database.walFrames().all;
  }

  /** Commits, merges the key index and closes the file. */
  close(): void {
    if (this.#access instanceof StateWriter && this.#database.isUsable) this.#access.finish();
    this.#database.close();
  }

  /** Use instead of {@link StateStore.close} for a file that other connections still have open, or that is being discarded. */
  abandon(): void {
    this.#database.abandon();
  }
}

/** Runs `work` on a file that no other connection has open, and merges its key index. The changes are durable on return. */
export function finishStateFile(path: string, work: (store: StateStore) => void): void {
  const store = new StateStore({
    dir: dirname(path),
    file: basename(path),
    mode: "copy",
    recent: privateRecentMemory(),
  });
  try {
    work(store);
  } catch (error) {
    store.abandon();
    throw error;
  }
  store.close();
}

function openDatabase(path: string, { mode, isBulkLoad, unsafeNoFsync, onFailure }: StateStoreOptions): Database {
  return new Database({
    path,
    synchronous: unsafeNoFsync === true ? "OFF" : "NORMAL",
    lockingMode: "normal",
    walAutocheckpointPages: autoCheckpointPages,
    closesLast: mode !== "secondary",
    journalSizeLimitBytes: walFileBytesMax,
    cacheSizeKib: mode === "secondary" || mode === "copy" ? secondaryCacheKib : writerCacheKib,
    busyTimeoutMs: 5000,
    schema: stateSchema,
    onFailure,
    // With the exclusive lock, SQLite reuses the journal file instead of creating one for each transaction.
    ...(isBulkLoad === true && { journalMode: "delete", lockingMode: "exclusive", cacheSizeKib: bulkCacheKib }),
  });
}
