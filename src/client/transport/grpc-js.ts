/**
 * A Connection implemented with `@grpc/grpc-js`. Each connection has one channel to one endpoint, and reports every change of the channel's
 * state.
 */
import {
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  connectivityState,
  type Interceptor,
  Metadata,
  status,
} from "@grpc/grpc-js";
import { Code } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { timerMsMax } from "../../base/async/timers.js";
import { isError } from "../../base/error-values.js";
import { publishConnection } from "../diagnostics.js";
import { type EndpointUrl, parseEndpoint } from "./endpoint-urls.js";
import { channelOptions, rejectNonGrpcResponses, SocketCredentials } from "./grpc-js-channel.js";
import { connectorFor, type SocketConnector } from "./socket-connector.js";
import {
  type Connection,
  type ConnectionEvent,
  type ConnectionSettings,
  type Duplex,
  encodeWithinLimit,
  type Method,
  notSent,
  TransportError,
  type WireCall,
} from "./transport.js";

/** How early a timer can fire relative to `performance.now()`. */
const timerEarlyMsMax = 2;

type Channel = ReturnType<Client["getChannel"]>;

/** Creates a connection, which does not dial until `ready()`. Throws a TypeError if the endpoint is invalid. */
export function connectGrpcJs(endpoint: string, settings: ConnectionSettings): Connection {
  return new GrpcJsConnection(endpoint, settings);
}

class GrpcJsConnection implements Connection {
  private readonly endpoint: string;
  private readonly url: EndpointUrl;
  private readonly settings: ConnectionSettings;
  private readonly connector: SocketConnector;
  private readonly metadata = new MetadataCache();
  private readonly intercepted: boolean;
  /** Callbacks for the next change of the channel's state. */
  private readonly waiting = new Set<() => void>();
  private client: Client;
  private channel: Channel;
  private state: connectivityState = connectivityState.IDLE;
  private closed = false;
  /** Start time of the current connection attempt, if there is one. */
  private attemptSinceMs: number | undefined;

  constructor(endpoint: string, settings: ConnectionSettings) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.url = parseEndpoint(endpoint, settings.tls !== undefined);
    this.connector = connectorFor(this.url, settings);
    this.intercepted = (settings.interceptors?.length ?? 0) > 0;
    this.client = this.dial();
    this.channel = this.client.getChannel();
    this.trackState(this.channel);
  }

  isReady(): boolean {
    return this.state === connectivityState.READY;
  }

  async ready({ timeoutMs, signal }: { timeoutMs: number; signal: AbortSignal | undefined }): Promise<void> {
    const timeUp = new AbortController();
    // Read the clock before starting the timer. This order ensures that an attempt started here is at least `timeoutMs` old when the timer
    // fires, so that `abandonStuckAttempt` can recognize it as stuck.
    let sinceMs = performance.now();
    // This timer also keeps the process alive while connecting. grpc-js keeps the process alive only during calls, and no call has started
    // yet.
    const timer = setTimeout(() => timeUp.abort(), Math.ceil(Math.min(timeoutMs, timerMsMax)));
    try {
      while (!(await this.attemptEnded(sinceMs, [timeUp.signal, signal]))) {
        if (signal?.aborted === true) throw notSent("aborted while connecting");
        if (timeUp.signal.aborted) throw notSent(`connection timed out after ${Math.round(timeoutMs)} ms`);
        sinceMs = performance.now();
      }
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Returns true if the connection is up or has failed. Otherwise waits for a state change or an abort, and returns false. If this call
   * starts a connection attempt, `sinceMs` is recorded as the attempt's start time.
   */
  private async attemptEnded(sinceMs: number, signals: readonly (AbortSignal | undefined)[]): Promise<boolean> {
    if (this.closed) throw notSent("the connection is closed");
    this.attemptSinceMs ??= sinceMs;
    const state = this.channel.getConnectivityState(true);
    const isOver = state === connectivityState.READY || state === connectivityState.TRANSIENT_FAILURE;
    if (isOver) this.attemptSinceMs = undefined;
    if (state === connectivityState.TRANSIENT_FAILURE) {
      const diagnosis = await this.connector.diagnosis();
      if (diagnosis !== undefined) throw diagnosis;
    }
    if (isOver) return true;
    if (!(await this.waitForStateChange(signals))) this.abandonStuckAttempt();
    return false;
  }

  /** Resolves with true when the channel's state changes, or with false if a signal aborts first. */
  private waitForStateChange(signals: readonly (AbortSignal | undefined)[]): Promise<boolean> {
    return new Promise((resolve) => {
      const unsubscribes: (() => void)[] = [];
      const settle = (value: boolean): void => {
        for (const each of unsubscribes) each();
        this.waiting.delete(onChange);
        resolve(value);
      };
      const onChange = (): void => settle(true);
      this.waiting.add(onChange);
      for (const signal of signals) if (signal !== undefined) unsubscribes.push(onAbort(signal, () => settle(false)));
    });
  }

  /**
   * Replaces the channel if a connection attempt takes too long. Otherwise grpc-js would wait forever for a server that accepts the
   * connection but sends nothing.
   */
  private abandonStuckAttempt(): void {
    if (this.attemptSinceMs === undefined || this.closed) return;
    const durationMs = performance.now() - this.attemptSinceMs;
    if (durationMs < this.settings.connectTimeoutMs - timerEarlyMsMax) return;
    this.attemptSinceMs = undefined;
    this.emit({
      type: "failed",
      durationMs,
      cause: notSent(`connection timed out after ${Math.round(this.settings.connectTimeoutMs)} ms`),
    });
    const stuck = this.client;
    this.client = this.dial();
    this.channel = this.client.getChannel();
    this.state = connectivityState.IDLE;
    this.trackState(this.channel);
    stuck.close();
  }

  unary<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): Promise<Res> {
    if (this.closed) return Promise.reject(notSent("the connection is closed"));
    const body = encodeWithinLimit(method, request, this.settings.requestBytesMax);
    const sending = { body, metadata: this.metadata.get(call.metadata), call };
    return this.intercepted ? stubUnary(this.client, method, sending) : channelUnary(this.channel, method, sending);
  }

  serverStream<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): AsyncIterable<Res> {
    if (this.closed) throw notSent("the connection is closed");
    const stream = this.client.makeServerStreamRequest(
      method.path,
      asBuffer,
      (bytes) => method.decode(bytes),
      encodeWithinLimit(method, request, this.settings.requestBytesMax),
      this.metadata.get(call.metadata),
      deadlineOption(call),
    );
    return messages(stream, call.signal);
  }

  duplex<Req, Res>(method: Method<Req, Res>, call: WireCall): Duplex<Req, Res> {
    if (this.closed) throw notSent("the connection is closed");
    const stream = this.client.makeBidiStreamRequest<Uint8Array, Res>(
      method.path,
      asBuffer,
      (bytes) => method.decode(bytes),
      this.metadata.get(call.metadata),
      deadlineOption(call),
    );
    const responses = messages(stream, call.signal);
    return {
      write: (request) => void stream.write(encodeWithinLimit(method, request, this.settings.requestBytesMax)),
      end: () => void stream.end(),
      cancel: () => stream.cancel(),
      [Symbol.asyncIterator]: () => responses,
    };
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    const wasReady = this.isReady();
    this.state = connectivityState.SHUTDOWN;
    this.client.close();
    if (wasReady) this.emit({ type: "disconnected" });
    for (const onChange of this.waiting) onChange();
  }

  private dial(): Client {
    // The cast is needed because the SDK's public interceptor type only approximates grpc-js's `Interceptor`.
    const interceptors = (this.settings.interceptors ?? []) as unknown as Interceptor[];
    const client = new Client(this.url.target, new SocketCredentials(this.connector, this.settings.keepAlive), {
      ...channelOptions(this.settings, this.url),
      ...(this.intercepted ? { interceptors } : {}),
    });
    rejectNonGrpcResponses(client.getChannel());
    return client;
  }

  /** Tracks the channel's state until the channel is closed or replaced. */
  private trackState(channel: Channel): void {
    channel.watchConnectivityState(this.state, Number.POSITIVE_INFINITY, () => {
      if (this.closed || channel !== this.channel) return;
      this.onStateChange(channel.getConnectivityState(false));
      this.trackState(channel);
    });
  }

  private onStateChange(state: connectivityState): void {
    const before = this.state;
    this.state = state;
    const durationMs = this.attemptSinceMs === undefined ? {} : { durationMs: performance.now() - this.attemptSinceMs };
    if (before === connectivityState.READY) this.emit({ type: "disconnected" });
    switch (state) {
      case connectivityState.READY:
        this.attemptSinceMs = undefined;
        this.connector.connected();
        this.emit({ type: "connected", ...durationMs });
        break;
      case connectivityState.TRANSIENT_FAILURE:
        this.attemptSinceMs = undefined;
        void this.emitFailure(durationMs);
        break;
      case connectivityState.CONNECTING:
        this.attemptSinceMs ??= performance.now();
        break;
      case connectivityState.IDLE:
      case connectivityState.SHUTDOWN:
        break;
    }
    for (const onChange of this.waiting) onChange();
  }

  private async emitFailure(duration: { durationMs?: number }): Promise<void> {
    const cause = await this.connector.diagnosis();
    this.emit({ type: "failed", ...duration, ...(cause === undefined ? {} : { cause }) });
  }

  private emit(event: Omit<ConnectionEvent, "endpoint">): void {
    const fullEvent = { ...event, endpoint: this.endpoint };
    publishConnection(fullEvent);
    this.settings.onConnection?.(fullEvent);
  }
}

type Listener = Parameters<ReturnType<Channel["createCall"]>["start"]>[1];
type Status = Parameters<Listener["onReceiveStatus"]>[0];

/** An encoded request with its metadata and call options. */
interface EncodedRequest {
  readonly body: Uint8Array;
  readonly metadata: Metadata;
  readonly call: WireCall;
}

/**
 * Makes a unary call directly on the channel, which takes about 14% less time than using the grpc-js stub. The stub is slower because it
 * captures a stack trace, creates an event emitter and runs the interceptor chain for each call.
 */
function channelUnary<Req, Res>(
  channel: Channel,
  method: Method<Req, Res>,
  { body, metadata, call }: EncodedRequest,
): Promise<Res> {
  return new Promise((resolve, reject) => {
    const wire = channel.createCall(
      method.path,
      absoluteDeadlineMs(call) ?? Number.POSITIVE_INFINITY,
      null,
      null,
      null,
    );
    let unlisten: (() => void) | undefined;
    let responseBytes: Buffer | undefined;
    wire.start(metadata, {
      onReceiveMetadata: () => {},
      onReceiveMessage: (bytes: Buffer) => {
        responseBytes = bytes;
      },
      onReceiveStatus: (ended) => {
        unlisten?.();
        if (ended.code !== status.OK) return reject(transportError(ended));
        if (responseBytes === undefined)
          return reject(new TransportError("the call ended without a response", invalidResponseDetails));
        try {
          resolve(method.decode(responseBytes));
        } catch (cause) {
          reject(new TransportError("failed to decode the response", { ...invalidResponseDetails, cause }));
        }
      },
    });
    wire.startRead();
    wire.sendMessageWithContext({}, asBuffer(body));
    wire.halfClose();
    if (call.signal !== undefined)
      unlisten = onAbort(call.signal, () => wire.cancelWithStatus(status.CANCELLED, "Call cancelled"));
  });
}

/** Makes a unary call through the client's interceptors. */
function stubUnary<Req, Res>(
  client: Client,
  method: Method<Req, Res>,
  { body, metadata, call }: EncodedRequest,
): Promise<Res> {
  return new Promise((resolve, reject) => {
    let unlisten: (() => void) | undefined;
    const wire = client.makeUnaryRequest(
      method.path,
      asBuffer,
      (bytes) => method.decode(bytes),
      body,
      metadata,
      deadlineOption(call),
      (error, response) => {
        unlisten?.();
        if (error !== null) reject(transportError(error, error));
        else if (response === undefined)
          reject(new TransportError("the call ended without a response", invalidResponseDetails));
        else resolve(response);
      },
    );
    if (call.signal !== undefined) unlisten = onAbort(call.signal, () => wire.cancel());
  });
}

const invalidResponseDetails = { grpcStatus: Code.INTERNAL, sent: true };

/**
 * Yields a stream's messages only as fast as the caller consumes them, so that HTTP/2 applies backpressure to the server. Cancels the
 * stream when the caller stops iterating.
 */
function messages<Res>(
  stream: ClientReadableStream<Res> | ClientDuplexStream<unknown, Res>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Res> {
  limitBuffering(stream);
  // Save an error that arrives before iteration starts.
  let failure: Error | undefined;
  stream.on("error", (error: Error) => {
    failure ??= error;
  });
  const unlisten = signal === undefined ? undefined : onAbort(signal, () => stream.cancel());
  async function* read(): AsyncGenerator<Res> {
    try {
      if (failure !== undefined) throw failure;
      for await (const message of stream) yield message as Res;
    } catch (error) {
      throw isStatus(error) ? transportError(error, error) : error;
    } finally {
      unlisten?.();
      stream.cancel();
    }
  }
  return read();
}

/**
 * Makes the stream read a message only on demand. The flow-control window is enough to keep the reader busy. By default, grpc-js buffers
 * sixteen messages, which can be 64 MiB for a watch, and has no option for this limit.
 */
function limitBuffering(stream: object): void {
  const { _readableState: state } = stream as { _readableState?: { highWaterMark: number } };
  if (state !== undefined) state.highWaterMark = 0;
}

function isStatus(error: unknown): error is Error & Status {
  return isError(error) && "code" in error && "details" in error;
}

/**
 * Whether the server certainly did not process the request, because there was no connection or the server refused the stream. grpc-js
 * reports these cases only in its error text.
 */
function wasNotSent(code: number, details: string): boolean {
  switch (code) {
    case Code.UNAVAILABLE:
      return /^(?:No connection established|Name resolution failed|Stream refused by server$)/.test(details);
    case Code.DEADLINE_EXCEEDED:
      return details.includes("Waiting for LB pick");
  }
  return false;
}

function transportError({ code, details }: Pick<Status, "code" | "details">, cause?: Error): TransportError {
  // Report a failed connection attempt with the system's message, as the built-in transport does.
  const message = /^No connection established\. Last error: (?:Error: )?(.+?)\. Resolution note:/.exec(details)?.[1];
  return new TransportError(message ?? details, { grpcStatus: code, sent: !wasNotSent(code, details), cause });
}

/**
 * Caches the conversion of a plain metadata object to a grpc-js Metadata object. Most calls pass the same plain object. Reusing the result
 * is safe because grpc-js copies it.
 */
class MetadataCache {
  private readonly cache = new WeakMap<Readonly<Record<string, string>>, Metadata>();

  get(record: Readonly<Record<string, string>>): Metadata {
    const known = this.cache.get(record);
    if (known !== undefined) return known;
    const metadata = new Metadata();
    for (const [key, value] of Object.entries(record)) metadata.set(key, value);
    this.cache.set(record, metadata);
    return metadata;
  }
}

function absoluteDeadlineMs({ deadlineMs }: WireCall): number | undefined {
  return deadlineMs === undefined ? undefined : Date.now() + deadlineMs;
}

function deadlineOption(call: WireCall): { deadline?: number } {
  const deadline = absoluteDeadlineMs(call);
  return deadline === undefined ? {} : { deadline };
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
