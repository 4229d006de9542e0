/** Fetches the HTTP pages that servers provide alongside gRPC, such as `/metrics`. */
import { readFileSync } from "node:fs";
import { type ClientRequest, request as plainRequest } from "node:http";
import { request as secureRequest } from "node:https";
import { errorCode } from "../../base/error-values.js";
import { readBody, responseTo } from "../../base/net/http-body.js";
import type { Pem, TlsOptions } from "../../client/index.js";
import { lookUpHost } from "./host-lookup.js";

/** The base URL and TLS options of a server's HTTP pages. */
export interface HttpTarget {
  readonly url: string;
  readonly tls: TlsOptions;
}

export interface Page {
  readonly text: string;
  /** The Date header, in ms since the Unix epoch with one-second resolution. Undefined if absent. */
  readonly dateMs: number | undefined;
}

/** The port does not serve the page to this client: the status is below 500, or the port serves only gRPC. */
export class PageNotServed extends Error {}

/** Maximum page size. The metrics of a busy member are about 256 KiB. */
const pageBytesMax = 64 * 1024 * 1024;

/** Fetches a page within `timeoutMs` after the DNS lookup. Rejects unless the status is 200; redirects are not followed. */
export async function readPage(web: HttpTarget, path: string, timeoutMs: number): Promise<Page> {
  const { url, tls } = web;
  const socketPath = /^unixs?:(.*)$/.exec(url)?.[1];
  const where = new URL(path, socketPath === undefined ? url : "http://localhost");
  const isSecure = /^(?:https|unixs):/.test(url);
  if (isSecure) where.protocol = "https:";
  const { options: resolved } = await lookUpHost(url);
  const signal = AbortSignal.timeout(timeoutMs);
  const options = { ...resolved, signal, agent: false as const, ...(socketPath === undefined ? {} : { socketPath }) };
  try {
    return await sendRequest(
      isSecure ? secureRequest(where, { ...options, ...secureOptions(tls) }) : plainRequest(where, options),
    );
  } catch (error) {
    if (signal.aborted) throw new Error(`timed out after ${timeoutMs / 1_000} s`, { cause: error });
    throw error;
  }
}

/** Fetches `/metrics`. A port that serves only gRPC resets every HTTP request, so a reset is a failure only if another page gets a response. */
export async function readMetricsPage(web: HttpTarget, timeoutMs: number): Promise<Page> {
  try {
    return await readPage(web, "/metrics", timeoutMs);
  } catch (error) {
    if (!isReset(error)) throw error;
    if (await readPage(web, "/version", timeoutMs).then(() => false, isReset)) throw error;
    throw error.cause;
  }
}

/** Whether the request ended without an HTTP response. */
function isReset(error: unknown): error is PageNotServed {
  return error instanceof PageNotServed && error.cause !== undefined;
}

/** Converts the client's TLS options to Node's. */
export function secureOptions({ ca, cert, key, insecureSkipVerify, serverName }: TlsOptions) {
  return {
    ...pemOption("ca", ca),
    ...pemOption("cert", cert),
    ...pemOption("key", key),
    ...(serverName === undefined ? {} : { servername: serverName }),
    rejectUnauthorized: insecureSkipVerify !== true,
  };
}

function pemOption<Name extends string>(name: Name, pem: Pem | undefined): { [N in Name]?: string | Buffer } {
  if (pem === undefined) return {};
  const value = typeof pem === "string" ? pem : "file" in pem ? readFileSync(pem.file) : Buffer.from(pem);
  return { [name]: value } as { [N in Name]?: string | Buffer };
}

async function sendRequest(request: ClientRequest): Promise<Page> {
  const response = await responseTo(request).catch((error: Error) => {
    // A port that serves only gRPC closes an HTTP/1 connection, or responds with HTTP/2 frames or a TLS alert.
    const isGrpcOnly = /^(?:ECONNRESET|EPROTO|HPE_|ERR_SSL_|Malformed_HTTP)/.test(errorCode(error));
    throw isGrpcOnly ? new PageNotServed(error.message, { cause: error }) : error;
  });
  const { statusCode = 0, headers } = response;
  if (statusCode !== 200) {
    response.destroy();
    throw new (statusCode < 500 ? PageNotServed : Error)(`unexpected HTTP status ${statusCode}`);
  }
  const { text, error } = await readBody(response, pageBytesMax);
  if (error !== undefined) throw error;
  const dateMs = Date.parse(headers.date ?? "");
  return { text, dateMs: Number.isNaN(dateMs) ? undefined : dateMs };
}
