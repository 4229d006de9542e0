/** Tracks and limits the memory that the watches of each client connection use in the proxy. */
import type { Feed, Shape } from "./watch-feed.js";

export const connectionBytesMax = 64 << 20;

/** Live heap per object without keys, measured on Node 20. A feed includes its stream to the member and its lineage. */
const objectBytes = { stream: 7 << 10, watcher: 2 << 10, feed: 12 << 10 };

/** A watcher holds its keys as bytes and in the id of its shape. */
function watcherBytes({ id }: Shape): number {
  return objectBytes.watcher + 2 * id.length;
}

/** A feed holds its keys in a shape, which may outlive the first watcher, and in its lineage. */
function feedBytes({ id }: Shape): number {
  return objectBytes.feed + 3 * id.length;
}

/** The memory account of one connection. A shared feed counts fully for every connection that reads it, since the others may leave. */
export class WatchMemory {
  bytes = 0;
  private readonly readerCounts = new Map<Feed, number>();

  /** Whether another watcher fits within the limit, assuming that it needs its own feed. */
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
