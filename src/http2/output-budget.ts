/**
 * Limits the bulk data that a group of connections sends in one event-loop iteration. The kernel accepts megabytes for each socket, so
 * sending a large response to thousands of clients would otherwise block the loop for seconds.
 */

/** More than one time slice of watch messages produces, so that those do not queue here ahead of other responses. */
const iterationBytesMax = 16 * 1024 * 1024;

export interface Sender {
  /** Sends until there is nothing more to send, or until the budget is used up again. */
  run(): void;
}

export class OutputBudget {
  private spentBytes = 0;
  /** In order of arrival. A sender that has had its turn goes to the back. */
  private readonly waiting = new Set<Sender>();

  /** Returns whether `sender` may send now. If not, it is run again in a later iteration. */
  admits(sender: Sender): boolean {
    if (!this.isUsedUp) return true;
    this.waiting.add(sender);
    return false;
  }

  /** Counts bytes that were sent after {@link admits} returned true. */
  spend(bytes: number): void {
    this.spentBytes += bytes;
    if (this.isUsedUp) setImmediate(() => this.refill());
  }

  private get isUsedUp(): boolean {
    return this.spentBytes >= iterationBytesMax;
  }

  private refill(): void {
    this.spentBytes = 0;
    for (const sender of this.waiting) {
      if (this.isUsedUp) return;
      this.waiting.delete(sender);
      sender.run();
    }
  }
}
