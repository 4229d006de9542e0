/** Client-side gRPC calls on an HTTP/2 stream: unary and streaming. */
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { after, type Timer } from "../../base/async/timers.js";
import { encodingProblem, isGrpcContentType, MessageReader, parseStatus } from "../../grpc/frames.js";
import type { FieldMap, ParsedHeaders } from "../../http2/headers.js";
import { errorCode } from "../../http2/protocol.js";
import type { Stream, StreamListener } from "../../http2/stream.js";
import { type Duplex, deadlineEarlyMsMax, type Method, TransportError, type WireCall } from "./transport.js";

/** The settings of one call. */
export interface CallSettings<Res> {
  readonly method: Pick<Method<never, Res>, "decode">;
  /** The call's metadata, deadline and abort signal. The signal must not be aborted yet. */
  readonly wire: WireCall;
  /** Maximum size of a received message. */
  readonly bytesMax: number;
  /** Called once, when the call ends. */
  readonly onOver: () => void;
}

/** The resolve and reject functions of a promise. */
interface PromiseResolvers<Value> {
  readonly resolve: (value: Value) => void;
  readonly reject: (error: TransportError) => void;
}

/** A message of this size is never a view of a socket's read buffer. */
const uncopiedBytesMin = 1 << 20;

const deadlineExceeded: WireStatus = { code: Code.DEADLINE_EXCEEDED, message: "Deadline exceeded" };

/** Base class of calls: handles message decoding, the final status, the deadline and cancellation. */
abstract class Call<Res> implements StreamListener {
  protected readonly stream: Stream;
  protected reader: MessageReader | undefined;
  protected readonly settings: CallSettings<Res>;
  private deadline: Timer | undefined;
  private readonly dueMs: number;
  private readonly unlisten: (() => void) | undefined;
  private status: WireStatus | undefined;
  private isOver = false;

  constructor(stream: Stream, settings: CallSettings<Res>) {
    this.stream = stream;
    this.settings = settings;
    const { deadlineMs, signal } = settings.wire;
    this.dueMs = deadlineMs === undefined ? Infinity : performance.now() + deadlineMs;
    if (deadlineMs !== undefined) this.startDeadline(deadlineMs, deadlineMs);
    if (signal !== undefined) this.unlisten = onAbort(signal, () => this.cancel());
  }

  onResponse({ headers }: ParsedHeaders): void {
    const status = parseStatus(headers);
    const nonGrpc = nonGrpcStatus(headers);
    if (nonGrpc !== undefined) {
      // Do not read the body: it may be endless, and its first bytes would be parsed as the length of a message.
      const { code, message } = status === undefined || status.code === Code.OK ? nonGrpc : status;
      return this.abandon(code, message);
    }
    const encoding = headers["grpc-encoding"];
    this.status = status ?? encodingProblem(encoding);
    this.reader = new MessageReader({ encoding, bytesMax: this.settings.bytesMax });
  }

  abstract onData(chunk: Buffer): void;

  onDrain(): void {
    // No backpressure is needed: requests are small, so they are buffered in memory.
  }

  onEnd(trailers: FieldMap | undefined): void {
    this.status ??= trailers && parseStatus(trailers);
    this.finish(this.status ?? { code: Code.INTERNAL, message: "the call ended without a status" });
    // If the server responded before the whole request was sent, the stream is still open. Reset the stream to close it.
    if (!this.stream.isOver) this.stream.reset(errorCode.cancel);
  }

  onClose(failure: string | undefined): void {
    const code = grpcCodeForReset(this.stream.resetCode);
    // etcd resets the stream when the deadline expires, possibly before the local timer fires. Report that reset as an exceeded deadline.
    if (code === Code.CANCELLED && performance.now() >= this.dueMs - deadlineEarlyMsMax)
      this.status ??= deadlineExceeded;
    this.finish(this.status ?? { code, message: `the call was interrupted: ${failure}` });
  }

  /** Cancels the call unless it has already ended. */
  cancel(): void {
    this.abandon(Code.CANCELLED, "Call cancelled");
  }

  /** Called when the call ends. `failure` is undefined on success. */
  protected abstract onFinished(failure: TransportError | undefined): void;

  /**
   * Returns the next message, or undefined if the message has not fully arrived. Throws a TransportError if the message cannot be decoded.
   */
  protected readMessage(): Res | undefined {
    try {
      const bytes = this.reader?.next();
      if (bytes === undefined) return undefined;
      // Copy the bytes unless they fill the receive buffer. Otherwise a decoded value would keep that whole buffer alive.
      const { buffer, byteOffset, length } = bytes;
      const fillsBuffer = length >= uncopiedBytesMin && length >= 0.9 * buffer.byteLength;
      return this.settings.method.decode(fillsBuffer ? Buffer.from(buffer, byteOffset, length) : Buffer.from(bytes));
    } catch (cause) {
      if (cause instanceof WireError) throw toTransportError(cause, "sent");
      const message = "failed to decode the response";
      throw new TransportError(message, { grpcStatus: Code.INTERNAL, sent: true, cause });
    }
  }

  private startDeadline(deadlineMs: number, leftMs: number): void {
    this.deadline = after(leftMs, () => {
      const quietMs = performance.now() - this.stream.lastActivityMs;
      if (this.settings.wire.isPatient === true && quietMs < deadlineMs)
        this.startDeadline(deadlineMs, deadlineMs - quietMs);
      else this.abandon(deadlineExceeded.code, deadlineExceeded.message);
    });
  }

  private abandon(code: Code, message: string): void {
    if (this.isOver) return;
    this.finish({ code, message });
    this.stream.reset(errorCode.cancel);
  }

  private finish(status: WireStatus): void {
    if (this.isOver) return;
    this.isOver = true;
    this.deadline?.cancel();
    this.unlisten?.();
    this.settings.onOver();
    if (status.code === Code.OK) this.onFinished(undefined);
    else this.onFinished(toTransportError(status, this.stream.isUnprocessed ? "unsent" : "sent"));
  }
}

export class UnaryCall<Res> extends Call<Res> {
  private readonly promise: PromiseResolvers<Res>;
  private response: Res | undefined;

  constructor(stream: Stream, settings: CallSettings<Res>, promise: PromiseResolvers<Res>) {
    super(stream, settings);
    this.promise = promise;
  }

  override onData(chunk: Buffer): void {
    if (this.response !== undefined) return;
    this.reader?.push(chunk);
    try {
      this.response = this.readMessage();
    } catch (error) {
      this.promise.reject(error as TransportError);
      this.cancel();
    }
  }

  protected override onFinished(failure: TransportError | undefined): void {
    if (failure !== undefined) this.promise.reject(failure);
    else if (this.response !== undefined) this.promise.resolve(this.response);
    else
      this.promise.reject(
        toTransportError({ code: Code.INTERNAL, message: "the call ended without a response" }, "sent"),
      );
  }
}

/** Maximum bytes buffered ahead of the reader. Beyond this, HTTP/2 flow control applies backpressure to the server. */
const unreadBytesMax = 64 * 1024;

/** A streaming call. Responses are decoded on demand, and breaking out of the loop cancels the call. */
export class StreamCall<Req, Res> extends Call<Res> implements Duplex<Req, Res>, AsyncIterator<Res, undefined> {
  private readonly encodeRequest: (request: Req) => Uint8Array;
  private waiting: PromiseResolvers<IteratorResult<Res, undefined>> | undefined;
  private hasEnded = false;
  /** The error to throw at the end of the stream. The error is thrown only once, because an iterator that has thrown is finished. */
  private failure: TransportError | undefined;

  /** `encodeRequest` throws a TransportError for a request that cannot be sent. */
  constructor(stream: Stream, settings: CallSettings<Res>, encodeRequest: (request: Req) => Uint8Array) {
    super(stream, settings);
    this.encodeRequest = encodeRequest;
  }

  write(request: Req): void {
    this.stream.write(this.encodeRequest(request));
  }

  end(): void {
    this.stream.end();
  }

  next(): Promise<IteratorResult<Res, undefined>> {
    return new Promise((resolve, reject) => {
      this.waiting = { resolve, reject };
      this.deliver();
      if (this.waiting !== undefined) this.stream.resume();
    });
  }

  async return(): Promise<IteratorResult<Res, undefined>> {
    this.reader = undefined;
    this.cancel();
    this.failure = undefined;
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  override onData(chunk: Buffer): void {
    this.reader?.push(chunk);
    this.deliver();
    if (this.reader === undefined) return;
    this.reader.detach();
    if (this.reader.bufferedBytes < unreadBytesMax) return;
    const { mayReceive } = this.settings.wire;
    if (this.waiting === undefined || mayReceive?.(this.reader.announcedBytes, () => this.stream.resume()) === false)
      this.stream.pause();
  }

  protected override onFinished(failure: TransportError | undefined): void {
    this.hasEnded = true;
    this.failure = failure;
    this.deliver();
  }

  /** Settles a pending `next()` if a message or the end of the stream is available. */
  private deliver(): void {
    const { waiting } = this;
    if (waiting === undefined) return;
    this.waiting = undefined;
    try {
      const value = this.readMessage();
      if (value !== undefined) waiting.resolve({ done: false, value });
      else if (this.hasEnded) this.deliverEnd(waiting);
      else this.waiting = waiting;
    } catch (error) {
      void this.return();
      waiting.reject(error as TransportError);
    }
  }

  private deliverEnd({ resolve, reject }: PromiseResolvers<IteratorResult<Res, undefined>>): void {
    const { failure } = this;
    this.failure = undefined;
    if (failure === undefined) resolve({ done: true, value: undefined });
    else reject(failure);
  }
}

function toTransportError({ code, message }: WireStatus, request: "sent" | "unsent"): TransportError {
  return new TransportError(message, { grpcStatus: code, sent: request === "sent" });
}

/**
 * Maps the HTTP status of a non-gRPC response, such as a proxy's error page, to a gRPC status code. The gRPC specification defines this
 * mapping.
 */
const codesByHttpStatus: Readonly<Record<string, Code>> = {
  "400": Code.INTERNAL,
  "401": Code.UNAUTHENTICATED,
  "403": Code.PERMISSION_DENIED,
  "404": Code.UNIMPLEMENTED,
  "429": Code.UNAVAILABLE,
  "502": Code.UNAVAILABLE,
  "503": Code.UNAVAILABLE,
  "504": Code.UNAVAILABLE,
};

/** Returns the status for a non-gRPC response, or undefined if the response is gRPC. */
export function nonGrpcStatus(headers: FieldMap): WireStatus | undefined {
  const { ":status": status = "", "content-type": type = "" } = headers;
  if (status === "200" && isGrpcContentType(type)) return undefined;
  const what = type === "" ? "" : ` and content type ${type}`;
  return {
    code: codesByHttpStatus[status] ?? Code.UNKNOWN,
    message: `received a non-gRPC response with HTTP status ${status}${what}`,
  };
}

/** Maps an RST_STREAM error code to a gRPC status code. An undefined code means that the connection was lost. */
function grpcCodeForReset(code: number | undefined): Code {
  switch (code) {
    case undefined:
    case errorCode.refusedStream:
      return Code.UNAVAILABLE;
    case errorCode.cancel:
      return Code.CANCELLED;
    case errorCode.enhanceYourCalm:
      return Code.RESOURCE_EXHAUSTED;
    case errorCode.inadequateSecurity:
      return Code.PERMISSION_DENIED;
  }
  return Code.INTERNAL;
}
