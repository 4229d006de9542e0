/**
 * Per-user cache of serializable range responses. An entry is invalidated by a watch event in its range. A write through this proxy also
 * invalidates the entry before the write returns, so that clients read their own writes.
 */
import type { RangeRequest, TxnRequest } from "../../proto/gen/etcd/rpc.js";
import { after, type Timer } from "../base/async/timers.js";
import { type Interval, intersectIntervals, isEmpty, rangeToInterval } from "../base/keys/keys.js";
import type { Caller } from "./caller-metadata.js";
import { toShape } from "./upstream-watch.js";
import { type Feeds, Subscription } from "./watch-coalescing.js";

/**
 * Cache TTL. A watch does not end when its token expires, nor on etcd when a permission is revoked. The user can then still get cached
 * responses for up to this long.
 */
const ageMsMax = 5_000;
const entriesMax = 2_048;
const bytesMax = 64 << 20;
const requestBytesMax = 4 << 10;
/**
 * Bounds on how many times a request must be read before its response is cached. The count restarts if two reads are more than the TTL
 * apart. One-off reads are not cached, because every cache entry needs a watch on a member.
 */
const readsNeeded = { min: 2, max: 64 };

export interface EncodedResponse {
  /** The encoded response, as sent to the client. */
  readonly bytes: Uint8Array;
  readonly revision: number;
}

/** Statistics on how often one request is repeated, used to decide whether to cache its response. */
interface ReadStats {
  lastMs: number;
  reads: number;
  /** The number of reads needed to cache the response. Doubles whenever the cached response is dropped before its first hit. */
  readsNeeded: number;
}

interface Entry {
  readonly interval: Interval;
  readonly demand: ReadStats;
  hasHit: boolean;
  /** Undefined while the read is in flight. */
  cached?: { readonly response: EncodedResponse; readonly subscription: Subscription; readonly timer: Timer };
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
  /** Read statistics by request, least recently read first. */
  private readonly demands = new Map<string, ReadStats>();
  private bytes = 0;

  constructor(feeds: Feeds) {
    this.feeds = feeds;
  }

  get size(): number {
    return this.entries.size;
  }

  async read(read: Read, load: () => Promise<EncodedResponse>): Promise<EncodedResponse> {
    const { request, bytes, caller, revisionMin } = read;
    if (request.revision > 0n || caller.id.length + bytes.length > requestBytesMax) return load();
    const key = caller.id + Buffer.from(bytes).toString("latin1");
    const demand = this.countRead(key);
    const known = this.entries.get(key);
    if (known?.cached !== undefined && known.cached.response.revision >= revisionMin) {
      this.hits += 1;
      known.hasHit = true;
      return known.cached.response;
    }
    this.misses += 1;
    if (known?.cached !== undefined) this.drop(key);
    // If the cache is full, skip caching instead of evicting. If a client cycled through more keys than the cache can hold, eviction would
    // remove every entry before its first hit.
    if (this.entries.has(key) || demand.reads < demand.readsNeeded || this.entries.size >= entriesMax) return load();
    // Add the entry before the read, so that a concurrent write can invalidate the entry.
    const entry: Entry = { interval: rangeToInterval(request.key, request.rangeEnd), demand, hasHit: false };
    this.entries.set(key, entry);
    try {
      const response = await load();
      const isCacheable =
        response.bytes.length <= Math.min(bytesMax / 16, bytesMax - this.bytes) && !isEmpty(entry.interval);
      if (this.entries.get(key) === entry && isCacheable) this.store(key, entry, read, response);
      return response;
    } finally {
      if (this.entries.get(key) === entry && entry.cached === undefined) this.drop(key);
    }
  }

  /** Invalidates the entries that overlap the written ranges, or all entries. */
  invalidate(intervals: readonly Interval[] | "anything"): void {
    for (const [key, { interval }] of this.entries) {
      if (intervals === "anything" || intervals.some((other) => !isEmpty(intersectIntervals(interval, other))))
        this.drop(key);
    }
  }

  /**
   * Must be called before the upstream watches (`feeds`) are closed. Otherwise the cache's subscriptions would open new upstream watches.
   */
  close(): void {
    this.invalidate("anything");
  }

  private countRead(key: string): ReadStats {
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

  /** Caches a response, and watches its range with the caller's token. Read permission on a range is enough to watch the range. */
  private store(key: string, entry: Entry, { request, caller }: Read, response: EncodedResponse): void {
    const onUpdate = (): void => {
      const subscription = entry.cached?.subscription;
      if (subscription?.take() !== undefined || subscription?.isResuming === true) this.drop(key);
    };
    const { revision } = response;
    const shape = toShape({ key: request.key, rangeEnd: request.rangeEnd }, caller);
    const subscription = new Subscription(this.feeds, { shape, caller, start: 0, revision, onUpdate });
    entry.cached = { response, subscription, timer: after(ageMsMax, () => this.drop(key)).unref() };
    this.bytes += response.bytes.length;
    onUpdate();
  }

  private drop(key: string): void {
    const entry = this.entries.get(key);
    this.entries.delete(key);
    if (entry?.cached === undefined) return;
    const { cached, demand, hasHit } = entry;
    demand.readsNeeded = hasHit ? readsNeeded.min : Math.min(2 * demand.readsNeeded, readsNeeded.max);
    if (!hasHit) demand.reads = 0;
    cached.subscription.close();
    cached.timer.cancel();
    this.bytes -= cached.response.bytes.length;
  }
}

/** Returns the key ranges that either branch of a transaction may write. */
export function writtenRanges({ success, failure }: TxnRequest): Interval[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request?.$case === "requestPut") return [rangeToInterval(request.value.key, new Uint8Array())];
    if (request?.$case === "requestDeleteRange") return [rangeToInterval(request.value.key, request.value.rangeEnd)];
    return request?.$case === "requestTxn" ? writtenRanges(request.value) : [];
  });
}
