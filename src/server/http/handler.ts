/** Plain HTTP: /version, /health, /livez, /readyz, /metrics and /debug/, and who may ask. */
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { isEncrypted } from "../../base/sockets.js";
import { litecdVersion } from "../../base/versions.js";
import type { Metrics } from "../metrics/definitions.js";
import type { Logger } from "../runtime/logger.js";
import { openFilesMax } from "../runtime/process.js";
import { type CheckKind, checksOf, type HttpHealth, healthVerdict, runChecks } from "./health-checks.js";

/** Versions as /version shows them: plain x.y.z, because clients parse them. */
export interface HttpVersions {
  readonly server: string;
  storage(): string;
  /** Undefined until the cluster has agreed on one. */
  cluster(): string | undefined;
}

export interface HttpHandlerOptions {
  readonly health: HttpHealth;
  readonly metrics: Metrics;
  readonly versions: HttpVersions;
  readonly access: AccessRules;
  readonly logger: Logger;
  /**
   * Answers a request if it is for the JSON gateway, and returns whether it is. Undefined with
   * `--enable-grpc-gateway=false`.
   */
  readonly gateway?: ((request: IncomingMessage, response: ServerResponse) => boolean) | undefined;
  /** "metrics" is for `--listen-metrics-urls`: metrics and health, without access rules. */
  readonly paths: "all" | "metrics";
  /** Whether profiles are served, where `paths` is "all". */
  readonly debug?: boolean;
  /** The state of Raft in /debug/vars. */
  readonly raftStatus?: () => object;
}

/** A request as the endpoints see it. */
export interface Ask {
  readonly method: string;
  readonly path: string;
  readonly query: URLSearchParams;
  /** Aborts when the client goes away. */
  readonly signal: AbortSignal;
}

export type Endpoint = (ask: Ask) => Promise<Reply> | Reply;

export function createHttpHandler(options: HttpHandlerOptions): RequestListener {
  const endpoints = new Map([...observing(options), ...(options.paths === "all" ? describing(options) : [])]);
  return (request, response) => {
    void answer({ endpoints, options }, request, response);
  };
}

/** These endpoints and no others, for everybody. */
export function serveEndpoints(endpoints: ReadonlyMap<string, Endpoint>, logger: Logger): RequestListener {
  const options = { logger, paths: "metrics", access: { corsOrigins: [], hostWhitelist: [] } } as const;
  return (request, response) => void answer({ endpoints, options }, request, response);
}

interface Routing {
  readonly endpoints: ReadonlyMap<string, Endpoint>;
  readonly options: Pick<HttpHandlerOptions, "access" | "gateway" | "logger" | "paths">;
}

async function answer({ endpoints, options }: Routing, request: IncomingMessage, response: ServerResponse) {
  const gone = new AbortController();
  response.once("close", () => gone.abort());
  try {
    const refusal = options.paths === "all" ? control(options.access, request, response) : undefined;
    if (refusal === undefined && options.gateway?.(request, response) === true) return;
    const reply = refusal ?? (await route(endpoints, askOf(request, gone.signal)));
    if (!response.destroyed) send(response, reply);
  } catch (error) {
    options.logger.error("an HTTP request failed", { path: request.url ?? "", error });
    if (response.headersSent) response.destroy();
    else send(response, errorReply(500, "Internal Server Error"));
  }
}

function askOf(request: IncomingMessage, signal: AbortSignal): Ask {
  const [path = "/", ...query] = (request.url ?? "/").split("?");
  return { method: request.method ?? "GET", path, query: new URLSearchParams(query.join("?")), signal };
}

function route(endpoints: Routing["endpoints"], ask: Ask): Promise<Reply> | Reply {
  return endpoints.get(ask.path)?.(ask) ?? notFound;
}

/** Endpoints for monitoring. */
function observing(options: HttpHandlerOptions): [string, Endpoint][] {
  return [
    ["/metrics", () => metricsReply(options)],
    ["/health", onlyGet((ask) => healthReply(ask, options))],
    ...checkEndpoints("livez", options),
    ...checkEndpoints("readyz", options),
  ];
}

/** All other endpoints. */
function describing({ versions, debug, raftStatus }: HttpHandlerOptions): [string, Endpoint][] {
  return [
    ["/version", onlyGet(() => versionReply(versions))],
    ["/debug/vars", onlyGet(() => variables(raftStatus))],
    ...(debug === true ? profileEndpoints() : []).map(([path, serve]): [string, Endpoint] => [path, onlyGet(serve)]),
  ];
}

export function onlyGet(endpoint: Endpoint): Endpoint {
  return (ask) => (ask.method === "GET" ? endpoint(ask) : methodNotAllowed);
}

async function metricsReply({ metrics }: HttpHandlerOptions): Promise<Reply> {
  // The metrics library is loaded by the first scrape, not by the start.
  const { renderMetrics } = await import("../metrics/text.js");
  const type = { "Content-Type": "text/plain; version=0.0.4; charset=utf-8" };
  return textReply(await renderMetrics(metrics.all()), type);
}

function versionReply(versions: HttpVersions): Reply {
  return jsonReply(200, {
    etcdserver: versions.server,
    etcdcluster: versions.cluster() ?? "not_decided",
    storage: versions.storage(),
    litecd: litecdVersion,
  });
}

async function healthReply({ query, signal }: Ask, { health, metrics, logger }: HttpHandlerOptions): Promise<Reply> {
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

/** /livez and /readyz run all of their checks, /livez/<check> and /readyz/<check> one of them. */
function checkEndpoints(kind: CheckKind, options: HttpHandlerOptions): [string, Endpoint][] {
  const single = checksOf[kind].map(({ name }): [string, Endpoint] => [
    `/${kind}/${name}`,
    onlyGet((ask) => checkReply(kind, { ask, names: [name] }, options)),
  ]);
  const names = checksOf[kind].map((check) => check.name);
  return [[`/${kind}`, onlyGet((ask) => checkReply(kind, { ask, names }, options))], ...single];
}

interface CheckAsk {
  readonly ask: Ask;
  readonly names: readonly string[];
}

async function checkReply(kind: CheckKind, { ask, names }: CheckAsk, options: HttpHandlerOptions): Promise<Reply> {
  const excluded = ask.query.getAll("exclude");
  const checks = checksOf[kind].filter(({ name }) => names.includes(name) && !excluded.includes(name));
  const results = await runChecks(options.health, { kind, checks, signal: ask.signal }, options.metrics);
  const lines = results.map(({ name, verdict }) =>
    verdict === undefined ? `[+]${name} ok\n` : `[-]${name} failed: ${verdict}\n`,
  );
  if (results.some(({ verdict }) => verdict !== undefined)) {
    options.logger.warn("health check failed", { kind, results: lines.join("").trimEnd() });
    return errorReply(503, lines.join(""));
  }
  return textReply(`${ask.query.has("verbose") ? lines.join("") : ""}ok\n`, { "X-Content-Type-Options": "nosniff" });
}

/** Who may ask: by the host name of the request, and browsers by their origin. */
export interface AccessRules {
  /** Origins that browsers may call from; none or `*` is every one. */
  readonly corsOrigins: readonly string[];
  /**
   * Host names that requests in clear may use; none or `*` is every one. A web page can make its own name lead to this
   * server's address, and so pass the browser's rules; the name in its requests gives it away.
   */
  readonly hostWhitelist: readonly string[];
}

function isOpen(list: readonly string[]): boolean {
  return list.length === 0 || list.includes("*");
}

/** The answer to a request that goes no further (wrong host, or OPTIONS), or undefined. Sets the CORS headers. */
export function control(rules: AccessRules, request: IncomingMessage, response: ServerResponse): Reply | undefined {
  const refusal = hostRefusal(rules, request);
  if (refusal !== undefined) return refusal;
  const origin = allowedOrigin(rules.corsOrigins, request.headers.origin);
  if (origin !== undefined) {
    response.setHeader("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
    response.setHeader("Access-Control-Allow-Origin", origin);
    response.setHeader("Access-Control-Allow-Headers", "accept, content-type, authorization");
  }
  return request.method === "OPTIONS" ? { httpStatus: 200, body: "" } : undefined;
}

/**
 * Why a WebSocket is refused, or undefined. Browsers let every page open one and only name the page's origin, so that
 * the server has to refuse pages that may not call.
 */
export function socketRefusal(rules: AccessRules, request: IncomingMessage): Reply | undefined {
  const { origin } = request.headers;
  const refusal = hostRefusal(rules, request);
  if (refusal !== undefined || origin === undefined || allowedOrigin(rules.corsOrigins, origin) !== undefined)
    return refusal;
  return errorReply(403, `pages of ${JSON.stringify(origin)} may not call: name the origin with --cors`);
}

function hostRefusal({ hostWhitelist }: AccessRules, request: IncomingMessage): Reply | undefined {
  const host = hostname(request.headers.host ?? "");
  // Over TLS the name needs no check: the browser has compared it with the certificate.
  if (isEncrypted(request.socket) || isOpen(hostWhitelist) || hostWhitelist.includes(host)) return undefined;
  const why = `requests for the host ${JSON.stringify(host)} are not served in clear`;
  return errorReply(421, `${why}: use https, or name the host with --host-whitelist`);
}

function allowedOrigin(origins: readonly string[], asked: string | undefined): string | undefined {
  if (isOpen(origins)) return "*";
  return asked !== undefined && origins.includes(asked) ? asked : undefined;
}

/** The host of a Host header, without its port and without the brackets of an IPv6 address. */
function hostname(host: string): string {
  return /^\[([^\]]*)\](?::\d+)?$/.exec(host)?.[1] ?? host.replace(/:\d+$/, "");
}

/** What `--enable-pprof` adds. */
export function profileEndpoints(): [string, Endpoint][] {
  return [
    ["/debug/pprof/", () => textReply(profilesIndex)],
    ["/debug/pprof/profile", async (ask) => (await import("./profiles.js")).cpuProfile(ask)],
    ["/debug/pprof/heap", async (ask) => (await import("./profiles.js")).heapProfile(ask)],
  ];
}

const profilesIndex = `Profiles of this process, for Chrome's developer tools (Performance, Memory):
/debug/pprof/profile?seconds=30  processor time by function
/debug/pprof/heap?seconds=30     memory in use, by the function that allocated it in this time
/debug/vars                      command line and memory
`;

/** /debug/vars, which needs no `--enable-pprof`: numbers of this process as etcd names them, one a line as Go writes them. */
export function variables(raftStatus: (() => object) | undefined): Reply {
  const values = {
    cmdline: withoutSecrets(process.argv),
    file_descriptor_limit: openFilesMax(),
    memstats: memoryStats(),
    "raft.status": raftStatus?.(),
  };
  const lines = Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : [`${JSON.stringify(name)}: ${JSON.stringify(value)}`],
  );
  return textReply(`{\n${lines.join(",\n")}\n}\n`, { "Content-Type": "application/json; charset=utf-8" });
}

/** Memory under Node's names, and as far as possible under Go's, for tools that read those. */
function memoryStats(): Readonly<Record<string, number>> {
  const usage = process.memoryUsage();
  const { rss, heapTotal, heapUsed, external } = usage;
  const heap = { HeapAlloc: heapUsed, HeapSys: heapTotal, HeapIdle: heapTotal - heapUsed, HeapInuse: heapUsed };
  return { Alloc: heapUsed + external, Sys: rss, ...heap, ...usage };
}

/** Flags with secrets. The server may be a part of another program, so that these are not only its own flags. */
const secretFlag =
  /^(?!--?initial-cluster-token)(--?[\w-]*(?:password|passwd|secret|user|credentials?|api-?key|token))(=|$)/i;

/** The command line, without the values of flags that hold secrets, and without names and passwords in URLs. */
export function withoutSecrets(words: readonly string[]): readonly string[] {
  return words.map((word, at) => {
    const [, flag, equals] = secretFlag.exec(word) ?? [];
    if (flag !== undefined) return equals === "=" ? `${flag}=***` : word;
    const [, , before] = secretFlag.exec(words[at - 1] ?? "") ?? [];
    return before === "" ? "***" : word.replaceAll(/:\/\/[^/?#,\s]*@/g, "://***@");
  });
}

/** A whole answer. */
export interface Reply {
  readonly httpStatus: number;
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const plainText = "text/plain; charset=utf-8";

/** Text as Go's http.Error sends it: with a newline, and a header that keeps browsers from guessing its type. */
export function errorReply(httpStatus: number, text: string, headers: Readonly<Record<string, string>> = {}): Reply {
  const always = { "Content-Type": plainText, "X-Content-Type-Options": "nosniff" };
  return { httpStatus, body: `${text}\n`, headers: { ...headers, ...always } };
}

export function textReply(body: string, headers: Readonly<Record<string, string>> = {}): Reply {
  return { httpStatus: 200, body, headers: { "Content-Type": plainText, ...headers } };
}

export function jsonReply(httpStatus: number, value: unknown): Reply {
  return { httpStatus, body: JSON.stringify(value), headers: { "Content-Type": "application/json" } };
}

export const notFound: Reply = errorReply(404, "404 page not found");
export const methodNotAllowed: Reply = errorReply(405, "Method Not Allowed", { Allow: "GET" });

/** Sends an answer. Node leaves out the body of an answer to HEAD. */
export function send(response: ServerResponse, reply: Reply): void {
  const length = { "Content-Length": String(Buffer.byteLength(reply.body)) };
  response.writeHead(reply.httpStatus, { ...reply.headers, ...length });
  response.end(reply.body);
}
