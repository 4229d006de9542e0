/** A gRPC call on one HTTP/2 stream: the handler's context, incoming and outgoing messages, the deadline and the final status. */

import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import { timerMsMax } from "../../base/async/timers.js";
import { errorMessage, isError } from "../../base/error-values.js";
import { InvariantError } from "../../base/invariant.js";
import { type LargeRequests, largeRequestBytes } from "../../base/net/large-requests.js";
import {
  type Codec,
  encodeFrame,
  frameChunks,
  frameHeaderBytes,
  MessageReader,
  okStatus,
  parseMetadata,
  parseTimeoutMs,
  responseFields,
  statusFields,
} from "../../grpc/frames.js";
import type { ParsedHeaders } from "../../http2/headers.js";
import type { OutgoingBytes } from "../../http2/outgoing-bytes.js";
import { errorCode } from "../../http2/protocol.js";
import type { Stream, StreamListener } from "../../http2/stream.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { CallAccount, ConnectionAccount } from "./accounts.js";
import type { ConnectionLoad } from "./connection-memory-limits.js";
import { type CallContext, Encoded, proxyClientKey } from "./handler-types.js";
import type { CallMetrics, MethodCounts } from "./metrics.js";
import type { Method } from "./types.js";

/**
 * The stream operations that a call uses. For a gRPC call, an HTTP/2 stream implements them. The JSON gateway supplies its own
 * implementation, so that gateway calls get the same checks, metrics and limits as gRPC calls.
 */
export type CallStream = Pick<
  Stream,
  "isOver" | "hasBackpressure" | "listen" | "pause" | "resume" | "respond" | "write" | "end" | "reset"
>;

/** A new stream and its request headers. */
export interface IncomingStream extends ParsedHeaders {
  readonly stream: CallStream;
}

/** Consumes the client's messages. */
export interface Receiver {
  /** Handles a complete message. Throwing a WireError fails the call. */
  message(bytes: Uint8Array): void;
  /** Called when the client half-closes the stream, possibly in the middle of a message. */
  end(where: "between messages" | "within a message"): void;
  /** Called when the call is aborted. */
  abort(reason: WireError): void;
}

/**
 * Responses of at least this size count against the connection's memory limit. Smaller responses are not counted, because the limit on
 * concurrent calls already bounds their total size.
 */
const largeResponseBytes = 4 * 1024;

/**
 * Extra time after the client's deadline before the server ends a call, so that the client's own timer fires first. If etcd's Go client
 * receives DEADLINE_EXCEEDED before its timer fires, it retries a write that may have been applied. The client's timer can be late on a
 * busy machine, and its clock can run slower than the server's.
 */
const graceMs = (timeoutMs: number): number => 50 + timeoutMs / 1000;

export class Call implements CallContext, StreamListener {
  readonly account: CallAccount | undefined;
  private readonly incoming: IncomingStream;
  private readonly host: CallHost;
  private readonly method: Method;
  private readonly counts: MethodCounts;
  private readonly reader: MessageReader;
  private readonly startedMs: number;
  private receiver: Receiver | undefined;
  private knownMetadata: ReadonlyMap<string, readonly string[]> | undefined;
  private controller: AbortController | undefined;
  private abortReason: WireError | undefined;
  private cancelDeadline: (() => void) | undefined;
  /**
   * Request bytes of this call that count against the connection's memory limit. `waitingBytes` is the part that belongs to a queued
   * request.
   */
  private chargedBytes = 0;
  private waitingBytes = 0;
  private wasDequeued = false;
  private isLarge = false;
  private hasLargeHandler = false;
  private whenDrained: (() => void) | undefined;
  /** When a large response, or a chunk of it, was last queued or sent. */
  private movedMs = 0;
  private responding = false;
  /** Whether the handler has paused delivery of requests. */
  private isPaused = false;
  private hasEnded = false;

  constructor(incoming: IncomingStream, host: CallHost, method: Method) {
    this.incoming = incoming;
    this.host = host;
    this.method = method;
    const counts = host.options.metrics.of(method);
    this.counts = counts;
    const encoding = incoming.headers["grpc-encoding"];
    this.reader = new MessageReader({ encoding, bytesMax: host.options.messageBytesMax });
    this.startedMs = counts.handlingSeconds === undefined ? 0 : host.options.clock.monotonicMs();
    counts.started += 1;
    this.account = host.account?.begin(method.path, incoming.headers);
    host.callStarted(this);
  }

  /** Whether the call has a final status or the client has disconnected. */
  get finished(): boolean {
    return this.hasEnded;
  }

  /** Whether this is a streaming call, which may run indefinitely. */
  get streaming(): boolean {
    return this.method.kind !== "unary";
  }

  get metadata(): ReadonlyMap<string, readonly string[]> {
    this.knownMetadata ??= parseMetadata(this.incoming.rawHeaders);
    return this.knownMetadata;
  }

  /** Returns the first value of a metadata key. Avoids building the metadata map if the key is absent. */
  firstMetadata(key: string): string | undefined {
    return this.incoming.headers[key] === undefined ? undefined : this.metadata.get(key)?.[0];
  }

  get userAgent(): string {
    return this.incoming.headers["user-agent"] ?? "";
  }

  /** Created lazily, since most handlers never use the signal. */
  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController();
      if (this.abortReason !== undefined) this.controller.abort(this.abortReason);
    }
    return this.controller.signal;
  }

  get isAborted(): boolean {
    return this.abortReason !== undefined;
  }

  get remote(): string {
    return this.host.remote;
  }

  get certificateName(): string | undefined {
    return this.host.certificateName;
  }

  get access(): CallContext["access"] {
    return this.host.access;
  }

  /** Starts delivering the client's messages to `receiver`, and starts the deadline timer. */
  receive(receiver: Receiver): void {
    this.receiver = receiver;
    const { stream, headers } = this.incoming;
    stream.listen(this);
    const timeout = headers["grpc-timeout"];
    if (typeof timeout === "string") this.startDeadline(parseTimeoutMs(timeout) ?? timerMsMax);
  }

  onData(chunk: Buffer): void {
    if (this.hasEnded) return;
    this.reader.push(chunk);
    if (this.mayRead()) return this.deliver();
    this.pause();
    this.reader.detach();
  }

  onEnd(): void {
    if (!this.hasEnded) this.receiver?.end(this.reader.bufferedBytes === 0 ? "between messages" : "within a message");
  }

  onDrain(): void {
    this.whenDrained?.();
  }

  onClose(): void {
    if (this.hasEnded) return;
    this.settle(status.Canceled);
    this.notifyAborted(status.Canceled);
  }

  pause(): void {
    this.isPaused = true;
    this.incoming.stream.pause();
  }

  resume(): void {
    this.isPaused = false;
    // Deliver buffered requests before resuming the stream. A single frame may hold thousands of requests, and delivering them can pause
    // the call again.
    this.deliver();
    if (!this.isPaused) this.incoming.stream.resume();
  }

  /** Sends one message of a stream. Returns false under backpressure: await {@link drained} before sending the next. */
  send<Message>(codec: Codec<Message>, message: Message | Encoded): boolean {
    if (this.gone) return true;
    const frame = this.frame(codec, message);
    this.respond();
    return this.write(frame);
  }

  /** Resolves when more can be sent or the call has ended. */
  drained(): Promise<void> {
    if (this.hasEnded || !this.incoming.stream.hasBackpressure) return Promise.resolve();
    return new Promise((resolve) => {
      this.whenDrained = resolve;
    });
  }

  /** Sends the single response and ends the call with OK. */
  finishWith<Message>(codec: Codec<Message>, message: Message | Encoded): void {
    if (this.gone) return; // The call is counted as cancelled when its stream closes.
    const frame = this.frame(codec, message);
    this.respond();
    this.settle(okStatus);
    this.write(frame);
    this.incoming.stream.end(statusFields(okStatus));
  }

  /** Ends the call with a status. Does nothing if the call has already ended. */
  finish(wireStatus: WireStatus): void {
    if (this.hasEnded) return;
    this.settle(wireStatus);
    const { stream } = this.incoming;
    if (this.responding) stream.end(statusFields(wireStatus));
    else stream.respond([...responseFields, ...statusFields(wireStatus)], "end of stream");
  }

  /** Ends the call with an error. A WireError is sent unchanged; any other error is a server bug and becomes UNKNOWN. */
  fail(error: unknown): void {
    if (error instanceof WireError) return this.finish(error);
    if (error instanceof InvariantError) this.host.options.onFatal(error);
    this.host.options.logger.error("gRPC call failed with an unexpected error", {
      ...this.counts.labels,
      error: describe(error),
    });
    this.finish(unknownStatus(error));
  }

  /** Ends the call early and notifies the handler. */
  abort(wireStatus: WireStatus): void {
    if (this.hasEnded) return;
    this.finish(wireStatus);
    this.notifyAborted(wireStatus);
  }

  resetIfUnread(idleMs: number): boolean {
    const { stream } = this.incoming;
    if (this.gone || !stream.hasBackpressure || this.host.options.clock.monotonicMs() - this.movedMs < idleMs)
      return false;
    // etcd's clients resume a watch after this code.
    stream.reset(errorCode.internalError);
    return true;
  }

  /** Counts a handler as running. Call the returned function when the handler finishes. */
  trackHandler(): () => void {
    const done = this.host.load.trackHandler();
    if (!this.isLarge) return done;
    this.hasLargeHandler = true;
    return () => {
      done();
      this.hasLargeHandler = false;
      this.leaveIfDone();
    };
  }

  /** Whether a new request must wait because the client has too many unread responses. */
  get mustWait(): boolean {
    return this.host.load.full;
  }

  /** Queues a request of `requestBytes` bytes until the client has read its responses. Rejects if too many bytes are queued. */
  async waitForCapacity(requestBytes: number): Promise<void> {
    const { load } = this.host;
    this.waitingBytes = requestBytes;
    this.setChargedBytes(this.chargedBytes + requestBytes);
    await load.waitForCapacity();
    this.waitingBytes = 0;
    if (this.hasEnded) return load.next();
    this.setChargedBytes(this.chargedBytes - requestBytes);
    this.wasDequeued = true;
  }

  /** Returns false if the request is large and has to wait. Only KV calls are limited, because others, such as campaigns, may never end. */
  private mayRead(): boolean {
    const { largeRequests, options } = this.host;
    if (this.isLarge || largeRequests === undefined) return true;
    const sentBytes = this.reader.announcedBytes - frameHeaderBytes;
    // A short compressed request is looked at again when it is complete.
    const bytes = this.reader.inflatedBytes ?? (sentBytes < largeRequestBytes ? 0 : options.messageBytesMax);
    // An oversized request fails at once.
    if (bytes < largeRequestBytes || Math.max(bytes, sentBytes) > options.messageBytesMax) return true;
    if (this.streaming || !this.method.path.startsWith("/etcdserverpb.KV/")) return true;
    this.isLarge = true;
    const { token, authorization = "", [proxyClientKey]: connection = "" } = this.incoming.headers;
    return largeRequests.enter(this, bytes, { client: token ?? authorization, connection });
  }

  /** The handler of a cancelled call still holds its request, for example in the queue of writes. */
  private leaveIfDone(): void {
    if (this.isLarge && this.hasEnded && !this.hasLargeHandler) this.host.largeRequests?.leave(this);
  }

  private deliver(): void {
    if (this.hasEnded) return;
    const { reader } = this;
    try {
      for (let bytes = reader.next(); bytes !== undefined; bytes = this.isPaused ? undefined : reader.next()) {
        this.counts.received += 1;
        this.host.options.metrics.receivedBytes.inc(bytes.length);
        this.receiver?.message(bytes);
        if (this.hasEnded) return;
      }
      reader.detach();
      this.setChargedBytes(this.waitingBytes + reader.bufferedBytes);
    } catch (error) {
      this.host.options.metrics.countReceiveFailure(this.method);
      this.fail(error);
      this.notifyAborted(error instanceof WireError ? error : unknownStatus(error));
    }
  }

  private setChargedBytes(bytes: number): void {
    const more = bytes - this.chargedBytes;
    this.chargedBytes = bytes;
    if (more !== 0) this.host.load.chargeRequest(more);
  }

  /**
   * Counts a unary response against the connection's memory limit. A stream has its own backpressure, and its client may read on only after
   * another call has returned. Returns a callback to run when the response has been sent or dropped.
   */
  private trackResponse({ length }: OutgoingBytes): (() => void) | undefined {
    if (length < largeResponseBytes) return undefined;
    if (!this.streaming) this.host.load.chargeResponse(length);
    this.movedMs = this.host.options.clock.monotonicMs();
    return () => {
      this.movedMs = this.host.options.clock.monotonicMs();
      if (!this.streaming) this.host.load.releaseResponse(length);
    };
  }

  private get gone(): boolean {
    return this.hasEnded || this.incoming.stream.isOver;
  }

  private respond(): void {
    if (this.responding) return;
    this.responding = true;
    this.incoming.stream.respond(responseFields);
  }

  private settle(wireStatus: WireStatus): void {
    this.hasEnded = true;
    this.cancelDeadline?.();
    this.whenDrained?.();
    this.setChargedBytes(0); // Releasing bytes cannot throw.
    const { handled, handlingSeconds } = this.counts;
    handled[wireStatus.code] = (handled[wireStatus.code] ?? 0) + 1;
    handlingSeconds?.observe((this.host.options.clock.monotonicMs() - this.startedMs) / 1000);
    this.account?.ended(wireStatus.code);
    this.host.callEnded(this);
    this.leaveIfDone();
    if (this.wasDequeued) this.host.load.next();
  }

  /** Returns the chunks of a message's frame, and counts the message as sent. */
  private frame<Message>(codec: Codec<Message>, message: Message | Encoded): readonly OutgoingBytes[] {
    const frame = message instanceof Encoded ? frameChunks(message.chunks) : [encodeFrame(codec, message)];
    this.counts.sent += 1;
    const bytes = frame.reduce((sum, { length }) => sum + length, 0) - frameHeaderBytes;
    this.host.options.metrics.sentBytes.inc(bytes);
    this.account?.sent(message, bytes);
    return frame;
  }

  /** Returns false under backpressure. */
  private write(frame: readonly OutgoingBytes[]): boolean {
    let isWritable = true;
    for (const chunk of frame) isWritable = this.incoming.stream.write(chunk, this.trackResponse(chunk));
    return isWritable;
  }

  private startDeadline(timeoutMs: number): void {
    if (timeoutMs >= timerMsMax) return;
    // The deadline expired before any work started, so a retry is safe.
    if (timeoutMs <= 0) return this.abort(status.ContextDeadlineExceeded);
    const endMs = timeoutMs + graceMs(timeoutMs);
    this.cancelDeadline = this.host.options.clock.after(endMs, () => this.abort(status.ContextDeadlineExceeded));
  }

  private notifyAborted(wireStatus: WireStatus): void {
    this.abortReason = new WireError(wireStatus);
    this.controller?.abort(this.abortReason);
    this.receiver?.abort(this.abortReason);
  }
}

function unknownStatus(error: unknown): WireStatus {
  return { code: Code.UNKNOWN, message: errorMessage(error) };
}

function describe(error: unknown): string {
  return isError(error) ? (error.stack ?? error.message) : String(error);
}

/** The parts of the server that a call depends on. */
export interface CallSettings {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: CallMetrics;
  /** Maximum size of a request message. */
  readonly messageBytesMax: number;
  /** Called when an invariant is violated. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** The connection that a call belongs to. */
export interface CallHost extends Pick<CallContext, "remote" | "certificateName" | "access"> {
  readonly options: CallSettings;
  /** Memory accounting for the connection's calls. */
  readonly load: ConnectionLoad;
  /** Absent if the connection's streams have no flow control. */
  readonly largeRequests?: LargeRequests;
  readonly account: ConnectionAccount | undefined;
  callStarted(call: Call): void;
  callEnded(call: Call): void;
}
