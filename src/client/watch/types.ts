/** The types of watching: watches, and what `follow` and `history` make of them. */
import type { Bytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { KeyValue, RevisionInput } from "../key-value.js";

/**
 * What `watch` takes. `timeoutMs` bounds the wait until a server confirms the watch; a watch that was confirmed has no
 * deadline.
 */
export interface WatchOptions extends CallOptions {
  /** First revision to deliver; the next one after now if absent. */
  readonly from?: RevisionInput | undefined;
  /** Deliver what each event replaced, unless that is compacted; false if absent. */
  readonly previous?: boolean | undefined;
  /** Deliver only puts, or only deletes; both if absent. */
  readonly only?: "put" | "delete" | undefined;
  /** Also deliver batches without events that say how far the watch has come; false if absent. */
  readonly progress?: boolean | undefined;
  /** Events held for a slow reader before the overflow rule applies; so do 4 MiB of them. 4096 if absent. */
  readonly highWaterMark?: number | undefined;
  /**
   * "pause", the default: the server is held back, and nothing is lost unless compaction passes the place the reader has
   * reached. "error": the watch ends with a SlowConsumerError that says where to resume.
   */
  readonly overflow?: "pause" | "error" | undefined;
  /** Give up when no server could be reached for so long; for ever if absent. */
  readonly maxDisconnectedMs?: number | undefined;
}
/**
 * How a watch is. "stale": the server has fallen silent although it has been asked, and another is being looked for.
 * "disconnected": no server serves the watch at the moment. Both pass by themselves.
 */
export type WatchState = "starting" | "live" | "catching-up" | "stale" | "disconnected" | "closed";
/** One or more whole revisions, in order. `revision` is the last one it covers. */
export interface WatchBatch<V> {
  /** The last revision it covers: a watch from the next one goes on behind it. */
  readonly revision: bigint;
  /** What happened, in order. */
  readonly events: WatchEvent<V>[];
  /** True if it has no events, and only says how far the watch has come. */
  readonly progress: boolean;
}
/** One change of one key. */
export type WatchEvent<V> =
  | {
      readonly type: "put";
      /** The key as this put left it. */
      readonly kv: KeyValue<V>;
      /** True if the key was not there before. */
      readonly created: boolean;
      /** What was replaced; only if `previous` was asked for, and it is not compacted. */
      readonly previous?: KeyValue<V>;
    }
  | {
      readonly type: "delete";
      /** The key as UTF-8 text. */
      readonly key: string;
      /** The key as it was stored. */
      readonly keyBytes: Bytes;
      /** The revision of the delete. */
      readonly modRevision: bigint;
      /** What was deleted; only if `previous` was asked for, and it is not compacted. */
      readonly previous?: KeyValue<V>;
    };
/** When a revision was made, and through whom, as far as the server knows. */
export interface Moment {
  /** By the leader's clock: to the millisecond, up to 20 ms early under load, and to the second after compaction or from an older litecd. */
  readonly time?: Date;
  /** True if that clock was wrong, as far as later times tell. */
  readonly uncertain?: true;
  /** Who was logged in. */
  readonly user?: string;
  /** The lease that has ended, and has taken its keys with it. */
  readonly expired?: bigint;
}
/** What `history` takes. `timeoutMs` bounds each wait for a server, not the whole history. */
export type HistoryOptions = Omit<CallOptions, "retry">;
/**
 * One change of a key, or where compaction cut: what was changed before that revision is gone, but for the value that the key had
 * then, which comes next.
 */
export type Change<V> =
  | (WatchEvent<V> & Moment)
  | {
      readonly type: "compacted";
      /** The oldest revision that is left. */
      readonly revision: bigint;
    };
/**
 * A watch. It runs from the moment it is made, whether or not anyone reads it, and has to be closed. Iterators share
 * one queue; breaking out of a loop leaves the watch open and the next loop goes on behind the last batch (`events()`:
 * behind the batch of the last event). Closing the watch, or the client, ends every loop; what was received before is
 * still read. A loop rejects with a CompactedError when history that was not delivered is gone, with a HistoryReplacedError when
 * the store has another history than the watch has seen, with a SlowConsumerError if `overflow` asks for it, and with the server's
 * refusal; the watch is then closed. If a codec throws, the loop rejects with that, and the batch stays unread.
 */
export interface Watch<V> extends AsyncIterable<WatchBatch<V>>, AsyncDisposable {
  /** The first revision this watch covers, once a server has confirmed it. */
  readonly started: Promise<bigint>;
  /** A new watch from here would deliver exactly what this one has not. 0n until a watch from now knows when now is. */
  readonly resumeRevision: bigint;
  /** Whether a server serves the watch at this moment. */
  readonly state: WatchState;
  /** The same, event by event. Batches without events are left out. */
  events(): AsyncIterable<WatchEvent<V>>;
  /** Resolves with a revision up to which everything was received. */
  requestProgress(options?: CallOptions): Promise<bigint>;
  /** Ends the watch, and every loop over it. */
  close(): Promise<void>;
}

/** What `follow` takes. `timeoutMs` bounds each wait for a server. */
export interface FollowOptions extends Omit<WatchOptions, "from"> {
  /**
   * Whether history that is gone, by a compaction or because the store has another one, is made good by a new snapshot, which is
   * the default, or ends the loop.
   */
  readonly onCompacted?: "resync" | "throw" | undefined;
  /** Most keys read with one request while a snapshot is taken; 512 if absent. */
  readonly pageSize?: number | undefined;
}
/**
 * All keys of the range at one revision, by their text (keys that are no UTF-8 may share one). `resync` is true for one
 * that replaces what was followed so far: keys that are not in it are gone.
 */
export interface Snapshot<V> {
  readonly kind: "snapshot";
  /** The revision that it shows. */
  readonly revision: bigint;
  /** The keys by their text, in their order. */
  readonly kvs: ReadonlyMap<string, KeyValue<V>>;
  /** Whether it replaces an earlier one. */
  readonly resync: boolean;
}
/** What changed since the last snapshot or delta, in order; no events if it only says how far the follower has come. */
export interface Delta<V> {
  readonly kind: "delta";
  /** The last revision it covers. */
  readonly revision: bigint;
  /** What happened, in order. */
  readonly events: WatchEvent<V>[];
}
