/**
 * Per-user cache of serializable range responses. An entry is invalidated by a watch event in its range, or by a write through this proxy
 * before that write returns, so that clients read their own writes.
 */
import type { RangeRequest, TxnRequest } from "../../proto/gen/etcd/rpc.js";
import { common, type Interval, intervalOf, isEmpty } from "../base/keys.js";
import { after, type Timer } from "../base/timers.js";
import type { Caller } from "./callers.js";
import { shapeOf } from "./feed.js";
import { type Feeds, Subscription } from "./feeds.js";

/** Cache TTL. Revoked permissions and expired tokens cause no watch event, so an entry can outlive them by this long. */
const ageMsMax = 5_000;
const entriesMax = 2_048;
const bytesMax = 64 << 20;
const requestBytesMax = 4 << 10;
/** Consecutive reads, each within the TTL of the previous one, needed to cache a response. Every entry costs the member a watch. */
const readsNeeded = { min: 2, max: 64 };

export interface Answer {
  /** The encoded response, as sent to the client. */
  readonly bytes: Uint8Array;
  readonly revision: number;
}

/** The recent reads of one request. */
interface Demand {
  lastMs: number;
  reads: number;
  /** Doubles whenever an entry is dropped without a hit. */
  readsNeeded: number;
}

interface Entry {
  readonly interval: Interval;
  readonly demand: Demand;
  hasHit: boolean;
  /** Undefined while the read is in flight. */
  kept?: { readonly answer: Answer; readonly subscription: Subscription; readonly timer: Timer };
}

export interface Read {
  readonly request: RangeRequest;
  /** The encoded request, as sent to a member. */
  readonly bytes: Uint8Array;
  readonly caller: Caller;
  /** Minimum revision of an acceptable response. */
  readonly revisionMin: number;
}

export class Cache {
  hits = 0;
  misses = 0;
  private readonly feeds: Feeds;
  private readonly entries = new Map<string, Entry>();
  /** In least recently read order. */
  private readonly demands = new Map<string, Demand>();
  private bytes = 0;

  constructor(feeds: Feeds) {
    this.feeds = feeds;
  }

  get size(): number {
    return this.entries.size;
  }

  async read(read: Read, ask: () => Promise<Answer>): Promise<Answer> {
    const { request, bytes, caller, revisionMin } = read;
    if (request.revision > 0n || caller.id.length + bytes.length > requestBytesMax) return ask();
    const key = caller.id + Buffer.from(bytes).toString("latin1");
    const demand = this.countRead(key);
    const known = this.entries.get(key);
    if (known?.kept !== undefined && known.kept.answer.revision >= revisionMin) {
      this.hits += 1;
      known.hasHit = true;
      return known.kept.answer;
    }
    this.misses += 1;
    if (known?.kept !== undefined) this.drop(key);
    // A full cache evicts nothing: in a scan over more keys than fit, every entry would be evicted before its first hit.
    if (this.entries.has(key) || demand.reads < demand.readsNeeded || this.entries.size >= entriesMax) return ask();
    // Add the entry before the read, so that a concurrent write invalidates it.
    const entry: Entry = { interval: intervalOf(request.key, request.rangeEnd), demand, hasHit: false };
    this.entries.set(key, entry);
    try {
      const answer = await ask();
      const isWorthIt =
        answer.bytes.length <= Math.min(bytesMax / 16, bytesMax - this.bytes) && !isEmpty(entry.interval);
      if (this.entries.get(key) === entry && isWorthIt) this.keep(key, entry, read, answer);
      return answer;
    } finally {
      if (this.entries.get(key) === entry && entry.kept === undefined) this.drop(key);
    }
  }

  /** Invalidates the entries that overlap the written ranges, or all entries. */
  written(intervals: readonly Interval[] | "anything"): void {
    for (const [key, { interval }] of this.entries) {
      if (intervals === "anything" || intervals.some((other) => !isEmpty(common(interval, other)))) this.drop(key);
    }
  }

  /** Must be called before the feeds are closed. Otherwise the cache's subscriptions would open new feeds. */
  close(): void {
    this.written("anything");
  }

  private countRead(key: string): Demand {
    const nowMs = performance.now();
    const demand = this.demands.get(key) ?? { lastMs: nowMs, reads: 0, readsNeeded: readsNeeded.min };
    demand.reads = nowMs - demand.lastMs < ageMsMax ? demand.reads + 1 : 1;
    demand.lastMs = nowMs;
    this.demands.delete(key);
    this.demands.set(key, demand);
    if (this.demands.size > 2 * entriesMax) {
      const [oldest = ""] = this.demands.keys();
      this.demands.delete(oldest);
    }
    return demand;
  }

  /** Caches a response and watches its range with the caller's token. Read permission on a range also allows watching it. */
  private keep(key: string, entry: Entry, { request, caller }: Read, answer: Answer): void {
    const onNews = (): void => {
      const subscription = entry.kept?.subscription;
      if (subscription?.take() !== undefined || subscription?.isResuming === true) this.drop(key);
    };
    const { revision } = answer;
    const shape = shapeOf({ key: request.key, rangeEnd: request.rangeEnd });
    const subscription = new Subscription(this.feeds, { shape, caller, start: 0, revision, onNews });
    entry.kept = { answer, subscription, timer: after(ageMsMax, () => this.drop(key)).unref() };
    this.bytes += answer.bytes.length;
    onNews();
  }

  private drop(key: string): void {
    const entry = this.entries.get(key);
    this.entries.delete(key);
    if (entry?.kept === undefined) return;
    const { kept, demand, hasHit } = entry;
    demand.readsNeeded = hasHit ? readsNeeded.min : Math.min(2 * demand.readsNeeded, readsNeeded.max);
    if (!hasHit) demand.reads = 0;
    kept.subscription.close();
    kept.timer.cancel();
    this.bytes -= kept.answer.bytes.length;
  }
}

/** Returns the key ranges that either branch of a transaction may write. */
export function writtenBy({ success, failure }: TxnRequest): Interval[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request?.$case === "requestPut") return [intervalOf(request.value.key, new Uint8Array())];
    if (request?.$case === "requestDeleteRange") return [intervalOf(request.value.key, request.value.rangeEnd)];
    return request?.$case === "requestTxn" ? writtenBy(request.value) : [];
  });
}
