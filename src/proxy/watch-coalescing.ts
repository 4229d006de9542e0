/**
 * Watch coalescing: many client watches share one upstream watch on a member. This file uses these terms:
 *
 * - A feed is one upstream watch with a buffer of recent events. A live feed has caught up with the member.
 * - A shape is the key range, options and auth token of a watch. Watches with the same shape can share a feed.
 * - A subscription (or reader) is one watch that reads from a feed.
 * - A lineage holds samples of the history that a feed has seen. The samples are used to detect a restore from a backup.
 *
 * A watch that starts at a past revision or falls behind reads from a separate catch-up feed, which other watches can share. Once the watch
 * has caught up, it moves to the live feed.
 */
import { RangeRequest, type ResponseHeader, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { WireError } from "../../proto/status.js";
import { linkSignals, sleep } from "../base/async/abort.js";
import { kvMethods } from "../client/calls/rpc-table.js";
import { type Caller, isTransient, unavailable } from "./caller-metadata.js";
import { sliceEvents } from "./encoded-events.js";
import { LargeBatches } from "./large-batches.js";
import type { Members } from "./member-selection.js";
import { Coalescer } from "./request-coalescer.js";
import type { Lineage } from "./restore-detection.js";
import {
  type Batch,
  createBatch,
  type Ending,
  Feed,
  type FeedHost,
  type Reader,
  type Shape,
  stalledTokenEnding,
} from "./upstream-watch.js";
import type { WatchMemory } from "./watch-memory.js";

const checkAttemptsMax = 3;
/** Maximum total size of the buffers of all feeds, without their large batches. */
const bufferedBytesMax = 128 << 20;
const sweepMs = 1_000;
/** How long a feed stays open after its last reader leaves, since that client may reconnect. */
const lingerMs = 2_000;
const checkMsMax = 10_000;
const verifyAgainMs = 250;
const resuming = { waitMsMax: 1_000, pollMs: 10 };

type Failure = Extract<Ending, { readonly kind: "failed" }>;
/** The result of checking a feed for a restore. "unchecked" means that the feed never reached a member, or has no readers. */
type Verdict = { readonly kind: "same" } | { readonly kind: "unchecked" } | Failure;

export class Feeds implements FeedHost {
  readonly members: Members;
  readonly namespace: Uint8Array;
  readonly largeBatches = new LargeBatches();
  private readonly byShape = new Map<string, Set<Feed>>();
  /** Feeds with buffered events, least recently appended first. */
  private readonly buffering = new Set<Feed>();
  private readonly checks = new Coalescer<WatchResponse>();
  private readonly compactionChecks = new Coalescer<boolean>();
  private readonly sweeping = setInterval(() => this.sweep(), sweepMs).unref();
  /**
   * Results of restore checks. The outer key is the feed that readers switched to. The inner key is the lineage of the feed that they left.
   */
  private readonly verdicts = new WeakMap<Feed, WeakMap<Lineage, Promise<Verdict>>>();
  private resumingCount = 0;
  private bytes = 0;

  constructor(members: Members, namespace: Uint8Array) {
    this.members = members;
    this.namespace = namespace;
  }

  get bufferedBytes(): number {
    return this.bytes + this.largeBatches.bytes;
  }

  /** Returns the number of upstream watches (`feeds`), and the number of readers beyond the first on each of them (`sharing`). */
  count(): { readonly feeds: number; readonly sharing: number } {
    const running = [...this.byShape.values()].flatMap((feeds) => [...feeds]).filter(({ ending }) => !ending);
    const sharing = running.reduce((sum, { readers }) => sum + Math.max(0, readers.size - 1), 0);
    return { feeds: running.length, sharing };
  }

  /**
   * Checks the caller's permissions by creating the watch on a member with the caller's token. The response also has the store's current
   * revision. Concurrent checks with the same shape share one request. If the shape has no live feed yet, the new watch becomes
   * the live feed.
   */
  check(shape: Shape, caller: Caller, start: bigint): Promise<WatchResponse> {
    const startRevision = start < 0n ? -1n : 0n;
    return this.checks.run(`${startRevision} ${shape.id}`, async () => {
      const open = (): Feed => new Feed(this, shape, { caller, start: startRevision });
      let feed = open();
      let response = await feed.created;
      // The connection failed after the request was sent. Retry, since another member may be healthy.
      for (let attempts = 1; response === undefined && feed.wasInterrupted && attempts < checkAttemptsMax; attempts++) {
        feed = open();
        response = await feed.created;
      }
      if (response === undefined) {
        throw feed.ending?.kind === "failed" ? feed.ending.error : unavailable("no member responded");
      }
      const isNeeded = startRevision === 0n && this.best(shape, feed.from)?.isLive !== true;
      if (isNeeded && feed.ending === undefined) this.add(feed);
      else this.discard(feed);
      return response;
    });
  }

  /**
   * Whether a watch that starts at a past revision may be served from a feed's buffer. Returns false if that revision has been compacted:
   * the client must get the compaction error even if the events are still buffered.
   */
  async mayShare(shape: Shape, caller: Caller, revision: number): Promise<boolean> {
    if (this.best(shape, revision) === undefined) return true;
    return this.compactionChecks.run(`${revision} ${shape.id}`, async () => {
      const request = RangeRequest.create({
        key: shape.key,
        revision: BigInt(revision),
        countOnly: true,
        serializable: true,
      });
      try {
        await this.members.unary(kvMethods.range, request, { ...caller, signal: AbortSignal.timeout(checkMsMax) });
        return true;
      } catch (error) {
        // Returning false makes the watch open its own feed, on which the member reports the actual error.
        if (error instanceof WireError) return false;
        throw error;
      }
    });
  }

  /** Returns the most advanced feed that has all events from `revision` on. */
  best(shape: Shape, revision: number): Feed | undefined {
    let best: Feed | undefined;
    for (const feed of this.byShape.get(shape.id) ?? []) {
      if (feed.ending !== undefined || feed.isBroken || feed.from > revision) continue;
      if (best === undefined || isAhead(feed, best)) best = feed;
    }
    return best;
  }

  open(shape: Shape, caller: Caller, revision: number): Feed {
    return this.add(new Feed(this, shape, { caller, start: BigInt(revision) }));
  }

  /**
   * Checks that the cluster still has the history recorded in `origin`. `origin` is the lineage of the feed that a reader left when it
   * switched to `feed`. Readers that make the same switch share one check.
   */
  verify(feed: Feed, origin: Lineage, caller: Caller): Promise<Verdict> {
    const known = this.verdicts.get(feed) ?? new WeakMap<Lineage, Promise<Verdict>>();
    this.verdicts.set(feed, known);
    const shared = known.get(origin);
    if (shared !== undefined) return shared;
    const verdict = this.checkForRestore(feed, origin, caller).then((found) => {
      if (found.kind === "unchecked") known.delete(origin);
      return found;
    });
    known.set(origin, verdict);
    this.trackResume(verdict);
    return verdict;
  }

  trackResume(work: Promise<unknown>): void {
    this.resumingCount += 1;
    // Decrement after a short delay. Otherwise the count would drop to 0 between the end of one feed and the restore check of the next
    // feed.
    void work.finally(() => setTimeout(() => (this.resumingCount -= 1), resuming.pollMs).unref());
  }

  get isResuming(): boolean {
    return this.resumingCount > 0;
  }

  /** Resolves when no watch is switching between feeds, or after a short timeout. */
  async resumed(signal: AbortSignal): Promise<void> {
    const untilMs = performance.now() + resuming.waitMsMax;
    while (this.isResuming && !signal.aborted && performance.now() < untilMs) await sleep(resuming.pollMs, signal);
  }

  onBufferChange(feed: Feed, bytes: number): void {
    this.bytes += bytes;
    if (bytes <= 0) return;
    this.buffering.delete(feed);
    for (const oldest of this.buffering) {
      if (this.bytes <= bufferedBytesMax) break;
      this.buffering.delete(oldest);
      oldest.clearBuffer();
    }
    this.buffering.add(feed);
  }

  close(): void {
    clearInterval(this.sweeping);
    for (const feeds of this.byShape.values()) for (const feed of feeds) this.discard(feed);
  }

  /**
   * Runs the restore check. Waits for the feed to connect first, so that no restore is missed: any later restore breaks the feed's stream,
   * which triggers another check.
   */
  private async checkForRestore(feed: Feed, origin: Lineage, caller: Caller): Promise<Verdict> {
    if ((await feed.created) === undefined) return { kind: "unchecked" };
    // Run the check even if the feed has already ended. A large backlog can end a feed by filling its buffer. Every replacement feed would
    // end the same way, so the check would never run.
    while (feed.readers.size > 0) {
      const stalled = new AbortController();
      const stopWaiting = this.members.onStalled(caller, () => stalled.abort());
      const link = linkSignals(stalled.signal, AbortSignal.timeout(checkMsMax));
      const { signal } = link;
      try {
        const mismatch = await origin.findMismatch(this.members, feed.shape, { ...caller, signal });
        if (mismatch !== undefined)
          return { kind: "failed", error: unavailable(`the watch cannot continue: ${mismatch}`) };
        feed.lineage.join(origin);
        return { kind: "same" };
      } catch (error) {
        if (stalled.signal.aborted) return stalledTokenEnding();
        // If no member or quorum is available, keep retrying. A rejected token fails the watch, because only the client can get a new
        // token.
        const why = `the watch cannot continue: ${error instanceof Error ? error.message : ""}`;
        if (!signal.aborted && !isTransient(error)) return { kind: "failed", error: unavailable(why) };
      } finally {
        stopWaiting();
        link.dispose();
      }
      await sleep(verifyAgainMs, signal);
    }
    return { kind: "unchecked" };
  }

  private add(feed: Feed): Feed {
    const { id } = feed.shape;
    this.byShape.set(id, (this.byShape.get(id) ?? new Set()).add(feed));
    return feed;
  }

  private discard(feed: Feed): void {
    feed.end({ kind: "stopped" });
    feed.clearBuffer();
    this.buffering.delete(feed);
    const feeds = this.byShape.get(feed.shape.id);
    if (feeds?.delete(feed) === true && feeds.size === 0) this.byShape.delete(feed.shape.id);
  }

  private sweep(): void {
    const nowMs = performance.now();
    for (const feeds of this.byShape.values()) {
      if (feeds.size > 1) this.merge(feeds);
      for (const feed of feeds) {
        if (feed.readers.size > 0) feed.readMs = nowMs;
        else if (feed.ending !== undefined || feeds.size > 1 || nowMs - feed.readMs > lingerMs) this.discard(feed);
      }
    }
  }

  /** Moves readers to the oldest live feed of their shape. Always choosing the oldest prevents moving readers back and forth. */
  private merge(feeds: ReadonlySet<Feed>): void {
    const running = [...feeds].filter(({ ending, isBroken }) => ending === undefined && !isBroken);
    const first = running.find(({ isLive }) => isLive);
    for (const feed of running) {
      if (feed === first) continue;
      for (const reader of feed.readers)
        if (first !== undefined && reader instanceof Subscription) reader.moveTo(first);
      // Request progress, because the revision of a feed without events does not advance by itself.
      if (feed.readers.size > 0) void feed.progress();
    }
  }
}

function isAhead(one: Feed, other: Feed): boolean {
  return one.isLive === other.isLive ? !one.isLive && one.through > other.through : one.isLive;
}

export type WatchUpdate =
  | { readonly kind: "events"; readonly header: ResponseHeader | undefined; readonly batches: readonly Batch[] }
  | { readonly kind: "progress"; readonly header: ResponseHeader | undefined; readonly revision: number }
  | { readonly kind: "compacted" | "revoked"; readonly response: WatchResponse }
  | { readonly kind: "failed"; readonly error: unknown };

export interface SubscriptionOptions {
  readonly shape: Shape;
  /** The user who was authorized for this watch. */
  readonly caller: Caller;
  /** The first revision to deliver. If 0, delivery starts right after `revision`. */
  readonly start: number;
  /** The store's revision when the watch was authorized. */
  readonly revision: number;
  readonly progressNotify?: boolean;
  /**
   * False if the start revision may have been compacted. The subscription then opens its own feed, and does not share a feed until it has
   * passed the start revision.
   */
  readonly mayShare?: boolean;
  /**
   * True for a client's watch, and false for a watch of the proxy's cache. A client may have read keys before its watch began, so the
   * restore check must also sample those keys.
   */
  readonly servesClient?: boolean;
  /** Tracks the memory use of the client's connection. The feed's memory is added to that total. */
  readonly memory?: WatchMemory;
  /** Called when `take` may have something to return. */
  readonly onUpdate: () => void;
}

/**
 * If a reader has at least `batchesMin` pending batches, they are combined into one message, up to `batchesMax` batches or `bytesMax`
 * bytes. Members also combine events for a lagging watcher.
 */
const backlog = { batchesMin: 8, batchesMax: 256, bytesMax: 256 << 10 };

/** Delivers every event of one watch exactly once and in order, switching between feeds as needed. */
export class Subscription implements Reader {
  next: number;
  feed: Feed;
  private readonly start: number;
  private readonly feeds: Feeds;
  private readonly options: SubscriptionOptions;
  private isProgressDue = false;
  /**
   * The lineage of the previous feed. Set after a switch to a new feed, until the restore check passes. No events are delivered in the
   * meantime.
   */
  private origin: Lineage | undefined;
  private failure: Failure | undefined;

  constructor(feeds: Feeds, options: SubscriptionOptions) {
    const { start, revision } = options;
    this.feeds = feeds;
    this.options = options;
    this.start = start;
    this.next = start === 0 ? revision + 1 : Math.min(start, revision + 1);
    this.feed = this.chooseFeed();
    this.feed.readers.add(this);
    options.memory?.countReader(this.feed, 1);
    this.sample();
  }

  /** True after a switch to a new feed, until the restore check for that feed passes. */
  get isResuming(): boolean {
    return this.origin !== undefined;
  }

  wake(reason?: "progress"): void {
    if (reason === "progress" && this.options.progressNotify === true) this.isProgressDue = true;
    this.options.onUpdate();
  }

  /** Returns the next update, with no event above revision `limit`. No update follows a "compacted", "revoked" or "failed" update. */
  take(limit = Infinity): WatchUpdate | undefined {
    const { feed, failure } = this;
    if (failure !== undefined) return failure;
    if (this.isResuming) return feed.ending?.kind === "failed" ? this.handleFeedEnd(feed.ending) : undefined;
    if (this.next < feed.from) return this.switchFeed();
    const from = Math.max(this.next, this.start);
    const batches = filterByRevision(batchesForMessage(feed.since(from, backlog.batchesMax)), from, limit);
    const last = batches.at(-1);
    if (last !== undefined) {
      this.next = last.last + 1;
      this.isProgressDue = false;
      return { kind: "events", header: last.header, batches };
    }
    this.next = Math.max(this.next, Math.min(feed.through, limit) + 1);
    if (feed.through > limit) return undefined;
    if (feed.ending !== undefined) return this.handleFeedEnd(feed.ending);
    const isDue = this.isProgressDue && this.hasReached(feed.through);
    this.isProgressDue = false;
    return isDue ? { kind: "progress", header: feed.header, revision: feed.through } : undefined;
  }

  /** Whether events have been delivered up to exactly `revision`. False if the watch starts after `revision`. */
  hasReached(revision: number): boolean {
    return !this.isResuming && this.start <= revision && this.next === revision + 1;
  }

  /** Switches to `feed`, provided that `feed` has all events that this subscription still has to deliver. */
  moveTo(feed: Feed): void {
    const own = this.feed;
    if (this.isResuming) return;
    const hasAll = this.next >= own.from && own.since(this.next, 1).length === 0;
    if (hasAll) this.next = Math.max(this.next, own.through + 1);
    if (feed.from > this.next || !this.mayShare()) return;
    feed.lineage.join(own.lineage);
    this.attach(feed);
    this.sample();
  }

  close(): void {
    if (this.feed.readers.delete(this)) this.options.memory?.countReader(this.feed, -1);
  }

  private handleFeedEnd(ending: NonNullable<Feed["ending"]>): WatchUpdate | undefined {
    if (ending.kind === "failed" || ending.kind === "revoked") return ending;
    if (ending.kind === "compacted") {
      const compacted = Number(ending.response.compactRevision);
      if (Math.max(this.next, this.start) < compacted) return ending;
      this.next = Math.max(this.next, compacted);
    }
    return this.switchFeed();
  }

  private mayShare(): boolean {
    return this.options.mayShare !== false || this.next > this.start;
  }

  private chooseFeed(): Feed {
    const { shape, caller } = this.options;
    const shared = this.mayShare() ? this.feeds.best(shape, this.next) : undefined;
    return shared ?? this.feeds.open(shape, caller, this.next);
  }

  private switchFeed(): undefined {
    this.origin ??= this.feed.lineage;
    const feed = this.chooseFeed();
    void this.verify(feed, this.origin);
    this.attach(feed);
    return undefined;
  }

  private async verify(feed: Feed, origin: Lineage): Promise<void> {
    const { caller, onUpdate } = this.options;
    const verdict = await this.feeds.verify(feed, origin, caller);
    if (!feed.readers.has(this)) return;
    switch (verdict.kind) {
      case "same":
        this.origin = undefined;
        this.sample();
        return onUpdate();
      case "unchecked":
        return feed.ending?.kind === "failed" ? onUpdate() : this.switchFeed();
      case "failed":
        this.failure = verdict;
        return onUpdate();
    }
  }

  private sample(): void {
    const { shape, caller, servesClient } = this.options;
    if (servesClient === true) this.feed.lineage.sample(this.feeds.members, shape, caller);
  }

  private attach(feed: Feed): void {
    this.close();
    this.feed = feed;
    feed.readers.add(this);
    this.options.memory?.countReader(feed, 1);
    this.options.onUpdate();
  }
}

/**
 * Returns the batches to send in the next message. A fragmented batch is never combined with other batches, which preserves the member's
 * fragment boundaries.
 */
function batchesForMessage(batches: readonly Batch[]): readonly Batch[] {
  if (batches.length < backlog.batchesMin) return batches.slice(0, 1);
  let bytes = 0;
  const end = batches.findIndex((batch) => (bytes += batch.bytes) > backlog.bytesMax || batch.parts.length > 1);
  return end === -1 ? batches : batches.slice(0, Math.max(1, end));
}

function filterByRevision(batches: readonly Batch[], from: number, limit: number): readonly Batch[] {
  if ((batches[0]?.first ?? from) >= from && (batches.at(-1)?.last ?? limit) <= limit) return batches;
  return batches.flatMap((batch) => {
    const wanted = batch.parts.flatMap((events) => sliceEvents(events, from, limit) ?? []);
    return wanted.length === 0 ? [] : [createBatch(batch, wanted)];
  });
}
