/**
 * Builds a watcher's events for one revision, within a size limit. A revision is never split over messages, and one delete can carry the
 * whole store as previous values. A large revision is therefore measured before it is loaded, and is loaded once for all watchers.
 *
 * A stream's queue bounds the memory of ordinary messages. The events that exceed the size of an ordinary message count against one limit
 * for all streams, until every message that has some of them is sent.
 */
import type { EventBatch, NotAdded, SharedEvents, WatchedChange, WatchLimits, WatchOptions } from "./watcher.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/** The size that each event adds towards the limit, besides its keys and values. */
const eventOverheadBytes = 256;

/** Returns the size of a change towards the limit, without its previous value. */
export function plainBytes({ change }: WatchedChange): number {
  return eventOverheadBytes + change.sizeBytes;
}

interface RevisionEventsOptions {
  readonly limits: Pick<WatchLimits, "revisionBytesMax" | "catchUpMessageBytesMax">;
  readonly schedule: (work: () => void) => void;
  /** Called when blocked events may fit. */
  readonly onFreed: () => void;
}

export class RevisionEvents {
  private readonly options: RevisionEventsOptions;
  private readonly loaded = new Set<SharedEvents>();

  constructor(options: RevisionEventsOptions) {
    this.options = options;
  }

  /** Adds all events for the changes of one revision, or returns the reason for adding none. */
  *add(
    batch: EventBatch,
    changes: readonly WatchedChange[],
    options: WatchOptions,
    budget: Budget,
  ): Work<NotAdded | undefined> {
    const { revisionBytesMax, catchUpMessageBytesMax } = this.options.limits;
    const own: WatchedChange[] = [];
    const rest: WatchedChange[] = [];
    let bytes = 0;
    for (const change of changes) {
      let cost: number = costs.skipChange;
      if (change.passes(options)) {
        const isOwn = bytes <= catchUpMessageBytesMax;
        (isOwn ? own : rest).push(change);
        if (options.previousKv) cost += change.measurePrevious(isOwn);
        bytes += limitedBytes(change, options);
      }
      if (bytes > revisionBytesMax) break;
      if (budget.spend(cost)) yield;
    }
    const notAdded = bytes > revisionBytesMax ? "oversized" : yield* this.addAll(batch, { own, rest }, options, budget);
    if (notAdded !== undefined) for (const change of own) change.forgetPrevious();
    return notAdded;
  }

  /** Whether unsent messages have shared events of this revision. */
  hasLoaded(revision: number): boolean {
    return this.loaded.size > 0 && this.loaded.has(this.eventsOf(BigInt(revision)));
  }

  /** Keeps the events counted until {@link release} is called. */
  retain(shared: SharedEvents): void {
    shared.users += 1;
    this.loaded.add(shared);
  }

  release(shared: SharedEvents): void {
    shared.users -= 1;
    if (shared.users > 0) return;
    // A batch that was just built gets its messages in the same event-loop iteration.
    this.options.schedule(() => {
      if (shared.users === 0 && this.loaded.delete(shared) && shared.bytes > 0) this.options.onFreed();
    });
  }

  /** Adds the events that count against the stream (`own`), and the others if they fit in the limit for all streams. */
  private *addAll(
    batch: EventBatch,
    { own, rest }: Record<"own" | "rest", readonly WatchedChange[]>,
    options: WatchOptions,
    budget: Budget,
  ): Work<NotAdded | undefined> {
    const revision = rest[0]?.change.stored.modRevision;
    const shared = revision === undefined ? undefined : this.eventsOf(revision);
    if (shared !== undefined) this.retain(shared);
    try {
      if (shared !== undefined && !(yield* this.reserve(shared, rest, options, budget))) return "blocked";
      batch.shared = shared;
      for (const change of own) if (budget.spend(batch.add(change.eventFor(options)))) yield;
      for (const change of rest) {
        const name = eventName(change, options);
        const event = shared?.byName.get(name) ?? change.newEvent(options);
        shared?.byName.set(name, event);
        if (budget.spend(batch.add(event))) yield;
      }
      return undefined;
    } finally {
      if (shared !== undefined) this.release(shared);
    }
  }

  private eventsOf(revision: bigint): SharedEvents {
    const known = [...this.loaded].find((shared) => shared.revision === revision);
    return known ?? { revision, byName: new Map(), bytes: 0, users: 0 };
  }

  /** Counts the changes that are not loaded yet. Returns false if they do not fit. */
  private *reserve(
    shared: SharedEvents,
    changes: readonly WatchedChange[],
    options: WatchOptions,
    budget: Budget,
  ): Work<boolean> {
    let newBytes = 0;
    for (const change of changes) {
      if (!shared.byName.has(eventName(change, options))) newBytes += limitedBytes(change, options);
      if (budget.spend(costs.buildEvent)) yield;
    }
    const loadedBytes = [...this.loaded].reduce((sum, { bytes }) => sum + bytes, 0);
    if (newBytes > 0 && loadedBytes + newBytes > this.options.limits.revisionBytesMax) return false;
    shared.bytes += newBytes;
    return true;
  }
}

function limitedBytes(change: WatchedChange, { previousKv }: WatchOptions): number {
  return plainBytes(change) + (previousKv ? change.previousBytes : 0);
}

function eventName({ change, key }: WatchedChange, { previousKv }: WatchOptions): string {
  return `${Number(previousKv)} ${change.stored.version} ${key}`;
}
