/** Runs one instance of the mail service, with an HTTP port. */
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { createClient, isEtcdError, optionsFromEnv } from "litecd";
import { startService } from "./service.mjs";

const [, , port = "8080", zone = "a"] = process.argv;
const stop = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());
const client = createClient(optionsFromEnv());
const service = await startService(client, { addr: `127.0.0.1:${port}`, zone, signal: stop.signal });
createServer((request, response) => {
  json(request)
    .then((body) => service.send(request.url?.slice(1) ?? "", body))
    .then((isQueued) => response.writeHead(isQueued ? 202 : 429).end())
    .catch((error) => response.writeHead(isEtcdError(error) ? 503 : 400).end(`${error.message}\n`));
}).listen({ host: "127.0.0.1", port: Number(port), signal: stop.signal }, () => console.log(`listening on ${port}`));
await service.stopped;
await client.close();
