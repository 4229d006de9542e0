/** gRPC's calls over HTTP/2, as their caller sees them: one with a single answer, and one with messages both ways. */
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { onAbort } from "../../base/abort.js";
import { after, type Timer } from "../../base/timers.js";
import { encodingProblem, isGrpcContentType, MessageReader, statusIn } from "../../grpc/frames.js";
import type { FieldMap, Head } from "../../http2/headers.js";
import { errorCode } from "../../http2/protocol.js";
import type { Stream, StreamListener } from "../../http2/stream.js";
import { type Duplex, deadlineEarlyMsMax, type Method, TransportError, type WireCall } from "./transport.js";

/** What a call needs besides its stream. */
export interface CallSettings<Res> {
  readonly method: Pick<Method<never, Res>, "decode">;
  /** Its signal must not have aborted yet. */
  readonly wire: WireCall;
  /** The longest message that is taken in. */
  readonly bytesMax: number;
  /** Called once, when the call is over. */
  readonly onOver: () => void;
}

/** The two ends of a promise. */
interface Settle<Value> {
  readonly resolve: (value: Value) => void;
  readonly reject: (error: TransportError) => void;
}

const expired: WireStatus = { code: Code.DEADLINE_EXCEEDED, message: "Deadline exceeded" };

/** What every call has: messages, a status in the end, and a deadline and a signal that may end it before. */
abstract class Call<Res> implements StreamListener {
  protected readonly stream: Stream;
  protected reader: MessageReader | undefined;
  private readonly settings: CallSettings<Res>;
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

  onResponse({ headers }: Head): void {
    const encoding = headers["grpc-encoding"];
    this.status = statusIn(headers) ?? foreignAnswer(headers) ?? encodingProblem(encoding);
    this.reader = new MessageReader({ encoding, bytesMax: this.settings.bytesMax });
  }

  abstract onData(chunk: Buffer): void;

  onDrain(): void {
    // Requests are small, and wait in memory.
  }

  onEnd(trailers: FieldMap | undefined): void {
    this.status ??= trailers && statusIn(trailers);
    this.finish(this.status ?? { code: Code.INTERNAL, message: "the call ended without a status" });
    // The answer may have come before the request was read.
    if (!this.stream.isOver) this.stream.reset(errorCode.cancel);
  }

  onClose(failure: string | undefined): void {
    const code = codeOfReset(this.stream.resetCode);
    // etcd resets a call at its deadline, and that can arrive before the timer here has fired.
    if (code === Code.CANCELLED && performance.now() >= this.dueMs - deadlineEarlyMsMax) this.status ??= expired;
    this.finish(this.status ?? { code, message: `the call was broken off: ${failure}` });
  }

  /** Ends the call now, if it is not over. */
  cancel(): void {
    this.abandon(Code.CANCELLED, "Call cancelled");
  }

  /** The call is over; `failure` is undefined if it succeeded. */
  protected abstract ended(failure: TransportError | undefined): void;

  /** The next message, if it has arrived as a whole. Throws a TransportError for bytes that are none. */
  protected take(): Res | undefined {
    try {
      const bytes = this.reader?.next();
      // A copy, since the bytes of a value would keep alive all that was received with it.
      return bytes === undefined ? undefined : this.settings.method.decode(Buffer.from(bytes));
    } catch (cause) {
      if (cause instanceof WireError) throw failureOf(cause, "sent");
      const message = "the answer cannot be read";
      throw new TransportError(message, { grpcStatus: Code.INTERNAL, sent: true, cause });
    }
  }

  private startDeadline(deadlineMs: number, leftMs: number): void {
    this.deadline = after(leftMs, () => {
      const quietMs = performance.now() - this.stream.movedMs;
      if (this.settings.wire.isPatient === true && quietMs < deadlineMs)
        this.startDeadline(deadlineMs, deadlineMs - quietMs);
      else this.abandon(expired.code, expired.message);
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
    if (status.code === Code.OK) this.ended(undefined);
    else this.ended(failureOf(status, this.stream.isUnheard ? "unsent" : "sent"));
  }
}

export class UnaryCall<Res> extends Call<Res> {
  private readonly promise: Settle<Res>;
  private answer: Res | undefined;

  constructor(stream: Stream, settings: CallSettings<Res>, promise: Settle<Res>) {
    super(stream, settings);
    this.promise = promise;
  }

  override onData(chunk: Buffer): void {
    if (this.answer !== undefined) return;
    this.reader?.push(chunk);
    try {
      this.answer = this.take();
    } catch (error) {
      this.promise.reject(error as TransportError);
      this.cancel();
    }
  }

  protected override ended(failure: TransportError | undefined): void {
    if (failure !== undefined) this.promise.reject(failure);
    else if (this.answer !== undefined) this.promise.resolve(this.answer);
    else this.promise.reject(failureOf({ code: Code.INTERNAL, message: "no answer" }, "sent"));
  }
}

/** So much is taken from the connection ahead of the reader. Beyond it, HTTP/2 holds the server back. */
const unreadBytesMax = 64 * 1024;

/** Answers are decoded when their reader asks for them. Leaving the loop over them cancels the call. */
export class StreamCall<Req, Res> extends Call<Res> implements Duplex<Req, Res>, AsyncIterator<Res, undefined> {
  private readonly frameOf: (request: Req) => Uint8Array;
  private waiting: Settle<IteratorResult<Res, undefined>> | undefined;
  private hasEnded = false;
  /** What the reader is told at the end; once, since an iteration that has thrown is over. */
  private failure: TransportError | undefined;

  /** `frameOf` throws a TransportError for a request that cannot be sent. */
  constructor(stream: Stream, settings: CallSettings<Res>, frameOf: (request: Req) => Uint8Array) {
    super(stream, settings);
    this.frameOf = frameOf;
  }

  write(request: Req): void {
    this.stream.write(this.frameOf(request));
  }

  end(): void {
    this.stream.end();
  }

  next(): Promise<IteratorResult<Res, undefined>> {
    return new Promise((resolve, reject) => {
      this.waiting = { resolve, reject };
      this.serve();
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
    this.serve();
    if (this.reader === undefined) return;
    this.reader.keep();
    if (this.waiting === undefined && this.reader.leftBytes >= unreadBytesMax) this.stream.pause();
  }

  protected override ended(failure: TransportError | undefined): void {
    this.hasEnded = true;
    this.failure = failure;
    this.serve();
  }

  /** Gives the reader what it waits for, if that is there: a message, or the end. */
  private serve(): void {
    const { waiting } = this;
    if (waiting === undefined) return;
    this.waiting = undefined;
    try {
      const value = this.take();
      if (value !== undefined) waiting.resolve({ done: false, value });
      else if (this.hasEnded) this.tellEnd(waiting);
      else this.waiting = waiting;
    } catch (error) {
      void this.return();
      waiting.reject(error as TransportError);
    }
  }

  private tellEnd({ resolve, reject }: Settle<IteratorResult<Res, undefined>>): void {
    const { failure } = this;
    this.failure = undefined;
    if (failure === undefined) resolve({ done: true, value: undefined });
    else reject(failure);
  }
}

function failureOf({ code, message }: WireStatus, request: "sent" | "unsent"): TransportError {
  return new TransportError(message, { grpcStatus: code, sent: request === "sent" });
}

/** What gRPC makes of the status of an answer that is none of gRPC's, as from a proxy. */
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

/** The status for an answer that is none of gRPC's; undefined if it is one. */
function foreignAnswer(headers: FieldMap): WireStatus | undefined {
  const { ":status": status = "", "content-type": type = "" } = headers;
  if (status === "200" && isGrpcContentType(type)) return undefined;
  const what = type === "" ? "" : ` and ${type}`;
  return { code: codesByHttpStatus[status] ?? Code.UNKNOWN, message: `no gRPC but HTTP status ${status}${what}` };
}

/** What gRPC makes of the code with which a call was reset; undefined is a connection that broke. */
function codeOfReset(code: number | undefined): Code {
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
