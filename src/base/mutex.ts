/** A FIFO mutex for asynchronous work within one process. */

export class Mutex {
  private taken = false;
  private readonly waiting: (() => void)[] = [];

  /** Returns the release function, or undefined if the mutex is held. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  /** Waits for the mutex, and returns the release function. */
  async take(): Promise<() => void> {
    if (this.taken) await new Promise<void>((resolve) => this.waiting.push(resolve));
    this.taken = true;
    return () => this.release();
  }

  /** Runs `work` while holding the mutex. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const release = await this.take();
    try {
      return await work();
    } finally {
      release();
    }
  }

  /** Passes the mutex directly to the next waiter, so that no other caller can take it in between. */
  private release(): void {
    const next = this.waiting.shift();
    if (next === undefined) this.taken = false;
    else next();
  }
}
