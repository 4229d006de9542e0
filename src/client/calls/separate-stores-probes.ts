/**
 * Sends the requests that separate-stores-check.ts and follow-move.ts use to examine endpoints. Logs in when necessary, because a store
 * rejects other stores' tokens.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Code } from "../../../proto/status.js";
import type { StoreCalls } from "../../base/revisions/separate-stores.js";
import { loginForToken } from "../../base/token-passwords.js";
import type { PasswordAuth, Settings } from "../options.js";
import type { Credentials } from "../transport/auth-tokens.js";
import type { Endpoint } from "../transport/endpoint-balancer.js";
import { type Method, TransportError } from "../transport/transport.js";
import { authMethods, clusterMethods, kvMethods, maintenanceMethods } from "./rpc-table.js";

/** Timeout for comparing two endpoints. A login extends it (see `loginMsMax`). The client's calls wait for the comparison to finish. */
const compareMsMax = 1_000;
/** Each login resets the comparison's timeout to this value. A comparison logs in at most three times. */
const loginMsMax = 2_000;
/** Connect timeout. It is short because the endpoint may be down. */
const connectMsMax = 250;

/**
 * gRPC codes that can mean an invalid, missing or outdated token. DEADLINE_EXCEEDED is included because a token can contain a Raft index,
 * and etcd blocks the request until its own log reaches that index.
 */
const tokenFailures: ReadonlySet<number> = new Set([
  Code.UNAUTHENTICATED,
  Code.INVALID_ARGUMENT,
  Code.DEADLINE_EXCEEDED,
]);

const tokenCheck = { key: Uint8Array.of(0), serializable: true, countOnly: true };

export interface SamplerParts {
  readonly settings: Settings;
  readonly credentials: Credentials;
  readonly closing: AbortSignal;
}

interface Comparison {
  untilMs: number;
  /** Endpoints on which a login has been attempted. */
  readonly tried: Set<Endpoint>;
}

export class StoreSampler {
  private readonly parts: SamplerParts;
  /** Per-endpoint tokens, for endpoints that rejected the client's token. */
  private readonly tokens = new WeakMap<Endpoint, string>();
  private hasLoggedIn = false;

  constructor(parts: SamplerParts) {
    this.parts = parts;
  }

  begin(): Comparison {
    return { untilMs: this.parts.settings.clock.now() + compareMsMax, tried: new Set() };
  }

  /** Without `comparison`, each call has its own timeout. */
  callsFor(endpoint: Endpoint, comparison?: Comparison): StoreCalls {
    return {
      status: () => this.call(endpoint, maintenanceMethods.status, {}, comparison),
      memberList: (linearizable) => this.call(endpoint, clusterMethods.memberList, { linearizable }, comparison),
    };
  }

  /**
   * Appends an entry to the Raft log by logging in. Logins are expensive, so this happens only if an endpoint rejects, or has rejected, the
   * client's token.
   */
  async advanceLog(pair: readonly [Endpoint, Endpoint], comparison: Comparison): Promise<void> {
    if (this.hasLoggedIn) return void (await this.logIn(pair[0], comparison));
    if (this.parts.credentials.current === undefined) return;
    // Test the token with a Range, because older etcd versions do not check tokens for Status and MemberList. `call` logs in if the token
    // is rejected.
    const request = kvMethods.range.fromPartial(tokenCheck);
    for (const endpoint of pair) if (!this.hasLoggedIn) await this.call(endpoint, kvMethods.range, request, comparison);
  }

  /** Returns undefined if the endpoint is down or rejects the request. The client's regular calls report those errors. */
  private async call<Req, Res>(endpoint: Endpoint, method: Method<Req, Res>, request: Req, comparison?: Comparison) {
    const result = await this.request(endpoint, method, request, comparison);
    return result instanceof TransportError ? undefined : result;
  }

  /** Resolves with the response or the error, or with undefined if the time is up or the client is closing. */
  async request<Req, Res>(
    endpoint: Endpoint,
    method: Method<Req, Res>,
    request: Req,
    comparison: Comparison = this.begin(),
  ): Promise<Res | TransportError | undefined> {
    const send = () => this.send(endpoint, method, request, comparison);
    const result = await send();
    const isRejected = result instanceof TransportError && result.sent && tokenFailures.has(result.grpcStatus);
    const login = isRejected && !comparison.tried.has(endpoint) && (await this.logIn(endpoint, comparison));
    if (login !== true) return login === false ? result : login;
    const repeated = await send();
    // An etcd member rejects a new token until it has applied the login.
    return repeated instanceof TransportError && repeated.grpcStatus === Code.UNAUTHENTICATED ? undefined : repeated;
  }

  /** Returns false if there is no password, and otherwise true or the failure, as {@link request} does. */
  private async logIn(endpoint: Endpoint, comparison: Comparison): Promise<boolean | TransportError | undefined> {
    const { auth, clock } = this.parts.settings;
    const login = auth === undefined || "username" in auth ? auth : loginForToken(auth.token);
    if (login === undefined) return false;
    comparison.tried.add(endpoint);
    comparison.untilMs = clock.now() + loginMsMax;
    const password = await this.resolvePassword(login);
    if (password === undefined) return undefined;
    const result = await this.send(endpoint, authMethods.authenticate, { name: login.username, password }, comparison);
    if (result === undefined || result instanceof TransportError) return result;
    this.tokens.set(endpoint, result.token);
    this.hasLoggedIn = true;
    return true;
  }

  /** Returns undefined if the password callback fails or is slow. The client's regular login reports those errors. */
  private async resolvePassword({ password }: PasswordAuth): Promise<string | undefined> {
    if (typeof password === "string") return password;
    const provided = Promise.resolve().then(password);
    const late = sleep(loginMsMax, undefined, { signal: this.parts.closing, ref: false });
    return Promise.race([provided, late]).catch(() => undefined);
  }

  private async send<Req, Res>(
    endpoint: Endpoint,
    method: Method<Req, Res>,
    request: Req,
    { untilMs }: Comparison,
  ): Promise<Res | TransportError | undefined> {
    const { settings, credentials, closing: signal } = this.parts;
    const isLogin = method.path === authMethods.authenticate.path;
    const token = isLogin ? undefined : (this.tokens.get(endpoint) ?? credentials.current);
    const metadata: Record<string, string> = token === undefined ? {} : { token };
    endpoint.begin("calls");
    try {
      const connection = endpoint.connection("calls");
      if (!connection.isReady()) await connection.ready({ timeoutMs: connectMsMax, signal });
      const deadlineMs = untilMs - settings.clock.now();
      return deadlineMs > 0 ? await connection.unary(method, request, { metadata, deadlineMs, signal }) : undefined;
    } catch (error) {
      if (signal.aborted) return undefined;
      if (error instanceof TransportError) return error;
      throw error;
    } finally {
      endpoint.end("calls");
    }
  }
}
