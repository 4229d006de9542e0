/**
 * Delivers one applied revision to the synced watchers. Watchers with the same interval and options share one list of events, so the list
 * is encoded only once.
 */

import type { AppliedChanges } from "../state/types.js";
import { HeldChanges } from "./revision-events.js";
import type { SharedStreamState } from "./stream.js";
import { EventBatch, WatchedChange, type WatchOptions } from "./watcher.js";
import type { WatcherGroup } from "./watcher-index.js";
import { type Budget, costs, type Work } from "./work-queue.js";

type Host = Pick<SharedStreamState, "index" | "events" | "limits">;

/**
 * Delivers a revision, and returns the number of events offered to watchers. A large revision takes several time slices. Watchers may be
 * added or removed between slices, but a watcher added then must have a later start revision.
 */
export function* deliver(applied: AppliedChanges, host: Host, budget: Budget): Work<number> {
  const { revision } = applied;
  let offered = 0;
  for (const [group, changes] of yield* match(applied, host, budget)) {
    const batches: (EventBatch | "oversized" | undefined)[] = [];
    for (const watcher of group) {
      // Skip a watcher that starts at a later revision, or that has already read this revision while catching up.
      if (revision < watcher.next) continue;
      const { options } = watcher;
      const batch = (batches[optionsKey(options)] ??= yield* buildEvents(host, changes, options, budget));
      if (!group.has(watcher)) continue;
      if (batch === "oversized") watcher.sink.cancelOversized(watcher, revision);
      if (batch === "oversized" || batch.events.length === 0) continue;
      watcher.sink.offer(watcher, revision, batch);
      offered += batch.events.length;
    }
  }
  return offered;
}

function* match(
  { changes, isOmitted }: AppliedChanges,
  { index, limits }: Host,
  budget: Budget,
): Work<ReadonlyMap<WatcherGroup, readonly WatchedChange[]>> {
  const matches = new Map<WatcherGroup, WatchedChange[]>();
  const held = isOmitted === true ? new HeldChanges(limits.revisionBytesMax) : undefined;
  for (const change of changes) {
    const watched = new WatchedChange(change);
    index.forEachGroup(watched.key, (group) => {
      if (held?.admits(group, watched) === false) return;
      const known = matches.get(group);
      if (known === undefined) matches.set(group, [watched]);
      else known.push(watched);
      budget.spend(costs.skipChange);
    });
    if (budget.spend(costs.matchChange + costs.byte * (change.kv.key.length + change.kv.value.length))) yield;
  }
  return matches;
}

function* buildEvents(
  { events }: Host,
  changes: readonly WatchedChange[],
  options: WatchOptions,
  budget: Budget,
): Work<EventBatch | "oversized"> {
  const batch = new EventBatch();
  return (yield* events.add(batch, changes, options, budget)) ? batch : "oversized";
}

/** Returns a key that is equal for any two sets of options that produce the same events. */
function optionsKey({ puts, deletes, previousKv }: WatchOptions): number {
  return (puts ? 1 : 0) + (deletes ? 2 : 0) + (previousKv ? 4 : 0);
}
