/**
 * A mutex for writing the next state file, which will replace the current state file. Receiving a snapshot and defragmenting both write a
 * next state file under the same name, so they must not run at the same time.
 */

export class FileLock {
  private taken = false;
  private readonly waiting: (() => void)[] = [];

  /** Returns the release function, or undefined if the lock is held. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  async take(): Promise<() => void> {
    if (this.taken) await new Promise<void>((resolve) => this.waiting.push(resolve));
    this.taken = true;
    return () => this.release();
  }

  /** Passes the lock directly to the next waiter, so that no other caller can take it in between. */
  private release(): void {
    const next = this.waiting.shift();
    if (next === undefined) this.taken = false;
    else next();
  }
}
