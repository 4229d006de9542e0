/** Client options and their defaults. See `calls/options.ts` for per-call options. */
import { silent } from "../base/warnings.js";
import { type Bytes, describeType } from "./bytes.js";
import { type SrvResolver, splitEndpoints } from "./transport/endpoint-urls.js";
import type { ConnectionSettings, GrpcInterceptor, LogEntry, TlsOptions, Transport } from "./transport/transport.js";

/**
 * The policy for routing calls to endpoints.
 *
 * - "leader-writes": writes go to the leader, and reads are distributed round-robin.
 * - "nearest": writes go to the leader, and reads go to the endpoint with the lowest latency.
 * - "spread": all calls are distributed round-robin.
 * - "pinned": all calls go to the first working endpoint.
 */
export type Routing = "leader-writes" | "spread" | "nearest" | "pinned";
/** A value, or a function that is called each time the value is needed. */
export type Provider<T extends string> = T | (() => T | Promise<T>);

/** A monotonic clock. The client does not use the wall clock to measure time. */
export interface MonotonicClock {
  /** Returns the milliseconds elapsed since an arbitrary fixed point. */
  now(): number;
}

/** Authentication with a username and password. The client fetches a token and replaces it when it expires. */
export interface PasswordAuth {
  /** The name of the user. */
  readonly username: string;
  /** The password, or a function that returns it. */
  readonly password: Provider<string>;
}
/** Authentication with an externally issued token, such as a JWT. */
export interface TokenAuth {
  /** The token, or a function that returns it. The function is called again when the server rejects the token. */
  readonly token: Provider<string>;
}

/** The retry policy for reads and for writes that were definitely not applied. Retries stop at the call's deadline. */
export interface RetryPolicy {
  /** The maximum number of attempts per call. Defaults to 1000, so the deadline is normally the effective limit. */
  readonly maxAttempts: number;
  /**
   * The initial upper limit of the backoff delay, in milliseconds. Defaults to 25. The limit doubles after each backoff. The actual delay
   * is a random value below the limit.
   */
  readonly baseMs: number;
  /** The maximum backoff, in milliseconds. Defaults to 1000. */
  readonly maxMs: number;
}

/** Options of `createClient`. Only `endpoints` is required. */
export interface ClientOptions {
  /**
   * The addresses of the members: `host:port`, `http://…`, `https://…`, `unix:…`, `unixs:…`, or `etcd+srv://domain?service=name` for DNS
   * SRV discovery. One string can hold several addresses, separated by commas. Credentials, query and fragment in an endpoint URL are
   * ignored. Pass credentials in `auth`.
   */
  readonly endpoints: string | readonly string[];
  /** The client certificate and trusted CAs. An `https://` endpoint uses TLS even without this option. */
  readonly tls?: TlsOptions | undefined;
  /** The client's credentials. Not needed if authentication is disabled. */
  readonly auth?: PasswordAuth | TokenAuth | undefined;
  /**
   * The routing policy. Defaults to "leader-writes". Routing to the leader requires one endpoint per member. If the endpoints are proxies
   * in front of several members, calls are distributed round-robin.
   */
  readonly routing?: Routing | undefined;
  /**
   * Whether a member that has no leader should fail calls immediately instead of waiting for a leader. Applies only to calls that need a
   * leader. Defaults to true.
   */
  readonly requireLeader?: boolean | undefined;
  /**
   * The default timeout of a call, in milliseconds. If unset, the timeout is 8 s, which is long enough to receive the server's own "request
   * timed out" error. The 8 s timeout is extended while a large request or response is still being transferred. A timeout that you set is
   * never extended.
   */
  readonly timeoutMs?: number | undefined;
  /** The timeout of a connection attempt, in milliseconds. Defaults to 3000. */
  readonly connectTimeoutMs?: number | undefined;
  /** The interval at which to call `sync()`, which refreshes the endpoints from the member list. Disabled by default. */
  readonly syncIntervalMs?: number | undefined;
  /**
   * Whether the client follows a live move: it waits while a cutover fences its cluster, and then accepts the cluster's successor at its
   * endpoints. Defaults to true. With false, calls fail with the fence's errors, and with "WrongCluster" after the switch.
   */
  readonly followMoves?: boolean | undefined;
  /** Resolves the SRV records of `etcd+srv://` endpoints. Defaults to Node's DNS resolver. */
  readonly resolveSrv?: SrvResolver | undefined;
  /** Keepalive pings, which detect dead connections. Defaults to a ping every 10 s with a 5 s timeout. `false` disables them. */
  readonly keepAlive?:
    | {
        /** The ping interval, in milliseconds. Servers disconnect clients that ping more often than every 5 s. */
        readonly timeMs: number;
        /** The timeout for a ping acknowledgement, in milliseconds. */
        readonly timeoutMs: number;
      }
    | false
    | undefined;
  /** The retry policy. Omitted fields use their defaults. */
  readonly retry?: { readonly [Part in keyof RetryPolicy]?: RetryPolicy[Part] | undefined } | undefined;
  /** The maximum size of a request, in bytes. Defaults to 2 MiB. By default, etcd accepts up to 1.5 MiB. */
  readonly requestBytesMax?: number | undefined;
  /** The maximum size of a response or stream message, in bytes. Unlimited by default. */
  readonly responseBytesMax?: number | undefined;
  /** A prefix that is added to every key sent and stripped from every key returned. The client sees only the keys with this prefix. */
  readonly namespace?: string | Bytes | undefined;
  /** The name of this program in the server's list of clients and its access log. Defaults to the file name of the main script. */
  readonly name?: string | undefined;
  /** The clock used to measure time, for tests. Defaults to `performance`. */
  readonly clock?: MonotonicClock | undefined;
  /** The transport: the built-in gRPC implementation (the default), "grpc-js" for `@grpc/grpc-js`, or a custom one. */
  readonly transport?: Transport | "grpc-js" | undefined;
  /**
   * Interceptors for `@grpc/grpc-js`, outermost first. If any are given, calls use that library instead of the built-in transport. A custom
   * `transport` ignores the interceptors.
   */
  readonly interceptors?: readonly GrpcInterceptor[] | undefined;
  /** Receives the client's log entries. By default, nothing is logged. */
  readonly log?: ((entry: LogEntry) => void) | undefined;
}

/** Client options with all defaults applied. */
export interface Settings extends Omit<ConnectionSettings, "onConnection"> {
  readonly endpoints: readonly string[];
  readonly auth: PasswordAuth | TokenAuth | undefined;
  readonly routing: Routing;
  readonly syncIntervalMs: number | undefined;
  readonly followMoves: boolean;
  readonly resolveSrv: SrvResolver | undefined;
  readonly requireLeader: boolean;
  readonly timeoutMs: number;
  /** True if `timeoutMs` was not set, in which case a call's deadline is extended while data is being transferred. */
  readonly hasDefaultTimeout: boolean;
  readonly retry: RetryPolicy;
  readonly clock: MonotonicClock;
}

/** The default endpoint of etcdctl. */
export const endpointDefault = "127.0.0.1:2379";
/** etcd's request timeout is 5 s plus two election timeouts, 7 s in total. The extra second allows etcd's timeout error to arrive first. */
const timeoutMsDefault = 8_000;
const connectTimeoutMsDefault = 3_000;
/** Servers close connections that ping more often than every 5 s. */
export const keepAliveDefault: { timeMs: number; timeoutMs: number } = { timeMs: 10_000, timeoutMs: 5_000 };
/** The call's deadline normally ends the retries. `maxAttempts` is reached only if a server keeps rejecting requests immediately. */
const retryDefault: RetryPolicy = { maxAttempts: 1_000, baseMs: 25, maxMs: 1_000 };
const requestBytesMaxDefault = 2 * 1024 * 1024;

/** Applies the defaults. Throws a TypeError if there is no endpoint. */
export function resolveSettings(options: ClientOptions): Settings {
  const endpoints = endpointList(options.endpoints);
  return {
    endpoints,
    // A header holds only printable ASCII.
    name: (options.name ?? process.argv[1]?.split(/[/\\]/).at(-1))?.replace(/[^ -~]+/g, (text) =>
      Buffer.from(text).toString("hex").replace(/../g, "%$&"),
    ),
    tls: options.tls,
    auth: options.auth,
    routing: options.routing ?? "leader-writes",
    syncIntervalMs: options.syncIntervalMs,
    followMoves: options.followMoves ?? true,
    resolveSrv: options.resolveSrv,
    requireLeader: options.requireLeader ?? true,
    timeoutMs: options.timeoutMs ?? timeoutMsDefault,
    hasDefaultTimeout: options.timeoutMs === undefined,
    connectTimeoutMs: options.connectTimeoutMs ?? connectTimeoutMsDefault,
    keepAlive: options.keepAlive ?? keepAliveDefault,
    retry: resolveRetryPolicy(options.retry ?? {}),
    requestBytesMax: options.requestBytesMax ?? requestBytesMaxDefault,
    responseBytesMax: options.responseBytesMax,
    clock: options.clock ?? { now: () => performance.now() },
    interceptors: options.interceptors ?? [],
    log: options.log ?? silent,
  };
}

function resolveRetryPolicy({ maxAttempts, baseMs, maxMs }: NonNullable<ClientOptions["retry"]>): RetryPolicy {
  return {
    maxAttempts: maxAttempts ?? retryDefault.maxAttempts,
    baseMs: baseMs ?? retryDefault.baseMs,
    maxMs: maxMs ?? retryDefault.maxMs,
  };
}

/** Splits and deduplicates the endpoints. Throws a TypeError if there are none or one is not a string. */
export function endpointList(endpoints: string | readonly string[]): readonly string[] {
  const given: readonly unknown[] = Array.isArray(endpoints) ? endpoints : [endpoints];
  for (const each of given) {
    if (typeof each === "string") continue;
    const advice = each === undefined ? " (is a variable unset?)" : "";
    throw new TypeError(
      `endpoints must be a "host:port" string or an array of them, not ${describeType(each)}${advice}`,
    );
  }
  const list = [...new Set(splitEndpoints(typeof endpoints === "string" ? [endpoints] : endpoints))];
  if (list.length === 0) throw new TypeError("at least one endpoint is required");
  return list;
}
