/** Builds the server config from the flag values, and validates combinations of flags. */

import { parseHost } from "../../serving/listen/urls.js";
import { assertBackupUsable, backupConfig } from "./backup.js";
import { accessLogConfig, clientLimitsConfig } from "./clients.js";
import type {
  AuthTokenConfig,
  AutoCompaction,
  ConfigWarning,
  Discovery,
  InitialMember,
  LogConfig,
  LogOutput,
  LogRotation,
  ServerConfig,
  TracingConfig,
} from "./config.js";
import { listFeatures } from "./feature-gates.js";
import { parseDurationMs, parseUrl } from "./flag-types.js";
import { type FlagName, type FlagValues, flags } from "./flags.js";
import { ConfigError, type Settings, withErrorPrefix } from "./settings.js";
import { tlsConfig, tlsWarnings } from "./tls.js";

/** Builds the config. Throws ConfigError (exit code 1) or TlsRefused. */
export function buildConfig(settings: Settings): ServerConfig {
  const values = settings.values();
  checkTiming(values);
  checkUrls(values, settings);
  checkCombinations(values);
  const config: ServerConfig = {
    ...memberConfig(values, settings),
    ...addressConfig(values),
    ...clusterConfig(values, settings),
    ...limitConfig(values),
    ...autoMaintenanceConfig(values, settings),
    ...backupConfig(values, settings),
    ...tlsConfig(values),
    ...authConfig(values),
    jsonGateway: values["enable-grpc-gateway"],
    corsOrigins: values.cors,
    hostWhitelist: values["host-whitelist"],
    ...monitoringConfig(values),
  };
  assertBackupUsable(config);
  return config;
}

const mebibyte = 1 << 20;
const quotaBytesUsualMax = 8 * 1024 * mebibyte;
const requestBytesUsualMax = 10 * mebibyte;

/** Returns warnings about values that are valid but rarely intended. */
export function configWarnings(config: ServerConfig): readonly ConfigWarning[] {
  const { quotaBackendBytes, maxRequestBytes } = config;
  return [
    ...warnIfAbove("quota-backend-bytes", quotaBackendBytes, config.autoMaintenance ? Infinity : quotaBytesUsualMax),
    ...warnIfAbove("max-request-bytes", maxRequestBytes, requestBytesUsualMax),
    ...tlsWarnings(config),
    ...(config.socketReusePort && !canSharePorts() ? [reusePortWarning] : []),
  ];
}

const reusePortWarning: ConfigWarning = {
  message: "--socket-reuse-port has no effect: it requires Node 22.12 or later",
  fields: { node: process.version },
};

function canSharePorts(): boolean {
  const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);
  return major > 23 || (major === 23 && minor >= 1) || (major === 22 && minor >= 12);
}

function warnIfAbove(flag: FlagName, value: number, usualMax: number): readonly ConfigWarning[] {
  if (value <= usualMax) return [];
  const fields = { flag: `--${flag}`, value: String(value), "recommended-max": String(usualMax) };
  return [{ message: "the value of this flag is above the recommended maximum", fields }];
}

function memberConfig(values: FlagValues, settings: Settings) {
  return {
    name: values.name,
    dataDir: settings.isSet("data-dir") && values["data-dir"] !== "" ? values["data-dir"] : `${values.name}.etcd`,
    walDir: values["wal-dir"] === "" ? undefined : values["wal-dir"],
    snapshotEntries: values["snapshot-count"],
    snapshotCatchUpEntries: values["snapshot-catchup-entries"],
    heartbeatIntervalMs: values["heartbeat-interval"],
    electionTimeoutMs: values["election-timeout"],
    preVote: values["pre-vote"],
    initialElectionTickAdvance: values["initial-election-tick-advance"],
    leaseCheckpoint: isOn(values, "LeaseCheckpoint"),
  };
}

function addressConfig(values: FlagValues) {
  return {
    listenPeerUrls: values["listen-peer-urls"],
    listenClientUrls: values["listen-client-urls"],
    listenClientHttpUrls: values["listen-client-http-urls"],
    listenMetricsUrls: values["listen-metrics-urls"],
    initialAdvertisePeerUrls: values["initial-advertise-peer-urls"],
    advertiseClientUrls: values["advertise-client-urls"],
    socketReusePort: values["socket-reuse-port"],
  };
}

function clusterConfig(values: FlagValues, settings: Settings) {
  const discovery = discoveryConfig(values, settings);
  return {
    discovery,
    initialCluster: discovery.kind === "none" ? initialCluster(values, settings) : [],
    initialClusterState: values["initial-cluster-state"],
    initialClusterToken: values["initial-cluster-token"],
    strictReconfigCheck: values["strict-reconfig-check"],
    learnersMax: values["max-learners"],
    forceNewCluster: values["force-new-cluster"],
    acceptsLoss: values["accept-loss"],
  };
}

function limitConfig(values: FlagValues) {
  return {
    quotaBackendBytes: values["quota-backend-bytes"],
    bootstrapDefragBytes: values["bootstrap-defrag-threshold-megabytes"] * mebibyte,
    stopGrpcServiceOnDefrag: isOn(values, "StopGRPCServiceOnDefrag"),
    maxTxnOps: values["max-txn-ops"],
    maxRequestBytes: values["max-request-bytes"],
    maxTxnResponseBytes: values["max-txn-response-bytes"],
    maxConcurrentStreams: values["max-concurrent-streams"],
    grpcKeepaliveMinTimeMs: values["grpc-keepalive-min-time"],
    grpcKeepaliveIntervalMs: values["grpc-keepalive-interval"],
    grpcKeepaliveTimeoutMs: values["grpc-keepalive-timeout"],
    autoCompaction: autoCompaction(values),
    corruptCheckIntervalMs: values["corrupt-check-time"],
    downgradeCheckIntervalMs: values["downgrade-check-time"],
    compactHashCheckIntervalMs: isOn(values, "CompactHashCheck") ? values["compact-hash-check-time"] : 0,
    initialCorruptCheck: isOn(values, "InitialCorruptCheck"),
    scrubIntervalMs: values["scrub-interval"],
    compactionBatchLimit: values["compaction-batch-limit"],
    compactionSleepIntervalMs: values["compaction-sleep-interval"],
    unsafeNoFsync: values["unsafe-no-fsync"],
    watchProgressNotifyIntervalMs: values["watch-progress-notify-interval"],
  };
}

function monitoringConfig(values: FlagValues) {
  const log = logConfig(values);
  return {
    metrics: values.metrics,
    debugEndpoints: values["enable-pprof"],
    slowCallMs: values["warning-unary-request-duration"],
    slowApplyMs: values["warning-apply-duration"],
    tracing: values["enable-distributed-tracing"] ? tracingConfig(values) : undefined,
    features: listFeatures(values["feature-gates"]),
    log,
    accessLog: accessLogConfig(values, log),
    clientLimits: clientLimitsConfig(values),
  };
}

function isOn(values: FlagValues, gate: string): boolean {
  return values["feature-gates"].get(gate) === true;
}

function tracingConfig(values: FlagValues): TracingConfig {
  return {
    address: values["distributed-tracing-address"],
    serviceName: values["distributed-tracing-service-name"],
    instanceId: values["distributed-tracing-instance-id"],
    samplingPerMillion: values["distributed-tracing-sampling-rate"],
  };
}

function authConfig(values: FlagValues) {
  return {
    authToken: parseAuthToken(values["auth-token"]),
    authTokenTtlSeconds: Math.max(values["auth-token-ttl"], 1),
    bcryptCost: values["bcrypt-cost"],
  };
}

/** Returns the initial members. If `--name` is set but `--initial-cluster` is not, this member is the only one. */
function initialCluster(values: FlagValues, settings: Settings): readonly InitialMember[] {
  if (!settings.isSet("initial-cluster") && values.name !== "default") {
    return [{ name: values.name, peerUrls: values["initial-advertise-peer-urls"] }];
  }
  return withErrorPrefix("--initial-cluster", 1, () => parseInitialCluster(values["initial-cluster"]));
}

/** The retention with `--auto-maintenance`, unless `--auto-compaction-retention` is given. */
const maintainedRetentionMs = 24 * 3_600_000;

function autoMaintenanceConfig(
  values: FlagValues,
  settings: Settings,
): Partial<Pick<ServerConfig, "autoMaintenance" | "autoCompaction">> {
  if (!values["auto-maintenance"]) {
    // The sample config file lists the default.
    const minAge = flags["auto-maintenance-min-age"];
    if (values["auto-maintenance-min-age"] === minAge.parse(minAge.defaultText)) return {};
    throw new ConfigError("--auto-maintenance-min-age requires --auto-maintenance");
  }
  const minAgeMs = values["auto-maintenance-min-age"];
  if (minAgeMs < 0) throw new ConfigError("--auto-maintenance-min-age must not be negative");
  const retention: AutoCompaction = settings.isSet("auto-compaction-retention")
    ? autoCompaction(values)
    : { kind: "periodic", retentionMs: Math.max(maintainedRetentionMs, minAgeMs) };
  if (retention.kind === "periodic" && retention.retentionMs < minAgeMs)
    throw new ConfigError("--auto-compaction-retention must be at least --auto-maintenance-min-age");
  return { autoMaintenance: { minAgeMs }, autoCompaction: retention };
}

/**
 * Parses the auto-compaction flags. In periodic mode, the retention is a duration or a number of hours. In revision mode, the retention is
 * a number of revisions.
 */
function autoCompaction(values: FlagValues): AutoCompaction {
  const retention = values["auto-compaction-retention"];
  const count = /^\d+$/.test(retention) ? Number(retention) : undefined;
  if (count === 0 || retention === "") return { kind: "off" };
  switch (values["auto-compaction-mode"]) {
    case "periodic": {
      const subject = `--auto-compaction-retention=${retention}:`;
      const retentionMs =
        count === undefined ? withErrorPrefix(subject, 1, () => parseDurationMs(retention)) : count * 3_600_000;
      return retentionMs === 0 ? { kind: "off" } : { kind: "periodic", retentionMs };
    }
    case "revision":
      if (count === undefined) {
        throw new ConfigError(`--auto-compaction-retention=${retention}: must be a number of revisions`);
      }
      return { kind: "revision", retentionRevisions: count };
  }
}

export const electionTimeoutMsMax = 50_000;

function checkTiming(values: FlagValues): void {
  const heartbeatMs = values["heartbeat-interval"];
  const electionMs = values["election-timeout"];
  if (heartbeatMs === 0) throw new ConfigError("--heartbeat-interval must be greater than 0 ms");
  if (electionMs < 5 * heartbeatMs) {
    throw new ConfigError(
      `--election-timeout (${electionMs} ms) must be at least 5 times --heartbeat-interval (${heartbeatMs} ms)`,
    );
  }
  if (electionMs > electionTimeoutMsMax) {
    throw new ConfigError(`--election-timeout (${electionMs} ms) must be at most ${electionTimeoutMsMax} ms`);
  }
}

const listenFlags = [
  "listen-peer-urls",
  "listen-client-urls",
  "listen-client-http-urls",
  "listen-metrics-urls",
] as const satisfies readonly FlagName[];

function checkUrls(values: FlagValues, settings: Settings): void {
  const isAdvertiseSet = settings.isSet("advertise-client-urls") || settings.source === "file";
  if (settings.isSet("listen-client-urls") && !isAdvertiseSet) {
    throw new ConfigError("--advertise-client-urls is required when --listen-client-urls is set");
  }
  for (const flag of ["listen-peer-urls", "listen-client-urls", "advertise-client-urls"] as const) {
    if (values[flag].length === 0) throw new ConfigError(`--${flag} must contain at least one URL`);
  }
  for (const flag of listenFlags) {
    for (const url of values[flag]) {
      const host = parseHost(url);
      if (host !== undefined && !isBindable(host)) {
        throw new ConfigError(`--${flag} contains ${url}, but a listen URL must use an IP address or localhost`);
      }
    }
  }
  for (const flag of ["initial-advertise-peer-urls", "advertise-client-urls"] as const) {
    const hostless = values[flag].find((url) => parseHost(url) === "");
    if (hostless !== undefined) throw new ConfigError(`--${flag} contains ${hostless}, which has no host`);
  }
}

/** Whether a listen URL may use this host. An empty host is rejected: to listen on all interfaces, use 0.0.0.0 or [::]. */
function isBindable(host: string): boolean {
  return host === "localhost" || /^\d{1,3}(\.\d{1,3}){3}$/.test(host) || host.includes(":");
}

function checkCombinations(values: FlagValues): void {
  if (isOn(values, "LeaseCheckpointPersist") && !isOn(values, "LeaseCheckpoint")) {
    throw new ConfigError("--feature-gates: LeaseCheckpointPersist requires LeaseCheckpoint");
  }
  // Left in the settings, it would accept the loss of the next recovery too.
  if (values["accept-loss"] && !values["force-new-cluster"])
    throw new ConfigError("--accept-loss requires --force-new-cluster: remove both after a recovery");
  if (values["compact-hash-check-time"] <= 0) throw new ConfigError("--compact-hash-check-time must be greater than 0");
}

const methodFamilies = ["RS", "PS", "ES", "HS"];
const signMethods = [...methodFamilies.flatMap((family) => [`${family}256`, `${family}384`, `${family}512`]), "EdDSA"];
const jwtOptions = ["sign-method", "pub-key", "priv-key", "ttl"];
export const jwtTtlMsDefault: number = 5 * 60_000;

/** Parses `--auth-token`: `simple`, or `jwt,sign-method=RS256,pub-key=…,priv-key=…,ttl=10m`. Throws ConfigError. */
export function parseAuthToken(text: string): AuthTokenConfig {
  const [kind, ...words] = text.split(",");
  if (kind === "simple" && words.length === 0) return { kind: "simple" };
  if (kind !== "jwt") {
    throw new ConfigError(`--auth-token=${text}: must be "simple", or "jwt" followed by options`);
  }
  const given = new Map(words.map(splitOption));
  if (given.size < words.length) throw new ConfigError("--auth-token: an option is given twice");
  const unknown = [...given.keys()].find((name) => !jwtOptions.includes(name));
  if (unknown !== undefined) throw new ConfigError(`--auth-token: unknown option ${unknown}`);
  const method = given.get("sign-method") ?? "";
  if (!signMethods.includes(method)) {
    throw new ConfigError(`--auth-token: sign-method must be one of ${signMethods.join(", ")}`);
  }
  const ttl = given.get("ttl");
  return {
    kind: "jwt",
    method,
    publicKeyFile: given.get("pub-key"),
    privateKeyFile: given.get("priv-key"),
    ttlMs: ttl === undefined ? jwtTtlMsDefault : withErrorPrefix("--auth-token: ttl", 1, () => parseDurationMs(ttl)),
  };
}

function splitOption(word: string): [name: string, value: string] {
  const [, name, value] = /^([^=]+)=(.+)$/.exec(word) ?? [];
  if (name === undefined || value === undefined) {
    throw new ConfigError(`--auth-token: ${JSON.stringify(word)} must have the form option=value`);
  }
  return [name, value];
}

/** Parses `n=url,n=url2,m=url`, where a name is repeated for each of its URLs. Throws ConfigError or {@link BadValue}. */
export function parseInitialCluster(text: string): readonly InitialMember[] {
  const members = new Map<string, string[]>();
  for (const word of text.split(",").filter((part) => part.trim() !== "")) {
    const [, name = "", url = ""] = /^\s*([^=]*)=(.*)$/.exec(word) ?? [];
    if (name === "" || url === "") {
      throw new ConfigError(
        `--initial-cluster contains ${JSON.stringify(word)}, which does not have the form name=url`,
      );
    }
    members.set(name, [...(members.get(name) ?? []), parseUrl(url.trim())]);
  }
  return [...members].map(([name, peerUrls]) => ({ name, peerUrls }));
}

/** Builds the logging config: level, format, outputs and rotation. Throws ConfigError. */
function logConfig(values: FlagValues): LogConfig {
  const outputs = values["log-outputs"].map(logOutput);
  return {
    level: values["log-level"],
    format: values["log-format"],
    outputs,
    rotation: values["enable-log-rotation"] ? rotation(values, outputs) : undefined,
  };
}

/** Values of `--log-outputs` that mean stderr. "systemd/journal" is included because systemd forwards stderr to the journal. */
const standardError: ReadonlySet<string> = new Set(["default", "stderr", "systemd/journal"]);

function logOutput(word: string): LogOutput {
  if (standardError.has(word)) return { kind: "stderr" };
  return word === "stdout" ? { kind: "stdout" } : { kind: "file", path: word };
}

/** Default maximum size of a log file (`maxsize`), in MiB. */
const rotationSizeDefault = 100;

function rotation(values: FlagValues, outputs: readonly LogOutput[]): LogRotation {
  const files = outputs.filter(({ kind }) => kind === "file").length;
  if (files > 1 || (files === 0 && values["access-log"] === "")) {
    throw new ConfigError("--enable-log-rotation requires exactly one file in --log-outputs");
  }
  const given = parseObject(values["log-rotation-config-json"]);
  const count = (name: string): number => {
    const value = given.get(name) ?? 0;
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
    throw rotationConfigError(`${name} must be a non-negative integer`);
  };
  const choice = (name: string): boolean => {
    const value = given.get(name) ?? false;
    if (typeof value === "boolean") return value;
    throw rotationConfigError(`${name} must be true or false`);
  };
  return {
    bytesMax: (count("maxsize") || rotationSizeDefault) * mebibyte,
    ageDaysMax: count("maxage"),
    backupsMax: count("maxbackups"),
    localTime: choice("localtime"),
    compress: choice("compress"),
  };
}

/** Parses a JSON object. Keys are case-insensitive, as in Go. */
function parseObject(json: string): ReadonlyMap<string, unknown> {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch {
    throw rotationConfigError("invalid JSON");
  }
  if (typeof value !== "object" || value === null || Array.isArray(value))
    throw rotationConfigError("must be a JSON object");
  return new Map(Object.entries(value).map(([name, of]) => [name.toLowerCase(), of]));
}

function rotationConfigError(what: string): ConfigError {
  return new ConfigError(`--log-rotation-config-json: ${what}; example: {"maxsize": 100, "maxbackups": 5}`);
}

/** Builds the discovery config. Throws ConfigError if several bootstrap methods are set, or if one is incomplete. */
function discoveryConfig(values: FlagValues, settings: Settings): Discovery {
  const domain = values["discovery-srv"];
  const endpoints = values["discovery-endpoints"];
  const methods = [
    ...(settings.isSet("initial-cluster") && values["initial-cluster"] !== "" ? ["--initial-cluster"] : []),
    ...(endpoints.length > 0 ? ["--discovery-endpoints"] : []),
    ...(domain === "" ? [] : ["--discovery-srv"]),
  ];
  if (methods.length > 1) {
    throw new ConfigError(`${methods.join(" and ")} cannot be used together: choose one bootstrap method`);
  }
  if (endpoints.length > 0 !== (values["discovery-token"] !== "")) {
    throw new ConfigError("--discovery-endpoints and --discovery-token must be set together");
  }
  if (endpoints.includes("")) throw new ConfigError("--discovery-endpoints contains an empty endpoint");
  if (endpoints.length > 0) return discoveryServiceConfig(values);
  const serviceName = values["discovery-srv-name"];
  if (domain === "" && serviceName !== "") throw new ConfigError("--discovery-srv-name requires --discovery-srv");
  return domain === "" ? { kind: "none" } : { kind: "dns", domain, serviceName };
}

function discoveryServiceConfig(values: FlagValues): Discovery {
  return {
    kind: "service",
    endpoints: values["discovery-endpoints"],
    token: values["discovery-token"],
    dialTimeoutMs: values["discovery-dial-timeout"],
    requestTimeoutMs: values["discovery-request-timeout"],
    keepaliveTimeMs: values["discovery-keepalive-time"],
    keepaliveTimeoutMs: values["discovery-keepalive-timeout"],
    tls: discoveryTls(values),
    user: discoveryUser(values),
  };
}

function discoveryTls(values: FlagValues): (Discovery & { kind: "service" })["tls"] {
  const [certFile, keyFile, caFile] = [values["discovery-cert"], values["discovery-key"], values["discovery-cacert"]];
  if ((certFile === "") !== (keyFile === ""))
    throw new ConfigError("--discovery-cert and --discovery-key must be set together");
  const skipVerify = values["discovery-insecure-skip-tls-verify"];
  const wantsTls = certFile !== "" || caFile !== "" || skipVerify || !values["discovery-insecure-transport"];
  if (!wantsTls) return undefined;
  return {
    caFile: caFile === "" ? undefined : caFile,
    keyPair: certFile === "" ? undefined : { certFile, keyFile },
    skipVerify,
  };
}

/** `--discovery-user` is `name`, or `name:password` if `--discovery-password` is not set. */
function discoveryUser(values: FlagValues): (Discovery & { kind: "service" })["user"] {
  const [user, password] = [values["discovery-user"], values["discovery-password"]];
  if (user === "" && password === "") return undefined;
  const [, name = user, inlinePassword = ""] = password === "" ? (/^([^:]*):(.*)$/s.exec(user) ?? []) : [];
  const effectivePassword = password === "" ? inlinePassword : password;
  if (name !== "" && effectivePassword !== "") return { name, password: effectivePassword };
  throw new ConfigError("--discovery-user and --discovery-password must be set together");
}
