/** The in-process FIFO mutex. */
import { expect, it } from "vitest";
import { Mutex } from "../../../src/base/async/mutex.js";

it("runs work one at a time in order of arrival, and continues after a failure", async () => {
  const mutex = new Mutex();
  const events: string[] = [];
  const run = (name: string) =>
    mutex.run(async () => {
      events.push(`start ${name}`);
      await new Promise((resolve) => setImmediate(resolve));
      events.push(`end ${name}`);
      if (name === "b") throw new Error("failed");
    });
  const results = await Promise.allSettled(["a", "b", "c"].map(run));
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
  expect(events).toEqual(["start a", "end a", "start b", "end b", "start c", "end c"]);
});

it("passes the mutex to a waiter before another caller can take it", async () => {
  const mutex = new Mutex();
  const release = await mutex.take();
  const waiter = mutex.take();
  release();
  expect(mutex.tryTake()).toBeUndefined();
  (await waiter)();
  expect(mutex.tryTake()).toBeDefined();
});

it("removes a cancelled waiter from the queue, and ignores a cancellation after the wait", async () => {
  const mutex = new Mutex();
  const release = await mutex.take();
  const [early, late] = [new AbortController(), new AbortController()];
  const [first, cancelled, last] = [mutex.take(late.signal), mutex.take(early.signal), mutex.take()];
  early.abort();
  await expect(cancelled).rejects.toThrow("canceled");
  await expect(mutex.take(early.signal)).rejects.toThrow("canceled");
  release();
  late.abort();
  (await first)();
  (await last)();
  expect(mutex.tryTake()).toBeDefined();
});
