/** Wakes one waiter. If nothing is waiting, the wake-up is saved for the next call of `wait`. */

export class WakeUp {
  private waiter: (() => void) | undefined;
  private woken = false;

  wake(): void {
    this.woken = true;
    this.waiter?.();
  }

  /** Resolves at the next wake-up, or immediately if there was one since the last wait. */
  async wait(): Promise<void> {
    if (!this.woken) await new Promise<void>((resolve) => (this.waiter = resolve));
    this.waiter = undefined;
    this.woken = false;
  }
}
