/**
 * The redirect server for shareable links. Each console listens on a different port, so a shared link points to a well-known port on
 * localhost instead. This server listens on the well-known port. It redirects whoever opens the link to their own console.
 *
 * For security, the page itself is not served on the well-known port. All pages on one port share browser storage, and another local user
 * may have served a page on that port before.
 */
import { createServer } from "node:http";

/** Interval between attempts to bind the port while another console holds it. */
const retryMs = 3_000;

/** Redirects requests on `port` to `page` until disposed. If the port is in use, keeps retrying until it is free. */
export function startRedirectServer(port: number, page: string): Disposable {
  const server = createServer((request, response) => {
    // Forward only the `context` query parameter. The key name is in the URL fragment, which browsers preserve across a redirect.
    const [, query = ""] = /^[^?]*(\?context=[\w.-]+)$/.exec(request.url ?? "") ?? [];
    response.writeHead(307, { location: page + query, "cache-control": "no-store", connection: "close" }).end();
  });
  let retry: NodeJS.Timeout | undefined;
  let isDisposed = false;
  const listen = (): void => void server.listen(port, "127.0.0.1");
  const close = (): void => {
    server.close();
    server.closeAllConnections();
  };
  server.on("error", () => {
    if (!isDisposed) retry = setTimeout(listen, retryMs);
  });
  server.on("listening", () => {
    if (isDisposed) close();
  });
  listen();
  return {
    [Symbol.dispose]: () => {
      isDisposed = true;
      clearTimeout(retry);
      close();
    },
  };
}
