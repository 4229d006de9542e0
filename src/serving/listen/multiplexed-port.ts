/**
 * A listening socket that serves both gRPC and HTTP/1, in plaintext and with TLS. The first bytes of each connection determine its
 * protocol. This file also parses listen URLs and binds TCP and Unix sockets.
 */
import { once } from "node:events";
import { lstatSync, unlinkSync } from "node:fs";
import { connect, createServer, isIPv6, type ListenOptions, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { socketPathProblem } from "../../base/net/socket-path.js";
import { formatRemoteAddress } from "../../base/net/sockets.js";
import { parseHostAndPort } from "./urls.js";

/** The client's identity as established by TLS. */
export interface ClientIdentity {
  /** The Common Name of the client certificate, if a certificate was required. */
  readonly certificateName: string | undefined;
}

/** A connection handler. The handler takes ownership of the socket: it must handle the socket's errors and close it. */
export type Accept = (socket: Socket, caller: ClientIdentity) => void;

/** A connection that has completed its TLS handshake. */
export interface SecuredConnection {
  /** The TLS socket, which reads and writes decrypted data. */
  readonly socket: TLSSocket;
  /** The underlying socket. */
  readonly plain: Socket;
  /** The Common Name of the verified certificate. Undefined if no certificate was required, or if the certificate has no Common Name. */
  readonly commonName: string | undefined;
}

/** Creates a port's TLS acceptor. The acceptor performs the handshake on a connection, and closes the connection if the handshake fails. */
export type Secure = (
  protocols: readonly AlpnProtocol[],
  onSecured: (connection: SecuredConnection) => void,
) => (plain: Socket) => void;

export type AlpnProtocol = "h2" | "http/1.1";

/** The connection handler for each protocol. Connections that use another protocol are closed. */
export interface ProtocolHandlers {
  readonly http1?: Accept | undefined;
  readonly http2?: Accept | undefined;
}

export interface PortOptions {
  readonly where: ListenOptions;
  /** Handlers for plaintext connections. `plaintext`, `secured` or both must be set. */
  readonly plaintext: ProtocolHandlers | undefined;
  readonly secured: (ProtocolHandlers & { readonly secure: Secure }) | undefined;
  readonly hold: boolean;
  readonly firstBytesTimeoutMs: number;
  /** Maximum wait for the first byte on a TLS-only port, in ms. */
  readonly handshakeTimeoutMs: number;
  /** Called when a client uses plaintext on a TLS-only port, or vice versa. */
  readonly onMismatch: (remote: string, reason: string) => void;
  readonly admit: Admit;
}

/**
 * Decides whether to accept a new connection. "normal" accepts the connection without limits. "short-lived" accepts the connection for
 * HTTP/1 only, and closes it after {@link shortLivedMs}. Short-lived connections let health checks work while the server is at its
 * connection limit.
 */
export type Admit = (socket: Socket) => "normal" | "short-lived" | "refused";

/** Lifetime of a "short-lived" connection, in ms. It is long enough for a request to any HTTP endpoint, including /metrics. */
const shortLivedMs = 5000;

/** The handlers for plaintext connections, and the function that starts a TLS handshake. */
interface Route {
  readonly plaintext: ProtocolHandlers | undefined;
  readonly startHandshake: ((plain: Socket) => void) | undefined;
}

/** Options for accepted sockets: TCP_NODELAY for low latency, and TCP keepalive to detect dead clients. */
export const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 } as const;

const anonymous: ClientIdentity = { certificateName: undefined };

export class Port {
  private readonly options: PortOptions;
  private readonly server: Server;
  private readonly routes: Readonly<Record<"normal" | "short-lived", Route>>;
  /** Connections not yet passed to a handler. */
  private readonly pendingConnections = new Map<Socket, Route>();
  private readonly connections = new Set<Socket>();
  private state: "held" | "serving";

  constructor(options: PortOptions) {
    const { plaintext, secured } = options;
    this.options = options;
    this.state = options.hold ? "held" : "serving";
    this.routes = {
      normal: this.createRoute(plaintext, secured),
      "short-lived": this.createRoute(
        plaintext && { http1: plaintext.http1 },
        secured && { http1: secured.http1, secure: secured.secure },
      ),
    };
    this.server = createServer(socketOptions, (socket) => this.accept(socket));
  }

  /** Returns the URL with port 0 replaced by the assigned port. */
  bound(url: string): string {
    return boundUrl(url, this.server);
  }

  /** Starts listening. See {@link listenAt} for `siblings`. */
  async open(siblings: readonly ListenOptions[]): Promise<void> {
    await listenAt(this.server, this.options.where, siblings);
  }

  serve(): void {
    if (this.state === "serving") return;
    this.state = "serving";
    for (const [socket, route] of this.pendingConnections) this.dispatch(socket, route);
  }

  async close(drainMs: number): Promise<void> {
    if (!this.server.listening) return;
    const closed = new Promise<void>((resolve) => void this.server.close(() => resolve()));
    for (const socket of this.pendingConnections.keys()) socket.destroy();
    const destroyTimer = setTimeout(() => {
      for (const socket of this.connections) socket.destroy();
    }, drainMs);
    await closed;
    clearTimeout(destroyTimer);
  }

  private createRoute(plaintext: ProtocolHandlers | undefined, secured: PortOptions["secured"]): Route {
    return {
      plaintext,
      startHandshake: secured?.secure(alpnProtocols(secured), (connection) => this.secured(connection)),
    };
  }

  private accept(socket: Socket): void {
    const admission = this.options.admit(socket);
    if (admission === "refused") return reset(socket);
    if (admission === "short-lived") destroyAfter(socket, shortLivedMs);
    const route = this.routes[admission];
    this.connections.add(socket);
    this.pendingConnections.set(socket, route);
    socket.once("close", () => {
      this.connections.delete(socket);
      this.pendingConnections.delete(socket);
    });
    if (this.state === "serving") this.dispatch(socket, route);
    // Until `serve` is called, only socket errors are handled. A normal disconnect is detected later, when the socket is read.
    else socket.once("error", () => socket.destroy());
  }

  private dispatch(socket: Socket, route: Route): void {
    const { firstBytesTimeoutMs, handshakeTimeoutMs } = this.options;
    detectProtocol(socket, route.plaintext === undefined ? handshakeTimeoutMs : firstBytesTimeoutMs, (protocol) => {
      if (protocol === "tls") this.dispatchTls(socket, route);
      else this.dispatchPlaintext(socket, route, protocol);
    });
  }

  private dispatchTls(socket: Socket, { plaintext, startHandshake }: Route): void {
    // The connection stays in `pendingConnections` until the handshake completes.
    if (startHandshake !== undefined) return startHandshake(socket);
    this.mismatch(socket, "the client uses TLS, but this port is plaintext");
    // Let the HTTP/1 server reply with status 400. A TLS client turns that plaintext reply into a clear error.
    this.handOver(socket, plaintext?.http1);
  }

  private dispatchPlaintext(socket: Socket, { plaintext }: Route, protocol: "http1" | "http2"): void {
    if (plaintext !== undefined) return this.handOver(socket, plaintext[protocol]);
    this.mismatch(socket, "the client uses plaintext, but this port requires TLS");
    if (protocol === "http1") {
      socket.on("error", () => socket.destroy());
      // Close the connection even if the client keeps sending.
      destroyAfter(socket, this.options.handshakeTimeoutMs);
      socket.resume().end(tlsRequiredResponse);
    } else reset(socket);
  }

  private handOver(socket: Socket, handler: Accept | undefined): void {
    this.pendingConnections.delete(socket);
    if (handler === undefined) reset(socket);
    else handler(socket, anonymous);
  }

  private secured({ socket, plain, commonName }: SecuredConnection): void {
    const protocol = socket.alpnProtocol === "h2" ? "http2" : "http1";
    const handler = this.options.secured?.[protocol];
    const dispatch = (): void => {
      this.pendingConnections.delete(plain);
      if (handler === undefined) socket.destroy();
      else handler(socket, { certificateName: commonName });
    };
    if (protocol === "http1") return dispatch();
    // A client may negotiate HTTP/2 and then send something else.
    detectProtocol(socket, this.options.firstBytesTimeoutMs, (detected) => {
      if (detected === "http2") dispatch();
      else socket.destroy();
    });
  }

  private mismatch(socket: Socket, reason: string): void {
    this.options.onMismatch(formatRemoteAddress(socket), reason);
  }
}

const tlsRequiredResponse = [
  "HTTP/1.0 400 Bad Request",
  "Content-Type: text/plain; charset=utf-8",
  "Connection: close",
  "",
  "This port requires TLS: use https.\n",
].join("\r\n");

function alpnProtocols(handlers: ProtocolHandlers): readonly AlpnProtocol[] {
  return [
    ...(handlers.http2 === undefined ? [] : (["h2"] as const)),
    ...(handlers.http1 === undefined ? [] : (["http/1.1"] as const)),
  ];
}

/** Destroys a connection after a delay, regardless of activity. */
function destroyAfter(socket: Socket, delayMs: number): void {
  const destroyTimer = setTimeout(() => socket.destroy(), delayMs);
  socket.once("close", () => clearTimeout(destroyTimer));
}

function reset(socket: Socket): void {
  // Only TCP supports a reset; a Unix socket is simply closed.
  if (socket.remoteAddress === undefined) socket.destroy();
  else socket.resetAndDestroy();
}

/** Thrown for a URL that cannot be listened on. */
export class ListenError extends Error {
  override readonly name = "ListenError";
}

/**
 * Starts listening, replacing any stale Unix socket file. Rejects with the system error.
 *
 * As in etcd, a wildcard host binds both IPv4 and IPv6. On a machine without IPv6, it binds only IPv4. `siblings` are the caller's other
 * listen addresses. If a sibling has an IPv6 address and the same port, `0.0.0.0` binds only IPv4.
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
    // Fall back to IPv4, because the machine may have no IPv6. The error code for missing IPv6 varies by system, and most other problems
    // will fail the IPv4 bind too. EADDRINUSE is rethrown, since the port may be in use on IPv6 only.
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

/** Parses a URL (`http://host:port`, `unix://path` or their TLS forms) into listen options. Throws {@link ListenError}. */
export function parseListenUrl(url: string): ListenOptions {
  const [, scheme = "", afterScheme = ""] = /^([a-z]+):\/\/(.*)$/.exec(url) ?? [];
  switch (scheme) {
    case "unix":
    case "unixs":
      return { path: afterScheme };
    case "http":
    case "https":
      return tcpOptions(url, afterScheme);
    default:
      throw new ListenError(`cannot listen on ${url}: the scheme must be http, https, unix or unixs`);
  }
}

function tcpOptions(url: string, afterScheme: string): ListenOptions {
  const parsed = parseHostAndPort(afterScheme);
  if (parsed === undefined) throw new ListenError(`cannot listen on ${url}: expected scheme://host:port`);
  return { host: parsed.host, port: parsed.port };
}

/** Adds `reusePort` to TCP listen options if requested. Node's type definitions lack this option. */
export function withReusePort<Place extends object>(address: Place, reusePort: boolean): Place {
  return reusePort && !("path" in address) ? { ...address, reusePort } : address;
}

/** Returns the URL with port 0 replaced by the assigned port. */
export function boundUrl(url: string, server: Server): string {
  const address = server.address();
  if (address === null || typeof address === "string") return url;
  return url.replace(/:0\/?$/, `:${address.port}`);
}

/** The start of the HTTP/2 connection preface. No HTTP/1 request begins with it. */
const preface = Buffer.from("PRI * HTTP/2.0\r\n");

/** The first byte of a TLS handshake record. No HTTP method begins with it. */
const handshakeByte = 0x16;

export type Protocol = "tls" | "http1" | "http2";

/**
 * Reads the first bytes of a connection, pushes them back onto the socket, and calls `onDetected` with the protocol that they identify. The
 * connection may end, fail or stay idle for `timeoutMs` before the protocol is known. In that case the socket is destroyed and `onDetected`
 * is not called.
 */
export function detectProtocol(socket: Socket, timeoutMs: number, onDetected: (protocol: Protocol) => void): void {
  let received: Buffer = Buffer.alloc(0);
  const destroySocket = (): void => void socket.destroy();
  const onReadable = (): void => {
    for (let chunk = socket.read() as Buffer | null; chunk !== null; chunk = socket.read() as Buffer | null) {
      received = received.length === 0 ? chunk : Buffer.concat([received, chunk]);
    }
    const protocol = sniffProtocol(received);
    if (protocol === undefined) return;
    socket.setTimeout(0);
    socket
      .off("readable", onReadable)
      .off("end", destroySocket)
      .off("error", destroySocket)
      .off("timeout", destroySocket);
    socket.unshift(received);
    onDetected(protocol);
  };
  // An error before the first request only means that the client disconnected, so it is not logged.
  socket.on("readable", onReadable).on("end", destroySocket).on("error", destroySocket).on("timeout", destroySocket);
  socket.setTimeout(timeoutMs);
}

/** Returns the protocol that starts with these bytes, or undefined if more bytes are needed. */
export function sniffProtocol(bytes: Uint8Array): Protocol | undefined {
  if (bytes[0] === handshakeByte) return "tls";
  const length = Math.min(bytes.length, preface.length);
  if (preface.compare(bytes, 0, length, 0, length) !== 0) return "http1";
  return length === preface.length ? "http2" : undefined;
}

/**
 * Throws if the path in a Unix socket URL is too long. The OS would truncate such a path, and clients would not find the socket. The socket
 * file with the truncated name would also be left behind and block the next start.
 */
export function assertSocketPathFits(url: string): void {
  const path = /^unixs?:\/\/(.*)$/s.exec(url)?.[1] ?? "";
  const problem = socketPathProblem(path);
  if (problem === undefined) return;
  throw Object.assign(new Error(`cannot listen on ${url}: ${problem}; use a shorter path`), { code: "ENAMETOOLONG" });
}

/**
 * Removes a stale Unix socket file. Rejects with EADDRINUSE if another process is listening on the socket, because removing the file would
 * make that process unreachable. (etcd removes the file regardless.) Also rejects if the path is a non-empty regular file, in case the URL
 * was mistyped.
 */
export async function clearSocketFile(path: string): Promise<void> {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined || found.isDirectory()) return;
  if (!found.isSocket() && found.size > 0) throw inUse(path, "the path is a non-empty file");
  if (found.isSocket() && (await hasListener(path))) throw inUse(path, "another process is listening on this socket");
  unlinkSync(path);
}

function inUse(path: string, why: string): Error {
  return Object.assign(new Error(`listen ${path}: address already in use: ${why}`), { code: "EADDRINUSE" });
}

/** Whether a process is listening on a Unix socket. The kernel responds immediately, even if that process is hung. */
function hasListener(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    const settle = (served: boolean): void => {
      socket.destroy();
      resolve(served);
    };
    socket.once("connect", () => settle(true));
    // EAGAIN means that the backlog is full, so a process is listening.
    socket.once("error", (error: NodeJS.ErrnoException) => settle(error.code === "EAGAIN"));
  });
}
