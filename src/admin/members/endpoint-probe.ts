/** Diagnoses an unresponsive endpoint with a connection attempt and a plain HTTP request. */
import { get as httpGet, type RequestOptions } from "node:http";
import { connect, type Socket } from "node:net";
import { after } from "../../base/timers.js";
import { EndpointError, type EndpointUrl, parseEndpoint } from "../../client/transport/endpoint-urls.js";

/** Timeout of each probe. Short, because a user is waiting for the result. */
const timeoutMs = 1_000;
const bodyBytesMax = 4_096;

/**
 * Returns the problem with an endpoint URL, or undefined if none is found. For a TLS endpoint, only the connection is probed, since the
 * client reports TLS errors.
 */
export async function diagnoseEndpoint(url: string): Promise<string | undefined> {
  const problem = await diagnoseConnection(url);
  if (problem !== undefined || /^(?:https|unixs):/.test(url)) return problem;
  const address = toAddress(url);
  return typeof address === "string" ? address : await diagnoseProtocol(address);
}

/** Returns the reason why connecting to an endpoint fails, or undefined if it succeeds. */
export async function diagnoseConnection(url: string): Promise<string | undefined> {
  const address = toAddress(url);
  if (typeof address === "string") return address;
  const { host, port, socketPath } = address;
  try {
    await connected(socketPath === undefined ? connect({ host, port }) : connect({ path: socketPath }));
    return undefined;
  } catch (error) {
    return describeConnectError(error, socketPath ?? host);
  }
}

interface SocketAddress {
  readonly host: string;
  readonly port: number;
  /** Overrides host and port. */
  readonly socketPath?: string;
}

/** Returns the endpoint's address, or an error message if the URL is invalid. */
function toAddress(url: string): SocketAddress | string {
  const read = tryParseEndpoint(url);
  if (typeof read === "string") return read;
  const { host, target } = read;
  const socketPath = /^unix:(.*)$/.exec(target)?.[1];
  const port = Number(/:(\d+)$/.exec(target)?.[1] ?? 443);
  return socketPath === undefined ? { host, port } : { host, port, socketPath };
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

function describeConnectError(error: unknown, host: string): string {
  const code = errorCode(error);
  if (code === "ENOTFOUND" || code === "EAI_AGAIN") return `cannot resolve host ${host}`;
  return connectErrorTexts[code] ?? `connection timed out after ${timeoutMs / 1_000} s`;
}

function errorCode(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "";
}

const timeoutCode = "ETIMEDOUT";
const tlsRequiredMessage =
  "the server does not accept plaintext; if it uses TLS, prefix the endpoint with https:// (see also --cacert)";

const silentMessage =
  "the server accepts connections but does not respond; it may be overloaded, or waiting for a quorum after a restart";

const noHttpMessage =
  "the server does not accept plaintext HTTP; if it uses TLS, prefix the endpoint with https:// (see also --cacert), " +
  "and check that this is its client port, not its peer port";

/** Diagnoses an address that accepts connections by requesting `/version`. etcd and litecd serve HTTP on their gRPC port. */
async function diagnoseProtocol(where: RequestOptions): Promise<string | undefined> {
  let body: string;
  try {
    body = await fetchBody({ ...where, path: "/version", agent: false });
  } catch (error) {
    // Any error other than a timeout suggests TLS or a peer port. A TLS server treats the request as a bad handshake, and closes the
    // connection or sends an alert. Go's TLS server instead sends a plaintext HTTP error, which is matched below.
    return errorCode(error) === timeoutCode ? silentMessage : noHttpMessage;
  }
  if (/https server|use https/i.test(body)) return tlsRequiredMessage;
  return body.includes('"etcdserver"') ? undefined : "the server is not an etcd server";
}

/** Resolves to the start of the response body. The body is cut short after `bodyBytesMax` bytes or `timeoutMs`, since it may be endless. */
function fetchBody(options: RequestOptions): Promise<string> {
  return new Promise((resolve, reject) => {
    let body: string | undefined;
    const finish = (): void => {
      if (body === undefined) reject(Object.assign(new Error("timeout"), { code: timeoutCode }));
      else resolve(body);
      request.destroy();
    };
    const timer = after(timeoutMs, finish);
    const request = httpGet(options, (response) => {
      body = "";
      response.setEncoding("latin1").on("data", (part: string) => {
        body = `${body}${part}`;
        if (body.length >= bodyBytesMax) finish();
      });
      response.once("error", reject).once("end", finish);
    });
    request.on("error", reject).once("close", timer.cancel);
  });
}
