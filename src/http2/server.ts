/**
 * The server side of an HTTP/2 connection. Accepts requests, and shuts down gracefully so that no request is lost (RFC 9113 5.1, 6.8, 8.1).
 */

import type { Duplex } from "node:stream";
import { Connection, type ConnectionOptions, type Headers } from "./connection.js";
import { protocolError } from "./frames.js";
import { HeaderMemory, type ParsedHeaders, parseRequestHeaders } from "./headers.js";
import { errorCode, frameType, int31Max, setting, settingsPayload } from "./protocol.js";
import { Stream } from "./stream.js";

export interface ServerOptions extends ConnectionOptions {
  /** Maximum concurrent streams per connection. Further streams are refused. */
  readonly concurrentStreamsMax: number;
  /** Called for each request. The handler must attach a listener to the stream. */
  readonly onRequest: (stream: Stream, head: ParsedHeaders) => void;
}

/** Maximum wait for the client to acknowledge the first GOAWAY. */
const goAwayMsMax = 1_000;
/**
 * How long a client may keep sending its request after the response is complete. After this time, the server resets the stream. The server
 * waits because most clients end the request themselves, and some clients drop a connection after too many resets.
 */
const requestDrainMsMax = 5_000;

export class ServerConnection extends Connection {
  override readonly role = "server";
  private readonly server: ServerOptions;
  private newRequests: { readonly stream: Stream; readonly head: ParsedHeaders }[] = [];
  /** Streams whose response is complete but whose request has not ended. */
  private readonly halfClosed = new Map<Stream, NodeJS.Timeout>();
  private readonly memory = new HeaderMemory();
  /** Cache of the last parsed headers. Most requests on a connection have the same fields. */
  private lastFields: readonly string[] | undefined;
  private lastHead: ParsedHeaders | undefined;
  /** Streams with an id above this value are ignored. The value is lowered during a graceful shutdown. */
  private lastServedId = int31Max;
  private closeTimer: NodeJS.Timeout | undefined;
  /** The amount by which the advertised initial window is below `streamWindowBytes`. */
  private withheldBytes = 0;

  constructor(socket: Duplex, options: ServerOptions) {
    super(socket, "client", options);
    this.server = options;
    this.sendSettings([[setting.maxConcurrentStreams, options.concurrentStreamsMax]]);
  }

  /**
   * Closes the connection once all requests are complete. The client may send more requests before it receives the GOAWAY. The server
   * therefore sends a PING after the GOAWAY, and serves every request that arrives before the PING ack.
   */
  close(): void {
    if (this.closeTimer !== undefined || this.hasEnded) return;
    this.writeGoAway(int31Max, errorCode.noError);
    this.closeTimer = setTimeout(() => this.refuseNewStreams(), goAwayMsMax);
    this.ping(() => this.refuseNewStreams());
  }

  /**
   * Sets how much a client may send on a stream before the stream's listener has accepted any data. `bytes` is at most `streamWindowBytes`.
   * With a small window, thousands of streams can pause without filling the connection's buffer and blocking the others. The price is one
   * more round trip for a request that exceeds the window.
   */
  setInitialWindow(bytes: number): void {
    const moreBytes = this.streamWindowBytes - bytes - this.withheldBytes;
    if (moreBytes === 0 || this.hasEnded) return;
    this.withheldBytes += moreBytes;
    const payload = settingsPayload([[setting.initialWindowSize, bytes]]);
    this.writer.frame({ type: frameType.settings, flags: 0, streamId: 0 }, payload);
    for (const stream of this.streams.values()) stream.withholdWindow(moreBytes);
  }

  override onLocalEnd(stream: Stream): void {
    stream.discardRest();
    this.halfClosed.set(
      stream,
      setTimeout(
        () => stream.reset(errorCode.noError, "the response was complete before the request ended"),
        requestDrainMsMax,
      ),
    );
    this.endIfDone();
  }

  override onStreamDone(stream: Stream): void {
    clearTimeout(this.halfClosed.get(stream));
    this.halfClosed.delete(stream);
    this.memory.free(stream.headerBytes);
    super.onStreamDone(stream);
  }

  protected override get lastReceivedId(): number {
    return this.closedStreams.lastId;
  }

  protected override isIdle(streamId: number): boolean {
    return streamId % 2 === 0 || (streamId > this.closedStreams.lastId && !this.closedStreams.wasReset(streamId));
  }

  /**
   * Accepts a reset of any client stream id, even an unopened one. Some clients send such a reset when a call is cancelled before it
   * starts.
   */
  protected override mayBeReset(streamId: number): boolean {
    return streamId % 2 === 1;
  }

  protected override receiveFirstHeaders(headers: Headers): void {
    const { streamId } = headers;
    if (streamId % 2 === 0) throw protocolError("client stream ids must be odd");
    if (streamId <= this.closedStreams.lastId) return this.receiveOnClosedStream(streamId, "headers");
    this.closedStreams.opened(streamId);
    if (streamId > this.lastServedId) return this.closedStreams.reset(streamId);
    const head = headers.fields === "too large" ? undefined : this.parseHeadCached(headers.fields);
    if (head === undefined || headers.dependsOnItself) {
      const code = headers.fields === "too large" ? errorCode.enhanceYourCalm : errorCode.protocolError;
      return this.resetStream(streamId, code);
    }
    if (this.streams.size >= this.server.concurrentStreamsMax || !this.memory.reserve(headers.costBytes)) {
      return this.resetStream(streamId, errorCode.refusedStream);
    }
    this.begin(headers, head);
  }

  protected override receiveMoreHeaders(stream: Stream, headers: Headers): number | undefined {
    if (!this.memory.reserve(headers.costBytes)) return errorCode.enhanceYourCalm;
    stream.headerBytes += headers.costBytes;
    return super.receiveMoreHeaders(stream, headers);
  }

  protected override handleGoAway(): void {
    // Nothing to do: GOAWAY from a client only affects streams that the server opened, and this server opens none.
  }

  protected override endIfDone(): void {
    if (this.isDraining && this.streams.size === this.halfClosed.size) this.end();
  }

  protected override failStreams(reason: string): void {
    clearTimeout(this.closeTimer);
    super.failStreams(reason);
  }

  /** Calls `onRequest` for each new request, unless the client has already cancelled the request. */
  protected override notifyListeners(): void {
    const { newRequests } = this;
    this.newRequests = [];
    for (const { stream, head } of newRequests) if (!stream.isOver) this.server.onRequest(stream, head);
    super.notifyListeners();
  }

  private begin({ streamId, end, costBytes }: Headers, head: ParsedHeaders): void {
    const stream = new Stream(this);
    stream.headerBytes = costBytes;
    stream.open(streamId, this.sendWindowBytes);
    stream.withholdWindow(this.withheldBytes);
    this.streams.set(streamId, stream);
    this.newRequests.push({ stream, head });
    stream.recordContentLength(head);
    const streamErrorCode = end === "end of stream" ? stream.receiveEnd() : undefined;
    if (streamErrorCode !== undefined) stream.reset(streamErrorCode);
  }

  private parseHeadCached(fields: readonly string[]): ParsedHeaders | undefined {
    if (fields !== this.lastFields) {
      this.lastFields = fields;
      this.lastHead = parseRequestHeaders(fields);
    }
    return this.lastHead;
  }

  private refuseNewStreams(): void {
    if (this.lastServedId !== int31Max || this.hasEnded) return;
    this.lastServedId = this.closedStreams.lastId;
    this.writeGoAway(this.lastServedId, errorCode.noError);
    this.isDraining = true;
    this.endIfDone();
  }
}
