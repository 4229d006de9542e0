/** Backpressure for a burst of large requests on one connection. gRPC calls and JSON gateway requests share it. */
import { FairQueue, type Owner, type Queued } from "../async/fair-queue.js";

/** Smaller requests never wait. All streams of a connection may buffer this much without reaching HTTP/2's limit on unread data. */
export const largeRequestBytes = 4 * 1024;
/**
 * Less than the 128 MiB of writes that a member queues, so that one connection's burst is not refused there. More than the 64 MiB that may
 * wait for one client's rate limit, so that such a client does not block the other users of a proxy's connection.
 */
const largeRequestsBytesMax = 96 << 20;
/** The queue remembers owners. Requests whose owner has a longer name share one. */
const ownerLengthMax = 4096;

/**
 * Limits the total size of a connection's large requests, from their first byte until their call and its handler end. Further ones wait in
 * a fair queue, because the connection may be a proxy's. Their data stays with the client, because their streams are paused.
 */
export class LargeRequests {
  private readonly onBurst: (isOn: boolean) => void;
  private readonly admitted = new Map<Resumable, number>();
  private readonly waiting = new Map<Resumable, Waiter>();
  private readonly queue = new FairQueue<Waiter>();
  private bytes = 0;
  private isInBurst = false;

  /** A burst starts when a request has to wait, and ends when no large request is left. */
  constructor(onBurst: (isOn: boolean) => void) {
    this.onBurst = onBurst;
  }

  /**
   * Returns whether the call may read its request now. If not, the call is resumed later. Either way, {@link leave} must follow. The owner
   * comes from unverified headers, which is enough to divide one connection's share.
   */
  enter(call: Resumable, bytes: number, owner: Owner): boolean {
    if (this.bytes < largeRequestsBytesMax) {
      this.admit(call, bytes);
      return true;
    }
    const waiter = {
      call,
      bytes,
      owner: owner.client.length + owner.connection.length > ownerLengthMax ? undefined : owner,
    };
    this.waiting.set(call, waiter);
    this.queue.add(waiter);
    this.setBurst(true);
    return false;
  }

  leave(call: Resumable): void {
    this.stopWaiting(call);
    this.bytes -= this.admitted.get(call) ?? 0;
    this.admitted.delete(call);
    while (this.bytes < largeRequestsBytesMax) {
      const [next] = this.queue.next();
      if (next === undefined) break;
      this.stopWaiting(next.call);
      this.queue.charge(next.owner, next.bytes);
      this.admit(next.call, next.bytes);
      // A call can fail as soon as it resumes. Resuming it here would recurse through the whole queue.
      queueMicrotask(() => next.call.resume());
    }
    if (this.bytes === 0) this.setBurst(false);
  }

  private stopWaiting(call: Resumable): void {
    const waiter = this.waiting.get(call);
    if (waiter !== undefined) this.queue.delete(waiter);
    this.waiting.delete(call);
  }

  private admit(call: Resumable, bytes: number): void {
    this.admitted.set(call, bytes);
    this.bytes += bytes;
  }

  private setBurst(isOn: boolean): void {
    if (isOn === this.isInBurst) return;
    this.isInBurst = isOn;
    this.onBurst(isOn);
  }
}

interface Resumable {
  resume(): void;
}

interface Waiter extends Queued {
  readonly call: Resumable;
  readonly bytes: number;
}
