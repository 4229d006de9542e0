/**
 * Links that are good on every machine. Each console has a port of its own, so links name one that is the same for all, where the browser
 * is sent on to the console of whoever follows them. The page itself is not served there: a browser trusts a port with what it has kept
 * for it, and anybody on the machine may have had this one before.
 */
import { createServer } from "node:http";

/** So often it is tried whether another console has given the port up. */
const retryMs = 3_000;

/** Leads from the port to the page until it is disposed of, as soon as no other program has the port. */
export function putUpSignpost(port: number, page: string): Disposable {
  const server = createServer((request, response) => {
    // Browsers keep what stands behind the #, which is the key.
    const [, query = ""] = /^[^?]*(\?context=[\w.-]+)$/.exec(request.url ?? "") ?? [];
    response.writeHead(307, { location: page + query, "cache-control": "no-store", connection: "close" }).end();
  });
  let retry: NodeJS.Timeout | undefined;
  let isDown = false;
  const listen = (): void => void server.listen(port, "127.0.0.1");
  const close = (): void => {
    server.close();
    server.closeAllConnections();
  };
  server.on("error", () => {
    if (!isDown) retry = setTimeout(listen, retryMs);
  });
  server.on("listening", () => {
    if (isDown) close();
  });
  listen();
  return {
    [Symbol.dispose]: () => {
      isDown = true;
      clearTimeout(retry);
      close();
    },
  };
}
