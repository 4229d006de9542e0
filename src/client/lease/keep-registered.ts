/**
 * `keepRegistered`: keeps a key in the store for the lifetime of the process, and puts it again under a new lease if its lease is lost. A
 * single task performs all writes, so an old value never overwrites a newer one.
 */

import { onAbort, sleep } from "../../base/async/abort.js";
import { getViewInternals } from "../../base/client-internals.js";
import { optionNames } from "../../base/option-names.js";
import { isTemporary, waitWarner } from "../../base/warnings.js";
import { type Bytes, type Key, keyBytes, valueBytes } from "../bytes.js";
import { abortedByCaller } from "../calls/call-errors.js";
import type { CallOptions } from "../calls/options.js";
import type { Kv } from "../client-types.js";
import { bytes } from "../codecs.js";
import { EtcdError, isEtcdError } from "../errors.js";
import type { Lease, Leases } from "./types.js";

/** Options of `keepRegistered`. */
export interface RegistrationOptions {
  /** The lease TTL in seconds. If the process crashes, the key is deleted after this time. Defaults to 10. */
  readonly ttl?: number | undefined;
  /** Aborting this signal ends the registration, as disposing the registration does. */
  readonly signal?: AbortSignal | undefined;
  /** The timeout in milliseconds for the initial registration and for each later call. Defaults to the client's timeout. */
  readonly timeoutMs?: number | undefined;
}

/**
 * A key maintained by `keepRegistered`. Disposing the registration deletes the key. If the deletion fails, disposing rejects and the key is
 * deleted when its lease expires.
 */
export interface Registration extends AsyncDisposable {
  /** The key, as passed to `keepRegistered`. */
  readonly key: Key;
  /** The key's current lease. Undefined if the lease was lost and the key has not been registered again yet. */
  readonly lease: Lease | undefined;
  /**
   * Aborts when the registration ends: it was disposed, its client was closed, or the server rejected the write. The abort reason holds the
   * cause.
   */
  readonly signal: AbortSignal;
  /** Deletes the key, like disposing the registration. */
  close(): Promise<void>;
  /** Replaces the value. Resolves once the value is stored, even if that requires a new lease. */
  update(value: Key): Promise<void>;
}

const ttlDefault = 10;
const known = optionNames<RegistrationOptions>()("keepRegistered()", ["ttl", "signal", "timeoutMs"]);
/** Maximum delay between attempts to register again. The delay is randomized so that processes do not retry together. */
const pauseMs = 1_000;

/**
 * Keeps a key in the store for as long as this process runs. The key gets its own lease. If that lease is lost, the key is put again under
 * a new lease. Resolves once the key is first stored, and rejects if that first write fails.
 */
export async function keepRegistered(
  client: Kv<unknown>,
  key: Key,
  value: Key,
  options: RegistrationOptions = {},
): Promise<Registration> {
  known.check(options);
  const registration = new KeyRegistration(client, { key, value }, options);
  await registration.begin();
  return registration;
}

/** A caller of `update` waiting for its value to be written. */
interface Waiter {
  readonly version: number;
  resolve(): void;
  reject(error: unknown): void;
}

class KeyRegistration implements Registration {
  readonly key: Key;
  private readonly client: Kv<unknown>;
  private readonly options: RegistrationOptions;
  private readonly ended = new AbortController();
  private readonly closer = new AbortController();
  private readonly waiters = new Set<Waiter>();
  private held: Lease | undefined;
  private value: Bytes;
  /** Incremented for each new value. */
  private version = 1;
  /** The last `version` that was written, and the lease that the write used. */
  private lastWritten: { readonly version: number; readonly lease: Lease | undefined } = {
    version: 0,
    lease: undefined,
  };
  private wake: () => void = () => {};
  private running: Promise<void> = Promise.resolve();
  private revokeFailure: { readonly error: unknown } | undefined;

  constructor(client: Kv<unknown>, entry: { readonly key: Key; readonly value: Key }, options: RegistrationOptions) {
    this.client = client;
    this.key = entry.key;
    // Validate the key and value before granting a lease.
    keyBytes(entry.key);
    this.value = valueBytes(entry.value);
    this.options = options;
  }

  get lease(): Lease | undefined {
    return this.lastWritten.lease === this.held && this.held?.signal.aborted === false ? this.held : undefined;
  }

  get signal(): AbortSignal {
    return this.ended.signal;
  }

  async begin(): Promise<void> {
    const { signal } = this.options;
    if (signal?.aborted === true) throw abortedByCaller("registration", signal.reason);
    const unlink = signal === undefined ? (): void => {} : onAbort(signal, () => this.stop(signal.reason));
    try {
      await this.register();
    } catch (error) {
      unlink();
      await this.revokeLease();
      throw error;
    }
    this.running = this.run().finally(unlink);
  }

  async update(value: Key): Promise<void> {
    if (this.closer.signal.aborted) throw this.endError();
    this.value = valueBytes(value);
    const version = ++this.version;
    return new Promise((resolve, reject) => {
      this.waiters.add({ version, resolve, reject });
      this.wake();
    });
  }

  async close(): Promise<void> {
    this.stop(new EtcdError("the registration was closed", { code: "Aborted", grpcStatus: 0, outcome: "applied" }));
    await this.running;
    if (this.revokeFailure !== undefined) throw this.revokeFailure.error;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private stop(reason: unknown): void {
    if (!this.closer.signal.aborted) this.closer.abort(reason);
    this.wake();
  }

  private async run(): Promise<void> {
    const reportWait = waitWarner(this.client, `registration of ${Buffer.from(keyBytes(this.key)).toString()}`);
    while (!this.closer.signal.aborted) {
      await this.waitForChange();
      if (this.closer.signal.aborted) break;
      try {
        await this.register();
      } catch (error) {
        if (!isRetryable(error)) this.stop(error);
        else if (isTemporary(error)) reportWait(error);
        await sleep(Math.random() * pauseMs, this.closer.signal);
      }
    }
    await this.revokeLease();
    for (const waiter of this.waiters) waiter.reject(this.endError());
    this.waiters.clear();
    this.ended.abort(this.closer.signal.reason);
  }

  /** Resolves when the lease is lost, the value changes or the registration ends. */
  private async waitForChange(): Promise<void> {
    if (this.lastWritten.version !== this.version || this.lease === undefined || this.closer.signal.aborted) return;
    let unlink: (() => void) | undefined;
    await new Promise<void>((resolve) => {
      this.wake = resolve;
      if (this.held !== undefined) unlink = onAbort(this.held.signal, resolve);
    });
    unlink?.();
  }

  /** Grants a lease if necessary and puts the latest value. The put is idempotent. */
  private async register(): Promise<void> {
    const call: CallOptions = { signal: this.closer.signal, timeoutMs: this.options.timeoutMs };
    if (this.held === undefined || this.held.signal.aborted) {
      this.held = await getViewInternals<Leases>(this.client).leases.grant(this.options.ttl ?? ttlDefault, call);
    }
    const { held, version } = this;
    await this.client.as(bytes).put(this.key, this.value, { ...call, lease: held, retry: "idempotent" });
    this.lastWritten = { version, lease: held };
    for (const waiter of this.waiters) {
      if (waiter.version > version) continue;
      this.waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Revokes the lease. If that fails, the lease is left to expire and `close` rejects with the error. */
  private async revokeLease(): Promise<void> {
    try {
      await this.held?.[Symbol.asyncDispose]();
    } catch (error) {
      this.held?.release();
      this.revokeFailure = { error };
    }
  }

  private endError(): EtcdError {
    const cause: unknown = this.closer.signal.reason;
    if (isEtcdError(cause)) return cause;
    return new EtcdError("the registration has ended", { code: "Aborted", grpcStatus: 0, outcome: "unknown", cause });
  }
}

/** Whether a retry may succeed. False after a permanent rejection or once the client is closed. */
function isRetryable(error: unknown): error is EtcdError {
  if (!isEtcdError(error) || error.code === "ClientClosed") return false;
  return isTemporary(error) || error.code === "LeaseLost" || error.code === "LeaseNotFound";
}
