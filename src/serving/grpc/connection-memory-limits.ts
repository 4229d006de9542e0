/**
 * Per-connection memory limits for partially received messages, queued requests and responses that the client has not read. Without these
 * limits, a client could exhaust memory before authenticating. A request fails if too many request bytes are buffered. New requests wait
 * while too many response bytes are unsent or too many handlers are running.
 */
import { Code, WireError } from "../../../proto/status.js";

export interface LoadLimits {
  /** Maximum bytes of partial messages and queued requests. A call that exceeds this limit fails. */
  readonly unfinishedBytesMax: number;
  /** Maximum bytes of unsent unary responses. Above this limit, new requests wait. */
  readonly unsentBytesMax: number;
}

/** The defaults are far above normal use. Most of a client's in-flight data is in the network, not in these buffers. */
export const defaultLoadLimits: LoadLimits = { unfinishedBytesMax: 256 << 20, unsentBytesMax: 128 << 20 };

/**
 * Maximum number of concurrent handlers per connection. The handler of a cancelled call still counts until it finishes. Otherwise a client
 * could start unlimited handlers by cancelling each call.
 */
const handlersMax = 10_000;

export class ConnectionLoad {
  private readonly limits: LoadLimits;
  private unfinishedBytes = 0;
  private unsentBytes = 0;
  private waiting: (() => void)[] = [];
  private isClosed = false;
  private runningHandlers = 0;
  /** Calls waiting for a handler slot, in arrival order. */
  private readonly calls = new Set<() => void>();

  constructor(limits: LoadLimits) {
    this.limits = limits;
  }

  /** Whether the handler limit is reached, so that new calls must wait. */
  get busy(): boolean {
    return this.runningHandlers >= handlersMax;
  }

  /** Queues `begin` until the connection is not {@link busy}. Returns a function that cancels the wait. */
  whenFree(begin: () => void): () => void {
    this.calls.add(begin);
    return () => void this.calls.delete(begin);
  }

  /** Counts a handler as running. Call the returned function when the handler finishes. */
  trackHandler(): () => void {
    this.runningHandlers += 1;
    return () => {
      this.runningHandlers -= 1;
      for (const begin of this.calls) {
        if (this.busy) return;
        this.calls.delete(begin);
        begin();
      }
    };
  }

  /** Adds buffered request bytes to the total, or subtracts them if `bytes` is negative. Throws a WireError above the limit. */
  chargeRequest(bytes: number): void {
    this.unfinishedBytes += bytes;
    if (bytes > 0 && this.unfinishedBytes > this.limits.unfinishedBytesMax) {
      const message = `litecd: this connection has more than ${this.limits.unfinishedBytesMax} bytes of requests in flight`;
      throw new WireError({ code: Code.RESOURCE_EXHAUSTED, message });
    }
  }

  /** Adds the bytes of an unsent response to the total. */
  chargeResponse(bytes: number): void {
    this.unsentBytes += bytes;
  }

  /** Releases the bytes of a response that was sent or dropped. */
  releaseResponse(bytes: number): void {
    this.unsentBytes -= bytes;
    this.next();
  }

  /** Whether unsent responses exceed the limit, so that new requests must wait. */
  get full(): boolean {
    return !this.isClosed && this.unsentBytes > this.limits.unsentBytesMax;
  }

  /** Resolves when a queued request may proceed. The caller must call {@link next} after producing the response. */
  waitForCapacity(): Promise<void> {
    return new Promise((resolve) => {
      if (this.full) this.waiting.push(resolve);
      else resolve();
    });
  }

  /** Resumes one queued request. Resuming all at once could exhaust memory with their responses. */
  next(): void {
    if (!this.full) this.waiting.shift()?.();
  }

  /** Call when the connection closes. Drops the calls that wait for a handler slot, and resumes all queued requests. */
  close(): void {
    this.isClosed = true;
    this.calls.clear();
    for (const resume of this.waiting.splice(0)) resume();
  }
}
