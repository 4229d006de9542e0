/**
 * Brings what is applied to the disk while the member goes on: syncs the write-ahead log of the state, and moves it into the file. Both in
 * small steps, since a large one makes every fsync of the machine wait, those of the log too.
 */
import { close, openSync } from "node:fs";
import { syncDataAsync } from "../../base/disk-sync.js";
import { asFailure } from "../sqlite/failure.js";
import { type DatabaseFiles, pageBytes } from "./page-reader.js";

export interface CheckpointOptions {
  /** The state file. */
  readonly path: string;
  /** False if nothing ever waits for the disk. */
  readonly syncs: boolean;
  /** Moves what the write-ahead log holds into the file, while more is written. */
  readonly moveMost: (done: () => void) => void;
  /**
   * Moves the little that came meanwhile, while nothing is written, if the write-ahead log is long: only then does it begin anew.
   * With `truncate` it does so at any length, and empties the log's file.
   */
  readonly moveRest: (part: "rest" | "truncate", done: () => void) => void;
  readonly onFailure: (error: unknown) => void;
}

/** After so much was applied, a checkpoint is worth its time. A small put changes several pages of 4 KiB. */
const entriesMin = 1000;
const bytesMin = 4 * 1024 * 1024;
/** Under load it waits for more: a page that changes again and again is then moved once. */
const intervalMs = 1000;
const bytesMax = 64 * 1024 * 1024;

/** After so much more was applied, the write-ahead log is synced. */
const unsyncedEntries = 200;
const unsyncedBytes = 1024 * 1024;

/** Between two syncs of the state file while pages are moved there. */
const syncPauseMs = 2;

/** What a transaction has changed: `pages` that lie apart, or what so many entries do. */
interface Change {
  readonly entries?: number;
  readonly bytes?: number;
  readonly pages?: number;
}

/** What has changed since something was done about it. */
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

/** Holds the state file and its write-ahead log open until {@link Checkpoints.letGo}. */
export class Checkpoints {
  private readonly options: CheckpointOptions;
  private readonly unmoved = new Changes();
  private readonly unsynced = new Changes();
  /** When the last checkpoint began. */
  private begunMs = Number.NEGATIVE_INFINITY;
  private underWay = false;
  private stopped = false;
  /** Callers of {@link Checkpoints.truncate} that are waiting. */
  private readonly truncations: (() => void)[] = [];
  /** The owner, and everybody who has borrowed the descriptors. */
  private users = 1;
  private readonly database: SyncedFile;
  private readonly wal: SyncedFile;

  constructor(options: CheckpointOptions) {
    this.options = options;
    const { path, onFailure } = options;
    this.database = new SyncedFile(path, onFailure);
    this.wal = new SyncedFile(`${path}-wal`, onFailure);
  }

  /** The descriptors, which stay open until {@link Checkpoints.giveBack}. */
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

  /** Makes a checkpoint that frees the disk space of the write-ahead log, unless a long read still uses it. */
  truncate(done: () => void): void {
    if (this.stopped) return done();
    this.truncations.push(done);
    this.begin();
  }

  /** {@link Checkpoints.truncate}, unless one is pending. */
  truncateSoon(): void {
    if (this.truncations.length === 0) this.truncate(() => undefined);
  }

  /** A transaction has ended. */
  changed(change: Change): void {
    if (this.stopped) return;
    this.unmoved.add(change);
    this.unsynced.add(change);
    if (this.options.syncs && this.unsynced.reach(unsyncedEntries, unsyncedBytes) && this.wal.sync()) {
      this.unsynced.clear();
    }
    this.begin();
  }

  /** Makes a checkpoint, if it is worth it. */
  begin(): void {
    const truncations = this.truncations.length;
    if (this.underWay || this.stopped || (truncations === 0 && !this.isDue())) return;
    this.begunMs = performance.now();
    this.underWay = true;
    this.unmoved.clear();
    this.moveMost(() =>
      // So that little is left for the rest, which keeps the store from its other work.
      this.moveMost(() =>
        this.options.moveRest(truncations > 0 ? "truncate" : "rest", () => {
          this.underWay = false;
          for (const done of this.truncations.splice(0, truncations)) done();
          if (this.truncations.length > 0) this.begin();
        }),
      ),
    );
  }

  private isDue(): boolean {
    if (!this.unmoved.reach(entriesMin, bytesMin)) return false;
    return performance.now() - this.begunMs >= intervalMs || this.unmoved.bytes >= bytesMax;
  }

  private moveMost(then: () => void): void {
    const { syncs, moveMost } = this.options;
    const done = (): void => {
      if (!this.stopped) then();
    };
    if (syncs) this.database.syncWhile(moveMost, done);
    else moveMost(done);
  }

  /** Nothing more is begun. */
  stop(): void {
    this.stopped = true;
    for (const done of this.truncations.splice(0)) done();
  }

  /**
   * Lets go of the files, in a thread of Node's pool: the last one to close a deleted file frees its space, which takes a second for a
   * gigabyte. No connection of this process may have them open: to close a file drops all locks that the process has on it.
   */
  letGo(): void {
    this.stop();
    this.giveBack();
  }
}

/** A file that others write. */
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

  /** False if it is being synced already: who wants more has to ask again. */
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

  /** Syncs the file again and again while `work` writes it, and once more when that is done. */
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
