/** A child process of increment.test.ts. After the parent's message, runs concurrent callers and sends back the values that they got. */
import { once } from "node:events";
import { createClient } from "../../../dist/src/client/index.js";

const [, , endpoints, key, callerCount, clientCount, rounds] = process.argv;
const clients = Array.from({ length: Number(clientCount) }, () => createClient({ endpoints, timeoutMs: 3_600_000 }));
await Promise.all(clients.map((client) => client.ready()));
process.send("ready");
await once(process, "message");

const values = [];
const callers = Array.from({ length: Number(callerCount) }, async (_, caller) => {
  const client = clients[caller % clients.length];
  for (let round = 0; round < Number(rounds); round++) values.push(await client.increment(key, 1, { ttl: 3600 }));
});
await Promise.all(callers);
await Promise.all(clients.map((client) => client.close()));
process.send(values, () => process.disconnect());
