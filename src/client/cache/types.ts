/** Public types of `litecd/cache`. */
import type { Key, KeyRange, KeyValue, WatchEvent } from "../index.js";

/**
 * Options of `createCache`. The cache never evicts keys, because it would then return wrong results. If a limit is exceeded, it fails with
 * code "CacheFull".
 */
export interface CacheOptions<V = unknown> {
  /** The maximum number of keys. Defaults to 1,000,000. */
  readonly keysMax?: number | undefined;
  /** The maximum total size of keys and values, in bytes. Unlimited by default. */
  readonly bytesMax?: number | undefined;
  /** Returns the size of a value, for `bytesMax`. Required unless values are strings (measured as UTF-8) or bytes. */
  readonly valueBytes?: ((value: V) => number) | undefined;
  /**
   * The maximum staleness of a "serializable" read, in milliseconds. If the cache has not been confirmed up to date within this time, the
   * read first waits for `catchUp`. Unlimited by default.
   */
  readonly maxStaleMs?: number | undefined;
  /** The timeout in milliseconds for the initial load (unlimited by default) and for each wait in a read (8000 by default). */
  readonly timeoutMs?: number | undefined;
  /** Closes the cache when aborted. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The state of a cache.
 *
 * - "live": the cache is receiving changes from the server.
 * - "catching-up": the cache is recovering from a gap.
 * - "disconnected": no server is responding. The content is still available but grows stale.
 * - "closed": the cache has stopped. If an error stopped it, `failure` holds that error.
 */
export type CacheState = "live" | "catching-up" | "disconnected" | "closed";

/** Options of a cache read. */
export interface CacheReadOptions {
  /**
   * With "linearizable" (the default), the result includes every write committed before the call, like a read from the server. With
   * "serializable", the read returns the cached content immediately.
   */
  readonly consistency?: "linearizable" | "serializable" | undefined;
  /** Waits until the cache has reached this revision. Pass the `header.revision` of a put to read your own write. */
  readonly minRevision?: bigint | undefined;
  /** The maximum wait, in milliseconds. Defaults to the cache's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
  /** Aborts the read. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of `list` and `peekList`. */
export interface CacheList<V> {
  /** The store revision that the result reflects. */
  readonly revision: bigint;
  /** The keys and their values, sorted by key bytes. */
  readonly kvs: KeyValue<V>[];
}

/**
 * The events of one or more complete revisions. If compaction caused a gap or the store's history was replaced, the cache reloads and
 * delivers the difference as one batch with `resync` set. Such a batch omits intermediate changes, and its deletes carry the revision of
 * the reload.
 */
export interface CacheBatch<V> {
  /** The last revision that the batch covers. */
  readonly revision: bigint;
  /** The events, in order. */
  readonly events: WatchEvent<V>[];
  /** Whether the batch is the difference found by a reload. */
  readonly resync: boolean;
}

/** Options of the cache's `watch`. */
export interface CacheWatchOptions {
  /** With "state", the first batch contains all current keys as puts. With "none" (the default), the watch starts at the next change. */
  readonly initial?: "state" | "none" | undefined;
  /** The maximum number of events buffered for a slow consumer before it gets a SlowConsumerError. Defaults to 65,536. */
  readonly highWaterMark?: number | undefined;
  /** Aborts the iteration, which rejects with code "Aborted" and the signal's reason as `cause`. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * An in-memory copy of a key range. Disposing the cache or closing its client stops it. Reads then reject with code "ClientClosed", or with
 * `failure` if that is set.
 */
export interface Cache<V> extends AsyncDisposable {
  /** The revision of the content. The cache includes every change up to this revision and none after it. */
  readonly revision: bigint;
  /** Whether the cache is live, catching up, disconnected or closed. */
  readonly state: CacheState;
  /** 0 while `state` is "live". Otherwise the milliseconds since a server last confirmed that the content was current. */
  readonly staleMs: number;
  /** The number of cached keys. */
  readonly size: number;
  /** The error that stopped the cache, if any. */
  readonly failure: Error | undefined;
  /** Reads one key, or returns undefined if it does not exist. Rejects with a RangeError if the key is outside the cache range. */
  get(key: Key, options?: CacheReadOptions): Promise<KeyValue<V> | undefined>;
  /** Lists the keys in `range`, which defaults to the cache range. Rejects with a RangeError if `range` extends outside the cache range. */
  list(range?: KeyRange, options?: CacheReadOptions): Promise<CacheList<V>>;
  /** Returns the cached entry for a key synchronously, without checking that it is up to date. */
  peek(key: Key): KeyValue<V> | undefined;
  /**
   * Like `peek`, but falls back to the key's last decodable value if the current one cannot be decoded. Use it to keep running on the
   * previous configuration while a bad value is being fixed. Returns undefined if this cache has seen no decodable value.
   */
  lastGood(key: Key): KeyValue<V> | undefined;
  /**
   * Returns the cached entries in `range` synchronously, without checking that they are up to date. `range` defaults to the cache range.
   */
  peekList(range?: KeyRange): CacheList<V>;
  /** Yields changes as the cache applies them, without opening another watch on the server. Break out of the loop to stop. */
  watch(range?: KeyRange, options?: CacheWatchOptions): AsyncIterable<CacheBatch<V>>;
  /** Waits until the cache includes every write committed before the call, and resolves with the cache's revision. */
  catchUp(options?: Omit<CacheReadOptions, "consistency" | "minRevision">): Promise<bigint>;
  /** Closes the cache. Later reads reject, and `watch` loops end. */
  close(): Promise<void>;
}
