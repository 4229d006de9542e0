/**
 * Work that only one process may do, and another one goes on with: the leader keeps the sum of all orders, the others stand by.
 *
 *   npx --no -- litecd                        # in one terminal: the store
 *   node leader-elected-worker.mjs            # in others; start several, and stop the one that leads
 *   npx --no -- litectl put orders/1 20       # orders, which change the sum
 *   npx --no -- litectl get report/sum
 *
 * The sum is written in a transaction that only succeeds while this process still leads: one that was suspended, and wakes up
 * deposed, writes nothing. ETCDCTL_ENDPOINTS says where the store is, if not at 127.0.0.1:2379.
 */
import { setTimeout as pause } from "node:timers/promises";
import { createClient, op, optionsFromEnv } from "litecd";
import { campaign } from "litecd/concurrency";

const me = `worker ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** Works until this process stops leading, or stops. @param {import("litecd/concurrency").Leadership} leadership */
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
    const sum = [...orders.values()].reduce((before, amount) => before + amount, 0);
    const { succeeded } = await client.txn({ if: [leadership.guard()], then: [op.put("report/sum", String(sum))] });
    if (succeeded) console.log(`${me}: the sum is ${sum}`);
  }
}

/** Waits until this process leads, and works; rejects when that ends. */
async function lead() {
  const leadership = await campaign(client, "elections/worker", me, { ttl: 5, signal: stopping.signal });
  try {
    console.log(`${me} leads`);
    await work(leadership);
  } finally {
    await leadership.release();
  }
}

console.log(`${me} stands by`);
while (!stopping.signal.aborted) {
  try {
    await lead();
  } catch (error) {
    if (stopping.signal.aborted) break;
    console.error(`${me}: ${String(error)}; once more`);
    await pause(100);
  }
}
await client.close();
console.log(`${me} has resigned`);
