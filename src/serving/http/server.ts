/** An HTTP/1 server for connections accepted by the listeners, and an adapter that runs the same handlers over HTTP/2. */
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from "node:http";
import type { Socket } from "node:net";
import { Readable, Writable } from "node:stream";
import { type LargeRequests, largeRequestBytes } from "../../base/net/large-requests.js";
import { connectionFields, type FieldMap, type ParsedHeaders } from "../../http2/headers.js";
import { errorCode } from "../../http2/protocol.js";
import type { Stream } from "../../http2/stream.js";

export interface HttpServer {
  /** Takes over an HTTP/1 connection. */
  accept(socket: Socket): void;
  /** Closes idle connections immediately, and the others after their current response. */
  close(): void;
}

export interface HttpServerOptions {
  /**
   * Timeout in ms for an idle connection. It also limits the total time to receive a request's headers, even if bytes keep arriving.
   * Defaults to 5 min, as in etcd.
   */
  readonly headerMsMax?: number;
  /** Handles protocol upgrades. If unset, upgrade requests are served as ordinary requests. */
  readonly upgrades?: Upgrades | undefined;
}

/** Handles protocol upgrade requests. */
export interface Upgrades {
  /** Whether to upgrade. If false, the request is served as an ordinary request. */
  acceptsUpgrade(request: IncomingMessage): boolean;
  /** Takes over the connection of an accepted upgrade request. */
  upgrade(request: IncomingMessage, socket: Socket, head: Buffer): void;
}

/** Maximum pipelined requests per connection. A connection that exceeds this limit is closed. */
export const pipelinedMax = 100;
const headerMsMaxDefault = 300_000;

export function createHttpServer(handler: RequestListener, options: HttpServerOptions = {}): HttpServer {
  return new InjectedHttpServer(handler, options);
}

class InjectedHttpServer implements HttpServer {
  private readonly server: Server;
  /**
   * Each connection's active request, followed by its pipelined requests. Requests run in order, since each may depend on the previous one.
   */
  private readonly requests = new Map<Socket, (() => void)[]>();
  private readonly headerMsMax: number;
  /** For each connection that is waiting for a request, the timer that closes the connection if no headers arrive. */
  private readonly headerTimers = new Map<Socket, NodeJS.Timeout>();
  private closing = false;

  constructor(handler: RequestListener, { headerMsMax = headerMsMaxDefault, upgrades }: HttpServerOptions) {
    this.headerMsMax = headerMsMax;
    // Decline unwanted upgrades in `shouldUpgradeCallback`, if the runtime supports it. Declining in the "upgrade" event would be too late,
    // because these runtimes may have consumed the request body by then.
    const options = { shouldUpgradeCallback: (request: IncomingMessage) => upgrades?.acceptsUpgrade(request) === true };
    this.server = createServer(options as ServerOptions, (request, response) => {
      if (this.closing) response.shouldKeepAlive = false;
      response.once("close", () => this.onResponseDone(request.socket));
      this.enqueue(request.socket, () => handler(request, response));
    });
    this.server.timeout = headerMsMax;
    this.server.keepAliveTimeout = headerMsMax;
    // Without an "upgrade" listener, Node serves upgrade requests as ordinary requests.
    if (upgrades === undefined) return;
    this.server.on("upgrade", (request: IncomingMessage, socket: Socket, head: Buffer) => {
      clearTimeout(this.headerTimers.get(socket));
      if (upgrades.acceptsUpgrade(request)) {
        this.requests.delete(socket);
        return upgrades.upgrade(request, socket, head);
      }
      // Reached only on Node versions without `shouldUpgradeCallback`, such as Node 20.
      this.awaitRequest(socket);
      socket.unshift(withoutUpgrade(request, head));
      this.server.emit("connection", socket);
    });
  }

  accept(socket: Socket): void {
    if (this.closing) {
      socket.destroy();
      return;
    }
    this.requests.set(socket, []);
    this.awaitRequest(socket);
    socket.once("close", () => {
      clearTimeout(this.headerTimers.get(socket));
      this.headerTimers.delete(socket);
      this.requests.delete(socket);
    });
    this.server.emit("connection", socket);
  }

  close(): void {
    this.closing = true;
    for (const [socket, { length }] of this.requests) if (length === 0) socket.destroy();
  }

  private enqueue(socket: Socket, serve: () => void): void {
    clearTimeout(this.headerTimers.get(socket));
    const requests = this.requests.get(socket);
    if (requests === undefined) return; // the connection has closed
    requests.push(serve);
    if (requests.length === 1) serve();
    else if (requests.length > pipelinedMax) socket.destroy();
  }

  private onResponseDone(socket: Socket): void {
    const requests = this.requests.get(socket);
    if (this.closing) return void socket.end();
    if (requests === undefined) return;
    requests.shift();
    if (requests[0] === undefined) this.awaitRequest(socket);
    else requests[0]();
  }

  /** Closes the connection if no request headers arrive in time. Node's own timeout works only on servers that call `listen`. */
  private awaitRequest(socket: Socket): void {
    this.headerTimers.set(
      socket,
      setTimeout(() => socket.destroy(), this.headerMsMax),
    );
  }
}

/** Headers that request a protocol upgrade. */
const upgradeHeader = /^(?:upgrade|http2-settings)$/i;

/**
 * Serializes a request without its upgrade headers, so that Node can parse it again as an ordinary request. Once an "upgrade" listener is
 * set, Node passes every upgrade request to that listener, even those that litecd declines. For example, `curl --http2` asks for an h2c
 * upgrade, which litecd does not support, and still needs an HTTP/1 response.
 */
export function withoutUpgrade({ method, url, httpVersion, rawHeaders }: IncomingMessage, head: Buffer): Buffer {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    const [name = "", value = ""] = [rawHeaders[at], rawHeaders[at + 1]];
    if (upgradeHeader.test(name)) continue;
    const remaining = /^connection$/i.test(name) ? withoutUpgradeOptions(value) : value;
    if (remaining !== "" || value === "") lines.push(`${name}: ${remaining}`);
  }
  return Buffer.concat([Buffer.from(`${lines.join("\r\n")}\r\n\r\n`, "latin1"), head]);
}

function withoutUpgradeOptions(options: string): string {
  const remaining = options.split(",").filter((option) => !upgradeHeader.test(option.trim()));
  return remaining.join(",").trim();
}

/** A non-gRPC request that arrived over HTTP/2. Browsers and curl send these after negotiating HTTP/2 in the TLS handshake. */
export interface Http2Request extends ParsedHeaders {
  readonly stream: Stream;
  readonly socket: Socket;
  readonly largeRequests: LargeRequests;
}

/** The size that counts for a large body without `content-length`: that of the largest put under the default limits. */
const unknownBodyBytes = 2 << 20;

/**
 * Serves an HTTP/2 request with an HTTP/1 handler. The request and response objects that the handler receives implement only the parts of
 * Node's API that litecd uses.
 */
export function serveOverHttp2(handler: RequestListener, incoming: Http2Request): void {
  const { stream, socket, headers, rawHeaders, largeRequests } = incoming;
  const request = new RequestOverHttp2(stream, { headers, rawHeaders }, socket);
  const response = new ResponseOverHttp2(stream, headers[":method"] === "HEAD" ? "headers-only" : "body");
  let isUndecided = /^\/v3\w*\/kv\//.test(headers[":path"] ?? "");
  const waiter = { resume: () => request.setWaiting(false) };
  stream.listen({
    onData: (chunk) => {
      // Decide at the first chunk. Later, the stream has its full window, and a pause would leave that much data unread.
      if (isUndecided) {
        const bytes = Number(headers["content-length"] ?? (chunk.length < largeRequestBytes ? 0 : unknownBodyBytes));
        const owner = { client: headers["authorization"] ?? "", connection: "" };
        if (bytes >= largeRequestBytes && !largeRequests.enter(waiter, bytes, owner)) request.setWaiting(true);
        isUndecided = false;
      }
      if (!request.push(chunk)) stream.pause();
    },
    onEnd: () => void request.push(null),
    onDrain: () => undefined,
    onClose: () => {
      largeRequests.leave(waiter);
      request.destroy();
      response.destroy();
    },
  });
  handler(request as unknown as IncomingMessage, response as unknown as ServerResponse & { req: IncomingMessage });
}

class RequestOverHttp2 extends Readable {
  readonly method: string | undefined;
  readonly url: string | undefined;
  readonly headers: FieldMap;
  readonly rawHeaders: readonly string[];
  readonly socket: Socket;
  private readonly stream: Stream;
  private isWaiting = false;

  constructor(stream: Stream, { headers, rawHeaders }: ParsedHeaders, socket: Socket) {
    super();
    this.stream = stream;
    this.method = headers[":method"];
    this.url = headers[":path"];
    this.headers = { host: headers[":authority"] ?? "", ...headers };
    this.rawHeaders = rawHeaders;
    this.socket = socket;
  }

  /** Keeps the rest of the body with the client, even if the handler asks for it. */
  setWaiting(isWaiting: boolean): void {
    this.isWaiting = isWaiting;
    if (isWaiting) this.stream.pause();
    else this.stream.resume();
  }

  override _read(): void {
    if (!this.isWaiting) this.stream.resume();
  }
}

class ResponseOverHttp2 extends Writable {
  private readonly stream: Stream;
  private readonly parts: "headers-only" | "body";
  private readonly fields = new Map<string, string>();
  private status = 200;
  private hasBegun = false;

  constructor(stream: Stream, parts: "headers-only" | "body") {
    super();
    this.stream = stream;
    this.parts = parts;
    // The client may disconnect before the response is sent.
    this.on("error", () => undefined);
  }

  get headersSent(): boolean {
    return this.hasBegun;
  }

  setHeader(name: string, value: string): void {
    const field = name.toLowerCase();
    if (!connectionFields.has(field)) this.fields.set(field, value);
  }

  writeHead(status: number, headers: Readonly<Record<string, string>> = {}): void {
    this.status = status;
    for (const [name, value] of Object.entries(headers)) this.setHeader(name, value);
    this.begin();
  }

  override _write(bytes: Buffer, _encoding: string, written: (error?: Error) => void): void {
    this.begin();
    if (this.parts === "headers-only") return written();
    this.stream.write(bytes, () => written());
  }

  override _final(ended: () => void): void {
    this.begin();
    this.stream.refuseRest();
    this.stream.end();
    ended();
  }

  override _destroy(error: Error | null, destroyed: (error: Error | null) => void): void {
    if (!this.writableFinished) this.stream.reset(errorCode.cancel);
    destroyed(error);
  }

  private begin(): void {
    if (this.hasBegun) return;
    this.hasBegun = true;
    this.stream.respond([":status", String(this.status), ...Array.from(this.fields).flat()]);
  }
}
