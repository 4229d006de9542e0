/**
 * Feature flags that are decided in memory, and changed everywhere within milliseconds.
 *
 *   npx --no -- litecd                                              # in one terminal: the store
 *   node feature-flags.mjs                                          # in another; prints its port
 *   npx --no -- litectl put flags/dark-mode '{"percent":50}'        # on for half of the users, always the same half
 *   curl 'http://127.0.0.1:PORT/?flag=dark-mode&user=alice'
 *
 * No request waits for the store: a cache holds all flags, and goes on with what it has while the store is away.
 * ETCDCTL_ENDPOINTS says where it is, if not at 127.0.0.1:2379.
 */
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import { createClient, json, optionsFromEnv } from "litecd";
import { createCache } from "litecd/cache";

/** Of the users it is on for: 0 is nobody, 100 everybody. @typedef {{ readonly percent: number }} Flag */

const client = createClient(optionsFromEnv());
/** @type {import("litecd").Codec<Flag>} */
const codec = json();
const flags = await createCache(client.namespace("flags/").as(codec), { all: true });

/** A user's place among all users, from 0 to 99: different for each flag, the same each time. */
function place(/** @type {string} */ flag, /** @type {string} */ user) {
  return createHash("sha256").update(`${flag}/${user}`).digest().readUInt32BE() % 100;
}

const server = createServer((request, response) => {
  const { searchParams: asked } = new URL(request.url ?? "/", "http://here");
  const flag = asked.get("flag") ?? "";
  const isOn = place(flag, asked.get("user") ?? "") < (flags.peek(flag)?.value.percent ?? 0);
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
