/** The interface between a watch stream and its watchers, and the options of a stream. */
import type * as rpc from "../../../../proto/gen/etcd/rpc.js";
import type { CallOptions } from "../../calls/options.js";
import type { Coverage } from "./responses.js";
import type { ObservedHistory } from "./restore-detection.js";

/** The callbacks and state that a stream needs from a watcher. No method throws. */
export interface Watcher {
  /** Returns the create request for the watcher's current position. */
  createRequest(): rpc.WatchCreateRequest;
  confirmed(response: rpc.WatchResponse): void;
  /** Receives a reassembled message with events or progress. */
  receive(response: rpc.WatchResponse, coverage: Coverage): void;
  /** Called when the server has rejected or cancelled the watcher. The watcher is no longer on the stream. */
  canceled(response: rpc.WatchResponse): void;
  /** Called when the gRPC stream broke or was abandoned, or the server refused the watcher for a limit. The stream will try again. */
  detached(cause: unknown): void;
  /** Called when the server has stopped responding and the stream is about to fail over. */
  stale(): void;
  /** Called when the stream has failed permanently. */
  failed(error: unknown): void;
  /** Returns a promise that resolves when the watcher's buffer has free space, or undefined if the buffer is not full. */
  waitForCapacity(): Promise<void> | undefined;
  /** Records that the store has reached `revision`, as observed by another call. */
  observeRevision(revision: bigint): void;
  /**
   * Called when the store's history differs from the history that the watcher has seen, as after a restore from a backup. `revision` is the
   * store's revision, or 0n if unknown.
   */
  historyReplaced(revision: bigint): void;
  /** Samples of the history that the watcher saw before it joined the stream. */
  readonly observed: ObservedHistory;
  /** True after the watcher's gRPC stream has ended, until the server confirms the watcher on a new stream. */
  readonly isResuming: boolean;
  readonly range: ReadRange;
  /** True while a caller is waiting for progress. */
  readonly wantsProgress: boolean;
  /** True while the watcher may still be catching up on history. */
  readonly isCatchingUp: boolean;
  /**
   * True if the server's store may still be below the watcher's start revision. The server ignores progress requests until it reaches that
   * revision.
   */
  readonly serverMayBeSilent: boolean;
}

/** A range in wire form, including the namespace prefix. */
export type ReadRange = Pick<rpc.RangeRequest, "key" | "rangeEnd">;

/** The options that a stream is opened with. Only watchers with the same options can share a stream. */
export type StreamOptions = Pick<CallOptions, "target" | "requireLeader" | "metadata">;
