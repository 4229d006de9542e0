/**
 * All feeds of a proxy, and subscriptions to them. Watches of one shape read one feed. Who starts in the past or falls behind gets
 * a feed from there, shared with all who need the same, and comes back when it has caught up.
 */
import type { Event } from "../../proto/gen/etcd/kv.js";
import { RangeRequest, type ResponseHeader, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { WireError } from "../../proto/status.js";
import { linkSignals, sleep } from "../base/abort.js";
import { kvMethods } from "../client/calls/methods.js";
import { type Caller, isPassing, unavailable } from "./callers.js";
import {
  type Batch,
  batchOf,
  type Ending,
  Feed,
  type FeedHost,
  heldEnding,
  type Reader,
  revisionOf,
  type Shape,
} from "./feed.js";
import type { Lineage } from "./lineage.js";
import type { Members } from "./members.js";
import { Rounds } from "./rounds.js";
import type { WatchMemory } from "./watch-memory.js";

const checkAttemptsMax = 3;
/** What all feeds together keep. */
const keptBytesMax = 128 << 20;
const sweepMs = 1_000;
/** So long a feed outlasts its last reader, who may be on the way back. */
const lingerMs = 2_000;
const checkMsMax = 10_000;
const verifyAgainMs = 250;
const resuming = { waitMsMax: 1_000, pollMs: 10 };

type Failure = Extract<Ending, { readonly kind: "failed" }>;
/** "unchecked": the feed never reached a member, or has no readers. */
type Verdict = { readonly kind: "same" } | { readonly kind: "unchecked" } | Failure;

export class Feeds implements FeedHost {
  readonly members: Members;
  readonly leave: (response: WatchResponse) => void;
  private readonly byShape = new Map<string, Set<Feed>>();
  /** Those that keep anything, the one with the oldest news first. */
  private readonly keeping = new Set<Feed>();
  private readonly checks = new Rounds<WatchResponse>();
  private readonly histories = new Rounds<boolean>();
  private readonly sweeping = setInterval(() => this.sweep(), sweepMs).unref();
  /** By feed, the verdicts on the lineages of readers that came from other feeds. */
  private readonly verdicts = new WeakMap<Feed, WeakMap<Lineage, Promise<Verdict>>>();
  private resumingCount = 0;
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
      const open = (): Feed => new Feed(this, shape, { caller, start: asked });
      let feed = open();
      let answer = await feed.created;
      // The member has died with the request, and another one may be well.
      for (let attempts = 1; answer === undefined && feed.wasInterrupted && attempts < checkAttemptsMax; attempts++) {
        feed = open();
        answer = await feed.created;
      }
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
      if (feed.ending !== undefined || feed.isBroken || feed.from > revision) continue;
      if (best === undefined || isAhead(feed, best)) best = feed;
    }
    return best;
  }

  open(shape: Shape, caller: Caller, revision: number): Feed {
    return this.add(new Feed(this, shape, { caller, start: BigInt(revision) }));
  }

  /** Whether the feed continues this lineage. All who come from one feed share the check. */
  verify(feed: Feed, origin: Lineage, caller: Caller): Promise<Verdict> {
    const known = this.verdicts.get(feed) ?? new WeakMap<Lineage, Promise<Verdict>>();
    this.verdicts.set(feed, known);
    const shared = known.get(origin);
    if (shared !== undefined) return shared;
    const verdict = this.compare(feed, origin, caller).then((found) => {
      if (found.kind === "unchecked" || (found.kind === "failed" && found.caller !== undefined)) known.delete(origin);
      return found;
    });
    known.set(origin, verdict);
    this.resumes(verdict);
    return verdict;
  }

  resumes(work: Promise<unknown>): void {
    this.resumingCount += 1;
    // The delay covers the gap between a feed's end and the check of its successor.
    void work.finally(() => setTimeout(() => (this.resumingCount -= 1), resuming.pollMs).unref());
  }

  get isResuming(): boolean {
    return this.resumingCount > 0;
  }

  /** Resolves when no watch is between two feeds, or after a short time. */
  async resumed(signal: AbortSignal): Promise<void> {
    const untilMs = performance.now() + resuming.waitMsMax;
    while (this.isResuming && !signal.aborted && performance.now() < untilMs) await sleep(resuming.pollMs, signal);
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

  /** Reads once the feed is connected, so that a cluster that is replaced later breaks the feed. */
  private async compare(feed: Feed, origin: Lineage, caller: Caller): Promise<Verdict> {
    if ((await feed.created) === undefined) return { kind: "unchecked" };
    // Also after the feed's end: a large backlog may have filled it, and would fill the next one, too.
    while (feed.readers.size > 0) {
      const held = new AbortController();
      const stopWaiting = this.members.onHeld(caller, () => held.abort());
      const link = linkSignals(held.signal, AbortSignal.timeout(checkMsMax));
      const { signal } = link;
      try {
        const doubt = await origin.doubt(this.members, feed.shape, { ...caller, signal });
        if (doubt !== undefined) return { kind: "failed", error: unavailable(`the watch cannot go on: ${doubt}`) };
        feed.lineage.join(origin);
        return { kind: "same" };
      } catch (error) {
        if (held.signal.aborted) return heldEnding();
        // Without a member or a quorum the watch waits. For a token that is refused, only its client can get another.
        const why = `the watch cannot go on: ${error instanceof Error ? error.message : ""}`;
        if (!signal.aborted && !isPassing(error)) return { kind: "failed", error: unavailable(why), caller };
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
    const running = [...feeds].filter(({ ending, isBroken }) => ending === undefined && !isBroken);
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
  /** False if its start may be compacted: it then reads a feed of its own until the member has served that revision. */
  readonly mayShare?: boolean;
  /** True if it serves a client's watch, which may rely on keys that were read before it began. */
  readonly servesClient?: boolean;
  /** The connection that its feed counts for. */
  readonly memory?: WatchMemory;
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
  /** The lineage of earlier feeds, until the current feed is known to continue it. Nothing is taken meanwhile. */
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

  /** True while it is not known whether its feed continues what it has taken. */
  get isResuming(): boolean {
    return this.origin !== undefined;
  }

  wake(news?: "progress"): void {
    if (news === "progress" && this.options.progressNotify === true) this.isProgressDue = true;
    this.options.onNews();
  }

  /** What comes next, but no event above the revision `limit`. After "compacted" and "failed" nothing does. */
  take(limit = Infinity): News | undefined {
    const { feed, failure } = this;
    if (failure !== undefined) return failure;
    if (this.isResuming) return feed.ending?.kind === "failed" ? this.afterEnd(feed.ending) : undefined;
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
    return !this.isResuming && this.start <= revision && this.next === revision + 1;
  }

  /** Changes to a feed if that has all that is still to be taken. */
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

  private afterEnd(ending: NonNullable<Feed["ending"]>): News | undefined {
    if (ending.kind === "failed" && (ending.caller ?? this.options.caller).id === this.options.caller.id) return ending;
    if (ending.kind === "compacted") {
      const compacted = Number(ending.response.compactRevision);
      if (Math.max(this.next, this.start) < compacted) return ending;
      this.next = Math.max(this.next, compacted);
    }
    return this.goOn();
  }

  private mayShare(): boolean {
    return this.options.mayShare !== false || this.next > this.start;
  }

  private chooseFeed(): Feed {
    const { shape, caller } = this.options;
    const shared = this.mayShare() ? this.feeds.best(shape, this.next) : undefined;
    return shared ?? this.feeds.open(shape, caller, this.next);
  }

  private goOn(): undefined {
    this.origin ??= this.feed.lineage;
    const feed = this.chooseFeed();
    void this.verify(feed, this.origin);
    this.attach(feed);
    return undefined;
  }

  private async verify(feed: Feed, origin: Lineage): Promise<void> {
    const { caller, onNews } = this.options;
    const verdict = await this.feeds.verify(feed, origin, caller);
    if (!feed.readers.has(this)) return;
    switch (verdict.kind) {
      case "same":
        this.origin = undefined;
        this.sample();
        return onNews();
      case "unchecked":
        return feed.ending?.kind === "failed" ? onNews() : this.goOn();
      case "failed":
        if ((verdict.caller ?? caller).id !== caller.id) return this.verify(feed, origin);
        this.failure = verdict;
        return onNews();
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
