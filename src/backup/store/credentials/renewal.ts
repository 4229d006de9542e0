/** Caches credentials, and renews them on use: temporary ones after half of their lifetime, and the keys of a file every 10 s. */
import { unlessAborted } from "../../../base/async/abort.js";
import { errorMessage } from "../../../base/error-values.js";
import { AttemptError, CredentialsError } from "../retry.js";
import type { StoreOptions } from "../types.js";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

export interface CredentialSource {
  /** Names the credentials in a message, as in "the keys of ...". */
  readonly name: string;
  /** Why the last renewal failed, if it did. */
  readonly renewalFailure?: Error | undefined;
  /** `isSuspect` asks for newer credentials, because S3 has rejected a request. Rejects with an AttemptError or the signal's reason. */
  get(isSuspect: boolean, signal: AbortSignal): Promise<Credentials>;
  /** Cancels a request for credentials that is in flight. */
  close?(): void;
}

export interface Provider {
  /** Completes "the credentials of ...". */
  readonly name: string;
  /** The keys at startup, if they come from a file. */
  readonly keys?: Credentials;
  /** Makes one attempt. The lifetime can be negative or infinite. An error contains no secret. */
  fetch(signal: AbortSignal): Promise<{ readonly credentials: Credentials; readonly lifetimeMs: number }>;
}

/** Check every secret with this, because the HTTP client quotes an invalid header value in its error. */
export const isHeaderValue = (value: unknown): boolean => typeof value === "string" && /^[ -~]+$/.test(value);

/** `find` takes the name of a variable, such as AWS_ACCESS_KEY_ID, and returns the value and its name for errors. */
export function checkKeys(find: (name: string) => readonly [string | undefined, string]): Credentials {
  const names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
  const [accessKeyId = "", secretAccessKey = "", sessionToken] = names.map(find).map(([value, name], at) => {
    if (value === undefined ? at === 2 : isHeaderValue(value)) return value;
    if (value === undefined) throw new Error(`no S3 credentials: ${name} is not set`);
    throw new Error(`invalid S3 credentials: ${name} contains a control or non-ASCII character`);
  });
  return { accessKeyId, secretAccessKey, sessionToken };
}

export const defaultTimeoutMs = 10_000;
/** While credentials are valid, this is the least time after a failed renewal, and between renewals that S3's rejections cause. */
const pauseMs = 10_000;
/** During an outage, EC2 serves expired credentials that S3 may still accept. */
const lifetimeMsMin = 1000;

export class RenewedCredentials implements CredentialSource {
  readonly name: string;
  renewalFailure: CredentialsError | undefined;
  readonly #provider: Provider;
  readonly #options: StoreOptions;
  #cached: Credentials | undefined;
  #renewal: { readonly result: Promise<Credentials>; readonly controller: AbortController } | undefined;
  /** Outlasts a renewal that timed out. Reads of a hung mount cannot be cancelled, and more of them would fill libuv's thread pool. */
  #call: ReturnType<Provider["fetch"]> | undefined;
  #hasWarned = false;
  // These times are monotonic.
  #expiresMs = Number.POSITIVE_INFINITY;
  #renewMs = performance.now() + pauseMs;
  #suspectedMs = Number.NEGATIVE_INFINITY;

  constructor(provider: Provider, options: StoreOptions) {
    this.name = `the credentials of ${provider.name}`;
    this.#provider = provider;
    this.#options = options;
    this.#cached = provider.keys;
  }

  async get(isSuspect: boolean, signal: AbortSignal): Promise<Credentials> {
    const nowMs = performance.now();
    const cached = this.#cached;
    if (cached === undefined || nowMs >= this.#expiresMs) return await unlessAborted(this.#renew(), signal);
    const isForced = isSuspect && (this.#provider.keys !== undefined || nowMs - this.#suspectedMs >= pauseMs);
    if (isForced) this.#suspectedMs = nowMs;
    if (!isForced && nowMs < this.#renewMs && this.#renewal === undefined) return cached;
    const renewed = this.#renew().catch((error: unknown) => {
      this.#warn(error);
      return cached;
    });
    return isSuspect ? await unlessAborted(renewed, signal) : cached;
  }

  close(): void {
    // A cancelled renewal is not worth a warning.
    this.#hasWarned = true;
    this.#renewal?.controller.abort(new AttemptError("refused", "the store was closed"));
  }

  /** Once the credentials have expired, the failing requests report the cause instead. */
  #warn(error: unknown): void {
    const leftMs = this.#expiresMs - performance.now();
    if (this.#hasWarned || leftMs <= 0) return;
    this.#hasWarned = true;
    const outlook = Number.isFinite(leftMs)
      ? `expiry of the previous ones: ${new Date(Date.now() + leftMs).toISOString()}`
      : "the previous keys stay in use, but a restart would fail";
    this.#options.onStaleCredentials?.(`${errorMessage(error)}; ${outlook}`);
  }

  /** All callers share one renewal, so no caller's signal cancels it. */
  #renew(): Promise<Credentials> {
    if (this.#renewal === undefined) {
      const controller = new AbortController();
      this.#renewal = { result: this.#fetch(controller), controller };
    }
    return this.#renewal.result;
  }

  async #fetch(controller: AbortController): Promise<Credentials> {
    const { name, keys } = this.#provider;
    const { stallMs = defaultTimeoutMs } = this.#options;
    const timeout = new AttemptError("unavailable", `the source did not respond within ${stallMs / 1000} s`);
    const timer = setTimeout(() => controller.abort(timeout), stallMs);
    try {
      this.#call ??= this.#provider.fetch(controller.signal).finally(() => (this.#call = undefined));
      const issued = await unlessAborted(this.#call, controller.signal);
      const lifetimeMs = Math.max(issued.lifetimeMs, lifetimeMsMin);
      this.#expiresMs = performance.now() + lifetimeMs;
      this.#renewMs = performance.now() + (keys === undefined ? lifetimeMs / 2 : pauseMs);
      if (this.#hasWarned) this.#options.onStaleCredentials?.(undefined);
      this.#hasWarned = false;
      this.renewalFailure = undefined;
      this.#cached = issued.credentials;
      return issued.credentials;
    } catch (error) {
      this.#renewMs = performance.now() + pauseMs;
      const { kind, retryAfterMs } = error instanceof AttemptError ? error : new AttemptError("refused", "");
      const message = `cannot get credentials for ${name}: ${errorMessage(error)}`;
      // The code is dropped, because callers would take it for that of S3.
      this.renewalFailure = new CredentialsError(kind, message, "", retryAfterMs);
      throw this.renewalFailure;
    } finally {
      clearTimeout(timer);
      this.#renewal = undefined;
    }
  }
}
