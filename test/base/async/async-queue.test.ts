/** Tests the queue behind the SDK's status events, keep-alive responses and cache subscriptions. */
import { describe, expect, it } from "vitest";
import { AsyncQueue } from "../../../src/base/async/async-queue.js";

async function all<T extends object | number>(queue: AsyncQueue<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of queue) items.push(item);
  return items;
}

describe("an async queue", () => {
  it("delivers items to a waiting reader until it is ended", async () => {
    const queue = new AsyncQueue<number>(9);
    const reading = all(queue);
    for (const item of [1, 2]) {
      queue.push(item);
      await Promise.resolve();
    }
    queue.push(3);
    queue.end();
    queue.push(4);
    expect(await reading).toEqual([1, 2, 3]);
  });

  it("delivers buffered items and then the first failure, ignoring anything later", async () => {
    const queue = new AsyncQueue<number>(9);
    queue.push(1);
    queue.fail(new Error("first"));
    queue.fail(new Error("second"));
    queue.end();
    const iterator = queue[Symbol.asyncIterator]();
    expect(await iterator.next()).toEqual({ done: false, value: 1 });
    await expect(iterator.next()).rejects.toThrow("first");
  });

  it("drops the oldest items when it is full", async () => {
    const queue = new AsyncQueue<number>(3);
    for (let item = 1; item <= 5; item++) queue.push(item);
    queue.end();
    expect(await all(queue)).toEqual([3, 4, 5]);
  });

  it("ends a pending read and notifies its owner once when the reader stops", async () => {
    let ends = 0;
    const queue = new AsyncQueue<number>(3, () => ends++);
    const pending = queue.next();
    await queue.return();
    queue.end();
    expect([await pending, ends]).toEqual([{ done: true, value: undefined }, 1]);
  });
});
