/**
 * Index of synced watchers by key: a map for single keys and an interval tree for ranges. Watchers of the same interval share one entry. A
 * put costs one lookup plus the work for the matching watchers, regardless of the total number of watchers.
 */
import { IntervalTree } from "../../base/keys/interval-tree.js";
import { isSingleKey, type KeyText } from "../../base/keys/keys.js";
import type { Watcher } from "./watcher.js";

/** The synced watchers of one interval. */
export type WatcherGroup = ReadonlySet<Watcher>;

export class WatcherIndex {
  private readonly keys = new Map<KeyText, Set<Watcher>>();
  private readonly ranges = new IntervalTree<Set<Watcher>>();
  private watchers = 0;

  get size(): number {
    return this.watchers;
  }

  add(watcher: Watcher): void {
    const group = this.group(watcher) ?? this.newGroup(watcher);
    group.add(watcher);
    this.watchers += 1;
  }

  remove(watcher: Watcher): void {
    const group = this.group(watcher);
    if (group === undefined || !group.delete(watcher)) return;
    this.watchers -= 1;
    if (group.size > 0) return;
    const { interval } = watcher.options;
    if (isSingleKey(interval)) this.keys.delete(interval.start);
    else this.ranges.delete(interval);
  }

  forEachGroup(key: KeyText, visit: (group: WatcherGroup) => void): void {
    const ofKey = this.keys.get(key);
    if (ofKey !== undefined) visit(ofKey);
    this.ranges.forEachContaining(key, visit);
  }

  private group({ options: { interval } }: Watcher): Set<Watcher> | undefined {
    return isSingleKey(interval) ? this.keys.get(interval.start) : this.ranges.get(interval);
  }

  private newGroup({ options: { interval } }: Watcher): Set<Watcher> {
    const group = new Set<Watcher>();
    if (isSingleKey(interval)) this.keys.set(interval.start, group);
    else this.ranges.insert(interval, group);
    return group;
  }
}
