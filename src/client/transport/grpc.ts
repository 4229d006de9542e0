/**
 * The built-in gRPC transport. It is implemented directly on HTTP/2, because a gRPC library uses several times as much CPU per call. Each
 * Connection serves one endpoint, and dials on first use.
 */
import { Code } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { backoffMs, timerMsMax } from "../../base/async/timers.js";
import { isError } from "../../base/error-values.js";
import { litecdVersion } from "../../base/versions.js";
import { frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import type { ClientConnection } from "../../http2/client.js";
import type { Stream } from "../../http2/stream.js";
import { publishConnection } from "../diagnostics.js";
import { KeepAliveConnection, type PingSettings } from "./connection-pings.js";
import { dial } from "./dial.js";
import { type EndpointUrl, parseEndpoint } from "./endpoint-urls.js";
import { type CallSettings, StreamCall, UnaryCall } from "./grpc-call.js";
import { connectorFor, type SocketConnector } from "./socket-connector.js";
import {
  type Connection,
  type ConnectionEvent,
  type ConnectionSettings,
  encodeWithinLimit,
  type Method,
  notSent,
  TransportError,
  type WireCall,
} from "./transport.js";

/** Reconnect backoff, measured from the start of the failed attempt. The delays are short, because calls have their own retry backoff. */
const reconnectBackoff = { baseMs: 100, maxMs: 1_000 };

/** Largest length that a gRPC frame header can hold. */
const messageBytesMax = 2 ** 32 - 1;

/** Creates a connection, which does not dial until `ready()`. Throws a TypeError if the endpoint is invalid. */
export function connectGrpc(endpoint: string, settings: ConnectionSettings): Connection {
  return new GrpcConnection(endpoint, settings);
}

class GrpcConnection implements Connection {
  private readonly endpoint: string;
  private readonly url: EndpointUrl;
  private readonly settings: ConnectionSettings;
  private readonly connector: SocketConnector;
  private readonly fields: RequestFields;
  private readonly closing = new AbortController();
  private readonly pings: PingSettings | undefined;
  private current: KeepAliveConnection | undefined;
  private attempt: Promise<void> | undefined;
  /** The error of the last connection attempt, and the earliest time for the next attempt. */
  private failure: { readonly error: unknown; readonly untilMs: number } | undefined;
  private failures = 0;

  constructor(endpoint: string, settings: ConnectionSettings) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.url = parseEndpoint(endpoint, settings.tls !== undefined);
    this.connector = connectorFor(this.url, settings);
    this.fields = new RequestFields(this.url, settings);
    this.pings = settings.keepAlive === false ? undefined : { ...settings.keepAlive };
  }

  isReady(): boolean {
    return this.current?.http2.acceptsRequests === true;
  }

  async ready({ timeoutMs, signal }: { timeoutMs: number; signal: AbortSignal | undefined }): Promise<void> {
    if (this.closing.signal.aborted) throw closedError();
    if (this.isReady()) return;
    if (this.attempt === undefined) {
      if (this.failure !== undefined && performance.now() < this.failure.untilMs) throw this.failure.error;
      this.attempt = this.connect().finally(() => {
        this.attempt = undefined;
      });
    }
    // If this wait times out, report the previous attempt's error, which is more informative than a timeout message.
    const timeoutError = this.failure?.error ?? notSent(`connection timed out after ${Math.round(timeoutMs)} ms`);
    await waitForAttempt(this.attempt, { timeoutMs, timeoutError, signal });
  }

  unary<Req, Res>(method: Method<Req, Res>, request: Req, wire: WireCall): Promise<Res> {
    return new Promise((resolve, reject) => {
      const frame = this.encodeRequest(method, request);
      const { stream, settings } = this.begin(method, wire);
      stream.writeLast(frame);
      stream.listen(new UnaryCall(stream, settings, { resolve, reject }));
    });
  }

  serverStream<Req, Res>(method: Method<Req, Res>, request: Req, wire: WireCall): AsyncIterable<Res> {
    const frame = this.encodeRequest(method, request);
    const { stream, settings } = this.begin(method, wire);
    stream.writeLast(frame);
    const call = new StreamCall<never, Res>(stream, settings, () => frame);
    stream.listen(call);
    return call;
  }

  duplex<Req, Res>(method: Method<Req, Res>, wire: WireCall): StreamCall<Req, Res> {
    const { stream, settings } = this.begin(method, wire);
    const call = new StreamCall<Req, Res>(stream, settings, (request) => this.encodeRequest(method, request));
    stream.listen(call);
    return call;
  }

  close(): void {
    if (this.closing.signal.aborted) return;
    this.closing.abort();
    const { current } = this;
    if (current === undefined) return;
    this.drop(current.http2);
    current.http2.shutDown("the connection was closed");
  }

  /** Opens the stream for a call. Throws a TransportError if there is no connection, or if the call is already aborted. */
  private begin<Req, Res>(method: Method<Req, Res>, wire: WireCall): StartedCall<Res> {
    const { current } = this;
    if (current === undefined || !this.isReady())
      throw this.closing.signal.aborted ? closedError() : notSent("not connected");
    if (wire.signal?.aborted === true) throw notSent("aborted before the request was sent", Code.CANCELLED);
    const stream = current.request(this.fields.of(method.path, wire));
    const bytesMax = Math.min(
      this.settings.responseBytesMax ?? messageBytesMax,
      wire.responseBytesMax ?? messageBytesMax,
    );
    return { stream, settings: { method, wire, bytesMax, onOver: () => current.release() } };
  }

  /** Encodes and frames a request. Throws a TransportError if it is too large. */
  private encodeRequest<Req, Res>(method: Method<Req, Res>, request: Req): Uint8Array {
    const body = encodeWithinLimit(method, request, this.settings.requestBytesMax);
    const frame = Buffer.allocUnsafe(frameHeaderBytes + body.length);
    frame.set(body, frameHeaderBytes);
    return writeFrameHeader(frame);
  }

  private async connect(): Promise<void> {
    const startedMs = performance.now();
    const { connectTimeoutMs } = this.settings;
    const abortAttempt = new AbortController();
    const onTimeout = (): void =>
      abortAttempt.abort(notSent(`connection timed out after ${Math.round(connectTimeoutMs)} ms`));
    const timer = setTimeout(onTimeout, Math.min(Math.ceil(connectTimeoutMs), timerMsMax));
    const unsubscribe = onAbort(this.closing.signal, () => abortAttempt.abort(closedError()));
    try {
      const dialled = await dial(this.url, {
        connector: this.connector,
        signal: abortAttempt.signal,
        onGoAway: (http2, reason) => this.handleGoAway(http2, reason),
        onClose: (http2) => this.drop(http2),
      });
      this.current = new KeepAliveConnection(dialled, this.pings);
      this.failure = undefined;
      this.failures = 0;
      this.emit({ type: "connected", durationMs: performance.now() - startedMs });
    } catch (error) {
      this.failure = { error, untilMs: startedMs + backoffMs(reconnectBackoff, this.failures++) };
      this.emitFailure(error, performance.now() - startedMs);
      throw error;
    } finally {
      clearTimeout(timer);
      unsubscribe();
    }
  }

  /** Handles GOAWAY: the server accepts no new calls on this connection, but calls in flight continue. */
  private handleGoAway(http2: ClientConnection, reason: string): void {
    // gRPC servers send "too_many_pings" to clients that ping more often than allowed. Double the ping interval.
    if (reason.includes("too_many_pings") && this.pings !== undefined) this.pings.timeMs *= 2;
    this.drop(http2);
  }

  private drop(http2: ClientConnection): void {
    if (this.current?.http2 !== http2) return;
    this.current = undefined;
    this.emit({ type: "disconnected" });
  }

  private emitFailure(error: unknown, durationMs: number): void {
    if (this.closing.signal.aborted) return;
    this.emit({ type: "failed", durationMs, ...(isError(error) ? { cause: error } : {}) });
  }

  private emit(event: Omit<ConnectionEvent, "endpoint">): void {
    const fullEvent = { ...event, endpoint: this.endpoint };
    publishConnection(fullEvent);
    this.settings.onConnection?.(fullEvent);
  }
}

interface StartedCall<Res> {
  readonly stream: Stream;
  readonly settings: CallSettings<Res>;
}

function closedError(): TransportError {
  return notSent("the connection is closed");
}

interface ConnectWait {
  readonly timeoutMs: number;
  /** The error to reject with on timeout. */
  readonly timeoutError: unknown;
  readonly signal: AbortSignal | undefined;
}

/** Waits for the shared connection attempt, subject to this caller's timeout and signal. */
function waitForAttempt(attempt: Promise<void>, { timeoutMs, timeoutError, signal }: ConnectWait): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(timeoutError), Math.min(Math.ceil(timeoutMs), timerMsMax));
    const unsubscribe = signal && onAbort(signal, () => reject(notSent("aborted while connecting")));
    attempt.then(resolve, reject).finally(() => {
      clearTimeout(timer);
      unsubscribe?.();
    });
  });
}

/** Headers set by the transport. The caller's metadata cannot override these headers. */
const transportFields = { "content-type": "application/grpc", te: "trailers" };

const keySyntax = /^[0-9a-z_.-]+$/;
const valueSyntax = /^[ -~]*$/;

interface CachedFields {
  readonly timeoutMs: number | undefined;
  readonly fields: readonly string[];
}

/**
 * Builds and caches request headers. Calls with the same metadata, path and timeout get the same header array, so HPACK encodes those
 * headers only once.
 */
class RequestFields {
  private readonly scheme: string;
  private readonly authority: string;
  private readonly userAgent: string;
  private readonly cache = new WeakMap<WireCall["metadata"], Map<string, CachedFields>>();

  constructor({ secure, authority }: EndpointUrl, { tls, name }: ConnectionSettings) {
    this.userAgent = `litecd/${litecdVersion}${name ? ` (${name})` : ""}`;
    this.scheme = secure ? "https" : "http";
    this.authority = (secure ? tls?.serverName : undefined) ?? authority;
  }

  of(path: string, { metadata, deadlineMs, isPatient = false }: WireCall): readonly string[] {
    const timeoutMs = deadlineMs === undefined || isPatient ? undefined : Math.max(1, Math.ceil(deadlineMs));
    let byPath = this.cache.get(metadata);
    if (byPath === undefined) this.cache.set(metadata, (byPath = new Map()));
    const known = byPath.get(path);
    if (known !== undefined && known.timeoutMs === timeoutMs) return known.fields;
    const fields = Object.entries({
      ":method": "POST",
      ":scheme": this.scheme,
      ":path": path,
      ":authority": this.authority,
      ...normalizeMetadata(metadata),
      ...transportFields,
      "user-agent": this.userAgent,
      ...(timeoutMs === undefined ? {} : { "grpc-timeout": timeoutText(timeoutMs) }),
    }).flat();
    byPath.set(path, { timeoutMs, fields });
    return fields;
  }
}

/** Lowercases the keys, as HTTP/2 requires. Throws a TypeError for an invalid key or value. */
function normalizeMetadata(metadata: WireCall["metadata"]): Record<string, string> {
  const entries = Object.entries(metadata).map(([key, value]): [string, string] => [key.toLowerCase(), value]);
  for (const [key, value] of entries) {
    if (!keySyntax.test(key))
      throw new TypeError(`metadata: invalid key ${JSON.stringify(key)}: use only letters, digits, "_", "." and "-"`);
    if (!valueSyntax.test(value)) throw new TypeError(`metadata: the value of ${key} must be printable ASCII`);
  }
  return Object.fromEntries(entries);
}

/** Formats `grpc-timeout`, which allows at most eight digits. */
function timeoutText(ms: number): string {
  return ms < 1e8 ? `${ms}m` : `${Math.min(Math.ceil(ms / 1_000), 99_999_999)}S`;
}
