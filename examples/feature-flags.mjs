/**
 * Feature flags that are evaluated in memory. A watch delivers each change to every process.
 *
 *   npx --no -- litecd                                              # terminal 1: start the server
 *   node feature-flags.mjs                                          # terminal 2: prints its port
 *   npx --no -- litectl put flags/dark-mode '{"percent":50}'        # enable the flag for a fixed half of the users
 *   curl 'http://127.0.0.1:PORT/?flag=dark-mode&user=alice'
 *
 * Requests never wait for the server. A cache holds all flags, and serves the last known values during an outage. If a flag is set
 * to invalid JSON, its previous value stays in effect.
 * Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import { createClient, json, optionsFromEnv } from "litecd";
import { createCache } from "litecd/cache";

/** The percentage of users who get the feature, from 0 to 100. @typedef {{ readonly percent: number }} Flag */

const client = createClient(optionsFromEnv());
/** @type {import("litecd").Codec<Flag>} */
const codec = json();
const flags = await createCache(client.namespace("flags/").as(codec), { all: true });

/** Hashes a user to a stable bucket from 0 to 99. Each flag has its own assignment. */
function bucket(/** @type {string} */ flag, /** @type {string} */ user) {
  return createHash("sha256").update(`${flag}/${user}`).digest().readUInt32BE() % 100;
}

const server = createServer((request, response) => {
  const { searchParams: query } = new URL(request.url ?? "/", "http://localhost");
  const flag = query.get("flag") ?? "";
  const isOn = bucket(flag, query.get("user") ?? "") < (flags.lastGood(flag)?.value.percent ?? 0);
  response.setHeader("x-flags-revision", String(flags.revision)).setHeader("x-flags-state", flags.state);
  response.end(isOn ? "on\n" : "off\n");
});
server.listen(0, "127.0.0.1", () => {
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  console.log(`listening on ${port}`);
});

await new Promise((resolve) => {
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, resolve);
});
server.close();
server.closeAllConnections();
await client.close();
