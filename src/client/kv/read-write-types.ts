/** Option and result types of reads and writes. */
import type { Key } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { Lease } from "../lease/types.js";
import type { Header, KeyValue, RevisionInput } from "./key-value.js";

/** The result of `list`. */
export interface RangeResult<V> {
  /** The response header. Its `revision` is the store's current revision, even for a read at an older revision. */
  readonly header: Header;
  /** The keys and their values, in the requested order. */
  readonly kvs: KeyValue<V>[];
  /** The total number of keys in the range, regardless of `limit`. */
  readonly count: number;
  /** Whether `limit` truncated the result. */
  readonly more: boolean;
}

/** The result of `getMany`. */
export interface GetManyResult<V, Keys extends readonly Key[] = readonly Key[]> {
  /** The revision at which all keys were read. A watch from the next revision misses no change. */
  readonly revision: bigint;
  /** One element per requested key, in the same order: the key's entry, or undefined if the key does not exist. */
  readonly kvs: { -readonly [Position in keyof Keys]: KeyValue<V> | undefined };
}

/** The result of a put. */
export interface PutResult<V> {
  /** The response header. Its `revision` is the key's new `modRevision`. */
  readonly header: Header;
  /** The replaced entry. Present only if `previous` was requested and the key existed. */
  readonly previous?: KeyValue<V>;
}

/** The result of `tryPut`. Check `succeeded` to narrow the type. */
export type TryPutResult<V> =
  | (PutResult<V> & {
      /** The condition held, and the key was written. */
      readonly succeeded: true;
    })
  | {
      /** The condition failed, and nothing was written. */
      readonly succeeded: false;
      /** The response header. */
      readonly header: Header;
      /** The key's entry at the time of the comparison, or undefined if the key did not exist. */
      readonly current: KeyValue<V> | undefined;
    };

/** The result of a delete. */
export interface DeleteResult<V> {
  /** The response header. If any key was deleted, its `revision` is the revision of the deletion. */
  readonly header: Header;
  /** The number of keys deleted. 0 is not an error. */
  readonly deleted: number;
  /** The deleted entries. Empty unless `previous` was requested. */
  readonly previous: KeyValue<V>[];
}

/** Options accepted by every read. */
export interface ReadOptions extends CallOptions {
  /** Reads the store as of this revision, which must not have been compacted. Defaults to the current revision. */
  readonly revision?: RevisionInput | undefined;
  /**
   * Reads the store as of this time. Rejects with a TimeUnknownError if the server cannot map the time to a revision. Rejects with an
   * UnsupportedError on servers such as etcd that do not record revision timestamps.
   */
  readonly at?: Date | undefined;
  /** Requires the responding member to have reached this revision. No minimum by default. */
  readonly minRevision?: bigint | undefined;
  /**
   * A "linearizable" read (the default) sees every write committed before the call. A "serializable" read uses one member's local state,
   * which may be stale but is available without a quorum.
   */
  readonly consistency?: "linearizable" | "serializable" | undefined;
}

/** An inclusive range of revisions. */
export interface Span {
  /** The lowest revision. Unbounded if absent. */
  readonly min?: bigint | undefined;
  /** The highest revision. Unbounded if absent. */
  readonly max?: bigint | undefined;
}

/** The sort order of a result. */
export interface Sort {
  /** The field to sort by: key, value, version, create revision or mod revision. */
  readonly by: "key" | "value" | "version" | "create" | "mod";
  /** The sort direction. Defaults to "asc". */
  readonly order?: "asc" | "desc" | undefined;
}

/** Options of `list`. */
export interface ListOptions extends ReadOptions {
  /** The maximum number of keys to return. Unlimited by default. */
  readonly limit?: number | undefined;
  /** The sort order. Defaults to ascending by key. */
  readonly sort?: Sort | undefined;
  /** Whether to omit the values, in which case the codec receives empty bytes. etcd 3.7 then also omits `lease`. Defaults to false. */
  readonly keysOnly?: boolean | undefined;
  /** Returns only keys that were last modified within this revision range. */
  readonly modRevision?: Span | undefined;
  /** Returns only keys that were created within this revision range. */
  readonly createRevision?: Span | undefined;
}

/**
 * Options of `scan`. `timeoutMs` applies to each wait for the server, not to the whole scan. A slow consumer therefore does not cause a
 * timeout.
 */
export interface ScanOptions extends ReadOptions {
  /** The maximum number of keys per page. Defaults to 512. Pages are smaller if values are large. */
  readonly pageSize?: number | undefined;
  /** Whether to omit the values, in which case the codec receives empty bytes. etcd 3.7 then also omits `lease`. Defaults to false. */
  readonly keysOnly?: boolean | undefined;
}

/** One page of a scan. */
export interface ScanPage<V> {
  /** The revision at which the range is read. It is the same for every page. */
  readonly revision: bigint;
  /** The keys of this page and their values, in key order. */
  readonly kvs: KeyValue<V>[];
}

/**
 * A lazy scan of a range, which fetches pages as it is iterated. Each loop over this object starts a separate scan, which reads all its
 * pages at one revision.
 */
export interface Scan<V> extends AsyncIterable<KeyValue<V>> {
  /** Iterates over pages instead of keys. Yields at least one page, so the revision is available even for an empty range. */
  pages(): AsyncIterable<ScanPage<V>>;
}

/** Options of `first` and `last`. */
export interface EdgeOptions extends ReadOptions {
  /** Orders the range by key, create revision or mod revision. Defaults to "key". */
  readonly by?: "key" | "create" | "mod" | undefined;
  /** Whether to omit the value, in which case the codec receives empty bytes. etcd 3.7 then also omits `lease`. Defaults to false. */
  readonly keysOnly?: boolean | undefined;
}

/** Options of `put`. */
export interface PutOptions extends CallOptions {
  /** The lease to attach the key to, or "keep" to leave its lease unchanged. By default, the key is detached from any lease. */
  readonly lease?: Lease | bigint | "keep" | undefined;
  /**
   * Deletes the key after this many seconds (an integer), unless the key is written again first. Cannot be combined with `lease`.
   *
   * The client attaches the key to a lease that it does not keep alive. To limit the number of leases, repeated puts of a key with the same
   * `ttl` alternate between two leases. Within a transaction, keys with the same `ttl` share one lease.
   */
  readonly ttl?: number | undefined;
  /**
   * Writes only if the key's `modRevision` equals this value (0n means that the key must not exist). Otherwise rejects with a
   * ConflictError.
   *
   * With `retry: "idempotent"`, the client handles a lost response by checking the key's history. If the first write after `ifRevision` has
   * the same value and lease as this put, the client assumes that this put succeeded. Competing writers should use different values or
   * leases, so that the client can distinguish their writes.
   */
  readonly ifRevision?: bigint | undefined;
  /** Writes only if the key does not exist, like `ifRevision: 0n`. Defaults to false. */
  readonly ifAbsent?: boolean | undefined;
  /** Whether to return the replaced entry. Defaults to false. */
  readonly previous?: boolean | undefined;
}

/** Options of `tryPut`: the options of `put`, with either `ifAbsent` or `ifRevision`. */
export type TryPutOptions = Omit<PutOptions, "ifAbsent" | "ifRevision"> &
  (
    | {
        /** Writes only if the key does not exist. */
        readonly ifAbsent: true;
        /** Cannot be combined with `ifAbsent`. */
        readonly ifRevision?: undefined;
      }
    | {
        /** Writes only if the key's `modRevision` equals this value. 0n means that the key must not exist. */
        readonly ifRevision: bigint;
        /** Cannot be combined with `ifRevision`. */
        readonly ifAbsent?: undefined;
      }
  );

/** Options of `bind`. */
export interface BindOptions extends CallOptions {
  /** Changes the lease only if the key's `modRevision` equals this value. Otherwise rejects with a ConflictError. */
  readonly ifRevision?: bigint | undefined;
  /** Whether to return the key's previous entry. Defaults to false. */
  readonly previous?: boolean | undefined;
}

/** Options of `delete`. */
export interface DeleteOptions extends CallOptions {
  /**
   * Deletes only if the key's `modRevision` equals this value. Otherwise rejects with a ConflictError. Requires a single key.
   *
   * If the response is lost and the key no longer exists, the client cannot determine who deleted the key. The error's `outcome` is then
   * "unknown".
   */
  readonly ifRevision?: bigint | undefined;
  /** Whether to return the deleted entries. Defaults to false. */
  readonly previous?: boolean | undefined;
}

/** Options of `update`. `timeoutMs` covers the whole update, including the wait for this client's earlier updates of the key. */
export interface UpdateOptions extends Omit<CallOptions, "retry"> {
  /** The maximum number of read-modify-write attempts before the call rejects with a ConflictError. Defaults to 100. */
  readonly maxAttempts?: number | undefined;
  /** The lease to attach the key to. By default, the key keeps its current lease. */
  readonly lease?: Lease | bigint | undefined;
  /**
   * Deletes the key this many seconds (an integer) after the write. As with `put`, every write with `ttl` restarts the countdown. Cannot be
   * combined with `lease`.
   */
  readonly ttl?: number | undefined;
}

/** Options of `increment`. `timeoutMs` covers the whole call, including the wait for this client's earlier increments of the key. */
export interface IncrementOptions extends Omit<CallOptions, "retry"> {
  /** The maximum number of compare-and-swap attempts before the call rejects with a ConflictError. Defaults to 100. */
  readonly maxAttempts?: number | undefined;
  /**
   * Deletes the key after this many seconds (an integer). Applies only if the key does not exist or has no lease, so later increments do
   * not postpone the expiry.
   */
  readonly ttl?: number | undefined;
}
