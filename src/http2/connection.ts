/**
 * An HTTP/2 connection (RFC 9113) over any duplex stream. This file has the protocol rules that apply to both clients and servers.
 * Role-specific logic is in server.ts and client.ts. This module is independent of gRPC.
 *
 * litecd does not use `node:http2`, which has these problems:
 *
 * - If a call fails after its request is complete, `node:http2` resets the stream. Node.js clients count those resets, and eventually drop
 *   the connection.
 * - It closes a connection on which many calls are cancelled.
 * - Resetting a stream during connection shutdown occasionally hangs the process.
 * - It halves the throughput of small reads.
 */

import type { Duplex } from "node:stream";
import { ClosedStreams } from "./closed-streams.js";
import { ControlFrameLimiter, OutputSchedule, ReceiveWindow } from "./flow-control.js";
import { FrameSocket } from "./frame-socket.js";
import {
  checkPayloadLength,
  type FrameWriter,
  type GoAway,
  goAwayPayload,
  protocolError,
  readGoAway,
  readReset,
  readWindowUpdate,
  unpadded,
  validatePriority,
  windowOverflowError,
} from "./frames.js";
import { type HeaderBlock, HeaderBlockAssembler, headerMemoryBytes } from "./headers.js";
import { CompressionError, HeaderDecoder } from "./hpack/decoder.js";
import { HeaderEncoder } from "./hpack/encoder.js";
import type { OutputBudget } from "./output-budget.js";
import {
  ConnectionError,
  errorCode,
  errorCodeName,
  type Frame,
  flag,
  frameType,
  isInitialSettings,
  readSettings,
  type Setting,
  setting,
  settingsPayload,
  windowBytesDefault,
} from "./protocol.js";
import type { End, Stream, StreamHost } from "./stream.js";

export interface ConnectionOptions {
  /** Receive windows. The stream window is replenished when data is read, and the connection window when data arrives. */
  readonly streamWindowBytes: number;
  readonly connectionWindowBytes: number;
  /** Maximum header list size: names, values, and 32 bytes per field. Advertised in SETTINGS. */
  readonly headerListBytesMax: number;
  /** Shared with other connections. Without it, only flow control limits the output. */
  readonly outputBudget?: OutputBudget;
  /** Called once, when the peer's first SETTINGS frame arrives. That frame confirms that the peer uses HTTP/2. */
  readonly onFirstSettings?: () => void;
  /** Called on a PING from the peer. The ack is already queued. */
  readonly onPing?: () => void;
  /** Called on GOAWAY: the peer accepts no new requests, but finishes the requests in progress. `reason` is human-readable. */
  readonly onGoAway?: (reason: string) => void;
  /**
   * Returns whether some written data has not reached the peer yet. An ended connection is not destroyed while this callback returns true,
   * so the caller must enforce its own timeout. Without the callback, an ended connection has 30 seconds to send its last frames.
   */
  readonly hasUndeliveredData?: () => boolean;
  /** Called when the socket has closed. `failure` is a human-readable error, if there was one. */
  readonly onClose: (failure: string | undefined) => void;
}

/** The headers or trailers of a message. */
export interface Headers {
  readonly streamId: number;
  /**
   * The fields, as alternating names and values. Identical header blocks may decode to the same array object, so callers can use the array
   * as a cache key.
   */
  readonly fields: readonly string[] | "too large";
  readonly end: End;
  readonly dependsOnItself: boolean;
  /** Memory used by the headers while their stream is open. */
  readonly costBytes: number;
}

export abstract class Connection implements StreamHost {
  abstract readonly role: "client" | "server";
  readonly writer: FrameWriter;
  readonly streamWindowBytes: number;
  protected readonly options: ConnectionOptions;
  protected readonly streams = new Map<number, Stream>();
  protected readonly closedStreams = new ClosedStreams();
  /** The initial send window of each new stream. */
  protected sendWindowBytes = windowBytesDefault;
  /** True once either side has sent GOAWAY. The connection then ends when its last stream closes. */
  protected isDraining = false;
  private readonly socket: FrameSocket;
  private readonly blocks = new HeaderBlockAssembler();
  private readonly decoder: HeaderDecoder;
  private readonly encoder = new HeaderEncoder();
  private readonly schedule: OutputSchedule;
  private readonly window: ReceiveWindow;
  private readonly idle = new ControlFrameLimiter();
  /** Streams with pending events for their listeners. */
  private streamsToNotify: Stream[] = [];
  private isReading = false;
  private hasSettings = false;
  private messageFrames = 0;
  private readonly pings = new Pings();

  constructor(socket: Duplex, from: "client" | "server", options: ConnectionOptions) {
    this.options = options;
    this.streamWindowBytes = options.streamWindowBytes;
    this.decoder = new HeaderDecoder({ bytesMax: options.headerListBytesMax });
    this.socket = new FrameSocket(socket, from, {
      onFrame: (frame) => this.receive(frame),
      onRead: () => this.notifyListeners(),
      onProtocolError: ({ code, message }) => this.closeWithError(code, message),
      onWritten: () => this.schedule.run(),
      hasUndeliveredData: () => options.hasUndeliveredData?.() === true,
      onPeerClosed: () => this.end("the peer closed the connection"),
      onClose: (failure) => {
        this.failStreams(failure ?? "the connection was closed");
        options.onClose(failure);
      },
    });
    this.writer = this.socket.writer;
    this.schedule = new OutputSchedule(this.writer, options.outputBudget);
    this.window = new ReceiveWindow(options.connectionWindowBytes, (bytes) => {
      this.writer.number(frameType.windowUpdate, 0, bytes);
    });
  }

  /** Number of HEADERS and DATA frames sent. */
  get messageFramesSent(): number {
    return this.messageFrames;
  }

  /** Total bytes flushed to the OS. */
  get takenBytes(): number {
    return this.writer.takenBytes;
  }

  /** Bytes not yet flushed to the OS. This count grows while the peer is not reading. */
  get waitingBytes(): number {
    return this.writer.waitingBytes;
  }

  /** Whether the connection has ended and accepts no more streams. */
  get hasEnded(): boolean {
    return this.socket.hasEnded;
  }

  /** Sends a PING, and calls `onAck` when the ack arrives. If no ack arrives, `onAck` is never called. */
  ping(onAck: () => void): void {
    this.writer.frame({ type: frameType.ping, flags: 0, streamId: 0 }, this.pings.add(onAck));
  }

  /** Sends GOAWAY with an error code and message, and ends the connection. */
  closeWithError(code: number, message: string): void {
    if (this.hasEnded) return;
    this.writeGoAway(this.lastReceivedId, code, message);
    this.end(`${errorCodeName(code)}: ${message}`);
  }

  /** Fails all streams immediately, sends GOAWAY, and closes the connection once the output is flushed. */
  shutDown(reason: string): void {
    if (this.hasEnded) return;
    this.writeGoAway(this.lastReceivedId, errorCode.noError);
    this.end(reason);
  }

  /** Destroys the connection and fails all streams immediately. */
  destroy(reason = "the connection was closed"): void {
    this.socket.destroy(reason);
    this.failStreams(reason);
  }

  writeHeaders(stream: Stream, fields: readonly string[], end: End): void {
    this.countMessageFrame();
    this.writer.headers(stream.id, this.encoder.encode(fields), end === "end of stream" ? flag.endStream : 0);
  }

  writeData(stream: Stream, bytes: Uint8Array, end: End): void {
    this.countMessageFrame();
    const flags = end === "end of stream" ? flag.endStream : 0;
    this.writer.frame({ type: frameType.data, flags, streamId: stream.id }, bytes);
  }

  writeReset(stream: Stream, code: number): void {
    if (stream.id !== 0) this.resetStream(stream.id, code);
  }

  scheduleOutput(stream: Stream): void {
    this.schedule.add(stream);
  }

  scheduleNotify(stream: Stream): void {
    if (this.streamsToNotify.length === 0 && !this.isReading) process.nextTick(() => this.notifyListeners());
    this.streamsToNotify.push(stream);
  }

  countUnread(bytes: number): void {
    // A client needs no total limit, because it chooses its number of streams. With one, paused streams could block all others.
    if (this.role === "server") this.window.countUnread(bytes);
  }

  onLocalEnd(_stream: Stream): void {
    // Nothing to do for a client, which is still waiting for the response.
  }

  onStreamDone(stream: Stream): void {
    this.schedule.remove(stream);
    this.streams.delete(stream.id);
    this.endIfDone();
  }

  /** The id of the last stream that the peer opened. This id is sent in GOAWAY. */
  protected abstract get lastReceivedId(): number;
  /** Whether the stream with this id has not been opened yet. */
  protected abstract isIdle(streamId: number): boolean;
  /** Whether the peer is allowed to reset this stream. The stream does not have to be open. */
  protected abstract mayBeReset(streamId: number): boolean;
  /** Handles headers for a stream that is not open. */
  protected abstract receiveFirstHeaders(headers: Headers): void;
  /** Handles headers for an open stream. Returns an error code if the headers are invalid. */
  protected receiveMoreHeaders(stream: Stream, { fields, end }: Headers): number | undefined {
    return stream.receiveHeaders(fields, end);
  }
  /** Handles GOAWAY: the peer accepts no new streams, and has not processed any stream with an id above `lastStreamId`. */
  protected abstract handleGoAway(last: GoAway): void;

  protected applySetting([id, value]: Setting): void {
    if (id === setting.headerTableSize) this.encoder.setTableBytesMax(value);
    if (id !== setting.initialWindowSize) return;
    const incrementBytes = value - this.sendWindowBytes;
    this.sendWindowBytes = value;
    for (const stream of this.streams.values()) {
      if (!stream.increaseSendWindow(incrementBytes)) throw windowOverflowError();
    }
  }

  /** Sends the initial SETTINGS frame. */
  protected sendSettings(settings: readonly Setting[]): void {
    const { streamWindowBytes, connectionWindowBytes, headerListBytesMax } = this.options;
    const common: readonly Setting[] = [
      [setting.initialWindowSize, streamWindowBytes],
      [setting.maxHeaderListSize, headerListBytesMax],
    ];
    const payload = settingsPayload([...settings, ...common]);
    this.writer.frame({ type: frameType.settings, flags: 0, streamId: 0 }, payload);
    const moreBytes = connectionWindowBytes - windowBytesDefault;
    if (moreBytes > 0) this.writer.number(frameType.windowUpdate, 0, moreBytes);
  }

  protected writeGoAway(lastStreamId: number, code: number, message = ""): void {
    const payload = goAwayPayload(lastStreamId, code, message);
    this.writer.frame({ type: frameType.goAway, flags: 0, streamId: 0 }, payload);
  }

  /** Handles headers or data for a closed stream. */
  protected receiveOnClosedStream(streamId: number, what: "headers" | "data"): void {
    if (this.closedStreams.classifyLateFrame(streamId, what) === "reset")
      this.resetStream(streamId, errorCode.streamClosed);
  }

  /** Sends RST_STREAM. Frames that still arrive for the stream are ignored. */
  protected resetStream(streamId: number, code: number): void {
    this.closedStreams.reset(streamId);
    this.writer.number(frameType.resetStream, streamId, code);
  }

  protected endIfDone(): void {
    if (this.isDraining && this.streams.size === 0) this.end();
  }

  protected end(reason?: string): void {
    this.socket.end(reason);
    this.failStreams(reason ?? "the connection was closed");
  }

  protected failStreams(reason: string): void {
    for (const stream of Array.from(this.streams.values())) stream.fail(reason);
    this.pings.clear();
  }

  /** Calls the stream listeners. Runs after all received frames have been processed, because a listener may modify any stream. */
  protected notifyListeners(): void {
    this.isReading = false;
    const { streamsToNotify } = this;
    this.streamsToNotify = [];
    for (const stream of streamsToNotify) stream.notify();
  }

  private countMessageFrame(): void {
    this.messageFrames += 1;
    this.idle.clear();
  }

  private receive(frame: Frame): void {
    this.isReading = true;
    if (!this.hasSettings && !isInitialSettings(frame)) throw protocolError("the first frame must be SETTINGS");
    this.blocks.checkContinuation(frame);
    switch (frame.type) {
      case frameType.data:
        return this.receiveData(frame);
      case frameType.headers:
        return this.receiveHeaders(this.blocks.begin(frame));
      case frameType.continuation:
        return this.receiveHeaders(this.blocks.continue(frame));
      case frameType.priority:
        return this.receivePriority(frame);
      case frameType.resetStream:
        return this.receiveReset(frame);
      case frameType.settings:
        return this.receiveSettings(frame);
      case frameType.pushPromise:
        throw protocolError("unexpected PUSH_PROMISE: server push is disabled");
      case frameType.ping:
        return this.receivePing(frame);
      case frameType.goAway:
        return this.receiveGoAway(frame);
      case frameType.windowUpdate:
        return this.receiveWindowUpdate(frame);
      default:
        // Frames of unknown types are ignored.
        this.idle.add();
    }
  }

  private receiveData(frame: Frame): void {
    const { streamId, payload, flags } = frame;
    if (this.isIdle(streamId)) throw protocolError("received DATA on an idle stream");
    this.window.receive(payload.length);
    const data = unpadded(frame);
    const end = parseEndFlag(flags);
    if (data.length === 0 && end === "more to come") this.idle.add();
    else this.idle.clear();
    const stream = this.streams.get(streamId);
    if (stream === undefined) this.receiveOnClosedStream(streamId, "data");
    else this.resetOnError(stream, stream.receiveData(data, payload.length, end));
  }

  private receiveHeaders(block: HeaderBlock | undefined): void {
    if (block === undefined) return;
    this.idle.clear();
    const { streamId, flags, dependsOn } = block;
    // Decode even unwanted headers, to keep the HPACK table in sync with the peer.
    const fields = this.decode(block.bytes);
    const costBytes = headerMemoryBytes(fields, block.bytes.length);
    const headers = { streamId, fields, end: parseEndFlag(flags), dependsOnItself: dependsOn === streamId, costBytes };
    const stream = this.streams.get(streamId);
    if (stream === undefined) this.receiveFirstHeaders(headers);
    else this.resetOnError(stream, this.receiveMoreHeaders(stream, headers));
  }

  private decode(block: Buffer): readonly string[] | "too large" {
    try {
      return this.decoder.decode(block);
    } catch (error) {
      if (!(error instanceof CompressionError)) throw error;
      throw new ConnectionError(errorCode.compressionError, error.message);
    }
  }

  private receivePriority(frame: Frame): void {
    this.idle.add();
    const streamErrorCode = validatePriority(frame);
    if (streamErrorCode === undefined) return;
    const stream = this.streams.get(frame.streamId);
    if (stream === undefined) throw new ConnectionError(streamErrorCode, "invalid PRIORITY frame");
    this.resetOnError(stream, streamErrorCode);
  }

  private receiveReset(frame: Frame): void {
    const { streamId } = frame;
    if (!this.mayBeReset(streamId)) throw protocolError("received RST_STREAM on an idle stream");
    const code = readReset(frame);
    this.closedStreams.resetByPeer(streamId);
    this.streams.get(streamId)?.receiveReset(code);
  }

  private receiveSettings(frame: Frame): void {
    this.idle.add();
    if (frame.streamId !== 0) throw protocolError("SETTINGS with a nonzero stream id");
    if ((frame.flags & flag.ack) !== 0) return checkPayloadLength(frame.payload, 0, "SETTINGS ack");
    for (const each of readSettings(frame)) this.applySetting(each);
    this.writer.frame({ type: frameType.settings, flags: flag.ack, streamId: 0 }, emptyPayload);
    if (this.hasSettings) return;
    this.hasSettings = true;
    this.options.onFirstSettings?.();
  }

  private receivePing({ streamId, flags, payload }: Frame): void {
    this.idle.add();
    if (streamId !== 0) throw protocolError("PING with a nonzero stream id");
    checkPayloadLength(payload, 8, "PING");
    if ((flags & flag.ack) !== 0) return this.pings.acknowledge(payload);
    this.writer.frame({ type: frameType.ping, flags: flag.ack, streamId: 0 }, payload);
    this.options.onPing?.();
  }

  private receiveGoAway(frame: Frame): void {
    this.handleGoAway(readGoAway(frame));
    this.isDraining = true;
    this.endIfDone();
  }

  private receiveWindowUpdate(frame: Frame): void {
    const { streamId } = frame;
    if (streamId !== 0 && this.isIdle(streamId)) throw protocolError("received WINDOW_UPDATE on an idle stream");
    const incrementBytes = readWindowUpdate(frame);
    if (streamId === 0) {
      if (incrementBytes === 0) throw protocolError("WINDOW_UPDATE with an increment of 0");
      if (!this.schedule.increaseWindow(incrementBytes)) throw windowOverflowError();
      return;
    }
    const stream = this.streams.get(streamId);
    if (stream === undefined) return;
    if (incrementBytes === 0) this.resetOnError(stream, errorCode.protocolError);
    else if (!stream.increaseSendWindow(incrementBytes)) this.resetOnError(stream, errorCode.flowControlError);
  }

  /** Resets the stream if `code` is defined. */
  private resetOnError(stream: Stream, code: number | undefined): void {
    if (code !== undefined) stream.reset(code, `the peer violated the protocol: ${errorCodeName(code)}`);
  }
}

const emptyPayload = new Uint8Array();

function parseEndFlag(flags: number): End {
  return (flags & flag.endStream) === 0 ? "more to come" : "end of stream";
}

const pingBytes = 8;

/** Sent pings that have not been acknowledged (RFC 9113 6.7). */
export class Pings {
  private count = 0;
  private readonly waiting = new Map<number, () => void>();

  /** Registers a ping and returns its payload. */
  add(onAck: () => void): Buffer {
    this.count += 1;
    this.waiting.set(this.count, onAck);
    const payload = Buffer.alloc(pingBytes);
    payload.writeUIntBE(this.count, 2, 6);
    return payload;
  }

  /** Handles a PING ack. An unsolicited ack is ignored. */
  acknowledge(payload: Buffer): void {
    const count = payload.readUInt16BE(0) === 0 ? payload.readUIntBE(2, 6) : 0;
    const onAck = this.waiting.get(count);
    this.waiting.delete(count);
    onAck?.();
  }

  /** Discards all pending pings. */
  clear(): void {
    this.waiting.clear();
  }
}
