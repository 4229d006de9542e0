/** AbortSignal utilities: shared listeners, linked signals and abortable waits. */

/**
 * Calls `callback` once when the signal aborts, or immediately if it already has. Returns a function that unsubscribes. All callbacks share
 * one listener on the signal, because thousands of calls may use the same signal.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  if (signal.aborted) {
    callback();
    return () => {};
  }
  const listening = callbacks.get(signal) ?? listen(signal);
  // Wrap the callback so that the same function can be registered twice.
  const entry = (): void => callback();
  listening.add(entry);
  return () => {
    listening.delete(entry);
  };
}

const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

function listen(signal: AbortSignal): Set<() => void> {
  const listening = new Set<() => void>();
  callbacks.set(signal, listening);
  const notify = (): void => {
    callbacks.delete(signal);
    for (const callback of listening) callback();
    listening.clear();
  };
  signal.addEventListener("abort", notify, { once: true });
  return listening;
}

export interface LinkedSignal {
  readonly signal: AbortSignal;
  dispose(): void;
}

/** Returns a signal that aborts when either signal does, with the reason of the first to abort. */
export function linkSignals(first: AbortSignal, second: AbortSignal | undefined): LinkedSignal {
  if (second === undefined) return { signal: first, dispose: () => {} };
  const linked = new AbortController();
  const unsubscribe = [first, second].map((signal) => onAbort(signal, () => linked.abort(signal.reason)));
  return {
    signal: linked.signal,
    dispose: () => {
      for (const each of unsubscribe) each();
    },
  };
}

/** Settles like `work`. If the signal aborts first, rejects immediately, by default with the signal's reason. */
export function unlessAborted<T>(
  work: Promise<T>,
  signal: AbortSignal,
  toError: (aborted: AbortSignal) => unknown = ({ reason }) => reason,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const unsubscribe = onAbort(signal, () => reject(toError(signal)));
    void work.then(resolve, reject).finally(unsubscribe);
  });
}

/** Resolves after `ms` or when the signal aborts, whichever is first. */
export function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    let unsubscribe: (() => void) | undefined;
    const done = (): void => {
      clearTimeout(timer);
      unsubscribe?.();
      resolve();
    };
    const timer = setTimeout(done, ms);
    unsubscribe = signal && onAbort(signal, done);
  });
}
