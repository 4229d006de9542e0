/**
 * The client-facing gRPC server, which serves connections accepted by the listeners. It is built on litecd's own HTTP/2 code rather than a
 * gRPC library, because clients depend on etcd's exact error texts, limits and ping behaviour. For example, the grpc-js server has
 * different error texts for unknown methods, oversized messages and malformed messages.
 */

import type { Socket } from "node:net";
import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import { goQuote } from "../../base/go/go-formats.js";
import type { LargeRequests } from "../../base/net/large-requests.js";
import { isEncrypted } from "../../base/net/sockets.js";
import {
  encodingProblem,
  isGrpcContentType,
  isText,
  parseTimeoutMs,
  responseFields,
  statusFields,
} from "../../grpc/frames.js";
import type { FieldMap, ParsedHeaders } from "../../http2/headers.js";
import { OutputBudget } from "../../http2/output-budget.js";
import type { Stream } from "../../http2/stream.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Metrics } from "../metrics/definitions.js";
import {
  Connection,
  type ConnectionEvents,
  type ConnectionOptions,
  type KeepaliveLimits,
  VirtualConnection,
} from "./connection.js";
import { defaultLoadLimits, type LoadLimits } from "./connection-memory-limits.js";
import { isFromGoClient, LeaderWatch, learnerServes, pausedMemberServes, tryAnotherMember } from "./degraded-member.js";
import { serve } from "./handlers.js";
import { ElectionHold } from "./hold-calls-during-election.js";
import { CallMetrics, type MetricsLevel } from "./metrics.js";
import { Call, type CallHost, type CallStream, type IncomingStream } from "./server-call.js";
import { type Method, splitPath } from "./types.js";

export interface RpcLimits {
  /** `--max-request-bytes`. The gRPC layer itself accepts messages up to 512 KiB larger. */
  readonly requestBytesMax: number;
  readonly concurrentStreamsMax: number;
  readonly keepalive: KeepaliveLimits;
  /** Per-connection memory limits. The defaults exceed the needs of any well-behaved client. */
  readonly load?: LoadLimits;
}

export interface RpcServerOptions {
  /** Determines `CallContext.access` for the calls of a connection. */
  readonly accessOf?: ConnectionOptions["accessOf"];
  /** Counts the load of each client. */
  readonly accounts?: ConnectionOptions["accounts"];
  /** Returns the certificate name under which the load of a JSON gateway client is counted. */
  readonly gatewayClientName?: (socket: Socket) => string | undefined;
  /** The methods, keyed by path. */
  readonly methods: ReadonlyMap<string, Method>;
  readonly metrics: Metrics;
  readonly metricsLevel: MetricsLevel;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly limits: RpcLimits;
  /** The election timeout. Streams that require a leader are ended after three election timeouts without a leader. */
  readonly electionTimeoutMs: number;
  readonly hasLeader: () => boolean;
  /**
   * Whether the leader was lost less than an election timeout ago. During that time, calls that require a leader wait instead of failing.
   */
  readonly isElecting?: (() => boolean) | undefined;
  /** Whether this member is a learner, which rejects most calls. */
  readonly isLearner: () => boolean;
  /** Whether this member is paused for lack of disk space. */
  readonly isPaused?: (() => boolean) | undefined;
  /**
   * Handles non-gRPC HTTP requests on TLS connections. Such requests are rejected if this option is unset or the connection is plaintext.
   */
  readonly onHttpRequest?: ((request: PlainHttpRequest) => void) | undefined;
  /** Called when an invariant is violated. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** A non-gRPC HTTP request from a client that negotiated HTTP/2 in the TLS handshake. */
export interface PlainHttpRequest extends ParsedHeaders {
  readonly stream: Stream;
  readonly socket: Socket;
  readonly largeRequests: LargeRequests;
}

export interface RpcServer {
  /** Takes over an HTTP/2 connection. `certificateName` is the name in the client's verified certificate. */
  accept(socket: Socket, certificateName?: string): void;
  /** Takes over an HTTP/2 connection on a port that serves no gRPC, and passes all of its requests to `onRequest`. */
  acceptHttp(socket: Socket, certificateName: string | undefined, onRequest: (request: PlainHttpRequest) => void): void;
  /**
   * Creates a virtual connection, which groups the calls of one JSON gateway client. Close the virtual connection when the client
   * disconnects.
   */
  virtualConnection(socket: Socket): VirtualConnection;
  /** Serves a call on a virtual connection. The stream translates between the client's protocol and gRPC. */
  serveVirtual(incoming: IncomingStream, virtualConnection: VirtualConnection): void;
  /** Sends GOAWAY, ends streaming calls with "server stopped", and gives unary calls up to `graceMs` to finish. */
  close(graceMs: number): Promise<void>;
}

/** Number of bytes by which a message may exceed `--max-request-bytes` before the gRPC layer rejects it. */
export const messageOverheadBytes: number = 512 * 1024;

export function createRpcServer(options: RpcServerOptions): RpcServer {
  return new Http2RpcServer(options);
}

class Http2RpcServer implements RpcServer {
  private readonly methods: ReadonlyMap<string, Method>;
  private readonly services: ReadonlySet<string>;
  private readonly metrics: CallMetrics;
  private readonly leaderWatch: LeaderWatch;
  private readonly electionHold: ElectionHold;
  private readonly connectionOptions: ConnectionOptions;
  private readonly options: RpcServerOptions;
  private readonly connections = new Set<Connection>();
  /** Virtual connections with calls in flight. */
  private readonly virtualConnections = new Set<VirtualConnection>();
  private closing = false;
  private onAllClosed: (() => void) | undefined;

  constructor(options: RpcServerOptions) {
    const { clock, logger, limits, electionTimeoutMs, hasLeader, isPaused, onFatal } = options;
    this.options = options;
    this.methods = options.methods;
    this.services = new Set([...this.methods.keys()].map((path) => splitPath(path)?.service ?? ""));
    this.metrics = new CallMetrics([...this.methods.values()], options.metrics, options.metricsLevel);
    this.leaderWatch = new LeaderWatch({ clock, electionTimeoutMs, hasLeader, isPaused });
    this.electionHold = new ElectionHold(options);
    this.connectionOptions = {
      clock,
      logger: logger.in("rpc"),
      metrics: this.metrics,
      messageBytesMax: limits.requestBytesMax + messageOverheadBytes,
      concurrentStreamsMax: limits.concurrentStreamsMax,
      keepalive: limits.keepalive,
      load: limits.load ?? defaultLoadLimits,
      outputBudget: new OutputBudget(),
      leaderWatch: this.leaderWatch,
      accessOf: options.accessOf,
      accounts: options.accounts,
      onFatal,
    };
  }

  accept(socket: Socket, certificateName?: string): void {
    this.open(socket, certificateName, (from, stream, head) => this.routeRequest(from, stream, head));
  }

  acceptHttp(
    socket: Socket,
    certificateName: string | undefined,
    onRequest: (request: PlainHttpRequest) => void,
  ): void {
    this.open(socket, certificateName, (from, stream, head) => onRequest(httpRequest(from, stream, head)));
  }

  private open(socket: Socket, certificateName: string | undefined, onRequest: ConnectionEvents["onRequest"]): void {
    if (this.closing) return void socket.destroy();
    const connection = new Connection(socket, certificateName, this.connectionOptions, {
      onRequest,
      onClose: (gone) => {
        this.connections.delete(gone);
        if (this.connections.size === 0) this.onAllClosed?.();
      },
    });
    this.connections.add(connection);
  }

  virtualConnection(socket: Socket): VirtualConnection {
    const clientName = this.options.gatewayClientName?.(socket);
    return new VirtualConnection(this.connectionOptions, socket, clientName, this.virtualConnections);
  }

  serveVirtual(incoming: IncomingStream, virtualConnection: VirtualConnection): void {
    this.begin(incoming, virtualConnection);
  }

  async close(graceMs: number): Promise<void> {
    this.closing = true;
    this.electionHold.releaseAll();
    for (const virtualConnection of this.virtualConnections) virtualConnection.drain();
    const gone = new Promise<void>((resolve) => (this.onAllClosed = resolve));
    for (const connection of this.connections) connection.drain();
    const cancelGraceTimer = this.options.clock.after(graceMs, () => {
      for (const connection of this.connections) connection.destroy();
    });
    if (this.connections.size > 0) await gone;
    cancelGraceTimer();
  }

  private routeRequest(connection: Connection, stream: Stream, head: ParsedHeaders): void {
    const { onHttpRequest } = this.options;
    const { socket } = connection;
    // Browsers and curl negotiate HTTP/2 in the TLS handshake and then send ordinary HTTP requests.
    if (onHttpRequest !== undefined && isEncrypted(socket) && !this.closing && !mayBeGrpc(head.headers)) {
      return onHttpRequest(httpRequest(connection, stream, head));
    }
    // An object spread would take several percent of the time of a get.
    this.begin({ headers: head.headers, rawHeaders: head.rawHeaders, stream }, connection);
  }

  private begin(incoming: IncomingStream, host: CallHost): void {
    const { stream, headers } = incoming;
    const refusal = this.checkHeaders(headers);
    if (refusal !== undefined) return refuse(stream, refusal);
    const method = this.methods.get(headers[":path"] ?? "");
    if (method === undefined) return refuse(stream, { httpStatus: 200, status: this.unknown(headers[":path"] ?? "") });
    if (this.closing || !this.electionHold.applies(incoming)) this.start(incoming, host, method);
    else this.electionHold.hold(incoming, () => this.start(incoming, host, method));
  }

  private start(incoming: IncomingStream, host: CallHost, method: Method): void {
    const { stream } = incoming;
    // During shutdown, a call can arrive before the client has received GOAWAY. Serve unary calls, but reject streams, which might never
    // end.
    if (this.closing && method.kind !== "unary") return refuse(stream, { httpStatus: 200, status: status.Stopped });
    const call = new Call(incoming, host, method);
    serve(method, call, (admitted, request) => this.admit(method, admitted, request));
  }

  /**
   * Validates the headers common to all methods, in the same order and with the same error texts as etcd. Returns the rejection, if any.
   */
  private checkHeaders(headers: FieldMap): Refusal | undefined {
    const contentType = headers["content-type"] ?? "";
    if (!isGrpcContentType(contentType)) {
      const message = `invalid gRPC request content-type ${quoted(contentType)}`;
      return { httpStatus: 415, status: { code: Code.INVALID_ARGUMENT, message } };
    }
    const timeoutError = timeoutProblem(headers["grpc-timeout"]);
    if (timeoutError !== undefined) {
      return { httpStatus: 400, status: { code: Code.INTERNAL, message: `malformed grpc-timeout: ${timeoutError}` } };
    }
    const method = headers[":method"] ?? "";
    if (method !== "POST") {
      const message = `Received a HEADERS frame with :method ${quoted(method)} which should be POST`;
      return { httpStatus: 405, status: { code: Code.INTERNAL, message } };
    }
    const problem = encodingProblem(headers["grpc-encoding"]);
    return problem === undefined ? undefined : { httpStatus: 200, status: problem };
  }

  /** Returns the status for an unknown method path. */
  private unknown(path: string): WireStatus {
    const parts = splitPath(path);
    if (parts === undefined) {
      return { code: Code.UNIMPLEMENTED, message: `malformed method name: ${quoted(path)}` };
    }
    const message = this.services.has(parts.service)
      ? `unknown method ${parts.name} for service ${parts.service}`
      : `unknown service ${parts.service}`;
    return { code: Code.UNIMPLEMENTED, message };
  }

  /** Runs the checks common to all methods, in etcd's order. Throws a WireError if the call may not proceed. */
  private admit(method: Method, call: Call, request: unknown): void {
    if (this.options.isLearner() && !learnerServes(method, request)) throw new WireError(status.NotSupportedForLearner);
    const version = call.firstMetadata("client-api-version");
    if (version !== undefined && !isText(version)) throw new WireError(status.InvalidClientAPIVersion);
    this.metrics.countRequest(method.kind === "unary" ? "unary" : "stream", version);
    const shouldRedirect = this.options.isPaused?.() === true && isFromGoClient(call);
    if (shouldRedirect && !pausedMemberServes(method, request)) throw new WireError(tryAnotherMember);
    if (call.firstMetadata("hasleader") !== "true") return;
    if (!this.options.hasLeader()) throw new WireError(shouldRedirect ? tryAnotherMember : status.NoLeader);
    if (method.kind !== "unary") this.leaderWatch.add(call);
  }
}

/** Marks the connection as one that serves HTTP, and returns the request. */
function httpRequest(connection: Connection, stream: Stream, head: ParsedHeaders): PlainHttpRequest {
  connection.servesHttp = true;
  return { ...head, stream, socket: connection.socket, largeRequests: connection.largeRequests };
}

/** Quotes a header value for an error message. The value has one character per byte (latin1). */
function quoted(header: string): string {
  return goQuote(Buffer.from(header, "latin1"));
}

/** Returns grpc-go's error text for an invalid `grpc-timeout`, or undefined if it is valid. */
function timeoutProblem(timeout: string | undefined): string | undefined {
  if (timeout === undefined || parseTimeoutMs(timeout) !== undefined) return undefined;
  if (timeout.length < 2) return `transport: timeout string is too short: ${quoted(timeout)}`;
  if (timeout.length > 9) return `transport: timeout string is too long: ${quoted(timeout)}`;
  if (!/[HMSmun]$/.test(timeout)) return `transport: timeout unit is not recognized: ${quoted(timeout)}`;
  return `strconv.ParseUint: parsing ${quoted(timeout.slice(0, -1))}: invalid syntax`;
}

/**
 * Whether a request should be routed to the gRPC server. As in etcd, the content type only has to contain "application/grpc".
 * `checkHeaders` validates the content type strictly later.
 */
function mayBeGrpc(headers: FieldMap): boolean {
  return headers["content-type"]?.includes("application/grpc") === true;
}

interface Refusal {
  readonly httpStatus: number;
  readonly status: WireStatus;
}

/** Sends an error for a request that is rejected before it becomes a call. */
function refuse(stream: CallStream, { httpStatus, status: wireStatus }: Refusal): void {
  const [name = "", , ...rest] = responseFields;
  stream.respond([name, String(httpStatus), ...rest, ...statusFields(wireStatus)], "end of stream");
}
