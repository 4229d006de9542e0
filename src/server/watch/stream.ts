/**
 * One watch stream: its watchers and its bounded, ordered queue of messages. A watcher whose event finds no room
 * falls behind and reads from the state later, so that nothing is lost, repeated or reordered.
 */
import type { Event } from "../../../proto/gen/etcd/kv.js";
import { invariant } from "../../base/invariant.js";
import { isEmpty } from "../../base/keys.js";
import { type CatchUpReader, portionOf, type WatchSource } from "./catch-up.js";
import type { WatcherIndex } from "./hub.js";
import type { EventBatch, EventSink, Watcher, WatchLimits, WatchOptions } from "./watcher.js";
import type { Work, WorkQueue } from "./work-queue.js";

/** The id that speaks for all watchers of a stream; none may have it. */
export const everyWatcher = -1n;

/** Why a watcher was not made. */
export type Refusal = "emptyRange" | "duplicateId" | "compacted";

/** What a stream says, in the order it must be sent. `revision` is that of the header. */
export type WatchMessage =
  | { readonly kind: "created"; readonly watchId: bigint; readonly revision: number }
  | { readonly kind: "refused"; readonly reason: Refusal; readonly revision: number }
  /** The caller has no right to watch this; `reason` is what it is told. */
  | { readonly kind: "denied"; readonly reason: string; readonly revision: number }
  | { readonly kind: "canceled"; readonly watchId: bigint; readonly revision: number }
  | { readonly kind: "compacted"; readonly watchId: bigint; readonly compactRevision: number }
  | { readonly kind: "progress"; readonly watchId: bigint; readonly revision: number }
  | EventsMessage;

/** Whole revisions, oldest first; one revision if the watcher is synced. */
export interface EventsMessage {
  readonly kind: "events";
  readonly watchId: bigint;
  readonly revision: number;
  readonly events: Event[];
  readonly fragment: boolean;
  /** About the size of the encoded events. */
  readonly sizeBytes: number;
}

/** What streams share, kept by the hub. */
export interface StreamHost {
  readonly source: WatchSource;
  readonly index: WatcherIndex;
  readonly reader: CatchUpReader;
  readonly work: WorkQueue;
  readonly limits: WatchLimits;
  readonly tally: WatchTally;
  /** Highest revision whose changes were offered to every synced watcher. */
  seenRevision(): number;
  /** Highest revision whose delivery has started. A watcher that wants it must read from the state. */
  startedRevision(): number;
  /** Highest revision that the hub has received. */
  appliedRevision(): number;
  /** Streams whose progress request waits for a delivery. */
  readonly awaitingProgress: Set<WatchStream>;
  closed(stream: WatchStream): void;
}

/** Counts over all streams, for metrics. */
export interface WatchTally {
  watchers: number;
  /** Watchers that are behind. */
  slowWatchers: number;
  /** Events that wait in queues. */
  pendingEvents: number;
}

export class WatchStream implements EventSink {
  private readonly host: StreamHost;
  private readonly onReady: () => void;
  private readonly watchers = new Map<bigint, Watcher>();
  private readonly behindWatchers = new Set<Watcher>();
  /** Ids of watchers that a compaction ended: as in etcd they stay taken until the client cancels them too. */
  private readonly compactedIds = new Set<bigint>();
  private queue: WatchMessage[] = [];
  private queuedBytes = 0;
  private nextId = 0n;
  private catchUpJob: Work | undefined;
  /** The revision that must be delivered before the pending progress request gets its response. */
  private progressAfter = 0;

  constructor(host: StreamHost, onReady: () => void) {
    this.host = host;
    this.onReady = onReady;
  }

  /** Messages that wait to be taken. */
  get queued(): number {
    return this.queue.length;
  }

  get full(): boolean {
    const { queueMessagesMax, queueBytesMax } = this.host.limits;
    return this.queue.length >= queueMessagesMax || this.queuedBytes >= queueBytesMax;
  }

  /** Whether some watcher must read from the state: see {@link catchUp}. */
  get behind(): boolean {
    return this.behindWatchers.size > 0;
  }

  /** Whether a step of {@link catchUp} is unfinished. `onReady` is called when it ends. */
  get catchingUp(): boolean {
    return this.catchUpJob !== undefined;
  }

  /** Makes a watcher, or says why not: either way exactly one message, in the order of the calls. */
  create(options: WatchOptions): void {
    const revision = this.headRevision();
    const refusal = this.refusal(options);
    if (refusal !== undefined) {
      this.push({ kind: "refused", reason: refusal, revision });
      return;
    }
    const { startRevision } = options;
    const watcher: Watcher = {
      id: options.watchId === 0n ? this.freeId() : options.watchId,
      options,
      sink: this,
      next: startRevision === 0 ? revision + 1 : startRevision,
      synced: false,
      quiet: true,
    };
    this.watchers.set(watcher.id, watcher);
    this.host.tally.watchers += 1;
    this.place(watcher);
    this.push({ kind: "created", watchId: watcher.id, revision });
  }

  /** Says why there is no watcher, in the place of {@link create}. */
  deny(reason: string): void {
    this.push({ kind: "denied", reason, revision: this.headRevision() });
  }

  /** Ends a watcher; an unknown id is ignored. */
  cancel(watchId: bigint): void {
    const watcher = this.watchers.get(watchId);
    if (watcher === undefined && !this.compactedIds.delete(watchId)) return;
    if (watcher !== undefined) this.drop(watcher);
    this.push({ kind: "canceled", watchId, revision: this.headRevision() });
  }

  /**
   * One message for all watchers, if every one of them has everything up to the current revision; else nothing. It follows the
   * events of all writes that were acknowledged before the request.
   */
  requestProgress(): void {
    this.progressAfter = this.host.appliedRevision();
    this.host.awaitingProgress.add(this);
    this.sendRequestedProgress();
  }

  sendRequestedProgress(): void {
    const revision = this.host.seenRevision();
    if (revision < this.progressAfter) return;
    this.host.awaitingProgress.delete(this);
    if (this.watchers.size === 0 || this.behind) return;
    for (const watcher of this.watchers.values()) if (!reached(watcher, revision)) return;
    this.push({ kind: "progress", watchId: everyWatcher, revision });
  }

  /** The periodic progress of each watcher that wants it and had no events since the last tick. */
  tickProgress(): void {
    const revision = this.host.seenRevision();
    for (const watcher of this.watchers.values()) {
      if (!watcher.options.progressNotify) continue;
      const due = watcher.quiet && watcher.synced && reached(watcher, revision) && !this.full;
      watcher.quiet = true;
      if (due) this.push({ kind: "progress", watchId: watcher.id, revision });
    }
  }

  /** The next message to send. */
  take(): WatchMessage | undefined {
    const message = this.queue.shift();
    if (message?.kind === "events") {
      this.queuedBytes -= message.sizeBytes;
      this.host.tally.pendingEvents -= message.events.length;
    }
    return message;
  }

  offer(watcher: Watcher, revision: number, batch: EventBatch): void {
    invariant(watcher.synced && revision >= watcher.next, "a live event reaches a watcher that is ready for it", {
      watchId: watcher.id,
      revision,
      next: watcher.next,
    });
    if (this.full) {
      this.fallBehind(watcher, revision);
      return;
    }
    watcher.next = revision + 1;
    this.pushEvents(watcher, revision, batch);
  }

  /**
   * One bounded step for the watchers that are behind: the oldest first, from one block of the state, until the queue
   * is full. Call it when the queue is empty, again and again while {@link behind}. A long step continues after this call has
   * returned: see {@link catchingUp}.
   */
  catchUp(onError: (error: unknown) => void): void {
    if (this.catchUpJob !== undefined) return;
    this.catchUpJob = this.runCatchUp(onError);
    this.host.work.add(this.catchUpJob);
  }

  /** The hub skips the revisions up to `head`: a live watcher reads on from its own next revision. */
  resync(head: number): void {
    const seen = this.host.seenRevision();
    for (const watcher of this.watchers.values()) {
      if (!watcher.synced) continue;
      watcher.next = Math.max(watcher.next, seen + 1);
      if (watcher.next <= head) this.fallBehind(watcher, watcher.next);
    }
  }

  close(): void {
    if (this.catchUpJob !== undefined) this.host.work.remove(this.catchUpJob);
    this.host.awaitingProgress.delete(this);
    for (const watcher of this.watchers.values()) this.drop(watcher);
    while (this.queue.length > 0) this.take();
    this.host.closed(this);
  }

  private *runCatchUp(onError: (error: unknown) => void): Work {
    try {
      yield* this.readMissed();
    } catch (error) {
      onError(error);
    }
    this.catchUpJob = undefined;
    this.onReady();
  }

  /** The client may cancel a watcher between two slices. */
  private *readMissed(): Work {
    const { limits, reader, work } = this.host;
    this.cancelCompacted();
    const waiting = [...this.behindWatchers].toSorted((a, b) => a.next - b.next).slice(0, limits.stepWatchersMax);
    const oldest = waiting[0];
    if (oldest === undefined || this.full) return;
    const block = yield* reader.blockFor(oldest.next);
    for (const watcher of waiting) {
      if (block === undefined || watcher.next > block.through || this.full) break;
      const need = { options: watcher.options, next: watcher.next, bytesMax: limits.catchUpMessageBytesMax };
      const { batch, through } = yield* portionOf(block, need, work);
      if (!this.behindWatchers.has(watcher)) continue;
      watcher.next = through + 1;
      if (batch.events.length > 0) this.pushEvents(watcher, block.head, batch);
      this.place(watcher);
    }
  }

  /** The newest revision that a read finds: the state may be ahead of what the hub was told. */
  private headRevision(): number {
    return Math.max(this.host.seenRevision(), this.host.source.state.revision());
  }

  private refusal({ startRevision, interval, watchId }: WatchOptions): Refusal | undefined {
    if (startRevision < 0) return "compacted";
    if (isEmpty(interval)) return "emptyRange";
    return watchId === everyWatcher || (watchId !== 0n && this.taken(watchId)) ? "duplicateId" : undefined;
  }

  /** Counts up, past ids that clients chose, and never back: a freed id is not given again. */
  private freeId(): bigint {
    while (this.taken(this.nextId)) this.nextId += 1n;
    this.nextId += 1n;
    return this.nextId - 1n;
  }

  private taken(id: bigint): boolean {
    return this.watchers.has(id) || this.compactedIds.has(id);
  }

  /** Live if it wants nothing that exists already, else behind. */
  private place(watcher: Watcher): void {
    if (watcher.next <= this.host.startedRevision()) {
      this.fallBehind(watcher, watcher.next);
      return;
    }
    if (this.behindWatchers.delete(watcher)) this.host.tally.slowWatchers -= 1;
    if (this.host.tally.slowWatchers === 0) this.host.reader.forget();
    watcher.synced = true;
    this.host.index.add(watcher);
  }

  private fallBehind(watcher: Watcher, next: number): void {
    if (watcher.synced) this.host.index.remove(watcher);
    watcher.synced = false;
    watcher.next = next;
    if (this.behindWatchers.has(watcher)) return;
    this.behindWatchers.add(watcher);
    this.host.tally.slowWatchers += 1;
    this.onReady();
  }

  private drop(watcher: Watcher): void {
    this.watchers.delete(watcher.id);
    this.host.tally.watchers -= 1;
    if (watcher.synced) this.host.index.remove(watcher);
    if (this.behindWatchers.delete(watcher)) this.host.tally.slowWatchers -= 1;
  }

  /** Ends the watchers that want a revision that is compacted. */
  private cancelCompacted(): void {
    const compactRevision = this.host.source.state.compactRevision();
    for (const watcher of this.behindWatchers) {
      if (watcher.next >= compactRevision) continue;
      this.drop(watcher);
      this.compactedIds.add(watcher.id);
      this.push({ kind: "compacted", watchId: watcher.id, compactRevision });
    }
  }

  private pushEvents(watcher: Watcher, revision: number, { events, sizeBytes }: EventBatch): void {
    watcher.quiet = false;
    this.queuedBytes += sizeBytes;
    this.host.tally.pendingEvents += events.length;
    const { fragment } = watcher.options;
    this.push({ kind: "events", watchId: watcher.id, revision, events, fragment, sizeBytes });
  }

  private push(message: WatchMessage): void {
    this.queue.push(message);
    this.onReady();
  }
}

/** Whether a synced watcher has everything up to `revision`, and not merely because it starts later. */
function reached(watcher: Watcher, revision: number): boolean {
  return watcher.options.startRevision <= revision && watcher.next <= revision + 1;
}
