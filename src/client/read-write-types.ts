/** The types of reading and writing keys: what these calls take, and what they find or do. */
import type { CallOptions } from "./calls/options.js";
import type { Header, KeyValue, RevisionInput } from "./key-value.js";
import type { Lease } from "./lease/types.js";

/** What `list` found. */
export interface RangeResult<V> {
  /** Who answered, and the store's revision at that time, even if an older one was read. */
  readonly header: Header;
  /** The keys, in the order that was asked for. */
  readonly kvs: KeyValue<V>[];
  /** Keys in the range, whatever `limit` says. */
  readonly count: number;
  /** True if `limit` left keys out. */
  readonly more: boolean;
}

/** What became of a put. */
export interface PutResult<V> {
  /** Its `revision` is the key's new `modRevision`. */
  readonly header: Header;
  /** What was replaced; only if `previous` was asked for, and there was something. */
  readonly previous?: KeyValue<V>;
}

/** What became of a delete. */
export interface DeleteResult<V> {
  /** Its `revision` is that of the delete, if there was anything to delete. */
  readonly header: Header;
  /** How many keys are gone; 0 is no error. */
  readonly deleted: number;
  /** What was deleted; empty unless `previous` was asked for. */
  readonly previous: KeyValue<V>[];
}

/** What every read takes. */
export interface ReadOptions extends CallOptions {
  /** Read the store as it was then, unless that is compacted; as it is now if absent. */
  readonly revision?: RevisionInput | undefined;
  /**
   * The same by a time. Rejects with a TimeUnknownError where the server does not know the revision of that time, and with an
   * UnsupportedError where it keeps no times, as etcd.
   */
  readonly at?: Date | undefined;
  /** Refuse to answer from a store older than this; any will do if absent. */
  readonly minRevision?: bigint | undefined;
  /**
   * "linearizable", the default, sees all that was committed before the call. "serializable" is what one member has:
   * perhaps old, and to be had without a quorum.
   */
  readonly consistency?: "linearizable" | "serializable" | undefined;
}

/** Revisions from `min` to `max`, both included. */
export interface Span {
  /** No lower end if absent. */
  readonly min?: bigint | undefined;
  /** No upper end if absent. */
  readonly max?: bigint | undefined;
}

/** The order of an answer. */
export interface Sort {
  /** What to compare: the key, its value, its version, or the revision it was created or last modified at. */
  readonly by: "key" | "value" | "version" | "create" | "mod";
  /** Ascending or descending; "asc" if absent. */
  readonly order?: "asc" | "desc" | undefined;
}

/** What `list` takes. */
export interface ListOptions extends ReadOptions {
  /** Most keys in the answer; no limit if absent. */
  readonly limit?: number | undefined;
  /** By key, ascending, if absent. */
  readonly sort?: Sort | undefined;
  /** Leave out the values, which then are empty bytes to the codec; false if absent. */
  readonly keysOnly?: boolean | undefined;
  /** Only keys that were last modified at these revisions; all if absent. */
  readonly modRevision?: Span | undefined;
  /** Only keys that were created at these revisions; all if absent. */
  readonly createRevision?: Span | undefined;
}

/** What `scan` takes. `timeoutMs` bounds each wait for a server, not the whole scan: the reader may take its time. */
export interface ScanOptions extends ReadOptions {
  /** Most keys in a page; pages are smaller where values are large. 512 if absent. */
  readonly pageSize?: number | undefined;
  /** Leave out the values, which then are empty bytes to the codec; false if absent. */
  readonly keysOnly?: boolean | undefined;
}

/** A part of a scan. */
export interface ScanPage<V> {
  /** The revision of the whole scan: what is read is the range as it was then. */
  readonly revision: bigint;
  /** The next keys, in their order. */
  readonly kvs: KeyValue<V>[];
}

/** Reads while it is iterated, a page ahead of nobody; each iteration is a scan of its own, at the revision of its start. */
export interface Scan<V> extends AsyncIterable<KeyValue<V>> {
  /** The same by pages, at least one, so that an empty range tells its revision too. */
  pages(): AsyncIterable<ScanPage<V>>;
}

/** Which key of a range: by the order of keys, or by the revision they were created or last modified at. */
export interface EdgeOptions extends ReadOptions {
  /** What decides which is first; "key" if absent. */
  readonly by?: "key" | "create" | "mod" | undefined;
  /** Leave out the value, which then is empty bytes to the codec; false if absent. */
  readonly keysOnly?: boolean | undefined;
}

/** What `put` takes. */
export interface PutOptions extends CallOptions {
  /** Bind to a lease; "keep" leaves the key's lease as it is. If absent, the key has none from then on. */
  readonly lease?: Lease | bigint | "keep" | undefined;
  /**
   * Whole seconds after which the key is deleted, unless it is written again before. The key gets a lease that is not kept alive.
   * Repeated puts of a key with the same `ttl` alternate between two leases. Excludes `lease`. In a transaction, keys with the same
   * `ttl` share a lease.
   */
  readonly ttl?: number | undefined;
  /**
   * Only if the key was last modified at this revision (0n: does not exist); else ConflictError. With
   * `retry: "idempotent"` an attempt without an answer is settled by the key's history: a value like this one, under
   * the same lease, right after that revision counts as this put's. Writers that compete should differ in either.
   */
  readonly ifRevision?: bigint | undefined;
  /** Only if the key does not exist, as `ifRevision: 0n`; false if absent. */
  readonly ifAbsent?: boolean | undefined;
  /** Return what is replaced; false if absent. */
  readonly previous?: boolean | undefined;
}

/** What `bind` takes. */
export interface BindOptions extends CallOptions {
  /** Only if the key was last modified at this revision; else ConflictError. */
  readonly ifRevision?: bigint | undefined;
  /** Return the key as it was; false if absent. */
  readonly previous?: boolean | undefined;
}

/** What `delete` takes. */
export interface DeleteOptions extends CallOptions {
  /**
   * Only if the key was last modified at this revision; one key only; else ConflictError. If an answer was lost and the
   * key is gone, the outcome is "unknown" in any case: a key that is gone does not tell who deleted it.
   */
  readonly ifRevision?: bigint | undefined;
  /** Return what is deleted; false if absent. */
  readonly previous?: boolean | undefined;
}

/** Options of `update`. `timeoutMs` bounds the whole update, including its wait for this client's earlier updates of the key. */
export interface UpdateOptions extends Omit<CallOptions, "retry"> {
  /** How often a value is made and tried before the call rejects with a ConflictError. 100 if absent. */
  readonly maxAttempts?: number | undefined;
  /** The key's lease from now on. If absent, the key keeps the one that it has. */
  readonly lease?: Lease | bigint | undefined;
}
