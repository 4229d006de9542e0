/**
 * A registry of services: who is there, where, and in which version. A service stands in it only while its own health check
 * passes: one that falls ill leaves at once, one that dies within five seconds, and one that recovers is back.
 *
 *   npx --no -- litecd                               # in one terminal: the store
 *   node service-registry.mjs serve shop 1.4.0       # in another: a service, which says its address; start several
 *   node service-registry.mjs watch                  # in a third: who is there, and then who comes and goes
 *   node service-registry.mjs list                   # who is there
 *   node service-registry.mjs call shop              # calls all shops in turn, for as long as it runs
 *   curl -X POST http://127.0.0.1:PORT/ill           # makes a service ill; /well cures it
 *
 * ETCDCTL_ENDPOINTS says where the store is, if not at 127.0.0.1:2379.
 */
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { createClient, isEtcdError, optionsFromEnv } from "litecd";
import { endpoints, register } from "litecd/discovery";

/** What a service says of itself, beside its address. @typedef {{ name: string, version: string }} About */

const [, , command, name = "", version = "1.0.0"] = process.argv;
const stopping = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => stopping.abort());
const untilNextRound = () => pause(500, undefined, { signal: stopping.signal }).catch(() => undefined);
const client = createClient(optionsFromEnv());

/** The service: an HTTP server on a free port that can be made ill. */
async function serve() {
  let ill = false;
  const server = createServer((request, response) => {
    if (request.method === "POST") ill = request.url === "/ill";
    response.writeHead(ill ? 503 : 200).end(ill ? "I am ill\n" : `hello from ${name} ${version} (${process.pid})\n`);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(undefined)));
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  console.log(`serving at http://127.0.0.1:${port}`);
  await registerWhileWell(`http://127.0.0.1:${port}`);
  server.close();
  server.closeAllConnections();
}

/** @param {string} address */
async function registerWhileWell(address) {
  /** @type {import("litecd/discovery").ServiceRegistration | undefined} */
  let registration;
  while (!stopping.signal.aborted) {
    const well = await isWell(address);
    const registered = registration !== undefined && !registration.signal.aborted;
    try {
      if (well && !registered) {
        // Its lease is renewed from here on, and replaced if it is lost in an outage.
        registration = await register(client, `services/${name}`, address, { ttl: 5, metadata: { name, version } });
        console.log("well: registered");
      } else if (!well && registered) {
        await registration?.close();
        console.log("ill: withdrawn");
      }
    } catch (error) {
      // Withdrawn or not, an entry that nobody renews is gone after five seconds.
      console.error(`the registry did not answer: ${String(error)}`);
    }
    await untilNextRound();
  }
  await registration?.close();
}

/** The health check. Yours may ask a database, too; one that hangs has failed. @param {string} address */
async function isWell(address) {
  try {
    return (await fetch(address, { signal: AbortSignal.timeout(1_000) })).ok;
  } catch {
    return false;
  }
}

/** All services, or those of the name that was given: at once, and again after each change. */
const services = () => endpoints(client, name ? `services/${name}` : "services", { signal: stopping.signal });

/** @param {import("litecd/discovery").ServiceEndpoint} service */
function describe({ addr, metadata }) {
  const about = /** @type {About} */ (metadata);
  return `${about.name} ${about.version} at ${addr}`;
}

async function list() {
  for await (const present of services()) {
    console.log(present.map(describe).join("\n") || "nobody is there");
    break;
  }
}

async function watch() {
  /** @type {string[]} */
  let before = [];
  for await (const present of services()) {
    const now = present.map(describe);
    for (const one of now) if (!before.includes(one)) console.log(`+ ${one}`);
    for (const one of before) if (!now.includes(one)) console.log(`- ${one}`);
    before = now;
  }
}

/** A client that always knows whom it can call. */
async function call() {
  /** @type {readonly import("litecd/discovery").ServiceEndpoint[]} */
  let known = [];
  const follow = async () => {
    for await (const present of services()) known = present;
  };
  const ask = async () => {
    for (let turn = 0; !stopping.signal.aborted; turn += 1) {
      const service = known[turn % known.length];
      // One that has just died may be in the list for a moment: the next call goes to another.
      const answer = service && (await fetch(service.addr).then((response) => response.text(), String));
      console.log(answer?.trimEnd() ?? `no ${name} is there`);
      await untilNextRound();
    }
  };
  await Promise.all([follow(), ask()]);
}

const run = { serve, list, watch, call }[command ?? ""];
try {
  if (run !== undefined && (name !== "" || run === list || run === watch)) await run();
  else {
    console.error("say what to do: serve NAME [VERSION], call NAME, list [NAME], or watch [NAME]");
    process.exitCode = 2;
  }
} catch (error) {
  // What was stopped by a signal has ended as it should.
  if (!isEtcdError(error, "Aborted")) throw error;
} finally {
  await client.close();
}
