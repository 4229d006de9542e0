/**
 * Auth token management. Concurrent calls share one login. The token is cached until a server rejects it, or until a request sent with the
 * token gets no response (see `renew`).
 */
import { Code } from "../../../proto/status.js";
import { linkSignals, sleep } from "../../base/async/abort.js";
import { publishToken } from "../diagnostics.js";
import { EtcdError, isEtcdError } from "../errors.js";
import type { PasswordAuth, Provider, TokenAuth } from "../options.js";
import { TransportError, type WireCall } from "./transport.js";

export type PasswordLogin = (login: { readonly name: string; readonly password: string }) => Promise<string>;

/** Placeholder token while authentication is disabled on the server. Real tokens are never empty. */
const noToken = "";

/** Matches etcd's simple token: random letters, then the Raft index at which it was issued. */
const simpleToken = /^[A-Za-z]+\.\d+$/;
/**
 * Minimum interval between token renewals. Without this limit, every timeout on a busy server would trigger a login and add to the load.
 */
const renewalPauseMs = { afterSuccess: 30_000, afterFailure: 5_000 };
/**
 * Maximum time that new calls wait for a token renewal. After this time, calls use the old token. The old token may still work even if
 * logins fail, for example while the cluster has no quorum.
 */
const renewalWaitMsMax = 1_000;

export class Credentials {
  private readonly auth: PasswordAuth | TokenAuth | undefined;
  private readonly login: PasswordLogin;
  private cached: string | undefined;
  private fetching: Promise<string> | undefined;
  private renewal: Promise<void> | undefined;
  private renewableAtMs = Number.NEGATIVE_INFINITY;

  /** `login` sends the Authenticate RPC. `login` must not call `token()`, or it would wait for itself. */
  constructor(auth: PasswordAuth | TokenAuth | undefined, login: PasswordLogin) {
    this.auth = auth;
    this.login = login;
  }

  /** Whether a new token can be fetched if the server rejects the current token. */
  get canRefresh(): boolean {
    if (this.auth === undefined) return false;
    return "username" in this.auth || typeof this.auth.token === "function";
  }

  /** Whether calls carry a token. Without a token, the client certificate identifies the user. */
  get usesTokens(): boolean {
    return this.auth !== undefined;
  }

  /** The cached token, if any. Reading this property never triggers a login. */
  get current(): string | undefined {
    return this.cached === noToken ? undefined : this.cached;
  }

  /** Returns the token to send, or undefined if no token is needed. Returns a promise while the token is being fetched. */
  token(): string | undefined | Promise<string | undefined> {
    if (this.auth === undefined) return undefined;
    if (this.renewal !== undefined) return this.renewal.then(() => this.token());
    return this.cached === undefined ? this.fetchOnce(this.auth) : this.current;
  }

  /** Discards a rejected token, unless it has already been replaced. */
  drop(rejected: string | undefined): void {
    if (this.current === rejected) this.cached = undefined;
  }

  /**
   * Whether `token` is an etcd simple token and a replacement can be fetched. Only simple tokens can make etcd stall a request: see
   * `renew`.
   */
  isRenewable(token: string | undefined): boolean {
    return token !== undefined && this.canRefresh && simpleToken.test(token);
  }

  /**
   * Replaces a token after a request sent with that token got no response. A simple token contains a Raft index, and etcd holds the request
   * until it has applied that index. After a restore from a backup, etcd may never reach the index. Keeps the old token if a new token
   * cannot be fetched. Never rejects.
   */
  async renew(stalledToken: string | undefined): Promise<void> {
    if (this.auth === undefined || stalledToken !== this.current || !this.isRenewable(stalledToken)) return;
    if (this.fetching === undefined && performance.now() >= this.renewableAtMs) {
      this.renewableAtMs = Number.POSITIVE_INFINITY;
      const ended = new AbortController();
      const end = (pauseMs: number): void => {
        this.renewableAtMs = performance.now() + pauseMs;
        ended.abort();
      };
      this.renewal = sleep(renewalWaitMsMax, ended.signal).then(() => (this.renewal = undefined));
      // The error can be ignored here, because `fetchAndPublish` reports it on the diagnostics channel.
      this.fetchOnce(this.auth).then(
        () => end(renewalPauseMs.afterSuccess),
        () => end(renewalPauseMs.afterFailure),
      );
    }
    await this.renewal;
  }

  /** Performs one login for all waiting calls. Rejects if the login fails. The next call then starts a new login. */
  private async fetchOnce(auth: PasswordAuth | TokenAuth): Promise<string | undefined> {
    this.fetching ??= this.fetchAndPublish(auth).finally(() => {
      this.fetching = undefined;
    });
    const token = await this.fetching;
    return token === noToken ? undefined : token;
  }

  private async fetchAndPublish(auth: PasswordAuth | TokenAuth): Promise<string> {
    const startedMs = performance.now();
    try {
      this.cached = await this.fetch(auth);
      publishToken({ durationMs: performance.now() - startedMs, error: undefined });
      return this.cached;
    } catch (error) {
      publishToken({ durationMs: performance.now() - startedMs, error });
      throw error;
    }
  }

  /**
   * Fetches a token. Resolves with `noToken` if authentication is disabled. If authentication is enabled later, the server rejects the next
   * call, which triggers a new login.
   */
  private async fetch(auth: PasswordAuth | TokenAuth): Promise<string> {
    if (!("username" in auth)) return resolveProvider(auth.token);
    const password = await resolveProvider(auth.password);
    try {
      return await this.login({ name: auth.username, password });
    } catch (error) {
      if (isEtcdError(error, "AuthNotEnabled")) return noToken;
      throw error;
    }
  }
}

/** Resolves a password or token provider. The error message omits the provider's own error, which may contain a secret. */
async function resolveProvider(provider: Provider<string>): Promise<string> {
  if (typeof provider === "string") return provider;
  try {
    return await provider();
  } catch (cause) {
    throw new EtcdError("the password or token provider function failed", {
      code: "CredentialsFailed",
      grpcStatus: Code.UNAUTHENTICATED,
      outcome: "not-applied",
      cause,
    });
  }
}

/** If a read without a deadline gets no response for this long, the client renews its token. */
const stalledMsMax = 5_000;

/** Thrown when a stalled read was cancelled so that it can be retried with a new token. */
export class StalledReadError extends TransportError {
  constructor() {
    super("a read got no response and was cancelled, so that it can be retried with a new auth token", {
      grpcStatus: Code.UNAVAILABLE,
      sent: true,
    });
  }
}

/**
 * Sends a read. While the read gets no response, periodically tries to renew the token. Once a new token is available, cancels the read and
 * rejects with a `StalledReadError`.
 */
export async function sendWithStallCheck<Res>(
  credentials: Credentials,
  wire: WireCall,
  send: (wire: WireCall) => Promise<Res>,
): Promise<Res> {
  const token = wire.metadata["token"];
  const stop = new AbortController();
  const link = linkSignals(stop.signal, wire.signal);
  const renewUntilReplaced = async (): Promise<void> => {
    do {
      await sleep(stalledMsMax, link.signal);
      if (link.signal.aborted) return;
      await credentials.renew(token);
    } while (credentials.current === token);
    stop.abort();
  };
  void renewUntilReplaced();
  try {
    return await send({ ...wire, signal: link.signal });
  } catch (error) {
    throw stop.signal.aborted ? new StalledReadError() : error;
  } finally {
    stop.abort();
    link.dispose();
  }
}
