/**
 * A service registry with health checks. A service is registered, with its address and version, only while its health check passes. An
 * unhealthy service deregisters itself, and registers again when it recovers. A crashed service disappears when its 5 s lease expires.
 *
 *   npx --no -- litecd                               # terminal 1: start the server
 *   node service-registry.mjs serve shop 1.4.0       # other terminals: start several services; each prints its address
 *   node service-registry.mjs watch                  # list the services, then print every change
 *   node service-registry.mjs list                   # list the services once
 *   node service-registry.mjs call shop              # call the shop services round-robin until interrupted
 *   curl -X POST http://127.0.0.1:PORT/unhealthy     # make a service fail its health check; /healthy undoes this
 *
 * Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, isEtcdError, optionsFromEnv } from "litecd";
import { endpoints, register } from "litecd/discovery";

/** The metadata that a service registers with its address. @typedef {{ name: string, version: string }} ServiceInfo */

const [, , command, name = "", version = "1.0.0"] = process.argv;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const waitInterval = () => sleep(500, undefined, { signal: stopping.signal }).catch(() => undefined);
const client = createClient(optionsFromEnv());

/** Runs the service: an HTTP server on a free port, with a switch to make it unhealthy. */
async function serve() {
  let unhealthy = false;
  const server = createServer((request, response) => {
    if (request.method === "POST") unhealthy = request.url === "/unhealthy";
    const body = unhealthy ? "unhealthy\n" : `hello from ${name} ${version} (${process.pid})\n`;
    response.writeHead(unhealthy ? 503 : 200).end(body);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(undefined)));
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  console.log(`serving at http://127.0.0.1:${port}`);
  await registerWhileHealthy(`http://127.0.0.1:${port}`);
  server.close();
  server.closeAllConnections();
}

/** @param {string} address */
async function registerWhileHealthy(address) {
  /** @type {import("litecd/discovery").ServiceRegistration | undefined} */
  let registration;
  while (!stopping.signal.aborted) {
    const healthy = await isHealthy(address);
    const registered = registration !== undefined && !registration.signal.aborted;
    try {
      if (healthy && !registered) {
        // The client keeps the lease alive, and replaces it if it is lost during an outage.
        registration = await register(client, `services/${name}`, address, { ttl: 5, metadata: { name, version } });
        console.log("healthy: registered");
      } else if (!healthy && registered) {
        await registration?.close();
        console.log("unhealthy: deregistered");
      }
    } catch (error) {
      // If deregistration failed, the entry still expires after 5 s, because its lease is no longer renewed.
      console.error(`failed to update the registry: ${String(error)}`);
    }
    await waitInterval();
  }
  await registration?.close();
}

/** The health check. A timeout counts as a failure. A real check might also query a database. @param {string} address */
async function isHealthy(address) {
  try {
    return (await fetch(address, { signal: AbortSignal.timeout(1_000) })).ok;
  } catch {
    return false;
  }
}

/** Yields the endpoints of the named service, or of all services, now and after each change. */
const services = () => endpoints(client, name ? `services/${name}` : "services", { signal: stopping.signal });

/** @param {import("litecd/discovery").ServiceEndpoint} service */
function describe({ addr, metadata }) {
  const info = /** @type {ServiceInfo} */ (metadata);
  return `${info.name} ${info.version} at ${addr}`;
}

async function list() {
  for await (const instances of services()) {
    console.log(instances.map(describe).join("\n") || "no services are registered");
    break;
  }
}

async function watch() {
  /** @type {string[]} */
  let before = [];
  for await (const instances of services()) {
    const now = instances.map(describe);
    for (const entry of now) if (!before.includes(entry)) console.log(`+ ${entry}`);
    for (const entry of before) if (!now.includes(entry)) console.log(`- ${entry}`);
    before = now;
  }
}

/** Calls the service round-robin, with a list of endpoints that a watch keeps up to date. */
async function call() {
  /** @type {readonly import("litecd/discovery").ServiceEndpoint[]} */
  let known = [];
  const follow = async () => {
    for await (const instances of services()) known = instances;
  };
  const sendRequests = async () => {
    for (let round = 0; !stopping.signal.aborted; round += 1) {
      const service = known[round % known.length];
      // A crashed instance stays in the list until its lease expires, so a call can fail.
      const body = service && (await fetch(service.addr).then((response) => response.text(), String));
      console.log(body?.trimEnd() ?? `no ${name} instance is registered`);
      await waitInterval();
    }
  };
  await Promise.all([follow(), sendRequests()]);
}

const run = { serve, list, watch, call }[command ?? ""];
try {
  if (run !== undefined && (name !== "" || run === list || run === watch)) await run();
  else {
    console.error("expected a command: serve NAME [VERSION], call NAME, list [NAME] or watch [NAME]");
    process.exitCode = 2;
  }
} catch (error) {
  // "Aborted" means a normal shutdown by SIGINT or SIGTERM.
  if (!isEtcdError(error, "Aborted")) throw error;
} finally {
  await client.close();
}
