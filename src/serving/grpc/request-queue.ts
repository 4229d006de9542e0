/** A single-consumer queue for the requests of a stream. Applies backpressure to the client when the consumer is slow. */

/** Pauses and resumes delivery of a call's requests. */
export interface FlowControl {
  pause(): void;
  resume(): void;
}

/** Number of buffered requests at which the call is paused. */
const bufferedMax = 64;

type Result<Request> = IteratorResult<Request, undefined>;

interface Waiter<Request> {
  resolve(result: Result<Request>): void;
  reject(reason: unknown): void;
}

/**
 * An async iterator over a stream's requests. After the client half-closes, iteration ends with the last request. If the call is aborted,
 * the iterator throws the abort reason immediately.
 */
export class RequestQueue<Request> implements AsyncIterableIterator<Request, undefined> {
  private readonly flowControl: FlowControl;
  private buffered: Request[] = [];
  private waiter: Waiter<Request> | undefined;
  private ended = false;
  private failure: { readonly reason: unknown } | undefined;
  private paused = false;

  constructor(flowControl: FlowControl) {
    this.flowControl = flowControl;
  }

  push(request: Request): void {
    if (this.ended || this.failure !== undefined) return;
    if (this.waiter !== undefined) return this.settle((waiter) => waiter.resolve({ value: request, done: false }));
    this.buffered.push(request);
    if (this.buffered.length < bufferedMax || this.paused) return;
    this.paused = true;
    this.flowControl.pause();
  }

  /** Called when the client half-closes the stream. */
  end(): void {
    this.ended = true;
    this.settle((waiter) => waiter.resolve({ value: undefined, done: true }));
  }

  /** Called when the call is aborted. The consumer's `next` rejects with `reason`. */
  fail(reason: unknown): void {
    this.failure ??= { reason };
    this.buffered = [];
    this.settle((waiter) => waiter.reject(reason));
  }

  next(): Promise<Result<Request>> {
    if (this.failure !== undefined) return Promise.reject(this.failure.reason);
    const request = this.buffered.shift();
    if (request !== undefined) {
      if (this.paused && this.buffered.length === 0) this.resume();
      return Promise.resolve({ value: request, done: false });
    }
    if (this.ended) return Promise.resolve({ value: undefined, done: true });
    return new Promise((resolve, reject) => (this.waiter = { resolve, reject }));
  }

  /** Called when the consumer stops iterating. Later requests are dropped. */
  return(): Promise<Result<Request>> {
    this.ended = true;
    this.buffered = [];
    if (this.paused) this.resume();
    return Promise.resolve({ value: undefined, done: true });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  private resume(): void {
    this.paused = false;
    this.flowControl.resume();
  }

  private settle(act: (waiter: Waiter<Request>) => void): void {
    const waiter = this.waiter;
    this.waiter = undefined;
    if (waiter !== undefined) act(waiter);
  }
}
