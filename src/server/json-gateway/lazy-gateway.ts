/** Entry point of the JSON gateway: recognizes gateway requests, checks access and loads the gateway on the first request. */
import { type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { errorCode } from "../../base/error-values.js";
import type { Logger } from "../../runtime/logger.js";
import { type AccessRules, checkAccess } from "../../serving/http/access.js";
import { errorReply, type Reply, send } from "../../serving/http/reply.js";
import type { Upgrades } from "../../serving/http/server.js";
import type { Gateway, GatewayOptions } from "./gateway.js";

export interface LazyGatewayOptions extends GatewayOptions {
  readonly logger: Logger;
  readonly access: AccessRules;
  /**
   * Whether the request has a client certificate whose CommonName would identify the user over gRPC. The JSON gateway cannot authenticate
   * by CommonName, so it rejects these requests.
   */
  readonly hasCertificateName: (request: IncomingMessage) => boolean;
}

const nameIgnored = "CommonName of client sending a request against gateway will be ignored and not used as expected";

export class LazyGateway implements Upgrades {
  private readonly options: LazyGatewayOptions;
  private gateway: Promise<Gateway> | undefined;

  constructor(options: LazyGatewayOptions) {
    this.options = options;
  }

  /** Serves a request that has passed the access rules. Returns false if it is not for the gateway. */
  request(request: IncomingMessage, response: ServerResponse): boolean {
    const path = getGatewayPath(request);
    if (path === undefined) return false;
    if (this.options.hasCertificateName(request)) send(response, errorReply(400, nameIgnored));
    else void this.serve(request, response, path);
    return true;
  }

  acceptsUpgrade(request: IncomingMessage): boolean {
    return getGatewayPath(request) !== undefined && /^websocket$/i.test(request.headers.upgrade ?? "");
  }

  /** Checks the access rules and then serves a WebSocket upgrade request. */
  upgrade(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const path = getGatewayPath(request) ?? "";
    socket.on("error", () => socket.destroy());
    const { access, hasCertificateName } = this.options;
    const refusal = hasCertificateName(request) ? errorReply(400, nameIgnored) : checkAccess(access, request);
    if (refusal === undefined) void this.serveSocket(request, socket, head, path);
    else refuse(socket, refusal);
  }

  private async serve(request: IncomingMessage, response: ServerResponse, path: string): Promise<void> {
    try {
      (await this.load()).serve(request, response, path);
    } catch (error) {
      send(response, this.failed(error));
    }
  }

  private async serveSocket(request: IncomingMessage, socket: Socket, head: Buffer, path: string): Promise<void> {
    try {
      await (await this.load()).accept({ request, socket, head }, path);
    } catch (error) {
      refuse(socket, errorCode(error) === "ERR_MODULE_NOT_FOUND" ? socketsMissing : this.failed(error));
    }
  }

  private load(): Promise<Gateway> {
    this.gateway ??= import("./gateway.js").then((module) => new module.Gateway(this.options));
    return this.gateway;
  }

  private failed(error: unknown): Reply {
    this.options.logger.error("JSON gateway request failed", { error });
    return errorReply(500, "Internal Server Error");
  }
}

/** Returns the gateway path of a request, with `/v3beta/` mapped to `/v3/`, or undefined for other requests. */
function getGatewayPath({ url = "" }: IncomingMessage): string | undefined {
  const [path = ""] = url.split("?");
  return /^\/v3(?:beta)?\//.test(path) ? path.replace(/^\/v3beta\//, "/v3/") : undefined;
}

const socketsMissing = errorReply(501, "WebSockets require the ws package: run 'npm install ws' on the server");

/** Writes an HTTP error response directly to the socket of an upgrade request. Node's HTTP server has already released that socket. */
function refuse(socket: Socket, { httpStatus, body, headers }: Reply): void {
  const allHeaders = { ...headers, "Content-Length": String(Buffer.byteLength(body)), Connection: "close" };
  const lines = Object.entries(allHeaders).map(([name, value]) => `${name}: ${value}`);
  socket.end([`HTTP/1.1 ${httpStatus} ${STATUS_CODES[httpStatus] ?? ""}`, ...lines, "", body].join("\r\n"));
}
