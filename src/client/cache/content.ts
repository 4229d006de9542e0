/**
 * The in-memory storage of a cache. Holds the key-value pairs of the cached range at one revision, sorted by key, and enforces the size
 * limits.
 */
import { isDeepStrictEqual } from "node:util";
import { rangeInterval } from "../../base/keys/key-range.js";
import { type Interval, isEmpty, type KeyText, keyText, lowerBound } from "../../base/keys/keys.js";
import {
  EtcdError,
  isEtcdError,
  type Key,
  type KeyRange,
  type KeyValue,
  keyBytes,
  type WatchBatch,
  type WatchEvent,
  withJson,
} from "../index.js";
import type { CacheBatch, CacheOptions } from "./types.js";

export const keysMaxDefault = 1_000_000;
/** gRPC status code. */
const resourceExhausted = 8;
const allKeys: Interval = { start: "", end: undefined };

export class CacheContent<V> {
  revision = 0n;
  /** The number of times that `replace` has loaded the whole range. */
  loadCount = 0;
  private map = new SortedMap<KeyValue<V>>();
  /**
   * The keys whose current value the codec cannot decode. Each key maps to its last decodable key-value pair, or to undefined if it never
   * had one.
   */
  private undecodable = new Map<string, KeyValue<V> | undefined>();
  private sizeBytes = 0;
  private readonly options: CacheOptions<V>;

  constructor(options: CacheOptions<V>) {
    this.options = options;
  }

  get size(): number {
    return this.map.size;
  }

  get(key: string): KeyValue<V> | undefined {
    return this.map.get(key);
  }

  /** Returns the most recent key-value pair for `key` whose value could be decoded. */
  lastGood(key: string): KeyValue<V> | undefined {
    return this.undecodable.has(key) ? this.undecodable.get(key) : this.map.get(key);
  }

  list(interval: Interval): KeyValue<V>[] {
    return Array.from(this.map.entries(interval), ([, kv]) => kv);
  }

  /**
   * Adds a page of key-value pairs during a load, before readers can see this instance. Throws an EtcdError with code "CacheFull" if a size
   * limit is exceeded.
   */
  fill(kvs: readonly KeyValue<V>[]): void {
    for (const kv of kvs) this.put(kv);
    this.checkLimits();
  }

  /**
   * Applies the watch events and returns them with `previous` set. Throws an EtcdError with code "CacheFull" if a size limit is exceeded.
   */
  apply({ revision, events }: WatchBatch<V>): CacheBatch<V> {
    const changes = events.map((event) => this.applyEvent(event));
    if (revision > this.revision) this.revision = revision;
    this.checkLimits();
    return { revision: this.revision, events: changes, resync: false };
  }

  /** Replaces all keys with those of `fresh`, a newly loaded copy of the range. Returns the differences as put and delete events. */
  replace(fresh: CacheContent<V>): CacheBatch<V> {
    const events = [...this.deleteEventsFor(fresh), ...this.putEventsFor(fresh)];
    for (const key of fresh.undecodable.keys()) fresh.undecodable.set(key, this.lastGood(key));
    this.undecodable = fresh.undecodable;
    this.map = fresh.map;
    this.sizeBytes = fresh.sizeBytes;
    this.revision = fresh.revision;
    this.loadCount++;
    return { revision: fresh.revision, events, resync: true };
  }

  private *deleteEventsFor(fresh: CacheContent<V>): Generator<WatchEvent<V>> {
    for (const [key, previous] of this.map.entries(allKeys)) {
      if (fresh.map.get(key) !== undefined) continue;
      const { key: text, keyBytes: bytes } = previous;
      yield withJson({ type: "delete", key: text, keyBytes: bytes, modRevision: fresh.revision, previous });
    }
  }

  private *putEventsFor(fresh: CacheContent<V>): Generator<WatchEvent<V>> {
    for (const [key, kv] of fresh.map.entries(allKeys)) {
      const previous = this.map.get(key);
      if (previous !== undefined && isSameEntry(previous, kv)) continue;
      yield { type: "put", kv, created: previous?.createRevision !== kv.createRevision, ...previousField(previous) };
    }
  }

  private applyEvent(event: WatchEvent<V>): WatchEvent<V> {
    switch (event.type) {
      case "put":
        return { ...event, ...previousField(this.put(event.kv)) };
      case "delete": {
        const key = toKeyText(event.keyBytes);
        const previous = this.map.delete(key);
        this.undecodable.delete(key);
        if (previous !== undefined) this.sizeBytes -= this.entrySizeBytes(key, previous);
        return withJson({ ...event, ...previousField(previous) });
      }
    }
  }

  private put(kv: KeyValue<V>): KeyValue<V> | undefined {
    const key = toKeyText(kv.keyBytes);
    if (isDecodable(kv)) this.undecodable.delete(key);
    else this.undecodable.set(key, this.lastGood(key));
    const previous = this.map.set(key, kv);
    if (previous !== undefined) this.sizeBytes -= this.entrySizeBytes(key, previous);
    this.sizeBytes += this.entrySizeBytes(key, kv);
    return previous;
  }

  /** Returns the size of the key and value in bytes, or 0 if `bytesMax` is not set. */
  private entrySizeBytes(key: string, kv: KeyValue<V>): number {
    if (this.options.bytesMax === undefined) return 0;
    return key.length + this.valueBytes(kv);
  }

  private valueBytes(kv: KeyValue<V>): number {
    const value = tryReadValue(kv);
    if (value === undefined) return 0;
    if (this.options.valueBytes !== undefined) return this.options.valueBytes(value);
    if (typeof value === "string") return Buffer.byteLength(value);
    if (value instanceof Uint8Array) return value.length;
    throw new TypeError("a cache with bytesMax requires valueBytes for values that are not strings or bytes");
  }

  private checkLimits(): void {
    const { keysMax = keysMaxDefault, bytesMax = Number.POSITIVE_INFINITY } = this.options;
    if (this.map.size > keysMax) throw cacheFullError(`more than ${keysMax} keys (keysMax)`);
    if (this.sizeBytes > bytesMax) throw cacheFullError(`more than ${bytesMax} bytes (bytesMax)`);
  }
}

function previousField<V>(previous: KeyValue<V> | undefined): { readonly previous?: KeyValue<V> } {
  return previous === undefined ? {} : { previous };
}

/**
 * Whether a key is unchanged. Equal revisions are not enough: after a restore from backup, the same revision can hold a different value.
 */
function isSameEntry<V>(one: KeyValue<V>, other: KeyValue<V>): boolean {
  if (one.modRevision !== other.modRevision || one.version !== other.version) return false;
  return isDeepStrictEqual(tryReadValue(one), tryReadValue(other));
}

/** Whether the codec could decode the value. If decoding failed, `value` is a getter that throws. */
function isDecodable(kv: KeyValue<unknown>): boolean {
  return Object.getOwnPropertyDescriptor(kv, "value")?.get === undefined;
}

/** Returns the value, or undefined if the codec cannot decode it. */
function tryReadValue<V>(kv: KeyValue<V>): V | undefined {
  try {
    return kv.value;
  } catch (error) {
    if (isEtcdError(error, "Decode")) return undefined;
    throw error;
  }
}

function cacheFullError(what: string): EtcdError {
  const details = { code: "CacheFull", grpcStatus: resourceExhausted, outcome: "not-applied" } as const;
  return new EtcdError(`the cache would hold ${what}`, details);
}

/**
 * Converts a key to a string with one character per byte (latin1). Such strings sort in the server's byte order, whereas ordinary
 * JavaScript strings sort by UTF-16 code unit.
 */
export function toKeyText(key: Key): KeyText {
  return typeof key === "string" ? Buffer.from(key).toString("latin1") : keyText(keyBytes(key));
}

/** Returns a range object or string key unchanged, and converts a binary key to a Uint8Array. Throws a TypeError for anything else. */
export function validateRange(range: KeyRange): KeyRange {
  const fields: object = typeof range === "object" && range !== null ? range : {};
  // Without this check, `{ all: false }` would select every key.
  const isRange = "all" in fields ? fields.all === true : "prefix" in fields || "from" in fields;
  return isRange || typeof range === "string" ? range : keyBytes(range as Key);
}

/** Whether all of `inner` lies in `outer`. */
export function covers(outer: Interval, inner: Interval): boolean {
  if (isEmpty(inner)) return true;
  if (inner.start < outer.start) return false;
  return outer.end === undefined || (inner.end !== undefined && inner.end <= outer.end);
}

/**
 * Returns the lowest possible key in the range. The cache reads this key to get the store's revision, because a user who can read the range
 * can also read this key.
 */
export function firstKey(range: KeyRange): Key {
  if (typeof range === "string" || range instanceof Uint8Array) return range;
  const { start } = rangeInterval(range, keyBytes);
  // The smallest possible key is a single zero byte.
  return start === "" ? "\0" : Buffer.from(start, "latin1");
}

/** Maximum entries in a chunk before it is split. Large enough to keep the list of chunks short. */
const chunkLengthMax = 512;

interface Chunk<T> {
  readonly keys: KeyText[];
  readonly values: T[];
}

/**
 * A sorted map stored in chunks. A lookup takes two binary searches. An update shifts entries within only one chunk. A range scan seeks
 * directly to its first key.
 */
export class SortedMap<T> {
  size = 0;
  /** Invariant: no chunk is empty, and every key in a chunk sorts before every key in the next chunk. */
  private readonly chunks: Chunk<T>[] = [];

  get(key: KeyText): T | undefined {
    const chunk = this.chunks[this.chunkAt(key)];
    if (chunk === undefined) return undefined;
    const at = lowerBound(chunk.keys, key);
    return chunk.keys[at] === key ? chunk.values[at] : undefined;
  }

  /** Inserts or replaces an entry, and returns the previous value. */
  set(key: KeyText, value: T): T | undefined {
    const index = this.chunkAt(key);
    const chunk = this.chunks[index];
    if (chunk === undefined) {
      this.chunks.push({ keys: [key], values: [value] });
      this.size++;
      return undefined;
    }
    const at = lowerBound(chunk.keys, key);
    if (chunk.keys[at] === key) {
      const previous = chunk.values[at];
      chunk.values[at] = value;
      return previous;
    }
    chunk.keys.splice(at, 0, key);
    chunk.values.splice(at, 0, value);
    this.size++;
    if (chunk.keys.length > chunkLengthMax) this.split(index, chunk);
    return undefined;
  }

  /** Removes an entry and returns its value. */
  delete(key: KeyText): T | undefined {
    const index = this.chunkAt(key);
    const chunk = this.chunks[index];
    if (chunk === undefined) return undefined;
    const at = lowerBound(chunk.keys, key);
    if (chunk.keys[at] !== key) return undefined;
    chunk.keys.splice(at, 1);
    const [value] = chunk.values.splice(at, 1);
    if (chunk.keys.length === 0) this.chunks.splice(index, 1);
    this.size--;
    return value;
  }

  /** Yields the entries of a range in order. The map must not be modified during iteration. */
  *entries({ start, end }: Interval): Generator<[KeyText, T]> {
    for (let index = this.chunkAt(start); index < this.chunks.length; index++) {
      const chunk = this.chunks[index];
      if (chunk === undefined) return;
      for (let at = lowerBound(chunk.keys, start); at < chunk.keys.length; at++) {
        const key = chunk.keys[at] as KeyText;
        if (end !== undefined && key >= end) return;
        yield [key, chunk.values[at] as T];
      }
    }
  }

  /**
   * Returns the index of the chunk where `key` belongs. A key that sorts after all keys belongs in the last chunk. Returns 0 if the map is
   * empty.
   */
  private chunkAt(key: KeyText): number {
    let low = 0;
    let high = this.chunks.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const last = this.chunks[middle]?.keys.at(-1) ?? "";
      if (last < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  private split(index: number, chunk: Chunk<T>): void {
    // Keys often arrive in ascending order. When splitting the last chunk, move only one key to the new chunk, so that the old chunk stays
    // full.
    const last = index === this.chunks.length - 1;
    const at = last ? chunk.keys.length - 1 : chunk.keys.length >>> 1;
    this.chunks.splice(index + 1, 0, { keys: chunk.keys.splice(at), values: chunk.values.splice(at) });
  }
}
