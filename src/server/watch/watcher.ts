/** A single watcher: its options and position, the conversion of changes to events, and event encoding. */
import { type Event, Event_EventType } from "../../../proto/gen/etcd/kv.js";
import type { WireError } from "../../../proto/status.js";
import { type Interval, type KeyText, keyText } from "../../base/keys/keys.js";
import { encodeEventsCached, eventBytes, pairBytes } from "../../serving/watch-events.js";
import type { Change } from "../state/types.js";
import type { BatchUsage } from "./unsent-events.js";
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
  /** Called once, when the watcher is removed or its creation is refused. */
  readonly onEnd?: (() => void) | undefined;
}

/** The users that a batch of entries has deleted, or "snapshot" if a snapshot hides which changes were made. */
export type AuthUpdate = ReadonlySet<string> | "snapshot";

/**
 * Checks a watcher's read permission against the latest state, and returns the error if it is denied. Must be called with every update, so
 * that a new user inherits no watcher from a deleted user of the same name.
 */
export type WatchPermission = (update?: AuthUpdate) => WireError | undefined;

/** Receives a watcher's events. */
export interface EventSink {
  /** Queues all events of one revision for a watcher, or marks the watcher as behind if the queue is full. */
  offer(watcher: Watcher, revision: number, batch: EventBatch): void;
  /** Cancels a watcher whose events of this revision are oversized, or marks it as behind for any other reason. */
  withhold(watcher: Watcher, revision: number, reason: NotAdded): void;
  /** Whether missed events can be queued for a watcher now. */
  acceptsMissed(watcher: Watcher): boolean;
  /** Queues a watcher's missed events, and advances the watcher. `head` is the revision for the message's header. */
  addMissed(watcher: Watcher, head: number, events: SelectedEvents): void;
}

/** A watcher's part of a block: its events up to and including revision `through`. */
export interface SelectedEvents {
  /** Absent if no key of the watcher has changed. */
  readonly batch?: EventBatch;
  readonly through: number;
  /** Set if the watcher's events of the revision after `through` could not be added. */
  readonly nextNotAdded?: NotAdded;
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
  /** Whether the watcher's next revision has more than {@link ordinaryChangesMax} of its changes. */
  isBulk?: boolean;
  /** Whether the watcher is behind because of a large revision, not because of its client. It may then read compacted changes. */
  isDelayed?: boolean;
  /** Set from when the watcher's next revision is first blocked until that revision is queued. Stops the timer that limits the wait. */
  stopWaiting?: (() => void) | undefined;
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
  private measuredBytes: number | undefined;

  constructor(change: Change) {
    this.change = change;
    this.key = keyText(change.stored.key);
  }

  /** Whether the watcher's filters let this change through. */
  passes({ puts, deletes }: WatchOptions): boolean {
    return this.change.kind === "put" ? puts : deletes;
  }

  /** Returns the event for a watcher of this key. */
  eventFor(options: WatchOptions): Event {
    return options.previousKv ? (this.full ??= this.newEvent(options)) : (this.plain ??= this.newEvent(options));
  }

  /** Builds an event that this object does not keep. */
  newEvent({ previousKv }: Pick<WatchOptions, "previousKv">): Event {
    const { kind, kv } = this.change;
    const prevKv = previousKv ? this.change.previous() : undefined;
    return { type: kind === "put" ? Event_EventType.PUT : Event_EventType.DELETE, kv, prevKv };
  }

  /** Sets {@link previousBytes}, and returns the estimated cost. With `keeps`, a value that had to be read stays in memory. */
  measurePrevious(keeps: boolean): number {
    if (this.measuredBytes !== undefined) return 0;
    if (keeps) this.full = this.newEvent({ previousKv: true });
    this.measuredBytes = pairBytes(keeps ? this.full?.prevKv : this.change.previous());
    return costs.readPrevious + costs.byte * this.measuredBytes;
  }

  /** The size of the previous key and value. */
  get previousBytes(): number {
    return this.measuredBytes ?? 0;
  }

  get loadedPreviousBytes(): number {
    return pairBytes(this.full?.prevKv);
  }

  forgetPrevious(): void {
    this.full = undefined;
  }
}

/** The loaded events of one large revision. */
export interface SharedEvents {
  readonly revision: bigint;
  readonly byName: Map<string, Event>;
  bytes: number;
  /** The number of unsent messages, and of batches that are being built, that have some of the events. */
  users: number;
}

/** Building more events than this can take seconds, so it is done in a queue for which other watchers do not wait. */
export const ordinaryChangesMax = 10_000;

/**
 * "oversized": the events alone exceed the limit. "blocked": they will fit once other watchers' messages are sent. "bulk": they are more than
 * {@link ordinaryChangesMax}.
 */
export type NotAdded = "oversized" | "blocked" | "bulk";

/** The events of one message. Several watchers may get the same batch. */
export class EventBatch {
  readonly events: Event[] = [];
  /** `bytes` is the sum of {@link eventBytes}. */
  readonly usage: BatchUsage = { bytes: 0, messages: 0 };
  /** Set if the last revision of the batch is large. */
  shared: SharedEvents | undefined;

  get sizeBytes(): number {
    return this.usage.bytes;
  }

  /** Adds an event, and returns the estimated cost of building it. */
  add(event: Event): number {
    this.events.push(event);
    this.usage.bytes += eventBytes(event);
    const { prevKv } = event;
    return prevKv === undefined ? costs.buildEvent : costs.readPrevious + costs.byte * prevKv.value.length;
  }
}

const encodedChunksByList = new WeakMap<readonly Event[], readonly Uint8Array[]>();

/** Maps an event to a chunk that starts with it. Lists that overlap, such as those of nested prefixes, share their encoded chunks. */
const chunksByFirstEvent = new WeakMap<Event, readonly Event[]>();

/** Bytes of events to encode without yielding. */
export const chunkBytesMax: number = 128 * 1024;

/** Like {@link encodeEventsCached}, but encodes a long list of events in chunks and can yield between chunks. */
export function* encodeInChunks(events: readonly Event[], budget: Budget): Work<readonly Uint8Array[]> {
  const cached = encodedChunksByList.get(events);
  if (cached !== undefined) return cached;
  const chunks: Uint8Array[] = [];
  for (let start = 0; start < events.length; ) {
    const chunk = chunkAt(events, start);
    const bytes = encodeEventsCached(chunk);
    chunks.push(bytes);
    start += chunk.length;
    if (budget.spend(costs.encodeEvent * chunk.length + costs.byte * bytes.length)) yield;
  }
  encodedChunksByList.set(events, chunks);
  return chunks;
}

/** Returns the chunk that starts at `start`. A new chunk ends where a known one starts. */
function chunkAt(events: readonly Event[], start: number): readonly Event[] {
  const first = events[start];
  const known = first && chunksByFirstEvent.get(first);
  if (known?.every((event, at) => event === events[start + at]) === true) return known;
  const chunk: Event[] = [];
  for (
    let bytes = 0, event = first;
    event !== undefined && bytes < chunkBytesMax;
    event = events[start + chunk.length]
  ) {
    if (event !== first && chunksByFirstEvent.has(event)) break;
    chunk.push(event);
    bytes += eventBytes(event);
  }
  if (first !== undefined && known === undefined) chunksByFirstEvent.set(first, chunk);
  return chunk;
}

/** Limits on the memory of watch streams and on the work done in one synchronous step. */
export interface WatchLimits {
  /** Maximum number of queued messages per stream. When the queue is full, the stream's watchers fall behind. */
  readonly queueMessagesMax: number;
  /** Maximum bytes of queued events per stream. The last queued message may exceed the limit. */
  readonly queueBytesMax: number;
  /** Size of the unsent events of all streams, above which queues, blocks and catch-up messages shrink. */
  readonly unsentBytesMax: number;
  /**
   * Maximum number of revisions in a catch-up block, and therefore in one message. A block is one read of the changes that a watcher has
   * missed.
   */
  readonly blockRevisionsMax: number;
  /** Size limit of a catch-up block, counting keys and values. The revision that reaches this limit is the last one in the block. */
  readonly blockBytesMax: number;
  /** Size limit of a catch-up message. The revision that reaches this limit is the last one in the message. */
  readonly catchUpMessageBytesMax: number;
  /**
   * Maximum size of the unsent events of large revisions, including previous values, over all streams. A watcher is cancelled if its own
   * events of one revision exceed the limit. Otherwise the watcher waits until its events fit.
   */
  readonly revisionBytesMax: number;
  /** Maximum duration of that wait. The watcher is then cancelled. Streams that block it are reset long before. */
  readonly blockedMsMax: number;
  /** Maximum watchers of its own stream that a catch-up step serves first. */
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
  unsentBytesMax: 32 * 1024 * 1024,
  blockRevisionsMax: 1000,
  blockBytesMax: 16 * 1024 * 1024,
  catchUpMessageBytesMax: 4 * 1024 * 1024,
  revisionBytesMax: 256 * 1024 * 1024,
  blockedMsMax: 600_000,
  stepWatchersMax: 512,
  sliceCostMax: 15_000,
  backlogBytesMax: 64 * 1024 * 1024,
};
