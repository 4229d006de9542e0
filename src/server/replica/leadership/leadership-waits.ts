/**
 * Waits that make sense only under the current leader. They end as soon as the leader, the term or this member's role changes. A leader
 * with a stalled disk hands over without applying anything more, so its waits would otherwise last until their timeouts.
 */
import { WireError, type WireStatus } from "../../../../proto/status.js";

export class LeadershipWaits {
  private readonly waiting = new Set<() => void>();

  /**
   * Settles like `work`, or rejects with `wireStatus` at the next change. The work itself continues, so a rejection implies nothing about the
   * outcome of a proposal.
   */
  during<T>(work: Promise<T>, wireStatus: WireStatus): Promise<T> {
    return new Promise((resolve, reject) => {
      const end = (): void => reject(new WireError(wireStatus));
      this.waiting.add(end);
      void work.then(resolve, reject).then(() => this.waiting.delete(end));
    });
  }

  /** Called on every change of the leader, term or role. */
  changed(): void {
    for (const end of this.waiting) end();
    this.waiting.clear();
  }
}
