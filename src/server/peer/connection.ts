/**
 * Connections to other members, and single questions over them. They are gRPC straight on HTTP/2: a gRPC library takes
 * twice the processor time for each message, and a put in a cluster is a handful of messages.
 */
import { connect, type Socket } from "node:net";
import { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { PeerDefinition } from "../../../proto/gen/internal/raft.js";
import { methodsOf } from "../../../proto/methods.js";
import { Code, WireError } from "../../../proto/status.js";
import { hostInUrl, withoutZone } from "../../base/zones.js";
import { encodeFrame } from "../../grpc/frames.js";
import { ClientConnection } from "../../http2/client.js";
import type { Stream } from "../../http2/stream.js";
import { type Clock, systemClock } from "../runtime/clock.js";
import type { PeerProtocol, TlsDialer } from "../tls/dialer.js";
import { OutgoingCall } from "./call.js";
import { probeEtcdVersion } from "./etcd-probe.js";
import { helloHeaders } from "./handshake.js";

export const methods = methodsOf(PeerDefinition);

/** Large enough for a line with 100 ms and 40 MB/s; HTTP/2's default of 64 KiB would let 640 KB/s through. */
export const flowControlWindowBytes = 4 * 1024 * 1024;
/** All headers of a call together. The longest are the URLs of a member. */
export const headerListBytesMax = 64 * 1024;

/** A connection that is open or being opened. Its opener closes it. */
export interface Connection {
  /** Begins a call. What is written before the connection is open leaves when it is. Throws if the connection has ended. */
  call(path: string, headers: Readonly<Record<string, string>>): Stream;
  /** Ends all calls at once. */
  close(): void;
}

export function openConnection(endpoint: PeerEndpoint, dialer: TlsDialer): Connection {
  const connection = new ClientConnection(dial(endpoint, dialer, "h2"), {
    streamWindowBytes: flowControlWindowBytes,
    connectionWindowBytes: flowControlWindowBytes,
    headerListBytesMax,
    // The calls on the connection report its end.
    onClose: () => undefined,
  });
  const common = {
    ":method": "POST",
    ":scheme": endpoint.secure ? "https" : "http",
    ":authority": authorityOf(endpoint),
  };
  return {
    call: (path, headers) =>
      connection.request(
        Object.entries({
          ...common,
          ":path": path,
          "content-type": "application/grpc",
          te: "trailers",
          ...headers,
        }).flat(),
      ),
    close: () => connection.destroy(),
  };
}

function plain({ place }: PeerEndpoint): Socket {
  const socket = connect({ ...place, noDelay: true });
  // A refused or reset connection also closes the socket, which ends the calls on it. Without a listener, it would end the process.
  socket.on("error", () => undefined);
  return socket;
}

function dial(endpoint: PeerEndpoint, dialer: TlsDialer, protocol: PeerProtocol): Socket {
  const { place } = endpoint;
  const socket = plain(endpoint);
  if (!endpoint.secure) return socket;
  const secure = dialer.secure(socket, "path" in place ? "localhost" : endpoint.name, protocol);
  secure.once("close", () => socket.destroy());
  return secure;
}

function authorityOf({ place }: PeerEndpoint): string {
  if ("path" in place) return "localhost";
  return `${place.host.includes(":") ? `[${withoutZone(place.host)}]` : place.host}:${place.port}`;
}

/** Thrown for a URL that is none of `http://host:port`, `https://host:port`, `unix://path`, `unixs://path`. */
export class PeerUrlError extends Error {
  override readonly name = "PeerUrlError";
}

export interface PeerEndpoint {
  readonly secure: boolean;
  /** As node:net takes it, an IPv6 address without its brackets. */
  readonly place: { readonly host: string; readonly port: number } | { readonly path: string };
  /** The host as the URL has it, which the certificate must be for; the path of a socket in the file system. */
  readonly name: string;
}

/** Throws {@link PeerUrlError}. */
export function parsePeerUrl(url: string): PeerEndpoint {
  const [, scheme = "", rest = ""] = /^([a-z]+):\/\/(.+)$/.exec(url) ?? [];
  switch (scheme) {
    case "unix":
    case "unixs":
      return { secure: scheme === "unixs", place: { path: rest }, name: rest };
    case "http":
    case "https":
      return { secure: scheme === "https", ...hostAndPort(url, rest) };
  }
  throw new PeerUrlError(`${url} is no peer URL: its scheme is none of http, https, unix, unixs`);
}

function hostAndPort(url: string, rest: string): Pick<PeerEndpoint, "place" | "name"> {
  const [, ipv6, name, port] = /^(?:\[([^\]]+)\]|([^:/]+)):(\d{1,5})\/?$/.exec(rest) ?? [];
  const host = ipv6 ?? name;
  if (host === undefined || port === undefined || Number(port) > 65_535) {
    throw new PeerUrlError(`${url} is no peer URL: it is not scheme://host:port`);
  }
  // "localhost" may mean an address of IPv4 or of IPv6. Members must find each other by either name, so it means this one.
  const place = { host: host === "localhost" ? "127.0.0.1" : hostInUrl(host), port: Number(port) };
  return { place, name: withoutZone(host) };
}

/** The question did not arrive, or its answer was lost. */
export function peerUnreachable(cause?: unknown): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message: "peer unreachable" }, { cause });
}

export interface AskRoute {
  readonly connection: Connection;
  readonly headers: Readonly<Record<string, string>>;
  readonly clock: Pick<Clock, "after">;
  readonly timeoutMs: number;
}

/** Far above the longest answer, a list of all members. */
const answerBytesMax = 4 * 1024 * 1024;

/** Asks another member, once. Rejects with WireError Unavailable. */
export async function askOnce(
  question: Question,
  { connection, headers, clock, timeoutMs }: AskRoute,
): Promise<Answer> {
  let answer: Uint8Array | undefined;
  const call = new OutgoingCall({
    connection,
    path: methods.ask.path,
    headers: { "grpc-timeout": `${Math.max(1, Math.ceil(timeoutMs))}m`, ...headers },
    bytesMax: answerBytesMax,
    onMessage: (bytes) => {
      answer = bytes;
    },
  });
  call.write(encodeFrame(Question, question), () => undefined);
  call.end();
  const cancel = clock.after(timeoutMs, () => call.cancel("no answer in time"));
  const status = await call.ended;
  cancel();
  if (status.code !== Code.OK || answer === undefined) throw peerUnreachable(status);
  try {
    return Answer.decode(answer);
  } catch (error) {
    throw peerUnreachable(error);
  }
}

/**
 * Asks the member at a peer URL without being one, which is how a server joins: only the cluster view is answered.
 * Rejects with WireError Unavailable or a PeerUrlError.
 */
export async function askStranger(
  url: string,
  question: Question,
  { timeoutMs, dialer }: { readonly timeoutMs: number; readonly dialer: TlsDialer },
): Promise<Answer> {
  const connection = openConnection(parsePeerUrl(url), dialer);
  try {
    return await askOnce(question, { connection, headers: helloHeaders(), clock: systemClock, timeoutMs });
  } finally {
    connection.close();
  }
}

/** The server at a peer URL is an etcd, whose peer protocol differs from litecd's. */
export class PeerIsEtcd extends Error {
  override readonly name = "PeerIsEtcd";

  constructor(url: string, version: string) {
    super(`the member at ${url} runs etcd ${version}: litecd and etcd members cannot be in the same cluster`);
  }
}

/** {@link askStranger} with the dialer filled in. Rejects with {@link PeerIsEtcd} if that is why the request failed. */
export function peerUrlAsker(dialer: TlsDialer) {
  return async (url: string, question: Question, { timeoutMs }: { readonly timeoutMs: number }): Promise<Answer> => {
    const endpoint = parsePeerUrl(url);
    const deadlineMs = systemClock.monotonicMs() + timeoutMs;
    try {
      return await askStranger(url, question, { timeoutMs, dialer });
    } catch (error) {
      const leftMs = deadlineMs - systemClock.monotonicMs();
      if (leftMs <= 0) throw error;
      const version = await probeEtcdVersion(dial(endpoint, dialer, "http/1.1"), authorityOf(endpoint), leftMs);
      throw version === undefined ? error : new PeerIsEtcd(url, version);
    }
  };
}
