/** A gRPC call between peers: the server side (`IncomingCall`) and the client side (`OutgoingCall`). */
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { errorMessage } from "../../base/error-values.js";
import { type Codec, encodeFrame, MessageReader, okStatus, responseFields, statusFields } from "../../grpc/frames.js";
import type { FieldMap, ParsedHeaders } from "../../http2/headers.js";
import { errorCode } from "../../http2/protocol.js";
import type { Stream } from "../../http2/stream.js";
import type { Clock } from "../../runtime/clock.js";
import { type CallEnd, parseCallEnd, type Refusal, refusalFields } from "./handshake.js";

/**
 * Maximum number of chunks that are buffered for a slow reader before the stream is paused. Pausing is delayed because a paused stream has
 * to copy its data. The limit is needed because each buffered chunk can keep a 64 KiB network buffer in memory.
 */
const bufferedChunksMax = 256;

export class IncomingCall {
  readonly headers: FieldMap;
  private readonly stream: Stream;
  private readonly reader: MessageReader;
  private hasResponded = false;
  private hasFinished = false;

  /** A message longer than `bytesMax` fails the call. */
  constructor(stream: Stream, headers: FieldMap, bytesMax: number) {
    this.stream = stream;
    this.headers = headers;
    this.reader = new MessageReader({ encoding: undefined, bytesMax });
    // Once the status has been sent, the stream asks the caller to stop sending.
    stream.refuseRest();
  }

  /** Whether the status was sent or the caller disconnected. */
  get isOver(): boolean {
    return this.hasFinished || this.stream.isOver;
  }

  /** Whether the caller reads more slowly than this side writes. */
  get hasBackpressure(): boolean {
    return this.stream.hasBackpressure;
  }

  /** Accepts the call by sending the response headers. */
  respond(headers: Readonly<Record<string, string>>): void {
    if (this.hasResponded || this.isOver) return;
    this.hasResponded = true;
    this.stream.respond([...responseFields, ...Object.entries(headers).flat()]);
  }

  write<Message>(codec: Codec<Message>, message: Message): void {
    if (!this.isOver) this.stream.write(encodeFrame(codec, message));
  }

  /** Sends a single response message and ends the call with status OK. */
  finishWith<Message>(codec: Codec<Message>, message: Message): void {
    this.respond({});
    this.write(codec, message);
    this.finish(okStatus);
  }

  /** Ends the call with `status`. Does nothing if the call has already ended. */
  finish(status: WireStatus): void {
    this.end(statusFields(status));
  }

  /** Ends the call with a refusal, because the caller failed the checks in handshake.ts. */
  refuse(refusal: Refusal): void {
    this.end(refusalFields(refusal));
  }

  /**
   * Calls `onMessage` for each incoming message. The bytes may be a view into a network buffer. `onFailure` is called with any error that
   * `onMessage` throws, or with a WireError if the gRPC framing is invalid.
   */
  receive(handlers: {
    readonly onMessage: (bytes: Uint8Array) => void;
    readonly onFailure: (error: unknown) => void;
    /** Called when the caller has half-closed the stream or the call has ended. */
    readonly onEnd: () => void;
  }): void {
    this.stream.listen({
      onData: (chunk) => {
        try {
          for (const message of readMessages(this.reader, chunk)) if (!this.hasFinished) handlers.onMessage(message);
        } catch (error) {
          handlers.onFailure(error);
        }
      },
      onEnd: handlers.onEnd,
      onDrain: () => undefined,
      onClose: handlers.onEnd,
    });
  }

  /** Yields the incoming messages with backpressure. Throws WireError for invalid framing, and Error if the caller disconnects early. */
  async *messages(): AsyncGenerator<Uint8Array> {
    const { stream, reader } = this;
    const chunks: Buffer[] = [];
    let end: "complete" | "aborted" | undefined;
    let wake: (() => void) | undefined;
    const ended = (how: typeof end): void => {
      end ??= how;
      wake?.();
    };
    stream.listen({
      onData: (chunk) => {
        chunks.push(chunk);
        if (chunks.length >= bufferedChunksMax) stream.pause();
        wake?.();
      },
      onEnd: () => ended("complete"),
      onDrain: () => undefined,
      onClose: () => ended("aborted"),
    });
    for (;;) {
      const chunk = chunks.shift();
      if (chunk !== undefined) yield* readMessages(reader, chunk);
      else if (end === "complete") return;
      else if (end === "aborted") throw new Error("the caller disconnected during the call");
      else {
        const more = new Promise<void>((resolve) => {
          wake = resolve;
        });
        stream.resume();
        await more;
      }
    }
  }

  private end(fields: readonly string[]): void {
    if (this.isOver) return;
    this.hasFinished = true;
    if (this.hasResponded) this.stream.end(fields);
    else this.stream.respond([...responseFields, ...fields], "end of stream");
  }
}

/** A connection that is open or still connecting. The code that opened it must close it. */
export interface Connection {
  /** Starts a call. Writes are buffered until the connection is open. Throws if the connection is closed. */
  call(path: string, headers: Readonly<Record<string, string>>): Stream;
  /** Closes the connection and aborts all calls. */
  close(): void;
}

export interface OutgoingCallOptions {
  readonly connection: Connection;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Maximum size of a response message. */
  readonly bytesMax: number;
  readonly onMessage: (bytes: Uint8Array) => void;
}

export class OutgoingCall {
  /** Resolves to "open" when the peer accepts the call, or to the final status if the call ends first. */
  readonly opened: Promise<"open" | CallEnd>;
  /** Resolves to the final status of the call. */
  readonly ended: Promise<CallEnd>;
  /** Empty until the peer has accepted the call. */
  responseHeaders: FieldMap = {};
  private readonly stream: Stream | undefined;
  private readonly reader: MessageReader;
  private readonly onMessage: (bytes: Uint8Array) => void;
  /** The reason for the failure, if this side ended the call. */
  private failure: CallEnd | undefined;
  /** The status that the peer sent. */
  private status: CallEnd | undefined;
  private isOver = false;

  constructor({ connection, path, headers, bytesMax, onMessage }: OutgoingCallOptions) {
    this.reader = new MessageReader({ encoding: undefined, bytesMax });
    this.onMessage = onMessage;
    try {
      this.stream = connection.call(path, headers);
    } catch (error) {
      // The connection has just closed and its owner has not been notified yet.
      this.failure = unavailable(errorMessage(error));
    }
    let open: (() => void) | undefined;
    const opened = new Promise<"open">((resolve) => {
      open = () => resolve("open");
    });
    this.ended = this.listen(() => open?.());
    this.opened = Promise.race([opened, this.ended]);
  }

  /**
   * Sends a message that already has its gRPC frame header. Calls `written` once the OS has accepted the bytes, so a slow peer delays the
   * callback.
   */
  write(frame: Uint8Array, written: () => void): void {
    this.stream?.write(frame, (outcome) => {
      if (outcome === "sent") written();
    });
  }

  /** Half-closes the stream. */
  end(): void {
    this.stream?.end();
  }

  /** Cancels the call immediately. */
  cancel(reason: string): void {
    this.failure ??= { code: Code.CANCELLED, message: reason };
    this.stream?.reset(errorCode.cancel);
  }

  /** Cancels the call when the signal aborts, or if the peer does not accept the call within `openTimeoutMs`. */
  cancelOnAbortOrTimeout(signal: AbortSignal, clock: Clock, openTimeoutMs: number): void {
    const stopListening = onAbort(signal, () => this.cancel("closed"));
    const stopTimer = clock.after(openTimeoutMs, () =>
      this.cancel(`timed out after ${openTimeoutMs} ms waiting for the peer to respond`),
    );
    void this.ended.then(stopListening);
    void this.opened.then(stopTimer);
  }

  private listen(opened: () => void): Promise<CallEnd> {
    const { stream } = this;
    if (stream === undefined) {
      this.isOver = true;
      return Promise.resolve(this.failure ?? unavailable());
    }
    return new Promise((resolve) => {
      stream.listen({
        onResponse: (head) => {
          this.responseHeaders = head.headers;
          const nonGrpc = transportFailure(head);
          this.status = parseCallEnd(head.headers) ?? nonGrpc;
          if (this.status === undefined) opened();
          if (nonGrpc === undefined) return;
          // The body contains no messages, and may be endless.
          stream.discardRest();
          stream.reset(errorCode.cancel);
        },
        onData: (chunk) => this.receive(chunk),
        onEnd: (trailers) => {
          this.status ??= trailers && parseCallEnd(trailers);
          // The peer has ended the call, so there is no point in sending more.
          stream.end();
        },
        onDrain: () => undefined,
        onClose: (failure) => {
          this.isOver = true;
          resolve(this.status ?? this.failure ?? unavailable(failure));
        },
      });
    });
  }

  private receive(chunk: Buffer): void {
    try {
      for (const message of readMessages(this.reader, chunk)) if (!this.isOver) this.onMessage(message);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.cancel(error.message);
    }
  }
}

const noMessages: readonly Uint8Array[] = [];

/**
 * Adds `chunk` to the reader and returns the messages that are now complete, as views into the received data. Throws WireError for invalid
 * framing.
 */
function readMessages(reader: MessageReader, chunk: Buffer): readonly Uint8Array[] {
  reader.push(chunk);
  let messages: Uint8Array[] | undefined;
  for (let message = reader.next(); message !== undefined; message = reader.next()) (messages ??= []).push(message);
  reader.detach();
  return messages ?? noMessages;
}

function unavailable(message = "connection lost"): CallEnd {
  return { code: Code.UNAVAILABLE, message };
}

/** Returns a failure status if the response is not gRPC, otherwise undefined. */
function transportFailure({ headers }: ParsedHeaders): CallEnd | undefined {
  const isGrpc = headers["content-type"]?.startsWith("application/grpc") === true;
  if (headers[":status"] === "200" && isGrpc) return undefined;
  return unavailable(`the peer sent a non-gRPC response with HTTP status ${headers[":status"]}`);
}
