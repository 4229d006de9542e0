/**
 * A key that exists for as long as its process does: put under a lease of its own, and put again under a new lease when
 * that one is lost. One task does all the writing, so that an old value never overwrites a newer one.
 */
import { Code } from "../../../proto/status.js";
import { onAbort, sleep } from "../../base/abort.js";
import { optionNames } from "../../base/option-names.js";
import { internalsOf } from "../../base/view-internals.js";
import { type Bytes, type Key, keyBytes, valueBytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import type { Kv } from "../client-types.js";
import { bytes } from "../codecs.js";
import { EtcdError, isEtcdError } from "../errors.js";
import type { Lease, Leases } from "./types.js";

/** What `keepRegistered` takes. */
export interface RegistrationOptions {
  /** Seconds after which a registration goes whose process died; 10 if absent. */
  readonly ttl?: number | undefined;
  /** Ends the registration, as disposing does. */
  readonly signal?: AbortSignal | undefined;
  /** Time for the first registration, and for each call after it; the client's default if absent. */
  readonly timeoutMs?: number | undefined;
}

/** A key that is kept. Disposing takes it away; rejects if that could not be done at once (its lease then runs out). */
export interface Registration extends AsyncDisposable {
  /** The key as it was given. */
  readonly key: Key;
  /** What holds the key now; undefined from the loss of a lease to the next registration. */
  readonly lease: Lease | undefined;
  /**
   * Aborts when the registration has ended: disposed of, the client closed, or refused with the error that is the
   * reason.
   */
  readonly signal: AbortSignal;
  /** Takes the key away, as disposing does. */
  close(): Promise<void>;
  /** Registers another value; resolves when it is there, also if a new lease was needed for it. */
  update(value: Key): Promise<void>;
}

const ttlDefault = 10;
const known = optionNames<RegistrationOptions>()("keepRegistered()", ["ttl", "signal", "timeoutMs"]).forWrite({
  expiry: "for an expiry, pass { ttl } in seconds",
  condition: "a registration always overwrites its key; for exclusive ownership, use lock()",
});
/** Between attempts to register again. Each pause is a random part of it, so that processes do not retry in step. */
const pauseMs = 1_000;

/**
 * Keeps a key in the store for as long as this process lives, under leases of its own. Resolves when the key is there for
 * the first time; rejects if that fails.
 */
export async function keepRegistered(
  client: Kv<unknown>,
  key: Key,
  value: Key,
  options: RegistrationOptions = {},
): Promise<Registration> {
  known.checkArguments(options);
  known.check(options, client);
  const registration = new KeptRegistration(client, { key, value }, options);
  await registration.begin();
  return registration;
}

/** A caller of `update` that waits for its value to be put. */
interface Waiter {
  readonly version: number;
  resolve(): void;
  reject(error: unknown): void;
}

class KeptRegistration implements Registration {
  readonly key: Key;
  private readonly client: Kv<unknown>;
  private readonly options: RegistrationOptions;
  private readonly ended = new AbortController();
  private readonly closer = new AbortController();
  private readonly waiters = new Set<Waiter>();
  private held: Lease | undefined;
  private value: Bytes;
  /** Counts the values. */
  private version = 1;
  /** The version that was put last, and its lease. */
  private done: { readonly version: number; readonly lease: Lease | undefined } = { version: 0, lease: undefined };
  private wake: () => void = () => {};
  private running: Promise<void> = Promise.resolve();
  private withdrawal: { readonly error: unknown } | undefined;

  constructor(client: Kv<unknown>, entry: { readonly key: Key; readonly value: Key }, options: RegistrationOptions) {
    this.client = client;
    this.key = entry.key;
    // A key or value that cannot be put is refused here, before a lease is asked for.
    keyBytes(entry.key);
    this.value = valueBytes(entry.value);
    this.options = options;
  }

  get lease(): Lease | undefined {
    return this.done.lease === this.held && this.held?.signal.aborted === false ? this.held : undefined;
  }

  get signal(): AbortSignal {
    return this.ended.signal;
  }

  async begin(): Promise<void> {
    const { signal } = this.options;
    if (signal?.aborted === true) throw givenUp(signal.reason);
    const unlink = signal === undefined ? (): void => {} : onAbort(signal, () => this.stop(signal.reason));
    try {
      await this.settle();
    } catch (error) {
      unlink();
      await this.withdraw();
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
    this.stop(new EtcdError("the registration was withdrawn", { code: "Aborted", grpcStatus: 0, outcome: "applied" }));
    await this.running;
    if (this.withdrawal !== undefined) throw this.withdrawal.error;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private stop(reason: unknown): void {
    if (!this.closer.signal.aborted) this.closer.abort(reason);
    this.wake();
  }

  private async run(): Promise<void> {
    while (!this.closer.signal.aborted) {
      await this.idle();
      if (this.closer.signal.aborted) break;
      try {
        await this.settle();
      } catch (error) {
        if (passing(error)) await sleep(Math.random() * pauseMs, this.closer.signal);
        else this.stop(error);
      }
    }
    await this.withdraw();
    for (const waiter of this.waiters) waiter.reject(this.endError());
    this.waiters.clear();
    this.ended.abort(this.closer.signal.reason);
  }

  /** Resolves when there is something to do: the lease was lost, there is a new value, or the registration ends. */
  private async idle(): Promise<void> {
    if (this.done.version !== this.version || this.lease === undefined || this.closer.signal.aborted) return;
    let unlink: (() => void) | undefined;
    await new Promise<void>((resolve) => {
      this.wake = resolve;
      if (this.held !== undefined) unlink = onAbort(this.held.signal, resolve);
    });
    unlink?.();
  }

  /** Asks for a lease if there is none, and puts the newest value. Putting it twice does no harm. */
  private async settle(): Promise<void> {
    const call = this.call();
    if (this.held === undefined || this.held.signal.aborted) {
      this.held = await internalsOf<Leases>(this.client).leases.grant(this.options.ttl ?? ttlDefault, call);
    }
    const { held, version } = this;
    await this.client.as(bytes).put(this.key, this.value, { ...call, lease: held, retry: "idempotent" });
    this.done = { version, lease: held };
    for (const waiter of this.waiters) {
      if (waiter.version > version) continue;
      this.waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** A lease that could not be revoked runs out by itself; disposing then rejects with the error. */
  private async withdraw(): Promise<void> {
    try {
      await this.held?.[Symbol.asyncDispose]();
    } catch (error) {
      this.held?.release();
      this.withdrawal = { error };
    }
  }

  private call(): CallOptions {
    const { timeoutMs } = this.options;
    return { signal: this.closer.signal, ...(timeoutMs === undefined ? {} : { timeoutMs }) };
  }

  private endError(): EtcdError {
    const cause: unknown = this.closer.signal.reason;
    if (isEtcdError(cause)) return cause;
    return new EtcdError("the registration has ended", { code: "Aborted", grpcStatus: 0, outcome: "unknown", cause });
  }
}

function givenUp(cause: unknown): EtcdError {
  const facts = { code: "Aborted", grpcStatus: Code.CANCELLED, outcome: "not-applied", cause } as const;
  return new EtcdError("the registration was given up", facts);
}

/** Whether another attempt may do better: not after a refusal, or when the client is closed. */
function passing(error: unknown): boolean {
  if (!isEtcdError(error) || error.code === "ClientClosed") return false;
  return error.retryable || error.code === "LeaseLost" || error.code === "LeaseNotFound";
}
