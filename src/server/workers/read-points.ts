/**
 * Manages read points on the main thread. A read point is an open SQLite read transaction that pins one commit of the state file, so that
 * the commit can be streamed as a snapshot.
 *
 * The store thread, which writes the state file, holds the read transaction. It begins the transaction between two of its own commits. The
 * main thread reads the pinned pages directly from the state file and its WAL, so a slow snapshot transfer blocks no thread.
 */

import { limitGarbage } from "../../runtime/bun-garbage.js";
import { PageReader, pageBytes } from "./page-reader.js";
import type { StateImage } from "./runner-interfaces.js";
import type { StoreWork } from "./store-thread.js";
import type { ThreadLink } from "./thread-link.js";
import type { Checkpoints } from "./wal-checkpoints.js";

interface ReadPoint {
  readonly id: number;
  readonly pages: PageReader;
  /**
   * Owns the file descriptors that this read point uses. The descriptors stay valid even if a defragmentation replaces and deletes the
   * state file.
   */
  readonly checkpoints: Checkpoints;
}

export class ReadPoints {
  private readonly store: ThreadLink<StoreWork>;
  private readonly currentCheckpoints: () => Checkpoints;
  private readonly held = new Set<ReadPoint>();
  private lastId = 0;
  private stopped = false;

  /**
   * `currentCheckpoints` returns the `Checkpoints` object of the current state file. The current file is the one that the store thread had
   * open when it sent its latest response.
   */
  constructor(store: ThreadLink<StoreWork>, currentCheckpoints: () => Checkpoints) {
    this.store = store;
    this.currentCheckpoints = currentCheckpoints;
  }

  /** Opens a read point, and calls `done` with an image of the pinned commit. See `StateRunner.holdReadPoint`. */
  hold(done: (image: StateImage | undefined) => void): void {
    this.lastId += 1;
    const id = this.lastId;
    this.store.call("holdReadPoint", id, (info) => {
      if (info === undefined || this.stopped) return done(undefined);
      // The store thread responds in request order, so the current state file is still the file in which the read point was opened.
      const checkpoints = this.currentCheckpoints();
      const point = { id, checkpoints, pages: new PageReader(checkpoints.retainDescriptors(), info) };
      this.held.add(point);
      done({
        index: info.index,
        term: info.term,
        revision: info.revision,
        sizeBytes: info.pageCount * pageBytes,
        read: (target, position) => point.pages.read(target, position).then(() => limitGarbage()),
        close: () => this.release(point),
      });
    });
  }

  /**
   * Stops opening and releasing read points, and resolves when the page reads in flight have finished. The store thread releases the
   * remaining read points itself when it closes.
   */
  async stop(): Promise<void> {
    this.stopped = true;
    await Promise.all([...this.held].map(({ pages }) => pages.idle()));
  }

  /** Releases the file descriptors of all remaining read points. Call after the store thread has closed. */
  closeFiles(): void {
    for (const point of this.held) this.untrack(point);
  }

  /**
   * Releases a read point. If no other read point uses the same state file, also waits until the WAL is truncated. The next snapshot
   * transfer then starts with a short WAL.
   */
  private async release(point: ReadPoint): Promise<void> {
    const { id, pages, checkpoints } = point;
    // Wait for page reads in flight, because a cancelled snapshot transfer may still be reading.
    await pages.idle();
    if (this.stopped) return;
    await new Promise<void>((resolve) => this.store.call("releaseReadPoint", id, resolve));
    this.untrack(point);
    if (!this.hasReadPointIn(checkpoints)) await new Promise<void>((resolve) => checkpoints.truncate(resolve));
  }

  private hasReadPointIn(checkpoints: Checkpoints): boolean {
    return [...this.held].some((point) => point.checkpoints === checkpoints);
  }

  /**
   * Stops tracking a read point, and drops its reference to the file descriptors. The descriptors are closed when the last reference is
   * dropped.
   */
  private untrack(point: ReadPoint): void {
    if (this.held.delete(point)) point.checkpoints.releaseDescriptors();
  }
}
