/**
 * Delivers one applied revision to the synced watchers. Watchers with the same interval and options share one list of events, so the list
 * is encoded only once.
 */

import type { AppliedChanges } from "../state/types.js";
import { plainBytes } from "./revision-events.js";
import type { SharedStreamState } from "./stream.js";
import { EventBatch, type NotAdded, ordinaryChangesMax, WatchedChange, type WatchOptions } from "./watcher.js";
import type { WatcherGroup } from "./watcher-index.js";
import { type Budget, costs, type Work } from "./work-queue.js";

type Host = Pick<SharedStreamState, "index" | "events" | "limits">;

/** Memory for one entry in a group's list of changes. */
const referenceBytes = 8;

/**
 * Delivers a revision, and returns the number of events offered to watchers. A large revision takes several time slices. Watchers may be
 * added or removed between slices, but a watcher added then must have a later start revision.
 *
 * Delivers nothing and returns undefined if the watched changes are too many to hold at once. Catch-up can read them in parts.
 */
export function* deliver(applied: AppliedChanges, host: Host, budget: Budget): Work<number | undefined> {
  const { revision } = applied;
  let offered = 0;
  let loaded = { bytes: 0, lists: [] as (readonly WatchedChange[])[] };
  const matches = yield* match(applied, host, budget);
  if (matches === undefined) return undefined;
  for (const [group, changes] of matches) {
    const bytesBefore = loadedPreviousBytes(changes);
    const isBulk = changes.length > ordinaryChangesMax;
    const batches: (EventBatch | NotAdded | undefined)[] = [];
    for (const watcher of group) {
      // Skip a watcher that starts at a later revision, or that has already read this revision while catching up.
      if (revision < watcher.next) continue;
      const { options } = watcher;
      const batch = (batches[optionsKey(options)] ??= isBulk
        ? "bulk"
        : yield* buildEvents(host, changes, options, budget));
      if (!group.has(watcher)) continue;
      if (typeof batch === "string") watcher.sink.withhold(watcher, revision, batch);
      if (typeof batch === "string" || batch.events.length === 0) continue;
      watcher.sink.offer(watcher, revision, batch);
      offered += batch.events.length;
    }
    // Groups that overlap share the previous values, but those must not pile up.
    loaded.bytes += loadedPreviousBytes(changes) - bytesBefore;
    loaded.lists.push(changes);
    if (loaded.bytes <= host.limits.blockBytesMax) continue;
    for (const list of loaded.lists) for (const change of list) change.forgetPrevious();
    loaded = { bytes: 0, lists: [] };
  }
  return offered;
}

function loadedPreviousBytes(changes: readonly WatchedChange[]): number {
  return changes.reduce((sum, change) => sum + change.loadedPreviousBytes, 0);
}

function* match(
  { changes, isOmitted }: AppliedChanges,
  { index, limits }: Host,
  budget: Budget,
): Work<ReadonlyMap<WatcherGroup, readonly WatchedChange[]> | undefined> {
  const matches = new Map<WatcherGroup, WatchedChange[]>();
  let heldBytes = 0;
  for (const change of changes) {
    const watched = new WatchedChange(change);
    let groups = 0;
    index.forEachGroup(watched.key, (group) => {
      groups += 1;
      const known = matches.get(group);
      if (known === undefined) matches.set(group, [watched]);
      else known.push(watched);
      budget.spend(costs.skipChange);
    });
    heldBytes += referenceBytes * groups + (groups > 0 && isOmitted === true ? plainBytes(watched) : 0);
    if (heldBytes > limits.revisionBytesMax) return undefined;
    if (budget.spend(costs.matchChange + costs.byte * change.sizeBytes)) yield;
  }
  return matches;
}

function* buildEvents(
  { events }: Host,
  changes: readonly WatchedChange[],
  options: WatchOptions,
  budget: Budget,
): Work<EventBatch | NotAdded> {
  const batch = new EventBatch();
  return (yield* events.add(batch, changes, options, budget)) ?? batch;
}

/** Returns a key that is equal for any two sets of options that produce the same events. */
function optionsKey({ puts, deletes, previousKv }: WatchOptions): number {
  return (puts ? 1 : 0) + (deletes ? 2 : 0) + (previousKv ? 4 : 0);
}
