/** The plain HTTP endpoints (/version, /health, /livez, /readyz, /metrics, /position, /debug/). */

import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { litecdCommit, litecdVersion } from "../../base/versions.js";
import type { Logger } from "../../runtime/logger.js";
import { openFilesMax } from "../../runtime/os-integration.js";
import type { Metrics } from "../metrics/definitions.js";
import { type AccessRules, applyAccessRules, checkOrigin } from "./access.js";
import { type Check, type CheckKind, type HttpHealth, healthVerdict, listChecks, runChecks } from "./health-checks.js";
import { errorReply, jsonReply, methodNotAllowed, notFound, type Reply, send, textReply } from "./reply.js";

/** The versions reported by /version. They have the form x.y.z without a suffix, because clients parse them. */
export interface HttpVersions {
  readonly server: string;
  storage(): string;
  /** Returns undefined until the cluster has agreed on a version. */
  cluster(): string | undefined;
}

export interface HttpHandlerOptions {
  readonly health: HttpHealth;
  readonly metrics: Metrics;
  readonly versions: HttpVersions;
  readonly access: AccessRules;
  readonly logger: Logger;
  /**
   * Serves a JSON gateway request and returns true. Returns false for any other request. Undefined if `--enable-grpc-gateway=false` is set.
   */
  readonly gateway?: ((request: IncomingMessage, response: ServerResponse) => boolean) | undefined;
  /**
   * Which endpoints to serve. "metrics" is for `--listen-metrics-urls`: it serves only the metrics and health endpoints, for any Host and
   * without CORS headers.
   */
  readonly paths: "all" | "metrics";
  /** Whether to serve profiles. Applies only if `paths` is "all". */
  readonly debug?: boolean;
  /** Returns the Raft status for /debug/vars. */
  readonly raftStatus?: () => object;
  /** Returns the content of /position. */
  readonly position?: () => Promise<object>;
}

/** The parsed request that is passed to an endpoint. */
export interface EndpointRequest {
  readonly method: string;
  readonly path: string;
  readonly query: URLSearchParams;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
}

export type Endpoint = (request: EndpointRequest) => Promise<Reply> | Reply;

export function createHttpHandler(options: HttpHandlerOptions): RequestListener {
  const endpoints = new Map([
    ...monitoringEndpoints(options),
    ...(options.paths === "all" ? infoEndpoints(options) : []),
  ]);
  return (request, response) => {
    void handleRequest({ endpoints, options }, request, response);
  };
}

/** Returns a request listener that serves only the given endpoints and refuses the requests of web pages. */
export function serveEndpoints(endpoints: ReadonlyMap<string, Endpoint>, logger: Logger): RequestListener {
  const options = { logger, paths: "metrics", access: { corsOrigins: [], hostWhitelist: [] } } as const;
  return (request, response) => void handleRequest({ endpoints, options }, request, response);
}

interface Routing {
  readonly endpoints: ReadonlyMap<string, Endpoint>;
  readonly options: Pick<HttpHandlerOptions, "access" | "gateway" | "logger" | "paths">;
}

async function handleRequest({ endpoints, options }: Routing, request: IncomingMessage, response: ServerResponse) {
  const disconnected = new AbortController();
  response.once("close", () => disconnected.abort());
  try {
    const { paths, access } = options;
    const refusal = paths === "all" ? applyAccessRules(access, request, response) : checkOrigin(access, request);
    if (refusal === undefined && options.gateway?.(request, response) === true) return;
    const reply = refusal ?? (await route(endpoints, parseRequest(request, disconnected.signal)));
    if (!response.destroyed) send(response, reply);
  } catch (error) {
    options.logger.error("HTTP request failed", { path: request.url ?? "", error });
    if (response.headersSent) response.destroy();
    else send(response, errorReply(500, "Internal Server Error"));
  }
}

function parseRequest(request: IncomingMessage, signal: AbortSignal): EndpointRequest {
  const [path = "/", ...query] = (request.url ?? "/").split("?");
  return { method: request.method ?? "GET", path, query: new URLSearchParams(query.join("?")), signal };
}

function route(endpoints: Routing["endpoints"], request: EndpointRequest): Promise<Reply> | Reply {
  return endpoints.get(request.path)?.(request) ?? notFound;
}

/** Returns the metrics and health endpoints. */
function monitoringEndpoints(options: HttpHandlerOptions): [string, Endpoint][] {
  const { position } = options;
  return [
    ["/position", onlyGet(async () => (position === undefined ? notFound : jsonReply(200, await position())))],
    ["/metrics", () => metricsReply(options.metrics)],
    ["/health", onlyGet((request) => healthReply(request, options))],
    ...checkEndpoints("livez", options),
    ...checkEndpoints("readyz", options),
  ];
}

/** Returns the version and debug endpoints. */
function infoEndpoints({ versions, debug, raftStatus }: HttpHandlerOptions): [string, Endpoint][] {
  return [
    ["/version", onlyGet(() => versionReply(versions))],
    ["/debug/vars", onlyGet(() => debugVarsReply(raftStatus))],
    ...(debug === true ? profileEndpoints() : []).map(([path, serve]): [string, Endpoint] => [path, onlyGet(serve)]),
  ];
}

export function onlyGet(endpoint: Endpoint): Endpoint {
  return (request) => (request.method === "GET" ? endpoint(request) : methodNotAllowed);
}

export async function metricsReply(metrics: Pick<Metrics, "all">): Promise<Reply> {
  // Load the metrics library on the first scrape rather than at startup.
  const { renderMetrics } = await import("../metrics/prometheus-text.js");
  const type = { "Content-Type": "text/plain; version=0.0.4; charset=utf-8" };
  return textReply(await renderMetrics(metrics.all()), type);
}

function versionReply(versions: HttpVersions): Reply {
  return jsonReply(200, {
    etcdserver: versions.server,
    etcdcluster: versions.cluster() ?? "not_decided",
    storage: versions.storage(),
    litecd: litecdVersion,
    litecdcommit: litecdCommit,
  });
}

async function healthReply(
  { query, signal }: EndpointRequest,
  { health, metrics, logger }: HttpHandlerOptions,
): Promise<Reply> {
  const verdict = await healthVerdict(health, {
    consistency: query.get("serializable") === "true" ? "serializable" : "linearizable",
    excludedAlarms: query.getAll("exclude"),
    signal,
  });
  const body = JSON.stringify({ health: verdict === undefined ? "true" : "false", reason: verdict ?? "" });
  if (verdict === undefined) {
    metrics.serverHealthSuccess.inc();
    return textReply(body);
  }
  metrics.serverHealthFailures.inc();
  logger.warn("/health error", { reason: verdict });
  return errorReply(503, body);
}

/** /livez and /readyz run all of their checks; /livez/<check> and /readyz/<check> run a single check. */
function checkEndpoints(kind: CheckKind, options: HttpHandlerOptions): [string, Endpoint][] {
  const all = listChecks(kind, options.health);
  const endpoint = (checks: readonly Check[]): Endpoint =>
    onlyGet((request) => checkReply(kind, checks, request, options));
  return [
    [`/${kind}`, endpoint(all)],
    ...all.map((check): [string, Endpoint] => [`/${kind}/${check.name}`, endpoint([check])]),
  ];
}

async function checkReply(
  kind: CheckKind,
  offered: readonly Check[],
  request: EndpointRequest,
  options: HttpHandlerOptions,
): Promise<Reply> {
  const excluded = request.query.getAll("exclude");
  const checks = offered.filter(({ name }) => !excluded.includes(name));
  const results = await runChecks(options.health, { kind, checks, signal: request.signal }, options.metrics);
  const lines = results.map(({ name, verdict }) =>
    verdict === undefined ? `[+]${name} ok\n` : `[-]${name} failed: ${verdict}\n`,
  );
  if (results.some(({ verdict }) => verdict !== undefined)) {
    options.logger.warn("health check failed", { kind, results: lines.join("").trimEnd() });
    return errorReply(503, lines.join(""));
  }
  return textReply(`${request.query.has("verbose") ? lines.join("") : ""}ok\n`, {
    "X-Content-Type-Options": "nosniff",
  });
}

/** Returns the endpoints enabled by `--enable-pprof`. */
export function profileEndpoints(): [string, Endpoint][] {
  return [
    ["/debug/pprof/", () => textReply(profilesIndex)],
    ["/debug/pprof/profile", async (request) => (await import("./profiles.js")).cpuProfile(request)],
    ["/debug/pprof/heap", async (request) => (await import("./profiles.js")).heapProfile(request)],
  ];
}

const profilesIndex = `Profiles of this process, for Chrome's developer tools (Performance, Memory):
/debug/pprof/profile?seconds=30  CPU time by function
/debug/pprof/heap?seconds=30     live memory allocated during the period, by function
/debug/vars                      command line and memory statistics
`;

/** Serves /debug/vars with etcd's variable names. Like Go's expvar, it prints one variable per line. Does not require `--enable-pprof`. */
export function debugVarsReply(raftStatus: (() => object) | undefined): Reply {
  const values = {
    cmdline: redactSecrets(process.argv),
    file_descriptor_limit: openFilesMax(),
    memstats: memoryStats(),
    "raft.status": raftStatus?.(),
  };
  const lines = Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : [`${JSON.stringify(name)}: ${JSON.stringify(value)}`],
  );
  return textReply(`{\n${lines.join(",\n")}\n}\n`, { "Content-Type": "application/json; charset=utf-8" });
}

/**
 * Returns memory statistics under Node's field names. Where Go has an equivalent field, the Go name is included too, for tools that expect
 * it.
 */
function memoryStats(): Readonly<Record<string, number>> {
  const usage = process.memoryUsage();
  const { rss, heapTotal, heapUsed, external } = usage;
  const heap = { HeapAlloc: heapUsed, HeapSys: heapTotal, HeapIdle: heapTotal - heapUsed, HeapInuse: heapUsed };
  return { Alloc: heapUsed + external, Sys: rss, ...heap, ...usage };
}

/**
 * Matches flags whose values are secret. The pattern is broad because the server may be embedded in an application that has its own flags.
 */
const secretFlag =
  /^(?!--?initial-cluster-token)(--?[\w-]*(?:password|passwd|secret|user|credentials?|api-?key|token))(=|$)/i;

/** Returns the command line with secret flag values and URL credentials redacted. */
export function redactSecrets(words: readonly string[]): readonly string[] {
  return words.map((word, at) => {
    const [, flag, equals] = secretFlag.exec(word) ?? [];
    if (flag !== undefined) return equals === "=" ? `${flag}=***` : word;
    const [, , before] = secretFlag.exec(words[at - 1] ?? "") ?? [];
    return before === "" ? "***" : word.replaceAll(/:\/\/[^/?#,\s]*@/g, "://***@");
  });
}
