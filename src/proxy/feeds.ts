/**
 * All feeds of a proxy, and subscriptions to them. Watches of one shape read one feed. Who starts in the past or falls behind gets
 * a feed from there, shared with all who need the same, and comes back when it has caught up.
 */
import type { Event } from "../../proto/gen/etcd/kv.js";
import { RangeRequest, type ResponseHeader, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { WireError } from "../../proto/status.js";
import { kvMethods } from "../client/calls/methods.js";
import { type Caller, unavailable } from "./callers.js";
import { type Batch, batchOf, Feed, type FeedHost, type Reader, revisionOf, type Shape } from "./feed.js";
import type { Members } from "./members.js";
import { Rounds } from "./rounds.js";

/** What all feeds together keep. */
const keptBytesMax = 128 << 20;
const sweepMs = 1_000;
/** So long a feed outlasts its last reader, who may be on the way back. */
const lingerMs = 2_000;
const checkMsMax = 10_000;

export class Feeds implements FeedHost {
  readonly members: Members;
  readonly leave: (response: WatchResponse) => void;
  private readonly byShape = new Map<string, Set<Feed>>();
  /** Those that keep anything, the one with the oldest news first. */
  private readonly keeping = new Set<Feed>();
  private readonly checks = new Rounds<WatchResponse>();
  private readonly histories = new Rounds<boolean>();
  private readonly sweeping = setInterval(() => this.sweep(), sweepMs).unref();
  private bytes = 0;

  constructor(members: Members, leave: (response: WatchResponse) => void) {
    this.members = members;
    this.leave = leave;
  }

  get keptBytes(): number {
    return this.bytes;
  }

  /** Watches at members, and the readers that they have. */
  count(): { readonly feeds: number; readonly sharing: number } {
    const running = [...this.byShape.values()].flatMap((feeds) => [...feeds]).filter(({ ending }) => !ending);
    const sharing = running.reduce((sum, { readers }) => sum + Math.max(0, readers.size - 1), 0);
    return { feeds: running.length, sharing };
  }

  /**
   * What a member says to this user about such a watch now: whether it is allowed, and at which revision it is made. Users who ask
   * at the same time with the same token share the question. If there is no live feed yet, this watch becomes it.
   */
  check(shape: Shape, caller: Caller, start: bigint): Promise<WatchResponse> {
    const asked = start < 0n ? -1n : 0n;
    return this.checks.run(`${caller.id} ${asked} ${shape.id}`, async () => {
      const feed = new Feed(this, shape, { caller, start: asked });
      const answer = await feed.created;
      if (answer === undefined) {
        throw feed.ending?.kind === "failed" ? feed.ending.error : unavailable("no member has answered");
      }
      const isNeeded = asked === 0n && this.best(shape, feed.from)?.isLive !== true;
      if (isNeeded && feed.ending === undefined) this.add(feed);
      else this.discard(feed);
      return answer;
    });
  }

  /** Whether a watch from the past may be served from what feeds keep: a compaction since then must end it all the same. */
  async mayShare(shape: Shape, caller: Caller, revision: number): Promise<boolean> {
    if (this.best(shape, revision) === undefined) return true;
    return this.histories.run(`${caller.id} ${revision} ${shape.id}`, async () => {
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
        // A feed of its own finds out what is wrong.
        if (error instanceof WireError) return false;
        throw error;
      }
    });
  }

  /** The feed that is furthest among those that have everything from a revision on. */
  best(shape: Shape, revision: number): Feed | undefined {
    let best: Feed | undefined;
    for (const feed of this.byShape.get(shape.id) ?? []) {
      if (feed.ending !== undefined || feed.from > revision) continue;
      if (best === undefined || isAhead(feed, best)) best = feed;
    }
    return best;
  }

  open(shape: Shape, caller: Caller, revision: number): Feed {
    return this.add(new Feed(this, shape, { caller, start: BigInt(revision) }));
  }

  keeps(feed: Feed, bytes: number): void {
    this.bytes += bytes;
    if (bytes <= 0) return;
    this.keeping.delete(feed);
    for (const oldest of this.keeping) {
      if (this.bytes <= keptBytesMax) break;
      this.keeping.delete(oldest);
      oldest.shed();
    }
    this.keeping.add(feed);
  }

  close(): void {
    clearInterval(this.sweeping);
    for (const feeds of this.byShape.values()) for (const feed of feeds) this.discard(feed);
  }

  private add(feed: Feed): Feed {
    const { id } = feed.shape;
    this.byShape.set(id, (this.byShape.get(id) ?? new Set()).add(feed));
    return feed;
  }

  private discard(feed: Feed): void {
    feed.end({ kind: "stopped" });
    feed.shed();
    this.keeping.delete(feed);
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

  /** Moves readers to the first feed of their shape. That is the oldest live one, so that none is moved back and forth. */
  private merge(feeds: ReadonlySet<Feed>): void {
    const running = [...feeds].filter(({ ending }) => ending === undefined);
    const first = running.find(({ isLive }) => isLive);
    for (const feed of running) {
      if (feed === first) continue;
      for (const reader of feed.readers)
        if (first !== undefined && reader instanceof Subscription) reader.moveTo(first);
      // Without events a feed does not learn how far it is.
      if (feed.readers.size > 0) void feed.progress();
    }
  }
}

function isAhead(one: Feed, other: Feed): boolean {
  return one.isLive === other.isLive ? !one.isLive && one.through > other.through : one.isLive;
}

export type News =
  | { readonly kind: "events"; readonly header: ResponseHeader | undefined; readonly batches: readonly Batch[] }
  | { readonly kind: "progress"; readonly header: ResponseHeader | undefined; readonly revision: number }
  | { readonly kind: "compacted"; readonly response: WatchResponse }
  | { readonly kind: "failed"; readonly error: unknown };

export interface SubscriptionOptions {
  readonly shape: Shape;
  /** Who was allowed to watch this. */
  readonly caller: Caller;
  /** The first revision that is wanted; 0 for what comes after `revision`. */
  readonly start: number;
  /** The store's revision when it was allowed. */
  readonly revision: number;
  readonly progressNotify?: boolean;
  /** False if it begins at a feed of its own. */
  readonly mayShare?: boolean;
  /** There may be news to take. */
  readonly onNews: () => void;
}

/** A reader that is so many batches behind gets them in one message, of at most so many bytes, as a member does it. */
const backlog = { batchesMin: 8, batchesMax: 256, bytesMax: 256 << 10 };

/** Every event of one watch, once and in order, from whatever feed has it. */
export class Subscription implements Reader {
  next: number;
  feed: Feed;
  private readonly start: number;
  private readonly feeds: Feeds;
  private readonly options: SubscriptionOptions;
  private isProgressDue = false;

  constructor(feeds: Feeds, options: SubscriptionOptions) {
    const { shape, caller, start, revision, mayShare = true } = options;
    this.feeds = feeds;
    this.options = options;
    this.start = start;
    this.next = start === 0 ? revision + 1 : Math.min(start, revision + 1);
    this.feed = (mayShare ? feeds.best(shape, this.next) : undefined) ?? feeds.open(shape, caller, this.next);
    this.feed.readers.add(this);
  }

  wake(news?: "progress"): void {
    if (news === "progress" && this.options.progressNotify === true) this.isProgressDue = true;
    this.options.onNews();
  }

  /** What comes next, but no event above the revision `limit`. After "compacted" and "failed" nothing does. */
  take(limit = Infinity): News | undefined {
    const { feed } = this;
    if (this.next < feed.from) return this.goOn();
    const from = Math.max(this.next, this.start);
    const batches = within(portionOf(feed.since(from, backlog.batchesMax)), from, limit);
    const last = batches.at(-1);
    if (last !== undefined) {
      this.next = last.last + 1;
      this.isProgressDue = false;
      return { kind: "events", header: last.header, batches };
    }
    this.next = Math.max(this.next, Math.min(feed.through, limit) + 1);
    if (feed.through > limit) return undefined;
    if (feed.ending !== undefined) return this.afterEnd(feed.ending);
    const isDue = this.isProgressDue && this.hasReached(feed.through);
    this.isProgressDue = false;
    return isDue ? { kind: "progress", header: feed.header, revision: feed.through } : undefined;
  }

  /** Whether it has taken everything up to a revision and nothing after it, and not merely because it starts later. */
  hasReached(revision: number): boolean {
    return this.start <= revision && this.next === revision + 1;
  }

  /** Changes to a feed if that has all that is still to be taken. */
  moveTo(feed: Feed): void {
    const own = this.feed;
    const hasAll = this.next >= own.from && own.since(this.next, 1).length === 0;
    if (hasAll) this.next = Math.max(this.next, own.through + 1);
    if (feed.from <= this.next) this.attach(feed);
  }

  close(): void {
    this.feed.readers.delete(this);
  }

  private afterEnd(ending: NonNullable<Feed["ending"]>): News | undefined {
    if (ending.kind === "failed" && (ending.caller ?? this.options.caller).id === this.options.caller.id) return ending;
    if (ending.kind === "compacted") {
      const compacted = Number(ending.response.compactRevision);
      if (Math.max(this.next, this.start) < compacted) return ending;
      this.next = Math.max(this.next, compacted);
    }
    return this.goOn();
  }

  private goOn(): undefined {
    const { shape, caller } = this.options;
    this.attach(this.feeds.best(shape, this.next) ?? this.feeds.open(shape, caller, this.next));
    return undefined;
  }

  private attach(feed: Feed): void {
    this.close();
    this.feed = feed;
    feed.readers.add(this);
    this.options.onNews();
  }
}

/** What goes into one message. Fragments stay as the member has cut them. */
function portionOf(batches: readonly Batch[]): readonly Batch[] {
  if (batches.length < backlog.batchesMin) return batches.slice(0, 1);
  let bytes = 0;
  const end = batches.findIndex((batch) => (bytes += batch.bytes) > backlog.bytesMax || batch.parts.length > 1);
  return end === -1 ? batches : batches.slice(0, Math.max(1, end));
}

function within(batches: readonly Batch[], from: number, limit: number): readonly Batch[] {
  if ((batches[0]?.first ?? from) >= from && (batches.at(-1)?.last ?? limit) <= limit) return batches;
  const isWanted = (event: Event): boolean => revisionOf(event) >= from && revisionOf(event) <= limit;
  return batches.flatMap(({ header, parts }) => {
    const kept = parts.map((events) => events.filter(isWanted)).filter(({ length }) => length > 0);
    return kept.length === 0 ? [] : [batchOf(header, kept)];
  });
}
