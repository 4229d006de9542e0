/** The gRPC proxy's HTTP endpoints: health, the proxy's own metrics, and the metrics of the member that currently receives calls. */
import type { RequestListener } from "node:http";
import { readPage } from "../admin/members/http-pages.js";
import { parseEndpoint } from "../client/transport/endpoint-urls.js";
import { type SharedTlsOptions, sharedIdentity } from "../client/transport/tls.js";
import type { Logger } from "../runtime/logger.js";
import { type Endpoint, metricsReply, onlyGet, profileEndpoints, serveEndpoints } from "../serving/http/handler.js";
import { unusableRevocationList } from "../serving/http/health-checks.js";
import { errorReply, type Reply, textReply } from "../serving/http/reply.js";
import type { Metrics } from "../serving/metrics/definitions.js";
import type { Admission } from "../serving/tls/acceptor.js";
import type { Members } from "./member-selection.js";
import { Coalescer } from "./request-coalescer.js";

export interface HttpHandlerOptions {
  readonly members: Members;
  readonly tls: SharedTlsOptions | undefined;
  readonly admission?: Admission | undefined;
  readonly metrics: Metrics;
  readonly hasProfiles: boolean;
  readonly logger: Logger;
}

const healthMsMax = 1_000;
const metricsMsMax = 5_000;
const proxyMetricNames = /^(?:etcd|litecd)_grpc_proxy_/;

export function createHttpHandler(options: HttpHandlerOptions): RequestListener {
  const coalescer = new Coalescer<Reply>();
  const health = onlyGet(() => coalescer.run("health", () => checkHealth(options)));
  const endpoints = new Map<string, Endpoint>([
    ["/health", health],
    ["/proxy/health", health],
    ["/metrics", () => coalescer.run("metrics", () => memberMetrics(options))],
    ["/proxy/metrics", () => ownMetrics(options.metrics)],
    ...(options.hasProfiles ? profileEndpoints() : []),
  ]);
  return serveEndpoints(endpoints, options.logger);
}

/** The proxy is healthy if a linearizable read through it succeeds, and if it can check the certificates of its clients. */
async function checkHealth({ members, admission }: HttpHandlerOptions): Promise<Reply> {
  if (admission?.revocation?.isUsable?.() === false)
    return errorReply(503, JSON.stringify({ health: "false", reason: unusableRevocationList }));
  const signal = AbortSignal.timeout(healthMsMax);
  try {
    await members.catchUp(signal);
    return textReply(JSON.stringify({ health: "true", reason: "" }));
  } catch (error) {
    const why = signal.aborted || !(error instanceof Error) ? "context deadline exceeded" : error.message;
    return errorReply(503, JSON.stringify({ health: "false", reason: `RANGE ERROR:${why}` }));
  }
}

async function ownMetrics(metrics: Metrics): Promise<Reply> {
  const own = metrics
    .all()
    .filter(({ name }) => proxyMetricNames.test(name) || /^grpc_server_|_client_grpc_/.test(name));
  return metricsReply({ all: () => own });
}

/**
 * Returns the member's metrics plus this proxy's own metrics. If the upstream endpoint is another proxy, that proxy's `*_grpc_proxy_*`
 * metrics are removed, to avoid duplicate names.
 */
async function memberMetrics({ members, tls, metrics }: HttpHandlerOptions): Promise<Reply> {
  const { endpoint } = members;
  if (endpoint === undefined)
    return errorReply(502, "no member is reachable; the proxy's own metrics are at /proxy/metrics");
  const { target, secure } = parseEndpoint(endpoint, tls !== undefined);
  const url = target.startsWith("unix:")
    ? target.replace("unix", secure ? "unixs" : "unix")
    : `${secure ? "https" : "http"}://${target}`;
  const loaded = await tls?.[sharedIdentity]?.material();
  const page = await readPage({ url, tls: { ...tls, ...loaded?.pems } }, "/metrics", metricsMsMax).catch(
    (error: Error) => error,
  );
  if (page instanceof Error) return errorReply(502, `failed to read the metrics of ${endpoint}: ${page.message}`);
  const memberLines = nonEmptyLines(page.text).filter((line) => !isProxyMetricLine(line));
  const reply = await metricsReply(metrics);
  const own = nonEmptyLines(reply.body).filter(isProxyMetricLine);
  return { ...reply, body: `${[...memberLines, ...own].join("\n")}\n` };
}

function nonEmptyLines(text: string): readonly string[] {
  return text.split("\n").filter((line) => line !== "");
}

function isProxyMetricLine(line: string): boolean {
  return proxyMetricNames.test(line.replace(/^# \w+ /, ""));
}
