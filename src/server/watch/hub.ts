/**
 * The watch hub dispatches applied changes to the matching watchers. The hub's owner calls {@link WatchHub.onApplied} after
 * every batch, and {@link WatchHub.tick} when progress notifications are due. A batch is normally delivered before `onApplied` returns. A
 * large batch is delivered over several time slices (see work-queue.ts).
 */

import type { Timers } from "../../base/async/cancellation.js";
import { invariant } from "../../base/invariant.js";
import { Contention, contentionTickMs } from "../../serving/watch-contention.js";
import type { Applied, AppliedChanges } from "../state/types.js";
import { CatchUpReader, isCompacted, type WatchSource } from "./catch-up.js";
import { deliver } from "./delivery.js";
import { RevisionEvents } from "./revision-events.js";
import { type SharedStreamState, WatchStream, type WatchTally } from "./stream.js";
import { UnsentEvents } from "./unsent-events.js";
import { type AuthUpdate, defaultWatchLimits, ordinaryChangesMax, type Watcher, type WatchLimits } from "./watcher.js";
import { WatcherIndex } from "./watcher-index.js";
import { type Work, WorkQueue } from "./work-queue.js";

export interface WatchHubOptions {
  readonly source: WatchSource;
  readonly clock: Timers & { monotonicMs(): number };
  /** Adds jitter to periodic progress notifications. */
  readonly random: { below(bound: number): number };
  /** Runs the callback in a later event-loop iteration. An error thrown by the callback must end the process. */
  readonly schedule: (work: () => void) => void;
  readonly progressNotifyIntervalMs: number;
  readonly limits?: Partial<WatchLimits>;
  /** Called after each revision with the number of events that were offered to watchers. */
  readonly onEvents?: (count: number) => void;
}

export interface WatchStats extends Readonly<WatchTally> {
  readonly streams: number;
  /** Watchers that are behind (unsynced). */
  readonly slowWatchers: number;
}

/** Estimated memory use of an undelivered change, excluding its key and value. */
const changeOverheadBytes = 48;

/** A member's watch hub. It starts at the state's current revision. */
export class WatchHub {
  /**
   * Queue for the streams' long-running work: reading missed changes and encoding large messages. Live events have their own queue, so they
   * never wait for this work.
   */
  readonly streamWork: WorkQueue;
  /** Like {@link streamWork}, for watchers with very many events in one revision. All other streams would otherwise wait for them. */
  readonly bulkWork: WorkQueue;
  /** Queue in which large messages wait for their turn to be sent. Encoding one for thousands of streams at once would delay heartbeats. */
  readonly sends: WorkQueue;
  private readonly deliveries: WorkQueue;
  private readonly options: WatchHubOptions;
  private readonly host: SharedStreamState;
  /** Maps each open stream to the time of its next periodic progress notification, in monotonic ms. */
  private readonly streams = new Map<WatchStream, number>();
  /** The last fully delivered revision. The events up to this revision have been sent or queued for every synced watcher. */
  private deliveredRevision: number;
  /** The revision being delivered. Equals `deliveredRevision` when no delivery is in progress. */
  private startedRevision: number;
  private lastApplied = 0;
  /** True from a revision that is slow to deliver until the deliveries have caught up. */
  private isDelayed = false;
  private isContended = false;
  /** Total size of the queued revisions whose delivery has not started. */
  private backlogBytes = 0;
  private readonly suspensionListeners = new Set<() => void>();
  /** True while the member is not following the Raft log. No events will arrive, so clients must switch to another member. */
  suspended = false;

  constructor(options: WatchHubOptions) {
    this.options = options;
    this.deliveredRevision = options.source.state.revision();
    this.startedRevision = this.deliveredRevision;
    const limits = { ...defaultWatchLimits, ...options.limits };
    const slices = { schedule: options.schedule, sliceCostMax: limits.sliceCostMax };
    this.deliveries = new WorkQueue(slices);
    this.streamWork = new WorkQueue(slices);
    this.sends = new WorkQueue(slices);
    this.bulkWork = new WorkQueue(slices);
    const reader = (work: WorkQueue, isBulk: boolean): CatchUpReader =>
      new CatchUpReader(options.source, limits, work, () =>
        this.behindWatchers().filter((one) => (one.isBulk === true) === isBulk),
      );
    this.host = {
      source: options.source,
      index: new WatcherIndex(),
      readers: { ordinary: reader(this.streamWork, false), bulk: reader(this.bulkWork, true) },
      events: new RevisionEvents({ limits, schedule: options.schedule, onFreed: () => this.retryBlocked() }),
      clock: options.clock,
      limits,
      tally: { watchers: 0, pendingEvents: 0 },
      unsent: new UnsentEvents(limits),
      behind: new Set(),
      deliveredRevision: () => this.deliveredRevision,
      startedRevision: () => this.startedRevision,
      appliedRevision: () => this.lastApplied,
      awaitingProgress: new Set(),
      isDelayed: () => this.isDelayed,
      onBlocked: () => {
        if (!this.isContended) this.scheduleContentionTick(new Contention());
      },
      closed: (stream) => this.streams.delete(stream),
    };
  }

  /**
   * Opens a stream, which the caller must close. `onReady` is called whenever the stream may have a message to send or a watcher that must
   * catch up.
   */
  open(onReady: () => void): WatchStream {
    const stream = new WatchStream(this.host, onReady);
    this.streams.set(stream, this.nextProgressMs(this.options.clock.monotonicMs()));
    return stream;
  }

  /** Must be called exactly once for every applied batch, in order. With `respondsFirst`, a waiting writer gets its response before the events. */
  onApplied(batch: readonly Applied[], respondsFirst = false): void {
    if (respondsFirst && this.host.index.size > 0) this.deliveries.postpone();
    this.deliveries.refill();
    this.sends.refill();
    // Revoke first, because the batch may have changes that follow a revocation.
    if (batch.some(changesPermissions)) this.checkPermissions(deletedUsers(batch));
    for (const { changes } of batch) if (changes !== undefined) this.enqueue(changes);
  }

  /** Sends the periodic progress notifications that are due. Returns the time at which `tick` must be called next. */
  tick(nowMs: number): number {
    // Schedule the next tick at most one interval from now. A stream that opens after this call cannot be due before then.
    let nextMs = nowMs + this.options.progressNotifyIntervalMs;
    for (const [stream, dueMs] of this.streams) {
      const nextDueMs = nowMs < dueMs ? dueMs : this.nextProgressMs(nowMs);
      nextMs = Math.min(nextMs, nextDueMs);
      if (nowMs < dueMs) continue;
      this.streams.set(stream, nextDueMs);
      stream.tickProgress();
    }
    return nextMs;
  }

  /** Call after a snapshot has replaced the state. Every watcher catches up from its own next revision. */
  restored(): void {
    for (const reader of Object.values(this.host.readers)) reader.clearCache();
    this.checkPermissions("snapshot");
    this.dropBacklog();
  }

  /** Stops delivering events. Call before the state is closed. */
  close(): void {
    this.deliveries.clear();
  }

  /** Calls `onReady` of every stream. */
  wakeStreams(): void {
    for (const stream of this.streams.keys()) stream.onReady();
  }

  suspend(suspended: boolean): void {
    this.suspended = suspended;
    for (const listener of this.suspensionListeners) listener();
  }

  /** Registers a listener for changes of {@link suspended}. Returns a function that removes the listener. */
  onSuspension(listener: () => void): () => void {
    this.suspensionListeners.add(listener);
    return () => this.suspensionListeners.delete(listener);
  }

  stats(): WatchStats {
    return { streams: this.streams.size, slowWatchers: this.host.behind.size, ...this.host.tally };
  }

  /**
   * Whether watchers that were up to date before a large revision still need changes that a compaction would delete. Users often compact
   * right after a large delete, whose delivery takes seconds.
   */
  needsHistory(compactRevision: number): boolean {
    if (!this.deliveries.isIdle && this.deliveredRevision < compactRevision) return true;
    if (this.host.behind.size === 0) return false;
    const swept = this.options.source.state.sweptRevision();
    return this.behindWatchers().some(({ isDelayed, next }) => isDelayed && swept < next && next <= compactRevision);
  }

  private behindWatchers(): Watcher[] {
    return [...this.host.behind];
  }

  private scheduleContentionTick(contention: Contention): void {
    this.isContended = true;
    this.options.clock.after(contentionTickMs, () => {
      const streams = [...this.streams.keys()];
      const holders = streams.filter(({ holdsSharedEvents }) => holdsSharedEvents);
      if (streams.some(({ isBlocked }) => isBlocked)) {
        contention.tick(this.options.clock.monotonicMs());
        for (const stream of holders) stream.onBlocking?.(contention);
      }
      this.isContended =
        holders.length > 0 || this.behindWatchers().some(({ stopWaiting }) => stopWaiting !== undefined);
      if (this.isContended) this.scheduleContentionTick(contention);
    });
  }

  private retryBlocked(): void {
    for (const reader of Object.values(this.host.readers)) reader.forgetSelections();
    for (const stream of this.streams.keys()) stream.retryBlocked();
  }

  private checkPermissions(update: AuthUpdate): void {
    for (const stream of this.streams.keys()) stream.checkPermissions(update);
  }

  private nextProgressMs(nowMs: number): number {
    const { progressNotifyIntervalMs: intervalMs, random } = this.options;
    return nowMs + intervalMs + random.below(Math.floor(intervalMs / 10) + 1);
  }

  private enqueue(changes: AppliedChanges): void {
    const { revision, counts } = changes;
    invariant(revision > this.lastApplied, "revisions must reach the watch hub in order", {
      revision,
      last: this.lastApplied,
    });
    this.lastApplied = revision;
    this.isDelayed ||= changes.isOmitted === true || counts.puts + counts.deletes > ordinaryChangesMax;
    if (this.deliveries.isIdle && this.host.index.size === 0) return this.delivered(revision);
    if (this.backlogBytes > this.host.limits.backlogBytesMax) return this.dropBacklog();
    if (changes.isOmitted === true) return this.deliveries.add(this.deliveryFromState(changes));
    const bytes = counts.putBytes + counts.deleteBytes + changeOverheadBytes * (counts.puts + counts.deletes);
    this.backlogBytes += bytes;
    this.deliveries.add(this.delivery(changes, bytes));
  }

  private *delivery(changes: AppliedChanges, bytes: number): Work {
    this.backlogBytes -= bytes;
    this.startedRevision = Math.max(this.startedRevision, changes.revision);
    const events = yield* deliver(changes, this.host, this.deliveries);
    if (events === undefined) return this.dropBacklog();
    this.isDelayed ||= this.host.events.hasLoaded(changes.revision);
    if (events > 0) this.options.onEvents?.(events);
    this.delivered(changes.revision);
  }

  private *deliveryFromState(omitted: AppliedChanges): Work {
    try {
      yield* this.delivery({ ...omitted, changes: this.host.readers.ordinary.changesIn(omitted.revision) }, 0);
    } catch (error) {
      if (!isCompacted(error)) throw error;
      // No event of the revision has been offered yet. The watchers learn of the compaction when they try to catch up.
      this.dropBacklog();
    }
  }

  private delivered(revision: number): void {
    this.deliveredRevision = Math.max(this.deliveredRevision, revision);
    this.startedRevision = this.deliveredRevision;
    this.isDelayed &&= this.deliveredRevision < this.lastApplied;
    for (const stream of this.host.awaitingProgress) stream.sendRequestedProgress();
  }

  /** Discards undelivered revisions. Watchers then catch up by reading the missed changes from the state. */
  private dropBacklog(): void {
    this.deliveries.clear();
    this.backlogBytes = 0;
    const head = this.options.source.state.revision();
    for (const stream of this.streams.keys()) stream.resync(head);
    this.delivered(head);
  }
}

function deletedUsers(batch: readonly Applied[]): ReadonlySet<string> {
  return new Set(
    batch.flatMap(({ auth }) => (auth?.kind === "userTokensVoid" && auth.isDeleted === true ? [auth.user] : [])),
  );
}

function changesPermissions({ auth }: Applied): boolean {
  return auth !== undefined && auth.kind !== "tokenAssigned";
}
