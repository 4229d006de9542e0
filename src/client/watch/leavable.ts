/** Async iterables that can be exited while `next()` is pending. A plain async generator would queue `return()` behind the pending call. */
import { linkSignals } from "../../base/abort.js";

type Steps<T> = AsyncGenerator<T, void, undefined>;

/** Each loop calls `run` once, with a signal that aborts when the loop exits or the caller's signal aborts. */
export function leavable<T>(run: (signal: AbortSignal) => Steps<T>, caller: AbortSignal | undefined): AsyncIterable<T> {
  return { [Symbol.asyncIterator]: () => new Leavable(run, caller) };
}

class Leavable<T> implements AsyncIterator<T, undefined> {
  private readonly leaving = new AbortController();
  private readonly steps: Steps<T>;

  constructor(run: (signal: AbortSignal) => Steps<T>, caller: AbortSignal | undefined) {
    this.steps = this.within(run, caller);
  }

  next(): Promise<IteratorResult<T, undefined>> {
    return this.steps.next() as Promise<IteratorResult<T, undefined>>;
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.leaving.abort();
    return this.steps.return() as Promise<IteratorResult<T, undefined>>;
  }

  private async *within(run: (signal: AbortSignal) => Steps<T>, caller: AbortSignal | undefined): Steps<T> {
    const link = linkSignals(this.leaving.signal, caller);
    try {
      yield* run(link.signal);
    } catch (error) {
      if (!this.leaving.signal.aborted) throw error;
    } finally {
      link.dispose();
    }
  }
}
