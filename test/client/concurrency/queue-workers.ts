/** Starts the workers of a queue for one test. */
import { expect, onTestFinished } from "vitest";
import type { Job, Queue, WorkOptions } from "../../../src/client/concurrency/index.js";

export const soon = { timeout: 30_000, interval: 20 };
export const numbers = (count: number) => Array.from({ length: count }, (_, at) => at);

/** Runs workers until `stop` or the end of the test. */
export function start<T>(queue: Pick<Queue<T>, "work">, handler: (job: Job<T>) => unknown, options: WorkOptions = {}) {
  const stopping = new AbortController();
  const errors: Error[] = [];
  const onError = (error: Error) => errors.push(error);
  const running = queue.work(handler, { signal: stopping.signal, graceSeconds: 0, onError, ...options });
  const stop = () => (stopping.abort(), running);
  onTestFinished(stop);
  return { errors, stop, running };
}

export const counts = (some: Partial<Record<"waiting" | "delayed" | "running" | "dead", number>> = {}) => {
  const { waiting = 0, delayed = 0, running = 0, dead = 0 } = some;
  return { pending: waiting + delayed + running, waiting, delayed, running, dead };
};

export const drained = (queue: Pick<Queue<unknown>, "size">, dead = 0) =>
  expect.poll(() => queue.size(), soon).toEqual(counts({ dead }));
