/** Retries the temporary failures of a store with exponential backoff and jitter. */
import { sleep } from "../../base/async/abort.js";
import { backoffMs } from "../../base/async/timers.js";
import { StoreError, type StoreFailure, type StoreOptions } from "./types.js";

export const defaultStallMs = 30_000;
const defaultRetryMs = 60_000;
const backoff = { baseMs: 100, maxMs: 5000 };

/** The failure of one attempt. The message is only the cause; {@link Retries} adds the operation. */
export class AttemptError extends Error {
  readonly kind: StoreFailure;
  /** The server's error code, or the system's. */
  readonly code: string;
  /** The minimum delay that the server asked for. */
  readonly retryAfterMs: number;

  constructor(kind: StoreFailure, message: string, code = "", retryAfterMs = 0) {
    super(message);
    this.kind = kind;
    this.code = code;
    this.retryAfterMs = retryAfterMs;
  }
}

/** A role's credentials could not be obtained. */
export class CredentialsError extends AttemptError {}

/** The parts of a message such as "cannot read s3://bucket/name". */
export interface Operation {
  readonly verb: string;
  /** The URL of the store. */
  readonly url: string;
  readonly name: string;
}

/** The retry state of one operation. */
export class Retries {
  readonly #operation: Operation;
  readonly #options: StoreOptions;
  readonly #signal: AbortSignal;
  #failures = 0;
  #deadline = 0;

  constructor(operation: Operation, options: StoreOptions, signal: AbortSignal) {
    this.#operation = operation;
    this.#options = options;
    this.#signal = signal;
  }

  /** Records progress, which restarts the time limit and the backoff. */
  reset(): void {
    this.#failures = 0;
  }

  async run<T>(attempt: () => Promise<T>): Promise<T> {
    this.reset();
    for (;;) {
      this.#signal.throwIfAborted();
      try {
        return await attempt();
      } catch (error) {
        await this.backOff(error);
      }
    }
  }

  /** Waits until the next attempt is due. Throws if there is to be none. */
  async backOff(error: unknown): Promise<void> {
    if (!(error instanceof AttemptError) || error.kind !== "unavailable") throw this.describe(error);
    this.#signal.throwIfAborted();
    if (this.#failures === 0) this.#deadline = performance.now() + (this.#options.retryMs ?? defaultRetryMs);
    const leftMs = this.#deadline - performance.now();
    if (leftMs <= error.retryAfterMs) throw this.#toStoreError(error);
    this.#options.onRetry?.(this.#toStoreError(error));
    await sleep(Math.min(leftMs, error.retryAfterMs + backoffMs(backoff, this.#failures++, 0.5)), this.#signal);
    this.#signal.throwIfAborted();
  }

  /** Returns the error that the operation rejects with. Errors that are not the store's are returned unchanged. */
  describe(error: unknown): unknown {
    if (!(error instanceof AttemptError)) return error;
    return this.#signal.aborted ? this.#signal.reason : this.#toStoreError(error);
  }

  #toStoreError(error: AttemptError): StoreError {
    const { verb, url, name } = this.#operation;
    const lacksCredentials = error instanceof CredentialsError;
    const isDenied = !lacksCredentials && ["AccessDenied", "EACCES", "EPERM"].includes(error.code);
    const details = { object: name, lacksCredentials, isDenied };
    return new StoreError(error.kind, `cannot ${verb} ${url}/${name}: ${error.message}`, details);
  }
}
