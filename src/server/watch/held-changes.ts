/**
 * Decides which changes a catch-up block holds once it has grown too large to hold them all. The block is always complete for the watcher
 * that asked for it. It is also complete for other watchers, as long as their changes fit in half the size limit.
 */
import { contains } from "../../base/keys/keys.js";
import { plainBytes } from "./revision-events.js";
import type { WatchedChange, Watcher } from "./watcher.js";
import { WatcherIndex } from "./watcher-index.js";

export class HeldChanges {
  /** The watchers for which the block has every change that they need. */
  readonly complete: Set<Watcher>;
  /** The watchers that were removed from `complete` for lack of space. */
  readonly leftOut: Set<Watcher> = new Set();
  private readonly asker: Watcher;
  private readonly bytesMax: number;
  /** The watchers in `complete`, except those with the asker's keys. */
  private readonly others = new WatcherIndex();
  private othersBytes = 0;
  private askerBytes = { revision: 0n, put: 0, delete: 0 };

  constructor(asker: Watcher, watchers: Iterable<Watcher>, bytesMax: number) {
    this.asker = asker;
    this.bytesMax = bytesMax;
    this.complete = new Set(watchers);
    const { start, end } = asker.options.interval;
    for (const watcher of this.complete) {
      const { interval } = watcher.options;
      if (interval.start !== start || interval.end !== end) this.others.add(watcher);
    }
  }

  /** Whether to hold the next change. */
  admits(watched: WatchedChange): boolean {
    if (this.isForAsker(watched)) return true;
    const groups: ReadonlySet<Watcher>[] = [];
    this.others.forEachGroup(watched.key, (group) => groups.push(group));
    if (groups.length === 0) return false;
    this.othersBytes += plainBytes(watched);
    if (this.othersBytes <= this.bytesMax / 2) return true;
    for (const watcher of groups.flatMap((group) => [...group])) {
      this.others.remove(watcher);
      this.complete.delete(watcher);
      this.leftOut.add(watcher);
    }
    return false;
  }

  /**
   * Once the puts or the deletes of one revision exceed the limit, no more of them are needed. Those that are held already make the revision
   * oversized for every watcher that wants that kind.
   */
  private isForAsker(watched: WatchedChange): boolean {
    const { kind, stored: kv } = watched.change;
    if (!contains(this.asker.options.interval, watched.key)) return false;
    if (kv.modRevision !== this.askerBytes.revision) this.askerBytes = { revision: kv.modRevision, put: 0, delete: 0 };
    if (this.askerBytes[kind] > this.bytesMax) return false;
    this.askerBytes[kind] += plainBytes(watched);
    return true;
  }
}
