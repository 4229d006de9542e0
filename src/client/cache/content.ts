/** What the cache holds: the keys of its range at one revision, in order, within its limits. Synchronous. */
import { isDeepStrictEqual } from "node:util";
import { rangeObjectInterval } from "../../base/key-range.js";
import { type Interval, isEmpty, type KeyText, keyAfter, keyText, lowerBound } from "../../base/keys.js";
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

const keysMaxDefault = 1_000_000;
/** The status code of gRPC. */
const resourceExhausted = 8;
/** All keys. */
const everything: Interval = { start: "", end: undefined };

export class Content<V> {
  revision = 0n;
  /** How often all of it was replaced. */
  reads = 0;
  private map = new SortedMap<KeyValue<V>>();
  /** The keys whose values cannot be decoded, with the last one that could, if there was one. */
  private spoilt = new Map<string, KeyValue<V> | undefined>();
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

  /** The key with its newest value that can be decoded. */
  lastGood(key: string): KeyValue<V> | undefined {
    return this.spoilt.has(key) ? this.spoilt.get(key) : this.map.get(key);
  }

  list(interval: Interval): KeyValue<V>[] {
    return Array.from(this.map.entries(interval), ([, kv]) => kv);
  }

  /** Adds keys to a content that is not in use yet. Throws an EtcdError with code "CacheFull". */
  fill(kvs: readonly KeyValue<V>[]): void {
    for (const kv of kvs) this.put(kv);
    this.checkLimits();
  }

  /** Applies the changes; returns them with what they replaced. Throws an EtcdError with code "CacheFull". */
  apply({ revision, events }: WatchBatch<V>): CacheBatch<V> {
    const changes = events.map((event) => this.change(event));
    if (revision > this.revision) this.revision = revision;
    this.checkLimits();
    return { revision: this.revision, events: changes, resync: false };
  }

  /** Takes over all that `fresh` holds; returns the difference. */
  replace(fresh: Content<V>): CacheBatch<V> {
    const events = [...this.missingIn(fresh), ...this.newIn(fresh)];
    for (const key of fresh.spoilt.keys()) fresh.spoilt.set(key, this.lastGood(key));
    this.spoilt = fresh.spoilt;
    this.map = fresh.map;
    this.sizeBytes = fresh.sizeBytes;
    this.revision = fresh.revision;
    this.reads++;
    return { revision: fresh.revision, events, resync: true };
  }

  private *missingIn(fresh: Content<V>): Generator<WatchEvent<V>> {
    for (const [key, previous] of this.map.entries(everything)) {
      if (fresh.map.get(key) !== undefined) continue;
      const { key: text, keyBytes: bytes } = previous;
      yield withJson({ type: "delete", key: text, keyBytes: bytes, modRevision: fresh.revision, previous });
    }
  }

  private *newIn(fresh: Content<V>): Generator<WatchEvent<V>> {
    for (const [key, kv] of fresh.map.entries(everything)) {
      const previous = this.map.get(key);
      if (previous !== undefined && isSame(previous, kv)) continue;
      yield { type: "put", kv, created: previous?.createRevision !== kv.createRevision, ...given(previous) };
    }
  }

  private change(event: WatchEvent<V>): WatchEvent<V> {
    switch (event.type) {
      case "put":
        return { ...event, ...given(this.put(event.kv)) };
      case "delete": {
        const key = byteKey(event.keyBytes);
        const previous = this.map.delete(key);
        this.spoilt.delete(key);
        if (previous !== undefined) this.sizeBytes -= this.weight(key, previous);
        return withJson({ ...event, ...given(previous) });
      }
    }
  }

  private put(kv: KeyValue<V>): KeyValue<V> | undefined {
    const key = byteKey(kv.keyBytes);
    if (isReadable(kv)) this.spoilt.delete(key);
    else this.spoilt.set(key, this.lastGood(key));
    const previous = this.map.set(key, kv);
    if (previous !== undefined) this.sizeBytes -= this.weight(key, previous);
    this.sizeBytes += this.weight(key, kv);
    return previous;
  }

  /** Bytes of key and value; 0 if no limit needs them. */
  private weight(key: string, kv: KeyValue<V>): number {
    if (this.options.bytesMax === undefined) return 0;
    return key.length + this.valueBytes(kv);
  }

  private valueBytes(kv: KeyValue<V>): number {
    const value = readable(kv);
    if (value === undefined) return 0;
    if (this.options.valueBytes !== undefined) return this.options.valueBytes(value);
    if (typeof value === "string") return Buffer.byteLength(value);
    if (value instanceof Uint8Array) return value.length;
    throw new TypeError("a cache with bytesMax needs valueBytes for values that are neither text nor bytes");
  }

  private checkLimits(): void {
    const { keysMax = keysMaxDefault, bytesMax = Number.POSITIVE_INFINITY } = this.options;
    if (this.map.size > keysMax) throw full(`more than ${keysMax} keys (keysMax)`);
    if (this.sizeBytes > bytesMax) throw full(`more than ${bytesMax} bytes (bytesMax)`);
  }
}

function given<V>(previous: KeyValue<V> | undefined): { readonly previous?: KeyValue<V> } {
  return previous === undefined ? {} : { previous };
}

/** Values are looked at too: in a store with another history, the same revision may have written another one. */
function isSame<V>(one: KeyValue<V>, other: KeyValue<V>): boolean {
  if (one.modRevision !== other.modRevision || one.version !== other.version) return false;
  return isDeepStrictEqual(readable(one), readable(other));
}

/** A value that its codec cannot decode is a getter that throws. */
function isReadable(kv: KeyValue<unknown>): boolean {
  return Object.getOwnPropertyDescriptor(kv, "value")?.get === undefined;
}

/** Undefined for a value that its codec cannot decode: reading the value throws. */
function readable<V>(kv: KeyValue<V>): V | undefined {
  try {
    return kv.value;
  } catch (error) {
    if (isEtcdError(error, "Decode")) return undefined;
    throw error;
  }
}

function full(what: string): EtcdError {
  const facts = { code: "CacheFull", grpcStatus: resourceExhausted, outcome: "not-applied" } as const;
  return new EtcdError(`the cache would hold ${what}`, facts);
}

/** A key as text that JavaScript compares as the server compares bytes; UTF-16 would sort some characters elsewhere. */
export function byteKey(key: Key): KeyText {
  return typeof key === "string" ? Buffer.from(key).toString("latin1") : keyText(keyBytes(key));
}

/** The range itself, or the bytes of a key that is no Uint8Array. Throws a TypeError for anything else. */
export function checked(range: KeyRange): KeyRange {
  const named: object = typeof range === "object" && range !== null ? range : {};
  // `{ all: false }` would be everything.
  const isRange = "all" in named ? named.all === true : "prefix" in named || "from" in named;
  return isRange || typeof range === "string" ? range : keyBytes(range as Key);
}

export function rangeInterval(range: KeyRange): Interval {
  if (typeof range === "string" || range instanceof Uint8Array) {
    const start = byteKey(range);
    return { start, end: keyAfter(start) };
  }
  return rangeObjectInterval(range, keyBytes);
}

/** Whether all of `inner` lies in `outer`. */
export function covers(outer: Interval, inner: Interval): boolean {
  if (isEmpty(inner)) return true;
  if (inner.start < outer.start) return false;
  return outer.end === undefined || (inner.end !== undefined && inner.end <= outer.end);
}

/** The first key there may be in the range: a user who may read the range may read it. */
export function firstKey(range: KeyRange): Key {
  if (typeof range === "string" || range instanceof Uint8Array) return range;
  const { start } = rangeInterval(range);
  // The smallest key there can be is one zero byte.
  return start === "" ? "\0" : Buffer.from(start, "latin1");
}

/** A chunk is split when it has so many entries; large enough that the list of chunks stays short. */
const chunkLengthMax = 512;

interface Chunk<T> {
  readonly keys: KeyText[];
  readonly values: T[];
}

/**
 * A map in the order of its keys, in chunks: a lookup is two binary searches, a change moves the entries of one chunk,
 * and a range is read from where it begins.
 */
export class SortedMap<T> {
  size = 0;
  /** No chunk is empty, and all keys of one come before all keys of the next. */
  private readonly chunks: Chunk<T>[] = [];

  get(key: KeyText): T | undefined {
    const chunk = this.chunks[this.chunkAt(key)];
    if (chunk === undefined) return undefined;
    const at = lowerBound(chunk.keys, key);
    return chunk.keys[at] === key ? chunk.values[at] : undefined;
  }

  /** Returns what it replaces. */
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

  /** Returns what was there. */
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

  /** The entries of a range, in order. The map must not change meanwhile. */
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

  /** Index of the chunk that has the key or would take it; the last one for keys beyond all, 0 if there is none. */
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
    // Keys often arrive in order, and then the last chunk is best left full.
    const last = index === this.chunks.length - 1;
    const at = last ? chunk.keys.length - 1 : chunk.keys.length >>> 1;
    this.chunks.splice(index + 1, 0, { keys: chunk.keys.splice(at), values: chunk.values.splice(at) });
  }
}
