/** An in-memory cache of a key range. Serves reads locally, at the consistency level that the caller chooses. */
import { onAbort } from "../../base/async/abort.js";
import { AsyncQueue } from "../../base/async/async-queue.js";
import { after } from "../../base/async/timers.js";
import { toError } from "../../base/error-values.js";
import { rangeInterval } from "../../base/keys/key-range.js";
import { contains, type Interval, isEmpty, type KeyText } from "../../base/keys/keys.js";
import { noOptions, optionNames } from "../../base/option-names.js";
import { withCurrentStack } from "../../base/stack-traces.js";
import {
  EtcdError,
  type Key,
  type KeyRange,
  type KeyValue,
  type Kv,
  keyBytes,
  SlowConsumerError,
  type WatchEvent,
  withJson,
} from "../index.js";
import { CacheUpdater } from "./cache-updater.js";
import { covers, firstKey, toKeyText, validateRange } from "./content.js";
import type {
  Cache,
  CacheBatch,
  CacheList,
  CacheOptions,
  CacheReadOptions,
  CacheState,
  CacheWatchOptions,
} from "./types.js";

const readTimeoutMsDefault = 8_000;
const waitOptionNames = ["signal", "timeoutMs"] as const;
const knownOptions = {
  create: optionNames<CacheOptions>()("createCache()", [
    ...waitOptionNames,
    "keysMax",
    "bytesMax",
    "valueBytes",
    "maxStaleMs",
  ]),
  read: optionNames<CacheReadOptions>()("a cache read", [...waitOptionNames, "consistency", "minRevision"]),
  watch: optionNames<CacheWatchOptions>()("cache.watch()", ["initial", "highWaterMark", "signal"]),
};
/** gRPC status codes. */
const grpc = { cancelled: 1, deadlineExceeded: 4 } as const;

/**
 * Creates a cache of `range` and resolves once the initial load is complete. `kv` can be a client, a namespace or a view with a codec. The
 * caller must close the cache when done. Closing the client also stops the cache. Rejects with the same errors as a scan, or with code
 * "CacheFull".
 */
export async function createCache<V>(kv: Kv<V>, range: KeyRange, options: CacheOptions<V> = {}): Promise<Cache<V>> {
  knownOptions.create.check(options as CacheOptions);
  const cache = new RangeCache(kv, validateRange(range), options);
  await cache.begin();
  return cache;
}

class RangeCache<V> implements Cache<V> {
  failure: Error | undefined;
  private readonly kv: Kv<V>;
  private readonly range: KeyRange;
  private readonly interval: Interval;
  private readonly options: CacheOptions<V>;
  private readonly feed: CacheUpdater<V>;
  private readonly closer = new AbortController();
  private readonly subscriptions = new Set<Subscription<V>>();
  private running: Promise<void> = Promise.resolve();
  /** The in-flight read of the store's revision. `next` is the read that will be sent after it finishes. */
  private inFlightRead: Promise<bigint> | undefined;
  private next: Promise<bigint> | undefined;
  private unlisten: () => void = () => {};

  constructor(kv: Kv<V>, range: KeyRange, options: CacheOptions<V>) {
    this.kv = kv;
    this.range = range;
    this.interval = rangeInterval(range, keyBytes);
    // Servers refuse to watch a range that cannot contain any key, such as one with start >= end. The cache would fail right after loading.
    if (isEmpty(this.interval) || this.interval.end === "\0")
      throw new RangeError("the cache range cannot contain any key: its end must sort after its start");
    this.options = options;
    this.feed = new CacheUpdater({ kv, range, options, onBatch: (batch) => this.publish(batch) });
  }

  get revision(): bigint {
    return this.feed.content.revision;
  }

  get state(): CacheState {
    return this.feed.state;
  }

  get staleMs(): number {
    const { state, completeAtMs, liveAtMs } = this.feed;
    return state === "live" ? 0 : performance.now() - Math.max(completeAtMs, liveAtMs);
  }

  get size(): number {
    return this.feed.content.size;
  }

  async begin(): Promise<void> {
    const { timeoutMs = Number.POSITIVE_INFINITY, signal } = this.options;
    try {
      await waitWithLimits(this.feed.load(this.closer.signal), { timeoutMs, signal });
    } catch (error) {
      this.closer.abort();
      throw error;
    }
    if (signal !== undefined) this.unlisten = onAbort(signal, () => this.closer.abort());
    this.running = this.run();
  }

  async get(key: Key, options: CacheReadOptions = {}): Promise<KeyValue<V> | undefined> {
    knownOptions.read.check(options);
    this.checkedKey(key);
    await this.ensureFresh(options);
    return this.peek(key);
  }

  async list(range: KeyRange = this.range, options: CacheReadOptions = {}): Promise<CacheList<V>> {
    knownOptions.read.check(options);
    this.checkedRange(range);
    await this.ensureFresh(options);
    return this.peekList(range);
  }

  peek(key: Key, unexpectedOptions?: object): KeyValue<V> | undefined {
    noOptions.check(unexpectedOptions, [], "cache.peek");
    this.checkOpen();
    return this.feed.content.get(this.checkedKey(key));
  }

  lastGood(key: Key, unexpectedOptions?: object): KeyValue<V> | undefined {
    noOptions.check(unexpectedOptions, [], "cache.lastGood");
    this.checkOpen();
    return this.feed.content.lastGood(this.checkedKey(key));
  }

  peekList(range: KeyRange = this.range, unexpectedOptions?: object): CacheList<V> {
    noOptions.check(unexpectedOptions, [], "cache.peekList");
    this.checkOpen();
    const { content } = this.feed;
    return withJson({ revision: content.revision, kvs: content.list(this.checkedRange(range)) });
  }

  watch(range: KeyRange = this.range, options: CacheWatchOptions = {}): AsyncIterable<CacheBatch<V>> {
    knownOptions.watch.check(options);
    this.checkedRange(range);
    return { [Symbol.asyncIterator]: () => this.changes(range, options) };
  }

  async catchUp(options: Omit<CacheReadOptions, "consistency" | "minRevision"> = {}): Promise<bigint> {
    knownOptions.read.check(options);
    this.checkOpen();
    // The server may have served the in-flight read before this call began, so wait for the next read.
    this.next ??= this.queueRevisionRead(this.inFlightRead);
    return waitWithLimits(this.next, this.resolveBounds(options));
  }

  async close(): Promise<void> {
    this.closer.abort();
    await this.running;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Runs until the cache is closed. Never rejects: an error is stored in `failure` and passed on to readers. */
  private async run(): Promise<void> {
    const { signal } = this.closer;
    try {
      await this.feed.run(signal);
    } catch (error) {
      if (!signal.aborted) this.failure = toError(error);
    }
    this.unlisten();
    this.closer.abort();
    this.feed.end(this.endError());
    const { failure } = this;
    for (const subscription of this.subscriptions) subscription.end(failure);
  }

  /** Returns an iterator over the changes. Subscribes immediately, so no change is missed if the caller starts iterating later. */
  private changes(range: KeyRange, options: CacheWatchOptions): AsyncIterator<CacheBatch<V>> {
    this.checkOpen();
    const subscription = new Subscription<V>(range, options);
    if (options.initial === "state") subscription.begin(this.asPuts(range));
    this.subscriptions.add(subscription);
    const { signal } = options;
    const onAborted = (): void => subscription.end(aborted("cache.watch(): aborted by the caller", signal?.reason));
    const unlisten = signal === undefined ? undefined : onAbort(signal, onAborted);
    const unsubscribe = (): void => {
      unlisten?.();
      this.subscriptions.delete(subscription);
      // End the subscription first, because a pending `next()` would otherwise block `return()`.
      subscription.end();
    };
    const batches = subscription.batches(unsubscribe);
    return {
      next: () => batches.next(),
      return: () => {
        // A generator that was never started does not run its own cleanup.
        unsubscribe();
        return batches.return(undefined);
      },
    };
  }

  private asPuts(range: KeyRange): CacheBatch<V> {
    const { revision, kvs } = this.peekList(range);
    return { revision, events: kvs.map((kv) => ({ type: "put", kv, created: kv.version === 1 })), resync: false };
  }

  private publish(batch: CacheBatch<V>): void {
    for (const subscription of this.subscriptions) subscription.push(batch);
  }

  private async ensureFresh(options: CacheReadOptions): Promise<void> {
    this.checkOpen();
    const { consistency = "linearizable", minRevision = 0n } = options;
    // Measure staleness from the last read that confirmed that the cache was up to date. `staleMs` cannot enforce `maxStaleMs`, because it
    // stays 0 until a dead connection is detected.
    const tooOld = performance.now() - this.feed.completeAtMs > (this.options.maxStaleMs ?? Number.POSITIVE_INFINITY);
    if (consistency === "linearizable" || tooOld) await this.catchUp(options);
    if (minRevision <= this.revision) return;
    // Stops the wait and its progress requests when the caller aborts or times out.
    const waitController = new AbortController();
    try {
      await waitWithLimits(
        this.feed.waitForRevision(minRevision, "revision", waitController.signal),
        this.resolveBounds(options),
      );
    } finally {
      waitController.abort();
    }
  }

  /** Reads the store's revision once the previous read has settled. */
  private queueRevisionRead(before: Promise<bigint> | undefined): Promise<bigint> {
    const previousSettled = before === undefined ? Promise.resolve() : before.then(ignore, ignore);
    const result = previousSettled.then(() => {
      this.inFlightRead = result;
      this.next = undefined;
      return this.syncRevision();
    });
    const done = (): void => {
      if (this.inFlightRead === result) this.inFlightRead = undefined;
    };
    void result.catch(ignore).finally(done);
    return result;
  }

  /** Reads one key to get the store's current revision, then waits for the cache to reach that revision. */
  private async syncRevision(): Promise<bigint> {
    const startedMs = performance.now();
    const read = { keysOnly: true, signal: this.closer.signal };
    const { content } = this.feed;
    const before = { reads: content.loadCount, revision: content.revision };
    const { header } = await this.kv.list(firstKey(this.range), read);
    // If a linearizable read returns a lower revision than the cache has, the store's history was replaced, for example by a restore from
    // backup. Reload in that case.
    if (header.revision < before.revision && content.loadCount === before.reads) this.feed.forceReload();
    await this.feed.waitForRevision(header.revision, "read");
    this.feed.completeAtMs = Math.max(this.feed.completeAtMs, startedMs);
    return this.revision;
  }

  private resolveBounds({ timeoutMs, signal }: CacheReadOptions): Bounds {
    return { timeoutMs: timeoutMs ?? this.options.timeoutMs ?? readTimeoutMsDefault, signal };
  }

  /** Throws a RangeError if the key is outside the cache range. */
  private checkedKey(key: Key): KeyText {
    const text = toKeyText(key);
    if (!contains(this.interval, text)) throw new RangeError("the key is outside the cache range");
    return text;
  }

  /** Throws a RangeError unless the range lies entirely within the cache range. */
  private checkedRange(range: KeyRange): Interval {
    const interval = rangeInterval(validateRange(range), keyBytes);
    if (!covers(this.interval, interval)) throw new RangeError("the range is not contained in the cache range");
    return interval;
  }

  private checkOpen(): void {
    if (this.closer.signal.aborted) throw withCurrentStack(this.endError());
  }

  private endError(): Error {
    if (this.failure !== undefined) return this.failure;
    const details = { code: "ClientClosed", grpcStatus: grpc.cancelled, outcome: "not-applied" } as const;
    return new EtcdError("the cache is closed", details);
  }
}

/** Default limit of a subscriber's queue, in events. */
export const highWaterMarkDefault = 65_536;

/** One subscriber to the cache's changes, with its own queue. */
class Subscription<V> {
  private readonly interval: Interval;
  private readonly eventsMax: number;
  private readonly queue = new AsyncQueue<CacheBatch<V>>(Number.POSITIVE_INFINITY);
  /** The number of queued events. */
  private queuedEvents = 0;

  constructor(range: KeyRange, options: CacheWatchOptions) {
    this.interval = rangeInterval(range, keyBytes);
    this.eventsMax = options.highWaterMark ?? highWaterMarkDefault;
  }

  /** Queues the initial batch, which is delivered even if it is empty. */
  begin(batch: CacheBatch<V>): void {
    this.queuedEvents += batch.events.length;
    this.queue.push(batch);
  }

  /** Queues the events that are in range. A subscriber that is too far behind gets a `SlowConsumerError` instead. */
  push(batch: CacheBatch<V>): void {
    const events = batch.events.filter((event) => contains(this.interval, toKeyText(eventKey(event))));
    if (events.length === 0) return;
    // An empty queue accepts a batch of any size.
    if (this.queuedEvents > 0 && this.queuedEvents + events.length > this.eventsMax) {
      this.end(new SlowConsumerError(batch.revision));
      return;
    }
    this.queuedEvents += events.length;
    this.queue.push({ ...batch, events });
  }

  /** Ends the subscription. Batches that are already queued are still delivered. */
  end(error?: Error): void {
    if (error === undefined) this.queue.end();
    else this.queue.fail(error);
  }

  /** Yields the batches to a single consumer, and calls `unsubscribe` when iteration ends. */
  async *batches(unsubscribe: () => void): AsyncGenerator<CacheBatch<V>, undefined> {
    try {
      for await (const batch of this.queue) {
        this.queuedEvents -= batch.events.length;
        yield withJson(batch);
      }
    } finally {
      unsubscribe();
    }
  }
}

function eventKey<V>(event: WatchEvent<V>): Uint8Array {
  return event.type === "put" ? event.kv.keyBytes : event.keyBytes;
}

/** Swallows the error of a shared read. The callers that await the read receive the error directly. */
const ignore = (): void => {};

interface Bounds {
  /** `Infinity` disables the timeout. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Waits for `promise`, or rejects with code "TimedOut" or "Aborted". The underlying operation is not cancelled. */
async function waitWithLimits<T>(promise: Promise<T>, bounds: Bounds): Promise<T> {
  try {
    return await raceWithLimits(promise, bounds);
  } catch (error) {
    throw withCurrentStack(error);
  }
}

function raceWithLimits<T>(promise: Promise<T>, { timeoutMs, signal }: Bounds): Promise<T> {
  return new Promise((resolve, reject) => {
    let unlisten: (() => void) | undefined;
    const done = (): void => {
      timer.cancel();
      unlisten?.();
    };
    const fail = (error: EtcdError): void => {
      done();
      reject(error);
    };
    const timer = after(timeoutMs, () => fail(timedOut(timeoutMs)));
    void promise.then(resolve, reject).finally(done);
    if (signal !== undefined)
      unlisten = onAbort(signal, () => fail(aborted("waiting for the cache: aborted by the caller", signal.reason)));
  });
}

export function aborted(text: string, cause: unknown): EtcdError {
  const details = { code: "Aborted", grpcStatus: grpc.cancelled, outcome: "not-applied", cause } as const;
  return new EtcdError(text, details);
}

function timedOut(timeoutMs: number): EtcdError {
  return new EtcdError(`waiting for the cache: timed out after ${timeoutMs} ms`, {
    code: "TimedOut",
    grpcStatus: grpc.deadlineExceeded,
    outcome: "not-applied",
    retryable: true,
  });
}
