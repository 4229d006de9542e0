/**
 * One call through the gateway. To the gRPC server it looks like a stream of HTTP/2 with messages in frames; on the
 * other side it takes JSON, and sends it as an HTTP response or as the messages of a WebSocket.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import type { JsonMethod } from "../../../proto/gen/etcd/json-fields.js";
import { percentDecode } from "../../../proto/percent-encoding.js";
import { Code, WireError, type WireStatus } from "../../../proto/status.js";
import { InvariantError, invariant } from "../../base/invariant.js";
import { frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import type { Sent } from "../../http2/frames.js";
import type { End, StreamListener } from "../../http2/stream.js";
import type { CallStream } from "../grpc/call.js";
import type { Entrance } from "../grpc/connection.js";
import { JsonProblem, JsonSplitter, parseJson, TooLong } from "./json-text.js";
import { decodeToJson, encodeJson, LongMessage, type Piece } from "./messages.js";
import { errorBody, httpStatusOf, streamErrorBody } from "./requests.js";

/** Called when a piece has left, or with the error that prevented it. */
type Written = (error?: Error | null) => void;

/** Where answers go. */
export interface Outlet {
  message(piece: Piece, sent: Written): void;
  end(status: WireStatus, sent: () => void): void;
}

export interface ExchangeOptions {
  readonly method: JsonMethod;
  readonly entrance: Entrance;
  readonly outlet: Outlet;
  /** Starts the call: with requests in a stream at once, any other when its request has arrived. */
  readonly enter: (stream: CallStream) => void;
  /** More of the request can be taken. */
  readonly onReady: () => void;
  /** How long a request may take to arrive, unless the call takes a stream of them. */
  readonly requestMsMax: number;
}

/** How much longer a message may be in JSON than in protobuf: bytes grow by a third, names by more. */
export const jsonFactor = 2;
/** Longer answers are translated and written in pieces. */
const longMessageBytes = 256 * 1024;
/** With more than this waiting to be written, the call has to wait. */
const waitingBytesMax = 16 * 1024;

/** The frame of an answer, or a part of one. */
interface Answer {
  readonly bytes: Buffer;
  readonly sent: Sent | undefined;
}

export class Exchange implements CallStream {
  private readonly options: ExchangeOptions;
  private readonly splitter: JsonSplitter;
  private readonly cancelLate: (() => void) | undefined;
  private entered = false;
  /** Bytes of an incomplete message, as they are counted for the connection. */
  private countedBytes = 0;
  /** The answer whose frame is arriving in pieces. */
  private pieced: { readonly message: LongMessage; readonly bytes: number; readonly leftBytes: number } | undefined;
  private listener: StreamListener | undefined;
  /** Frames of the request that the call has not taken. */
  private requests: Buffer[] = [];
  private hasAll = false;
  private hasToldEnd = false;
  private isPaused = false;
  private answers: Answer[] = [];
  private waitingBytes = 0;
  private isWriting = false;
  private needsDrain = false;
  private trailers: readonly string[] | undefined;
  private concluded = false;
  private over = false;

  constructor(options: ExchangeOptions) {
    this.options = options;
    const { entrance, method } = options;
    this.splitter = new JsonSplitter(jsonFactor * entrance.messageBytesMax);
    if (method.kind === "duplex") this.enter();
    else this.cancelLate = this.startClock();
  }

  get isOver(): boolean {
    return this.over;
  }

  get isBehind(): boolean {
    return this.needsDrain;
  }

  /** Takes a part of the request. False when the call is busy with what it has: wait for `onReady`. */
  receive(chunk: Buffer): boolean {
    if (this.isSatisfied) return true; // as in etcd, what follows the only request of a call is ignored
    try {
      for (const text of this.splitter.push(chunk)) {
        this.deliver(text);
        if (this.isSatisfied) return true;
      }
      this.count(this.splitter.leftBytes);
      return !this.isPaused;
    } catch (error) {
      this.refuse(error);
      return true;
    }
  }

  /** The whole request has arrived. */
  receivedAll(): void {
    if (this.isSatisfied) return;
    if (this.splitter.leftBytes > 0) return this.refuse(new JsonProblem("unexpected EOF"));
    if (this.options.method.kind !== "duplex") return this.deliver("{}"); // without a body the message is empty
    this.hasAll = true;
    this.passOn();
  }

  /** The caller is gone, or has its answer. */
  destroy(): void {
    if (this.over) return;
    this.over = true;
    this.cancelLate?.();
    this.count(0);
    this.requests = [];
    for (const { sent } of this.answers.splice(0)) sent?.("dropped");
    this.listener?.onClose(undefined);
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
      this.passOn();
      if (!this.isPaused && !this.isSatisfied) this.options.onReady();
    });
  }

  respond(fields: readonly string[], end?: End): void {
    if (end === "end of stream") this.conclude(statusIn(fields));
  }

  write(bytes: Uint8Array, sent?: Sent): boolean {
    if (this.over) {
      sent?.("dropped");
      return true;
    }
    this.answers.push({ bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), sent });
    this.waitingBytes += bytes.length;
    this.writeNext();
    this.needsDrain ||= this.waitingBytes >= waitingBytesMax;
    return this.waitingBytes < waitingBytesMax;
  }

  end(trailers: readonly string[] = []): void {
    this.trailers = trailers;
    this.writeNext();
  }

  /** Ends the call for a reason that lies outside of its handler. */
  private refuse(error: unknown): void {
    this.conclude(this.statusOf(error));
    this.destroy();
  }

  /** Gives the call what has arrived of the request, as fast as it takes it. */
  private passOn(): void {
    const { listener } = this;
    if (listener === undefined) return;
    while (!this.isPaused && !this.over) {
      const frame = this.requests.shift();
      if (frame === undefined) break;
      listener.onData(frame);
    }
    if (!this.hasAll || this.hasToldEnd || this.isPaused || this.over) return;
    this.hasToldEnd = true;
    listener.onEnd(undefined);
  }

  /** Writes the next answer, or the status if there is none left. */
  private writeNext(): void {
    if (this.isWriting || this.over) return;
    const next = this.answers.shift();
    if (next === undefined) {
      if (this.trailers !== undefined) this.conclude(statusIn(this.trailers));
      return;
    }
    this.isWriting = true;
    this.writePieces(this.piecesOf(next.bytes), () => {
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

  private writePieces(pieces: Generator<Piece, void>, written: () => void): void {
    const writeNext = (): void => {
      if (this.over) return written();
      try {
        const { value, done } = pieces.next();
        if (done === true) return written();
        this.options.outlet.message(value, (error) => {
          // Writes to a dead socket fail without any I/O, so going on would keep its close event from ever arriving.
          if (error) this.destroy();
          // A caller that reads quickly must not keep all others waiting.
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

  /** Whether nothing more of the request is wanted. */
  private get isSatisfied(): boolean {
    return this.over || this.concluded || (this.entered && this.options.method.kind !== "duplex");
  }

  /** A frame, or a part of one, in JSON; nothing for a header whose message follows. */
  private *piecesOf(bytes: Buffer): Generator<Piece, void> {
    const { response } = this.options.method;
    if (this.pieced !== undefined) {
      const { message, bytes: all, leftBytes } = this.pieced;
      const place = { isFirst: leftBytes === all, isLast: leftBytes === bytes.length };
      this.pieced = place.isLast ? undefined : { message, bytes: all, leftBytes: leftBytes - bytes.length };
      return yield* message.pieces(bytes, place);
    }
    const length = bytes.readUInt32BE(1);
    const whole = { isFirst: true, isLast: true };
    const message = bytes.subarray(frameHeaderBytes);
    if (message.length < length) {
      invariant(message.length === 0, "a frame comes whole, or its header alone", { length });
      this.pieced = { message: new LongMessage(response), bytes: length, leftBytes: length };
    } else if (length > longMessageBytes) yield* new LongMessage(response).pieces(message, whole);
    else yield { json: decodeToJson(response, message), ...whole };
  }

  private startClock(): () => void {
    const { entrance, requestMsMax } = this.options;
    const message = `litecd: the request took longer than ${requestMsMax} ms to arrive`;
    const late = new WireError({ code: Code.DEADLINE_EXCEEDED, message });
    return entrance.clock.after(requestMsMax, () => this.refuse(late));
  }

  private enter(): void {
    this.entered = true;
    this.cancelLate?.();
    this.options.enter(this);
    this.passOn();
  }

  private deliver(text: string): void {
    if (this.isSatisfied) return;
    const { method } = this.options;
    const message = encodeJson(method.request, parseJson(text));
    const frame = Buffer.allocUnsafe(frameHeaderBytes + message.length);
    frame.set(message, frameHeaderBytes);
    this.requests.push(writeFrameHeader(frame));
    if (method.kind === "duplex") return this.passOn();
    this.hasAll = true;
    this.enter();
  }

  /** Counts the bytes of an incomplete message. Throws a WireError when the connection has too many under way. */
  private count(bytes: number): void {
    const more = bytes - this.countedBytes;
    this.countedBytes = bytes;
    if (more !== 0) this.options.entrance.load.keep(more);
  }

  private conclude(status: WireStatus): void {
    if (this.concluded) return;
    this.concluded = true;
    this.options.outlet.end(status, () => this.destroy());
  }

  private statusOf(error: unknown): WireStatus {
    if (error instanceof WireError) return error;
    if (error instanceof TooLong) return { code: Code.RESOURCE_EXHAUSTED, message: error.message };
    if (error instanceof JsonProblem) return { code: Code.INVALID_ARGUMENT, message: error.message };
    const { entrance } = this.options;
    if (error instanceof InvariantError) entrance.onFatal(error);
    entrance.logger.error("a call of the gateway failed without a status", { error });
    return { code: Code.UNKNOWN, message: error instanceof Error ? error.message : String(error) };
  }
}

function statusIn(fields: readonly string[]): WireStatus {
  const valueOf = (name: string): string => fields[fields.indexOf(name) + 1] ?? "";
  return { code: Number(valueOf("grpc-status")) as Code, message: percentDecode(valueOf("grpc-message")) };
}

const jsonType = { "Content-Type": "application/json" };
/** Clients may see by this header that the call was made, and not refused before. */
const calledType = { ...jsonType, "Grpc-Metadata-Content-Type": "application/grpc" };

export function httpOutlet(kind: JsonMethod["kind"], response: ServerResponse): Outlet {
  return kind === "unary" ? new SingleOutlet(response) : new LineOutlet(response);
}

/** Answers with one object. */
class SingleOutlet implements Outlet {
  private readonly response: ServerResponse;
  private answer = "{}";

  constructor(response: ServerResponse) {
    this.response = response;
  }

  message({ json, isFirst, isLast }: Piece, sent: Written): void {
    const { response } = this;
    if (isFirst && isLast) {
      this.answer = json;
      return sent();
    }
    if (response.destroyed) return sent();
    if (isFirst) response.writeHead(200, calledType);
    response.write(json, sent);
  }

  end(status: WireStatus, sent: () => void): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (response.headersSent) {
      // After an error, a part of an object must not look like a complete response.
      if (status.code === Code.OK) response.end(sent);
      else response.destroy();
      return;
    }
    const good = status.code === Code.OK;
    const body = good ? this.answer : errorBody(status);
    const length = { "Content-Length": String(Buffer.byteLength(body)) };
    response.writeHead(httpStatusOf(status.code), { ...(good ? calledType : jsonType), ...length });
    response.end(body, sent);
  }
}

/** Answers with a line for each message, which leaves at once. */
class LineOutlet implements Outlet {
  private readonly response: ServerResponse;

  constructor(response: ServerResponse) {
    this.response = response;
  }

  message({ json, isFirst, isLast }: Piece, sent: Written): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (!response.headersSent) response.writeHead(200, calledType);
    response.write(`${isFirst ? '{"result":' : ""}${json}${isLast ? "}\n" : ""}`, sent);
  }

  end(status: WireStatus, sent: () => void): void {
    const { response } = this;
    if (response.destroyed) return sent();
    if (!response.headersSent) response.writeHead(httpStatusOf(status.code), jsonType);
    if (status.code === Code.OK) response.end(sent);
    else response.end(`${streamErrorBody(status)}\n`, sent);
  }
}

/** A token may travel as the subprotocol after this one, since pages in browsers cannot set headers for WebSockets. */
const tokenProtocol = "Bearer";
/** Most parts that a message may come in: each costs memory of its own, however short it is. */
const bufferedChunksMax = 16 * 1024;
/** While more than this waits to be read, pings are not answered: the data shows already that the server is there. */
const unreadBytesMax = 64 * 1024;

export interface Handshake {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
  /** Bytes that came right after the request. */
  readonly head: Buffer;
}

export type AcceptSocket = (handshake: Handshake, accepted: (socket: WebSocket) => void) => void;

/** Prepares the upgrade of requests to WebSockets. Rejects if the optional package `ws` is not installed. */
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
      webSocket.on("error", () => undefined); // the library closes it then, which is reported as well
      webSocket.on("ping", (data) => {
        if (webSocket.bufferedAmount < unreadBytesMax) webSocket.pong(data);
      });
      accepted(webSocket);
    });
}

/** Answers over a WebSocket: a message for each message of the call, and one for its failure. */
export function socketOutlet(kind: JsonMethod["kind"], socket: WebSocket): Outlet {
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
  };
}
