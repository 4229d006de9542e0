/** The token that calls carry: fetched once for all calls that wait, and kept until a server refuses it or leaves it unanswered. */
import { Code } from "../../../proto/status.js";
import { linkSignals, sleep } from "../../base/abort.js";
import { publishToken } from "../diagnostics.js";
import { EtcdError, isEtcdError } from "../errors.js";
import type { PasswordAuth, Provider, TokenAuth } from "../options.js";
import { TransportError, type WireCall } from "./transport.js";

export type PasswordLogin = (login: { readonly name: string; readonly password: string }) => Promise<string>;

/** Stands for the token while the server has authentication switched off. Real tokens are never empty. */
const noToken = "";

/** etcd's simple token: random letters, and the Raft index at which it was issued. */
const simpleToken = /^[A-Za-z]+\.\d+$/;
/** The least time from one renewal to the next, so that timeouts at a busy server do not add many logins to its load. */
const renewalPauseMs = { afterSuccess: 30_000, afterFailure: 5_000 };
/** Maximum wait of new calls for a renewal. They then use the old token, which may work where a login cannot, as without a quorum. */
const renewalWaitMsMax = 1_000;

export class Credentials {
  private readonly auth: PasswordAuth | TokenAuth | undefined;
  private readonly login: PasswordLogin;
  private held: string | undefined;
  private fetching: Promise<string> | undefined;
  private renewal: Promise<void> | undefined;
  private renewableAtMs = Number.NEGATIVE_INFINITY;

  /** `login` is the Authenticate call; it must not itself ask for a token. */
  constructor(auth: PasswordAuth | TokenAuth | undefined, login: PasswordLogin) {
    this.auth = auth;
    this.login = login;
  }

  /** Whether another token can be had after one was refused. */
  get canRefresh(): boolean {
    if (this.auth === undefined) return false;
    return "username" in this.auth || typeof this.auth.token === "function";
  }

  /** Whether calls carry a token. Without one, the user is who the client's certificate names. */
  get usesTokens(): boolean {
    return this.auth !== undefined;
  }

  /** The token at hand, if there is one; fetches none. */
  get current(): string | undefined {
    return this.held === noToken ? undefined : this.held;
  }

  /** The token to send, undefined if none is needed; a promise while it is being fetched. */
  token(): string | undefined | Promise<string | undefined> {
    if (this.auth === undefined) return undefined;
    if (this.renewal !== undefined) return this.renewal.then(() => this.token());
    return this.held === undefined ? this.fetchOnce(this.auth) : this.current;
  }

  /** Forgets a token that was refused, unless another has taken its place already. */
  drop(refused: string | undefined): void {
    if (this.current === refused) this.held = undefined;
  }

  /** Whether etcd may hold requests with this token, and another one can be had. */
  isRenewable(token: string | undefined): boolean {
    return token !== undefined && this.canRefresh && simpleToken.test(token);
  }

  /**
   * Replaces a token with which a request went unanswered. etcd holds a request until its Raft index has reached that of the token,
   * which may never happen after a restore from a backup. Keeps the token if no other can be fetched. Never rejects.
   */
  async renew(unanswered: string | undefined): Promise<void> {
    if (this.auth === undefined || unanswered !== this.current || !this.isRenewable(unanswered)) return;
    if (this.fetching === undefined && performance.now() >= this.renewableAtMs) {
      this.renewableAtMs = Number.POSITIVE_INFINITY;
      const ended = new AbortController();
      const end = (pauseMs: number): void => {
        this.renewableAtMs = performance.now() + pauseMs;
        ended.abort();
      };
      this.renewal = sleep(renewalWaitMsMax, ended.signal).then(() => (this.renewal = undefined));
      // The failure is published by `fetchAndTell`.
      this.fetchOnce(this.auth).then(
        () => end(renewalPauseMs.afterSuccess),
        () => end(renewalPauseMs.afterFailure),
      );
    }
    await this.renewal;
  }

  /** Logs in once for all calls that wait. Rejects as the login does; the next call tries again. */
  private async fetchOnce(auth: PasswordAuth | TokenAuth): Promise<string | undefined> {
    this.fetching ??= this.fetchAndTell(auth).finally(() => {
      this.fetching = undefined;
    });
    const token = await this.fetching;
    return token === noToken ? undefined : token;
  }

  private async fetchAndTell(auth: PasswordAuth | TokenAuth): Promise<string> {
    const startedMs = performance.now();
    try {
      this.held = await this.fetch(auth);
      publishToken({ durationMs: performance.now() - startedMs, error: undefined });
      return this.held;
    } catch (error) {
      publishToken({ durationMs: performance.now() - startedMs, error });
      throw error;
    }
  }

  /** Resolves with `noToken` if authentication is off. When it is switched on, the next call is refused and logs in. */
  private async fetch(auth: PasswordAuth | TokenAuth): Promise<string> {
    if (!("username" in auth)) return provided(auth.token);
    const password = await provided(auth.password);
    try {
      return await this.login({ name: auth.username, password });
    } catch (error) {
      if (isEtcdError(error, "AuthNotEnabled")) return noToken;
      throw error;
    }
  }
}

/** Rejects with an EtcdError that does not quote the provider's own error, which may hold a secret. */
async function provided(provider: Provider<string>): Promise<string> {
  if (typeof provider === "string") return provider;
  try {
    return await provider();
  } catch (cause) {
    throw new EtcdError("the function that provides the password or the token failed", {
      code: "CredentialsFailed",
      grpcStatus: Code.UNAUTHENTICATED,
      outcome: "not-applied",
      cause,
    });
  }
}

/** Time without a response after which a read that has no deadline gets a new token. */
const unansweredMsMax = 5_000;

/** The read was cancelled, and can be sent again with a new token. */
export class HeldRead extends TransportError {
  constructor() {
    super("the server left a read unanswered", { grpcStatus: Code.UNAVAILABLE, sent: true });
  }
}

/** Renews the token while the read is unanswered, and rejects with a HeldRead once there is a new one. */
export async function unlessHeld<Res>(
  credentials: Credentials,
  wire: WireCall,
  send: (wire: WireCall) => Promise<Res>,
): Promise<Res> {
  const token = wire.metadata["token"];
  const over = new AbortController();
  const link = linkSignals(over.signal, wire.signal);
  const renewUntilReplaced = async (): Promise<void> => {
    do {
      await sleep(unansweredMsMax, link.signal);
      if (link.signal.aborted) return;
      await credentials.renew(token);
    } while (credentials.current === token);
    over.abort();
  };
  void renewUntilReplaced();
  try {
    return await send({ ...wire, signal: link.signal });
  } catch (error) {
    throw over.signal.aborted ? new HeldRead() : error;
  } finally {
    over.abort();
    link.dispose();
  }
}
