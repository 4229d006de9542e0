/**
 * The console's HTTP server. It listens on loopback and serves the page's static files and its JSON API.
 *
 * Any local program and any web page can send requests to this port. The Host and Origin headers must therefore match the console, and API
 * requests must carry a random secret in a header. The secret is not a cookie, because browsers send cookies to all ports of a host.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { InputError } from "../../base/go/go-formats.js";
import { packageFolder } from "../../base/package-folder.js";
import type { Clusters } from "./cluster-connections.js";
import type { Download } from "./handlers/downloads.js";
import { describeError, isOutage } from "./request-context.js";

export interface Console extends AsyncDisposable {
  /** URL of the page, with a trailing slash. */
  readonly page: string;
  /** The random token that authenticates API requests. The page receives it in the URL fragment, which browsers do not send to servers. */
  readonly secret: string;
}

export interface ServeOptions {
  /** 0 selects a free port. */
  readonly port: number;
  /** Public URL behind a reverse proxy, with a trailing slash. Undefined without a proxy. */
  readonly url: URL | undefined;
}

/** Resolves when the server is listening. Rejects if the port is in use. */
export async function serveConsole(clusters: Clusters, { port, url }: ServeOptions): Promise<Console> {
  const secret = randomBytes(24).toString("base64url");
  const files = pageFiles();
  const server = createServer((request, response) => {
    void handleRequest(request, response, { secret, clusters, files, url });
  });
  server.listen(port, "127.0.0.1");
  await once(server, "listening");
  const page = url?.href ?? `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  return { page, secret, [Symbol.asyncDispose]: () => closeServer(server) };
}

async function closeServer(server: Server): Promise<void> {
  const isClosed = once(server, "close");
  server.close();
  server.closeAllConnections();
  await isClosed;
}

interface File {
  readonly type: string;
  readonly content: Buffer;
}

const types: Readonly<Record<string, string>> = {
  ".css": "text/css; charset=utf-8",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".woff2": "font/woff2",
};

/** Loads the built files of the page, keyed by URL path. */
function pageFiles(): ReadonlyMap<string, File> {
  const folder = join(packageFolder(), "dist/console");
  const names = readdirSync(folder).filter((name) => types[extname(name)] !== undefined);
  return new Map(
    names.map((name) => {
      const type = types[extname(name)] ?? "";
      return [name === "index.html" ? "/" : `/${name}`, { type, content: readFileSync(join(folder, name)) }];
    }),
  );
}

const secretHeader = "x-litectl-secret";
const contextHeader = "x-litectl-context";
const behindProxy =
  "If you use a proxy, start litectl console with --url set to the address in the browser's address bar.";

/** Returns the reason for rejecting a request, or undefined if it is allowed. Static files need no secret. */
function rejectionReason(request: IncomingMessage, { secret, url }: Site): string | undefined {
  const { host = "", origin, [secretHeader]: given } = request.headers;
  // Checking the Host header prevents DNS rebinding. Some proxies send the host without its port.
  const isOurs =
    /^(?:localhost|127\.0\.0\.1|\[::1\])(?::\d+)?$/.test(host) || host === url?.host || host === url?.hostname;
  if (!isOurs) return `Invalid Host header. ${behindProxy}`;
  const isSameOrigin = origin === undefined || origin === `http://${host}` || origin === url?.origin;
  if (!isSameOrigin) return `Cross-origin requests are not allowed. ${behindProxy}`;
  const { "sec-fetch-site": site, "sec-fetch-dest": destination } = request.headers;
  const isNavigation = destination === "document" && request.method === "GET";
  if ((site === "cross-site" || site === "same-site") && !isNavigation) return "cross-site requests are not allowed";
  if (request.method === "GET" || isSame(String(given), secret)) return undefined;
  return "the console's secret token is missing or wrong: open the full URL that 'litectl console' printed";
}

function isSame(given: string, secret: string): boolean {
  const [one, other] = [Buffer.from(given), Buffer.from(secret)];
  return one.length === other.length && timingSafeEqual(one, other);
}

/** Sets the security headers of every response: no external resources or scripts, no framing, and no caching. */
function setSecurityHeaders(response: ServerResponse, nonce: string): void {
  const policy = [
    "default-src 'none'",
    "script-src 'self'",
    // The page's code editor creates style elements at run time, so they need a nonce.
    `style-src 'self' 'nonce-${nonce}'`,
    "connect-src 'self'",
    "font-src 'self'",
    "img-src 'self' data:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ];
  response.setHeader("content-security-policy", policy.join("; "));
  response.setHeader("cross-origin-opener-policy", "same-origin");
  response.setHeader("cross-origin-resource-policy", "same-origin");
  response.setHeader("referrer-policy", "no-referrer");
  response.setHeader("x-content-type-options", "nosniff");
  response.setHeader("cache-control", "no-store");
}

interface Site {
  readonly secret: string;
  readonly clusters: Clusters;
  readonly files: ReadonlyMap<string, File>;
  readonly url: URL | undefined;
}

/** Returns the request path without the query string. Also removes the reverse proxy's path prefix, if present. */
function requestPath(request: IncomingMessage, { url }: Site): string {
  const [path = ""] = (request.url ?? "").split("?");
  return url !== undefined && path.startsWith(url.pathname) ? path.slice(url.pathname.length - 1) : path;
}

async function handleRequest(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  const nonce = randomBytes(16).toString("base64url");
  setSecurityHeaders(response, nonce);
  const path = requestPath(request, site);
  const refused = rejectionReason(request, site);
  const file = site.files.get(path);
  if (refused !== undefined) return sendError(response, 403, refused);
  if (request.method !== "GET") return await handleApiRequest(request, response, site);
  if (/^\/(?:snapshot|download)\//.test(path)) return await download(response, site.clusters.downloads.take(path));
  if (file === undefined) return sendError(response, 404, `Page not found. ${behindProxy}`);
  response.setHeader("content-type", file.type);
  response.end(path === "/" ? String(file.content).replaceAll("NONCE", nonce) : file.content);
}

/** Sends an error: as plain text if the user opened the URL in a browser, and as JSON otherwise. */
function sendError(response: ServerResponse, status: number, error: string): void {
  const wantsHtml = response.req.headers.accept?.includes("text/html") === true;
  response.statusCode = status;
  response.setHeader("content-type", wantsHtml ? "text/plain; charset=utf-8" : "application/json");
  response.end(wantsHtml ? error : JSON.stringify({ error }));
}

/** Value of the Retry-After header when the cluster is unavailable. */
const retrySeconds = 2;

/** Handles an API request. An error is sent as JSON, with the message from `describeError`. */
async function handleApiRequest(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  const abort = new AbortController();
  response.once("close", () => abort.abort());
  try {
    const body = await readJsonBody(request);
    const handlers = await site.clusters.handlersFor(String(request.headers[contextHeader] ?? ""));
    const result = await handlers.handle(requestPath(request, site).slice(1), body, abort.signal);
    if (result === undefined) return sendError(response, 404, "unknown API route");
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify(result));
  } catch (error) {
    const isOurs = error instanceof InputError || error instanceof SyntaxError || error instanceof RangeError;
    if (isOutage(error)) response.setHeader("retry-after", retrySeconds);
    sendError(response, isOurs ? 400 : 502, describeError(error));
  }
}

/** Maximum size of a request body. Large enough for a value of etcd's maximum size with every character escaped. */
const bodyBytesMax = 16 * 1024 * 1024;

/**
 * Parses the JSON body. An oversized body is still read to the end, because the client would not get the error response if the connection
 * closed early.
 */
async function readJsonBody(request: IncomingMessage): Promise<unknown> {
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes <= bodyBytesMax) parts.push(part);
  }
  if (bytes > bodyBytesMax) throw new RangeError("the request body is too large");
  return JSON.parse(Buffer.concat(parts).toString());
}

/** Streams a download. On failure it destroys the connection, so that the browser does not treat a partial file as complete. */
async function download(response: ServerResponse, file: Download | undefined): Promise<void> {
  if (file === undefined) return sendError(response, 404, "this download URL has expired or was already used");
  response.setHeader("content-type", "application/octet-stream");
  response.setHeader("content-disposition", `attachment; filename="${file.name}"`);
  await pipeline(file.content, response).catch(() => response.destroy());
}
