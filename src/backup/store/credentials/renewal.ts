/** Caches the temporary credentials of a role, and renews them on use once half of their lifetime has passed. */
import { unlessAborted } from "../../../base/async/abort.js";
import { errorMessage } from "../../../base/error-values.js";
import { AttemptError, CredentialsError } from "../retry.js";
import type { StoreOptions } from "../types.js";
import type { CredentialSource, Credentials } from "./keys.js";
import type { Role } from "./roles.js";
import { ServiceClient } from "./service-client.js";

const defaultTimeoutMs = 10_000;
/** While credentials are valid, this is the least time after a failed renewal, and between renewals that S3's rejections cause. */
const pauseMs = 10_000;
/** During an outage, EC2 serves expired credentials that S3 may still accept. */
const lifetimeMsMin = 1000;

export class RoleCredentials implements CredentialSource {
  readonly name: string;
  renewalFailure: CredentialsError | undefined;
  readonly #role: Role;
  readonly #ca: string | undefined;
  readonly #options: StoreOptions;
  #cached: Credentials | undefined;
  #renewal: { readonly result: Promise<Credentials>; readonly controller: AbortController } | undefined;
  #hasWarned = false;
  // These times are monotonic.
  #expiresMs = 0;
  #renewMs = 0;
  #suspectedMs = Number.NEGATIVE_INFINITY;

  constructor(role: Role, ca: string | undefined, options: StoreOptions) {
    this.name = `the credentials of ${role.name}`;
    this.#role = role;
    this.#ca = ca;
    this.#options = options;
  }

  async get(isSuspect: boolean, signal: AbortSignal): Promise<Credentials> {
    const nowMs = performance.now();
    const cached = this.#cached;
    if (cached === undefined || nowMs >= this.#expiresMs) return await unlessAborted(this.#renew(), signal);
    const isForced = isSuspect && nowMs - this.#suspectedMs >= pauseMs;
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
    const expiry = new Date(Date.now() + leftMs).toISOString();
    this.#options.onStaleCredentials?.(`${errorMessage(error)}; expiry of the previous ones: ${expiry}`);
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
    const { signal } = controller;
    const { name, url } = this.#role;
    const { stallMs = defaultTimeoutMs } = this.#options;
    const timer = setTimeout(() => {
      controller.abort(new AttemptError("unavailable", `${url.host} did not respond within ${stallMs / 1000} s`));
    }, stallMs);
    try {
      const issued = await this.#role.fetch(new ServiceClient({ ca: this.#ca, stallMs, signal }), signal);
      const lifetimeMs = Math.max(issued.lifetimeMs, lifetimeMsMin);
      this.#expiresMs = performance.now() + lifetimeMs;
      this.#renewMs = this.#expiresMs - lifetimeMs / 2;
      if (this.#hasWarned) this.#options.onStaleCredentials?.(undefined);
      this.#hasWarned = false;
      this.renewalFailure = undefined;
      this.#cached = issued.credentials;
      return issued.credentials;
    } catch (error) {
      this.#renewMs = performance.now() + pauseMs;
      if (!(error instanceof AttemptError)) throw error;
      const message = `cannot get credentials for ${name}: ${error.message}`;
      // The code is dropped, because callers would take it for that of S3.
      this.renewalFailure = new CredentialsError(error.kind, message, "", error.retryAfterMs);
      throw this.renewalFailure;
    } finally {
      clearTimeout(timer);
      this.#renewal = undefined;
    }
  }
}
