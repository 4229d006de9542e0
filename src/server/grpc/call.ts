/** One call on one HTTP/2 stream: what the handler may know of it, what it receives, what it sends, how it ends. */

import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import { InvariantError } from "../../base/invariant.js";
import { timerMsMax } from "../../base/timers.js";
import {
  type Codec,
  encodeFrame,
  frameHeaderBytes,
  frameOfPieces,
  MessageReader,
  metadataOf,
  okStatus,
  responseFields,
  statusFields,
  timeoutMsOf,
} from "../../grpc/frames.js";
import type { Head } from "../../http2/headers.js";
import type { Stream, StreamListener } from "../../http2/stream.js";
import type { CallContext } from "../api/types.js";
import type { MethodCounts } from "./metrics.js";
import type { CallHost, Method } from "./types.js";

/**
 * What a call needs of its stream. Calls over gRPC have one of HTTP/2; the JSON gateway has an object of its own in its
 * place, so that its calls pass the same checks and are counted and limited in the same way.
 */
export type CallStream = Pick<
  Stream,
  "isOver" | "isBehind" | "listen" | "pause" | "resume" | "respond" | "write" | "end"
>;

/** A stream and the headers that it began with. */
export interface Arrival extends Head {
  readonly stream: CallStream;
}

/** Takes what the caller sends. */
export interface Receiver {
  /** A whole message. May throw a WireError, which ends the call. */
  message(bytes: Uint8Array): void;
  /** The caller has closed its side, perhaps in the middle of a message. */
  end(where: "between messages" | "within a message"): void;
  /** The call was ended early. */
  abort(reason: WireError): void;
}

/** Shorter answers are not counted: the number of calls limits them. */
const longAnswerBytes = 4 * 1024;

/**
 * How much later than its caller's deadline a call is ended. etcd's Go client takes DEADLINE_EXCEEDED for a passing failure as long as its own
 * timer has not fired, and sends a write again that may have been applied. That timer may be late on a busy machine, and its clock slower.
 */
const graceMs = (timeoutMs: number): number => 50 + timeoutMs / 1000;

export class Call implements CallContext, StreamListener {
  private readonly arrival: Arrival;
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
  /** Bytes that count as unfinished for this call, and how many of them are a request that waits for its turn. */
  private keptBytes = 0;
  private waitingBytes = 0;
  private hasTurn = false;
  private whenDrained: (() => void) | undefined;
  private responding = false;
  /** The handler takes no more requests for now. */
  private isHeld = false;
  private over = false;

  constructor(arrival: Arrival, host: CallHost, method: Method) {
    this.arrival = arrival;
    this.host = host;
    this.method = method;
    const counts = host.metrics.of(method);
    this.counts = counts;
    const encoding = arrival.headers["grpc-encoding"];
    this.reader = new MessageReader({
      encoding: typeof encoding === "string" ? encoding : undefined,
      bytesMax: host.messageBytesMax,
    });
    this.startedMs = counts.handlingSeconds === undefined ? 0 : host.clock.monotonicMs();
    counts.started += 1;
    host.callStarted(this);
  }

  /** Whether the call has its status, or its caller is gone. */
  get finished(): boolean {
    return this.over;
  }

  /** Whether the call may go on for ever. */
  get streaming(): boolean {
    return this.method.kind !== "unary";
  }

  get metadata(): ReadonlyMap<string, readonly string[]> {
    this.knownMetadata ??= metadataOf(this.arrival.rawHeaders);
    return this.knownMetadata;
  }

  /** The first value of a metadata key, without building all of the metadata for a key that is absent. */
  firstMetadata(key: string): string | undefined {
    return this.arrival.headers[key] === undefined ? undefined : this.metadata.get(key)?.[0];
  }

  get userAgent(): string {
    return this.arrival.headers["user-agent"] ?? "";
  }

  /** Made when it is first asked for, since most handlers never do. */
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

  /** Starts to deliver what the caller sends, and the clock of its deadline. */
  receive(receiver: Receiver): void {
    this.receiver = receiver;
    const { stream, headers } = this.arrival;
    stream.listen(this);
    const timeout = headers["grpc-timeout"];
    if (typeof timeout === "string") this.startDeadline(timeoutMsOf(timeout) ?? timerMsMax);
  }

  onData(chunk: Buffer): void {
    if (this.over) return;
    this.reader.push(chunk);
    this.deliver();
  }

  onEnd(): void {
    if (!this.over) this.receiver?.end(this.reader.leftBytes === 0 ? "between messages" : "within a message");
  }

  onDrain(): void {
    this.whenDrained?.();
  }

  onClose(): void {
    if (this.over) return;
    this.settle(status.Canceled);
    this.tellAborted(status.Canceled);
  }

  pause(): void {
    this.isHeld = true;
    this.arrival.stream.pause();
  }

  resume(): void {
    this.isHeld = false;
    // A single frame may hold thousands of requests.
    this.deliver();
    if (!this.isHeld) this.arrival.stream.resume();
  }

  /** Sends one of several messages. False when the caller is slow to read: wait for {@link drained} before the next. */
  send<Message>(codec: Codec<Message>, message: Message): boolean {
    if (this.gone) return true;
    const frame = this.frame(codec, message);
    this.respond();
    return this.arrival.stream.write(frame, this.whenSent(frame));
  }

  /** {@link send} for a message that is already encoded. */
  sendPieces(pieces: readonly Uint8Array[]): boolean {
    if (this.gone) return true;
    const frame = frameOfPieces(pieces);
    this.count(frame.reduce((sum, { length }) => sum + length, 0));
    this.respond();
    return frame.map((piece) => this.arrival.stream.write(piece, this.whenSent(piece))).at(-1) ?? true;
  }

  /** Resolves when more can be sent, or when the call is over. */
  drained(): Promise<void> {
    if (this.over || !this.arrival.stream.isBehind) return Promise.resolve();
    return new Promise((resolve) => {
      this.whenDrained = resolve;
    });
  }

  /** Sends the only message, and ends the call with success. */
  finishWith<Message>(codec: Codec<Message>, message: Message): void {
    if (this.gone) return; // the call counts as cancelled when the stream reports its end
    const frame = this.frame(codec, message);
    this.respond();
    this.settle(okStatus);
    const { stream } = this.arrival;
    stream.write(frame, this.whenSent(frame));
    stream.end(statusFields(okStatus));
  }

  /** {@link finishWith} for a message that is already encoded. */
  finishWithPieces(pieces: readonly Uint8Array[]): void {
    if (this.gone) return;
    const frame = frameOfPieces(pieces);
    this.count(frame.reduce((sum, { length }) => sum + length, 0));
    this.respond();
    this.settle(okStatus);
    const { stream } = this.arrival;
    for (const piece of frame) stream.write(piece, this.whenSent(piece));
    stream.end(statusFields(okStatus));
  }

  /** Ends the call with a status. A call that is over stays as it ended. */
  finish(wireStatus: WireStatus): void {
    if (this.over) return;
    this.settle(wireStatus);
    const { stream } = this.arrival;
    if (this.responding) stream.end(statusFields(wireStatus));
    else stream.respond([...responseFields, ...statusFields(wireStatus)], "end of stream");
  }

  /**
   * Ends the call with an error: a WireError is sent as it is, anything else is a fault of the server and becomes
   * UNKNOWN.
   */
  fail(error: unknown): void {
    if (error instanceof WireError) return this.finish(error);
    if (error instanceof InvariantError) this.host.onFatal(error);
    this.host.logger.error("a call failed without a status", { ...this.counts.labels, error: describe(error) });
    this.finish(unknownStatus(error));
  }

  /** Ends the call early and tells the handler. */
  abort(wireStatus: WireStatus): void {
    if (this.over) return;
    this.finish(wireStatus);
    this.tellAborted(wireStatus);
  }

  /** The handler begins; the returned function must be called when it has ended. */
  work(): () => void {
    return this.host.load.work();
  }

  /** Whether the caller has so many unread answers that it must wait for another. */
  get mustWait(): boolean {
    return this.host.load.full;
  }

  /**
   * Keeps a request of so many bytes waiting until the caller has read its answers. Rejects if too many bytes wait
   * already.
   */
  async turn(requestBytes: number): Promise<void> {
    const { load } = this.host;
    this.waitingBytes = requestBytes;
    this.keep(this.keptBytes + requestBytes);
    await load.room();
    this.waitingBytes = 0;
    if (this.over) return load.next();
    this.keep(this.keptBytes - requestBytes);
    this.hasTurn = true;
  }

  private deliver(): void {
    if (this.over) return;
    const { reader } = this;
    try {
      for (let bytes = reader.next(); bytes !== undefined; bytes = this.isHeld ? undefined : reader.next()) {
        this.counts.received += 1;
        this.host.metrics.receivedBytes.inc(bytes.length);
        this.receiver?.message(bytes);
        if (this.over) return;
      }
      reader.keep();
      this.keep(this.waitingBytes + reader.leftBytes);
    } catch (error) {
      this.host.metrics.countReceiveFailure(this.method);
      this.fail(error);
      this.tellAborted(error instanceof WireError ? error : unknownStatus(error));
    }
  }

  private keep(bytes: number): void {
    const more = bytes - this.keptBytes;
    this.keptBytes = bytes;
    if (more !== 0) this.host.load.keep(more);
  }

  /** Counts a part of an answer until it has left or its stream is gone. */
  private whenSent({ length }: Uint8Array): (() => void) | undefined {
    if (length < longAnswerBytes) return undefined;
    this.host.load.sending(length);
    return () => this.host.load.sent(length);
  }

  private get gone(): boolean {
    return this.over || this.arrival.stream.isOver;
  }

  private respond(): void {
    if (this.responding) return;
    this.responding = true;
    this.arrival.stream.respond(responseFields);
  }

  private settle(wireStatus: WireStatus): void {
    this.over = true;
    this.cancelDeadline?.();
    this.whenDrained?.();
    this.keep(0); // cannot throw
    const { handled, handlingSeconds } = this.counts;
    handled[wireStatus.code] = (handled[wireStatus.code] ?? 0) + 1;
    handlingSeconds?.observe((this.host.clock.monotonicMs() - this.startedMs) / 1000);
    this.host.callEnded(this);
    if (this.hasTurn) this.host.load.next();
  }

  private frame<Message>(codec: Codec<Message>, message: Message): Uint8Array {
    const frame = encodeFrame(codec, message);
    this.count(frame.length);
    return frame;
  }

  private count(frameBytes: number): void {
    this.counts.sent += 1;
    this.host.metrics.sentBytes.inc(frameBytes - frameHeaderBytes);
  }

  private startDeadline(timeoutMs: number): void {
    if (timeoutMs >= timerMsMax) return;
    // Nothing has begun, so whoever repeats this call does no harm.
    if (timeoutMs <= 0) return this.abort(status.ContextDeadlineExceeded);
    const endMs = timeoutMs + graceMs(timeoutMs);
    this.cancelDeadline = this.host.clock.after(endMs, () => this.abort(status.ContextDeadlineExceeded));
  }

  private tellAborted(wireStatus: WireStatus): void {
    this.abortReason = new WireError(wireStatus);
    this.controller?.abort(this.abortReason);
    this.receiver?.abort(this.abortReason);
  }
}

function unknownStatus(error: unknown): WireStatus {
  return { code: Code.UNKNOWN, message: error instanceof Error ? error.message : String(error) };
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
