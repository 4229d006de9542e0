/** The client side of an HTTP/2 connection. Opens as many concurrent streams as the server allows (RFC 9113 3.4, 5.1.2, 6.8). */

import type { Duplex } from "node:stream";
import { Connection, type ConnectionOptions, type Headers } from "./connection.js";
import { type GoAway, protocolError } from "./frames.js";
import type { Setting } from "./protocol.js";
import { clientPreface, int31Max, setting } from "./protocol.js";
import { Stream } from "./stream.js";

export class ClientConnection extends Connection {
  override readonly role = "client";
  /** Requests queued until the server allows another stream. */
  private waiting: QueuedRequest[] = [];
  private concurrentStreamsMax = Number.POSITIVE_INFINITY;
  private nextId = 1;

  constructor(socket: Duplex, options: ConnectionOptions) {
    super(socket, "server", options);
    this.writer.raw(clientPreface);
    this.sendSettings([[setting.enablePush, 0]]);
  }

  /** Whether a new request can be started. */
  get acceptsRequests(): boolean {
    return !this.hasEnded && !this.isDraining && this.nextId <= int31Max;
  }

  /** Starts a request with these header fields. Throws if the connection does not accept new requests. */
  request(fields: readonly string[]): Stream {
    if (!this.acceptsRequests) throw new Error("the connection does not accept new requests");
    const stream = new Stream(this);
    this.waiting.push({ stream, fields });
    this.openNext();
    return stream;
  }

  override onStreamDone(stream: Stream): void {
    if (stream.id === 0) this.waiting = this.waiting.filter((each) => each.stream !== stream);
    super.onStreamDone(stream);
    this.openNext();
  }

  protected override get lastReceivedId(): number {
    return 0;
  }

  protected override isIdle(streamId: number): boolean {
    return streamId % 2 === 0 || streamId > this.closedStreams.lastId;
  }

  protected override mayBeReset(streamId: number): boolean {
    return !this.isIdle(streamId);
  }

  protected override receiveFirstHeaders({ streamId }: Headers): void {
    if (this.isIdle(streamId)) throw protocolError("received HEADERS on a stream that the client did not open");
    this.receiveOnClosedStream(streamId, "headers");
  }

  protected override handleGoAway(last: GoAway): void {
    this.isDraining = true;
    for (const { stream } of Array.from(this.waiting)) stream.refuse(last.reason);
    for (const stream of Array.from(this.streams.values())) {
      if (stream.id <= last.lastStreamId) continue;
      // Mark the stream as reset, so that a late response on this stream does not fail the whole connection.
      this.closedStreams.reset(stream.id);
      stream.refuse(last.reason);
    }
    this.options.onGoAway?.(last.reason);
  }

  protected override applySetting(each: Setting): void {
    super.applySetting(each);
    const [id, value] = each;
    if (id === setting.enablePush && value !== 0) throw protocolError("a server must not set SETTINGS_ENABLE_PUSH");
    if (id !== setting.maxConcurrentStreams) return;
    this.concurrentStreamsMax = value;
    this.openNext();
  }

  protected override failStreams(reason: string): void {
    for (const { stream } of this.waiting.splice(0)) stream.fail(reason);
    super.failStreams(reason);
  }

  private openNext(): void {
    while (this.streams.size < this.concurrentStreamsMax && !this.hasEnded) {
      const next = this.waiting.shift();
      if (next === undefined) return;
      const { stream, fields } = next;
      stream.open(this.nextId, this.sendWindowBytes);
      this.closedStreams.opened(this.nextId);
      this.nextId += 2;
      this.streams.set(stream.id, stream);
      this.writeHeaders(stream, fields, "more to come");
      this.scheduleOutput(stream);
    }
  }
}

interface QueuedRequest {
  readonly stream: Stream;
  readonly fields: readonly string[];
}
