/**
 * An HTTP/2 stream (RFC 9113 5): one request and its response, with send and receive buffers. Listeners are called after all received
 * frames have been processed, so they can safely modify any stream.
 */

import type { FrameWriter, SentCallback } from "./frames.js";
import {
  type FieldMap,
  type ParsedHeaders,
  parseContentLength,
  parseResponseHeaders,
  parseTrailers,
} from "./headers.js";
import { type OutgoingBytes, produceInSpare } from "./outgoing-bytes.js";
import { errorCode, errorCodeName, framePayloadBytes, frameType, int31Max } from "./protocol.js";
import { UnreadData } from "./receive-buffer.js";

/** Receives the events of a stream. */
export interface StreamListener {
  /** Called with the response headers. Client only. */
  onResponse?(head: ParsedHeaders): void;
  /** Called with received data. Not called while the stream is paused. */
  onData(chunk: Buffer): void;
  /** Called when the peer has ended its side of the stream. */
  onEnd(trailers: FieldMap | undefined): void;
  /** Called when writing can resume after `write` returned false. */
  onDrain(): void;
  /**
   * Called last, when the stream is closed. `failure` is a human-readable reason if the stream ended early, and undefined if both sides
   * ended normally.
   */
  onClose(failure: string | undefined): void;
}

export type End = "end of stream" | "more to come";

/** The interface through which a stream uses its connection. */
export interface StreamHost {
  readonly role: "client" | "server";
  readonly writer: FrameWriter;
  /** The initial receive window of a stream. */
  readonly streamWindowBytes: number;
  writeHeaders(stream: Stream, fields: readonly string[], end: End): void;
  writeData(stream: Stream, bytes: Uint8Array, end: End): void;
  /** Schedules the stream's pending output. */
  scheduleOutput(stream: Stream): void;
  /** Schedules delivery of the stream's events to its listener. */
  scheduleNotify(stream: Stream): void;
  /** Adjusts the count of unread bytes. `bytes` is negative when data is read or dropped. */
  countUnread(bytes: number): void;
  /** Sends RST_STREAM. The peer may keep sending for a while. */
  writeReset(stream: Stream, code: number): void;
  /** Called when this side has ended the stream but the peer has not: half-closed (local). */
  onLocalEnd(stream: Stream): void;
  /** Called when the stream is closed in both directions. */
  onStreamDone(stream: Stream): void;
}

interface Chunk {
  bytes: OutgoingBytes;
  readonly sent: SentCallback | undefined;
  release?: (() => void) | undefined;
}

/** `write` returns false once this many bytes are buffered. */
const waitingBytesMax = 16 * 1024;
/**
 * Maximum bytes read between two WINDOW_UPDATE frames. The limit keeps updates frequent, because on a slow link they may be the sender's
 * only sign of progress.
 */
const windowUpdateBytesMax = 64 * 1024;
const emptyPayload = new Uint8Array();

export class Stream {
  /** The stream id. On a client, the id is 0 until the stream is opened. */
  id = 0;
  /** Header memory that the connection has reserved for this stream. */
  headerBytes = 0;
  /** `performance.now()` of the last activity on the stream. Only tracked on clients. */
  lastActivityMs = 0;
  private readonly host: StreamHost;
  private listener: StreamListener | undefined;
  private state: "open" | "done" | "closed" = "open";
  private failure: string | undefined;
  private isNotifying = false;
  private resetBy: number | undefined;
  private wasRefused = false;

  private sending: "open" | "ending" | "ended" = "open";
  private sendWindowBytes = 0;
  private chunks: Chunk[] = [];
  /** Bytes of the first chunk that have been sent. */
  private firstSentBytes = 0;
  private waitingBytes = 0;
  private needsDrain = false;
  private trailers: readonly string[] | undefined;

  private receiving: "open" | "unwanted" | "ended" = "open";
  private receiveWindowBytes: number;
  private readonly received = new UnreadData();
  /** Bytes read but not yet credited back to the peer with WINDOW_UPDATE. */
  private readBytes = 0;
  /** The amount by which the peer's view of the window is below `receiveWindowBytes`. See {@link withholdWindow}. */
  private withheldBytes = 0;
  /** The amount by which the peer may exceed `receiveWindowBytes`, because a restored initial window was added to a granted one. */
  private extraBytes = 0;
  private hasRead = false;
  /** Bytes still expected, if the peer sent `content-length`. */
  private announcedBytes: number | undefined;
  private response: ParsedHeaders | undefined;
  private receivedTrailers: FieldMap | undefined;
  private hasReportedResponse = false;
  private hasReportedEnd = false;
  private isPaused = false;
  private refusesRest = false;

  constructor(host: StreamHost) {
    this.host = host;
    this.receiveWindowBytes = host.streamWindowBytes;
  }

  /** Whether the stream can no longer send or receive. */
  get isOver(): boolean {
    return this.state !== "open";
  }

  /** The error code of the peer's RST_STREAM, if it sent one. */
  get resetCode(): number | undefined {
    return this.resetBy;
  }

  /** True if the peer is known not to have processed the request: the request was never sent, or was refused. */
  get isUnprocessed(): boolean {
    return this.id === 0 || this.wasRefused;
  }

  /** Whether the send buffer is full because the peer is reading slowly. */
  get hasBackpressure(): boolean {
    return this.needsDrain;
  }

  listen(listener: StreamListener): void {
    this.listener = listener;
    this.notifySoon();
  }

  /**
   * Stops delivering data to the listener, and buffers incoming data instead. Once the receive window is exhausted, the peer has to wait.
   */
  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    if (!this.isPaused) return;
    this.isPaused = false;
    this.notifySoon();
  }

  /** Sends a server's response headers, and optionally ends the stream in the same frame. */
  respond(fields: readonly string[], end: End = "more to come"): void {
    if (this.isOver || this.sending !== "open") return;
    this.host.writeHeaders(this, fields, end);
    if (end === "end of stream") this.finishSending();
  }

  /** Sends `bytes`, which must not be empty, and ends this side of the stream. */
  writeLast(bytes: Uint8Array): void {
    if (this.isOver || this.sending !== "open") return;
    this.chunks.push({ bytes, sent: undefined });
    this.waitingBytes += bytes.length;
    this.sending = "ending";
    this.host.scheduleOutput(this);
  }

  /**
   * Sends data. Returns false if the buffer is full, in which case the caller should wait for `onDrain`. The bytes must not be modified
   * until `sent` is called.
   */
  write(bytes: OutgoingBytes, sent?: SentCallback): boolean {
    if (this.isOver || this.sending !== "open") {
      sent?.("dropped");
      return true;
    }
    if (bytes.length === 0) {
      sent?.("sent");
      return true;
    }
    this.chunks.push({ bytes, sent });
    this.waitingBytes += bytes.length;
    this.host.scheduleOutput(this);
    if (this.waitingBytes < waitingBytesMax) return true;
    this.needsDrain = true;
    return false;
  }

  /** Ends this side of the stream once the buffered data is sent, optionally with trailers. */
  end(trailers?: readonly string[]): void {
    if (this.isOver || this.sending !== "open") return;
    this.trailers = trailers;
    this.sending = "ending";
    this.host.scheduleOutput(this);
  }

  /** Ends the stream immediately in both directions. */
  reset(code: number, failure = "the stream was cancelled"): void {
    if (this.isOver) return;
    this.host.writeReset(this, code);
    this.dropReceived();
    this.fail(failure);
  }

  /** Discards buffered and future incoming data, so that the peer is not blocked by flow control. */
  discardRest(): void {
    if (this.receiving === "open") this.receiving = "unwanted";
    this.replenishWindow(this.dropReceived());
    this.grantWithheld();
  }

  /** Resets the stream as soon as this side finishes sending. Without this call, the peer gets some time to finish its request. */
  refuseRest(): void {
    this.refusesRest = true;
  }

  /** Assigns the stream id. Only the connection may call this method and the methods below it. */
  open(id: number, sendWindowBytes: number): void {
    this.id = id;
    this.sendWindowBytes = sendWindowBytes;
  }

  /**
   * Records that SETTINGS lowered the initial window by `bytes`, or raised it if `bytes` is negative. The stream returns withheld bytes to
   * the peer once its listener has read data without pausing.
   */
  withholdWindow(bytes: number): void {
    this.withheldBytes += bytes;
    this.extraBytes = Math.max(this.extraBytes, -this.withheldBytes);
    if (this.receiving === "unwanted") this.grantWithheld();
    else if (this.hasRead) this.notifySoon();
  }

  /** Records the `content-length` of the initial headers, if any. */
  recordContentLength({ headers }: ParsedHeaders): void {
    this.announcedBytes = parseContentLength(headers);
  }

  get unsentBytes(): number {
    return this.waitingBytes;
  }

  get hasData(): boolean {
    return this.chunks.length > 0;
  }

  /** Whether the stream has a frame to send, provided that the connection's window allows it. */
  get canSend(): boolean {
    // A client stream without an id is not open yet.
    if (this.isOver || this.id === 0) return false;
    return this.hasData ? this.sendWindowBytes > 0 : this.sending === "ending";
  }

  /** Sends one frame with at most `bytesMax` bytes of data. Returns the number of bytes sent. */
  sendFrame(bytesMax: number): number {
    const [first] = this.chunks;
    if (first === undefined) {
      this.sendEnd();
      return 0;
    }
    if ("produce" in first.bytes) ({ bytes: first.bytes, release: first.release } = produceInSpare(first.bytes));
    const { bytes: data, release } = first;
    const from = this.firstSentBytes;
    const bytes = Math.min(first.bytes.length - from, this.sendWindowBytes, bytesMax, framePayloadBytes);
    const isWhole = from + bytes === first.bytes.length;
    const isLast = isWhole && this.chunks.length === 1 && this.sending === "ending" && this.trailers === undefined;
    const part = bytes === data.length ? data : data.subarray(from, from + bytes);
    this.host.writeData(this, part, isLast ? "end of stream" : "more to come");
    this.recordActivity();
    this.sendWindowBytes -= bytes;
    this.waitingBytes -= bytes;
    this.firstSentBytes = isWhole ? 0 : from + bytes;
    if (!isWhole) return bytes;
    this.chunks.shift();
    if (release !== undefined) this.host.writer.whenSent((outcome) => outcome === "sent" && release());
    if (first.sent !== undefined) this.host.writer.whenSent(first.sent);
    if (isLast) this.finishSending();
    else if (this.chunks.length === 0 && this.needsDrain) this.notifySoon();
    return bytes;
  }

  /** Increases the send window. Returns false if the new window exceeds the maximum. */
  increaseSendWindow(bytes: number): boolean {
    this.recordActivity();
    this.sendWindowBytes += bytes;
    if (this.sendWindowBytes > int31Max) return false;
    if (this.canSend) this.host.scheduleOutput(this);
    return true;
  }

  /**
   * Handles a DATA frame. `frameBytes` is the payload size including padding, which counts toward flow control. Returns an error code if
   * the frame is invalid.
   */
  receiveData(data: Buffer, frameBytes: number, end: End): number | undefined {
    if (this.receiving === "ended") return errorCode.streamClosed;
    if (this.host.role === "client" && this.response === undefined) return errorCode.protocolError;
    this.recordActivity();
    this.receiveWindowBytes -= frameBytes;
    if (this.receiveWindowBytes < -this.extraBytes) return errorCode.flowControlError;
    if (this.announcedBytes !== undefined) {
      this.announcedBytes -= data.length;
      if (!(this.announcedBytes >= 0)) return errorCode.protocolError;
    }
    const isWanted = this.receiving === "open";
    if (isWanted && data.length > 0) {
      this.received.push(data);
      this.host.countUnread(data.length);
      this.notifySoon();
    }
    this.replenishWindow(isWanted ? frameBytes - data.length : frameBytes);
    return end === "end of stream" ? this.receiveEnd() : undefined;
  }

  /** Handles response headers or trailers. Returns an error code if they are invalid. */
  receiveHeaders(fields: readonly string[] | "too large", end: End): number | undefined {
    if (this.receiving === "ended") return errorCode.streamClosed;
    if (fields === "too large") return errorCode.enhanceYourCalm;
    if (this.host.role === "client" && this.response === undefined) return this.receiveResponse(fields, end);
    const trailers = end === "end of stream" ? parseTrailers(fields) : undefined;
    if (trailers === undefined) return errorCode.protocolError;
    this.receivedTrailers = trailers;
    return this.receiveEnd();
  }

  receiveEnd(): number | undefined {
    if (this.announcedBytes !== undefined && this.announcedBytes !== 0) return errorCode.protocolError;
    this.receiving = "ended";
    this.notifySoon();
    this.endIfDone();
    return undefined;
  }

  /**
   * Handles RST_STREAM. A reset with NO_ERROR after a complete response is not a failure. It only means that the server does not need the
   * rest of the request.
   */
  receiveReset(code: number): void {
    this.resetBy = code;
    this.wasRefused = code === errorCode.refusedStream && this.response === undefined;
    const isResponseComplete = this.host.role === "client" && this.receiving === "ended" && code === errorCode.noError;
    if (!isResponseComplete) return this.fail(`the stream was reset with ${errorCodeName(code)}`);
    this.dropChunks();
    this.finishSending();
  }

  /** Fails a stream that the peer will not process. */
  refuse(reason: string): void {
    this.wasRefused = true;
    this.fail(reason);
  }

  /**
   * Ends the stream early. A client still reads the part of the response that has arrived, whereas a server discards the unread request.
   */
  fail(failure: string): void {
    if (this.state !== "open") return;
    this.failure = failure;
    if (this.host.role === "server") {
      this.dropReceived();
      this.hasReportedEnd = true;
    }
    this.dropChunks();
    this.markDone();
  }

  /** Delivers pending events to the listener. */
  notify(): void {
    this.isNotifying = false;
    const { listener } = this;
    if (listener === undefined) return this.received.detach();
    if (this.state === "closed") return;
    if (this.response !== undefined && !this.hasReportedResponse) {
      this.hasReportedResponse = true;
      listener.onResponse?.(this.response);
    }
    if (this.needsDrain && this.waitingBytes < waitingBytesMax && !this.isOver) {
      this.needsDrain = false;
      listener.onDrain();
    }
    for (let chunk = this.nextChunk(); chunk !== undefined; chunk = this.nextChunk()) listener.onData(chunk);
    if (this.isPaused) this.received.detach();
    else if (this.hasRead) this.grantWithheld();
    if (this.receiving === "ended" && !this.hasReportedEnd && !this.isPaused) {
      this.hasReportedEnd = true;
      listener.onEnd(this.receivedTrailers);
    }
    // A paused client may still want the response. A server that has responded has no use for the rest of the request.
    const isAwaited = this.failure === undefined && !this.hasReportedEnd && this.host.role === "client";
    if (!this.isOver || isAwaited) return;
    // A paused listener will not read the remaining data.
    this.dropReceived();
    this.state = "closed";
    listener.onClose(this.failure);
  }

  private recordActivity(): void {
    if (this.host.role === "client") this.lastActivityMs = performance.now();
  }

  private notifySoon(): void {
    if (this.isNotifying) return;
    this.isNotifying = true;
    this.host.scheduleNotify(this);
  }

  private receiveResponse(fields: readonly string[], end: End): number | undefined {
    const head = parseResponseHeaders(fields);
    if (head === undefined) return errorCode.protocolError;
    // Informational (1xx): the final response is still to come.
    if (head.headers[":status"]?.startsWith("1") === true) {
      return end === "end of stream" ? errorCode.protocolError : undefined;
    }
    this.response = head;
    this.recordContentLength(head);
    this.notifySoon();
    return end === "end of stream" ? this.receiveEnd() : undefined;
  }

  private nextChunk(): Buffer | undefined {
    if (this.isPaused) return undefined;
    const chunk = this.received.next();
    if (chunk === undefined) return undefined;
    this.hasRead = true;
    this.host.countUnread(-chunk.length);
    this.replenishWindow(chunk.length);
    return chunk;
  }

  /** Drops the received data, and returns its size in bytes. */
  private dropReceived(): number {
    const bytes = this.received.drop();
    if (bytes > 0) this.host.countUnread(-bytes);
    return bytes;
  }

  private dropChunks(): void {
    this.waitingBytes = 0;
    for (const { sent } of this.chunks.splice(0)) sent?.("dropped");
  }

  /** Credits `bytes` back to the receive window. Batches the credits, to avoid sending a WINDOW_UPDATE for each DATA frame. */
  private replenishWindow(bytes: number): void {
    this.readBytes += bytes;
    const enoughBytes = Math.min(this.host.streamWindowBytes / 2, windowUpdateBytesMax);
    if (this.isOver || this.receiving === "ended" || this.readBytes < enoughBytes) return;
    this.host.writer.number(frameType.windowUpdate, this.id, this.readBytes);
    this.receiveWindowBytes += this.readBytes;
    this.readBytes = 0;
  }

  private grantWithheld(): void {
    if (this.withheldBytes <= 0 || this.isOver || this.receiving === "ended") return;
    this.host.writer.number(frameType.windowUpdate, this.id, this.withheldBytes);
    this.withheldBytes = 0;
  }

  private sendEnd(): void {
    if (this.trailers === undefined) this.host.writeData(this, emptyPayload, "end of stream");
    else this.host.writeHeaders(this, this.trailers, "end of stream");
    this.finishSending();
  }

  private finishSending(): void {
    this.sending = "ended";
    if (this.receiving === "ended") return this.endIfDone();
    if (this.refusesRest) this.reset(errorCode.noError, "the response was complete before the request ended");
    else this.host.onLocalEnd(this);
  }

  private endIfDone(): void {
    if (this.sending === "ended" && this.receiving === "ended" && this.state === "open") this.markDone();
  }

  private markDone(): void {
    this.state = "done";
    this.host.onStreamDone(this);
    this.notifySoon();
  }
}
