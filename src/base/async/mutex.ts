/** A FIFO mutex for asynchronous work within one process. If the waiters name their clients, the clients take turns. */
import { onAbort } from "./abort.js";
import { abortError } from "./cancellation.js";
import { FairQueue, type Queued } from "./fair-queue.js";

export class Mutex {
  private taken = false;
  private readonly waiting = new FairQueue<Queued & { readonly wake: () => void }>();

  /** Returns the release function, or undefined if the mutex is held. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  /** Waits for the mutex, and returns the release function. If the signal aborts first, leaves the queue and rejects. */
  async take(signal?: AbortSignal, client?: string): Promise<() => void> {
    if (this.taken) await this.wait(signal, client);
    this.taken = true;
    return () => this.release();
  }

  /** Runs `work` while holding the mutex. */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal, client?: string): Promise<T> {
    const release = await this.take(signal, client);
    try {
      return await work();
    } finally {
      release();
    }
  }

  private wait(signal: AbortSignal | undefined, client: string | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const wake = (): void => {
        this.waiting.delete(waiter);
        unsubscribe?.();
        resolve();
      };
      const waiter = { client, wake };
      this.waiting.add(waiter);
      const unsubscribe =
        signal &&
        onAbort(signal, () => {
          this.waiting.delete(waiter);
          reject(abortError(signal));
        });
    });
  }

  /** Passes the mutex directly to the next waiter, so that no other caller can take it in between. */
  private release(): void {
    const [next] = this.waiting.nextTurn();
    if (next === undefined) this.taken = false;
    else next.wake();
  }
}
