/**
 * A queue of jobs for any number of workers. Each job has one result in the end, also if workers die in the middle of their
 * work, or the leader of the cluster does.
 *
 *   npx --no -- litecd --dev 3                       # in one terminal: three members, which say their process numbers
 *   export ETCDCTL_ENDPOINTS=…                       # in all others: the line that it printed
 *   node job-runner.mjs work                         # a worker; start several
 *   node job-runner.mjs add job-{1..200}             # jobs; these are work for some twenty seconds
 *   node job-runner.mjs results
 *   npx --no -- litectl endpoint status -w table     # which of the members leads
 *   kill -9 PROCESS                                  # of that member, or of a worker: nothing is lost
 *
 * A worker claims a job with a lock, and its result is written in the same transaction that takes the job from the queue. If an
 * answer of the store is lost, nobody has to guess: either the job has left the queue, or somebody does it again.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";
import { cmp, createClient, isEtcdError, op, optionsFromEnv } from "litecd";
import { tryLock } from "litecd/concurrency";

const [, , command = "", ...texts] = process.argv;
const me = `worker ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** The work itself; put yours here. If a worker dies the job is begun again, so it must do no harm to do it twice. */
async function perform(/** @type {string} */ text) {
  await pause(200);
  return text.toUpperCase();
}

async function add() {
  await Promise.all(
    texts.map(async (text, at) => {
      const id = `${new Date().toISOString()}-${at}-${randomUUID()}`;
      // Until there is an answer. It can be sent twice: the guards let a job in once, even if it is done by then.
      while (!(await isQueued(id, text))) await pause(100);
      console.log(`queued: ${text}`);
    }),
  );
}

/** False if that is unknown. */
async function isQueued(/** @type {string} */ id, /** @type {string} */ text) {
  const isNew = [cmp.absent(`jobs/queue/${id}`), cmp.absent(`results/${id}`)];
  try {
    await client.txn({ if: isNew, then: [op.put(`jobs/queue/${id}`, text)] }, { signal: stopping.signal });
    return true;
  } catch (error) {
    if (stopping.signal.aborted || !isEtcdError(error) || !error.retryable) throw error;
    console.error(`${error.code}, once more: ${text}`);
    return false;
  }
}

async function work() {
  console.log(`${me} is ready`);
  while (!stopping.signal.aborted) {
    try {
      await workUnderLease();
    } catch (error) {
      if (stopping.signal.aborted) break;
      // Whatever it was, the queue knows what is left to do.
      console.error(`${me}: ${String(error)}; once more`);
      await pause(100);
    }
  }
}

/** All claims of this worker are bound to its lease: if it dies, they go after three seconds. */
async function workUnderLease() {
  const lease = await client.leases.grant(3);
  try {
    const signal = AbortSignal.any([lease.signal, stopping.signal]);
    // Whatever changes, a new job or the claim of a worker that died: take jobs until none is free.
    for await (const step of client.follow({ prefix: "jobs/" }, { signal })) {
      if (step.kind === "delta" && step.events.length === 0) continue;
      while (!signal.aborted && (await doNext(lease)));
    }
  } finally {
    await lease.revoke();
  }
}

/** False if there is nothing to do. @param {import("litecd").Lease} lease */
async function doNext(lease) {
  const queue = await client.list({ prefix: "jobs/queue/" }, { limit: 100, keysOnly: true });
  for (const { key } of queue.kvs) {
    const id = key.slice("jobs/queue/".length);
    const claim = await tryLock(client, `jobs/claims/${id}`, { lease });
    if (claim === undefined) continue;
    // Somebody may have done it between the list and the claim.
    const job = await client.get(key);
    if (job !== undefined) {
      console.log(`${me} begins: ${job.value}`);
      // A job that fails has that as its result, or it would be begun for ever.
      const result = await perform(job.value).catch((error) => `failed: ${error}`);
      const { succeeded } = await client.txn({
        if: [claim.guard(), cmp.exists(key)],
        then: [op.delete(key), op.put(`results/${id}`, `${result} (${me})`)],
      });
      console.log(`${me} ${succeeded ? "did" : "was too late for"}: ${job.value}`);
    }
    await claim.release();
    return true;
  }
  return false;
}

async function results() {
  for await (const { value } of client.scan({ prefix: "results/" })) console.log(value);
  console.log(`${await client.count({ prefix: "jobs/queue/" })} to do`);
}

const run = { add, work, results }[command];
try {
  if (run !== undefined) await run();
  else {
    console.error("say what to do: add JOB…, work, or results");
    process.exitCode = 2;
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
} finally {
  await client.close();
}
