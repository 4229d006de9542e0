/**
 * A fixed-window rate limiter. Several HTTP servers share one request limit per caller.
 *
 *   npx --no -- litecd                        # terminal 1: start the server
 *   node rate-limiter.mjs 5 10                # other terminals: allow 5 requests per 10 s; each process prints its port
 *   curl -i 'http://127.0.0.1:PORT/?caller=alice'
 *
 * Each caller has one counter. A caller's first request creates the counter with a TTL, which starts the window. Later requests do not
 * extend the TTL. Every request gets a different count, so exactly `limit` requests pass, however many arrive at once.
 * Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { createServer } from "node:http";
import { createClient, optionsFromEnv } from "litecd";

const [, , limitText = "5", windowText = "10"] = process.argv;
const limit = Number(limitText);
const windowSeconds = Number(windowText);
if (![limit, windowSeconds].every((number) => Number.isInteger(number) && number > 0)) {
  throw new TypeError("expected a limit and a window in whole seconds, such as 5 10");
}
const client = createClient(optionsFromEnv());

const server = createServer((request, response) => {
  const caller = new URLSearchParams(request.url?.split("?")[1]).get("caller") ?? "anonymous";
  client.increment(`limits/${caller}`, 1, { ttl: windowSeconds }).then(
    (count) => (count <= limit ? response.end("welcome\n") : response.writeHead(429).end("too many requests\n")),
    // Fail closed. Admitting a request that could not be counted would let a caller exceed the limit by overloading the cluster.
    (error) => {
      console.error(String(error));
      response.writeHead(503).end("the rate limiter is unavailable\n");
    },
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
