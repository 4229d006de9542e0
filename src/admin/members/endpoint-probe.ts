/** Diagnoses an unresponsive endpoint with a connection attempt and plaintext HTTP requests. */

import { type RequestOptions, request } from "node:http";
import { connect, type LookupFunction, type NetConnectOpts, type Socket } from "node:net";
import { after } from "../../base/async/timers.js";
import { errorCode } from "../../base/error-values.js";
import { readBody, responseTo } from "../../base/net/http-body.js";
import { type PlaintextResponse, probePlaintext } from "../../base/net/plaintext-probe.js";
import { EndpointError, type EndpointUrl, parseEndpoint } from "../../client/transport/endpoint-urls.js";
import { lookUpHost } from "./host-lookup.js";

/** Timeout of each probe, without the DNS lookup. Short, because a user is waiting for the result. */
const timeoutMs = 1_000;
const bodyBytesMax = 4_096;

/**
 * Returns the problem with an endpoint URL, or undefined if none is found. For a TLS endpoint, only the connection is probed, since the
 * client reports TLS errors.
 */
export async function diagnoseEndpoint(url: string): Promise<string | undefined> {
  const problem = await diagnoseConnection(url);
  if (problem !== undefined || /^(?:https|unixs):/.test(url)) return problem;
  const address = await toAddress(url);
  return typeof address === "string" ? address : await diagnoseProtocol(address);
}

/** Returns the reason why connecting to an endpoint fails, or undefined if it succeeds. */
export async function diagnoseConnection(url: string): Promise<string | undefined> {
  const address = await toAddress(url);
  if (typeof address === "string") return address;
  try {
    await connected(connect(toConnectOptions(address)));
    return undefined;
  } catch (error) {
    return connectErrorTexts[errorCode(error)] ?? `connection timed out after ${timeoutMs / 1_000} s`;
  }
}

interface SocketAddress {
  readonly host: string;
  readonly port: number;
  readonly lookup?: LookupFunction;
  /** Overrides host and port. */
  readonly socketPath?: string;
}

function toConnectOptions({ socketPath, ...address }: SocketAddress): NetConnectOpts {
  return socketPath === undefined ? address : { path: socketPath };
}

/** Returns the endpoint's address, or an error message if the URL is invalid or its host cannot be resolved. */
async function toAddress(url: string): Promise<SocketAddress | string> {
  const read = tryParseEndpoint(url);
  if (typeof read === "string") return read;
  const { host, target } = read;
  const socketPath = /^unix:(.*)$/.exec(target)?.[1];
  const port = Number(/:(\d+)$/.exec(target)?.[1] ?? 443);
  if (socketPath !== undefined) return { host, port, socketPath };
  const { problem, options } = await lookUpHost(url);
  return problem ?? { host, port, ...options };
}

/** Parses an endpoint URL, or returns an error message. */
function tryParseEndpoint(url: string): EndpointUrl | string {
  try {
    return parseEndpoint(url, false);
  } catch (error) {
    if (error instanceof EndpointError) return error.why;
    throw error;
  }
}

function connected(socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = after(timeoutMs, () => socket.destroy(new Error("timeout")));
    socket.once("error", reject).once("close", timer.cancel);
    socket.once("connect", () => {
      socket.destroy();
      resolve();
    });
  });
}

const connectErrorTexts: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused (nothing is listening at that address)",
  ECONNRESET: "connection reset",
  EHOSTUNREACH: "no route to host",
  ENETUNREACH: "network is unreachable",
  ENOENT: "no such socket",
  EACCES: "permission denied",
};

const tlsRequiredMessage =
  "the server does not accept plaintext; if it uses TLS, prefix the endpoint with https:// (see also --cacert)";

export const silentMessage =
  "the server accepts connections but does not respond; it may be overloaded, or waiting for a quorum after a restart";

/** The problem with a server that fails an HTTP/1 request, by its response to HTTP/2. */
const noHttp1Messages: Readonly<Record<PlaintextResponse, string>> = {
  http2:
    "the server responds to HTTP/2 but not to HTTP/1; it may be a peer port (usually 2380), a web server, " +
    "or a client port that serves only gRPC",
  tls: tlsRequiredMessage,
  other: "the server responds with a protocol other than HTTP, so this is not an etcd client port",
  closed:
    "the server closed the connection without a response; it may be a gateway or load balancer whose members are down, " +
    "or it may use TLS (https://)",
  timeout: silentMessage,
};

/** Diagnoses an address that accepts connections by requesting `/version`. etcd and litecd serve HTTP on their gRPC port. */
async function diagnoseProtocol(address: SocketAddress): Promise<string | undefined> {
  const signal = AbortSignal.timeout(timeoutMs);
  let body: string;
  try {
    body = await fetchBody({ ...address, path: "/version", signal });
  } catch {
    if (signal.aborted) return silentMessage;
    return noHttp1Messages[await probePlaintext(toConnectOptions(address), timeoutMs)];
  }
  // Go's TLS server responds to a plaintext request with a plaintext HTTP error.
  if (/https server|use https/i.test(body)) return tlsRequiredMessage;
  return body.includes('"etcdserver"') ? undefined : await diagnoseProxy(address);
}

/** Diagnoses an HTTP server that has no `/version`. The gRPC proxies of etcd and litecd are recognized by their own metrics. */
async function diagnoseProxy(address: SocketAddress): Promise<string | undefined> {
  const read = (path: string): Promise<string> =>
    fetchBody({ ...address, path, signal: AbortSignal.timeout(timeoutMs) }).catch(() => "");
  if (!/^# HELP (?:etcd|litecd|grpc)_/m.test(await read("/proxy/metrics"))) return "the server is not an etcd server";
  if ((await read("/health")).includes('"health":"true"')) return undefined;
  return "the server is a gRPC proxy that fails its health check; its members may be down or have no quorum";
}

/** Resolves to the start of the response body, which may be endless. */
async function fetchBody(options: RequestOptions): Promise<string> {
  return (await readBody(await responseTo(request({ ...options, agent: false })), bodyBytesMax)).text;
}
