/** Public types of `litecd/cache`. */
import type { Key, KeyRange, KeyValue, WatchEvent } from "../index.js";

/**
 * Options of `createCache`. The cache never evicts keys, because an evicted key would appear not to exist. If a size limit is exceeded, the
 * cache fails with code "CacheFull".
 */
export interface CacheOptions<V = unknown> {
  /** The maximum number of keys. Defaults to 1,000,000. */
  readonly keysMax?: number | undefined;
  /** The maximum total size of keys and values, in bytes. Unlimited by default. */
  readonly bytesMax?: number | undefined;
  /** Returns the size of a value in bytes. Required if `bytesMax` is set, unless the values are strings (measured as UTF-8) or bytes. */
  readonly valueBytes?: ((value: V) => number) | undefined;
  /**
   * The maximum staleness of a "serializable" read, in milliseconds. Staleness is measured from the last server read that confirmed that
   * the cache was up to date. If the limit is exceeded, the read first waits for `catchUp`. Unlimited by default.
   */
  readonly maxStaleMs?: number | undefined;
  /**
   * The timeout for the initial load and for each later wait for the server, in milliseconds. By default, the initial load has no timeout,
   * and later waits time out after 8000 ms.
   */
  readonly timeoutMs?: number | undefined;
  /** Aborting this signal closes the cache. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The state of a cache.
 *
 * - "live": the cache is receiving changes from the server.
 * - "catching-up": the cache is starting its watch, receiving changes that it missed, or reloading the range.
 * - "disconnected": no server is responding. The cached keys are still available but may be stale.
 * - "closed": the cache has stopped. If the cause was an error, `failure` holds that error.
 */
export type CacheState = "live" | "catching-up" | "disconnected" | "closed";

/** Options of a cache read. */
export interface CacheReadOptions {
  /**
   * With "linearizable" (the default), the result includes every write committed before the call, like a read from the server. With
   * "serializable", the result is whatever the cache holds, and may be stale. A serializable read waits only if `maxStaleMs` or
   * `minRevision` requires newer data.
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
 * The events of one or more complete revisions.
 *
 * The cache reloads its range if it missed changes that have since been compacted. It also reloads if the store's history was replaced, for
 * example by a restore from backup. After a reload, one batch with `resync` set lists the differences between the old and new contents.
 * That batch omits intermediate changes, and its delete events have the revision of the reload.
 */
export interface CacheBatch<V> {
  /** The last revision that the batch covers. */
  readonly revision: bigint;
  /** The events, in order. */
  readonly events: WatchEvent<V>[];
  /** True if the events are the differences found by a reload, instead of changes received from the server. */
  readonly resync: boolean;
}

/** Options of the cache's `watch`. */
export interface CacheWatchOptions {
  /** With "state", the first batch contains all current keys as puts. With "none" (the default), the watch starts at the next change. */
  readonly initial?: "state" | "none" | undefined;
  /**
   * The maximum number of events buffered for a slow consumer. Beyond this limit, the iteration rejects with a SlowConsumerError. Defaults
   * to 65,536.
   */
  readonly highWaterMark?: number | undefined;
  /** Aborts the iteration, which rejects with code "Aborted" and the signal's reason as `cause`. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * An in-memory copy of a key range. The cache stops when it is disposed, when its client is closed, or after an unrecoverable error. After
 * an error, reads reject with that error (see `failure`). In the other cases, reads reject with code "ClientClosed".
 */
export interface Cache<V> extends AsyncDisposable {
  /** The store revision that the cache has reached. The cache includes every change up to this revision and no later change. */
  readonly revision: bigint;
  /** Whether the cache is live, catching up, disconnected or closed. */
  readonly state: CacheState;
  /** The time in milliseconds since a server last confirmed that the cache was up to date. Always 0 while `state` is "live". */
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
   * Like `peek`, but falls back to the key's last decodable value if the codec cannot decode the current value. An application can thus
   * keep running on its previous configuration while a bad value is being fixed. Returns undefined if this cache has never held a decodable
   * value for the key.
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
