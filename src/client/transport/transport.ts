/**
 * What the client needs of a connection to one endpoint. `grpc.ts` has the one that comes with it; another
 * may be given to `createClient`.
 */
import type { DeepPartial } from "../../../proto/gen/etcd/rpc.js";
import type { Bytes } from "../bytes.js";

/** What decides how a call is made and repeated. */
export interface MethodFacts {
  /** `/package.Service/Method` */
  readonly path: string;
  /**
   * "read": may be repeated anywhere. "write": only on proof that it was not applied. "local": about the one member
   * asked, so it needs no leader.
   */
  readonly kind: "read" | "write" | "local";
  /**
   * "serves": the leader does the work, so going there saves a hop. "known": any member that knows a leader can answer.
   * "irrelevant": the member answers from what it has.
   */
  readonly leader: "serves" | "known" | "irrelevant";
}

/** One RPC as data. */
export interface Method<Req, Res> extends MethodFacts {
  /** What the program called, such as `leases.grant`, for errors to speak of. */
  readonly called?: string;
  /** Makes the bytes of a request. */
  encode(request: Req): Uint8Array;
  /** Reads the bytes of an answer. */
  decode(bytes: Uint8Array): Res;
  /** Fills in what a request leaves out. */
  fromPartial(request: DeepPartial<Req>): Req;
}

/** What travels with one call. `deadlineMs` is the time left, undefined for none. */
export interface WireCall {
  /** gRPC metadata by name. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Time left for the call; undefined for no end. */
  readonly deadlineMs: number | undefined;
  /**
   * True if the time counts anew whenever a part of a large request or answer has moved, so that a slow line is no failure. The
   * server is then told of no deadline. False if absent; a transport may overlook it.
   */
  readonly isPatient?: boolean;
  /** Cancels the call. */
  readonly signal: AbortSignal | undefined;
  /** Largest message that this call takes in; as the connection has it if absent. A transport may leave it out. */
  readonly responseBytesMax?: number;
}

/** A call that ended with a status. */
export class TransportError extends Error {
  override readonly name = "TransportError";
  /** gRPC status number. */
  readonly grpcStatus: number;
  /** False only if the request surely never left. */
  readonly sent: boolean;
  /**
   * True if this endpoint will refuse until someone changes a certificate or an option. Ends calls at once before the first
   * connection; later they wait for that.
   */
  readonly lasting: boolean;

  constructor(
    message: string,
    facts: Pick<TransportError, "grpcStatus" | "sent"> & Partial<Pick<TransportError, "lasting" | "cause">>,
  ) {
    super(message, facts.cause === undefined ? undefined : { cause: facts.cause });
    this.grpcStatus = facts.grpcStatus;
    this.sent = facts.sent;
    this.lasting = facts.lasting ?? false;
  }
}

/**
 * What happened to a connection. "connected" and "disconnected" alternate; "failed" is an attempt that did not lead to
 * a connection, after `durationMs`.
 */
export interface ConnectionEvent {
  /** What happened. */
  readonly type: "connected" | "disconnected" | "failed";
  /** The endpoint it is about. */
  readonly endpoint: string;
  /** How long the attempt to connect took; absent if there was none. */
  readonly durationMs?: number;
  /** Why there is no connection, if that is known. */
  readonly cause?: Error;
}

/** A two-way stream. Iterating rejects with a TransportError; breaking out of the loop cancels the stream. */
export interface Duplex<Req, Res> extends AsyncIterable<Res> {
  /** Sends a request. */
  write(request: Req): void;
  /** No more requests; answers may still come. */
  end(): void;
  /** Ends both directions at once. */
  cancel(): void;
}

/** One connection. Calls on it need `ready()` first; all reject with a TransportError. */
export interface Connection {
  /** True if a call can be sent now. */
  isReady(): boolean;
  /**
   * Resolves when an attempt to connect has ended. If it failed, either this rejects with the reason or the next call does. Rejects
   * when that takes longer than `timeoutMs` or the signal aborted. An attempt is thrown away after `connectTimeoutMs`.
   */
  ready(options: {
    /** Milliseconds to wait at most. */
    timeoutMs: number;
    /** Ends the wait. */
    signal: AbortSignal | undefined;
  }): Promise<void>;
  /** One request, one answer. */
  unary<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): Promise<Res>;
  /** One request, a stream of answers. */
  serverStream<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): AsyncIterable<Res>;
  /** Requests and answers, each when there is one. */
  duplex<Req, Res>(method: Method<Req, Res>, call: WireCall): Duplex<Req, Res>;
  /** Ends the connection and all calls on it. */
  close(): void;
}

/** PEM text, PEM bytes, or a file that holds them. */
export type Pem =
  | string
  | Bytes
  | {
      /** A path. */
      readonly file: string;
    };

/**
 * TLS with the server, mutual if `cert` and `key` are given. Files are read again when they have changed, for every new
 * connection; while they do not fit together, as in the middle of a rotation, the last that did stay in use.
 */
export interface TlsOptions {
  /**
   * Whom to trust, one or many in one PEM: roots, authorities without their root, or the server's own certificate. If absent
   * the roots that Node trusts (NODE_EXTRA_CA_CERTS and --use-system-ca are Node's ways to add to them).
   */
  readonly ca?: Pem | undefined;
  /** The client's certificate, followed by the intermediate ones. */
  readonly cert?: Pem | undefined;
  /** The key of `cert`, not encrypted. */
  readonly key?: Pem | undefined;
  /** The name to expect in the server's certificate instead of the endpoint's host. */
  readonly serverName?: string | undefined;
  /** Take any certificate: everybody on the way can read and change everything. Warns once, loudly. False if absent. */
  readonly insecureSkipVerify?: boolean | undefined;
  /** Do not look at the files again within this time; 0, the default, looks for every new connection. */
  readonly reloadIntervalMs?: number | undefined;
}

/**
 * An interceptor of `@grpc/grpc-js` (its type `Interceptor`, of which this is the outline: no type of a third party is
 * part of this package's face). It sees every call of the client, and costs a few microseconds each.
 */
export type GrpcInterceptor = (options: never, nextCall: never) => object;

/** What the client has to say to whoever runs it. */
export interface LogEntry {
  /** How much it matters. */
  readonly level: "debug" | "info" | "warn";
  /** A sentence for people. */
  readonly message: string;
  /** The endpoint that it is about, if it is about one. */
  readonly endpoint?: string;
  /** The error behind it, if there is one. */
  readonly cause?: unknown;
}

/** What the client asks of each connection. */
export interface ConnectionSettings {
  /** As the client's options have it; an endpoint's scheme may ask for TLS without it. */
  readonly tls: TlsOptions | undefined;
  /** As the client's options have them. */
  readonly interceptors?: readonly GrpcInterceptor[];
  /** Told of everything that happens to the connection. Must not throw. */
  readonly onConnection?: (event: ConnectionEvent) => void;
  /** Pings by which a dead connection is noticed; none if false. */
  readonly keepAlive:
    | {
        /** Milliseconds between pings. */
        readonly timeMs: number;
        /** Milliseconds that an answer may take. */
        readonly timeoutMs: number;
      }
    | false;
  /** Largest request in bytes. */
  readonly requestBytesMax: number;
  /** No limit if absent. */
  readonly responseBytesMax?: number | undefined;
  /** An attempt to connect is given up after this. */
  readonly connectTimeoutMs: number;
  /** Gets what people should know. */
  readonly log: (entry: LogEntry) => void;
}

/** Makes connections for a client. */
export interface Transport {
  /** Lazy: nothing is dialled before `ready()`. Throws a TypeError for an endpoint it cannot read. */
  connect(endpoint: string, settings: ConnectionSettings): Connection;
}

/** How early a deadline may be reported: the client, the transport and the server each have their own clock. */
export const deadlineEarlyMsMax = 5;
