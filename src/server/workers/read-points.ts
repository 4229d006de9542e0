/**
 * Read points for snapshots, as the main thread uses them. The store thread holds each one's read transaction, which it begins between two
 * of its own commits; this thread reads the pages from the files, so a slow transfer occupies no thread.
 */

import type { Checkpoints } from "./checkpoints.js";
import { PageReader, pageBytes } from "./page-reader.js";
import type { StoreWork } from "./store-thread.js";
import type { ThreadLink } from "./thread-link.js";
import type { StateImage } from "./types.js";

interface ReadPoint {
  readonly id: number;
  readonly pages: PageReader;
  /** Owns the descriptors of the file, which a defragmentation may have replaced and deleted by now. */
  readonly checkpoints: Checkpoints;
}

export class ReadPoints {
  private readonly store: ThreadLink<StoreWork>;
  private readonly currentCheckpoints: () => Checkpoints;
  private readonly held = new Set<ReadPoint>();
  private lastId = 0;
  private stopped = false;

  /** `currentCheckpoints` returns those of the file that the store thread had open at its latest response. */
  constructor(store: ThreadLink<StoreWork>, currentCheckpoints: () => Checkpoints) {
    this.store = store;
    this.currentCheckpoints = currentCheckpoints;
  }

  /** See `StateRunner.holdReadPoint`. */
  hold(done: (image: StateImage | undefined) => void): void {
    this.lastId += 1;
    const id = this.lastId;
    this.store.ask("holdReadPoint", id, (facts) => {
      if (facts === undefined || this.stopped) return done(undefined);
      // The store thread responds in order, so these belong to the file that it holds the read point in.
      const checkpoints = this.currentCheckpoints();
      const point = { id, checkpoints, pages: new PageReader(checkpoints.borrow(), facts) };
      this.held.add(point);
      done({
        index: facts.index,
        term: facts.term,
        sizeBytes: facts.pageCount * pageBytes,
        read: (target, position) => point.pages.read(target, position),
        close: () => this.release(point),
      });
    });
  }

  /** Resolves when no page is being read. The store thread releases the remaining read points when it closes. */
  async stop(): Promise<void> {
    this.stopped = true;
    await Promise.all([...this.held].map(({ pages }) => pages.idle()));
  }

  /** Call after the store thread has closed. */
  closeFiles(): void {
    for (const point of this.held) this.forget(point);
  }

  /** The caller of the last release also waits for the write-ahead log to be truncated, so that a queued snapshot starts on a short one. */
  private async release(point: ReadPoint): Promise<void> {
    const { id, pages, checkpoints } = point;
    // A cancelled transfer may still be reading.
    await pages.idle();
    if (this.stopped) return;
    await new Promise<void>((resolve) => this.store.ask("releaseReadPoint", id, resolve));
    this.forget(point);
    if (!this.holdsFileOf(checkpoints)) await new Promise<void>((resolve) => checkpoints.truncate(resolve));
  }

  private holdsFileOf(checkpoints: Checkpoints): boolean {
    return [...this.held].some((point) => point.checkpoints === checkpoints);
  }

  /** The descriptors are closed with their last user. */
  private forget(point: ReadPoint): void {
    if (this.held.delete(point)) point.checkpoints.giveBack();
  }
}
