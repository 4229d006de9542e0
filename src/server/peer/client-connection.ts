/**
 * The client side of peer connections: dialing, peer URL parsing and unary RPCs. gRPC is implemented directly on HTTP/2, because a gRPC
 * library takes twice the CPU time per message and each replicated put needs several messages.
 */
import { connect, type Socket } from "node:net";
import { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { PeerDefinition } from "../../../proto/gen/internal/raft.js";
import { methodsOf } from "../../../proto/methods.js";
import { Code, WireError } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { withoutZone } from "../../base/net/ipv6-zones.js";
import { encodeFrame } from "../../grpc/frames.js";
import { ClientConnection } from "../../http2/client.js";
import { type Clock, systemClock } from "../../runtime/clock.js";
import { parseHostAndPort } from "../../serving/listen/urls.js";
import type { PeerProtocol, TlsDialer } from "../../serving/tls/dialer.js";
import { probeEtcdVersion } from "./etcd-probe.js";
import { type Connection, OutgoingCall } from "./grpc-call.js";
import { helloHeaders } from "./handshake.js";
import { hostNames, type NamedEndpoint } from "./host-names.js";

export const methods = methodsOf(PeerDefinition);

/** HTTP/2 flow control window. With 100 ms of latency, this window allows 40 MB/s. The default of 64 KiB would allow only 640 KB/s. */
export const flowControlWindowBytes = 4 * 1024 * 1024;
/** Maximum total size of a call's headers. The longest header is the list of peer URLs. */
export const headerListBytesMax = 64 * 1024;

export function openConnection(endpoint: PeerEndpoint, dialer: TlsDialer): Connection {
  const connection = new ClientConnection(dial(endpoint, dialer, "h2"), {
    streamWindowBytes: flowControlWindowBytes,
    connectionWindowBytes: flowControlWindowBytes,
    headerListBytesMax,
    // No action is needed here, because every call on the connection is notified when the connection closes.
    onClose: () => undefined,
  });
  const pseudoHeaders = {
    ":method": "POST",
    ":scheme": endpoint.secure ? "https" : "http",
    ":authority": formatAuthority(endpoint),
  };
  return {
    call: (path, headers) =>
      connection.request(
        Object.entries({
          ...pseudoHeaders,
          ":path": path,
          "content-type": "application/grpc",
          te: "trailers",
          ...headers,
        }).flat(),
      ),
    close: () => connection.destroy(),
  };
}

function dial(endpoint: PeerEndpoint, dialer: TlsDialer, protocol: PeerProtocol): Socket {
  const { address } = endpoint;
  const socket = connect({ ...address, noDelay: true });
  // An unhandled error event would crash the process. The error can be ignored: the socket also closes, which ends all calls on it.
  socket.on("error", () => undefined);
  if (!endpoint.secure) return socket;
  const secure = dialer.secure(socket, "path" in address ? "localhost" : endpoint.name, protocol);
  secure.once("close", () => socket.destroy());
  return secure;
}

function formatAuthority({ address }: PeerEndpoint): string {
  if ("path" in address) return "localhost";
  return `${address.host.includes(":") ? `[${withoutZone(address.host)}]` : address.host}:${address.port}`;
}

/** Thrown for a URL that is not `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`. */
export class PeerUrlError extends Error {
  override readonly name = "PeerUrlError";
}

export interface PeerEndpoint extends NamedEndpoint {
  readonly url: string;
  readonly secure: boolean;
}

/** Throws {@link PeerUrlError}. */
export function parsePeerUrl(url: string): PeerEndpoint {
  const [, scheme = "", afterScheme = ""] = /^([a-z]+):\/\/(.+)$/.exec(url) ?? [];
  switch (scheme) {
    case "unix":
    case "unixs":
      return { url, secure: scheme === "unixs", address: { path: afterScheme }, name: afterScheme };
    case "http":
    case "https":
      return { url, secure: scheme === "https", ...tcpEndpoint(url, afterScheme) };
  }
  throw new PeerUrlError(`invalid peer URL ${url}: the scheme must be http, https, unix or unixs`);
}

function tcpEndpoint(url: string, afterScheme: string): Pick<PeerEndpoint, "address" | "name"> {
  const [authority = "", pinnedAddress] = afterScheme.split("#");
  const parsed = parseHostAndPort(authority.replace(/\/$/, ""));
  if (parsed === undefined || parsed.port > 65_535)
    throw new PeerUrlError(`invalid peer URL ${url}: expected scheme://host:port`);
  return { address: { host: pinnedAddress ?? parsed.host, port: parsed.port }, name: withoutZone(parsed.name) };
}

/** Returns the error for a peer RPC whose request or response was lost. */
export function peerUnreachable(cause?: unknown): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message: "peer unreachable" }, { cause });
}

export interface PeerRequestOptions {
  readonly connection: Connection;
  readonly headers: Readonly<Record<string, string>>;
  readonly clock: Pick<Clock, "after">;
  readonly timeoutMs: number;
}

/** Maximum size of a unary response. The largest response in practice is the member list, which is far smaller. */
const responseBytesMax = 4 * 1024 * 1024;

/** Sends a unary RPC to a peer, without retries. Rejects with WireError Unavailable. */
export async function sendPeerRequest(
  request: Question,
  { connection, headers, clock, timeoutMs }: PeerRequestOptions,
): Promise<Answer> {
  let response: Uint8Array | undefined;
  const call = new OutgoingCall({
    connection,
    path: methods.ask.path,
    headers: { "grpc-timeout": `${Math.max(1, Math.ceil(timeoutMs))}m`, ...headers },
    bytesMax: responseBytesMax,
    onMessage: (bytes) => {
      response = bytes;
    },
  });
  call.write(encodeFrame(Question, request), () => undefined);
  call.end();
  const cancel = clock.after(timeoutMs, () => call.cancel("timed out waiting for a response"));
  const status = await call.ended;
  cancel();
  if (status.code !== Code.OK || response === undefined) throw peerUnreachable(status);
  try {
    return Answer.decode(response);
  } catch (error) {
    throw peerUnreachable(error);
  }
}

export interface UrlRequestOptions {
  /** Does not include the time for the DNS lookup. */
  readonly timeoutMs: number;
  readonly dialer: TlsDialer;
  /** Default: the headers of a non-member, which may request only the cluster view (the cluster id, members and versions). */
  readonly headers?: Readonly<Record<string, string>>;
  /** Closes the connection. */
  readonly signal?: AbortSignal;
}

/** Sends a unary RPC to a peer URL, on a connection of its own. Rejects with WireError Unavailable or PeerUrlError. */
export async function requestAtUrl(url: string, request: Question, options: UrlRequestOptions): Promise<Answer> {
  return requestAt(await resolvePeerUrl(url), request, options);
}

async function resolvePeerUrl(url: string): Promise<PeerEndpoint> {
  const endpoint = await hostNames.resolve(parsePeerUrl(url));
  if (typeof endpoint === "string") throw peerUnreachable(new Error(endpoint));
  return endpoint;
}

async function requestAt(endpoint: PeerEndpoint, request: Question, options: UrlRequestOptions): Promise<Answer> {
  const { timeoutMs, dialer, headers = helloHeaders(), signal = new AbortController().signal } = options;
  if (signal.aborted) throw peerUnreachable();
  const connection = openConnection(endpoint, dialer);
  const stopListening = onAbort(signal, () => connection.close());
  try {
    return await sendPeerRequest(request, { connection, headers, clock: systemClock, timeoutMs });
  } finally {
    stopListening();
    connection.close();
  }
}

/** Thrown if the server at a peer URL is an etcd member. etcd and litecd use different peer protocols. */
export class PeerIsEtcd extends Error {
  override readonly name = "PeerIsEtcd";

  constructor(url: string, version: string) {
    super(`the member at ${url} runs etcd ${version}: litecd and etcd members cannot be in the same cluster`);
  }
}

/** Binds {@link requestAtUrl} to a dialer. The returned function rejects with {@link PeerIsEtcd} if the server runs etcd. */
export function createPeerUrlRequester(dialer: TlsDialer) {
  return async (url: string, request: Question, { timeoutMs }: { readonly timeoutMs: number }): Promise<Answer> => {
    const endpoint = await resolvePeerUrl(url);
    const deadlineMs = systemClock.monotonicMs() + timeoutMs;
    try {
      return await requestAt(endpoint, request, { timeoutMs, dialer });
    } catch (error) {
      const remainingMs = deadlineMs - systemClock.monotonicMs();
      if (remainingMs <= 0) throw error;
      const version = await probeEtcdVersion(
        dial(endpoint, dialer, "http/1.1"),
        formatAuthority(endpoint),
        remainingMs,
      );
      throw version === undefined ? error : new PeerIsEtcd(url, version);
    }
  };
}
