/**
 * The JSON gateway: turns HTTP and WebSocket requests for `/v3/…` into gRPC calls. etcd's JSON gateway connects to its own server as a
 * client. This gateway instead passes an in-process stream of gRPC frames to the server. Permissions, errors, deadlines, metrics and limits
 * are therefore the same as for any other call, and the gateway only converts the encoding.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { WebSocket } from "ws";
import { type JsonMethod, methods } from "../../../proto/gen/etcd/json-fields.js";
import { Code, type WireStatus } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import { parseTimeoutMs } from "../../grpc/frames.js";
import type { VirtualConnection } from "../../serving/grpc/connection.js";
import type { RpcServer } from "../../serving/grpc/server.js";
import type { CallStream } from "../../serving/grpc/server-call.js";
import { send } from "../../serving/http/reply.js";
import {
  type AcceptSocket,
  createHttpWriter,
  createSocketWriter,
  GatewayCall,
  type Handshake,
  jsonFactor,
  loadWebSockets,
} from "./gateway-call.js";
import { callHeaders, errorBody, gatewayPaths } from "./http-mapping.js";

export interface GatewayOptions {
  readonly rpc: RpcServer;
  /**
   * Maximum time to receive a request, in ms. Does not apply to bidirectional streams. Defaults to 5 min, like the HTTP server's timeout
   * for request headers.
   */
  readonly requestMsMax?: number;
}

interface Target {
  readonly grpcPath: string;
  readonly method: JsonMethod;
}

export const requestMsMaxDefault = 300_000;
const notFound: WireStatus = { code: Code.NOT_FOUND, message: "Not Found" };

export class Gateway {
  private readonly options: GatewayOptions;
  /** Per-connection state. Calls on the same connection share a limit on buffered bytes. */
  private readonly connections = new WeakMap<Socket, VirtualConnection>();
  private webSockets: Promise<AcceptSocket> | undefined;

  constructor(options: GatewayOptions) {
    this.options = options;
  }

  /** Serves an HTTP request for a gateway path. */
  serve(request: IncomingMessage, response: ServerResponse, path: string): void {
    const target = findTarget(path);
    if (target === undefined) return reply(response, 404, notFound);
    if (request.method !== "POST") {
      return reply(response, 501, { code: Code.UNIMPLEMENTED, message: "Method Not Allowed" });
    }
    const timeout = request.headers["grpc-timeout"];
    if (typeof timeout === "string" && parseTimeoutMs(timeout) === undefined) {
      return reply(response, 400, { code: Code.INVALID_ARGUMENT, message: `invalid grpc-timeout: ${timeout}` });
    }
    const call = new GatewayCall({
      ...this.callOptions(target, request),
      writer: createHttpWriter(target.method.kind, response),
      onReady: () => void request.resume(),
    });
    response.once("close", () => call.destroy());
    request.on("data", (chunk: Buffer) => {
      if (!call.receive(chunk)) request.pause();
    });
    request.on("end", () => call.receivedAll());
  }

  /** Upgrades to a WebSocket and serves one call on it. Rejects if the optional package `ws` is not installed. */
  async accept(handshake: Handshake, path: string): Promise<void> {
    const { request } = handshake;
    this.webSockets ??= loadWebSockets(this.getConnection(request).options.messageBytesMax * jsonFactor);
    (await this.webSockets)(handshake, (socket) => this.serveSocket(request, socket, path));
  }

  /** Serves one call on a WebSocket. The incoming WebSocket messages are joined and parsed like an HTTP request body. */
  private serveSocket(request: IncomingMessage, socket: WebSocket, path: string): void {
    const target = findTarget(path);
    if (target === undefined) return createSocketWriter("unary", socket).end(notFound, () => undefined);
    const call = new GatewayCall({
      ...this.callOptions(target, request),
      writer: createSocketWriter(target.method.kind, socket),
      onReady: () => socket.resume(),
    });
    socket.on("close", () => call.destroy());
    socket.on("message", (data: Buffer) => {
      if (!call.receive(data)) socket.pause();
    });
  }

  private callOptions({ grpcPath, method }: Target, request: IncomingMessage) {
    const connection = this.getConnection(request);
    const startCall = (stream: CallStream): void => {
      // Disable the idle timeout once the call has started.
      request.socket.setTimeout(0);
      this.options.rpc.serveVirtual({ stream, ...callHeaders(grpcPath, request.rawHeaders) }, connection);
    };
    return { connection, method, startCall, requestMsMax: this.options.requestMsMax ?? requestMsMaxDefault };
  }

  private getConnection(request: IncomingMessage): VirtualConnection {
    const { socket } = request;
    const known = this.connections.get(socket);
    if (known !== undefined) return known;
    const connection = this.options.rpc.virtualConnection(socket);
    // The client can disconnect while this module is being loaded.
    if (socket.destroyed) connection.close();
    else socket.once("close", () => connection.close());
    this.connections.set(socket, connection);
    return connection;
  }
}

function findTarget(path: string): Target | undefined {
  const grpcPath = gatewayPaths.get(path);
  if (grpcPath === undefined) return undefined;
  const method = methods[grpcPath];
  invariant(method !== undefined, "every JSON gateway path must map to a gRPC method", { path, grpcPath });
  return { grpcPath, method };
}

/** Sends an error for a request that is rejected before it becomes a call. */
function reply(response: ServerResponse, httpStatus: number, status: WireStatus): void {
  send(response, { httpStatus, body: errorBody(status), headers: { "Content-Type": "application/json" } });
}
