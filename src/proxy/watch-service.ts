/**
 * The proxy's Watch service. Each client stream has its own watch ids, start revisions and progress. Events come from feeds, which are
 * upstream watches that many clients can share.
 */
import { encoded } from "../../proto/encoded.js";
import { ResponseHeader, type WatchCreateRequest, type WatchRequest, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { status, watchCancelReason } from "../../proto/status.js";
import { onAbort } from "../base/async/abort.js";
import { abortErrorOr } from "../base/async/cancellation.js";
import { after } from "../base/async/timers.js";
import { WakeUp } from "../base/async/wake-up.js";
import { prefixWatch } from "../client/kv/namespace.js";
import type { Logger } from "../runtime/logger.js";
import { type CallContext, type Duplex, Encoded } from "../serving/grpc/handler-types.js";
import type { Counter } from "../serving/metrics/instruments.js";
import { allWatchersId } from "../serving/watch-events.js";
import { type Caller, getCaller, getForwardableMetadata, unavailable } from "./caller-metadata.js";
import type { Reservation } from "./large-batches.js";
import { type Batch, type Shape, toShape } from "./upstream-watch.js";
import { type Feeds, Subscription, type WatchUpdate } from "./watch-coalescing.js";
import { WatchMemory } from "./watch-memory.js";

export interface WatchOptions {
  readonly feeds: Feeds;
  readonly logger: Logger;
  /** Counts events that were delivered to additional watchers from a shared feed. */
  readonly sharedEvents: Counter;
  /** Memory use by remote address, for each connection that has a watch stream. */
  readonly memoryByConnection: Map<string, WatchMemory>;
}

const tooManyWatchesReason =
  "litecd grpc-proxy: this connection has too many watches; cancel some, or open another connection";
const possibleRestoreMessage =
  "the watch cannot start: the cluster was unreachable, and may have been restored from a backup";
/** Maximum queued responses before the stream stops reading requests. */
const queuedResponsesMax = 128;
/** Maximum time to hold back events while a progress request waits for all of the stream's feeds to respond. */
const holdMsMax = 250;
/** Large messages are written in chunks, so that a slow reader can be distinguished from one that has stopped. */
const chunkBytesMax = 128 << 10;

type OutgoingResponse = WatchResponse | Encoded;

export function createWatch(options: WatchOptions): Duplex<WatchRequest, OutgoingResponse> {
  return (requests, context) => new ClientStream(options, context).responses(requests);
}

interface Watcher {
  readonly id: bigint;
  readonly shape: Shape;
  /** The encoded `watch_id` field. */
  readonly idField: Uint8Array;
  /**
   * Undefined after the watch was ended by a compaction error. As in etcd, the watch id stays in use until the client cancels the watch.
   */
  subscription: Subscription | undefined;
}

class ClientStream {
  private readonly shared: WatchOptions;
  private readonly context: CallContext;
  private readonly caller: Caller;
  private readonly memory: WatchMemory;
  private readonly watchers = new Map<bigint, Watcher>();
  /** Watchers that may have updates, served round-robin. */
  private readonly ready = new Set<Watcher>();
  private readonly queue: OutgoingResponse[] = [];
  /** For each unsent message of a large batch, the function that frees it. */
  private readonly releases = new Map<OutgoingResponse, () => void>();
  private readonly arrived = new WakeUp();
  private readonly taken = new WakeUp();
  private header: ResponseHeader | undefined;
  private nextId = 0n;
  /** The highest revision sent so far, in an event or as progress. `limit` is the highest revision that may currently be sent. */
  private highest = 0;
  private limit = Infinity;
  private isProgressDue = false;
  private failure: { readonly error: unknown } | undefined;
  private isOver = false;
  /** Whether an outage delayed one of this stream's requests. Later requests may have been queued behind that request. */
  private wasDelayedByOutage = false;

  constructor(shared: WatchOptions, context: CallContext) {
    this.shared = shared;
    this.context = context;
    this.caller = getCaller(context);
    this.memory = shared.memoryByConnection.get(context.remote) ?? new WatchMemory();
  }

  async *responses(requests: AsyncIterable<WatchRequest>): AsyncGenerator<OutgoingResponse> {
    const { signal, remote } = this.context;
    this.shared.memoryByConnection.set(remote, this.memory);
    this.memory.countStream(1);
    const stopListening = onAbort(signal, () => this.fail(abortErrorOr(signal, status.WatchCanceled)));
    // If the client requires a leader, end its stream when no member is reachable. The client can then resume on this proxy or on another
    // endpoint.
    const stopMonitoring =
      getForwardableMetadata(this.context)["hasleader"] === "true"
        ? this.shared.feeds.members.onAllUnreachable(() => this.fail(unavailable("no member is reachable")))
        : undefined;
    this.read(requests).catch((error: unknown) => this.fail(error));
    try {
      for (;;) {
        if (this.queue.length === 0 && this.failure === undefined) this.queueNextUpdate();
        const response = this.queue.shift();
        if (response !== undefined) {
          this.taken.wake();
          yield response;
          this.releases.get(response)?.();
        } else if (this.failure === undefined) await this.arrived.wait();
        else throw this.failure.error;
      }
    } finally {
      stopListening();
      stopMonitoring?.();
      this.isOver = true;
      for (const release of this.releases.values()) release();
      for (const watcher of this.watchers.values()) this.remove(watcher);
      this.memory.countStream(-1);
      if (this.memory.bytes === 0) this.shared.memoryByConnection.delete(remote);
      this.taken.wake();
    }
  }

  private fail(error: unknown): void {
    this.failure ??= { error };
    this.arrived.wake();
  }

  private send(response: Partial<WatchResponse>): void {
    this.queue.push({ ...emptyResponse, ...response });
    this.arrived.wake();
  }

  /** Handles requests sequentially, to keep the responses in order. The watchers continue after the client half-closes the stream. */
  private async read(requests: AsyncIterable<WatchRequest>): Promise<void> {
    for await (const { requestUnion: request } of requests) {
      if (request?.$case === "createRequest") await this.create(request.value);
      else if (request?.$case === "cancelRequest") this.cancel(request.value.watchId);
      else if (request?.$case === "progressRequest") await this.trackOutage(() => this.requestProgress());
      while (!this.isOver && (this.queue.length >= queuedResponsesMax || this.isProgressDue)) await this.taken.wait();
      if (this.isOver) return;
    }
  }

  private async trackOutage<Result>(work: () => Promise<Result>): Promise<Result> {
    const startedMs = performance.now();
    const result = await work();
    this.wasDelayedByOutage ||= this.shared.feeds.members.hadOutageSince(startedMs);
    return result;
  }

  private async create(request: WatchCreateRequest): Promise<void> {
    const { feeds } = this.shared;
    const { caller } = this;
    const shape = toShape(feeds.namespace.length === 0 ? request : prefixWatch(request, feeds.namespace), caller);
    // Check the memory limit before `feeds.check`, which opens a feed. `rejectionReason` checks the limit again afterwards.
    if (!this.memory.fits(shape)) return this.refuse(tooManyWatchesReason);
    const response = await this.trackOutage(() => feeds.check(shape, caller, request.startRevision));
    // The cluster may have been restored during the outage, so the client must check its history and may need a new token. Confirm no
    // watch first: etcd's Go client would resume it at the revision of the confirmation, and so repeat that revision's events.
    if (this.wasDelayedByOutage) throw unavailable(possibleRestoreMessage);
    const { header } = response;
    this.header = header;
    if (response.canceled) return this.send(response);
    if (request.startRevision < -1n) {
      // Old etcd versions accept a start revision below -1. The SDK creates such watches to verify progress notifications (see
      // client/watch/stream/progress-verification.ts). Reject the watch, so that the SDK skips this verification for the proxy.
      return this.refuse(status.Compacted.message);
    }
    const revision = Number(header?.revision ?? 0n);
    const start = request.startRevision < 0n ? 1 : Number(request.startRevision);
    const mayShare = start === 0 || start > revision || (await feeds.mayShare(shape, caller, start));
    if (this.isOver) return;
    const cancelReason = this.rejectionReason(request.watchId, shape);
    if (cancelReason !== undefined) return this.refuse(cancelReason);
    const watcher = this.add(request.watchId === 0n ? this.nextFreeId() : request.watchId, shape);
    const { progressNotify } = request;
    const onUpdate = (): void => this.wake(watcher);
    this.send({ header, watchId: watcher.id, created: true });
    watcher.subscription = new Subscription(feeds, {
      shape,
      caller,
      start,
      revision,
      progressNotify,
      mayShare,
      servesClient: true,
      memory: this.memory,
      onUpdate,
    });
    onUpdate();
  }

  private rejectionReason(id: bigint, shape: Shape): string | undefined {
    if (id === allWatchersId || (id !== 0n && this.watchers.has(id))) return watchCancelReason.duplicateId;
    return this.memory.fits(shape) ? undefined : tooManyWatchesReason;
  }

  private refuse(cancelReason: string): void {
    const header = this.header ?? this.shared.feeds.members.header ?? ResponseHeader.create();
    this.send({ header, watchId: allWatchersId, created: true, canceled: true, cancelReason });
  }

  /** Returns the next id, skipping ids that the client chose. Generated ids are never reused. */
  private nextFreeId(): bigint {
    while (this.watchers.has(this.nextId)) this.nextId += 1n;
    return this.nextId++;
  }

  private add(id: bigint, shape: Shape): Watcher {
    const watcher = { id, shape, idField: encodeFields({ watchId: id }), subscription: undefined };
    this.watchers.set(id, watcher);
    this.memory.countWatcher(shape, 1);
    return watcher;
  }

  private remove(watcher: Watcher): void {
    watcher.subscription?.close();
    this.watchers.delete(watcher.id);
    this.ready.delete(watcher);
    this.memory.countWatcher(watcher.shape, -1);
  }

  private cancel(watchId: bigint): void {
    const watcher = this.watchers.get(watchId);
    if (watcher === undefined) return;
    const headers = [this.header, watcher.subscription?.feed.header, this.shared.feeds.members.header];
    const header = headers.reduce((one, other) => ((other?.revision ?? 0n) > (one?.revision ?? 0n) ? other : one));
    this.remove(watcher);
    this.send({ header, watchId, canceled: true });
  }

  private wake(watcher: Watcher): void {
    this.ready.add(watcher);
    this.arrived.wake();
  }

  private subscriptions(): readonly Subscription[] {
    return [...this.watchers.values()].flatMap(({ subscription }) => subscription ?? []);
  }

  /**
   * Handles a progress request. A client resumes its watches after the revision in a progress notification. So every watcher must have
   * reached that revision, and no event with a higher revision may have been sent yet. Feeds advance independently, so events are held back
   * until all feeds have responded. As in etcd, the request may get no response.
   */
  private async requestProgress(): Promise<void> {
    const feeds = new Set(this.subscriptions().map(({ feed }) => feed));
    if (feeds.size === 0) return;
    if (feeds.size > 1) this.holdAbove(this.highest);
    const timer = after(holdMsMax, () => this.holdAbove(Infinity));
    const responded = await Promise.all([...feeds].map((feed) => feed.progress()));
    timer.cancel();
    const subscriptions = this.subscriptions();
    const revision = subscriptions.reduce((lowest, { feed }) => Math.min(lowest, feed.through), Infinity);
    const canReport = subscriptions.length > 0 && revision >= this.highest && !responded.includes(false);
    this.isProgressDue = canReport;
    this.holdAbove(canReport ? revision : Infinity);
  }

  private holdAbove(revision: number): void {
    this.limit = revision;
    for (const watcher of this.watchers.values()) this.ready.add(watcher);
    this.arrived.wake();
  }

  /** Queues the next update, if there is one. */
  private queueNextUpdate(): void {
    for (const watcher of this.ready) {
      this.ready.delete(watcher);
      const update = watcher.subscription?.take(this.limit);
      if (update !== undefined) return this.deliver(watcher, update);
    }
    if (!this.isProgressDue) return;
    const revision = this.limit;
    const subscriptions = this.subscriptions();
    const header = headerAt(subscriptions[0]?.feed.header, revision);
    const isReached = subscriptions.every((subscription) => subscription.hasReached(revision));
    if (isReached && subscriptions.length > 0) this.send({ header, watchId: allWatchersId });
    this.isProgressDue = false;
    this.holdAbove(Infinity);
    this.taken.wake();
  }

  private deliver(watcher: Watcher, update: WatchUpdate): void {
    const { id: watchId, subscription } = watcher;
    switch (update.kind) {
      case "events":
        this.highest = Math.max(this.highest, update.batches.at(-1)?.last ?? 0);
        this.queueEvents(watcher, update.batches, update.header);
        this.ready.add(watcher);
        return;
      case "progress":
        this.highest = Math.max(this.highest, update.revision);
        return this.send({ header: headerAt(update.header, update.revision), watchId });
      case "compacted":
        subscription?.close();
        watcher.subscription = undefined;
        return this.send({ ...update.response, watchId });
      case "revoked":
        this.remove(watcher);
        return this.send({ ...update.response, watchId });
      case "failed":
        return this.fail(update.error);
    }
  }

  /**
   * Queues events for one watcher. Only the watch id differs between watchers, so they share the encoded header and events.
   */
  private queueEvents({ idField }: Watcher, batches: readonly Batch[], header: ResponseHeader | undefined): void {
    const head = headerField(header);
    for (const batch of batches) {
      if (!delivered.has(batch)) delivered.add(batch);
      else for (const { ends } of batch.parts) this.shared.sharedEvents.inc(ends.length);
    }
    const only = batches.length === 1 ? batches[0] : undefined;
    const parts = only?.parts.map(({ bytes }) => bytes) ?? [concatBatches(batches)];
    for (const [at, events] of parts.entries()) {
      const fields = at < parts.length - 1 ? [head, idField, fragmentField] : [head, idField];
      if (only?.reservation === undefined) this.queue.push(new Encoded([...fields, events]));
      else this.queueLarge(fields, events, only.reservation);
    }
  }

  private queueLarge(fields: readonly Uint8Array[], events: Uint8Array, reservation: Reservation): void {
    const { context, shared } = this;
    const chunks = [...fields];
    for (let at = 0; at < events.length; at += chunkBytesMax) chunks.push(events.subarray(at, at + chunkBytesMax));
    const message = new Encoded(chunks);
    const release = reservation.hold((unreadMsMax) => {
      if (context.resetIfUnread?.(unreadMsMax) === true)
        shared.logger.warn("reset a watch stream whose unread events blocked other watches", {
          remote: context.remote,
        });
    });
    this.queue.push(message);
    this.releases.set(message, () => {
      this.releases.delete(message);
      // V8 keeps the last values of a suspended function alive, so an idle stream would hold its last message.
      chunks.length = 0;
      release();
    });
  }
}

/** The result of the last `concatBatches` call. Watchers usually fall behind together, so consecutive calls often have the same batches. */
let lastJoined: { readonly batches: readonly Batch[]; readonly bytes: Uint8Array } | undefined;

/**
 * Concatenates the encoded batches into one buffer. Otherwise each batch would become a separate HTTP/2 frame, and many small frames are
 * slower for the client to process.
 */
function concatBatches(batches: readonly Batch[]): Uint8Array {
  const known = lastJoined?.batches;
  if (
    lastJoined === undefined ||
    known?.length !== batches.length ||
    known.some((batch, at) => batch !== batches[at])
  ) {
    lastJoined = { batches, bytes: Buffer.concat(batches.flatMap(({ parts }) => parts.map(({ bytes }) => bytes))) };
  }
  return lastJoined.bytes;
}

const emptyResponse = WatchResponse.create();
const fragmentField = encodeFields({ fragment: true });
const headerFields = new WeakMap<ResponseHeader, Uint8Array>();
/** Batches that have been sent to at least one client. */
const delivered = new WeakSet<Batch>();

function encodeFields(fields: Partial<WatchResponse>): Uint8Array {
  return Uint8Array.from(encoded((writer) => WatchResponse.encode({ ...emptyResponse, ...fields }, writer)));
}

function headerField(header: ResponseHeader = ResponseHeader.create()): Uint8Array {
  let field = headerFields.get(header);
  if (field === undefined) headerFields.set(header, (field = encodeFields({ header })));
  return field;
}

function headerAt(header: ResponseHeader | undefined, revision: number): ResponseHeader {
  return { ...(header ?? ResponseHeader.create()), revision: BigInt(revision) };
}
