/** What a client can do: `EtcdClient` with a cluster, and `Kv` with its keys. */
import type { AuthAdmin, Cluster, Maintenance } from "./admin-types.js";
import type { Key } from "./bytes.js";
import type { CallOptions } from "./calls/options.js";
import type { ClusterInfo } from "./cluster.js";
import type { Codec } from "./codecs.js";
import type { Header, KeyValue, RevisionInput } from "./key-value.js";
import type { Binding, Leases } from "./lease/types.js";
import type { KeyRange } from "./ranges.js";
import type { RawClient } from "./raw-types.js";
import type {
  BindOptions,
  DeleteOptions,
  DeleteResult,
  EdgeOptions,
  ListOptions,
  PutOptions,
  PutResult,
  RangeResult,
  ReadOptions,
  Scan,
  ScanOptions,
  UpdateOptions,
} from "./read-write-types.js";
import type { ClientState, StatusEvent } from "./status-events.js";
import type { Op, TxnResult, TxnSpec } from "./txn-types.js";
import type {
  Change,
  Delta,
  FollowOptions,
  HistoryOptions,
  Moment,
  Snapshot,
  Watch,
  WatchOptions,
} from "./watch/types.js";

/** Lazy: nothing is connected before the first call, and making a client never fails for the network's sake. */
export interface EtcdClient extends Kv, AsyncDisposable {
  /** Grants leases and keeps them alive, and lists and revokes those that exist. */
  readonly leases: Leases;
  /** Users and roles, and whether the cluster asks for them. */
  readonly auth: AuthAdmin;
  /** The members of the cluster: lists, adds, promotes and removes them. */
  readonly cluster: Cluster;
  /** Calls about one member, such as its status, its hash, a snapshot of it, or a defragmentation. */
  readonly maintenance: Maintenance;
  /** etcd's own requests and responses, with this client's routing, authentication and deadlines. */
  readonly raw: RawClient;
  /** The endpoints: as they were given, or as they were found by DNS or in the member list since. */
  readonly endpoints: readonly string[];
  /** Whether the client has a connection. */
  readonly state: ClientState;
  /**
   * Replaces the endpoints. New calls use these at once. Calls under way on endpoints that are left out finish there;
   * watches and leases move at the next quiet moment, or after 5 s.
   */
  setEndpoints(endpoints: string | readonly string[]): void;
  /**
   * Takes the endpoints from the member list: the client URLs of all started voting members. Rejects with code
   * "ConnectFailed", and keeps the endpoints, if none of those can be used from here.
   */
  sync(options?: CallOptions): Promise<void>;
  /** Connects, and resolves with what the cluster looks like once a member has answered. */
  ready(options?: CallOptions): Promise<ClusterInfo>;
  /**
   * What happens to the client from now on; ends when it closes, or when the signal aborts. A listener that is slow
   * loses the oldest of more than 256 events. Listening connects to nothing.
   */
  status(options?: {
    /** Ends the events. */
    readonly signal?: AbortSignal | undefined;
  }): AsyncIterableIterator<StatusEvent>;
  /**
   * Removes the history before this revision: reads and watches that need it then fail with a CompactedError. So does this
   * call if the store is compacted there already.
   */
  compact(
    revision: RevisionInput,
    options?: CallOptions & {
      /** Resolve only when the history is gone from the member's disk; false if absent. */
      readonly physical?: boolean | undefined;
    },
  ): Promise<Header>;
  /**
   * Ends everything: calls that wait reject with code "ClientClosed", loops over watches end, and leases are left to
   * run out, not revoked.
   */
  close(): Promise<void>;
}

/** Keys and values: those of a whole client, or under a prefix. `V` is what the codec makes of values. */
export interface Kv<V = string> {
  /** One key; undefined if it is not there. */
  get(key: Key, options?: ReadOptions): Promise<KeyValue<V> | undefined>;
  /** The keys of a range, in one answer. For a range that may be large there is `scan`. */
  list(range: KeyRange, options?: ListOptions): Promise<RangeResult<V>>;
  /**
   * Every key of the range, in order, as of one revision, whatever its size: only a page at a time is held. Rejects with
   * a CompactedError if that revision is compacted while the scan goes on.
   */
  scan(range: KeyRange, options?: ScanOptions): Scan<V>;
  /** The first key of the range; undefined if there is none. */
  first(range: KeyRange, options?: EdgeOptions): Promise<KeyValue<V> | undefined>;
  /** The last key of the range; undefined if there is none. */
  last(range: KeyRange, options?: EdgeOptions): Promise<KeyValue<V> | undefined>;
  /** How many keys the range has. None of them is sent. */
  count(range: KeyRange, options?: ReadOptions): Promise<number>;
  /** Writes one key, whether it was there or not, unless `ifRevision` or `ifAbsent` says otherwise. */
  put(key: Key, value: V, options?: PutOptions): Promise<PutResult<V>>;
  /** Puts the key under another lease, or none, with the value it has. Rejects with code "KeyNotFound" if it is not there. */
  bind(key: Key, lease: Binding, options?: BindOptions): Promise<PutResult<V>>;
  /** Deletes one key, or all keys of a range. */
  delete(range: KeyRange, options?: DeleteOptions): Promise<DeleteResult<V>>;
  /** Does `then` if every guard in `if` holds, and `else` if not: all of it at one revision, or nothing. */
  txn<const T extends readonly Op[], const E extends readonly Op[] = []>(
    spec: TxnSpec<T, E>,
    options?: CallOptions,
  ): Promise<TxnResult<T, E, V>>;
  /**
   * Reads the key, writes what `change` makes of its value (undefined if there is none), and begins again if somebody else wrote
   * in between: `change` may run several times. Resolves with the key as it was written. What is undefined is not written, and the
   * key stays as it is. Never applied twice: if an answer is lost, it rejects with the outcome "unknown". A client runs its
   * updates of one key one at a time, in the order of the calls.
   */
  update(key: Key, change: (old: V | undefined) => V | Promise<V>, options?: UpdateOptions): Promise<KeyValue<V>>;
  /** The same, where `change` may return undefined to leave the key as it is. Resolves with what is there then. */
  update(
    key: Key,
    change: (old: V | undefined) => V | undefined | Promise<V | undefined>,
    options?: UpdateOptions,
  ): Promise<KeyValue<V> | undefined>;
  /** Every change of the range, from now on or from a revision of the past. Runs at once, and has to be closed. */
  watch(range: KeyRange, options?: WatchOptions): Watch<V>;
  /**
   * The newest revision that the store had at a time. Writes too close to the time to be ordered against it are included. The client
   * logs a warning then, and also if history is missing at that time. Rejects as a read with `at`.
   */
  revisionAt(time: Date, options?: CallOptions): Promise<bigint>;
  /**
   * When revisions were made that have changed keys of the range, and through whom. Others, and those that are gone, are missing in the
   * answer. Rejects with an UnsupportedError where the server keeps no times, as etcd.
   */
  moments(
    range: KeyRange,
    revisions: readonly RevisionInput[],
    options?: CallOptions,
  ): Promise<ReadonlyMap<bigint, Moment>>;
  /**
   * Every change of one key that compaction has left, oldest first, up to now; then it ends, whether the key is there or not. Says
   * when each was made and through whom, where the server knows.
   */
  history(key: Key, options?: HistoryOptions): AsyncIterable<Change<V>>;
  /**
   * What is there, and then what changes: a snapshot first and deltas from then on, nothing missed in between. Each loop
   * follows on its own, and ends only with an error, with the client, or by being left.
   */
  follow(range: KeyRange, options?: FollowOptions): AsyncIterable<Snapshot<V> | Delta<V>>;
  /**
   * The keys under a prefix as a store of their own: keys are given and shown without it, everywhere. Revisions are the
   * store's. Nests. The key that is the prefix itself is not in it.
   */
  namespace(prefix: Key): Kv<V>;
  /** The same keys with other values, such as `as(json())`. */
  as<U>(codec: Codec<U>): Kv<U>;
}
