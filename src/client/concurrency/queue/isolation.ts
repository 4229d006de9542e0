/**
 * Lets one job run while no other job of this process does, of whichever queue. A job that kills its process ends the attempts of all its
 * neighbours, so only an attempt that ran alone proves which job is at fault.
 */
import { onAbort } from "../../../base/async/abort.js";
import { globalSingleton } from "../../../base/global-singleton.js";

/** A running job may be waiting for one that has yet to start, so new jobs are held back for no longer than this. */
const drainMsMax = 30_000;

const jobs = globalSingleton("queueJobs", () => ({
  running: 0,
  /** Whether a job runs alone, or waits for the running ones in order to do so. */
  isReserved: false,
  waiters: new Set<() => void>(),
}));

export interface Slot extends Disposable {
  readonly isAlone: boolean;
}

/** Resolves when a job may start, or the signal has aborted. */
export async function untilUnreserved(signal: AbortSignal): Promise<void> {
  while (jobs.isReserved && !signal.aborted) await nextChange(signal);
}

/** Waits until a job may start. The slot is not alone if the running jobs take too long. Returns undefined if the signal aborts. */
export async function takeSlot(wantsIsolation: boolean, signal: AbortSignal): Promise<Slot | undefined> {
  while (jobs.isReserved && !signal.aborted) await nextChange(signal);
  if (signal.aborted) return undefined;
  if (wantsIsolation) {
    jobs.isReserved = true;
    const timeout = AbortSignal.timeout(drainMsMax);
    while (jobs.running > 0 && !signal.aborted && !timeout.aborted) await nextChange(signal, timeout);
    if (jobs.running > 0 || signal.aborted) update({ isReserved: false });
    if (signal.aborted) return undefined;
  }
  const isAlone = jobs.isReserved;
  jobs.running++;
  return {
    isAlone,
    [Symbol.dispose]: () => update({ running: jobs.running - 1, isReserved: jobs.isReserved && !isAlone }),
  };
}

function update(change: Partial<typeof jobs>): void {
  Object.assign(jobs, change);
  for (const wake of jobs.waiters) wake();
}

function nextChange(...signals: readonly AbortSignal[]): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      jobs.waiters.delete(wake);
      for (const unsubscribe of unsubscribes) unsubscribe();
      resolve();
    };
    jobs.waiters.add(wake);
    // No signal has aborted yet, so `wake` is not called at once.
    const unsubscribes = signals.map((signal) => onAbort(signal, wake));
  });
}
