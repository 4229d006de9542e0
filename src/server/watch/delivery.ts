/**
 * Delivers one applied revision to the synced watchers. Watchers with the same interval and options share one list of events, so the list
 * is encoded only once.
 */

import type { AppliedChanges } from "../state/types.js";
import { EventBatch, WatchedChange, type WatchOptions } from "./watcher.js";
import type { WatcherGroup, WatcherIndex } from "./watcher-index.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/**
 * Delivers a revision, and returns the number of events offered to watchers. A large revision takes several time slices. Watchers may be
 * added or removed between slices, but a watcher added then must have a later start revision.
 */
export function* deliver(applied: AppliedChanges, index: WatcherIndex, budget: Budget): Work<number> {
  const { revision } = applied;
  let offered = 0;
  for (const [group, changes] of yield* match(applied, index, budget)) {
    const batches: (EventBatch | undefined)[] = [];
    for (const watcher of group) {
      // Skip a watcher that starts at a later revision, or that has already read this revision while catching up.
      if (revision < watcher.next) continue;
      const batch = (batches[optionsKey(watcher.options)] ??= yield* buildEvents(changes, watcher.options, budget));
      if (batch.events.length === 0 || !group.has(watcher)) continue;
      watcher.sink.offer(watcher, revision, batch);
      offered += batch.events.length;
    }
  }
  return offered;
}

function* match(
  { changes }: AppliedChanges,
  index: WatcherIndex,
  budget: Budget,
): Work<ReadonlyMap<WatcherGroup, readonly WatchedChange[]>> {
  const matches = new Map<WatcherGroup, WatchedChange[]>();
  for (const change of changes) {
    const watched = new WatchedChange(change);
    index.forEachGroup(watched.key, (group) => {
      const known = matches.get(group);
      if (known === undefined) matches.set(group, [watched]);
      else known.push(watched);
      budget.spend(costs.skipChange);
    });
    if (budget.spend(costs.matchChange + costs.byte * (change.kv.key.length + change.kv.value.length))) yield;
  }
  return matches;
}

function* buildEvents(changes: readonly WatchedChange[], options: WatchOptions, budget: Budget): Work<EventBatch> {
  const batch = new EventBatch();
  for (const change of changes) if (budget.spend(batch.add(change, options))) yield;
  return batch;
}

/** Returns a key that is equal for any two sets of options that produce the same events. */
function optionsKey({ puts, deletes, previousKv }: WatchOptions): number {
  return (puts ? 1 : 0) + (deletes ? 2 : 0) + (previousKv ? 4 : 0);
}
