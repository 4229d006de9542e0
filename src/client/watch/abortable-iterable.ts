/**
 * Async iterables that the consumer can stop while `next()` is pending. A plain async generator would delay `return()` until the pending
 * `next()` has settled.
 */
import { linkSignals } from "../../base/async/abort.js";

type Steps<T> = AsyncGenerator<T, void, undefined>;

/**
 * Returns an iterable that calls `run` once for each `for await` loop. `run` receives a signal that aborts when the loop exits or the
 * caller's signal aborts.
 */
export function abortableIterable<T>(
  run: (signal: AbortSignal) => Steps<T>,
  caller: AbortSignal | undefined,
): AsyncIterable<T> {
  return { [Symbol.asyncIterator]: () => new AbortableIterator(run, caller) };
}

class AbortableIterator<T> implements AsyncIterator<T, undefined> {
  private readonly controller = new AbortController();
  private readonly steps: Steps<T>;

  constructor(run: (signal: AbortSignal) => Steps<T>, caller: AbortSignal | undefined) {
    this.steps = this.runWithSignal(run, caller);
  }

  next(): Promise<IteratorResult<T, undefined>> {
    return this.steps.next() as Promise<IteratorResult<T, undefined>>;
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.controller.abort();
    return this.steps.return() as Promise<IteratorResult<T, undefined>>;
  }

  private async *runWithSignal(run: (signal: AbortSignal) => Steps<T>, caller: AbortSignal | undefined): Steps<T> {
    const link = linkSignals(this.controller.signal, caller);
    try {
      yield* run(link.signal);
    } catch (error) {
      if (!this.controller.signal.aborted) throw error;
    } finally {
      link.dispose();
    }
  }
}
