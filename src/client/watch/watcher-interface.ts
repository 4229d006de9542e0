/** The interface between a watch stream and its watchers, and the options of a stream. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { CallOptions } from "../calls/options.js";
import type { ObservedHistory } from "./restore-detection.js";
import type { Coverage } from "./resume-position.js";

/** The callbacks and state that a stream needs from a watcher. No method throws. */
export interface Watcher {
  /** Returns the create request for the watcher's current position. */
  createRequest(): rpc.WatchCreateRequest;
  confirmed(response: rpc.WatchResponse): void;
  /** Receives a reassembled message with events or progress. */
  receive(response: rpc.WatchResponse, coverage: Coverage): void;
  /** The server rejected or cancelled the watcher, which is no longer on the stream. */
  canceled(response: rpc.WatchResponse): void;
  /** The gRPC stream broke or was abandoned, and will be reopened. */
  detached(cause: unknown): void;
  /** The server stopped responding, and the stream is about to fail over. */
  stale(): void;
  /** The stream failed permanently. */
  failed(error: unknown): void;
  /** Returns a promise that resolves when the reader has buffer capacity, or undefined if it already has. */
  waitForCapacity(): Promise<void> | undefined;
  /** Records that the store has reached `revision`, as observed by another call. */
  observeRevision(revision: bigint): void;
  /** The store's history differs from the one that the watcher was following. `revision` is the store's revision, or 0n if unknown. */
  historyReplaced(revision: bigint): void;
  /** The history observed before the watcher joined the stream. */
  readonly observed: ObservedHistory;
  /** True from the end of the watcher's gRPC stream until the next stream confirms the watcher. */
  readonly isResuming: boolean;
  readonly range: ReadRange;
  /** True while a caller is waiting for progress. */
  readonly wantsProgress: boolean;
  /** True while the watcher may still be catching up on history. */
  readonly isCatchingUp: boolean;
  /** True while the server may not have reached the watcher's start revision, in which case it ignores progress requests. */
  readonly serverMayBeSilent: boolean;
}

/** A range in wire form, including the namespace prefix. */
export type ReadRange = Pick<rpc.RangeRequest, "key" | "rangeEnd">;

/** The options that a stream is opened with. Only watchers with the same options can share a stream. */
export type StreamOptions = Pick<CallOptions, "target" | "requireLeader" | "metadata">;
