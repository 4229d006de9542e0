/**
 * The transport interface, through which the client uses a connection to one endpoint. `grpc.ts` is the built-in implementation. An
 * application can pass a custom transport to `createClient`.
 */

import type { DeepPartial } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import type { Bytes } from "../bytes.js";

/** The properties of an RPC that determine routing and retries. */
export interface MethodFacts {
  /** `/package.Service/Method` */
  readonly path: string;
  /**
   * The retry class of the RPC.
   *
   * - "read": can be retried on any member.
   * - "write": is retried only if it was certainly not applied.
   * - "local": concerns only the member that receives the request, and needs no leader.
   */
  readonly kind: "read" | "write" | "local";
  /**
   * How the RPC depends on the leader.
   *
   * - "serves": the leader handles the RPC, so sending it directly to the leader saves a network hop.
   * - "known": any member can handle the RPC, provided that the member has a leader.
   * - "irrelevant": the member responds from its local state.
   */
  readonly leader: "serves" | "known" | "irrelevant";
}

/** The definition of an RPC. */
export interface Method<Req, Res> extends MethodFacts {
  /** The SDK function that the application called, such as `leases.grant`. Used in error messages. */
  readonly called?: string;
  /** Serializes a request. */
  encode(request: Req): Uint8Array;
  /** Deserializes a response. */
  decode(bytes: Uint8Array): Res;
  /** Fills in defaults for the fields that a request omits. */
  fromPartial(request: DeepPartial<Req>): Req;
}

/** The transport-level options of one call. */
export interface WireCall {
  /** gRPC metadata, by key. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Time remaining for the call, in ms. Undefined means no deadline. */
  readonly deadlineMs: number | undefined;
  /**
   * If true, the deadline restarts whenever part of a large request or response is transferred, so that a slow link does not cause a
   * timeout. In this mode, the deadline is not sent to the server. Default: false. A transport may ignore this option.
   */
  readonly isPatient?: boolean;
  /** Cancels the call. */
  readonly signal: AbortSignal | undefined;
  /** Maximum size of a response message for this call. Default: the connection's limit. A transport may ignore this option. */
  readonly responseBytesMax?: number;
  /**
   * @internal Called with the full size of a stream's large message, repeatedly while the message arrives. Returning false pauses the
   * stream until `resume` is called.
   */
  readonly mayReceive?: (bytes: number, resume: () => void) => boolean;
}

const transportErrorBrand = Symbol.for("litecd.TransportError");

/** A call that failed with a gRPC status. */
export class TransportError extends Error {
  override readonly name = "TransportError";
  /** The gRPC status code. */
  readonly grpcStatus: number;
  /** False only if the request was certainly not sent. */
  readonly sent: boolean;
  /**
   * True if the endpoint will keep failing until a certificate or an option is changed. If the client has never connected, a lasting error
   * fails calls immediately. If the client has connected before, calls keep waiting for a connection.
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

  /** Makes `instanceof` also match errors from another loaded copy of this package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (this !== TransportError) return Function.prototype[Symbol.hasInstance].call(this, value);
    return typeof value === "object" && value !== null && transportErrorBrand in value;
  }

  static {
    Object.defineProperty(TransportError.prototype, transportErrorBrand, { value: true });
  }
}

/**
 * A change in the state of a connection. "connected" and "disconnected" events alternate. A "failed" event reports an unsuccessful
 * connection attempt.
 */
export interface ConnectionEvent {
  /** The kind of event. */
  readonly type: "connected" | "disconnected" | "failed";
  /** The endpoint of the connection. */
  readonly endpoint: string;
  /** Duration of the connection attempt, in ms. Absent if there was no attempt. */
  readonly durationMs?: number;
  /** The cause of the failure, if known. */
  readonly cause?: Error;
}

/** A bidirectional stream. Iteration rejects with a TransportError on failure. Breaking out of the loop cancels the stream. */
export interface Duplex<Req, Res> extends AsyncIterable<Res> {
  /** Sends a request. */
  write(request: Req): void;
  /** Half-closes the stream. Responses may still arrive. */
  end(): void;
  /** Cancels the stream in both directions. */
  cancel(): void;
}

/** A connection to one endpoint. Call `ready()` before making calls. All calls reject with a TransportError on failure. */
export interface Connection {
  /** True if a call can be sent now. */
  isReady(): boolean;
  /**
   * Waits for a connection attempt to finish. If the attempt failed, either this method or the next RPC rejects with the reason. This
   * method also rejects after `timeoutMs`, or if the signal aborts. The attempt itself continues until `connectTimeoutMs` has passed.
   */
  ready(options: {
    /** Maximum wait, in ms. */
    timeoutMs: number;
    /** Cancels the wait. */
    signal: AbortSignal | undefined;
  }): Promise<void>;
  /** Makes a unary call. */
  unary<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): Promise<Res>;
  /** Makes a server-streaming call. */
  serverStream<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): AsyncIterable<Res>;
  /** Opens a bidirectional stream. */
  duplex<Req, Res>(method: Method<Req, Res>, call: WireCall): Duplex<Req, Res>;
  /** Closes the connection and ends all its calls. */
  close(): void;
}

/** PEM data as a string or bytes, or a PEM file. */
export type Pem =
  | string
  | Bytes
  | {
      /** The path of the file. */
      readonly file: string;
    };

/**
 * TLS options. Setting `cert` and `key` enables mutual TLS. Each new connection reloads any files that have changed. If the files are
 * inconsistent, as in the middle of a rotation, the last valid certificates and key remain in use.
 */
export interface TlsOptions {
  /**
   * The trusted certificates, in one PEM. They can be root CAs, intermediate CAs (the root is not needed), or the server's own certificate.
   * Default: Node's root CAs, including any added by NODE_EXTRA_CA_CERTS or --use-system-ca.
   */
  readonly ca?: Pem | undefined;
  /** The client certificate, followed by any intermediate certificates. */
  readonly cert?: Pem | undefined;
  /** The unencrypted private key of `cert`. */
  readonly key?: Pem | undefined;
  /** The name to expect in the server's certificate. Default: the endpoint's host. */
  readonly serverName?: string | undefined;
  /** Accepts any server certificate, so anyone on the network path can read and modify all traffic. Emits one warning. Default: false. */
  readonly insecureSkipVerify?: boolean | undefined;
  /** Minimum interval between checks for changed files, in ms. Default: 0, which checks on every new connection. */
  readonly reloadIntervalMs?: number | undefined;
}

/**
 * A `@grpc/grpc-js` interceptor. This type approximates that library's `Interceptor`, because this package's public API uses no third-party
 * types. An interceptor sees every call of the client, and adds a few microseconds to each.
 */
export type GrpcInterceptor = (options: never, nextCall: never) => object;

/** A log message from the client. */
export interface LogEntry {
  /** The severity. */
  readonly level: "debug" | "info" | "warn";
  /** A human-readable message. */
  readonly message: string;
  /** The related endpoint, if any. */
  readonly endpoint?: string;
  /** The underlying error, if any. */
  readonly cause?: unknown;
}

/** The settings that the client passes to each connection. */
export interface ConnectionSettings {
  /** The program's name, for the user agent. */
  readonly name?: string | undefined;
  /** The client's `tls` option. An endpoint's scheme can require TLS even if this is undefined. */
  readonly tls: TlsOptions | undefined;
  /** The client's `interceptors` option. */
  readonly interceptors?: readonly GrpcInterceptor[];
  /** Called for every connection event. Must not throw. */
  readonly onConnection?: (event: ConnectionEvent) => void;
  /** Keepalive pings for detecting a dead connection, or false to disable them. */
  readonly keepAlive:
    | {
        /** Interval between pings, in ms. */
        readonly timeMs: number;
        /** Timeout for a ping's acknowledgement, in ms. */
        readonly timeoutMs: number;
      }
    | false;
  /** Maximum request size, in bytes. */
  readonly requestBytesMax: number;
  /** Maximum size of a response message, in bytes. Default: no limit. */
  readonly responseBytesMax?: number | undefined;
  /** Timeout of a connection attempt, in ms. */
  readonly connectTimeoutMs: number;
  /** Receives log messages. */
  readonly log: (entry: LogEntry) => void;
}

/** Creates the connections of a client. */
export interface Transport {
  /** Creates a connection, which does not dial until `ready()`. Throws a TypeError if the endpoint is invalid. */
  connect(endpoint: string, settings: ConnectionSettings): Connection;
}

/**
 * How early a deadline may appear to expire, in ms. The client, the transport and the server each run their own timer, and the timers can
 * differ slightly.
 */
export const deadlineEarlyMsMax = 5;

/** Returns the error for a request that did not reach the server, and is therefore safe to retry. */
export function notSent(message: string, grpcStatus: number = Code.UNAVAILABLE): TransportError {
  return new TransportError(message, { grpcStatus, sent: false });
}

/** Returns the error for a call or stream that reached a server, but cannot continue there. */
export function interrupted(message: string): TransportError {
  return new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: true });
}

/** Encodes a request. Throws a TransportError if it is too large. */
export function encodeWithinLimit<Req, Res>(method: Method<Req, Res>, request: Req, bytesMax: number): Uint8Array {
  const body = method.encode(request);
  if (body.length <= bytesMax) return body;
  throw notSent(`trying to send message larger than max (${body.length} vs. ${bytesMax})`, Code.RESOURCE_EXHAUSTED);
}
