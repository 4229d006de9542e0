/**
 * Serves the console on loopback: the files of the page, and answers to its questions. Every program on this machine and every page in
 * the browser can send requests there, so names and origins have to be those of the console itself, and questions need the secret. There
 * is no cookie: browsers send those to all ports of a host.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { InputError } from "../../base/go.js";
import { packageFolder } from "../../base/package-folder.js";
import type { Download } from "./answers/downloads.js";
import type { Clusters } from "./clusters.js";
import { isOutage, wordsOf } from "./question.js";

export interface Console extends AsyncDisposable {
  /** Where the page is; it ends with a slash. */
  readonly page: string;
  /** It stands behind the # of the address, which browsers do not send. */
  readonly secret: string;
}

export interface Serving {
  /** 0 is any that is free. */
  readonly port: number;
  /** Where a proxy shows the page, with a slash at its end; undefined without one. */
  readonly url: URL | undefined;
}

/** Resolves when the page can be opened. Rejects if the port is taken. */
export async function serveConsole(clusters: Clusters, { port, url }: Serving): Promise<Console> {
  const secret = randomBytes(24).toString("base64url");
  const files = pageFiles();
  const server = createServer((request, response) => {
    void answer(request, response, { secret, clusters, files, url });
  });
  server.listen(port, "127.0.0.1");
  await once(server, "listening");
  const page = url?.href ?? `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  return { page, secret, [Symbol.asyncDispose]: () => closed(server) };
}

async function closed(server: Server): Promise<void> {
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

/** The page as the build has made it, by path. */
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
const behindProxy = "Behind a proxy, start litectl console with --url and the address that the browser shows.";

/** Why the request gets nothing; undefined if it may go on. The files of the page need no secret. */
function refusal(request: IncomingMessage, { secret, url }: Site): string | undefined {
  const { host = "", origin, [secretHeader]: given } = request.headers;
  // Another name may have been made to point here by a page of its owner. Some proxies tell the name without its port.
  const isOurs =
    /^(?:localhost|127\.0\.0\.1|\[::1\])(?::\d+)?$/.test(host) || host === url?.host || host === url?.hostname;
  if (!isOurs) return `This host has no console. ${behindProxy}`;
  const isAtHome = origin === undefined || origin === `http://${host}` || origin === url?.origin;
  if (!isAtHome) return `Another origin gets nothing. ${behindProxy}`;
  const { "sec-fetch-site": site, "sec-fetch-dest": destination } = request.headers;
  const isFollowed = destination === "document" && request.method === "GET";
  if ((site === "cross-site" || site === "same-site") && !isFollowed) return "another site gets nothing";
  if (request.method === "GET" || isSame(String(given), secret)) return undefined;
  return "the secret is missing or wrong: open the address that litectl console has printed";
}

function isSame(given: string, secret: string): boolean {
  const [one, other] = [Buffer.from(given), Buffer.from(secret)];
  return one.length === other.length && timingSafeEqual(one, other);
}

/** Headers of every answer: nothing from elsewhere is loaded or run, nobody may show the page in theirs, and nothing is stored. */
function protect(response: ServerResponse, nonce: string): void {
  const policy = [
    "default-src 'none'",
    "script-src 'self'",
    // The editor makes styles when it runs.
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

/** Without the query, and without the path of a proxy that has left it there. */
function pathOf(request: IncomingMessage, { url }: Site): string {
  const [path = ""] = (request.url ?? "").split("?");
  return url !== undefined && path.startsWith(url.pathname) ? path.slice(url.pathname.length - 1) : path;
}

async function answer(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  const nonce = randomBytes(16).toString("base64url");
  protect(response, nonce);
  const path = pathOf(request, site);
  const refused = refusal(request, site);
  const file = site.files.get(path);
  if (refused !== undefined) return end(response, 403, refused);
  if (request.method !== "GET") return await reply(request, response, site);
  if (/^\/(?:snapshot|download)\//.test(path)) return await download(response, site.clusters.downloads.take(path));
  if (file === undefined) return end(response, 404, `There is no such page. ${behindProxy}`);
  response.setHeader("content-type", file.type);
  response.end(path === "/" ? String(file.content).replaceAll("NONCE", nonce) : file.content);
}

/** A person who has opened an address reads the sentence alone. */
function end(response: ServerResponse, status: number, error: string): void {
  const isRead = response.req.headers.accept?.includes("text/html") === true;
  response.statusCode = status;
  response.setHeader("content-type", isRead ? "text/plain; charset=utf-8" : "application/json");
  response.end(isRead ? error : JSON.stringify({ error }));
}

/** Seconds after which the page asks again for what a cluster has not answered. */
const retrySeconds = 2;

/** What cannot be answered is told in the words of litectl. */
async function reply(request: IncomingMessage, response: ServerResponse, site: Site): Promise<void> {
  const abort = new AbortController();
  response.once("close", () => abort.abort());
  try {
    const asked = await bodyOf(request);
    const answers = await site.clusters.answersFor(String(request.headers[contextHeader] ?? ""));
    const answered = await answers.answer(pathOf(request, site).slice(1), asked, abort.signal);
    if (answered === undefined) return end(response, 404, "there is no such question");
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify(answered));
  } catch (error) {
    const isOurs = error instanceof InputError || error instanceof SyntaxError || error instanceof RangeError;
    if (isOutage(error)) response.setHeader("retry-after", retrySeconds);
    end(response, isOurs ? 400 : 502, wordsOf(error));
  }
}

/** A value of etcd's largest size, in which every character is escaped. */
const bodyBytesMax = 16 * 1024 * 1024;

/** What is too long is read to its end all the same: a connection that breaks off would take the reason with it. */
async function bodyOf(request: IncomingMessage): Promise<unknown> {
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes <= bodyBytesMax) parts.push(part);
  }
  if (bytes > bodyBytesMax) throw new RangeError("that is more than a key can hold");
  return JSON.parse(Buffer.concat(parts).toString());
}

/** A download that breaks off breaks the connection, so that no browser takes it for a whole one. */
async function download(response: ServerResponse, file: Download | undefined): Promise<void> {
  if (file === undefined) return end(response, 404, "this address is good for one download");
  response.setHeader("content-type", "application/octet-stream");
  response.setHeader("content-disposition", `attachment; filename="${file.name}"`);
  await pipeline(file.content, response).catch(() => response.destroy());
}
