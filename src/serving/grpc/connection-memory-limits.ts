/**
 * Per-connection memory limits for partially received messages, queued requests and responses that the client has not read. Without these
 * limits, a client could exhaust memory before authenticating. A request fails if too many request bytes are buffered. New requests wait
 * while too many response bytes are unsent or too many handlers are running, and large requests wait for {@link LargeRequests}.
 */
import { Code, WireError } from "../../../proto/status.js";

export interface LoadLimits {
  /** Maximum bytes of partial messages and queued requests. A call that exceeds this limit fails. */
  readonly unfinishedBytesMax: number;
  /** Maximum bytes of unsent responses. Above this limit, new requests wait. */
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

/** Smaller requests never wait. All streams of a connection may buffer this much without reaching HTTP/2's limit on unread data. */
export const largeRequestBytes = 4 * 1024;
/**
 * Less than the 128 MiB of writes that a member queues, so that one connection's burst is not refused there. More than the 64 MiB that may
 * wait for one client's rate limit, so that such a client does not block the other users of a proxy's connection.
 */
const largeRequestsBytesMax = 96 << 20;

/**
 * Limits the total size of a connection's large requests, from their first byte until their call and its handler end. Further ones wait in order of
 * arrival. Their data stays with the client, because their streams are paused.
 */
export class LargeRequests {
  private readonly onBurst: (isOn: boolean) => void;
  private readonly admitted = new Map<Resumable, number>();
  private readonly waiting = new Map<Resumable, number>();
  private bytes = 0;
  private isInBurst = false;

  /** A burst starts when a request has to wait, and ends when no large request is left. */
  constructor(onBurst: (isOn: boolean) => void) {
    this.onBurst = onBurst;
  }

  /** Returns whether the call may read its request now. If not, the call is resumed later. Either way, {@link leave} must follow. */
  enter(call: Resumable, bytes: number): boolean {
    if (this.bytes < largeRequestsBytesMax) {
      this.admit(call, bytes);
      return true;
    }
    this.waiting.set(call, bytes);
    this.setBurst(true);
    return false;
  }

  leave(call: Resumable): void {
    this.waiting.delete(call);
    this.bytes -= this.admitted.get(call) ?? 0;
    this.admitted.delete(call);
    for (const [next, bytes] of this.waiting) {
      if (this.bytes >= largeRequestsBytesMax) return;
      this.waiting.delete(next);
      this.admit(next, bytes);
      // A call can fail as soon as it resumes. Resuming it here would recurse through the whole queue.
      queueMicrotask(() => next.resume());
    }
    if (this.bytes === 0) this.setBurst(false);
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
