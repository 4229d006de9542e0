/**
 * Syncs and checkpoints the state file's WAL in the background. Both are done in small steps, because a large flush stalls every fsync on
 * the machine, including the Raft log's fsync.
 */
import { close, fstatSync, openSync } from "node:fs";
import { syncDataAsync } from "../../base/files/disk-sync.js";
import { freeInSteps, isLockedElsewhere } from "../../base/files/free-in-steps.js";
import { pace } from "../../base/files/pacing.js";
import { asFailure } from "../sqlite/storage-errors.js";
import type { CheckpointPart } from "../state/types.js";
import type { DatabaseFiles } from "./page-reader.js";

export interface CheckpointOptions {
  /** The state file. */
  readonly path: string;
  /** False if fsync is disabled. */
  readonly syncs: boolean;
  /** Checkpoints the WAL while writes continue. */
  readonly checkpointMost: (done: () => void) => void;
  /** Runs a part of a checkpoint that needs the writing connection, and therefore pauses writes. */
  readonly checkpointRest: (part: Exclude<CheckpointPart, "most">, done: () => void) => void;
  /** Aborted when the member stops. A deleted file is then freed at once. */
  readonly closing: AbortSignal;
  readonly onFailure: (error: unknown) => void;
}

/** A checkpoint is worthwhile once this many pages have been written to the WAL. */
const pagesMin = 1000;
/**
 * Under load, the next checkpoint waits until `pagesMax` pages have been written, or nothing for `quietMs`. With fewer checkpoints, a
 * frequently changed page is copied less often.
 */
const quietMs = 1000;
const pagesMax = 16_000;
/** A slow disk needs so long for `pagesMax` pages that writes time out. At most once per interval, fewer pages are therefore enough. */
const slowly = { intervalMs: 1000, pagesMin: 6000, pagesMax: 10_000 } as const;

/** The WAL is synced once this many pages have been written since the last sync. */
const unsyncedPagesMax = 512;

/** A larger WAL file is shrunk in steps before it is truncated. */
const truncatedBytesMax = 16 * 1024 * 1024;

/**
 * Schedules the syncs and checkpoints of one state file. Keeps descriptors of the file and its WAL open until
 * {@link Checkpoints.releaseFiles}.
 */
export class Checkpoints {
  private readonly options: CheckpointOptions;
  private uncheckpointedPages = 0;
  private unsyncedPages = 0;
  /** Random, because all members write the same pages. If they checkpointed at the same time, slow disks would stall the whole cluster. */
  private slowPages = drawSlowPages();
  /** When the state last changed, with or without a commit. */
  private changedMs = Number.NEGATIVE_INFINITY;
  /** When the last checkpoint began. */
  private begunMs = Number.NEGATIVE_INFINITY;
  /** While checkpoints are postponed: the number of uncheckpointed pages at which they resume. */
  private postponedPagesMax: number | undefined;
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
    this.database = new SyncedFile(options.path, options);
    this.wal = new SyncedFile(`${options.path}-wal`, options);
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
    // Truncating the files would make them look corrupt to a query that another process is still running.
    const isInUse = this.options.closing.aborted ? Promise.resolve(true) : isLockedElsewhere(this.database.descriptor);
    this.database.close(isInUse);
    this.wal.close(isInUse);
  }

  /** Runs a checkpoint that frees the WAL's disk space, unless a long read is still using the WAL. */
  truncate(done: () => void): void {
    if (this.stopped) return done();
    this.postponedPagesMax = undefined;
    this.truncations.push(done);
    this.begin();
  }

  /** Calls {@link Checkpoints.truncate} unless a truncation is already pending. */
  truncateSoon(): void {
    if (this.truncations.length === 0) this.truncate(() => undefined);
  }

  /**
   * Postpones all checkpoints until the next truncation. Call this before copying a file that the copy will replace: checkpointing the WAL
   * that grows meanwhile would saturate the disk for seconds, to no purpose.
   */
  postpone(): void {
    if (this.truncations.length === 0) this.postponedPagesMax = Number.POSITIVE_INFINITY;
  }

  /** Call when a copy has stopped reading the file. Truncates the WAL, or, if checkpoints are postponed, lets it grow to twice its size. */
  copied(): void {
    if (this.postponedPagesMax === undefined) this.truncate(() => undefined);
    else this.postponedPagesMax = 2 * this.uncheckpointedPages + pagesMax;
  }

  /** Call after each write, with the number of pages that its commit wrote, or 0 if it has not been committed. */
  changed(pages: number): void {
    if (this.stopped) return;
    this.changedMs = performance.now();
    this.uncheckpointedPages += pages;
    this.unsyncedPages += pages;
    if (this.options.syncs && this.unsyncedPages >= unsyncedPagesMax && this.wal.sync()) this.unsyncedPages = 0;
    if (this.uncheckpointedPages > (this.postponedPagesMax ?? Number.POSITIVE_INFINITY)) this.truncateSoon();
    else this.begin();
  }

  /** Starts a checkpoint if one is due. */
  begin(): void {
    const truncations = this.truncations.length;
    if (this.inProgress || this.stopped || (truncations === 0 && !this.isDue())) return;
    this.inProgress = true;
    this.begunMs = performance.now();
    this.slowPages = drawSlowPages();
    this.uncheckpointedPages = 0;
    const end = (): void => {
      this.inProgress = false;
      for (const done of this.truncations.splice(0, truncations)) done();
      if (this.truncations.length > 0) this.begin();
    };
    const finish = (): void => this.options.checkpointRest(truncations > 0 ? "truncate" : "rest", end);
    if (truncations > 0) return this.checkpointMost(() => this.prepareTruncation(finish));
    const unlessPostponed = (step: () => void) => (): void => (this.postponedPagesMax === undefined ? step() : end());
    // Run a second pass to leave fewer frames for `checkpointRest`. That final checkpoint blocks the thread that applies entries.
    this.checkpointMost(unlessPostponed(() => this.checkpointMost(unlessPostponed(finish))));
  }

  /** Leaves few frames to checkpoint and few bytes to free, even if a long read has made the WAL very large. */
  private prepareTruncation(then: () => void): void {
    this.catchUp(() => {
      if (this.wal.sizeBytes() <= truncatedBytesMax) return then();
      this.options.checkpointRest("restart", () => this.shrink(() => this.catchUp(then)));
    });
  }

  /** Repeats checkpoints until few pages are written during one of them, or until that number stops falling. */
  private catchUp(then: () => void, previousPages = Number.POSITIVE_INFINITY): void {
    this.uncheckpointedPages = 0;
    this.checkpointMost(() => {
      const pages = this.uncheckpointedPages;
      if (pages >= pagesMin && pages < previousPages) this.catchUp(then, pages);
      else then();
    });
  }

  /** Frees the unused end of the WAL file, one step at a time. */
  private shrink(then: () => void, previousBytes = Number.POSITIVE_INFINITY): void {
    if (this.stopped) return;
    const bytes = this.wal.sizeBytes();
    if (bytes >= previousBytes) return then();
    this.options.checkpointRest("shrink", () => setTimeout(() => this.shrink(then, bytes), pace.walShrink.pauseMs));
  }

  private isDue(): boolean {
    if (this.uncheckpointedPages < pagesMin || this.postponedPagesMax !== undefined) return false;
    const limit = performance.now() - this.begunMs >= slowly.intervalMs ? this.slowPages : pagesMax;
    return performance.now() - this.changedMs >= quietMs || this.uncheckpointedPages >= limit;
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
   * If the files have been deleted, they are truncated in steps in the background. No connection of this process may therefore still be
   * reading them.
   */
  releaseFiles(): void {
    this.stop();
    this.releaseDescriptors();
  }
}

function drawSlowPages(): number {
  return slowly.pagesMin + Math.random() * (slowly.pagesMax - slowly.pagesMin);
}

/** Syncs a file that other threads write. */
class SyncedFile {
  private readonly path: string;
  private readonly closing: AbortSignal;
  private readonly onFailure: (error: unknown) => void;
  readonly descriptor: number;
  private syncing = false;
  /** Set by `close`. */
  private isInUse: Promise<boolean> | undefined;

  constructor(path: string, { closing, onFailure }: Pick<CheckpointOptions, "closing" | "onFailure">) {
    this.path = path;
    this.closing = closing;
    this.onFailure = onFailure;
    this.descriptor = openSync(path, "r+");
  }

  sizeBytes(): number {
    return fstatSync(this.descriptor).size;
  }

  /**
   * Starts a sync. Returns false if a sync is already in flight or the file is closed. The sync in flight may not cover recent writes, so
   * the caller must retry later.
   */
  sync(done: () => void = () => undefined): boolean {
    if (this.syncing || this.isInUse !== undefined) return false;
    this.syncing = true;
    syncDataAsync(this.descriptor, (error) => {
      this.syncing = false;
      if (error !== null) return this.onFailure(asFailure(error, this.path));
      if (this.isInUse !== undefined) this.release(this.isInUse);
      done();
    });
    return true;
  }

  /** Syncs the file repeatedly while `work` is writing to the file, and once more afterwards. */
  syncWhile(work: (done: () => void) => void, done: () => void): void {
    let working = true;
    const next = (): void => {
      const then = working ? (): unknown => setTimeout(next, pace.checkpoint.pauseMs) : done;
      if (!this.sync(then)) done();
    };
    work(() => {
      working = false;
    });
    next();
  }

  /** A deleted file is first freed in steps, unless it is in use. */
  close(isInUse: Promise<boolean>): void {
    this.isInUse = isInUse;
    if (!this.syncing) this.release(isInUse);
  }

  private release(isInUse: Promise<boolean>): void {
    const closeFile = (): void =>
      close(this.descriptor, (error) => {
        if (error !== null && error !== undefined) this.onFailure(error);
      });
    if (this.closing.aborted) return closeFile();
    // A failed step loses nothing, because closing frees the rest. A copy-on-write file system can refuse to truncate when it is full.
    void isInUse
      .then((skips) => (skips ? undefined : freeInSteps(this.descriptor, this.closing)))
      .then(closeFile, closeFile);
  }
}
