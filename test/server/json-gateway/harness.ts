/** Starts the gateway on its own port, with handlers that the test supplies and limits that the test can lower. */
import { createServer, type Socket } from "node:net";
import { silentLogger } from "../../../src/runtime/logger.js";
import { LazyGateway } from "../../../src/server/json-gateway/lazy-gateway.js";
import type { RpcServerOptions } from "../../../src/serving/grpc/server.js";
import { createHttpHandler } from "../../../src/serving/http/handler.js";
import { createHttpServer, type HttpServer } from "../../../src/serving/http/server.js";
import { type Harness, type PartialServices, startRpc } from "../../serving/grpc/harness.js";

export interface GatewayLimits {
  readonly requestMsMax?: number;
  readonly headerMsMax?: number;
  readonly corsOrigins?: readonly string[];
  readonly hostWhitelist?: readonly string[];
  readonly rpc?: Partial<RpcServerOptions>;
}

export interface GatewayHarness extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
  readonly rpc: Harness;
  readonly http: HttpServer;
}

export async function startGateway(services: PartialServices, limits: GatewayLimits = {}): Promise<GatewayHarness> {
  const { corsOrigins = ["*"], hostWhitelist = ["*"], requestMsMax, headerMsMax } = limits;
  const rpc = await startRpc(services, limits.rpc);
  const access = { corsOrigins, hostWhitelist };
  const gateway = new LazyGateway({
    rpc: rpc.rpc,
    access,
    logger: silentLogger,
    hasCertificateName: () => false,
    ...(requestMsMax === undefined ? {} : { requestMsMax }),
  });
  const handler = createHttpHandler({
    health: {
      alarms: () => [],
      hasLeader: () => true,
      isLearner: () => false,
      linearizableRead: async () => undefined,
      serializableRead: async () => undefined,
    },
    metrics: rpc.metrics,
    versions: { server: "3.7.0", storage: () => "3.7.0", cluster: () => "3.7.0" },
    access,
    logger: silentLogger,
    gateway: (request, response) => gateway.request(request, response),
    paths: "all",
  });
  const http = createHttpServer(handler, {
    ...(headerMsMax === undefined ? {} : { headerMsMax }),
    upgrades: gateway,
  });
  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
    http.accept(socket);
  });
  await new Promise<void>((resolve) => void listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as { port: number };
  const close = async (): Promise<void> => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => listener.close(resolve));
    await rpc[Symbol.asyncDispose]();
  };
  return { port, url: `http://127.0.0.1:${port}`, rpc, http, [Symbol.asyncDispose]: close };
}
