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
  async function* runUntil(stopped: AbortSignal): Steps<T> {
    const link = linkSignals(stopped, caller);
    try {
      yield* run(link.signal);
    } catch (error) {
      if (!stopped.aborted) throw error;
    } finally {
      link.dispose();
    }
  }
  return {
    [Symbol.asyncIterator]: (): AsyncIterator<T, void> => {
      const stop = new AbortController();
      const steps = runUntil(stop.signal);
      return {
        next: () => steps.next(),
        return: () => {
          stop.abort();
          return steps.return();
        },
      };
    },
  };
}
