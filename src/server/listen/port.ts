/**
 * One listening socket for gRPC and HTTP/1, in clear and with TLS: decides by the first bytes of a connection who gets
 * it.
 */
import { once } from "node:events";
import { lstatSync, unlinkSync } from "node:fs";
import { connect, createServer, isIPv6, type ListenOptions, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { socketPathProblem } from "../../base/socket-path.js";
import { remoteOf } from "../../base/sockets.js";
import { hostInUrl } from "../../base/zones.js";

/** What is known of a client besides what it sends. */
export interface ClientIdentity {
  /** Common name in its certificate, if one was required. */
  readonly certificateName: string | undefined;
}

/** Takes over a connection, its errors and its end included. */
export type Accept = (socket: Socket, caller: ClientIdentity) => void;

/** A connection after its handshake. */
export interface SecuredConnection {
  /** Speaks in clear here and is encrypted outside. */
  readonly socket: TLSSocket;
  /** The connection that it lies on. */
  readonly plain: Socket;
  readonly commonName: string | undefined;
}

/** Does the TLS handshake on connections, and cuts those on which it fails. Each port has its own. */
export type Secure = (
  protocols: readonly AlpnProtocol[],
  onSecured: (connection: SecuredConnection) => void,
) => (plain: Socket) => void;

export type AlpnProtocol = "h2" | "http/1.1";

/** Who takes the connections of each protocol; connections that speak anything else are cut. */
export interface Takers {
  readonly http1?: Accept | undefined;
  readonly http2?: Accept | undefined;
}

export interface PortOptions {
  readonly where: ListenOptions;
  /** Who takes connections in clear, and who those with TLS; at least one is given. */
  readonly clear: Takers | undefined;
  readonly secured: (Takers & { readonly secure: Secure }) | undefined;
  readonly hold: boolean;
  readonly firstBytesTimeoutMs: number;
  /** A port that only takes TLS waits no longer than this for its first byte. */
  readonly handshakeTimeoutMs: number;
  /** A client spoke in clear where only TLS is served, or the other way round. */
  readonly onMismatch: (remote: string, reason: string) => void;
  readonly admit: Admit;
}

/**
 * Decides about a connection that has just been accepted. One that only "visits" is served over HTTP/1, and is cut after
 * {@link visitMs}: so questions about health are answered when there is no room for more clients.
 */
export type Admit = (socket: Socket) => "stays" | "visits" | "refused";

/** Long enough for any answer of the HTTP handlers, metrics included. */
const visitMs = 5000;

/** Who gets connections in clear, and who begins the handshake of those with TLS. */
interface Route {
  readonly clear: Takers | undefined;
  readonly shakeHands: ((plain: Socket) => void) | undefined;
}

/**
 * Of every connection that is accepted: small messages leave at once, and the system finds out about clients that are
 * gone.
 */
export const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 } as const;

const unnamed: ClientIdentity = { certificateName: undefined };

export class Port {
  private readonly options: PortOptions;
  private readonly server: Server;
  private readonly routes: Readonly<Record<"stays" | "visits", Route>>;
  /** Connections that no taker has got yet. */
  private readonly undecided = new Map<Socket, Route>();
  private readonly connections = new Set<Socket>();
  private state: "held" | "serving";

  constructor(options: PortOptions) {
    const { clear, secured } = options;
    this.options = options;
    this.state = options.hold ? "held" : "serving";
    this.routes = {
      stays: this.routeOf(clear, secured),
      visits: this.routeOf(
        clear && { http1: clear.http1 },
        secured && { http1: secured.http1, secure: secured.secure },
      ),
    };
    this.server = createServer(socketOptions, (socket) => this.accept(socket));
  }

  /** The URL with the port that the system chose, if it was asked to choose one. */
  bound(url: string): string {
    return boundUrl(url, this.server);
  }

  /** `siblings` as for {@link listenAt}. */
  async open(siblings: readonly ListenOptions[]): Promise<void> {
    await listenAt(this.server, this.options.where, siblings);
  }

  serve(): void {
    if (this.state === "serving") return;
    this.state = "serving";
    for (const [socket, route] of this.undecided) this.take(socket, route);
  }

  async close(drainMs: number): Promise<void> {
    if (!this.server.listening) return;
    const gone = new Promise<void>((resolve) => void this.server.close(() => resolve()));
    for (const socket of this.undecided.keys()) socket.destroy();
    const cut = setTimeout(() => {
      for (const socket of this.connections) socket.destroy();
    }, drainMs);
    await gone;
    clearTimeout(cut);
  }

  private routeOf(clear: Takers | undefined, secured: PortOptions["secured"]): Route {
    return {
      clear,
      shakeHands: secured?.secure(protocolsOf(secured), (connection) => this.secured(connection)),
    };
  }

  private accept(socket: Socket): void {
    const entry = this.options.admit(socket);
    if (entry === "refused") return reset(socket);
    if (entry === "visits") cutAfter(socket, visitMs);
    const route = this.routes[entry];
    this.connections.add(socket);
    this.undecided.set(socket, route);
    socket.once("close", () => {
      this.connections.delete(socket);
      this.undecided.delete(socket);
    });
    if (this.state === "serving") this.take(socket, route);
    // A client that goes away is noticed when its connection is read.
    else socket.once("error", () => socket.destroy());
  }

  private take(socket: Socket, route: Route): void {
    const { firstBytesTimeoutMs, handshakeTimeoutMs } = this.options;
    detectProtocol(socket, route.clear === undefined ? handshakeTimeoutMs : firstBytesTimeoutMs, (protocol) => {
      if (protocol === "tls") this.takeTls(socket, route);
      else this.takeClear(socket, route, protocol);
    });
  }

  private takeTls(socket: Socket, { clear, shakeHands }: Route): void {
    // It stays undecided until the handshake is done.
    if (shakeHands !== undefined) return shakeHands(socket);
    this.mismatch(socket, "it speaks TLS, and this port does not");
    // The HTTP/1 server answers that this is no request, which TLS clients know how to report.
    this.hand(socket, clear?.http1);
  }

  private takeClear(socket: Socket, { clear }: Route, protocol: "http1" | "http2"): void {
    if (clear !== undefined) return this.hand(socket, clear[protocol]);
    this.mismatch(socket, "it speaks in clear, and this port speaks TLS");
    if (protocol === "http1") {
      socket.on("error", () => socket.destroy());
      // Even if it goes on sending.
      cutAfter(socket, this.options.handshakeTimeoutMs);
      socket.resume().end(refusal);
    } else reset(socket);
  }

  private hand(socket: Socket, taker: Accept | undefined): void {
    this.undecided.delete(socket);
    if (taker === undefined) reset(socket);
    else taker(socket, unnamed);
  }

  private secured({ socket, plain, commonName }: SecuredConnection): void {
    const protocol = socket.alpnProtocol === "h2" ? "http2" : "http1";
    const taker = this.options.secured?.[protocol];
    const take = (): void => {
      this.undecided.delete(plain);
      if (taker === undefined) socket.destroy();
      else taker(socket, { certificateName: commonName });
    };
    if (protocol === "http1") return take();
    // A client may agree on HTTP/2 and speak something else.
    detectProtocol(socket, this.options.firstBytesTimeoutMs, (spoken) => {
      if (spoken === "http2") take();
      else socket.destroy();
    });
  }

  private mismatch(socket: Socket, reason: string): void {
    this.options.onMismatch(remoteOf(socket), reason);
  }
}

const refusal = [
  "HTTP/1.0 400 Bad Request",
  "Content-Type: text/plain; charset=utf-8",
  "Connection: close",
  "",
  "This port speaks TLS: use https.\n",
].join("\r\n");

function protocolsOf(takers: Takers): readonly AlpnProtocol[] {
  return [
    ...(takers.http2 === undefined ? [] : (["h2"] as const)),
    ...(takers.http1 === undefined ? [] : (["http/1.1"] as const)),
  ];
}

/** Cuts a connection after a time, whatever it does. */
function cutAfter(socket: Socket, delayMs: number): void {
  const cut = setTimeout(() => socket.destroy(), delayMs);
  socket.once("close", () => clearTimeout(cut));
}

function reset(socket: Socket): void {
  // Only TCP has a reset; a socket in the file system is just closed.
  if (socket.remoteAddress === undefined) socket.destroy();
  else socket.resetAndDestroy();
}

/** Thrown for a URL that cannot be listened on. */
export class ListenError extends Error {
  override readonly name = "ListenError";
}

/** Whether a URL asks for TLS. */
export function isSecure(url: string): boolean {
  return /^(https|unixs):/.test(url);
}

/**
 * Listens, replacing a socket file that a killed process left behind. Rejects with the system's error.
 *
 * As in etcd, a wildcard host means both IPv4 and IPv6, or IPv4 on a machine without IPv6. `siblings` are the other addresses that
 * the caller listens on: `0.0.0.0` leaves IPv6 to a sibling with an IPv6 address and the same port.
 */
export async function listenAt(
  server: Server,
  where: ListenOptions,
  siblings: readonly ListenOptions[] = [],
): Promise<void> {
  if (where.path !== undefined) await clearSocketFile(where.path);
  if (where.host === undefined || !isWildcard(where.host)) return bind(server, where);
  const hasIpv6Sibling =
    where.port !== 0 && siblings.some(({ host = "", port }) => port === where.port && isIPv6(host));
  if (where.host === "0.0.0.0" && hasIpv6Sibling) return bind(server, where);
  try {
    await bind(server, { ...where, host: "::" });
  } catch (error) {
    // Systems report missing IPv6 with various codes. Any other cause, except a port that is taken for IPv6 only, recurs with IPv4.
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") throw error;
    await bind(server, { ...where, host: "0.0.0.0" });
  }
}

/** Whether a host means all addresses of the machine. */
export function isWildcard(host: string): boolean {
  return host === "" || host === "0.0.0.0" || (isIPv6(host) && /^[0:.]+$/.test(host));
}

async function bind(server: Server, where: ListenOptions): Promise<void> {
  await once(server.listen(where), "listening");
}

/** Listen options of a URL (`http://host:port` or `unix://path`, with TLS or without). Throws {@link ListenError}. */
export function listenOptionsOf(url: string): ListenOptions {
  const [, scheme = "", rest = ""] = /^([a-z]+):\/\/(.*)$/.exec(url) ?? [];
  switch (scheme) {
    case "unix":
    case "unixs":
      return { path: rest };
    case "http":
    case "https":
      return hostAndPort(url, rest);
    default:
      throw new ListenError(`cannot listen on ${url}: its scheme is none of http, https, unix, unixs`);
  }
}

function hostAndPort(url: string, rest: string): ListenOptions {
  const [, ipv6, name, port] = /^(?:\[([^\]]+)\]|([^:/]+)):(\d+)$/.exec(rest) ?? [];
  const host = ipv6 ?? name;
  if (host === undefined || port === undefined)
    throw new ListenError(`cannot listen on ${url}: it is not scheme://host:port`);
  // "localhost" may mean an address of IPv4 or of IPv6. Clients must find the server by either name, so it means this one.
  return { host: host === "localhost" ? "127.0.0.1" : hostInUrl(host), port: Number(port) };
}

/** The same place, on a TCP port that other processes may listen on too. Node's types do not have this option. */
export function sharing<Place extends object>(place: Place, reusePort: boolean): Place {
  return reusePort && !("path" in place) ? { ...place, reusePort } : place;
}

/** The URL with the port that the system chose, if the URL says 0. */
export function boundUrl(url: string, server: Server): string {
  const address = server.address();
  if (address === null || typeof address === "string") return url;
  return url.replace(/:0\/?$/, `:${address.port}`);
}

/** The first bytes of every HTTP/2 client; no HTTP/1 request begins with them. */
const preface = Buffer.from("PRI * HTTP/2.0\r\n");

/** A TLS record that holds a handshake begins with this byte; no HTTP method does. */
const handshakeByte = 0x16;

export type Protocol = "tls" | "http1" | "http2";

/**
 * Calls back once, as soon as the bytes decide; the socket is then as if nothing had been read. A connection that
 * ends, fails or stays silent for `timeoutMs` is destroyed without a call.
 */
export function detectProtocol(socket: Socket, timeoutMs: number, decided: (protocol: Protocol) => void): void {
  let received: Buffer = Buffer.alloc(0);
  const giveUp = (): void => void socket.destroy();
  const look = (): void => {
    for (let chunk = socket.read() as Buffer | null; chunk !== null; chunk = socket.read() as Buffer | null) {
      received = received.length === 0 ? chunk : Buffer.concat([received, chunk]);
    }
    const protocol = protocolOf(received);
    if (protocol === undefined) return;
    socket.setTimeout(0);
    socket.off("readable", look).off("end", giveUp).off("error", giveUp).off("timeout", giveUp);
    socket.unshift(received);
    decided(protocol);
  };
  // An error before the first request needs no report: the client has gone away.
  socket.on("readable", look).on("end", giveUp).on("error", giveUp).on("timeout", giveUp);
  socket.setTimeout(timeoutMs);
}

/** The protocol that begins with these bytes; undefined while there are too few to tell. */
export function protocolOf(bytes: Uint8Array): Protocol | undefined {
  if (bytes[0] === handshakeByte) return "tls";
  const length = Math.min(bytes.length, preface.length);
  if (preface.compare(bytes, 0, length, 0, length) !== 0) return "http1";
  return length === preface.length ? "http2" : undefined;
}

/**
 * Throws for the URL of a socket whose path is too long. The system would cut the path: clients would not find the
 * socket, and its file would keep the next start from listening.
 */
export function assertSocketPathFits(url: string): void {
  const path = /^unixs?:\/\/(.*)$/s.exec(url)?.[1] ?? "";
  const problem = socketPathProblem(path);
  if (problem === undefined) return;
  throw Object.assign(new Error(`cannot listen on ${url}: ${problem}; name a shorter one`), { code: "ENAMETOOLONG" });
}

/**
 * Removes the file of a socket whose process was killed. Rejects with EADDRINUSE if another process listens there,
 * since it would never get a connection again (etcd removes the file in any case), and if there is a file with content:
 * a URL is easily mistyped.
 */
export async function clearSocketFile(path: string): Promise<void> {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined || found.isDirectory()) return;
  if (!found.isSocket() && found.size > 0) throw inUse(path, "it is a file, and not empty");
  if (found.isSocket() && (await isServed(path))) throw inUse(path, "another process listens there");
  unlinkSync(path);
}

function inUse(path: string, why: string): Error {
  return Object.assign(new Error(`listen ${path}: address already in use: ${why}`), { code: "EADDRINUSE" });
}

/** Whether a process listens on a socket. The system answers at once, even if that process hangs. */
function isServed(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    const settle = (served: boolean): void => {
      socket.destroy();
      resolve(served);
    };
    socket.once("connect", () => settle(true));
    // A full queue of connections belongs to a process that listens.
    socket.once("error", (error: NodeJS.ErrnoException) => settle(error.code === "EAGAIN"));
  });
}
