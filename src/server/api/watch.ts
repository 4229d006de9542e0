/**
 * The Watch service. The watch hub matches events to watchers. This file opens one hub stream per call, passes the client's requests to
 * that stream, and sends the stream's messages back in order.
 */

import { encoded } from "../../../proto/encoded.js";
import { Event } from "../../../proto/gen/etcd/kv.js";
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchRequest,
  WatchResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError, type WireStatus, watchCancelReason } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { abortErrorOr, pause, yieldToEventLoop } from "../../base/async/cancellation.js";
import { WakeUp } from "../../base/async/wake-up.js";
import { rangeToInterval } from "../../base/keys/keys.js";
import type { Clock } from "../../runtime/clock.js";
import { type CallContext, Encoded } from "../../serving/grpc/handler-types.js";
import { allWatchersId, encodeEventsCached } from "../../serving/watch-events.js";
import type { Replica } from "../replica/types.js";
import type { WatchHub } from "../watch/hub.js";
import type { EventsMessage, WatchMessage, WatchStream } from "../watch/stream.js";
import {
  chunkBytesMax,
  encodeInChunks,
  type NotAdded,
  ordinaryChangesMax,
  type WatchOptions,
  type WatchPermission,
} from "../watch/watcher.js";
import { type Budget, costs, type Work, type WorkQueue } from "../watch/work-queue.js";
import type { GuardedDependencies } from "./dependencies.js";
import { assertNotMoved } from "./move.js";
import { headerAt, type WatchHandlers } from "./types.js";

/** A response may exceed the request size limit by this much before it is fragmented. Incoming requests get the same allowance. */
const fragmentSlackBytes = 512 * 1024;
/** A smaller message is sent without waiting for its turn, so that it is not delayed by other clients' large messages. */
const pacedBytesMin = 4 * 1024;

export function createWatch(deps: GuardedDependencies): WatchHandlers {
  return {
    watch: (requests, context) => watch({ deps, context, finish: (response) => response }, requests),
    watchEncoded: (requests, context) => watch({ deps, context, finish: encodeResponse }, requests),
  };
}

/** Encodes a response. The encoded events are shared by all watchers that receive them. */
function encodeResponse(response: WatchResponse, chunks?: Uint8Array[]): WatchResponse | Encoded {
  const { events } = response;
  if (events.length === 0) return response;
  const head = encoded((writer) => WatchResponse.encode({ ...response, events: [] }, writer));
  chunks?.unshift(head);
  return new Encoded(chunks ?? [head, encodeEventsCached(events)]);
}

interface WatchCall<Output> {
  readonly deps: GuardedDependencies;
  readonly context: CallContext;
  /** Converts a response for the transport. `chunks` holds the encoded events of a large response, and may become part of it. */
  readonly finish: (response: WatchResponse, chunks?: Uint8Array[]) => Output;
}

async function* watch<Output>(call: WatchCall<Output>, requests: AsyncIterable<WatchRequest>): AsyncGenerator<Output> {
  const { deps, context, finish } = call;
  const { hub, clock, replica, guard } = deps;
  const check = (): void => assertNotMoved(replica, context);
  // Some clients, such as Patroni, retry a refused watch without any delay.
  if (replica.state.moved() !== undefined) await pause(clock, 500);
  const feed = new WatchFeed({ hub, clock, signal: context.signal, abortStatus: status.WatchCanceled, check });
  /** Stands for the next message with shared events. */
  let holder = {};
  feed.stream.onBlocking = (contention) => {
    if (!feed.isPerforming && context.resetIfUnread?.(contention.unreadMsMax(holder)) === true)
      deps.logger.warn("reset a watch stream whose unread events blocked other watches", { remote: context.remote });
  };
  // Runs until the request stream or the call ends. `feed.messages()` rethrows any failure.
  void readRequests(requests, feed, { guard, context });
  try {
    for await (const message of feed.messages()) {
      const isShared = message.kind === "events" && message.shared !== undefined;
      if (message.kind !== "events" || message.sizeBytes < pacedBytesMin) {
        yield finish(toWatchResponse(replica, message));
      } else if (message.sizeBytes < chunkBytesMax || message.events.length === 1) {
        await feed.waitToSend(message.sizeBytes);
        yield finish(toWatchResponse(replica, message));
      } else {
        yield* sendLarge(call, feed, message);
      }
      if (isShared) holder = {};
    }
  } finally {
    feed.close();
  }
}

/**
 * Empties the message and its responses once they are sent. V8 keeps the last values of a suspended function alive, so every idle stream
 * would otherwise hold its last message.
 */
async function* sendLarge<Output>(
  { deps: { hub, replica, limits }, finish }: WatchCall<Output>,
  feed: WatchFeed,
  message: EventsMessage,
): AsyncGenerator<Output> {
  const response = toWatchResponse(replica, message);
  const fragmentBytes = limits.requestBytesMax + fragmentSlackBytes;
  const shouldFragment = message.fragment && message.sizeBytes >= fragmentBytes / 2;
  const work =
    message.shared !== undefined && message.events.length > ordinaryChangesMax ? hub.bulkWork : hub.streamWork;
  const parts = shouldFragment ? await feed.perform(fragments(response, fragmentBytes, work), work) : [response];
  for (const part of parts) {
    const chunks = [...(await feed.perform(encodeInChunks(part.events, work), work))];
    await feed.waitToSend(message.sizeBytes / parts.length);
    yield finish(part, chunks);
    chunks.length = 0;
    if (message.shared !== undefined) part.events = [];
  }
  message.events = [];
  message.shared = undefined;
}

/** Handles the client's requests. Watchers stay active after the client half-closes the stream. */
async function readRequests(requests: AsyncIterable<WatchRequest>, feed: WatchFeed, call: Requester): Promise<void> {
  try {
    for await (const { requestUnion } of requests) {
      await feed.waitForCapacity();
      await handle(feed, requestUnion, call);
    }
  } catch (error) {
    feed.fail(error);
  }
}

/**
 * Handles one request. Checks `feed.closed` after every wait, because a watcher created on a closed feed would never be removed from the
 * hub.
 */
async function handle(feed: WatchFeed, request: WatchRequest["requestUnion"], call: Requester): Promise<void> {
  const { stream } = feed;
  if (feed.closed) return;
  switch (request?.$case) {
    case "createRequest":
      return create(feed, request.value, call);
    case "cancelRequest":
      return stream.cancel(request.value.watchId);
    case "progressRequest":
      return stream.requestProgress();
    case undefined:
      return;
  }
}

interface Requester {
  readonly guard: GuardedDependencies["guard"];
  readonly context: CallContext;
}

/** Creates a watcher if the caller has the permission and is within its limits. Otherwise only this watch is refused, not its stream. */
async function create(feed: WatchFeed, request: WatchCreateRequest, { guard, context }: Requester): Promise<void> {
  const { account } = context;
  // The interval would not do for the permission check: it does not distinguish a single key from a range that contains one key.
  const range = { key: startKey(request), rangeEnd: request.rangeEnd };
  try {
    const permission = await guard.watcher(context, range);
    const admitted = account?.admit(context);
    if (admitted !== undefined) await admitted;
    const reclaimed = account?.reclaimWatches();
    if (reclaimed !== undefined) await reclaimed;
    if (feed.closed) return;
    const onEnd = account?.addWatch();
    if (account !== undefined && onEnd === undefined) throw new WireError(status.TooManyRequests);
    account?.watchRequested(range, Code.OK);
    feed.stream.create(toWatchOptions(request, permission, onEnd));
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    // etcd's client recognises the error of a limit only by its exact text.
    const reason = error.message === status.TooManyRequests.message ? error.message : denialReason(error);
    account?.watchRequested(range, error.code);
    if (!feed.closed) feed.stream.deny(reason);
  }
}

/** Go's names for the status codes that can deny a watch. */
const goCodeNames = new Map<Code, string>([
  [Code.PERMISSION_DENIED, "PermissionDenied"],
  [Code.UNAUTHENTICATED, "Unauthenticated"],
  [Code.INVALID_ARGUMENT, "InvalidArgument"],
]);

/** Returns the message in Go's format of an error that denies a watch. Rethrows any other error. */
function denialReason(error: unknown): string {
  const name = error instanceof WireError ? goCodeNames.get(error.code) : undefined;
  if (!(error instanceof WireError) || name === undefined) throw error;
  return `rpc error: code = ${name} desc = ${error.message}`;
}

/** Returns the first key of the watched range. An empty key means the smallest possible key. */
function startKey({ key }: WatchCreateRequest): Uint8Array {
  return key.length === 0 ? Uint8Array.of(0) : key;
}

function toWatchOptions(
  request: WatchCreateRequest,
  permission: WatchPermission,
  onEnd: WatchOptions["onEnd"],
): WatchOptions {
  const { filters, prevKv, progressNotify, fragment, watchId, startRevision, rangeEnd } = request;
  const key = startKey(request);
  return {
    interval: rangeToInterval(key, rangeEnd),
    startRevision: safeRevision(startRevision),
    watchId,
    puts: !filters.includes(WatchCreateRequest_FilterType.NOPUT),
    deletes: !filters.includes(WatchCreateRequest_FilterType.NODELETE),
    previousKv: prevKv,
    progressNotify,
    fragment,
    permission,
    onEnd,
  };
}

/** Clamps a revision to the largest safe integer, which no store can reach. */
function safeRevision(revision: bigint): number {
  return revision > BigInt(Number.MAX_SAFE_INTEGER) ? Number.MAX_SAFE_INTEGER : Number(revision);
}

function toWatchResponse(replica: Replica, message: WatchMessage): WatchResponse {
  switch (message.kind) {
    case "created":
      return { ...emptyResponse(replica, message), created: true };
    case "refused":
      return refused(replica, message.revision, watchCancelReason[message.reason]);
    case "denied":
      return refused(replica, message.revision, message.reason);
    case "canceled":
      return { ...emptyResponse(replica, message), canceled: true };
    case "revoked":
      return { ...emptyResponse(replica, message), canceled: true, cancelReason: denialReason(message.error) };
    case "compacted": {
      const head = { watchId: message.watchId, revision: 0 };
      const compactRevision = BigInt(message.compactRevision);
      const cancelReason =
        message.notAdded === undefined ? "" : oversizedReason(message.compactRevision - 1, message.notAdded);
      return { ...emptyResponse(replica, head), canceled: true, compactRevision, cancelReason };
    }
    case "progress":
      return emptyResponse(replica, message);
    case "events":
      return { ...emptyResponse(replica, message), events: message.events };
  }
}

function oversizedReason(revision: number, notAdded: NotAdded): string {
  const others = notAdded === "blocked" ? " and the unsent events of other watches" : "";
  return `etcdserver: the events of revision ${revision}${others} exceed --max-txn-response-bytes; read the keys again, and watch from there`;
}

function refused(replica: Replica, revision: number, cancelReason: string): WatchResponse {
  return {
    ...emptyResponse(replica, { watchId: allWatchersId, revision }),
    created: true,
    canceled: true,
    cancelReason,
  };
}

function emptyResponse(replica: Replica, head: { readonly watchId: bigint; readonly revision: number }): WatchResponse {
  return {
    header: headerAt(replica, head.revision),
    watchId: head.watchId,
    created: false,
    canceled: false,
    compactRevision: 0n,
    cancelReason: "",
    fragment: false,
    events: [],
  };
}

/** Splits a response of `bytesMax` or more into fragments at event boundaries. A single event is never split. */
function* fragments(response: WatchResponse, bytesMax: number, budget: Budget): Work<readonly WatchResponse[]> {
  const parts: WatchResponse[] = [];
  const emptyBytes = WatchResponse.encode({ ...response, events: [], fragment: true }).finish().length;
  let batch: Event[] = [];
  let bytes = emptyBytes;
  for (const event of response.events) {
    const eventBytes = encodedBytes(event);
    if (batch.length > 0 && bytes + eventBytes >= bytesMax) {
      parts.push({ ...response, events: batch, fragment: true });
      batch = [];
      bytes = emptyBytes;
    }
    batch.push(event);
    bytes += eventBytes;
    if (budget.spend(costs.encodeEvent + costs.byte * eventBytes)) yield;
  }
  return [...parts, { ...response, events: batch, fragment: false }];
}

/** Returns the encoded size of an event, plus the maximum size of its protobuf tag (1 byte) and length prefix (5 bytes). */
function encodedBytes(event: Event): number {
  return encoded((writer) => Event.encode(event, writer)).length + 6;
}

/**
 * The error that ends watches while this member is paused for lack of disk space. Clients then resume on another member. The "no leader"
 * error is not used, because it permanently ends a watch in etcd's client.
 */
const suspended: WireStatus = {
  code: Code.UNAVAILABLE,
  message: "litecd: this member is paused because its disk is nearly full",
};

export interface WatchFeedOptions {
  readonly hub: WatchHub;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** The status to throw if the abort reason is not a WireError. */
  readonly abortStatus: WireStatus;
  /** Throws to end the feed. It is called before every message, and when the hub wakes all streams. */
  readonly check: () => void;
}

/** Wraps a stream of the watch hub as an async iterable, for the Watch, Lock and Election services. Call `close` when done. */
export class WatchFeed {
  readonly stream: WatchStream;
  closed = false;
  /** True while the stream waits for this member in {@link perform}, and so not for its client. */
  isPerforming = false;
  private readonly options: WatchFeedOptions;
  private readonly arrived = new WakeUp();
  private readonly taken = new WakeUp();
  private readonly stopListening: readonly (() => void)[];
  private failure: { readonly error: unknown } | undefined;

  constructor(options: WatchFeedOptions) {
    this.options = options;
    this.stream = options.hub.open(() => this.arrived.wake());
    const wake = (): void => {
      this.arrived.wake();
      this.taken.wake();
    };
    this.stopListening = [onAbort(options.signal, wake), options.hub.onSuspension(wake)];
  }

  /** Yields the stream's messages in order, until the signal aborts or {@link fail} is called. */
  async *messages(): AsyncGenerator<WatchMessage> {
    let stepped = false;
    for (;;) {
      this.throwIfEnded();
      const message = this.stream.take();
      if (message !== undefined) {
        this.taken.wake();
        yield message;
      } else if (this.stream.behind && !this.stream.catchingUp) {
        // The stream is catching up on past events. Run one step per event-loop iteration, so that a long catch-up does not block the loop.
        if (stepped) await yieldToEventLoop(this.options.clock);
        stepped = true;
        this.stream.catchUp((error) => this.fail(error));
      } else {
        await this.arrived.wait();
        stepped = false;
      }
    }
  }

  /**
   * Resolves when the response queue has capacity. The Watch service awaits this before it handles each request. That applies backpressure
   * to a client that sends requests but does not read responses.
   */
  async waitForCapacity(): Promise<void> {
    while (this.stream.full && !this.options.signal.aborted) await this.taken.wait();
  }

  /** Resolves in a time slice that has room for sending `bytes`. Rejects when the signal aborts. */
  async waitToSend(bytes: number): Promise<void> {
    const { sends } = this.options.hub;
    const cost = costs.byte * bytes;
    if (!sends.isIdle || sends.spend(cost)) await this.perform(spending(cost, sends), sends);
  }

  /** Runs a long job in time slices. Cancels the job and rejects when the signal aborts. */
  async perform<Result>(work: Work<Result>, queue: WorkQueue): Promise<Result> {
    const { signal, abortStatus } = this.options;
    let job: Work | undefined;
    let stopListening: (() => void) | undefined;
    this.isPerforming = true;
    try {
      return await new Promise((resolve, reject) => {
        stopListening = onAbort(signal, () => reject(abortErrorOr(signal, abortStatus)));
        job = settlePromise(work, resolve, reject);
        queue.add(job);
      });
    } finally {
      this.isPerforming = false;
      stopListening?.();
      if (job !== undefined) queue.remove(job);
    }
  }

  /** Makes {@link messages} throw this error. */
  fail(error: unknown): void {
    this.failure = { error };
    this.arrived.wake();
  }

  close(): void {
    this.closed = true;
    for (const stop of this.stopListening) stop();
    this.stream.close();
    this.taken.wake();
  }

  private throwIfEnded(): void {
    const { signal, abortStatus } = this.options;
    if (signal.aborted) throw abortErrorOr(signal, abortStatus);
    if (this.failure !== undefined) throw this.failure.error;
    if (this.options.hub.suspended) throw new WireError(suspended);
    this.options.check();
  }
}

function* spending(cost: number, budget: Budget): Work {
  if (budget.spend(cost)) yield;
}

function* settlePromise<Result>(
  work: Work<Result>,
  resolve: (result: Result) => void,
  reject: (error: unknown) => void,
): Work {
  try {
    resolve(yield* work);
  } catch (error) {
    reject(error);
  }
}
