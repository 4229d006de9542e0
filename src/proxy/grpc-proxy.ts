/** `litecd grpc-proxy`: creates and connects the proxy's components, and opens its ports. */

import type { RequestListener } from "node:http";
import type { Socket } from "node:net";
import { goQuote, milliseconds } from "../base/go/go-formats.js";
import { withoutSecrets } from "../client/transport/endpoint-urls.js";
import { type SharedTlsOptions, sharedIdentity, TlsIdentity } from "../client/transport/tls.js";
import type { ConnectionSettings } from "../client/transport/transport.js";
import { systemClock } from "../runtime/clock.js";
import { fileReserve } from "../runtime/file-descriptor-reserve.js";
import type { Logger } from "../runtime/logger.js";
import { createRpcServer, type RpcServer } from "../serving/grpc/server.js";
import { createHttpServer, serveOverHttp2 } from "../serving/http/server.js";
import { type Listeners, openListeners } from "../serving/listen/listen.js";
import { addBuildInfo } from "../serving/metrics/build-info.js";
import { createMetrics, type Metrics } from "../serving/metrics/definitions.js";
import { Counter } from "../serving/metrics/instruments.js";
import type { Admission } from "../serving/tls/acceptor.js";
import { getCommonName } from "../serving/tls/certificate-names.js";
import { clientTlsFromFlags, tlsProtocol } from "../serving/tls/flags.js";
import { clientListenerTls, openTlsFor } from "../serving/tls/setup.js";
import { listenFailure, parseAddress, readNamedFile, resolveTargets } from "./addresses.js";
import { withCallLog } from "./call-log.js";
import { type GrpcProxyValues, StartRefused } from "./flags.js";
import { type ProxyParts, proxyMethods } from "./grpc-methods.js";
import { createHttpHandler } from "./http-endpoints.js";
import { Renewals } from "./lease-renewals.js";
import { Members } from "./member-selection.js";
import { Cache } from "./range-cache.js";
import { ProxyRegistry, selfAsMember } from "./registry.js";
import type { Running } from "./tcp-gateway.js";
import { Feeds } from "./watch-coalescing.js";
import type { WatchMemory } from "./watch-memory.js";
import { createWatch } from "./watch-service.js";

export interface ProxyEnvironment {
  readonly logger: Logger;
  /** Called when an invariant is violated. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** Grace period for in-flight calls at shutdown. */
const drainMs = 5_000;

/** Starts the gRPC proxy, even if no member is reachable. Rejects with StartRefused or TlsRefused if the proxy cannot start. */
export async function startGrpcProxy(given: GrpcProxyValues, environment: ProxyEnvironment): Promise<Running> {
  const { logger } = environment;
  const values = withoutCredentials(given);
  validateFlags(values);
  const admission = await createClientTls(values, logger);
  const settings = await createConnectionSettings(values, logger);
  const endpoints = (await resolveTargets(values, logger)).map(({ endpoint }) => endpoint);
  const syncMs = milliseconds(values["endpoints-auto-sync-interval"]);
  const members = new Members({ endpoints, settings, syncMs, logger });
  const metrics = createMetrics();
  addBuildInfo(metrics);
  const parts = createComponents(values, members, metrics, logger);
  let registry: ProxyRegistry | undefined;
  const advertised = values["advertise-client-url"];
  const listed = advertised === "" ? undefined : () => registry?.members() ?? [selfAsMember(advertised)];
  const pages = createHttpHandler({
    admission,
    members,
    tls: settings.tls,
    metrics,
    hasProfiles: values["enable-pprof"],
    logger,
  });
  const rpc = createProxyServer({ ...parts, listed }, { ...environment, values, metrics, pages });
  const closeParts = (): void => [parts.cache, parts.renewals, parts.feeds, members].forEach((part) => part.close());
  const ports = await openPorts({ values, admission, rpc, pages, logger }).catch((error: unknown) => {
    closeParts();
    throw error;
  });
  logger.info("listening for gRPC proxy client requests", { address: ports.address });
  await members.start();
  ports.serve();
  if (values["resolver-prefix"] !== "") {
    const { namespace, "resolver-prefix": prefix, "resolver-ttl": ttl } = values;
    // The registry's client must not connect through this proxy. The registry's prefix already includes the namespace, and the proxy would
    // add the namespace again.
    const direct = namespace === "" ? endpoints : await members.endpointsWithoutLoops();
    const client = { endpoints: direct, ...(settings.tls === undefined ? {} : { tls: settings.tls }) };
    registry = new ProxyRegistry({ client, prefix: namespace + prefix, ttl: Number(ttl), address: advertised, logger });
  }
  logger.info("started gRPC proxy", { address: ports.address });
  return {
    address: ports.address,
    close: async () => {
      await Promise.all([registry?.close(), rpc.close(drainMs), ports.close(drainMs)]);
      closeParts();
    },
  };
}

/** Strips credentials from URL flags. The credentials have no effect, and would leak into the log and the member list. */
function withoutCredentials(values: GrpcProxyValues): GrpcProxyValues {
  const urls = ["advertise-client-url", "metrics-addr", "listen-addr"] as const;
  return { ...values, ...Object.fromEntries(urls.map((name) => [name, withoutSecrets(values[name])])) };
}

function validateFlags(values: GrpcProxyValues): void {
  const { "resolver-prefix": prefix, "resolver-ttl": ttl, "listen-addr": listen, "metrics-addr": metricsUrl } = values;
  const { "tls-min-version": min, "tls-max-version": max, "self-signed-cert-validity": years } = values;
  const problems: readonly (readonly [boolean, string])[] = [
    [prefix !== "" && ttl < 1n, `invalid resolver-ttl ${ttl}`],
    [prefix === "" && ttl > 0n, 'invalid resolver-prefix ""'],
    [prefix !== "" && values["advertise-client-url"] === "", 'invalid advertise-client-url ""'],
    [years === 0n, "selfSignedCertValidity is invalid,it should be greater than 0"],
    [years > Number.MAX_SAFE_INTEGER, `--self-signed-cert-validity=${years}: the value is too large`],
    [parseAddress(listen) === undefined, `listen tcp: address ${listen}: expected host:port`],
    [
      metricsUrl !== "" && !/^(https?|unixs?):\/\//.test(metricsUrl),
      `cannot parse ${goQuote(metricsUrl)}: expected http://host:port`,
    ],
    [(values.cert === "") !== (values.key === ""), "--cert and --key must both be given, or neither"],
    [
      values["experimental-leasing-prefix"] !== "",
      "--experimental-leasing-prefix is not supported: remove the flag. " +
        "The proxy forwards linearizable reads to a member and caches serializable reads",
    ],
    [!["TLS1.2", "TLS1.3"].includes(min), `--tls-min-version=${min}: must be one of "TLS1.2", "TLS1.3"`],
    [!["", "TLS1.2", "TLS1.3"].includes(max), `--tls-max-version=${max}: must be one of "", "TLS1.2", "TLS1.3"`],
  ];
  const [, problem] = problems.find(([isWrong]) => isWrong) ?? [];
  if (problem !== undefined) throw new StartRefused(problem);
}

/** Configures TLS for clients in the same way as a member with the same flags. */
async function createClientTls(values: GrpcProxyValues, logger: Logger): Promise<Admission | undefined> {
  const suites = values["listen-cipher-suites"].join(",");
  const flags = {
    ...values,
    "cipher-suites": suites === "" ? [] : suites.split(",").map((name) => name.trim()),
    "self-signed-cert-validity": Number(values["self-signed-cert-validity"]),
  };
  const config = clientTlsFromFlags(flags, tlsProtocol(flags));
  if (config.identity === undefined) {
    if (!config.requireCertificate) return undefined;
    throw new StartRefused("--trusted-ca-file requires --cert-file and --key-file, or --auto-tls");
  }
  // With `--auto-tls`, the generated certificate must be valid for the hosts in these URLs.
  const urls = ["localhost:23790", values["listen-addr"], values["advertise-client-url"].replace(/^\w+:\/\//, "")]
    .filter((address) => parseAddress(address) !== undefined)
    .map((address) => `https://${address}`);
  return (await openTlsFor(config, { dataDir: values["data-dir"] || "default.etcd", urls, logger })).admission;
}

async function createConnectionSettings(values: GrpcProxyValues, logger: Logger): Promise<ConnectionSettings> {
  const log: ConnectionSettings["log"] = ({ level, message, endpoint }) => logger[level](message, { endpoint });
  const timeMs = milliseconds(values["dial-keepalive-time"]);
  const { "max-send-bytes": sendMax, "max-recv-bytes": receiveMax } = values;
  return {
    tls: await loadMemberTls(values, log),
    keepAlive: timeMs > 0 && { timeMs, timeoutMs: milliseconds(values["dial-keepalive-timeout"]) },
    requestBytesMax: sendMax > 0n ? Number(sendMax) : 2 << 20,
    responseBytesMax: receiveMax > 0n ? Number(receiveMax) : undefined,
    connectTimeoutMs: 5_000,
    onConnection: ({ type, endpoint }) => logger.debug("member connection state changed", { endpoint, event: type }),
    log,
  };
}

/**
 * Loads the TLS options for connections to members. All these connections share one `TlsIdentity`, which checks the client certificate on
 * every load and reload.
 */
async function loadMemberTls(
  values: GrpcProxyValues,
  log: ConnectionSettings["log"],
): Promise<SharedTlsOptions | undefined> {
  const { cacert, cert, key, "insecure-skip-tls-verify": insecureSkipVerify } = values;
  if (cacert === "" && cert === "" && !insecureSkipVerify) return undefined;
  for (const file of [cacert, cert, key]) if (file !== "") readNamedFile(file);
  const pair = cert === "" ? {} : { cert: { file: cert }, key: { file: key } };
  const tls = { ...(cacert === "" ? {} : { ca: { file: cacert } }), ...pair, insecureSkipVerify };
  const identity = new TlsIdentity(tls, log, (own) => {
    const name = getCommonName(own);
    if (name === undefined) return;
    const why = "members would authenticate every client of the proxy as this user";
    throw new Error(`cert has non empty Common Name (${name}): ${cert}: ${why}`);
  });
  await identity.material().catch((cause: Error) => {
    const flags: Readonly<Record<string, string>> = { "tls.ca": "--cacert", "tls.cert": "--cert", "tls.key": "--key" };
    throw new StartRefused(
      cause.message.replaceAll(/tls\.(?:ca|cert|key)(?= \()/g, (name) => flags[name] ?? name),
      { cause },
    );
  });
  return { ...tls, [sharedIdentity]: identity };
}

function createComponents(values: GrpcProxyValues, members: Members, metrics: Metrics, logger: Logger) {
  const namespace = Buffer.from(values.namespace);
  const feeds = new Feeds(members, namespace);
  const [cache, renewals, sharedEvents] = [new Cache(feeds), new Renewals(members), new Counter()];
  const memoryByConnection = new Map<string, WatchMemory>();
  const watch = createWatch({ memoryByConnection, feeds, sharedEvents, logger });
  // These metrics are gauges to match etcd, even though some names end in `_total`.
  const gauge = (name: string, help: string, read: () => number): void =>
    metrics.add({
      name,
      help,
      type: "gauge",
      instrument: { samples: (labels) => [{ suffix: "", labels, value: read() }] },
    });
  gauge("etcd_grpc_proxy_cache_hits_total", "Serializable reads served from the cache.", () => cache.hits);
  gauge("etcd_grpc_proxy_cache_misses_total", "Serializable reads forwarded to a member.", () => cache.misses);
  gauge("etcd_grpc_proxy_cache_keys_total", "Responses in the cache.", () => cache.size);
  gauge(
    "etcd_grpc_proxy_watchers_coalescing_total",
    "Watchers that share another watcher's upstream watch.",
    () => feeds.count().sharing,
  );
  gauge("litecd_grpc_proxy_member_watches", "Upstream watches on members.", () => feeds.count().feeds);
  gauge("litecd_grpc_proxy_member_renewal_streams", "Lease keep-alive streams to members.", () => renewals.count);
  gauge(
    "litecd_grpc_proxy_kept_event_bytes",
    "Memory used by events buffered for watchers.",
    () => feeds.bufferedBytes,
  );
  gauge("litecd_grpc_proxy_watch_bytes", "Memory used by watches that counts toward the per-connection limit.", () =>
    [...memoryByConnection.values()].reduce((sum, { bytes }) => sum + bytes, 0),
  );
  const help = "Events delivered to additional watchers from a shared upstream watch.";
  metrics.add({ name: "etcd_grpc_proxy_events_coalescing_total", help, type: "counter", instrument: sharedEvents });
  return {
    members,
    feeds,
    cache,
    renewals,
    watch,
    namespace,
    keepsOrder: values["experimental-serializable-ordering"],
  };
}

interface ProxyServerOptions extends ProxyEnvironment {
  readonly values: GrpcProxyValues;
  readonly metrics: Metrics;
  readonly pages: RequestListener;
}

function createProxyServer(
  parts: ProxyParts,
  { values, metrics, pages, logger, onFatal }: ProxyServerOptions,
): RpcServer {
  const methods = proxyMethods(parts);
  return createRpcServer({
    methods: values["experimental-enable-grpc-logging"] ? withCallLog(methods, logger) : methods,
    metrics,
    metricsLevel: "basic",
    logger,
    clock: systemClock,
    limits: {
      requestBytesMax: Math.max(Number(values["max-send-bytes"]), 3.5 * 2 ** 20),
      concurrentStreamsMax: Math.min(Number(values["max-concurrent-streams"]), 2 ** 32 - 1),
      keepalive: {
        clientMinTimeMs: milliseconds(values["grpc-keepalive-min-time"]),
        intervalMs: milliseconds(values["grpc-keepalive-interval"]),
        timeoutMs: milliseconds(values["grpc-keepalive-timeout"]),
      },
    },
    electionTimeoutMs: 1_000,
    hasLeader: () => parts.members.mayHaveLeader(),
    isLearner: () => false,
    onHttpRequest: (request) => serveOverHttp2(pages, request),
    onFatal,
  });
}

interface PortOptions {
  readonly values: GrpcProxyValues;
  readonly admission: Admission | undefined;
  readonly rpc: RpcServer;
  readonly pages: RequestListener;
  readonly logger: Logger;
}

async function openPorts({
  values,
  admission,
  rpc,
  pages,
  logger,
}: PortOptions): Promise<Listeners & { address: string }> {
  const { "listen-addr": listen, "metrics-addr": metricsUrl } = values;
  const http = createHttpServer(pages);
  const http1 = (socket: Socket): void => http.accept(socket);
  const reserve = fileReserve({
    onExcess: () => logger.debug("a connection was refused"),
    onFull: ({ openFilesMax }) =>
      logger.warn("too many connections for the open file limit; refusing new connections", {
        "open-files-max": openFilesMax,
      }),
  });
  const url = `${admission === undefined ? "http" : "https"}://${listen.replace(/^:/, "0.0.0.0:")}`;
  const listeners = await openListeners(
    [
      { url, http1, http2: (socket) => rpc.accept(socket), hold: true },
      ...(metricsUrl === "" ? [] : [{ url: metricsUrl, http1 }]),
    ],
    { ...clientListenerTls(admission, logger), admit: (socket) => reserve.client(socket) },
  ).catch((error: NodeJS.ErrnoException & { port?: number }) => {
    throw listenFailure(metricsUrl.endsWith(`:${error.port}`) ? metricsUrl.replace(/^\w+:\/\//, "") : listen, error);
  });
  if (metricsUrl !== "") logger.info("gRPC proxy listening for metrics", { address: listeners.urls[1] });
  return {
    ...listeners,
    address: (listeners.urls[0] ?? url).replace(/^\w+:\/\//, ""),
    close: (ms) => {
      http.close();
      return listeners.close(ms);
    },
  };
}
