/**
 * A worker with leader election and failover. The leader maintains the sum of all orders, and the other processes stand by.
 *
 *   npx --no -- litecd                        # terminal 1: start the server
 *   node leader-elected-worker.mjs            # other terminals: start several workers, then stop the leader
 *   npx --no -- litectl put orders/1 20       # add an order, which changes the sum
 *   npx --no -- litectl get report/sum
 *
 * The transaction that writes the sum succeeds only while this process is the leader. A process that lost its leadership while it was
 * paused therefore writes nothing. Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, op, optionsFromEnv } from "litecd";
import { campaign } from "litecd/concurrency";

const workerId = `worker ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** Updates the sum until leadership is lost or the process stops. @param {import("litecd/concurrency").Leadership} leadership */
async function work(leadership) {
  const signal = AbortSignal.any([leadership.signal, stopping.signal]);
  /** @type {Map<string, number>} */
  let orders = new Map();
  for await (const step of client.follow({ prefix: "orders/" }, { signal })) {
    if (step.kind === "snapshot") orders = new Map([...step.kvs].map(([key, { value }]) => [key, Number(value)]));
    else {
      for (const event of step.events) {
        if (event.type === "put") orders.set(event.kv.key, Number(event.kv.value));
        else orders.delete(event.key);
      }
    }
    const sum = [...orders.values()].reduce((total, amount) => total + amount, 0);
    const { succeeded } = await client.txn({ if: [leadership.guard()], then: [op.put("report/sum", String(sum))] });
    if (succeeded) console.log(`${workerId}: the sum is ${sum}`);
  }
}

/** Campaigns, and then works as the leader. Rejects when the leadership ends. */
async function lead() {
  const leadership = await campaign(client, "elections/worker", workerId, { ttl: 5, signal: stopping.signal });
  try {
    console.log(`${workerId} is the leader`);
    await work(leadership);
  } finally {
    await leadership.release();
  }
}

console.log(`${workerId} is on standby`);
while (!stopping.signal.aborted) {
  try {
    await lead();
  } catch (error) {
    if (stopping.signal.aborted) break;
    console.error(`${workerId}: ${String(error)}; retrying`);
    await sleep(100);
  }
}
await client.close();
console.log(`${workerId} has stopped`);
