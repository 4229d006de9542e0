/**
 * A fixed-window rate limiter. Several HTTP servers share one request limit per caller.
 *
 *   npx --no -- litecd                        # terminal 1: start the server
 *   node rate-limiter.mjs 5 10                # other terminals: allow 5 requests per 10 s; each process prints its port
 *   curl -i 'http://127.0.0.1:PORT/?caller=alice'
 *
 * Each caller has one key per window, and the key's version is the request count. A transaction puts the key only while the version is
 * below the limit. A lease deletes the key shortly after the window ends.
 * Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { createServer } from "node:http";
import { cmp, createClient, op, optionsFromEnv } from "litecd";

const [, , limitText = "5", windowText = "10"] = process.argv;
const limit = Number(limitText);
const windowSeconds = Number(windowText);
if (!(limit > 0 && windowSeconds > 0)) throw new TypeError("expected a limit and a window in seconds, such as 5 10");
const client = createClient(optionsFromEnv());

/** The lease of the current window, shared by all callers. @type {Promise<import("litecd").Lease>} */
let lease;
let leaseWindow = 0;

/** Counts the request and returns true, or returns false if the caller has reached the limit. */
async function admit(/** @type {string} */ caller) {
  const window = Math.floor(Date.now() / 1_000 / windowSeconds);
  if (leaseWindow !== window) {
    leaseWindow = window;
    lease = client.leases.grant(Math.ceil(windowSeconds) + 5, { keepAlive: false });
    // If the grant fails, the next request tries again.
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
  const caller = new URL(request.url ?? "/", "http://localhost").searchParams.get("caller") ?? "anonymous";
  admit(caller).then(
    (admitted) => response.writeHead(admitted ? 200 : 429).end(admitted ? "welcome\n" : "too many requests\n"),
    // Fail open: allow the request if the cluster is unavailable.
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
