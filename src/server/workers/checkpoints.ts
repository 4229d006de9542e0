/**
 * Background WAL syncs and checkpoints of the state file. Both run in small steps, because a large flush stalls every fsync on the machine,
 * including the Raft log's.
 */
import { close, openSync } from "node:fs";
import { syncDataAsync } from "../../base/disk-sync.js";
import { asFailure } from "../sqlite/failure.js";
import { type DatabaseFiles, pageBytes } from "./page-reader.js";

export interface CheckpointOptions {
  /** The state file. */
  readonly path: string;
  /** False if fsync is disabled. */
  readonly syncs: boolean;
  /** Checkpoints the WAL while writes continue. */
  readonly checkpointMost: (done: () => void) => void;
  /**
   * Checkpoints the remaining frames while writes are paused, which is the only way for the WAL to be reset. With `rest` this happens only
   * if the WAL is long. With `truncate` it always happens, and the WAL file is truncated.
   */
  readonly checkpointRest: (part: "rest" | "truncate", done: () => void) => void;
  readonly onFailure: (error: unknown) => void;
}

/** Minimum applied work for a checkpoint to be worthwhile. Even a small put dirties several 4 KiB pages. */
const entriesMin = 1000;
const bytesMin = 4 * 1024 * 1024;
/** Under load, wait for this interval or this many bytes, so that a frequently changed page is copied only once. */
const intervalMs = 1000;
const bytesMax = 64 * 1024 * 1024;

/** The WAL is synced after this much has been applied since the last sync. */
const unsyncedEntries = 200;
const unsyncedBytes = 1024 * 1024;

/** Pause between syncs of the state file during a checkpoint. */
const syncPauseMs = 2;

/** The size of a transaction: entries and their bytes, or a number of scattered `pages`. */
interface Change {
  readonly entries?: number;
  readonly bytes?: number;
  readonly pages?: number;
}

/** Accumulates changes since the last sync or checkpoint. */
class Changes {
  private entries = 0;
  bytes = 0;

  add({ entries = 0, bytes = 0, pages = 0 }: Change): void {
    this.entries += entries;
    this.bytes += bytes + pages * pageBytes;
  }

  reach(entries: number, bytes: number): boolean {
    return this.entries >= entries || this.bytes >= bytes;
  }

  clear(): void {
    this.entries = 0;
    this.bytes = 0;
  }
}

/** Holds the state file and its WAL open until {@link Checkpoints.releaseFiles}. */
export class Checkpoints {
  private readonly options: CheckpointOptions;
  private readonly uncheckpointed = new Changes();
  private readonly unsynced = new Changes();
  /** When the last checkpoint began. */
  private begunMs = Number.NEGATIVE_INFINITY;
  private inProgress = false;
  private stopped = false;
  /** Callers of {@link Checkpoints.truncate} that are waiting. */
  private readonly truncations: (() => void)[] = [];
  /** Reference count of the descriptors: the owner plus all borrowers. */
  private users = 1;
  private readonly database: SyncedFile;
  private readonly wal: SyncedFile;

  constructor(options: CheckpointOptions) {
    this.options = options;
    const { path, onFailure } = options;
    this.database = new SyncedFile(path, onFailure);
    this.wal = new SyncedFile(`${path}-wal`, onFailure);
  }

  /** Returns the descriptors, which stay open until {@link Checkpoints.giveBack}. */
  borrow(): DatabaseFiles {
    this.users += 1;
    return { database: this.database.descriptor, wal: this.wal.descriptor };
  }

  giveBack(): void {
    this.users -= 1;
    if (this.users > 0) return;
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
  changed(change: Change): void {
    if (this.stopped) return;
    this.uncheckpointed.add(change);
    this.unsynced.add(change);
    if (this.options.syncs && this.unsynced.reach(unsyncedEntries, unsyncedBytes) && this.wal.sync()) {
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
      // A second pass leaves less for the final step, which blocks the store thread.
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
    if (!this.uncheckpointed.reach(entriesMin, bytesMin)) return false;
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
   * Releases the files. They are closed on Node's thread pool, because the last close of a deleted file frees its space, which takes a
   * second per gigabyte. No connection in this process may still have them open, since closing a file drops all of the process's locks on
   * it.
   */
  releaseFiles(): void {
    this.stop();
    this.giveBack();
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

  /** Returns false if a sync is already in flight. The caller must then retry to cover later writes. */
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

  /** Syncs the file repeatedly while `work` writes it, and once more afterwards. */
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
