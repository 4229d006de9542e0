/** The size of V8's new space. Node 20 limits it by default; newer versions must be configured to. */
import { once } from "node:events";
import { Session } from "node:inspector/promises";
import { Worker } from "node:worker_threads";
import { beforeAll, expect, it } from "vitest";
import { boundNewSpace, newSpaceBytes, threadLimits } from "../../src/runtime/v8-new-space.js";

const mebibyte = 1024 * 1024;

/** Allocates objects that survive several collections. A worker runs the source of this function. */
async function allocate() {
  let living: unknown[] = [];
  for (let iteration = 0; iteration < 120; iteration += 1) {
    for (let n = 0; n < 20_000; n += 1) living.push({ n, more: [n] });
    if (iteration % 5 === 4) living = [];
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function workerNewSpaceBytes() {
  const source = `(${allocate.toString()})().then(() => require("node:worker_threads").parentPort.postMessage(
    require("node:v8").getHeapSpaceStatistics().find((space) => space.space_name === "new_space").space_size))`;
  const worker = new Worker(source, { eval: true, execArgv: [], resourceLimits: threadLimits });
  const [[bytes]] = await Promise.all([once(worker, "message"), once(worker, "exit")]);
  return bytes;
}

/** Collects garbage as V8 does when memory is low or the process is idle. */
async function reduceMemory() {
  const session = new Session();
  session.connect();
  await session.post("HeapProfiler.collectGarbage");
  session.disconnect();
}

beforeAll(boundNewSpace);

it("keeps the main thread's new space small, and lets it grow again after it has shrunk", async () => {
  await allocate();
  expect(newSpaceBytes()).toBeLessThanOrEqual(64 * mebibyte);
  await reduceMemory();
  expect(newSpaceBytes()).toBeLessThan(16 * mebibyte);
  await allocate();
  expect(newSpaceBytes()).toBeGreaterThanOrEqual(16 * mebibyte);
  expect(newSpaceBytes()).toBeLessThanOrEqual(64 * mebibyte);
});

it("gives a busy worker at least half the limit while the main thread is at the limit", async () => {
  await allocate();
  const bytes = await workerNewSpaceBytes();
  expect(bytes).toBeGreaterThanOrEqual(16 * mebibyte);
  expect(bytes).toBeLessThanOrEqual(32 * mebibyte);
});
