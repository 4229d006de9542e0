/** A single watcher: its options and position, the conversion of changes to events, and event encoding. */
import { type Event, Event_EventType } from "../../../proto/gen/etcd/kv.js";
import type { WireError } from "../../../proto/status.js";
import { type Interval, type KeyText, keyText } from "../../base/keys.js";
import { encodeEventsCached, eventBytes } from "../../serving/watch-events.js";
import type { Change } from "../state/types.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/** Options of a watch create request. */
export interface WatchOptions {
  readonly interval: Interval;
  /** First revision to deliver; 0 means the revision after the current one. */
  readonly startRevision: number;
  /** 0n lets the stream assign an ID. */
  readonly watchId: bigint;
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly previousKv: boolean;
  /** Whether to send periodic progress messages; see {@link WatchStream}. */
  readonly progressNotify: boolean;
  /** Whether large messages may be split into fragments. This value is copied into each `EventsMessage`. */
  readonly fragment: boolean;
  /** Without this option, the watcher is never revoked. */
  readonly permission?: WatchPermission;
}

/**
 * Checks a watcher's read permission against the latest state, and returns the error if it is denied. `deletedUsers` names the users that
 * were just deleted: a new user of the same name inherits no watcher.
 */
export type WatchPermission = (deletedUsers?: ReadonlySet<string>) => WireError | undefined;

/** Receives a watcher's live events. */
export interface EventSink {
  /** Queues all events of one revision for a watcher, or marks the watcher as behind if the queue is full. */
  offer(watcher: Watcher, revision: number, batch: EventBatch): void;
}

export interface Watcher {
  readonly id: bigint;
  readonly options: WatchOptions;
  readonly sink: EventSink;
  /** The first revision that has not been queued for this watcher yet. Changes before this revision are skipped. */
  next: number;
  /** Whether the watcher receives live changes. An unsynced watcher reads missed changes from the state until it has caught up. */
  synced: boolean;
  /** Whether the watcher has had no events since the last check for periodic progress notifications. */
  quiet: boolean;
}

/**
 * A change, together with its two possible events: one with prev_kv and one without. Each event is built at most once, and is shared by all
 * watchers.
 */
export class WatchedChange {
  readonly key: KeyText;
  readonly change: Change;
  private plain: Event | undefined;
  private full: Event | undefined;

  constructor(change: Change) {
    this.change = change;
    this.key = keyText(change.kv.key);
  }

  /** Returns the event for a watcher of this key, or undefined if the watcher's filters exclude the event. */
  eventFor(options: WatchOptions): Event | undefined {
    if (this.change.kind === "put" ? !options.puts : !options.deletes) return undefined;
    if (!options.previousKv) {
      this.plain ??= this.event(undefined);
      return this.plain;
    }
    this.full ??= this.event(this.change.previous());
    return this.full;
  }

  private event(prevKv: Event["prevKv"]): Event {
    const { kind, kv } = this.change;
    return { type: kind === "put" ? Event_EventType.PUT : Event_EventType.DELETE, kv, prevKv };
  }
}

/** The events of one message. Several watchers may get the same batch. */
export class EventBatch {
  readonly events: Event[] = [];
  /** Sum of {@link eventBytes}. */
  sizeBytes = 0;

  /** Adds the event for a change unless the options filter it out. Returns the estimated cost of this call. */
  add(change: WatchedChange, options: WatchOptions): number {
    const event = change.eventFor(options);
    if (event === undefined) return costs.skipChange;
    this.events.push(event);
    this.sizeBytes += eventBytes(event);
    const { prevKv } = event;
    return prevKv === undefined ? costs.buildEvent : costs.readPrevious + costs.byte * prevKv.value.length;
  }
}

const encodedChunksByList = new WeakMap<readonly Event[], readonly Uint8Array[]>();

/** Bytes of events to encode without yielding. */
export const chunkBytesMax: number = 128 * 1024;

/** Like {@link encodeEventsCached}, but encodes a long list of events in chunks and can yield between chunks. */
export function* encodeInChunks(events: readonly Event[], budget: Budget): Work<readonly Uint8Array[]> {
  const cached = encodedChunksByList.get(events);
  if (cached !== undefined) return cached;
  const chunks: Uint8Array[] = [];
  let start = 0;
  let bytes = 0;
  for (const [at, event] of events.entries()) {
    bytes += eventBytes(event);
    if (bytes < chunkBytesMax && at < events.length - 1) continue;
    const chunk = events.slice(start, at + 1);
    chunks.push(encodeEventsCached(chunk));
    if (budget.spend(costs.encodeEvent * chunk.length + costs.byte * bytes)) yield;
    start = at + 1;
    bytes = 0;
  }
  encodedChunksByList.set(events, chunks);
  return chunks;
}

/** Limits on the memory of watch streams and on the work done in one synchronous step. */
export interface WatchLimits {
  /** Maximum number of queued messages per stream. When the queue is full, the stream's watchers fall behind. */
  readonly queueMessagesMax: number;
  /** Maximum bytes of queued events per stream. The last queued message may exceed the limit. */
  readonly queueBytesMax: number;
  /**
   * Maximum number of revisions in a catch-up block, and therefore in one message. A block is one read of the changes that a watcher has
   * missed.
   */
  readonly blockRevisionsMax: number;
  /** Size limit of a catch-up block, counting keys and values. The revision that reaches this limit is the last one in the block. */
  readonly blockBytesMax: number;
  /** Size limit of a catch-up message. The revision that reaches this limit is the last one in the message. */
  readonly catchUpMessageBytesMax: number;
  /** Maximum watchers served by one catch-up step. */
  readonly stepWatchersMax: number;
  /** Maximum estimated work before yielding to the event loop; see `costs`. */
  readonly sliceCostMax: number;
  /**
   * Maximum total size of the revisions that are queued for delivery. Above this limit, the queued revisions are discarded and all watchers
   * catch up from the state.
   */
  readonly backlogBytesMax: number;
}

export const defaultWatchLimits: WatchLimits = {
  queueMessagesMax: 128,
  queueBytesMax: 4 * 1024 * 1024,
  blockRevisionsMax: 1000,
  blockBytesMax: 16 * 1024 * 1024,
  catchUpMessageBytesMax: 4 * 1024 * 1024,
  stepWatchersMax: 512,
  sliceCostMax: 15_000,
  backlogBytesMax: 64 * 1024 * 1024,
};
