/**
 * A job that runs on time, once, however many machines are told to run it.
 *
 *   npx --no -- litecd                        # in one terminal: the store
 *   node distributed-cron.mjs 2               # in others: every two seconds; start several
 *
 * Each beat of the clock has a key. The process that writes it first runs the job; all others see that it is there. The keys go
 * away with a lease. ETCDCTL_ENDPOINTS says where the store is, if not at 127.0.0.1:2379.
 */
import { setTimeout as pause } from "node:timers/promises";
import { createClient, isEtcdError, optionsFromEnv } from "litecd";

const [, , every = "60"] = process.argv;
const intervalMs = Number(every) * 1_000;
if (!(intervalMs > 0)) throw new TypeError(`"${every}" is no number of seconds`);
/** How long a beat is remembered: longer than clocks differ. */
const rememberedSeconds = Math.ceil(intervalMs / 1_000) + 60;

const me = `runner ${process.pid}`;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const client = createClient(optionsFromEnv());

/** True for one of all who ask. */
async function claim(/** @type {number} */ beat) {
  const lease = await client.leases.grant(rememberedSeconds, { keepAlive: false });
  try {
    await client.put(`cron/report/${beat}`, me, { ifAbsent: true, lease, retry: "idempotent" });
    return true;
  } catch (error) {
    await lease.revoke();
    if (isEtcdError(error, "Conflict")) return false;
    throw error;
  }
}

for (let beat = Math.ceil(Date.now() / intervalMs); ; beat++) {
  await pause(Math.max(0, beat * intervalMs - Date.now()), undefined, { signal: stopping.signal }).catch(
    () => undefined,
  );
  if (stopping.signal.aborted) break;
  try {
    if (await claim(beat)) console.log(`${me}: beat ${beat}`);
  } catch (error) {
    // Whether somebody runs it is open; the next beat comes.
    console.error(`${me}: beat ${beat} failed: ${String(error)}`);
  }
}
await client.close();
