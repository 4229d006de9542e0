/** The options of a client, with the defaults and their reasons. What a single call takes is in `calls/options.ts`. */
import { type Bytes, kindOf } from "./bytes.js";
import { endpointsIn, type SrvResolver } from "./transport/endpoint-forms.js";
import type { GrpcInterceptor, LogEntry, TlsOptions, Transport } from "./transport/transport.js";

/**
 * Where calls go. "leader-writes": writes to the leader, reads in turn. "nearest": writes to the leader, reads to the
 * endpoint with the shortest round trip. "spread": all in turn. "pinned": all on the first endpoint that works.
 */
export type Routing = "leader-writes" | "spread" | "nearest" | "pinned";
/** A value, or a function that is asked each time one is needed. */
export type Provider<T extends string> = T | (() => T | Promise<T>);

/** Milliseconds that only grow; the wall clock plays no part in the client. */
export interface MonotonicClock {
  /** Milliseconds since any fixed moment. */
  now(): number;
}

/** A login by name and password. The client fetches the token, and a new one when that has expired. */
export interface PasswordAuth {
  /** A user of the cluster. */
  readonly username: string;
  /** The user's password, or a function that knows it. */
  readonly password: Provider<string>;
}
/** A login with a token from elsewhere, such as a JWT. */
export interface TokenAuth {
  /** The token, or a function that knows it and is asked again when the server refuses the last one. */
  readonly token: Provider<string>;
}

/** How reads, and writes that surely were not applied, are repeated within the call's deadline. */
export interface RetryPolicy {
  /** Most attempts at one call; 1000 if absent, which leaves it to the deadline. */
  readonly maxAttempts: number;
  /**
   * Longest first pause between attempts, in milliseconds; 25 if absent. It doubles with each, and a random part of it
   * is waited.
   */
  readonly baseMs: number;
  /** Longest pause of all, in milliseconds; 1000 if absent. */
  readonly maxMs: number;
}

/** What `createClient` takes. All but `endpoints` may be left out. */
export interface ClientOptions {
  /**
   * Where the members are: `host:port`, `http://…`, `https://…`, `unix:…`, `unixs:…`, or
   * `etcd+srv://domain?service=name` for what DNS says; several may also be joined by commas. A user, a password, a
   * query or a fragment in one is read past: see `auth`.
   */
  readonly endpoints: string | readonly string[];
  /** Certificates, and whom to trust. An `https://` endpoint uses TLS without it, too. */
  readonly tls?: TlsOptions | undefined;
  /** Who the client is. If absent it has no user, which is enough where authentication is off. */
  readonly auth?: PasswordAuth | TokenAuth | undefined;
  /**
   * Where calls go; "leader-writes" by default. That needs several endpoints, each with a member of its own: one that
   * several members share, as behind a proxy, is used in turn.
   */
  readonly routing?: Routing | undefined;
  /** Ask members that know no leader to refuse at once; true by default, for calls that need a leader. */
  readonly requireLeader?: boolean | undefined;
  /**
   * Time for every call that sets none of its own. By default a call has 8 s, which lets a server's own "request timed out" arrive, and
   * which count anew as long as a large request or answer moves on a slow line.
   */
  readonly timeoutMs?: number | undefined;
  /** An attempt to connect is given up after this; 3 s by default. */
  readonly connectTimeoutMs?: number | undefined;
  /** Take the endpoints from the member list this often, as `sync()` does. Off by default. */
  readonly syncIntervalMs?: number | undefined;
  /** Looks up the SRV records of `etcd+srv://` endpoints; Node's own resolver if absent. */
  readonly resolveSrv?: SrvResolver | undefined;
  /** Pings by which a dead connection is noticed. If absent, one every 10 s with 5 s for the answer; none if false. */
  readonly keepAlive?:
    | {
        /** Milliseconds between pings. Servers hang up on clients that ping more often than every 5 s. */
        readonly timeMs: number;
        /** Milliseconds that an answer may take. */
        readonly timeoutMs: number;
      }
    | false
    | undefined;
  /** How failed attempts are repeated; each part that is left out has its default. */
  readonly retry?: { readonly [Part in keyof RetryPolicy]?: RetryPolicy[Part] | undefined } | undefined;
  /** Largest request that the client will send, in bytes; 2 MiB by default. etcd accepts 1.5 MiB unless told otherwise. */
  readonly requestBytesMax?: number | undefined;
  /** Largest message that the client will take in, in bytes: an answer, or a part of a stream. No limit by default. */
  readonly responseBytesMax?: number | undefined;
  /** Begin every key with this, and show none of it: the client sees no other part of the store. */
  readonly namespace?: string | Bytes | undefined;
  /** What measures time, for tests; `performance` if absent. */
  readonly clock?: MonotonicClock | undefined;
  /** How to reach an endpoint: gRPC of this package by default, or over the library `@grpc/grpc-js`, or your own way. */
  readonly transport?: Transport | "grpc-js" | undefined;
  /** Passed to `@grpc/grpc-js`, outermost first, which then makes the calls. A `transport` of your own does not know them. */
  readonly interceptors?: readonly GrpcInterceptor[] | undefined;
  /** Called with what the client has to say; it says nothing if absent. */
  readonly log?: ((entry: LogEntry) => void) | undefined;
}

/** Options with every default filled in. */
export interface Settings {
  readonly endpoints: readonly string[];
  readonly tls: TlsOptions | undefined;
  readonly auth: PasswordAuth | TokenAuth | undefined;
  readonly routing: Routing;
  readonly syncIntervalMs: number | undefined;
  readonly resolveSrv: SrvResolver | undefined;
  readonly requireLeader: boolean;
  readonly timeoutMs: number;
  /** Whether nobody has set `timeoutMs`, so that a call may take longer while something moves. */
  readonly isPatient: boolean;
  readonly connectTimeoutMs: number;
  readonly keepAlive: { readonly timeMs: number; readonly timeoutMs: number } | false;
  readonly retry: RetryPolicy;
  readonly requestBytesMax: number;
  readonly responseBytesMax: number | undefined;
  readonly clock: MonotonicClock;
  readonly interceptors: readonly GrpcInterceptor[];
  readonly log: (entry: LogEntry) => void;
}

/** Where etcdctl looks for a server that nobody has named. */
export const endpointDefault = "127.0.0.1:2379";
/** etcd gives a request 5 s and two elections, 7 s in all. A little more time lets its own answer arrive. */
const timeoutMsDefault = 8_000;
const connectTimeoutMsDefault = 3_000;
/** Servers close connections that ping more often than every 5 s. */
const keepAliveDefault = { timeMs: 10_000, timeoutMs: 5_000 };
/** The deadline bounds the attempts. Their number matters only with a server that refuses without delay. */
const retryDefault: RetryPolicy = { maxAttempts: 1_000, baseMs: 25, maxMs: 1_000 };
const requestBytesMaxDefault = 2 * 1024 * 1024;

/** The log of a client without one. */
export const silent = (): void => {};

/** Throws a TypeError if no endpoint is named. */
export function settingsOf(options: ClientOptions): Settings {
  const endpoints = endpointList(options.endpoints);
  return {
    endpoints,
    tls: options.tls,
    auth: options.auth,
    routing: options.routing ?? "leader-writes",
    syncIntervalMs: options.syncIntervalMs,
    resolveSrv: options.resolveSrv,
    requireLeader: options.requireLeader ?? true,
    timeoutMs: options.timeoutMs ?? timeoutMsDefault,
    isPatient: options.timeoutMs === undefined,
    connectTimeoutMs: options.connectTimeoutMs ?? connectTimeoutMsDefault,
    keepAlive: options.keepAlive ?? keepAliveDefault,
    retry: retryOf(options.retry ?? {}),
    requestBytesMax: options.requestBytesMax ?? requestBytesMaxDefault,
    responseBytesMax: options.responseBytesMax,
    clock: options.clock ?? { now: () => performance.now() },
    interceptors: options.interceptors ?? [],
    log: options.log ?? silent,
  };
}

function retryOf({ maxAttempts, baseMs, maxMs }: NonNullable<ClientOptions["retry"]>): RetryPolicy {
  return {
    maxAttempts: maxAttempts ?? retryDefault.maxAttempts,
    baseMs: baseMs ?? retryDefault.baseMs,
    maxMs: maxMs ?? retryDefault.maxMs,
  };
}

/** The endpoints one by one, each once. Throws a TypeError if there is none, and for what is not text. */
export function endpointList(endpoints: string | readonly string[]): readonly string[] {
  const given: readonly unknown[] = Array.isArray(endpoints) ? endpoints : [endpoints];
  for (const each of given) {
    if (typeof each === "string") continue;
    const advice = each === undefined ? ": is a variable not set?" : "";
    throw new TypeError(`endpoints is "host:port", or a list of such texts, and not ${kindOf(each)}${advice}`);
  }
  const list = [...new Set(endpointsIn(typeof endpoints === "string" ? [endpoints] : endpoints))];
  if (list.length === 0) throw new TypeError("a client needs at least one endpoint");
  return list;
}
