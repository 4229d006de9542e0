/**
 * gRPC for clients, over connections that another part accepted. It stands on the HTTP/2 of this project and not on a
 * gRPC library, because clients compare the texts of errors and count pings: the server of grpc-js has texts of its own
 * for unknown methods, for messages that are too long and for bytes that are no message. Here every text, limit and
 * ping is as etcd's clients know them.
 */
import type { Socket } from "node:net";
import type { MemberListRequest, RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import { goQuote } from "../../base/go.js";
import { isEncrypted } from "../../base/sockets.js";
import {
  encodingProblem,
  isGrpcContentType,
  isText,
  responseFields,
  statusFields,
  timeoutMsOf,
} from "../../grpc/frames.js";
import type { FieldMap, Head } from "../../http2/headers.js";
import type { Stream } from "../../http2/stream.js";
import type { Metrics } from "../metrics/definitions.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { type Arrival, Call, type CallStream } from "./call.js";
import { Connection, type ConnectionOptions, Entrance, type KeepaliveLimits } from "./connection.js";
import { defaultLoadLimits, type LoadLimits } from "./connection-load.js";
import { ElectionHold } from "./election-hold.js";
import { serve } from "./handlers.js";
import { CallMetrics, type MetricsLevel } from "./metrics.js";
import { type CallHost, type Method, splitPath } from "./types.js";

export interface RpcLimits {
  /** `--max-request-bytes`. A message may be 512 KiB longer before gRPC itself refuses it. */
  readonly requestBytesMax: number;
  readonly concurrentStreamsMax: number;
  readonly keepalive: KeepaliveLimits;
  /** What one connection may make the server keep; by default more than any honest client needs. */
  readonly load?: LoadLimits;
}

export interface RpcServerOptions {
  /** By path. */
  readonly methods: ReadonlyMap<string, Method>;
  readonly metrics: Metrics;
  readonly metricsLevel: MetricsLevel;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly limits: RpcLimits;
  /** Streams that ask for a leader end after three of these without one. */
  readonly electionTimeoutMs: number;
  readonly hasLeader: () => boolean;
  /** Whether the leader was lost less than an election timeout ago. Calls that require a leader then wait instead of failing. */
  readonly isElecting?: (() => boolean) | undefined;
  /** Whether this member is a learner, which refuses most calls. */
  readonly isLearner: () => boolean;
  /** Whether this member is paused for lack of disk space. */
  readonly isPaused?: (() => boolean) | undefined;
  /** Takes requests of plain HTTP on encrypted connections. Without it, and in clear, such requests are refused. */
  readonly onOther?: ((request: OtherRequest) => void) | undefined;
  /** An invariant is broken: the process must end. */
  readonly onFatal: (error: unknown) => void;
}

/** A request of plain HTTP from a client that has agreed on HTTP/2 during its TLS handshake. */
export interface OtherRequest extends Head {
  readonly stream: Stream;
  readonly socket: Socket;
}

export interface RpcServer {
  /**
   * Takes over a connection that speaks HTTP/2 from its first byte on. The name is that of the client's verified
   * certificate.
   */
  accept(socket: Socket, certificateName?: string): void;
  /** Another way in, for a caller at `remote` that does not speak gRPC itself. Close it when the caller is gone. */
  entrance(remote: string): Entrance;
  /** Serves a call of such a caller, on a stream that speaks gRPC in its place. */
  enter(arrival: Arrival, entrance: Entrance): void;
  /** Tells clients to leave, ends streams with "server stopped", and lets other calls finish for at most `graceMs`. */
  close(graceMs: number): Promise<void>;
}

/** How much longer than the longest request a message may be before gRPC refuses it. */
const messageOverheadBytes = 512 * 1024;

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
  /** Entrances with calls under way. */
  private readonly entrances = new Set<Entrance>();
  private closing = false;
  private allGone: (() => void) | undefined;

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
      leaderWatch: this.leaderWatch,
      onFatal,
    };
  }

  accept(socket: Socket, certificateName?: string): void {
    if (this.closing) return void socket.destroy();
    const connection = new Connection(socket, certificateName, this.connectionOptions, {
      onRequest: (from, stream, head) => this.arrived(from, stream, head),
      onClose: (gone) => {
        this.connections.delete(gone);
        if (this.connections.size === 0) this.allGone?.();
      },
    });
    this.connections.add(connection);
  }

  entrance(remote: string): Entrance {
    return new Entrance(this.connectionOptions, remote, this.entrances);
  }

  enter(arrival: Arrival, entrance: Entrance): void {
    this.begin(arrival, entrance);
  }

  async close(graceMs: number): Promise<void> {
    this.closing = true;
    this.electionHold.releaseAll();
    for (const entrance of this.entrances) entrance.drain();
    const gone = new Promise<void>((resolve) => (this.allGone = resolve));
    for (const connection of this.connections) connection.drain();
    const cut = this.options.clock.after(graceMs, () => {
      for (const connection of this.connections) connection.destroy();
    });
    if (this.connections.size > 0) await gone;
    cut();
  }

  private arrived(connection: Connection, stream: Stream, head: Head): void {
    const { onOther } = this.options;
    const { socket } = connection;
    // Browsers and curl choose HTTP/2 during the TLS handshake, and then send plain HTTP over it.
    if (onOther !== undefined && isEncrypted(socket) && !this.closing && !mayBeGrpc(head.headers)) {
      return onOther({ ...head, stream, socket });
    }
    this.begin({ ...head, stream }, connection);
  }

  private begin(arrival: Arrival, host: CallHost): void {
    const { stream, headers } = arrival;
    const refusal = this.refusalOf(headers);
    if (refusal !== undefined) return refuse(stream, refusal);
    const method = this.methods.get(headers[":path"] ?? "");
    if (method === undefined) return refuse(stream, { httpStatus: 200, status: this.unknown(headers[":path"] ?? "") });
    if (this.closing || !this.electionHold.applies(arrival)) this.start(arrival, host, method);
    else this.electionHold.hold(arrival, () => this.start(arrival, host, method));
  }

  private start(arrival: Arrival, host: CallHost, method: Method): void {
    const { stream } = arrival;
    // A client may call before it hears that this server stops. Such a call is served, unless it would never end by itself.
    if (this.closing && method.kind !== "unary") return refuse(stream, { httpStatus: 200, status: status.Stopped });
    const call = new Call(arrival, host, method);
    serve(method, call, (admitted, request) => this.admit(method, admitted, request));
  }

  /** Why a request is refused whatever its method is, in etcd's order and words. */
  private refusalOf(headers: FieldMap): Refusal | undefined {
    const contentType = headers["content-type"] ?? "";
    if (!isGrpcContentType(contentType)) {
      const message = `invalid gRPC request content-type ${quoted(contentType)}`;
      return { httpStatus: 415, status: { code: Code.INVALID_ARGUMENT, message } };
    }
    const delay = timeoutProblem(headers["grpc-timeout"]);
    if (delay !== undefined) {
      return { httpStatus: 400, status: { code: Code.INTERNAL, message: `malformed grpc-timeout: ${delay}` } };
    }
    const method = headers[":method"] ?? "";
    if (method !== "POST") {
      const message = `Received a HEADERS frame with :method ${quoted(method)} which should be POST`;
      return { httpStatus: 405, status: { code: Code.INTERNAL, message } };
    }
    const encoding = headers["grpc-encoding"];
    const problem = encodingProblem(typeof encoding === "string" ? encoding : undefined);
    return problem === undefined ? undefined : { httpStatus: 200, status: problem };
  }

  /** The status for a path that is no method. */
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

  /** The checks that all methods share, in etcd's order. Throws a WireError if the call may not proceed. */
  private admit(method: Method, call: Call, request: unknown): void {
    if (this.options.isLearner() && !learnerServes(method, request)) throw new WireError(status.NotSupportedForLearner);
    const version = call.firstMetadata("client-api-version");
    if (version !== undefined && !isText(version)) throw new WireError(status.InvalidClientAPIVersion);
    this.metrics.countRequest(method.kind === "unary" ? "unary" : "stream", version);
    const isSentAway = this.options.isPaused?.() === true && isFromGoClient(call);
    if (isSentAway && !pausedMemberServes(method, request)) throw new WireError(tryAnotherMember);
    if (call.firstMetadata("hasleader") !== "true") return;
    if (!this.options.hasLeader()) throw new WireError(isSentAway ? tryAnotherMember : status.NoLeader);
    if (method.kind !== "unary") this.leaderWatch.add(call);
  }
}

/** A header as texts of errors show it. It comes as one character a byte. */
function quoted(header: string): string {
  return goQuote(Buffer.from(header, "latin1"));
}

/** What is wrong with a `grpc-timeout`, in the words of gRPC for Go; undefined if nothing is. */
function timeoutProblem(timeout: string | undefined): string | undefined {
  if (timeout === undefined || timeoutMsOf(timeout) !== undefined) return undefined;
  if (timeout.length < 2) return `transport: timeout string is too short: ${quoted(timeout)}`;
  if (timeout.length > 9) return `transport: timeout string is too long: ${quoted(timeout)}`;
  if (!/[HMSmun]$/.test(timeout)) return `transport: timeout unit is not recognized: ${quoted(timeout)}`;
  return `strconv.ParseUint: parsing ${quoted(timeout.slice(0, -1))}: invalid syntax`;
}

/** etcd decides in the same way. Content types that only resemble gRPC's are refused later. */
function mayBeGrpc(headers: FieldMap): boolean {
  return headers["content-type"]?.includes("application/grpc") === true;
}

interface Refusal {
  readonly httpStatus: number;
  readonly status: WireStatus;
}

/** Answers a request that never becomes a call. */
function refuse(stream: CallStream, { httpStatus, status: wireStatus }: Refusal): void {
  const [name = "", , ...rest] = responseFields;
  stream.respond([name, String(httpStatus), ...rest, ...statusFields(wireStatus)], "end of stream");
}

export interface LeaderWatchOptions {
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  readonly hasLeader: () => boolean;
  readonly isPaused?: (() => boolean) | undefined;
}

/** So many times in a row, an election timeout apart, there must be no leader before the streams end. */
const leaderlessMax = 3;

/** Ends streams that asked for a leader (`hasleader: true`) once there has been none for a while. */
export class LeaderWatch {
  private readonly options: LeaderWatchOptions;
  private readonly calls = new Set<Call>();
  private cancelTick: (() => void) | undefined;
  private leaderless = 0;

  constructor(options: LeaderWatchOptions) {
    this.options = options;
  }

  add(call: Call): void {
    this.calls.add(call);
    if (this.cancelTick === undefined) this.tickLater();
  }

  remove(call: Call): void {
    if (!this.calls.delete(call) || this.calls.size > 0) return;
    this.cancelTick?.();
    this.cancelTick = undefined;
    this.leaderless = 0;
  }

  private tickLater(): void {
    const { clock, electionTimeoutMs } = this.options;
    this.cancelTick = clock.after(electionTimeoutMs, () => this.tick());
  }

  private tick(): void {
    this.leaderless = this.options.hasLeader() ? 0 : this.leaderless + 1;
    this.tickLater();
    if (this.leaderless < leaderlessMax) return;
    const isPaused = this.options.isPaused?.() === true;
    for (const call of this.calls) call.abort(isPaused && isFromGoClient(call) ? tryAnotherMember : status.NoLeader);
  }
}

/** Whether a learner serves a request, by path. It refuses all other methods, since it may be far behind. */
const servedByLearners = new Map<string, (request: unknown) => boolean>([
  // The request is of this type, because this method's codec has decoded it.
  ["/etcdserverpb.KV/Range", (request) => (request as RangeRequest).serializable],
  ["/etcdserverpb.Maintenance/Status", () => true],
  ["/etcdserverpb.Maintenance/Snapshot", () => true],
]);

/** Whether a learner serves a request. `request` is undefined for a stream, of which nothing has been read yet. */
export function learnerServes(method: Method, request: unknown): boolean {
  return servedByLearners.get(method.path)?.(request) ?? false;
}

/**
 * A paused member's error for etcd's Go client, which gives up writes, watches and leases on "no leader". After this exact text it
 * repeats any request at its next endpoint, even a write: send it only before the handler has run, or to end a stream.
 */
const tryAnotherMember: WireStatus = { code: Code.UNAVAILABLE, message: "there is no connection available" };

function isFromGoClient(call: Call): boolean {
  return call.userAgent.includes("grpc-go/");
}

/** Requests that a member serves from its own state, by path. The casts hold because each method's codec has decoded the request. */
const servedLocally = new Map<string, (request: unknown) => boolean>([
  ["/etcdserverpb.KV/Range", (request) => (request as RangeRequest).serializable],
  ["/etcdserverpb.Cluster/MemberList", (request) => !(request as MemberListRequest).linearizable],
  ["/etcdserverpb.Maintenance/Status", () => true],
  ["/etcdserverpb.Maintenance/Snapshot", () => true],
  ["/etcdserverpb.Maintenance/Defragment", () => true],
  ["/etcdserverpb.Maintenance/Hash", () => true],
  ["/etcdserverpb.Maintenance/HashKV", () => true],
]);

/** Whether a paused member serves a request of the Go client. gRPC's own services, such as health checks, always work. */
function pausedMemberServes({ path }: Method, request: unknown): boolean {
  return path.startsWith("/grpc.") || (servedLocally.get(path)?.(request) ?? false);
}
