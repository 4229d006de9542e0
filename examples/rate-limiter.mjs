/**
 * A limit that many servers keep together: so many requests of one caller in each window of time, whichever server is asked.
 *
 *   npx --no -- litecd                        # in one terminal: the store
 *   node rate-limiter.mjs 5 10                # in another: five requests in ten seconds; start several, they print their ports
 *   curl -i 'http://127.0.0.1:PORT/?caller=alice'
 *
 * The count of a window is the version of its key: each put adds one, and only happens below the limit. The key's lease
 * ends with the window. ETCDCTL_ENDPOINTS says where the store is, if not at 127.0.0.1:2379.
 */
import { createServer } from "node:http";
import { cmp, createClient, op, optionsFromEnv } from "litecd";

const [, , limitText = "5", windowText = "10"] = process.argv;
const limit = Number(limitText);
const windowSeconds = Number(windowText);
if (!(limit > 0 && windowSeconds > 0)) throw new TypeError("say how many requests in how many seconds, such as 5 10");
const client = createClient(optionsFromEnv());

/** One lease a window, for all its callers. @type {Promise<import("litecd").Lease>} */
let lease;
let leaseWindow = 0;

/** Whether the caller may go on; each time this is true counts. */
async function admit(/** @type {string} */ caller) {
  const window = Math.floor(Date.now() / 1_000 / windowSeconds);
  if (leaseWindow !== window) {
    leaseWindow = window;
    lease = client.leases.grant(Math.ceil(windowSeconds) + 5, { keepAlive: false });
    // The next request asks for another one.
    lease.catch(() => (leaseWindow = 0));
  }
  const key = `limits/${caller}/${window}`;
  const { succeeded } = await client.txn({
    if: [cmp.version(key).less(limit)],
    then: [op.put(key, "", { lease: await lease })],
  });
  return succeeded;
}

const server = createServer((request, response) => {
  const caller = new URL(request.url ?? "/", "http://here").searchParams.get("caller") ?? "anonymous";
  admit(caller).then(
    (admitted) => response.writeHead(admitted ? 200 : 429).end(admitted ? "welcome\n" : "too many requests\n"),
    // Without the store nobody can say how many there were: let them in rather than stand still.
    (error) => response.writeHead(200, { "x-limiter": String(error) }).end("welcome\n"),
  );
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
