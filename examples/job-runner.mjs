/**
 * A job queue for any number of workers. Each job gets exactly one result, even if a worker or the cluster's leader crashes.
 *
 *   npx --no -- litecd --dev 3                       # terminal 1: start three members and print their process IDs
 *   export ETCDCTL_ENDPOINTS=…                       # other terminals: run the export command that litecd printed
 *   node job-runner.mjs work                         # start several workers
 *   node job-runner.mjs add job-{1..200}             # queue 200 jobs of 200 ms each
 *   node job-runner.mjs results
 *   npx --no -- litectl endpoint status -w table     # find the leader
 *   kill -9 PID                                      # kill the leader or a worker; no job is lost
 *
 * A worker claims a job with a lock. One transaction writes the result and removes the job from the queue. A lost response is
 * therefore harmless: either the transaction was applied, or the job is still queued and runs again.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { cmp, createClient, isEtcdError, op, optionsFromEnv } from "litecd";
import { tryLock } from "litecd/concurrency";

const [, , command = "", ...texts] = process.argv;
const workerId = `worker ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** Replace this with your own work. It must be idempotent, because a job runs again if its worker dies. */
async function perform(/** @type {string} */ text) {
  await sleep(200);
  return text.toUpperCase();
}

async function add() {
  await Promise.all(
    texts.map(async (text, index) => {
      const id = `${new Date().toISOString()}-${index}-${randomUUID()}`;
      // Retrying is safe: the comparisons prevent a duplicate, even if the job has already finished.
      while (!(await tryEnqueue(id, text))) await sleep(100);
      console.log(`queued: ${text}`);
    }),
  );
}

/** Queues the job unless it already exists. Returns false if the call should be retried. */
async function tryEnqueue(/** @type {string} */ id, /** @type {string} */ text) {
  const isNew = [cmp.absent(`jobs/queue/${id}`), cmp.absent(`results/${id}`)];
  try {
    await client.txn({ if: isNew, then: [op.put(`jobs/queue/${id}`, text)] }, { signal: stopping.signal });
    return true;
  } catch (error) {
    if (stopping.signal.aborted || !isEtcdError(error) || !error.retryable) throw error;
    console.error(`${error.code}, retrying: ${text}`);
    return false;
  }
}

async function work() {
  console.log(`${workerId} is ready`);
  while (!stopping.signal.aborted) {
    try {
      await workUnderLease();
    } catch (error) {
      if (stopping.signal.aborted) break;
      // Unfinished jobs are still in the queue, so it is safe to start over after any error.
      console.error(`${workerId}: ${String(error)}; retrying`);
      await sleep(100);
    }
  }
}

/** All of this worker's claims share one lease, so they expire within 3 s if the worker dies. */
async function workUnderLease() {
  const lease = await client.leases.grant(3);
  try {
    const signal = AbortSignal.any([lease.signal, stopping.signal]);
    // After any change, such as a new job or an expired claim, run jobs until no unclaimed job is left.
    for await (const step of client.follow({ prefix: "jobs/" }, { signal })) {
      if (step.kind === "delta" && step.events.length === 0) continue;
      while (!signal.aborted && (await runNextJob(lease)));
    }
  } finally {
    await lease.revoke();
  }
}

/** Claims and runs one job. Returns false if no job is available. @param {import("litecd").Lease} lease */
async function runNextJob(lease) {
  const queue = await client.list({ prefix: "jobs/queue/" }, { limit: 100, keysOnly: true });
  for (const { key } of queue.kvs) {
    const id = key.slice("jobs/queue/".length);
    const claim = await tryLock(client, `jobs/claims/${id}`, { lease });
    if (claim === undefined) continue;
    // Another worker may have finished the job between the list and the claim.
    const job = await client.get(key);
    if (job !== undefined) {
      console.log(`${workerId} started: ${job.value}`);
      // Record a failure as the result. Otherwise the job would be retried forever.
      const result = await perform(job.value).catch((error) => `failed: ${error}`);
      const { succeeded } = await client.txn({
        if: [claim.guard(), cmp.exists(key)],
        then: [op.delete(key), op.put(`results/${id}`, `${result} (${workerId})`)],
      });
      console.log(`${workerId} ${succeeded ? "finished" : "lost its claim"}: ${job.value}`);
    }
    await claim.release();
    return true;
  }
  return false;
}

async function results() {
  for await (const { value } of client.scan({ prefix: "results/" })) console.log(value);
  console.log(`${await client.count({ prefix: "jobs/queue/" })} pending`);
}

const run = { add, work, results }[command];
try {
  if (run !== undefined) await run();
  else {
    console.error("expected a command: add JOB…, work or results");
    process.exitCode = 2;
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
} finally {
  await client.close();
}
