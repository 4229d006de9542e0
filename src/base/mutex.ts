/** A FIFO mutex for asynchronous work within one process. */
import { onAbort } from "./abort.js";
import { abortError } from "./cancellation.js";

export class Mutex {
  private taken = false;
  private readonly waiting: (() => void)[] = [];

  get isTaken(): boolean {
    return this.taken;
  }

  /** Returns the release function, or undefined if the mutex is held. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  /** Waits for the mutex, and returns the release function. If the signal aborts first, leaves the queue and rejects. */
  async take(signal?: AbortSignal): Promise<() => void> {
    if (this.taken) await this.wait(signal);
    this.taken = true;
    return () => this.release();
  }

  /** Runs `work` while holding the mutex. */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    const release = await this.take(signal);
    try {
      return await work();
    } finally {
      release();
    }
  }

  private wait(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter = (): void => {
        unsubscribe?.();
        resolve();
      };
      this.waiting.push(waiter);
      const unsubscribe =
        signal &&
        onAbort(signal, () => {
          this.waiting.splice(this.waiting.indexOf(waiter), 1);
          reject(abortError(signal));
        });
    });
  }

  /** Passes the mutex directly to the next waiter, so that no other caller can take it in between. */
  private release(): void {
    const next = this.waiting.shift();
    if (next === undefined) this.taken = false;
    else next();
  }
}
