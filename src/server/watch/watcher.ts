/** One watcher: what it wants to see, where it stands, and the events that one change becomes for it. */
import { encoded } from "../../../proto/encoded.js";
import { type Event, Event_EventType } from "../../../proto/gen/etcd/kv.js";
import { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { type Interval, type KeyText, keyText } from "../../base/keys.js";
import type { Change } from "../state/types.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/** What the creator of a watcher asks for. */
export interface WatchOptions {
  readonly interval: Interval;
  /** First revision wanted; 0 for what comes after the current one. */
  readonly startRevision: number;
  /** 0n lets the stream choose. */
  readonly watchId: bigint;
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly previousKv: boolean;
  /** Periodic progress messages, see {@link WatchStream}. */
  readonly progressNotify: boolean;
  /** Carried along with every message of events: the sender may cut it to size. */
  readonly fragment: boolean;
}

/** Where a watcher's live events go. */
export interface EventSink {
  /** Takes every event of one revision for one watcher, or makes the watcher fall behind if there is no room. */
  offer(watcher: Watcher, revision: number, batch: EventBatch): void;
}

export interface Watcher {
  readonly id: bigint;
  readonly options: WatchOptions;
  readonly sink: EventSink;
  /** Lowest revision that was not put into the stream's queue yet; nothing below it is ever sent. */
  next: number;
  /** Whether live changes reach it; otherwise it reads from the state until it has caught up. */
  synced: boolean;
  /** Whether it got no events since the last progress tick. */
  quiet: boolean;
}

/** One change as events with and without the former pair, each made at most once, however many watchers see it. */
export class WatchedChange {
  readonly key: KeyText;
  readonly change: Change;
  private plain: Event | undefined;
  private full: Event | undefined;

  constructor(change: Change) {
    this.change = change;
    this.key = keyText(change.kv.key);
  }

  /** The event for a watcher of this key; undefined if its filters drop it. */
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

const wireForms = new WeakMap<Event, Uint8Array>();
const wireFormsTogether = new WeakMap<readonly Event[], Uint8Array>();

/** Events as fields of a WatchResponse: encoded once, however many watchers get them. */
export function wireFormOf(events: readonly Event[]): Uint8Array {
  const [first] = events;
  if (events.length === 1 && first !== undefined) return wireForm(first);
  const known = wireFormsTogether.get(events) ?? encodeEvents(events);
  wireFormsTogether.set(events, known);
  return known;
}

const wireChunks = new WeakMap<readonly Event[], readonly Uint8Array[]>();

/** Bytes of events that are encoded without a pause. */
export const chunkBytesMax: number = 128 * 1024;

/** {@link wireFormOf} for a long list of events, in chunks. */
export function* encodeInChunks(events: readonly Event[], budget: Budget): Work<readonly Uint8Array[]> {
  const known = wireChunks.get(events);
  if (known !== undefined) return known;
  const chunks: Uint8Array[] = [];
  let start = 0;
  let bytes = 0;
  for (const [at, event] of events.entries()) {
    bytes += eventBytes(event);
    if (bytes < chunkBytesMax && at < events.length - 1) continue;
    const chunk = events.slice(start, at + 1);
    chunks.push(wireFormOf(chunk));
    if (budget.spend(costs.encodeEvent * chunk.length + costs.byte * bytes)) yield;
    start = at + 1;
    bytes = 0;
  }
  wireChunks.set(events, chunks);
  return chunks;
}

function wireForm(event: Event): Uint8Array {
  const known = wireForms.get(event) ?? encodeEvents([event]);
  wireForms.set(event, known);
  return known;
}

function encodeEvents(events: readonly Event[]): Uint8Array {
  return encoded((writer) => WatchResponse.encode({ ...noResponse, events: [...events] }, writer));
}

const noResponse = WatchResponse.create();

/** Upper bound of an event's fields other than its bytes, encoded. */
const eventOverheadBytes = 64;

/** About how many bytes an event takes in memory and on the wire. */
export function eventBytes({ kv, prevKv }: Event): number {
  return eventOverheadBytes + pairBytes(kv) + pairBytes(prevKv);
}

function pairBytes(kv: Event["kv"]): number {
  return kv === undefined ? 0 : kv.key.length + kv.value.length;
}

/** Bounds on what watch streams hold, and on how much one synchronous step does. */
export interface WatchLimits {
  /** Messages that wait in one stream before its watchers fall behind. */
  readonly queueMessagesMax: number;
  /** Bytes of events that wait in one stream; one message may pass it. */
  readonly queueBytesMax: number;
  /** Most revisions in one block of missed changes, and so in one message. */
  readonly blockRevisionsMax: number;
  /** Bytes of pairs that end a block, with the revision that brings it there. */
  readonly blockBytesMax: number;
  /** A message of missed changes ends with the first revision that brings it to this many bytes. */
  readonly catchUpMessageBytesMax: number;
  /** Watchers that one catch-up step serves. */
  readonly stepWatchersMax: number;
  /** Estimated work between two pauses for the event loop; see `costs`. */
  readonly sliceCostMax: number;
  /** Bytes of revisions that wait while an earlier one is delivered. Beyond this, all watchers read from the state. */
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
