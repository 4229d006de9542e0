/** The size of V8's new space. Node 20 limits it by default; newer versions must be configured to. */
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { expect, it } from "vitest";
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

it("keeps the new space of all threads small, and lets a worker's grow where V8 has its own limit", async () => {
  const firstBytes = await workerNewSpaceBytes();
  expect(firstBytes).toBeLessThanOrEqual(32 * mebibyte);
  boundNewSpace();
  await allocate();
  expect(newSpaceBytes()).toBeGreaterThan(0);
  expect(newSpaceBytes()).toBeLessThanOrEqual(64 * mebibyte);
  if (Number.parseInt(process.versions.node, 10) <= 22) expect(await workerNewSpaceBytes()).toBe(firstBytes);
});
