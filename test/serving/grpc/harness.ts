/** A gRPC server on its own port with handlers that the test supplies, and a raw client that exposes the response headers. */

import { once } from "node:events";
import {
  type ClientHttp2Session,
  connect,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
  type OutgoingHttpHeaders,
} from "node:http2";
import { createServer, type Socket } from "node:net";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { PutRequest, PutResponse } from "../../../proto/gen/etcd/rpc.js";
import { type Clock, systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import type { Services } from "../../../src/server/api/types.js";
import { methodTable } from "../../../src/server/grpc-methods.js";
import { createRpcServer, type RpcServer, type RpcServerOptions } from "../../../src/serving/grpc/server.js";
import { createMetrics, type Metrics } from "../../../src/serving/metrics/definitions.js";
/** Handlers by service. A test supplies only those that it calls. */
export type PartialServices = { readonly [Service in keyof Services]?: Partial<Services[Service]> };

export interface Harness extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
  readonly metrics: Metrics;
  readonly rpc: RpcServer;
  /** Errors that would have ended the process. */
  readonly fatal: unknown[];
}

/** Starts the server. `names` are the certificate names to assign to its first connections, in order. */
export async function startRpc(
  services: PartialServices,
  options: Partial<RpcServerOptions> = {},
  names: readonly (string | undefined)[] = [],
): Promise<Harness> {
  const namesLeft = [...names];
  const metrics = createMetrics();
  const fatal: unknown[] = [];
  const rpc = createRpcServer({
    methods: methodTable(withEmptyServices(services)),
    metrics,
    metricsLevel: "basic",
    logger: silentLogger,
    clock: systemClock,
    limits: {
      requestBytesMax: 1_572_864,
      concurrentStreamsMax: 4_294_967_295,
      keepalive: { clientMinTimeMs: 5000, intervalMs: 7_200_000, timeoutMs: 20_000 },
    },
    electionTimeoutMs: 1000,
    hasLeader: () => true,
    isLearner: () => false,
    onFatal: (error) => fatal.push(error),
    ...options,
  });
  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
    rpc.accept(socket, namesLeft.shift());
  });
  await new Promise<void>((resolve) => void listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as { port: number };
  const close = async (): Promise<void> => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => listener.close(resolve));
  };
  return { port, url: `http://127.0.0.1:${port}`, metrics, rpc, fatal, [Symbol.asyncDispose]: close };
}

const serviceNames = [
  "kv",
  "watch",
  "lease",
  "cluster",
  "maintenance",
  "auth",
  "lock",
  "election",
  "health",
  "times",
  "trust",
  "backup",
  "clients",
  "move",
  "space",
];

function withEmptyServices(services: PartialServices): Services {
  // The cast is safe because a test calls only the handlers that it supplies.
  return { ...Object.fromEntries(serviceNames.map((name) => [name, {}])), ...services } as unknown as Services;
}

/** Wraps a message in a gRPC frame. */
export function frame(message: Uint8Array, flag = 0): Buffer {
  const header = Buffer.alloc(5);
  header.writeUInt8(flag, 0);
  header.writeUInt32BE(message.length, 1);
  return Buffer.concat([header, message]);
}

export function putBytes(value: Uint8Array = Buffer.from("v")): Uint8Array {
  return PutRequest.encode({ ...PutRequest.fromPartial({}), key: Buffer.from("k"), value }).finish();
}

export const putPath = "/etcdserverpb.KV/Put";

export interface RawRequest {
  readonly path?: string;
  readonly headers?: OutgoingHttpHeaders;
  /** Chunks to write in order. Defaults to one valid put. */
  readonly body?: readonly Uint8Array[];
  /** Whether the request side is closed after the body. */
  readonly end?: boolean;
}

/** A response. The status fields may come from its headers or its trailers. */
export interface RawResponse {
  readonly httpStatus: number | undefined;
  readonly contentType: string | undefined;
  readonly grpcStatus: string | undefined;
  readonly grpcMessage: string | undefined;
  readonly body: Buffer;
  readonly rstCode: number;
}

/** Sends one request on a new connection. Resolves when the stream has closed. */
export async function callOnce(url: string, request: RawRequest = {}): Promise<RawResponse> {
  const session = connect(url);
  session.on("error", () => undefined); // the stream reports the error
  try {
    return await callOn(session, request);
  } finally {
    session.destroy();
  }
}

export async function callOn(session: ClientHttp2Session, request: RawRequest): Promise<RawResponse> {
  const { path = putPath, headers = {}, body = [frame(putBytes())], end = true } = request;
  const stream = session.request(
    { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers", ...headers },
    { endStream: false },
  );
  let fields: IncomingHttpHeaders & IncomingHttpStatusHeader = {};
  const chunks: Buffer[] = [];
  stream.on("response", (first) => (fields = { ...fields, ...first }));
  stream.on("trailers", (last: IncomingHttpHeaders) => (fields = { ...fields, ...last }));
  stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  stream.on("error", () => undefined); // "close" follows, with the code
  const closed = once(stream, "close");
  for (const part of body) if (part.length > 0) stream.write(part);
  if (end) stream.end();
  await closed;
  return {
    httpStatus: fields[":status"],
    contentType: fields["content-type"],
    grpcStatus: fields["grpc-status"] as string | undefined,
    grpcMessage: fields["grpc-message"] as string | undefined,
    body: Buffer.concat(chunks),
    rstCode: stream.rstCode,
  };
}

/** Formats a response's status code and message as one line. */
export function statusOf(response: RawResponse): string {
  return `${response.grpcStatus} ${response.grpcMessage}`.trim();
}

export function decodePutResponse(response: RawResponse): PutResponse {
  return PutResponse.decode(new BinaryReader(response.body.subarray(5)));
}

/** A fake clock that moves only when the test advances it. */
export class ManualClock implements Clock {
  private nowMs = 0;
  private readonly timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();

  wallMs(): number {
    return this.nowMs;
  }

  monotonicMs(): number {
    return this.nowMs;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { atMs: this.nowMs + delayMs, callback };
    this.timers.add(timer);
    return () => void this.timers.delete(timer);
  }

  get waiting(): number {
    return this.timers.size;
  }

  advance(ms: number): void {
    this.nowMs += ms;
    for (const timer of [...this.timers].toSorted((a, b) => a.atMs - b.atMs)) {
      if (timer.atMs > this.nowMs || !this.timers.delete(timer)) continue;
      timer.callback();
    }
  }
}
