/**
 * Builds a watcher's events for one revision, within a size limit. A revision is never split over messages, and one delete can carry the
 * whole store as previous values. A large revision is therefore measured before it is loaded, and is loaded once for all watchers.
 */
import type { Event } from "../../../proto/gen/etcd/kv.js";
import type { EventBatch, WatchedChange, WatchLimits, WatchOptions } from "./watcher.js";
import type { WatcherGroup } from "./watcher-index.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/** The size that each event adds towards the limit, besides its keys and values. */
const eventOverheadBytes = 256;

function plainBytes({ change: { kv } }: WatchedChange): number {
  return eventOverheadBytes + kv.key.length + kv.value.length;
}

type SharedEvents = Map<string, Event>;

export class RevisionEvents {
  private readonly limits: Pick<WatchLimits, "revisionBytesMax" | "catchUpMessageBytesMax">;
  /** The events of large revisions. `holders` keeps each entry alive for as long as a message uses it. */
  private readonly shared = new Map<bigint, WeakRef<SharedEvents>>();
  private readonly holders = new WeakMap<readonly Event[], SharedEvents>();

  constructor(limits: RevisionEvents["limits"]) {
    this.limits = limits;
  }

  /** Adds the events for the changes of one revision. Returns false if they exceed the limit; the batch may then hold some of them. */
  *add(batch: EventBatch, changes: readonly WatchedChange[], options: WatchOptions, budget: Budget): Work<boolean> {
    const { revisionBytesMax, catchUpMessageBytesMax } = this.limits;
    let [bytes, added] = [0, 0];
    for (const change of changes) {
      if (bytes > catchUpMessageBytesMax) break;
      const event = change.eventFor(options);
      if (event !== undefined) bytes += plainBytes(change) + (options.previousKv ? change.previousBytes() : 0);
      if (bytes > revisionBytesMax) return false;
      added += 1;
      if (budget.spend(batch.add(event))) yield;
    }
    if (added === changes.length) return true;
    const rest = changes.slice(added).filter((change) => change.passes(options));
    for (const change of rest) {
      const previousBytes = options.previousKv ? change.previousBytes() : 0;
      bytes += plainBytes(change) + previousBytes;
      if (bytes > revisionBytesMax) return false;
      if (budget.spend(previousBytes > 0 ? costs.readPrevious + costs.byte * previousBytes : costs.skipChange)) yield;
    }
    yield* this.addShared(batch, rest, options, budget);
    return true;
  }

  private *addShared(
    batch: EventBatch,
    changes: readonly WatchedChange[],
    options: WatchOptions,
    budget: Budget,
  ): Work {
    const revision = changes[0]?.change.kv.modRevision;
    if (revision === undefined) return;
    for (const [known, events] of this.shared) if (events.deref() === undefined) this.shared.delete(known);
    const events = this.shared.get(revision)?.deref() ?? new Map<string, Event>();
    this.shared.set(revision, new WeakRef(events));
    this.holders.set(batch.events, events);
    for (const change of changes) {
      const name = `${Number(options.previousKv)} ${change.change.kv.version} ${change.key}`;
      const event = events.get(name) ?? change.newEvent(options);
      events.set(name, event);
      if (budget.spend(batch.add(event))) yield;
    }
  }
}

/**
 * Decides which changes of one revision to hold for each group of watchers. Once the puts or the deletes of a group exceed the limit, no more
 * of them are needed: those that are held already make {@link RevisionEvents.add} fail for every watcher that wants that kind.
 */
export class HeldChanges {
  private readonly bytesMax: number;
  private readonly bytes = new Map<WatcherGroup, { put: number; delete: number }>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  admits(group: WatcherGroup, watched: WatchedChange): boolean {
    const held = this.bytes.get(group) ?? { put: 0, delete: 0 };
    if (held[watched.change.kind] > this.bytesMax) return false;
    held[watched.change.kind] += plainBytes(watched);
    this.bytes.set(group, held);
    return true;
  }
}
