/**
 * Runs a client's `update()` calls for the same key one at a time, so that they do not conflict with each other. Each key has one slot. The
 * running update holds the slot, and other updates wait in a queue. The queue is only an optimization, because each update writes with a
 * compare-and-swap. It is therefore safe for an update to skip the queue to avoid a deadlock.
 */
import { Code } from "../../../proto/status.js";
import { after } from "../../base/async/timers.js";
import { CallScope } from "../calls/call-deadline.js";
import type { ClientContext } from "../calls/client-context.js";
import { EtcdError, type EtcdErrorFacts, type Outcome } from "../errors.js";

/** Maximum number of queued updates per key. */
export const waitersMaxDefault = 10_000;
/**
 * Time limits for a running callback, which prevent a deadlock when the callback awaits an update that is queued behind it. After `nested`,
 * the updates that arrived since the callback started skip the queue. After `release`, the callback loses its slot.
 */
const callbackMsMax = { nested: 250, release: 2_000 };

/** An update's slot in its key's queue. */
export interface UpdateSlot {
  /** Runs the update's callback. If the callback takes longer than `callbackMsMax.release`, the slot is released. */
  run<T>(callback: () => T | Promise<T>): Promise<T>;
  /** Lets the next update start. Idempotent. */
  release(): void;
}

/** The limits of a waiting call. */
interface Wait {
  /** The SDK method that the application called. Defaults to "update". */
  readonly called?: string;
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs: number;
  /** The time from which `timeoutMs` counts. Defaults to the current time. */
  readonly startedMs?: number;
}

interface Waiter {
  /** Position in the order of arrival. */
  readonly number: number;
  readonly start: (slot: UpdateSlot) => void;
}

/** The slot of an update that skips the queue. */
const noSlot: UpdateSlot = { run: async (callback) => await callback(), release: () => {} };

export class UpdateQueues {
  private readonly context: ClientContext;
  /** The queue for each key, including any namespace prefix. An entry exists only while an update holds the key's slot. */
  private readonly queues = new Map<string, Set<Waiter>>();
  private readonly waitersMax: number;
  private arrivals = 0;

  constructor(context: ClientContext, waitersMax: number = waitersMaxDefault) {
    this.waitersMax = waitersMax;
    this.context = context;
  }

  /** Number of keys that are being updated. */
  get size(): number {
    return this.queues.size;
  }

  /**
   * Waits for the key's slot, which the caller must release. Rejects with code "TimedOut", "Aborted", "ClientClosed" or "TooManyRequests".
   */
  async enter(key: string, wait: Wait): Promise<UpdateSlot> {
    const queue = this.queues.get(key);
    if (queue === undefined) {
      const empty = new Set<Waiter>();
      this.queues.set(key, empty);
      return this.slot(key, empty);
    }
    if (queue.size >= this.waitersMax) throw queueFull(wait, this.waitersMax);
    const scope = new CallScope(this.context, wait, wait.signal);
    let slot: UpdateSlot | undefined;
    let wake: (() => void) | undefined;
    const waiter: Waiter = {
      number: ++this.arrivals,
      start: (given) => {
        slot = given;
        wake?.();
      },
    };
    queue.add(waiter);
    await scope.within(new Promise<void>((resolve) => void (wake = resolve)));
    scope.dispose();
    queue.delete(waiter);
    // The slot may have been granted just as the deadline passed. Return the slot anyway, because otherwise it would never be released.
    if (slot !== undefined) return slot;
    throw waitFailure("for this client's earlier updates of the key", this.context.closing, wait);
  }

  /**
   * Waits for the result of an update's callback. Rejects if the call is aborted or times out first. The callback then keeps running, but
   * its result is discarded.
   */
  async awaitCallback<T>(result: T | Promise<T>, wait: Wait): Promise<T> {
    if (!(result instanceof Promise)) return result;
    const scope = new CallScope(this.context, wait, wait.signal);
    const done = await scope.within(result.then((value: T) => ({ value }))).finally(() => scope.dispose());
    if (done === undefined) throw waitFailure("for the callback", this.context.closing, wait);
    return done.value;
  }

  private slot(key: string, queue: Set<Waiter>): UpdateSlot {
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      const [next] = queue;
      if (next === undefined) this.queues.delete(key);
      else start(queue, next, this.slot(key, queue));
    };
    const run = async <T>(callback: () => T | Promise<T>): Promise<T> => {
      const arrivedBefore = this.arrivals;
      const startedMs = performance.now();
      const onSlowCallback = (): void => {
        // The callback may be waiting for a nested update of this key, started directly or through another key's update.
        for (const waiter of queue) if (waiter.number > arrivedBefore) start(queue, waiter, noSlot);
        if (performance.now() - startedMs >= callbackMsMax.release) release();
        else timer = after(callbackMsMax.nested, onSlowCallback);
      };
      let timer = after(callbackMsMax.nested, onSlowCallback);
      try {
        return await callback();
      } finally {
        timer.cancel();
      }
    };
    return { run: (callback) => (isHeld ? run(callback) : noSlot.run(callback)), release };
  }
}

function start(queue: Set<Waiter>, waiter: Waiter, slot: UpdateSlot): void {
  queue.delete(waiter);
  waiter.start(slot);
}

export function queueFull({ called = "update" }: Wait, waitersMax: number): EtcdError {
  return new EtcdError(`${called}: ${waitersMax} ${called}s of this key are already queued; start fewer at once`, {
    code: "TooManyRequests",
    grpcStatus: Code.RESOURCE_EXHAUSTED,
    retryable: true,
    outcome: "not-applied",
  });
}

/** Returns the error for a wait that ended because the client closed, the signal aborted or the deadline passed. */
export function waitFailure(
  forWhat: string,
  closing: AbortSignal,
  { called = "update", signal, timeoutMs }: Wait,
  outcome: Outcome = "not-applied",
): EtcdError {
  const failure = (reason: string, details: Omit<EtcdErrorFacts, "outcome">): EtcdError =>
    new EtcdError(`${called}: ${reason}`, { ...details, outcome });
  if (closing.aborted) return failure("the client is closed", { code: "ClientClosed", grpcStatus: Code.CANCELLED });
  const where = `while waiting ${forWhat}`;
  if (signal?.aborted === true) {
    const details = { code: "Aborted", grpcStatus: Code.CANCELLED, cause: signal.reason as unknown } as const;
    return failure(`aborted by the caller ${where}`, details);
  }
  const details = { code: "TimedOut", grpcStatus: Code.DEADLINE_EXCEEDED, retryable: true } as const;
  return failure(`timed out after ${timeoutMs} ms ${where}`, details);
}
