/**
 * One watch stream: its watchers and its bounded, ordered message queue. If the queue is full, a watcher falls behind (becomes unsynced)
 * and later catches up by reading from the state. No event is lost, duplicated or reordered.
 */
import type { Event } from "../../../proto/gen/etcd/kv.js";
import type { WireError } from "../../../proto/status.js";
import type { Timers } from "../../base/async/cancellation.js";
import { invariant } from "../../base/invariant.js";
import { isEmpty } from "../../base/keys/keys.js";
import { isFromOtherRestore } from "../../base/revisions/revision-bump.js";
import type { Contention } from "../../serving/watch-contention.js";
import { allWatchersId } from "../../serving/watch-events.js";
import type { CatchUpReader } from "./catch-up.js";
import { type CatchUpHost, catchUpStep } from "./catch-up-step.js";
import type { BatchUsage } from "./unsent-events.js";
import type {
  AuthUpdate,
  EventBatch,
  EventSink,
  NotAdded,
  SelectedEvents,
  SharedEvents,
  Watcher,
  WatchOptions,
} from "./watcher.js";
import type { WatcherIndex } from "./watcher-index.js";
import type { Work } from "./work-queue.js";

/** Why a watcher was not created. */
export type Refusal = "emptyRange" | "duplicateId" | "compacted";

/** A message of a stream. Messages must be sent in order. `revision` goes in the response header. */
export type WatchMessage =
  | { readonly kind: "created"; readonly watchId: bigint; readonly revision: number }
  | { readonly kind: "refused"; readonly reason: Refusal; readonly revision: number }
  /** The caller lacks permission for this watch, or is at a limit. `reason` is sent to the client. */
  | { readonly kind: "denied"; readonly reason: string; readonly revision: number }
  | { readonly kind: "canceled"; readonly watchId: bigint; readonly revision: number }
  /** The watcher was cancelled because its user was deleted or lost the permission. */
  | { readonly kind: "revoked"; readonly watchId: bigint; readonly error: WireError; readonly revision: number }
  /** With `notAdded`, nothing was compacted, but the events of the revision before `compactRevision` do not fit in memory. */
  | {
      readonly kind: "compacted";
      readonly watchId: bigint;
      readonly compactRevision: number;
      readonly notAdded?: NotAdded;
    }
  | { readonly kind: "progress"; readonly watchId: bigint; readonly revision: number }
  | EventsMessage;

/** The events of whole revisions, oldest first. For a synced watcher, a message holds exactly one revision. */
export interface EventsMessage {
  readonly kind: "events";
  readonly watchId: bigint;
  readonly revision: number;
  events: Event[];
  readonly fragment: boolean;
  /** Approximate size of the encoded events. */
  readonly sizeBytes: number;
  readonly usage: BatchUsage;
  /** Set if the events count against the limit for all streams. */
  shared: SharedEvents | undefined;
}

/** State that the hub shares with all streams. */
export interface SharedStreamState extends CatchUpHost {
  readonly index: WatcherIndex;
  readonly clock: Timers;
  readonly tally: WatchTally;
  /** Highest revision whose changes were offered to every synced watcher. */
  deliveredRevision(): number;
  /** Highest revision whose delivery has started. A new watcher that needs this revision or an earlier one must catch up from the state. */
  startedRevision(): number;
  /** Highest revision that the hub has received. */
  appliedRevision(): number;
  /** Streams with a progress request that waits for `deliveredRevision` to catch up. */
  readonly awaitingProgress: Set<WatchStream>;
  /** Whether deliveries are late because of a large revision. */
  isDelayed(): boolean;
  /** Called when a watcher starts to wait for the unsent events of others. */
  onBlocked(): void;
  closed(stream: WatchStream): void;
}

/** Totals over all streams, for metrics. */
export interface WatchTally {
  watchers: number;
  /** Queued events. */
  pendingEvents: number;
}

export class WatchStream implements EventSink {
  private readonly host: SharedStreamState;
  readonly onReady: () => void;
  /** Called on each tick of a contention in which this stream's unsent events block another watcher. */
  onBlocking: ((contention: Contention) => void) | undefined;
  private readonly watchers = new Map<bigint, Watcher>();
  private readonly behindWatchers = new Set<Watcher>();
  /** The watchers that are behind, and cannot catch up before large messages of other watchers are sent. */
  private readonly blockedWatchers = new Set<Watcher>();
  /**
   * IDs of the watchers that were cancelled because of a compaction. As in etcd, such an ID stays in use until the client also cancels the
   * watcher.
   */
  private readonly compactedIds = new Set<bigint>();
  private queue: WatchMessage[] = [];
  private queuedBytes = 0;
  /** The events of the message that was taken last. */
  private sending: Pick<EventsMessage, "shared" | "usage"> | undefined;
  /** The size of the queued events and of `sending`. */
  private unsentBytes = 0;
  private nextId = 0n;
  /** The running catch-up steps: at most one for the ordinary watchers, and one for the bulk watchers. */
  private readonly catchUpJobs = new Map<CatchUpReader, Work>();
  /** A pending progress request is not served until this revision has been delivered. */
  private progressAfter = 0;

  constructor(host: SharedStreamState, onReady: () => void) {
    this.host = host;
    this.onReady = onReady;
  }

  /** Number of queued messages. */
  get queued(): number {
    return this.queue.length;
  }

  get full(): boolean {
    const { queueMessagesMax, queueBytesMax } = this.host.limits;
    return this.queue.length >= queueMessagesMax || this.queuedBytes >= this.host.unsent.scale * queueBytesMax;
  }

  /** Whether any watcher must catch up from the state, and can do so now; see {@link catchUp}. */
  get behind(): boolean {
    return this.behindWatchers.size > this.blockedWatchers.size;
  }

  /** Whether a watcher waits for the unsent events of others. */
  get isBlocked(): boolean {
    return this.blockedWatchers.size > 0;
  }

  /** Whether an unsent message counts against the limit for all streams. */
  get holdsSharedEvents(): boolean {
    return (
      this.sending?.shared !== undefined || this.queue.some((one) => one.kind === "events" && one.shared !== undefined)
    );
  }

  /** Whether a step of {@link catchUp} is running, and no other can start. `onReady` is called when the step ends. */
  get catchingUp(): boolean {
    return this.catchUpJobs.size > 0 && this.nextReader() === undefined;
  }

  /** Creates a watcher or rejects the request. In both cases, exactly one message is queued, so the responses are in request order. */
  create(options: WatchOptions): void {
    const revision = this.headRevision();
    const refusal = this.refusal(options);
    if (refusal !== undefined) {
      this.push({ kind: "refused", reason: refusal, revision });
      options.onEnd?.();
      return;
    }
    const { startRevision } = options;
    const watcher: Watcher = {
      id: options.watchId === 0n ? this.allocateId() : options.watchId,
      options,
      sink: this,
      next: startRevision === 0 ? revision + 1 : startRevision,
      synced: false,
      quiet: true,
    };
    this.watchers.set(watcher.id, watcher);
    this.host.tally.watchers += 1;
    this.updateSyncState(watcher);
    this.push({ kind: "created", watchId: watcher.id, revision });
    const reloadAt = this.afterLostHistory(startRevision, revision);
    if (reloadAt !== undefined) this.cancelAsCompacted(watcher, reloadAt);
  }

  /** Called instead of {@link create} to reject a request for lack of permission, or because of a limit. */
  deny(reason: string): void {
    this.push({ kind: "denied", reason, revision: this.headRevision() });
  }

  /** Cancels a watcher. An unknown ID is ignored. */
  cancel(watchId: bigint): void {
    const watcher = this.watchers.get(watchId);
    if (watcher === undefined && !this.compactedIds.delete(watchId)) return;
    if (watcher !== undefined) this.drop(watcher);
    this.push({ kind: "canceled", watchId, revision: this.headRevision() });
  }

  /** Cancels the watchers that have lost their permission. */
  checkPermissions(update: AuthUpdate): void {
    for (const watcher of this.watchers.values()) this.revokeIfDenied(watcher, update);
  }

  /**
   * Queues one progress message for all watchers, but only if every watcher is up to date with the current revision. The message is queued
   * after the events of every write that was acknowledged before this request.
   */
  requestProgress(): void {
    this.progressAfter = this.host.appliedRevision();
    this.host.awaitingProgress.add(this);
    this.sendRequestedProgress();
  }

  sendRequestedProgress(): void {
    const revision = this.host.deliveredRevision();
    if (revision < this.progressAfter) return;
    this.host.awaitingProgress.delete(this);
    if (this.watchers.size === 0 || this.behindWatchers.size > 0) return;
    for (const watcher of this.watchers.values()) if (!isUpToDate(watcher, revision)) return;
    this.push({ kind: "progress", watchId: allWatchersId, revision });
  }

  /** Queues a periodic progress message for each watcher that has `progressNotify` set and has had no events since the last call. */
  tickProgress(): void {
    const revision = this.host.deliveredRevision();
    for (const watcher of this.watchers.values()) {
      if (!watcher.options.progressNotify) continue;
      const due = watcher.quiet && watcher.synced && isUpToDate(watcher, revision) && !this.full;
      watcher.quiet = true;
      if (due) this.push({ kind: "progress", watchId: watcher.id, revision });
    }
  }

  /** Dequeues the next message to send. Call only once the previous message is sent. */
  take(): WatchMessage | undefined {
    const message = this.queue.shift();
    if (this.sending?.shared !== undefined) this.host.events.release(this.sending.shared);
    if (this.sending !== undefined) this.countUnsent(this.sending.usage, -1);
    this.sending = message?.kind === "events" ? { shared: message.shared, usage: message.usage } : undefined;
    if (message?.kind === "events") {
      this.queuedBytes -= message.sizeBytes;
      this.host.tally.pendingEvents -= message.events.length;
    }
    return message;
  }

  offer(watcher: Watcher, revision: number, batch: EventBatch): void {
    invariant(
      watcher.synced && revision >= watcher.next,
      "a watcher that is offered a live event must be synced and must not have received that revision",
      {
        watchId: watcher.id,
        revision,
        next: watcher.next,
      },
    );
    if (this.full) {
      this.fallBehind(watcher, revision);
      return;
    }
    watcher.next = revision + 1;
    this.pushEvents(watcher, revision, batch);
  }

  withhold(watcher: Watcher, revision: number, reason: NotAdded): void {
    if (reason === "oversized") return this.cancelOversized(watcher, revision);
    watcher.isBulk = reason === "bulk";
    watcher.isDelayed = true;
    this.fallBehind(watcher, revision);
  }

  acceptsMissed(watcher: Watcher): boolean {
    const { unsent, limits } = this.host;
    return !this.full && this.unsentBytes < unsent.scale * limits.queueBytesMax && !this.blockedWatchers.has(watcher);
  }

  addMissed(watcher: Watcher, head: number, { batch, through, nextNotAdded }: SelectedEvents): void {
    // The state can be ahead of the hub, so the block may have changes that follow a revocation which the hub has not seen yet.
    if (!this.behindWatchers.has(watcher) || (batch !== undefined && this.revokeIfDenied(watcher))) return;
    if (through >= watcher.next) endWait(watcher);
    watcher.next = through + 1;
    watcher.isBulk = nextNotAdded === "bulk" || (nextNotAdded === "blocked" && watcher.isBulk === true);
    if (batch !== undefined && batch.events.length > 0) this.pushEvents(watcher, head, batch);
    if (nextNotAdded === "oversized") this.cancelOversized(watcher, watcher.next);
    else if (nextNotAdded === "blocked") this.block(watcher);
    else this.updateSyncState(watcher);
  }

  /** Lets the blocked watchers try to catch up again. */
  retryBlocked(): void {
    if (this.blockedWatchers.size === 0) return;
    this.blockedWatchers.clear();
    this.onReady();
  }

  /**
   * Runs one bounded catch-up step. The step reads one block of changes, and serves the watchers that are furthest behind until the queue
   * is full. Call this method whenever the queue is empty and {@link behind} is true. The step runs on the work queue and may finish after
   * this method returns; see {@link catchingUp}.
   */
  catchUp(onError: (error: unknown) => void): void {
    const reader = this.nextReader();
    if (reader === undefined) return;
    const job = this.runCatchUp(reader, onError);
    this.catchUpJobs.set(reader, job);
    reader.work.add(job);
  }

  /**
   * Called when the hub discards its undelivered revisions up to `head`. Each synced watcher then catches up from its own next revision.
   */
  resync(head: number): void {
    const delivered = this.host.deliveredRevision();
    for (const watcher of this.watchers.values()) {
      if (!watcher.synced) continue;
      watcher.next = Math.max(watcher.next, delivered + 1);
      if (watcher.next <= head) this.fallBehind(watcher, watcher.next);
    }
  }

  close(): void {
    for (const [{ work }, job] of this.catchUpJobs) work.remove(job);
    this.host.awaitingProgress.delete(this);
    for (const watcher of this.watchers.values()) this.drop(watcher);
    while (this.take() !== undefined);
    this.host.closed(this);
  }

  private *runCatchUp(reader: CatchUpReader, onError: (error: unknown) => void): Work {
    try {
      this.cancelCompacted();
      const waiting = this.unblocked(reader === this.host.readers.bulk).toSorted((a, b) => a.next - b.next);
      yield* catchUpStep(this.host, reader, waiting.slice(0, this.host.limits.stepWatchersMax));
    } catch (error) {
      onError(error);
    }
    this.catchUpJobs.delete(reader);
    this.onReady();
  }

  private nextReader(): CatchUpReader | undefined {
    const { ordinary, bulk } = this.host.readers;
    return [bulk, ordinary].find((one) => !this.catchUpJobs.has(one) && this.unblocked(one === bulk).length > 0);
  }

  private unblocked(isBulk: boolean): Watcher[] {
    return [...this.behindWatchers].filter((one) => (one.isBulk === true) === isBulk && !this.blockedWatchers.has(one));
  }

  private block(watcher: Watcher): void {
    const { clock, limits } = this.host;
    this.blockedWatchers.add(watcher);
    watcher.stopWaiting ??= clock.after(limits.blockedMsMax, () =>
      this.cancelOversized(watcher, watcher.next, "blocked"),
    );
    this.host.onBlocked();
  }

  /** The latest revision that a read would see. The state may be ahead of the hub. */
  private headRevision(): number {
    return Math.max(this.host.deliveredRevision(), this.host.source.state.revision());
  }

  private refusal({ startRevision, interval, watchId }: WatchOptions): Refusal | undefined {
    if (startRevision < 0) return "compacted";
    if (isEmpty(interval)) return "emptyRange";
    return watchId === allWatchersId || (watchId !== 0n && this.isIdInUse(watchId)) ? "duplicateId" : undefined;
  }

  /** If a client that starts here may have seen writes that a restore or recovery has lost, returns the revision from which it can watch. */
  private afterLostHistory(startRevision: number, head: number): number | undefined {
    if (isFromOtherRestore(startRevision, head)) return head;
    const { state } = this.host.source;
    const skip = state.skips().find(({ shared, next }) => shared + 1 < startRevision && startRevision < next);
    return skip && Math.max(skip.next, state.compactRevision());
  }

  /** Returns the next watch ID, skipping IDs chosen by clients. An ID that was allocated automatically is never reused. */
  private allocateId(): bigint {
    while (this.isIdInUse(this.nextId)) this.nextId += 1n;
    this.nextId += 1n;
    return this.nextId - 1n;
  }

  private isIdInUse(id: bigint): boolean {
    return this.watchers.has(id) || this.compactedIds.has(id);
  }

  /** Marks a watcher as behind if it needs a revision whose delivery has already started, and as synced otherwise. */
  private updateSyncState(watcher: Watcher): void {
    if (watcher.next <= this.host.startedRevision()) {
      this.fallBehind(watcher, watcher.next);
      return;
    }
    this.leaveBehind(watcher);
    watcher.synced = true;
    watcher.isDelayed = false;
    watcher.isBulk = false;
    this.host.index.add(watcher);
  }

  private fallBehind(watcher: Watcher, next: number): void {
    if (watcher.synced) this.host.index.remove(watcher);
    watcher.isDelayed ||= watcher.synced && (this.host.isDelayed() || this.holdsSharedEvents);
    watcher.synced = false;
    watcher.next = next;
    if (this.behindWatchers.has(watcher)) return;
    this.behindWatchers.add(watcher);
    this.host.behind.add(watcher);
    this.onReady();
  }

  private drop(watcher: Watcher): void {
    this.watchers.delete(watcher.id);
    this.host.tally.watchers -= 1;
    watcher.options.onEnd?.();
    if (watcher.synced) this.host.index.remove(watcher);
    this.blockedWatchers.delete(watcher);
    endWait(watcher);
    this.leaveBehind(watcher);
  }

  private leaveBehind(watcher: Watcher): void {
    this.behindWatchers.delete(watcher);
    this.host.behind.delete(watcher);
    if (this.host.behind.size === 0) for (const reader of Object.values(this.host.readers)) reader.clearCache();
  }

  /** Returns true if the watcher was cancelled. */
  private revokeIfDenied(watcher: Watcher, update?: AuthUpdate): boolean {
    const error = watcher.options.permission?.(update);
    if (error === undefined) return false;
    this.drop(watcher);
    this.push({ kind: "revoked", watchId: watcher.id, error, revision: this.headRevision() });
    return true;
  }

  /** Reports a compaction just after the revision, because clients then read their keys again instead of resuming at that revision. */
  private cancelOversized(watcher: Watcher, revision: number, notAdded: NotAdded = "oversized"): void {
    this.cancelAsCompacted(watcher, revision + 1, notAdded);
  }

  private cancelAsCompacted(watcher: Watcher, compactRevision: number, notAdded?: NotAdded): void {
    this.drop(watcher);
    this.compactedIds.add(watcher.id);
    this.push({ kind: "compacted", watchId: watcher.id, compactRevision, ...(notAdded && { notAdded }) });
  }

  /** Cancels the watchers that need a compacted revision. */
  private cancelCompacted(): void {
    const { state } = this.host.source;
    const compactRevision = state.compactRevision();
    for (const watcher of this.behindWatchers) {
      if (watcher.next >= compactRevision || (watcher.isDelayed === true && watcher.next >= state.sweptRevision()))
        continue;
      this.cancelAsCompacted(watcher, compactRevision);
    }
  }

  private pushEvents(watcher: Watcher, revision: number, { events, sizeBytes, usage, shared }: EventBatch): void {
    if (shared !== undefined) this.host.events.retain(shared);
    watcher.quiet = false;
    this.queuedBytes += sizeBytes;
    this.countUnsent(usage, 1);
    this.host.tally.pendingEvents += events.length;
    const { fragment } = watcher.options;
    this.push({ kind: "events", watchId: watcher.id, revision, events, fragment, sizeBytes, usage, shared });
  }

  private countUnsent(usage: BatchUsage, messages: 1 | -1): void {
    const before = this.unsentBytes;
    this.unsentBytes += messages * usage.bytes;
    if (before === 0 || this.unsentBytes === 0) this.host.unsent.holders += messages;
    this.host.unsent.count(usage, messages);
  }

  private push(message: WatchMessage): void {
    this.queue.push(message);
    this.onReady();
  }
}

function endWait(watcher: Watcher): void {
  watcher.stopWaiting?.();
  watcher.stopWaiting = undefined;
}

/** Whether a progress message for `revision` may be sent to this synced watcher. A watcher that starts later must not get one. */
function isUpToDate(watcher: Watcher, revision: number): boolean {
  return watcher.options.startRevision <= revision && watcher.next <= revision + 1;
}
