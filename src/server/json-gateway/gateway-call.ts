/**
 * A single JSON gateway call. To the gRPC server, the call looks like an HTTP/2 stream of gRPC frames. The client sends and receives JSON
 * over HTTP or a WebSocket.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import type { JsonMethod } from "../../../proto/gen/etcd/json-fields.js";
import { percentDecode } from "../../../proto/percent-encoding.js";
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { errorMessage } from "../../base/error-values.js";
import { InvariantError, invariant } from "../../base/invariant.js";
import { frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import type { SentCallback } from "../../http2/frames.js";
import { type OutgoingBytes, toBytes } from "../../http2/outgoing-bytes.js";
import type { End, StreamListener } from "../../http2/stream.js";
import type { VirtualConnection } from "../../serving/grpc/connection.js";
import type { CallStream } from "../../serving/grpc/server-call.js";
import { errorBody, streamErrorBody, toHttpStatus } from "./http-mapping.js";
import { JsonProblem, JsonSplitter, parseJson, TooLong } from "./json-parser.js";
import { ChunkedMessage, decodeToJson, encodeJson, type JsonChunk } from "./protobuf-json.js";

/** Called when a chunk has been written. Receives the error if the write failed. */
type Written = (error?: Error | null) => void;

/** The destination of a call's responses. */
export interface ResponseWriter {
  message(chunk: JsonChunk, sent: Written): void;
  end(status: WireStatus, sent: () => void): void;
  /** Closes the connection of a streaming call. */
  destroy?(): void;
}

export interface GatewayCallOptions {
  readonly method: JsonMethod;
  readonly connection: VirtualConnection;
  readonly writer: ResponseWriter;
  /** Starts the gRPC call. A bidirectional stream starts immediately. Any other call starts once its request has arrived. */
  readonly startCall: (stream: CallStream) => void;
  /** Called when the call is ready for more request data. */
  readonly onReady: () => void;
  /** Maximum time to receive the request, in ms. Does not apply to bidirectional streams. */
  readonly requestMsMax: number;
}

/**
 * A JSON request may be this many times larger than the protobuf size limit. Base64 makes bytes fields a third larger, and field names add
 * more.
 */
export const jsonFactor = 2;
/** Responses above this size are converted and written in chunks. */
const longMessageBytes = 256 * 1024;
/** Buffered response bytes at which backpressure starts. */
const bufferedBytesMax = 16 * 1024;

/** A response frame, or part of one. */
interface ResponseFrame {
  readonly bytes: OutgoingBytes;
  readonly sent: SentCallback | undefined;
}

export class GatewayCall implements CallStream {
  private readonly options: GatewayCallOptions;
  private readonly splitter: JsonSplitter;
  private readonly cancelTimeout: (() => void) | undefined;
  private hasStarted = false;
  /** Bytes of an incomplete request message, which count against the connection's memory limit. */
  private countedBytes = 0;
  /** The response whose frame is being written in several parts. */
  private partialResponse:
    | { readonly message: ChunkedMessage; readonly bytes: number; readonly leftBytes: number }
    | undefined;
  private listener: StreamListener | undefined;
  /** Request frames not yet delivered to the gRPC call. */
  private requests: Buffer[] = [];
  private requestComplete = false;
  private endDelivered = false;
  private isPaused = false;
  private responses: ResponseFrame[] = [];
  private waitingBytes = 0;
  private isWriting = false;
  private needsDrain = false;
  private trailers: readonly string[] | undefined;
  private concluded = false;
  private hasEnded = false;

  constructor(options: GatewayCallOptions) {
    this.options = options;
    const { connection, method } = options;
    this.splitter = new JsonSplitter(jsonFactor * connection.options.messageBytesMax);
    if (method.kind === "duplex") this.startCall();
    else this.cancelTimeout = this.startTimeout();
  }

  get isOver(): boolean {
    return this.hasEnded;
  }

  get hasBackpressure(): boolean {
    return this.needsDrain;
  }

  /** Accepts a chunk of the request body. Returns false under backpressure; wait for `onReady` before sending more. */
  receive(chunk: Buffer): boolean {
    if (this.ignoresInput) return true; // As in etcd, ignore any data after a call's single request.
    try {
      for (const text of this.splitter.push(chunk)) {
        this.deliver(text);
        if (this.ignoresInput) return true;
      }
      this.count(this.splitter.leftBytes);
      return !this.isPaused;
    } catch (error) {
      this.refuse(error);
      return true;
    }
  }

  /** Called at the end of the request body. */
  receivedAll(): void {
    if (this.ignoresInput) return;
    if (this.splitter.leftBytes > 0) return this.refuse(new JsonProblem("unexpected EOF"));
    if (this.options.method.kind !== "duplex") return this.deliver("{}"); // no body means an empty message
    this.requestComplete = true;
    this.flushRequests();
  }

  /** Releases the call after the client has disconnected or received its response. */
  destroy(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.cancelTimeout?.();
    this.count(0);
    this.requests = [];
    for (const { sent } of this.responses.splice(0)) sent?.("dropped");
    this.listener?.onClose(undefined);
  }

  reset(): void {
    this.options.writer.destroy?.();
    this.destroy();
  }

  listen(listener: StreamListener): void {
    this.listener = listener;
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
    process.nextTick(() => {
      this.flushRequests();
      if (!this.isPaused && !this.ignoresInput) this.options.onReady();
    });
  }

  respond(fields: readonly string[], end?: End): void {
    if (end === "end of stream") this.conclude(parseStatus(fields));
  }

  write(bytes: OutgoingBytes, sent?: SentCallback): boolean {
    if (this.hasEnded) {
      sent?.("dropped");
      return true;
    }
    this.responses.push({ bytes, sent });
    this.waitingBytes += bytes.length;
    this.writeNext();
    this.needsDrain ||= this.waitingBytes >= bufferedBytesMax;
    return this.waitingBytes < bufferedBytesMax;
  }

  end(trailers: readonly string[] = []): void {
    this.trailers = trailers;
    this.writeNext();
  }

  /** Fails the call with an error that did not come from its handler. */
  private refuse(error: unknown): void {
    this.conclude(this.toStatus(error));
    this.destroy();
  }

  /** Delivers buffered request frames to the gRPC call until that call pauses. */
  private flushRequests(): void {
    const { listener } = this;
    if (listener === undefined) return;
    while (!this.isPaused && !this.hasEnded) {
      const frame = this.requests.shift();
      if (frame === undefined) break;
      listener.onData(frame);
    }
    if (!this.requestComplete || this.endDelivered || this.isPaused || this.hasEnded) return;
    this.endDelivered = true;
    listener.onEnd(undefined);
  }

  /** Writes the next response, or the final status if no responses remain. */
  private writeNext(): void {
    if (this.isWriting || this.hasEnded) return;
    const next = this.responses.shift();
    if (next === undefined) {
      if (this.trailers !== undefined) this.conclude(parseStatus(this.trailers));
      return;
    }
    this.isWriting = true;
    const { buffer, byteOffset, length } = toBytes(next.bytes);
    this.writeChunks(this.toJsonChunks(Buffer.from(buffer, byteOffset, length)), () => {
      this.isWriting = false;
      this.waitingBytes -= next.bytes.length;
      next.sent?.("sent");
      if (this.needsDrain && this.waitingBytes === 0) {
        this.needsDrain = false;
        this.listener?.onDrain();
      }
      this.writeNext();
    });
  }

  private writeChunks(chunks: Generator<JsonChunk, void>, written: () => void): void {
    const writeNext = (): void => {
      if (this.hasEnded) return written();
      try {
        const { value, done } = chunks.next();
        if (done === true) return written();
        this.options.writer.message(value, (error) => {
          // Stop after an error. Writes to a closed socket fail without any I/O. Further writes would therefore keep the event loop busy
          // and delay the socket's close event.
          if (error) this.destroy();
          // Yield between chunks so that a fast reader cannot starve other clients.
          if (value.isLast) writeNext();
          else setImmediate(writeNext);
        });
      } catch (error) {
        this.refuse(error);
        written();
      }
    };
    writeNext();
  }

  /** Whether further request data is ignored. */
  private get ignoresInput(): boolean {
    return this.hasEnded || this.concluded || (this.hasStarted && this.options.method.kind !== "duplex");
  }

  /** Converts a frame, or part of one, to JSON chunks. Yields nothing if `bytes` holds only the frame header. */
  private *toJsonChunks(bytes: Buffer): Generator<JsonChunk, void> {
    const { response } = this.options.method;
    if (this.partialResponse !== undefined) {
      const { message, bytes: totalBytes, leftBytes } = this.partialResponse;
      const position = { isFirst: leftBytes === totalBytes, isLast: leftBytes === bytes.length };
      this.partialResponse = position.isLast
        ? undefined
        : { message, bytes: totalBytes, leftBytes: leftBytes - bytes.length };
      return yield* message.chunks(bytes, position);
    }
    const length = bytes.readUInt32BE(1);
    const whole = { isFirst: true, isLast: true };
    const message = bytes.subarray(frameHeaderBytes);
    if (message.length < length) {
      invariant(
        message.length === 0,
        "the first write of a frame must contain either the whole frame or only its header",
        { length },
      );
      this.partialResponse = { message: new ChunkedMessage(response), bytes: length, leftBytes: length };
    } else if (length > longMessageBytes) yield* new ChunkedMessage(response).chunks(message, whole);
    else yield { json: decodeToJson(response, message), ...whole };
  }

  private startTimeout(): () => void {
    const { connection, requestMsMax } = this.options;
    const message = `litecd: the request took longer than ${requestMsMax} ms to arrive`;
    const timeoutError = new WireError({ code: Code.DEADLINE_EXCEEDED, message });
    return connection.options.clock.after(requestMsMax, () => this.refuse(timeoutError));
  }

  private startCall(): void {
    this.hasStarted = true;
    this.cancelTimeout?.();
    this.options.startCall(this);
    this.flushRequests();
  }

  private deliver(text: string): void {
    if (this.ignoresInput) return;
    const { method } = this.options;
    const message = encodeJson(method.request, parseJson(text));
    const frame = Buffer.allocUnsafe(frameHeaderBytes + message.length);
    frame.set(message, frameHeaderBytes);
    this.requests.push(writeFrameHeader(frame));
    if (method.kind === "duplex") return this.flushRequests();
    this.requestComplete = true;
    this.startCall();
  }

  /** Counts an incomplete message against the connection's memory limit. Throws a WireError if the limit is exceeded. */
  private count(bytes: number): void {
    const more = bytes - this.countedBytes;
    this.countedBytes = bytes;
    if (more !== 0) this.options.connection.load.chargeRequest(more);
  }

  private conclude(status: WireStatus): void {
    if (this.concluded) return;
    this.concluded = true;
    this.options.writer.end(status, () => this.destroy());
  }

  private toStatus(error: unknown): WireStatus {
    if (error instanceof WireError) return error;
    if (error instanceof TooLong) return { code: Code.RESOURCE_EXHAUSTED, message: error.message };
    if (error instanceof JsonProblem) return { code: Code.INVALID_ARGUMENT, message: error.message };
    const { onFatal, logger } = this.options.connection.options;
    if (error instanceof InvariantError) onFatal(error);
    logger.error("gateway call failed with an unexpected error", { error });
    return { code: Code.UNKNOWN, message: errorMessage(error) };
  }
}

function parseStatus(fields: readonly string[]): WireStatus {
  const valueOf = (name: string): string => fields[fields.indexOf(name) + 1] ?? "";
  return { code: Number(valueOf("grpc-status")) as Code, message: percentDecode(valueOf("grpc-message")) };
}

const jsonType = { "Content-Type": "application/json" };
/** Clients can use `Grpc-Metadata-Content-Type` to check that the request reached the gRPC server. */
const grpcResponseHeaders = { ...jsonType, "Grpc-Metadata-Content-Type": "application/grpc" };

export function createHttpWriter(kind: JsonMethod["kind"], response: ServerResponse): ResponseWriter {
  return kind === "unary" ? new UnaryWriter(response) : new StreamWriter(response);
}

/** Writes a unary response as a single JSON object. */
class UnaryWriter implements ResponseWriter {
  private readonly response: ServerResponse;
  private responseBody = "{}";

  constructor(response: ServerResponse) {
    this.response = response;
  }

  message({ json, isFirst, isLast }: JsonChunk, sent: Written): void {
    const { response } = this;
    if (isFirst && isLast) {
      this.responseBody = json;
      return sent();
    }
    if (response.destroyed) return sent();
    if (isFirst) response.writeHead(200, grpcResponseHeaders);
    response.write(json, sent);
  }

  end(status: WireStatus, sent: () => void): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (response.headersSent) {
      // After an error, destroy the connection so that the partial JSON does not look like a complete response.
      if (status.code === Code.OK) response.end(sent);
      else response.destroy();
      return;
    }
    const isOk = status.code === Code.OK;
    const body = isOk ? this.responseBody : errorBody(status);
    const length = { "Content-Length": String(Buffer.byteLength(body)) };
    response.writeHead(toHttpStatus(status.code), { ...(isOk ? grpcResponseHeaders : jsonType), ...length });
    response.end(body, sent);
  }
}

/** Writes a streaming response as newline-delimited JSON, sending each message immediately. */
class StreamWriter implements ResponseWriter {
  private readonly response: ServerResponse;

  constructor(response: ServerResponse) {
    this.response = response;
  }

  message({ json, isFirst, isLast }: JsonChunk, sent: Written): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (!response.headersSent) response.writeHead(200, grpcResponseHeaders);
    response.write(`${isFirst ? '{"result":' : ""}${json}${isLast ? "}\n" : ""}`, sent);
  }

  end(status: WireStatus, sent: () => void): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (!response.headersSent) response.writeHead(toHttpStatus(status.code), jsonType);
    if (status.code === Code.OK) response.end(sent);
    else response.end(`${streamErrorBody(status)}\n`, sent);
  }

  destroy(): void {
    this.response.destroy();
  }
}

/** Browsers cannot set WebSocket headers, so a client may send its token in the list of subprotocols: `Bearer, <token>`. */
const tokenProtocol = "Bearer";
/** Maximum number of chunks buffered for one incoming WebSocket message. Even a tiny chunk has a fixed memory overhead. */
const bufferedChunksMax = 16 * 1024;
/**
 * The server ignores pings while this many bytes are waiting to be sent. The pending data already shows the client that the server is
 * alive.
 */
const unreadBytesMax = 64 * 1024;

export interface Handshake {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
  /** Bytes received after the upgrade request's headers. */
  readonly head: Buffer;
}

export type AcceptSocket = (handshake: Handshake, accepted: (socket: WebSocket) => void) => void;

/** Returns a function that upgrades requests to WebSockets. Rejects if the optional package `ws` is not installed. */
export async function loadWebSockets(messageBytesMax: number): Promise<AcceptSocket> {
  const { WebSocketServer } = await import("ws");
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: messageBytesMax,
    maxBufferedChunks: bufferedChunksMax,
    handleProtocols: (protocols) => (protocols.has(tokenProtocol) ? tokenProtocol : false),
  });
  return ({ request, socket, head }, accepted) =>
    server.handleUpgrade(request, socket, head, (webSocket) => {
      webSocket.on("error", () => undefined); // ws closes the socket and emits "close"
      webSocket.on("ping", (data) => {
        if (webSocket.bufferedAmount < unreadBytesMax) webSocket.pong(data);
      });
      accepted(webSocket);
    });
}

/** Returns a writer that sends each response, and any final error, as one WebSocket message. */
export function createSocketWriter(kind: JsonMethod["kind"], socket: WebSocket): ResponseWriter {
  const streaming = kind !== "unary";
  return {
    message: ({ json, isFirst, isLast }, sent) => {
      const text = streaming ? `${isFirst ? '{"result":' : ""}${json}${isLast ? "}" : ""}` : json;
      socket.send(text, { fin: isLast }, sent);
    },
    end: (status: WireStatus, sent) => {
      if (status.code !== Code.OK)
        socket.send(streaming ? streamErrorBody(status) : errorBody(status), () => undefined);
      socket.close(1000);
      sent();
    },
    destroy: () => socket.terminate(),
  };
}
