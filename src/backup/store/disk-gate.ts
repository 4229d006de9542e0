/**
 * Limits the file system calls of a store. A call on a hung mount blocks a thread of libuv's pool and cannot be cancelled, and the Raft log
 * needs the same pool of four threads for its syncs. A call therefore holds its slot until it really returns, even if its caller has left.
 */
import { onAbort } from "../../base/async/abort.js";
import { errorCode } from "../../base/error-values.js";
import { isSystemError, systemErrorMessage } from "../../base/go/system-errors.js";
import { AttemptError } from "./retry.js";

const slots = 2;
const temporaryCodes: readonly string[] = [
  "EAGAIN",
  "EBUSY",
  "EINTR",
  "EIO",
  "EMFILE",
  "ENFILE",
  "ENOMEM",
  "ESTALE",
  "ECONNRESET",
  "EHOSTDOWN",
  "EHOSTUNREACH",
  "ENOTCONN",
  "ETIMEDOUT",
];

export class DiskGate {
  readonly #stallMs: number;
  readonly #waiting = new Set<() => void>();
  #running = 0;

  constructor(stallMs: number) {
    this.#stallMs = stallMs;
  }

  /**
   * Runs `task`, which must make one call at a time. Rejects on an abort or a stall without waiting for the task. If the task succeeds
   * after that, `discard` gets its result and runs in the same slot. A system error becomes an {@link AttemptError}.
   */
  run<T>(signal: AbortSignal, task: () => Promise<T>, discard?: (result: T) => Promise<void>): Promise<T> {
    return new Promise((resolve, reject) => {
      let isAbandoned = false;
      let unsubscribe: (() => void) | undefined;
      const stopWatching = (): void => {
        clearTimeout(timer);
        unsubscribe?.();
      };
      const fail = (error: unknown): void => {
        isAbandoned = true;
        this.#waiting.delete(start);
        stopWatching();
        reject(toAttemptError(error));
      };
      const start = (): void => {
        this.#occupy(async () => {
          const result = await task();
          if (isAbandoned) return discard?.(result);
          stopWatching();
          resolve(result);
        }, fail);
      };
      const timer = setTimeout(() => {
        fail(new AttemptError("unavailable", `the file system did not respond within ${this.#stallMs / 1000} s`));
      }, this.#stallMs);
      unsubscribe = onAbort(signal, () => fail(signal.reason));
      if (!isAbandoned) this.#enqueue(start);
    });
  }

  /** Runs a task that releases resources, however long that takes. The caller waits only until an abort or a stall. Never rejects. */
  async cleanUp(signal: AbortSignal, task: () => Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      let unsubscribe: (() => void) | undefined;
      const finish = (): void => {
        clearTimeout(timer);
        unsubscribe?.();
        resolve();
      };
      const timer = setTimeout(finish, this.#stallMs);
      this.#enqueue(() => this.#occupy(() => task().then(finish), finish));
      unsubscribe = onAbort(signal, finish);
    });
  }

  #enqueue(start: () => void): void {
    if (this.#running < slots) start();
    else this.#waiting.add(start);
  }

  #occupy(task: () => Promise<void>, fail: (error: unknown) => void): void {
    this.#running++;
    void task()
      .catch(fail)
      .finally(() => {
        this.#running--;
        const [next] = this.#waiting;
        if (next === undefined) return;
        this.#waiting.delete(next);
        next();
      });
  }
}

function toAttemptError(error: unknown): unknown {
  if (!isSystemError(error)) return error;
  const code = errorCode(error);
  return new AttemptError(temporaryCodes.includes(code) ? "unavailable" : "refused", systemErrorMessage(error), code);
}
