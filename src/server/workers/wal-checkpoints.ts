/**
 * Syncs and checkpoints the state file's WAL in the background. Both are done in small steps, because a large flush stalls every fsync on
 * the machine, including the Raft log's fsync.
 */
import { close, openSync } from "node:fs";
import { syncDataAsync } from "../../base/disk-sync.js";
import { asFailure } from "../sqlite/storage-errors.js";
import { type DatabaseFiles, pageBytes } from "./page-reader.js";

export interface CheckpointOptions {
  /** The state file. */
  readonly path: string;
  /** False if fsync is disabled. */
  readonly syncs: boolean;
  /** Checkpoints the WAL while writes continue. */
  readonly checkpointMost: (done: () => void) => void;
  /**
   * Checkpoints the remaining frames while writes are paused. The WAL can be reset only after this kind of checkpoint. With `rest`, the
   * checkpoint runs only if the WAL is long. With `truncate`, it always runs, and the WAL file is truncated.
   */
  readonly checkpointRest: (part: "rest" | "truncate", done: () => void) => void;
  readonly onFailure: (error: unknown) => void;
}

/**
 * A checkpoint is worthwhile once `entriesMin` entries or `bytesMin` bytes have been applied. Entries are counted too, because a put of a
 * few bytes adds several 4 KiB pages to the WAL.
 */
const entriesMin = 1000;
const bytesMin = 4 * 1024 * 1024;
/**
 * Under load, the next checkpoint waits until `intervalMs` has passed or `bytesMax` bytes have been applied. With fewer checkpoints, a
 * frequently changed page is copied less often.
 */
const intervalMs = 1000;
const bytesMax = 64 * 1024 * 1024;

/** The WAL is synced once this many entries or this many bytes have been applied since the last sync. */
const unsyncedEntries = 200;
const unsyncedBytes = 1024 * 1024;

/** Pause between syncs of the state file during a checkpoint. */
const syncPauseMs = 2;

/** The size of a SQLite transaction. It is given as applied `entries` and their `bytes`, or as a number of modified `pages`. */
interface TransactionSize {
  readonly entries?: number;
  readonly bytes?: number;
  readonly pages?: number;
}

/** Sums the sizes of the transactions since the last sync or checkpoint. */
class WriteCounter {
  private entries = 0;
  bytes = 0;

  add({ entries = 0, bytes = 0, pages = 0 }: TransactionSize): void {
    this.entries += entries;
    this.bytes += bytes + pages * pageBytes;
  }

  hasReached(entries: number, bytes: number): boolean {
    return this.entries >= entries || this.bytes >= bytes;
  }

  clear(): void {
    this.entries = 0;
    this.bytes = 0;
  }
}

/**
 * Schedules the syncs and checkpoints of one state file. Keeps descriptors of the file and its WAL open until
 * {@link Checkpoints.releaseFiles}.
 */
export class Checkpoints {
  private readonly options: CheckpointOptions;
  private readonly uncheckpointed = new WriteCounter();
  private readonly unsynced = new WriteCounter();
  /** When the last checkpoint began. */
  private begunMs = Number.NEGATIVE_INFINITY;
  private inProgress = false;
  private stopped = false;
  /** Callbacks of the pending {@link Checkpoints.truncate} calls. */
  private readonly truncations: (() => void)[] = [];
  /** Reference count of the descriptors: one for the owner, plus one for each {@link Checkpoints.retainDescriptors}. */
  private referenceCount = 1;
  private readonly database: SyncedFile;
  private readonly wal: SyncedFile;

  constructor(options: CheckpointOptions) {
    this.options = options;
    const { path, onFailure } = options;
    this.database = new SyncedFile(path, onFailure);
    this.wal = new SyncedFile(`${path}-wal`, onFailure);
  }

  /**
   * Returns the descriptors and increments their reference count. They stay open at least until the matching {@link Checkpoints.releaseDescriptors}.
   */
  retainDescriptors(): DatabaseFiles {
    this.referenceCount += 1;
    return { database: this.database.descriptor, wal: this.wal.descriptor };
  }

  releaseDescriptors(): void {
    this.referenceCount -= 1;
    if (this.referenceCount > 0) return;
    this.database.close();
    this.wal.close();
  }

  /** Runs a checkpoint that frees the WAL's disk space, unless a long read is still using the WAL. */
  truncate(done: () => void): void {
    if (this.stopped) return done();
    this.truncations.push(done);
    this.begin();
  }

  /** Calls {@link Checkpoints.truncate} unless a truncation is already pending. */
  truncateSoon(): void {
    if (this.truncations.length === 0) this.truncate(() => undefined);
  }

  /** Call after each transaction. */
  changed(change: TransactionSize): void {
    if (this.stopped) return;
    this.uncheckpointed.add(change);
    this.unsynced.add(change);
    if (this.options.syncs && this.unsynced.hasReached(unsyncedEntries, unsyncedBytes) && this.wal.sync()) {
      this.unsynced.clear();
    }
    this.begin();
  }

  /** Starts a checkpoint if one is due. */
  begin(): void {
    const truncations = this.truncations.length;
    if (this.inProgress || this.stopped || (truncations === 0 && !this.isDue())) return;
    this.begunMs = performance.now();
    this.inProgress = true;
    this.uncheckpointed.clear();
    this.checkpointMost(() =>
      // Run a second pass to leave fewer frames for `checkpointRest`. That final checkpoint blocks the thread that applies entries.
      this.checkpointMost(() =>
        this.options.checkpointRest(truncations > 0 ? "truncate" : "rest", () => {
          this.inProgress = false;
          for (const done of this.truncations.splice(0, truncations)) done();
          if (this.truncations.length > 0) this.begin();
        }),
      ),
    );
  }

  private isDue(): boolean {
    if (!this.uncheckpointed.hasReached(entriesMin, bytesMin)) return false;
    return performance.now() - this.begunMs >= intervalMs || this.uncheckpointed.bytes >= bytesMax;
  }

  private checkpointMost(then: () => void): void {
    const { syncs, checkpointMost } = this.options;
    const done = (): void => {
      if (!this.stopped) then();
    };
    if (syncs) this.database.syncWhile(checkpointMost, done);
    else checkpointMost(done);
  }

  /** Stops starting new syncs and checkpoints. */
  stop(): void {
    this.stopped = true;
    for (const done of this.truncations.splice(0)) done();
  }

  /**
   * Releases the owner's reference to the descriptors. Close the SQLite connections first. Under POSIX, closing any descriptor of a file
   * releases the process's locks on that file, including SQLite's.
   *
   * The descriptors are closed on Node's thread pool, because closing can be slow. The last close of a deleted file frees its disk space,
   * which takes a second per gigabyte.
   */
  releaseFiles(): void {
    this.stop();
    this.releaseDescriptors();
  }
}

/** Syncs a file that other threads write. */
class SyncedFile {
  private readonly path: string;
  private readonly onFailure: (error: unknown) => void;
  readonly descriptor: number;
  private syncing = false;
  private closed = false;

  constructor(path: string, onFailure: (error: unknown) => void) {
    this.path = path;
    this.onFailure = onFailure;
    this.descriptor = openSync(path, "r+");
  }

  /**
   * Starts a sync. Returns false if a sync is already in flight or the file is closed. The sync in flight may not cover recent writes, so
   * the caller must retry later.
   */
  sync(done: () => void = () => undefined): boolean {
    if (this.syncing || this.closed) return false;
    this.syncing = true;
    syncDataAsync(this.descriptor, (error) => {
      this.syncing = false;
      if (error !== null) return this.onFailure(asFailure(error, this.path));
      if (this.closed) this.release();
      done();
    });
    return true;
  }

  /** Syncs the file repeatedly while `work` is writing to the file, and once more afterwards. */
  syncWhile(work: (done: () => void) => void, done: () => void): void {
    let working = true;
    const next = (): void => {
      const then = working ? (): unknown => setTimeout(next, syncPauseMs) : done;
      if (!this.sync(then)) done();
    };
    work(() => {
      working = false;
    });
    next();
  }

  close(): void {
    this.closed = true;
    if (!this.syncing) this.release();
  }

  private release(): void {
    close(this.descriptor, (error) => {
      if (error !== null && error !== undefined) this.onFailure(error);
    });
  }
}
