/**
 * A minimal HTTP/2 connection for the load generator's gRPC calls. It reads and writes frames directly and by default checks only the
 * status and length of each response, which leaves the CPUs to the server under test.
 */
import { connect, type Socket } from "node:net";
import { connect as connectTls, TLSSocket } from "node:tls";
import { FrameReader, FrameWriter, readGoAway, readReset, readWindowUpdate } from "../src/http2/frames.js";
import { HeaderDecoder } from "../src/http2/hpack/decoder.js";
import { HeaderEncoder } from "../src/http2/hpack/encoder.js";
import {
  clientPreface,
  errorCode,
  errorCodeName,
  type Frame,
  flag,
  framePayloadBytes,
  frameType,
  int31Max,
  setting,
  settingsPayload,
  windowBytesDefault,
} from "../src/http2/protocol.js";
import { MessageReader } from "./message-reader.js";

/** A gRPC call to send. */
export interface Call {
  /** The gRPC method as a path. */
  readonly path: string;
  /** The message with gRPC's length prefix. The buffer may be overwritten when the next call is generated. */
  readonly message: Uint8Array;
  /** Minimum DATA bytes in a correct response. */
  readonly responseBytesMin: number;
  /** Whether the call creates a revision. */
  readonly writes: boolean;
  /** Leaves the request stream open, as a watch does. */
  readonly staysOpen?: boolean;
  /** Receives each response message without its length prefix. The buffer is reused after the call. An exception fails the connection. */
  readonly onMessage?: (message: Buffer) => void;
}

/** A CA's certificate, and a client's certificate and key, in PEM. */
export interface Credentials {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** A call that returned status 0 and enough bytes. */
export interface CompletedCall {
  /** Scheduled send time, from `performance.now()`. */
  readonly dueMs: number;
  readonly latencyMs: number;
  readonly writes: boolean;
}

export interface ConnectionEvents {
  /** "host:port". */
  readonly endpoint: string;
  /** Without credentials, the connection is plaintext. */
  readonly credentials?: Credentials;
  readonly onResponse: (response: CompletedCall, connection: Connection) => void;
  /** Called on any failure, including a response that is too short. */
  readonly onFailure: (error: Error) => void;
}

interface OpenStream {
  readonly call: Omit<Call, "message">;
  readonly messages: MessageReader | undefined;
  readonly dueMs: number;
  bytes: number;
  /** Bytes used of the stream's flow-control window. */
  windowBytes: number;
}

/** The receive window has the maximum size, so a WINDOW_UPDATE is sent only after half of it is used. */
const halfWindowBytes = 2 ** 30;
/** The writer keeps longer payloads by reference until they are sent. */
const copiedBytesMax = 4_096;
const headerBytesMax = 64 * 1024;

export class Connection {
  private readonly events: ConnectionEvents;
  private readonly socket: Socket;
  private readonly reader = new FrameReader("server");
  private readonly writer: FrameWriter;
  private readonly encoder = new HeaderEncoder();
  private readonly decoder = new HeaderDecoder({ bytesMax: headerBytesMax });
  /** Request headers by path. The encoder has a fast path for a reused array. */
  private readonly heads = new Map<string, readonly string[]>();
  private readonly open = new Map<number, OpenStream>();
  private streamId = -1;
  private sendWindowBytes = windowBytesDefault;
  /** Bytes used of the connection's receive window. */
  private windowBytes = 0;
  /** Calls blocked by the server's flow-control window. */
  private readonly waiting: { readonly call: Call; readonly dueMs: number }[] = [];
  private isClosed = false;

  /** Connects. The caller must call `handshake` and `close`. */
  constructor(events: ConnectionEvents) {
    this.events = events;
    const [host = "", port] = events.endpoint.split(":");
    const address = { host, port: Number(port) };
    this.socket =
      events.credentials === undefined
        ? connect(address)
        : connectTls({ ...address, ...events.credentials, ALPNProtocols: ["h2"] });
    this.socket.setNoDelay();
    this.writer = new FrameWriter(this.socket, () => undefined);
    this.socket.on("data", (chunk: Buffer) => this.read(chunk));
  }

  /** Sends the HTTP/2 preface and settings. Resolves when calls can be sent. */
  async handshake(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.socket.once(this.socket instanceof TLSSocket ? "secureConnect" : "connect", resolve);
      this.socket.once("error", reject);
    });
    const { endpoint, onFailure } = this.events;
    this.socket.on("error", onFailure);
    this.socket.on("close", () => {
      if (!this.isClosed) onFailure(new Error(`${endpoint} closed the connection`));
    });
    this.writer.raw(clientPreface);
    const settings = settingsPayload([
      [setting.enablePush, 0],
      [setting.initialWindowSize, int31Max],
    ]);
    this.writer.frame({ type: frameType.settings, flags: 0, streamId: 0 }, settings);
    this.writer.number(frameType.windowUpdate, 0, int31Max - windowBytesDefault);
  }

  /** Sends a call. Latency is measured from the scheduled time `dueMs`. */
  send(call: Call, dueMs: number = performance.now()): void {
    const { path, responseBytesMin, writes, message, staysOpen = false, onMessage } = call;
    const { length } = message;
    if (length > windowBytesDefault)
      throw new Error(`a message of ${length} bytes exceeds the stream's flow-control window`);
    if (length > this.sendWindowBytes) {
      this.waiting.push({ call: { ...call, message: Uint8Array.from(message) }, dueMs });
      return;
    }
    this.sendWindowBytes -= length;
    this.streamId += 2;
    const { streamId } = this;
    const messages = onMessage === undefined ? undefined : new MessageReader(onMessage);
    this.open.set(streamId, { call: { path, responseBytesMin, writes }, messages, dueMs, bytes: 0, windowBytes: 0 });
    this.writer.headers(streamId, this.encoder.encode(this.requestHeaders(path)), 0);
    const stable = length > copiedBytesMax ? Uint8Array.from(message) : message;
    for (let from = 0; from < length; from += framePayloadBytes) {
      const flags = staysOpen || from + framePayloadBytes < length ? 0 : flag.endStream;
      this.writer.frame({ type: frameType.data, flags, streamId }, stable.subarray(from, from + framePayloadBytes));
    }
  }

  close(): void {
    this.isClosed = true;
    this.socket.destroy();
  }

  private requestHeaders(path: string): readonly string[] {
    let head = this.heads.get(path);
    if (head === undefined) {
      const scheme = this.events.credentials === undefined ? "http" : "https";
      const names = [":method", "POST", ":scheme", scheme, ":path", path, ":authority", this.events.endpoint];
      head = [...names, "content-type", "application/grpc", "te", "trailers"];
      this.heads.set(path, head);
    }
    return head;
  }

  private read(chunk: Buffer): void {
    try {
      this.reader.push(chunk);
      for (let frame = this.reader.next(); frame !== undefined; frame = this.reader.next()) this.handleFrame(frame);
    } catch (error) {
      this.events.onFailure(error as Error);
    }
  }

  private handleFrame(frame: Frame): void {
    const { type, flags, streamId, payload } = frame;
    switch (type) {
      case frameType.data:
        this.open.get(streamId)?.messages?.push(payload);
        return this.count(streamId, payload.length);
      case frameType.headers: {
        const fields = this.decoder.decode(payload);
        if ((flags & flag.endStream) !== 0) this.finish(streamId, fields);
        return;
      }
      case frameType.settings:
      case frameType.ping:
        if ((flags & flag.ack) === 0) this.acknowledge(frame);
        return;
      case frameType.windowUpdate:
        if (streamId === 0) this.growSendWindow(readWindowUpdate(frame));
        return;
      case frameType.goAway:
        throw new Error(readGoAway(frame).reason);
      case frameType.resetStream: {
        // A server may reset a call that it has answered, to stop the rest of the request (RFC 9113, section 8.1).
        const code = readReset(frame);
        if (code === errorCode.noError && !this.open.has(streamId)) return;
        throw new Error(`a call was reset with ${errorCodeName(code)}: ${this.open.get(streamId)?.call.path}`);
      }
      case frameType.continuation:
        throw new Error("response headers span more than one frame");
    }
  }

  private acknowledge({ type, payload }: Frame): void {
    const echo = type === frameType.ping ? payload : Buffer.of();
    this.writer.frame({ type, flags: flag.ack, streamId: 0 }, echo);
  }

  private count(streamId: number, bytes: number): void {
    const open = this.open.get(streamId);
    if (open !== undefined) {
      open.bytes += bytes;
      open.windowBytes = this.replenishWindow(streamId, open.windowBytes + bytes);
    }
    this.windowBytes = this.replenishWindow(0, this.windowBytes + bytes);
  }

  /** Sends a WINDOW_UPDATE once half of the window is used. Returns the bytes still in use. */
  private replenishWindow(streamId: number, usedBytes: number): number {
    if (usedBytes < halfWindowBytes) return usedBytes;
    this.writer.number(frameType.windowUpdate, streamId, usedBytes);
    return 0;
  }

  private growSendWindow(bytes: number): void {
    this.sendWindowBytes += bytes;
    for (const { call, dueMs } of this.waiting.splice(0)) this.send(call, dueMs);
  }

  private finish(streamId: number, fields: readonly string[] | "too large"): void {
    const open = this.open.get(streamId);
    if (open === undefined || fields === "too large") throw new Error("received an unexpected response");
    const { call, dueMs, bytes } = open;
    const status = fields[fields.indexOf("grpc-status") + 1];
    if (status !== "0" || bytes < call.responseBytesMin) {
      throw new Error(`${call.path} returned ${bytes} bytes and ${fields.join(" ")}`);
    }
    this.open.delete(streamId);
    this.events.onResponse({ dueMs, latencyMs: performance.now() - dueMs, writes: call.writes }, this);
  }
}
