/** Opens the client ports, which serve gRPC, the JSON gateway and plain HTTP. */
import type { Socket } from "node:net";
import { serverVersion, versionForClients } from "../base/versions.js";
import type { FileReserve } from "../runtime/file-descriptor-reserve.js";
import type { Logger } from "../runtime/logger.js";
import type { Accounts } from "../serving/grpc/accounts.js";
import { createRpcServer, type RpcServer } from "../serving/grpc/server.js";
import type { AccessRules } from "../serving/http/access.js";
import { createHttpHandler, type HttpHandlerOptions } from "../serving/http/handler.js";
import type { HttpHealth } from "../serving/http/health-checks.js";
import { createHttpServer, type Http2Request, serveOverHttp2 } from "../serving/http/server.js";
import { clientRequests, openListeners } from "../serving/listen/listen.js";
import type { Metrics } from "../serving/metrics/definitions.js";
import type { Admission } from "../serving/tls/acceptor.js";
import { getClientCommonName } from "../serving/tls/certificate-names.js";
import { clientListenerTls } from "../serving/tls/setup.js";
import type { Services } from "./api/types.js";
import type { ServerConfig } from "./config/config.js";
import { methodTable } from "./grpc-methods.js";
import { LazyGateway } from "./json-gateway/lazy-gateway.js";
import type { Member } from "./member/member.js";
import type { Security } from "./member/tls-setup.js";

/** At shutdown, calls in flight get this long plus two election timeouts to finish. That sum equals the request timeout. */
const drainBaseMs = 5000;
/** A member that has not started to serve after this long may lack a quorum. It then serves the pages that `doctor` needs. */
const diagnosisDelayMs = 2000;
const diagnosisPaths: readonly string[] = ["/metrics", "/position"];

export interface ClientPortsOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly member: Member;
  readonly services: Services;
  readonly metrics: Metrics;
  /** TLS settings for accepting clients; undefined if no URL uses TLS. */
  readonly admission: Admission | undefined;
  readonly accessOf?: Security["accessOf"];
  readonly accounts: Accounts;
  readonly position: () => Promise<object>;
  readonly reserve: FileReserve;
  readonly onFatal: (error: unknown) => void;
}

export interface ClientPorts {
  readonly clientUrls: readonly string[];
  readonly metricsUrls: readonly string[];
  /** Returns the given URLs with port 0 replaced by the port that was bound. */
  advertised(urls: readonly string[]): readonly string[];
  /** Starts serving clients, including those whose connections were accepted and held before this call. */
  serve(): void;
  close(): Promise<void>;
}

export async function openClientPorts(options: ClientPortsOptions): Promise<ClientPorts> {
  const { config, reserve, member } = options;
  const isSplit = config.listenClientHttpUrls.length > 0;
  const overHttp2 = (request: Http2Request): void => serveOverHttp2(handler, request);
  const rpc = createRpc(options, isSplit ? undefined : overHttp2);
  const gateway = config.jsonGateway ? createGateway(rpc, options) : undefined;
  const handler = createHttpHandler({
    ...httpOptions(options, "all"),
    gateway: gateway && ((request, response) => gateway.request(request, response)),
  });
  let isServing = false;
  const waiting = new Map<Socket, () => void>();
  const whenServing = (socket: Socket, serve: () => void): void => {
    if (isServing) return serve();
    waiting.set(socket, serve);
    socket.on("error", () => socket.destroy()).once("close", () => waiting.delete(socket));
  };
  const http = createHttpServer(
    (request, response) => {
      if (diagnosisPaths.includes(request.url ?? "")) handler(request, response);
      else whenServing(request.socket, () => handler(request, response));
    },
    {
      upgrades: gateway && {
        acceptsUpgrade: (request) => gateway.acceptsUpgrade(request),
        upgrade: (request, socket, head) => whenServing(socket, () => gateway.upgrade(request, socket, head)),
      },
    },
  );
  const health = createHealthSource(options, () => isServing);
  const metricsServer = createHttpServer(createHttpHandler({ ...httpOptions(options, "metrics"), health }));
  const metrics = (socket: Socket): void => metricsServer.accept(socket);
  // Use the certificate's common name as the user name only with --client-cert-auth.
  const userName = (certificateName: string | undefined): string | undefined =>
    config.clientCertAuth ? certificateName : undefined;
  const requests = clientRequests({
    clientUrls: config.listenClientUrls,
    clientHttpUrls: config.listenClientHttpUrls,
    metricsUrls: config.listenMetricsUrls,
    grpc: (socket, { certificateName }) => whenServing(socket, () => rpc.accept(socket, userName(certificateName))),
    httpOverHttp2: (socket, { certificateName }) =>
      whenServing(socket, () => rpc.acceptHttp(socket, userName(certificateName), overHttp2)),
    http: (socket) => http.accept(socket),
    metrics,
  });
  // The metrics URLs are served immediately, even while the member waits for its peers. All other listeners wait for `serve`.
  const listeners = await openListeners(
    requests.map((request) => (request.http1 === metrics ? request : { ...request, hold: true })),
    {
      ...clientListenerTls(options.admission, options.logger),
      reusePort: config.socketReusePort,
      admit: (socket) => reserve.client(socket),
    },
  );
  // A joining member cannot check certificates yet, and has no data to report.
  const hasState = member.replica.state.members().length > 0;
  const cancelDiagnosis = hasState ? member.clock.after(diagnosisDelayMs, () => listeners.serve()) : undefined;
  const clientUrls = listeners.urls.slice(0, config.listenClientUrls.length);
  const metricsUrls = listeners.urls.slice(listeners.urls.length - config.listenMetricsUrls.length);
  const drainMs = drainBaseMs + 2 * config.electionTimeoutMs;
  return {
    clientUrls,
    metricsUrls,
    advertised: (urls) => urls.map((url, at) => (url.endsWith(":0") ? (clientUrls[at] ?? url) : url)),
    serve: () => {
      isServing = true;
      listeners.serve();
      for (const serve of waiting.values()) serve();
      waiting.clear();
    },
    close: async () => {
      cancelDiagnosis?.();
      for (const socket of waiting.keys()) socket.destroy();
      http.close();
      metricsServer.close();
      await Promise.all([rpc.close(drainMs), listeners.close(drainMs)]);
    },
  };
}

function createRpc(
  { config, logger, member, services, metrics, accessOf, accounts, onFatal }: ClientPortsOptions,
  onOther: ((request: Http2Request) => void) | undefined,
): RpcServer {
  return createRpcServer({
    methods: methodTable(services),
    metrics,
    metricsLevel: config.metrics,
    logger,
    clock: member.clock,
    limits: {
      requestBytesMax: config.maxRequestBytes,
      concurrentStreamsMax: config.maxConcurrentStreams,
      keepalive: {
        clientMinTimeMs: config.grpcKeepaliveMinTimeMs,
        intervalMs: config.grpcKeepaliveIntervalMs,
        timeoutMs: config.grpcKeepaliveTimeoutMs,
      },
    },
    electionTimeoutMs: config.electionTimeoutMs,
    hasLeader: () => member.replica.hasLeader(),
    isElecting: () => member.replica.isElecting(),
    isLearner: () => member.replica.status().learner,
    isPaused: () => member.replica.status().paused === true,
    onHttpRequest: onOther,
    accessOf,
    accounts,
    gatewayClientName: (socket) => (config.clientCertAuth ? getClientCommonName(socket) : undefined),
    onFatal,
  });
}

function createGateway(rpc: RpcServer, { config, logger, member }: ClientPortsOptions): LazyGateway {
  return new LazyGateway({
    rpc,
    access: accessRules(config),
    logger: logger.in("gateway"),
    hasCertificateName: ({ socket }) =>
      config.clientCertAuth && member.replica.state.auth().enabled && getClientCommonName(socket) !== undefined,
  });
}

function accessRules({ corsOrigins, hostWhitelist, advertiseClientUrls }: ServerConfig): AccessRules {
  return { corsOrigins, hostWhitelist, ownUrls: advertiseClientUrls };
}

function httpOptions(options: ClientPortsOptions, paths: HttpHandlerOptions["paths"]): HttpHandlerOptions {
  const { config, logger, member, metrics, position } = options;
  return {
    health: createHealthSource(options),
    metrics,
    versions: {
      server: serverVersion,
      storage: () => member.replica.storageVersion(),
      cluster: () => versionForClients(member.replica.state.clusterVersion()),
    },
    access: accessRules(config),
    logger: logger.in("http"),
    paths,
    debug: config.debugEndpoints,
    raftStatus: () => member.replica.raftStatus(),
    position,
  };
}

function createHealthSource(
  { member: { replica }, admission }: ClientPortsOptions,
  isServing = (): boolean => true,
): HttpHealth {
  return {
    isRevocationListUsable: admission?.revocation?.isUsable?.bind(admission.revocation),
    alarms: () => replica.state.alarms().map(({ type }) => type),
    hasLeader: () => replica.hasLeader(),
    isLearner: () => replica.status().learner,
    disk: () => replica.status(),
    linearizableRead: async () => {
      await replica.linearizableRead();
      if (!isServing()) throw new Error("the member is starting, and does not serve clients yet");
    },
    serializableRead: async () => void replica.state.members(),
  };
}
