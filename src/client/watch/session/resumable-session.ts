/**
 * `WatchSession` holds the state of one watch, which survives reconnecting and moving to another stream. For a watch without a start
 * revision, the session first reads the store's current revision. After a reconnect, the session resumes after the last delivered event.
 * See ../typed-watch.ts for an overview.
 */

import type * as rpc from "../../../../proto/gen/etcd/rpc.js";
import type { WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { Code, type StatusName, status } from "../../../../proto/status.js";
import { onAbort } from "../../../base/async/abort.js";
import { after, type Timer } from "../../../base/async/timers.js";
import { errorMessage } from "../../../base/error-values.js";
import { abortedByCaller } from "../../calls/call-errors.js";
import type { CallOptions } from "../../calls/options.js";
import type { Calls } from "../../calls/send-rpc.js";
import { Outage } from "../../diagnostics.js";
import {
  CompactedError,
  EtcdError,
  HistoryReplacedError,
  isEtcdError,
  type SlowConsumerError,
  statusName,
} from "../../errors.js";
import type { WatchStream } from "../stream/reconnecting-stream.js";
import { broadcastId, type Coverage } from "../stream/responses.js";
import { historyBefore, type ObservedHistory } from "../stream/restore-detection.js";
import { getWatchPool, type WatchPool } from "../stream/stream-pool.js";
import type { ReadRange, StreamOptions, Watcher } from "../stream/watcher-interface.js";
import type { WatchState } from "../types.js";
import { EventBuffer } from "./event-buffer.js";
import { progressMessage, ResumePosition } from "./resume-position.js";

export interface SessionOptions extends CallOptions {
  readonly maxDisconnectedMs?: number | undefined;
  /** Maximum number of events buffered for the reader. */
  readonly highWaterMark?: number | undefined;
  readonly overflow?: "pause" | "error" | undefined;
  /** Whether to request progress periodically and deliver the responses. */
  readonly reportsProgress?: boolean | undefined;
  /** "own": use a dedicated stream with server-assigned watch ids, as etcd's tools do. */
  readonly stream?: "shared" | "own" | undefined;
  /**
   * Which messages to deliver.
   *
   * - "everything": events, progress responses, the first `created` response, and a final `canceled` response.
   * - "events": only events and, if requested, progress. A cancellation is reported as an error.
   */
  readonly deliver: "everything" | "events";
}

/** Default limit on the number of buffered events. */
export const highWaterMarkDefault = 4_096;
export const bufferBytesMax: number = 4 * 1024 * 1024;

export class WatchSession implements Watcher {
  /** Buffers the server's messages until the application reads them. A revision is never split across messages. */
  readonly buffer: EventBuffer;
  /** Resolves with the watch's first revision once a server has confirmed the watch. */
  readonly started: Promise<bigint>;
  state: WatchState = "starting";
  observed: ObservedHistory;
  isResuming = false;
  private readonly calls: Calls;
  private readonly pool: WatchPool;
  /** The wire request, including the namespace prefix. */
  private readonly create: rpc.WatchCreateRequest;
  private readonly options: SessionOptions;
  private readonly streamOptions: StreamOptions;
  private readonly disconnectTimer = new DisconnectTimer((error) => this.finish(error));
  private readonly progressWaiters = new ProgressWaiters();
  private readonly outage = new Outage();
  private readonly closer = new AbortController();
  private readonly running: Promise<void>;
  private readonly unlisten: (() => void)[] = [];
  private position: ResumePosition | undefined;
  /** If events were dropped because the reader was too slow, the revision of the first dropped event. */
  private droppedRevision: bigint | undefined;
  private stream: WatchStream | undefined;
  private kind: "shared" | "own";
  private confirmedOnce = false;
  private tokenRefused = false;
  /** The `progressFromRead` call in flight. */
  private progressRead: Promise<void> | undefined;
  private settleStarted: { resolve(revision: bigint): void; reject(error: unknown): void } = noopResolvers;

  constructor(calls: Calls, create: rpc.WatchCreateRequest, options: SessionOptions) {
    this.calls = calls;
    this.pool = getWatchPool(calls);
    this.create = calls.mapWatchRequest(create);
    this.options = options;
    const { target, requireLeader, metadata } = options;
    this.streamOptions = { target, requireLeader, metadata };
    this.kind = options.stream ?? "shared";
    this.observed = historyBefore(calls, create.startRevision);
    this.buffer = new EventBuffer({
      eventsMax: options.highWaterMark ?? highWaterMarkDefault,
      bytesMax: bufferBytesMax,
    });
    this.started = new Promise((resolve, reject) => {
      this.settleStarted = { resolve, reject };
    });
    // The buffer also reports failures, so callers need not await `started`.
    this.started.catch(() => {});
    this.disconnectTimer.begin(options.timeoutMs ?? options.maxDisconnectedMs);
    const { signal } = options;
    if (signal !== undefined) this.endWith(signal, () => this.finish(abortedByCaller("watch", signal.reason)));
    this.endWith(calls.context.closing, () => this.finish(undefined));
    this.running = this.start();
  }

  /** The first revision that the reader has not read. A new watch that starts at this revision misses no events. */
  get unreadRevision(): bigint {
    return this.buffer.oldestRevision ?? this.droppedRevision ?? this.position?.resume ?? this.create.startRevision;
  }

  get range(): ReadRange {
    return this.create;
  }

  get wantsProgress(): boolean {
    return this.isCatchingUp || this.progressWaiters.isWaitedFor || this.options.reportsProgress === true;
  }

  get isCatchingUp(): boolean {
    return this.state === "catching-up";
  }

  get serverMayBeSilent(): boolean {
    return this.position?.serverMayBeSilent === true;
  }

  /** Requests a progress message. While disconnected, the request is sent after reconnecting. */
  requestProgress(): void {
    this.progressWaiters.addRequest();
    // On a dedicated stream, no other watcher can delay the response.
    if (this.kind === "shared" && this.stream?.mayDelayProgress(this) === true) this.moveToDedicatedStream();
    else this.stream?.requestProgress();
    if (this.serverMayBeSilent) this.progressRead ??= this.progressFromRead();
  }

  /** Resolves with the next progress revision, or with undefined on timeout or if the session ends. */
  progress(withinMs: number): Promise<bigint | undefined> {
    return this.progressWaiters.next(withinMs);
  }

  async close(): Promise<void> {
    this.finish(undefined);
    await this.running;
    await this.progressRead;
  }

  createRequest(): rpc.WatchCreateRequest {
    const startRevision = this.position?.beginStream() ?? this.create.startRevision;
    return { ...this.create, startRevision };
  }

  confirmed(response: rpc.WatchResponse): void {
    const { position } = this;
    if (position === undefined) return;
    const revision = response.header?.revision ?? 0n;
    position.created(revision);
    this.isResuming = false;
    this.disconnectTimer.end();
    this.outage.end(position.resume);
    this.tokenRefused = false;
    this.state = position.resume > revision ? "live" : "catching-up";
    if (!this.confirmedOnce) {
      this.confirmedOnce = true;
      this.settleStarted.resolve(position.first);
      if (this.options.deliver === "everything") this.buffer.push(response);
    }
    // While any watcher on a stream waits for a future start revision, the server sends no progress on that stream. Move this watcher to a
    // dedicated stream, so that the other watchers still get progress.
    if (this.startsInFuture(revision)) this.moveToDedicatedStream();
    else if (this.progressWaiters.isWaitedFor) this.stream?.requestProgress();
  }

  receive(response: rpc.WatchResponse, coverage: Coverage): void {
    const { position, buffer } = this;
    if (position === undefined) return;
    const newEvents = position.accept(response, coverage);
    if (response.events.length === 0) return this.onProgress(response, coverage);
    if (this.state !== "live" && position.caughtUpWith(response)) this.state = "live";
    if (newEvents === undefined) return;
    if (buffer.full && this.options.overflow === "error") return this.drop(position.slowConsumerError(newEvents));
    // A full buffer means that the reader is slow. Move the watch to a dedicated stream, where backpressure does not block other watchers.
    if (buffer.full) this.moveToDedicatedStream();
    this.calls.mapWatchResponse(newEvents);
    buffer.push(newEvents);
  }

  canceled(response: rpc.WatchResponse): void {
    const { stream } = this;
    if (stream !== undefined) this.observed = stream.seen;
    this.stream = undefined;
    if (this.position?.isHarmlessCompaction(response) === true) return this.joinStream();
    // Retry once with a new token. A second consecutive rejection is final.
    if (refusedForToken(response) && this.calls.context.credentials.canRefresh && !this.tokenRefused) {
      this.tokenRefused = true;
      stream?.dropToken();
      return this.joinStream();
    }
    const resume = this.position?.resume ?? this.create.startRevision;
    const error = cancellationError(response, resume, stream?.endpoint);
    if (this.options.deliver === "events") return this.finish(error);
    this.buffer.push(response);
    this.finish(undefined, error);
  }

  detached(cause: unknown): void {
    if (this.state === "closed") return;
    this.isResuming = true;
    if (this.state !== "stale") this.state = "disconnected";
    this.disconnectTimer.failed(cause, this.stream?.endpoint);
    if (!this.confirmedOnce) return;
    this.outage.begin();
    this.disconnectTimer.begin(this.options.maxDisconnectedMs);
  }

  historyReplaced(revision: bigint): void {
    const resumeRevision = this.position?.resume ?? this.create.startRevision;
    this.finish(new HistoryReplacedError({ revision, resumeRevision }, this.stream?.endpoint));
  }

  stale(): void {
    this.state = "stale";
  }

  failed(error: unknown): void {
    this.stream = undefined;
    this.finish(error);
  }

  waitForCapacity(): Promise<void> | undefined {
    return this.buffer.full && this.options.overflow !== "error" ? this.buffer.waitForCapacity() : undefined;
  }

  observeRevision(revision: bigint): void {
    this.position?.observeRevision(revision);
  }

  /** Ends the watch when the signal aborts. Adds no listener if the watch has already ended. */
  private endWith(signal: AbortSignal, end: () => void): void {
    if (this.state !== "closed") this.unlisten.push(onAbort(signal, end));
  }

  private async start(): Promise<void> {
    try {
      assertFits(this.create, this.calls.context.settings.requestBytesMax);
      this.position = await this.initialPosition();
      if (this.state !== "closed") this.joinStream();
    } catch (error) {
      this.finish(error);
    }
  }

  /**
   * Returns the position at which the watch starts. Without a start revision, the watch starts right after the store's current revision.
   */
  private async initialPosition(): Promise<ResumePosition> {
    const { startRevision, progressNotify } = this.create;
    if (startRevision !== 0n) return new ResumePosition(startRevision);
    for (;;) {
      try {
        const header = await this.pool.now(this.create, this.streamOptions, this.closer.signal);
        // The user has no permission to read the range, so the watch will fail too. Send the watch anyway, to get the server's own error.
        if (header === undefined) return new ResumePosition(0n);
        this.observed = historyBefore(this.calls, header.revision + 1n);
        this.observed.observeRevision(header.revision);
        return new ResumePosition(header.revision + 1n, progressNotify ? "early" : "exactly");
      } catch (error) {
        // Retry indefinitely: `disconnectTimer` enforces the limit.
        if (!isEtcdError(error) || !error.retryable || this.closer.signal.aborted) throw error;
        this.state = "disconnected";
        this.disconnectTimer.failed(error.cause ?? error, error.endpoint);
      }
    }
  }

  private joinStream(): void {
    this.stream = this.pool.assign(this, this.kind, this.streamOptions);
  }

  /** Moves the watch to a dedicated stream. */
  private moveToDedicatedStream(): void {
    if (this.kind === "own" || this.state === "closed") return;
    this.kind = "own";
    if (this.stream?.reserve(this) === true) return;
    if (this.stream !== undefined) this.observed = this.stream.seen;
    this.stream?.remove(this);
    this.state = "catching-up";
    this.joinStream();
  }

  private drop(error: SlowConsumerError): void {
    this.droppedRevision = error.resumeRevision;
    this.finish(error);
  }

  private startsInFuture(revision: bigint): boolean {
    const { startRevision } = this.create;
    return startRevision > revision + 1n && this.position?.resume === startRevision;
  }

  private onProgress(progress: rpc.WatchResponse, coverage: Coverage): void {
    if (coverage === "unclear") return;
    const response = this.position?.clampProgress(progress) ?? progress;
    this.state = "live";
    const { deliver, reportsProgress } = this.options;
    const wasRequested = this.progressWaiters.resolveAll(response.header?.revision ?? 0n);
    const wanted =
      reportsProgress === true || (deliver === "everything" && (wasRequested || response.watchId !== broadcastId));
    if (!wanted) return;
    if (deliver === "everything") this.buffer.push(response);
    else this.buffer.pushProgress(response);
  }

  /**
   * Reads the store's revision and reports it as a progress message. This is needed because a server ignores progress requests until its
   * store reaches the watch's start revision. A failed read is ignored, since the watch's own stream reports errors.
   */
  private async progressFromRead(): Promise<void> {
    const header = await this.pool.now(this.create, this.streamOptions, this.closer.signal).catch(() => undefined);
    this.progressRead = undefined;
    if (header === undefined || this.position === undefined || header.revision >= this.position.resume) return;
    this.onProgress(progressMessage(header), "covered");
  }

  /**
   * Ends the watch. `failure` is the error for the reader. It is undefined if the watch was closed normally, or if the reader has already
   * received a `canceled` message.
   */
  private finish(failure: unknown, reason: unknown = failure ?? new Error("the watch has ended")): void {
    if (this.state === "closed") return;
    this.state = "closed";
    this.disconnectTimer.end();
    for (const each of this.unlisten.splice(0)) each();
    this.closer.abort();
    this.stream?.remove(this);
    this.stream = undefined;
    this.settleStarted.reject(reason);
    this.progressWaiters.close();
    if (failure === undefined) this.buffer.end();
    else this.buffer.fail(failure);
  }
}

const noopResolvers = { resolve: (): void => {}, reject: (): void => {} };

/** Upper bound for the encoded fields of a create request other than its keys. */
const createOverheadBytes = 48;

/** A request that the transport refuses to send would end the stream, and with it the other watches. */
function assertFits({ key, rangeEnd }: rpc.WatchCreateRequest, bytesMax: number): void {
  const bytes = key.length + rangeEnd.length + createOverheadBytes;
  if (bytes <= bytesMax) return;
  throw new EtcdError(`watch: the request needs ${bytes} bytes, but the client option requestBytesMax is ${bytesMax}`, {
    code: "RequestTooLarge",
    grpcStatus: Code.RESOURCE_EXHAUSTED,
    outcome: "not-applied",
  });
}

/** A failed attempt to reach a server. */
interface Failure {
  readonly cause: unknown;
  readonly endpoint: string | undefined;
}

/** Ends a watch that has been disconnected for too long. */
class DisconnectTimer {
  /** The last failure, for the error message. */
  private failure: Failure | undefined;
  private readonly onTimeout: (error: EtcdError) => void;
  private timer: Timer | undefined;

  constructor(onTimeout: (error: EtcdError) => void) {
    this.onTimeout = onTimeout;
  }

  failed(cause: unknown, endpoint: string | undefined): void {
    this.failure = { cause, endpoint };
  }

  /** Starts the timer unless it is already running. An undefined or infinite `limitMs` means no limit. */
  begin(limitMs: number | undefined): void {
    if (limitMs === undefined || this.timer !== undefined) return;
    this.timer = after(limitMs, () => this.onTimeout(disconnectTimeoutError(limitMs, this.failure)));
  }

  /** Stops the timer, because the watch is connected or has ended. */
  end(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.failure = undefined;
  }
}

function disconnectTimeoutError(limitMs: number, failure: Failure | undefined): EtcdError {
  const where = failure?.endpoint === undefined ? "" : ` (${failure.endpoint}: ${errorMessage(failure.cause)})`;
  return new EtcdError(`watch timed out after ${limitMs} ms without a working connection to a server${where}`, {
    code: "TimedOut",
    grpcStatus: Code.DEADLINE_EXCEEDED,
    outcome: "not-applied",
    retryable: true,
    ...failure,
  });
}

/** The callers that are waiting for a progress response. */
class ProgressWaiters {
  private readonly waiters = new Set<(revision: bigint | undefined) => void>();
  /** Number of outstanding progress requests. */
  private outstandingRequests = 0;

  /** True while a response is expected. */
  get isWaitedFor(): boolean {
    return this.outstandingRequests > 0 || this.waiters.size > 0;
  }

  addRequest(): void {
    this.outstandingRequests++;
  }

  /** Resolves with the next progress revision, or with undefined on timeout or if the watch ends. */
  next(withinMs: number): Promise<bigint | undefined> {
    return new Promise((resolve) => {
      const done = (revision: bigint | undefined): void => {
        clearTimeout(timer);
        this.waiters.delete(done);
        resolve(revision);
      };
      const timer = setTimeout(() => done(undefined), withinMs);
      this.waiters.add(done);
    });
  }

  /** Resolves all waiters with `revision`. Returns whether a request was outstanding. */
  resolveAll(revision: bigint): boolean {
    const wasRequested = this.outstandingRequests > 0;
    this.outstandingRequests = this.waiters.size > 0 ? 0 : Math.max(0, this.outstandingRequests - 1);
    for (const waiter of this.waiters) waiter(revision);
    return wasRequested;
  }

  close(): void {
    for (const waiter of this.waiters) waiter(undefined);
  }
}

const tokenRefusals: ReadonlySet<StatusName> = new Set(["InvalidAuthToken", "AuthOldRevision", "UserEmpty"]);

/** Extracts the status message from a cancel reason such as `rpc error: code = X desc = text`. */
export function cancelText(reason: string): string {
  return /^rpc error: code = \w+ desc = (.*)$/s.exec(reason)?.[1] ?? reason;
}

/** True if the watch was rejected because of its token, which may have expired while the watch was disconnected. */
export function refusedForToken(response: WatchResponse): boolean {
  const name = statusName(cancelText(response.cancelReason));
  // etcd before 3.4.22 and 3.5.6 reports an expired token as a missing permission. Only those versions reject a watch with its own id.
  if (name === "PermissionDenied") return response.created && response.watchId !== broadcastId;
  return name !== undefined && tokenRefusals.has(name);
}

/** Returns the error for a watch that `endpoint` cancelled permanently. `resumeRevision` is the next revision that the watch needed. */
export function cancellationError(response: WatchResponse, resumeRevision: bigint, endpoint?: string): EtcdError {
  const { compactRevision, cancelReason } = response;
  const where = { endpoint, attempts: 1 };
  const text = cancelText(cancelReason);
  const name = statusName(text);
  if (compactRevision > 0n || name === "Compacted") {
    return new CompactedError(
      { compactRevision, resumeRevision },
      text === "" ? where : { ...where, serverMessage: text },
    );
  }
  return new EtcdError(text === "" ? "the server canceled the watch" : `the server rejected the watch: ${text}`, {
    code: name ?? "Other",
    grpcStatus: name === undefined ? Code.CANCELLED : status[name].code,
    outcome: "not-applied",
    serverMessage: text,
    ...where,
  });
}
