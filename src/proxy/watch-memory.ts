/** Tracks and limits the memory that the watches of each client connection use in the proxy. */
import type { Feed, Shape } from "./upstream-watch.js";

export const connectionBytesMax = 64 << 20;

/**
 * Heap bytes per object, excluding keys, measured on Node 20. A feed is an upstream watch. The `feed` size includes the stream to the
 * member and the samples used for restore detection.
 */
const objectBytes = { stream: 7 << 10, watcher: 2 << 10, feed: 12 << 10 };

/** Returns the memory used by a watcher. A watcher stores its key range twice: as bytes, and in `Shape.id`. */
function watcherBytes({ id }: Shape): number {
  return objectBytes.watcher + 2 * id.length;
}

/**
 * Returns the memory used by a feed. A feed stores its key range three times: twice in its `Shape`, and once in its samples for restore
 * detection. The `Shape` is counted here too, because the feed may outlive the watcher that created it.
 */
function feedBytes({ id }: Shape): number {
  return objectBytes.feed + 3 * id.length;
}

/**
 * Tracks the watch memory of one client connection. Every connection that reads a shared feed is charged the feed's full size, because it
 * may end up as the only reader.
 */
export class WatchMemory {
  bytes = 0;
  private readonly readerCounts = new Map<Feed, number>();

  /** Whether another watcher fits within the limit, assuming that the watcher needs its own feed. */
  fits(shape: Shape): boolean {
    return this.bytes + watcherBytes(shape) + feedBytes(shape) <= connectionBytesMax;
  }

  countStream(change: 1 | -1): void {
    this.bytes += change * objectBytes.stream;
  }

  countWatcher(shape: Shape, change: 1 | -1): void {
    this.bytes += change * watcherBytes(shape);
  }

  countReader(feed: Feed, change: 1 | -1): void {
    const before = this.readerCounts.get(feed) ?? 0;
    const after = before + change;
    if (after === 0) this.readerCounts.delete(feed);
    else this.readerCounts.set(feed, after);
    if (before === 0 || after === 0) this.bytes += change * feedBytes(feed.shape);
  }
}
