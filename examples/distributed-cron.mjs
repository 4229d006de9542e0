/**
 * A scheduled job that runs at most once per interval, however many machines run the scheduler.
 *
 *   npx --no -- litecd                        # terminal 1: start the server
 *   node distributed-cron.mjs 2               # other terminals: start several runners with an interval of 2 s
 *
 * Each tick of the schedule has a key. The process that creates the key runs the job, and the others skip that tick. A lease deletes
 * old keys. Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, isEtcdError, optionsFromEnv } from "litecd";

const [, , interval = "60"] = process.argv;
const intervalMs = Number(interval) * 1_000;
if (!(intervalMs > 0)) throw new TypeError(`invalid interval "${interval}": use a positive number of seconds`);
/** TTL of a tick's key. It must exceed the clock skew between the machines. */
const claimTtlSeconds = Math.ceil(intervalMs / 1_000) + 60;

const runnerId = `runner ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** Returns true for only one process per tick. */
async function claim(/** @type {number} */ tick) {
  const lease = await client.leases.grant(claimTtlSeconds, { keepAlive: false });
  try {
    await client.put(`cron/report/${tick}`, runnerId, { ifAbsent: true, lease, retry: "idempotent" });
    return true;
  } catch (error) {
    await lease.revoke();
    if (isEtcdError(error, "Conflict")) return false;
    throw error;
  }
}

for (let tick = Math.ceil(Date.now() / intervalMs); ; tick++) {
  await sleep(Math.max(0, tick * intervalMs - Date.now()), undefined, { signal: stopping.signal }).catch(
    () => undefined,
  );
  if (stopping.signal.aborted) break;
  try {
    if (await claim(tick)) console.log(`${runnerId}: tick ${tick}`);
  } catch (error) {
    // Another process may or may not have run the job. Continue with the next tick.
    console.error(`${runnerId}: tick ${tick} failed: ${String(error)}`);
  }
}
await client.close();
