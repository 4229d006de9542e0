/** Sends the requests with which store-check.ts compares endpoints. A store rejects the tokens of other stores, so it may log in. */
import { setTimeout as sleep } from "node:timers/promises";
import { Code } from "../../../proto/status.js";
import type { StoreCalls } from "../../base/separate-stores.js";
import { loginBehind } from "../../base/token-passwords.js";
import type { PasswordAuth, Settings } from "../options.js";
import type { Credentials } from "../transport/credentials.js";
import type { Endpoint } from "../transport/endpoints.js";
import { type Method, TransportError } from "../transport/transport.js";
import { authMethods, clusterMethods, kvMethods, maintenanceMethods } from "./methods.js";

/** Time limit for a comparison without logins, and so the longest that calls wait for it. */
const compareMsMax = 1_000;
/** The time that a comparison has from the start of a login. It logs in at most three times. */
const loginMsMax = 2_000;
/** A comparison does not wait long for an endpoint that may be down. */
const connectMsMax = 250;

/** The codes for an invalid, missing or outdated token. Given a token from beyond the end of its log, etcd waits instead. */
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
  /** Endpoints at which it has tried to log in. */
  readonly tried: Set<Endpoint>;
}

export class StoreSampler {
  private readonly parts: SamplerParts;
  /** For endpoints that have rejected the client's token. */
  private readonly tokens = new WeakMap<Endpoint, string>();
  private hasLoggedIn = false;

  constructor(parts: SamplerParts) {
    this.parts = parts;
  }

  begin(): Comparison {
    return { untilMs: this.parts.settings.clock.now() + compareMsMax, tried: new Set() };
  }

  callsOf(endpoint: Endpoint, comparison: Comparison): StoreCalls {
    return {
      status: () => this.call(endpoint, maintenanceMethods.status, {}, comparison),
      memberList: (linearizable) => this.call(endpoint, clusterMethods.memberList, { linearizable }, comparison),
    };
  }

  /** A login is an entry in the log. It is only worth its cost if one of the endpoints rejects the client's token, or did so earlier. */
  async advanceLog(pair: readonly [Endpoint, Endpoint], comparison: Comparison): Promise<void> {
    if (this.hasLoggedIn) return void (await this.logIn(pair[0], comparison));
    if (this.parts.credentials.current === undefined) return;
    // Older versions of etcd check no token for Status and MemberList. `call` logs in if this one is rejected.
    const request = kvMethods.range.fromPartial(tokenCheck);
    for (const endpoint of pair) if (!this.hasLoggedIn) await this.call(endpoint, kvMethods.range, request, comparison);
  }

  /** Undefined if the endpoint is down or refuses, which the client's own calls will report. */
  private async call<Req, Res>(endpoint: Endpoint, method: Method<Req, Res>, request: Req, comparison: Comparison) {
    const send = () => this.send(endpoint, method, request, comparison);
    let result = await send();
    const isRejected = result instanceof TransportError && result.sent && tokenFailures.has(result.grpcStatus);
    if (isRejected && !comparison.tried.has(endpoint) && (await this.logIn(endpoint, comparison)))
      result = await send();
    return result instanceof TransportError ? undefined : result;
  }

  /** False if there is no password, or if the endpoint does not accept it. */
  private async logIn(endpoint: Endpoint, comparison: Comparison): Promise<boolean> {
    const { auth, clock } = this.parts.settings;
    const login = auth === undefined || "username" in auth ? auth : loginBehind(auth.token);
    if (login === undefined) return false;
    comparison.tried.add(endpoint);
    comparison.untilMs = clock.now() + loginMsMax;
    const password = await this.passwordOf(login);
    if (password === undefined) return false;
    const result = await this.send(endpoint, authMethods.authenticate, { name: login.username, password }, comparison);
    if (result === undefined || result instanceof TransportError) return false;
    this.tokens.set(endpoint, result.token);
    this.hasLoggedIn = true;
    return true;
  }

  /** Undefined if the function that provides it fails or is slow, which the client's own login will report. */
  private async passwordOf({ password }: PasswordAuth): Promise<string | undefined> {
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
