/** Which lists may wait for the range thread. */
import { expect, it } from "vitest";
import { WorkerSlices } from "../../../src/server/api/range/worker-slices.js";
import { ManualClock } from "../../serving/grpc/harness.js";

function setUp() {
  const clock = new ManualClock();
  const slices = new WorkerSlices(clock);
  const queue: { readonly remote: string; readonly done: (result: object) => void }[] = [];
  const readTimes: number[] = [];
  const read = (remote: string) => {
    const rangeOnWorker = (_request: unknown, _position: unknown, done: () => void) => queue.push({ remote, done }) > 0;
    const context = { remote, metadata: new Map(), account: { addReadTime: (ms: number) => readTimes.push(ms) } };
    return slices.read({ deps: { replica: { state: { rangeOnWorker } } }, context } as never, {} as never, {} as never);
  };
  const finish = (bytes: number) => {
    clock.advance(10);
    queue.shift()?.done({ more: false, pairs: new Uint8Array(bytes) });
  };
  return { clock, queue, readTimes, read, finish };
}

it.each([
  [100, "a b", [10, 10, 10]],
  [2 ** 20, "a", [10, 10]],
])(
  "after a slice of %d bytes, the thread queues the lists of %s, and charges none for its wait",
  async (bytes, expected, times) => {
    const { queue, readTimes, read, finish } = setUp();
    const reads = [read("a"), read("a")];
    finish(bytes);
    reads.push(read("b"));
    expect(queue.map(({ remote }) => remote).join(" ")).toBe(expected);
    while (queue.length > 0) finish(bytes);
    await Promise.all(reads);
    expect(readTimes).toEqual(times);
  },
);

it.each([
  [900, 4],
  [1000, 8],
])("%d ms after a large slice and a small one, the thread is offered %d of 8 lists", (laterMs, offered) => {
  const { clock, queue, read, finish } = setUp();
  for (const bytes of [2 ** 20, 100]) {
    void read("a");
    finish(bytes);
  }
  clock.advance(laterMs);
  for (let n = 0; n < 8; n++) void read("a");
  expect(queue).toHaveLength(offered);
});
