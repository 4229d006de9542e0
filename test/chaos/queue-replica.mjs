/** A process of queue-deploys.test.ts, with a clock that is off. It works on jobs and runs a schedule until SIGTERM. */
import { setTimeout as sleep } from "node:timers/promises";
import { createQueue } from "../../dist/lib/concurrency.js";
import { createClient, op } from "../../dist/lib/index.js";

const [, , endpoints, skewMs] = process.argv;
const realNow = Date.now;
Date.now = () => realNow() + Number(skewMs);

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
const client = createClient({ endpoints });
const options = { signal: stop.signal, onError: (error) => console.error(error.message) };

async function perform(job) {
  await sleep(job.data === "poison" ? 50 : 150);
  if (job.data === "poison") process.kill(process.pid, "SIGKILL");
  if (job.data === "flaky" && job.attempt === 1) throw new Error("the first attempt fails");
  await job.complete({ then: [op.put(`results/${job.id}/${job.fencingToken}`, "")] });
}

const [jobs, ticks] = ["jobs", "ticks"].map((name) =>
  createQueue(client, name, { maxAttempts: 2, retryDelaySeconds: 0.2 }),
);
console.log("started");
await Promise.all([
  ...[jobs, ticks].map((queue) => queue.work(perform, { ...options, ttl: 4, concurrency: 3 })),
  ticks.schedule("tick", "tick", { ...options, everySeconds: 1 }),
]);
await client.close();
