/** Public types of `watch`, `follow` and `history`. */
import type { Bytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { KeyValue, RevisionInput } from "../kv/key-value.js";

/** Options of `watch`. `timeoutMs` limits the wait for a server to confirm the watch. A confirmed watch has no deadline. */
export interface WatchOptions extends CallOptions {
  /** First revision to deliver. Default: the revision after the current one. */
  readonly from?: RevisionInput | undefined;
  /** Include the previous key-value pair in each event, unless that pair was compacted. Default: false. */
  readonly previous?: boolean | undefined;
  /** Deliver only puts or only deletes. Default: both. */
  readonly only?: "put" | "delete" | undefined;
  /** Also deliver progress notifications, as batches without events. Default: false. */
  readonly progress?: boolean | undefined;
  /** Maximum number of events buffered for a slow reader before `overflow` applies. The buffer is also limited to 4 MiB. Default: 4096. */
  readonly highWaterMark?: number | undefined;
  /**
   * The policy for a full buffer.
   *
   * - "pause" (default): apply backpressure to the server. No events are lost unless they are compacted before the reader catches up.
   * - "error": end the watch with a SlowConsumerError. The error contains the revision to resume from.
   */
  readonly overflow?: "pause" | "error" | undefined;
  /** Fail the watch if no server is reachable for this long, in ms. Default: no limit. */
  readonly maxDisconnectedMs?: number | undefined;
}
/**
 * The state of a watch. In the "stale" state, the server has stopped responding to progress requests, and the watch is failing over. In the
 * "disconnected" state, no server is serving the watch. The watch recovers from both states automatically.
 */
export type WatchState = "starting" | "live" | "catching-up" | "stale" | "disconnected" | "closed";
/** The events of one or more complete revisions, in order. */
export interface WatchBatch<V> {
  /** The last revision that the batch covers. To continue after the batch, watch from `revision + 1n`. */
  readonly revision: bigint;
  /** The events, in order. */
  readonly events: WatchEvent<V>[];
  /** True for a progress notification, which has no events. */
  readonly progress: boolean;
}
/** A change to one key. */
export type WatchEvent<V> =
  | {
      readonly type: "put";
      /** The key-value pair after the put. */
      readonly kv: KeyValue<V>;
      /** True if the put created the key. */
      readonly created: boolean;
      /** The replaced key-value pair. Present only if the `previous` option is set and the value was not compacted. */
      readonly previous?: KeyValue<V>;
    }
  | {
      readonly type: "delete";
      /** The key as UTF-8 text. */
      readonly key: string;
      /** The key as raw bytes. */
      readonly keyBytes: Bytes;
      /** The revision of the delete. */
      readonly modRevision: bigint;
      /** The deleted key-value pair. Present only if the `previous` option is set and the value was not compacted. */
      readonly previous?: KeyValue<V>;
    };
/** The time and cause of a revision, if the server recorded them. */
export interface Moment {
  /**
   * The time of the change, according to the leader's clock. The time has millisecond precision, and may be up to 20 ms early under load.
   * After a compaction, the precision is one second.
   */
  readonly time?: Date;
  /** True if later timestamps show that the leader's clock was wrong. */
  readonly uncertain?: true;
  /** The authenticated user who made the change. */
  readonly user?: string;
  /** The id of the lease, if the key was deleted because its lease ended. */
  readonly expired?: bigint;
}
/** Options of `history`. `timeoutMs` limits each wait for a server, not the whole iteration. */
export type HistoryOptions = Omit<CallOptions, "retry">;
/**
 * A change to a key, or a compaction marker. A marker means that the changes before its revision are no longer available. If the key
 * existed at that revision, the next item is a put with the key's value at that revision.
 */
export type Change<V> =
  | (WatchEvent<V> & Moment)
  | {
      readonly type: "compacted";
      /** The oldest revision that is still available. */
      readonly revision: bigint;
    };
/**
 * A watch. It starts running when it is created, even if nothing reads from it. The caller must close the watch.
 *
 * All iterators share one queue. Breaking out of a loop leaves the watch open, and the next loop continues with the next batch. If a loop
 * over `events()` exits in the middle of a batch, the rest of that batch is skipped. Closing the watch or the client ends every loop once
 * the buffered events are read.
 *
 * The following errors close the watch and are thrown by the loop:
 *
 * - CompactedError if undelivered history was compacted.
 * - HistoryReplacedError if the store's history differs from the history that the watch has seen.
 * - SlowConsumerError if the buffer is full and `overflow` is "error".
 * - The server's error if the server rejects the watch.
 *
 * If a codec throws, the loop throws that error and the batch stays unread.
 */
export interface Watch<V> extends AsyncIterable<WatchBatch<V>>, AsyncDisposable {
  /** Resolves with the watch's first revision once a server has confirmed the watch. */
  readonly started: Promise<bigint>;
  /**
   * The revision from which a new watch would continue where this watch left off, without gaps or duplicates. If `from` was not set, this
   * is 0n until the store's current revision is known.
   */
  readonly resumeRevision: bigint;
  /** The current state of the watch. */
  readonly state: WatchState;
  /** Iterates over individual events instead of batches. Skips batches without events. */
  events(): AsyncIterable<WatchEvent<V>>;
  /** Resolves with a revision up to which all events have been received. */
  requestProgress(options?: CallOptions): Promise<bigint>;
  /** Closes the watch and ends every loop over it. */
  close(): Promise<void>;
}

/** Options of `follow`. `timeoutMs` limits each wait for a server. */
export interface FollowOptions extends Omit<WatchOptions, "from"> {
  /**
   * The action to take if the required history was compacted, or was replaced by a restore. "resync" (default) yields a new snapshot.
   * "throw" throws the error.
   */
  readonly onCompacted?: "resync" | "throw" | undefined;
  /** Maximum number of keys per request when loading a snapshot. Default: 512. */
  readonly pageSize?: number | undefined;
}
/**
 * All keys of the range at one revision. If `resync` is true, the snapshot replaces all earlier state: any key that is not in the snapshot
 * no longer exists.
 */
export interface Snapshot<V> {
  readonly kind: "snapshot";
  /** The revision of the snapshot. */
  readonly revision: bigint;
  /** The key-value pairs in key order, indexed by the key as UTF-8 text. Keys that are not valid UTF-8 may collide. */
  readonly kvs: ReadonlyMap<string, KeyValue<V>>;
  /** Whether the snapshot replaces an earlier one. */
  readonly resync: boolean;
}
/** The changes since the previous snapshot or delta. A progress notification has no events. */
export interface Delta<V> {
  readonly kind: "delta";
  /** The last revision that the delta covers. */
  readonly revision: bigint;
  /** The events, in order. */
  readonly events: WatchEvent<V>[];
}
