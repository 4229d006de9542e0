/**
 * The main thread's side of read points, which pin a commit for a snapshot. The store thread holds each read transaction and begins it
 * between two of its own commits. The main thread reads the pages from the files, so a slow transfer blocks no thread.
 */

import type { Checkpoints } from "./checkpoints.js";
import { PageReader, pageBytes } from "./page-reader.js";
import type { StoreWork } from "./store-thread.js";
import type { ThreadLink } from "./thread-link.js";
import type { StateImage } from "./types.js";

interface ReadPoint {
  readonly id: number;
  readonly pages: PageReader;
  /** Owns the file's descriptors. Defragmentation may have replaced and deleted the file in the meantime. */
  readonly checkpoints: Checkpoints;
}

export class ReadPoints {
  private readonly store: ThreadLink<StoreWork>;
  private readonly currentCheckpoints: () => Checkpoints;
  private readonly held = new Set<ReadPoint>();
  private lastId = 0;
  private stopped = false;

  /** `currentCheckpoints` returns the `Checkpoints` of the file that the store thread had open at its latest response. */
  constructor(store: ThreadLink<StoreWork>, currentCheckpoints: () => Checkpoints) {
    this.store = store;
    this.currentCheckpoints = currentCheckpoints;
  }

  /** See `StateRunner.holdReadPoint`. */
  hold(done: (image: StateImage | undefined) => void): void {
    this.lastId += 1;
    const id = this.lastId;
    this.store.call("holdReadPoint", id, (facts) => {
      if (facts === undefined || this.stopped) return done(undefined);
      // The store thread responds in order, so these belong to the file that contains the read point.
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

  /** The last release also waits for the WAL to be truncated, so that a queued snapshot starts with a short WAL. */
  private async release(point: ReadPoint): Promise<void> {
    const { id, pages, checkpoints } = point;
    // A cancelled transfer may still be reading.
    await pages.idle();
    if (this.stopped) return;
    await new Promise<void>((resolve) => this.store.call("releaseReadPoint", id, resolve));
    this.forget(point);
    if (!this.hasReadPointIn(checkpoints)) await new Promise<void>((resolve) => checkpoints.truncate(resolve));
  }

  private hasReadPointIn(checkpoints: Checkpoints): boolean {
    return [...this.held].some((point) => point.checkpoints === checkpoints);
  }

  /** The descriptors are closed when their last user releases them. */
  private forget(point: ReadPoint): void {
    if (this.held.delete(point)) point.checkpoints.giveBack();
  }
}
