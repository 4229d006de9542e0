/** A process of queue.test.ts: it works on jobs and leads. As a careless leader would, it writes once more after its signal has aborted. */
import { setTimeout as sleep } from "node:timers/promises";
import { createQueue, runWhileLeading } from "../../dist/lib/concurrency.js";
import { createClient, op } from "../../dist/lib/index.js";

const client = createClient({ endpoints: process.argv[2] });
const options = { ttl: 2, onError: (error) => console.error(error.message) };

async function lead(leadership, signal) {
  console.error(`leading with token ${leadership.fencingToken}`);
  const write = () =>
    client.txn({ if: [leadership.guard()], then: [op.put("leader", String(leadership.fencingToken))] });
  while (!signal.aborted) await write().then(() => sleep(20));
  // Not awaited: this process campaigns again only after `lead` returns, and it may be the only one left to write a later token.
  writeLate(leadership.fencingToken, write).catch(options.onError);
}

/** Calls `write` once a later leader has written. That leader was elected only after the former leader's key was gone. */
async function writeLate(token, write) {
  while (BigInt((await client.get("leader"))?.value ?? 0) <= token) await sleep(20);
  console.log(`late write: ${(await write()).succeeded}`);
}

async function perform(job) {
  await sleep(50);
  await job.complete({ then: [op.put(`results/${job.data}/${job.fencingToken}`, String(job.attempt))] });
}

await Promise.all([
  runWhileLeading(client, "election", lead, { ...options, value: String(process.pid) }),
  createQueue(client, "jobs", { maxAttempts: Infinity, retryDelaySeconds: 0 }).work(perform, {
    ...options,
    concurrency: 3,
  }),
]);
