/**
 * Checks that each server flag changes the expected config fields and nothing else. The table must have a row for every flag, or it does
 * not compile.
 */
import { describe, expect, it } from "vitest";
import type { BackupConfig, DiscoveryService, ServerConfig } from "../../../src/server/config/config.js";
import type { FlagName } from "../../../src/server/config/flags.js";
import { defaultConfig } from "../../../src/server/config/parse.js";
import type { TlsConfig } from "../../../src/serving/tls/config.js";
import { configOf } from "./parse.js";

/** A command line that uses the flag, and the config fields that it changes. */
type Row = readonly [line: string, changes: Partial<ServerConfig>];

const defaults = defaultConfig();
const clients = (changes: Partial<TlsConfig>) => ({ clientTls: { ...defaults.clientTls, ...changes } });
const peers = (changes: Partial<TlsConfig>) => ({ peerTls: { ...defaults.peerTls, ...changes } });
const protocol = (changes: Partial<TlsConfig["protocol"]>) => {
  const changed = { protocol: { ...defaults.clientTls.protocol, ...changes } };
  return { ...clients(changed), ...peers(changed) };
};
const log = (changes: Partial<ServerConfig["log"]>) => ({ log: { ...defaults.log, ...changes } });
const files = { certFile: "/c", keyFile: "/k" };

function discoveryRow(flags: string, changes: Partial<DiscoveryService>): Row {
  const service = {
    endpoints: ["h:1"],
    token: "t",
    dialTimeoutMs: 2000,
    requestTimeoutMs: 5000,
    keepaliveTimeMs: 2000,
    keepaliveTimeoutMs: 6000,
    tls: undefined,
    user: undefined,
  };
  const line = `--discovery-endpoints=h:1 --discovery-token=t ${flags}`;
  return [line, { initialCluster: [], discovery: { kind: "service", ...service, ...changes } }];
}

function backupRow(flags: string, changes: Partial<BackupConfig>): Row {
  const periods = { intervalMs: 2000, snapshotIntervalMs: 6 * 3_600_000, retentionMs: 7 * 86_400_000 };
  const backup = { url: "s3://b/p", recipients: [], ...periods, logBytesMax: 2 ** 28, ...changes };
  return [`--backup-url=s3://b/p ${flags}`, { backup }];
}
const recipient = "age1c5jz9qe8l4g0gznxzle2lfm6c4z3l8fh2y372vefuwnx69wlautqpv46yw";
const discoveryTls = { caFile: undefined, keyPair: undefined, skipVerify: false };

function tracing(flags: string, changes: Partial<NonNullable<ServerConfig["tracing"]>>): Row {
  const traces = { address: "localhost:4317", serviceName: "etcd", instanceId: "", samplingPerMillion: 0 };
  return [`--enable-distributed-tracing ${flags}`, { tracing: { ...traces, ...changes } }];
}

function limitsRow(flags: string, changes: ServerConfig["clientLimits"]): Row {
  const none = { max: 0, users: new Map() };
  const limits = { connections: none, watches: none, readBytesPerSecond: none, writeBytesPerSecond: none };
  return [flags, { clientLimits: { ...limits, reportOnly: false, ...changes } }];
}
const seven = { max: 7, users: new Map() };

const rotating = { bytesMax: 100 * 2 ** 20, ageDaysMax: 0, backupsMax: 0, localTime: false, compress: false };
const toFile = { outputs: [{ kind: "file", path: "/l" }] } as const;

const rows: Readonly<Record<Exclude<FlagName, "config-file" | "dev" | "dev-port">, Row>> = {
  name: [
    "--name=m --initial-cluster=m=http://localhost:2380",
    { name: "m", dataDir: "m.etcd", initialCluster: [initialMember("m")] },
  ],
  "data-dir": ["--data-dir=/d", { dataDir: "/d" }],
  "wal-dir": ["--wal-dir=/w", { walDir: "/w" }],
  "snapshot-count": ["--snapshot-count=7", { snapshotEntries: 7 }],
  "snapshot-catchup-entries": ["--snapshot-catchup-entries=7", { snapshotCatchUpEntries: 7 }],
  "heartbeat-interval": ["--heartbeat-interval=7", { heartbeatIntervalMs: 7 }],
  "election-timeout": ["--election-timeout=700", { electionTimeoutMs: 700 }],
  "initial-election-tick-advance": ["--initial-election-tick-advance=false", { initialElectionTickAdvance: false }],
  "listen-peer-urls": ["--listen-peer-urls=http://127.0.0.1:9", { listenPeerUrls: ["http://127.0.0.1:9"] }],
  "listen-client-urls": [
    "--listen-client-urls=http://127.0.0.1:9 --advertise-client-urls=http://localhost:2379",
    { listenClientUrls: ["http://127.0.0.1:9"] },
  ],
  "listen-client-http-urls": [
    "--listen-client-http-urls=http://127.0.0.1:9",
    { listenClientHttpUrls: ["http://127.0.0.1:9"] },
  ],
  "max-wals": ["--max-wals=7", {}],
  "max-snapshots": ["--max-snapshots=7", {}],
  "memory-mlock": ["--memory-mlock", {}],
  "quota-backend-bytes": ["--quota-backend-bytes=7", { quotaBackendBytes: 7 }],
  "backend-bbolt-freelist-type": ["--backend-bbolt-freelist-type=array", {}],
  "backend-batch-interval": ["--backend-batch-interval=9s", {}],
  "backend-batch-limit": ["--backend-batch-limit=7", {}],
  "max-txn-ops": ["--max-txn-ops=7", { maxTxnOps: 7 }],
  "max-txn-response-bytes": ["--max-txn-response-bytes=2000000", { maxTxnResponseBytes: 2_000_000 }],
  "max-request-bytes": ["--max-request-bytes=7", { maxRequestBytes: 7 }],
  "max-concurrent-streams": ["--max-concurrent-streams=7", { maxConcurrentStreams: 7 }],
  "grpc-keepalive-min-time": ["--grpc-keepalive-min-time=9s", { grpcKeepaliveMinTimeMs: 9000 }],
  "grpc-keepalive-interval": ["--grpc-keepalive-interval=9s", { grpcKeepaliveIntervalMs: 9000 }],
  "grpc-keepalive-timeout": ["--grpc-keepalive-timeout=9s", { grpcKeepaliveTimeoutMs: 9000 }],
  "socket-reuse-port": ["--socket-reuse-port", { socketReusePort: true }],
  "socket-reuse-address": ["--socket-reuse-address", {}],
  "enable-grpc-gateway": ["--enable-grpc-gateway=false", { jsonGateway: false }],
  "raft-read-timeout": ["--raft-read-timeout=9s", {}],
  "raft-write-timeout": ["--raft-write-timeout=9s", {}],
  "feature-gates": [
    "--feature-gates=StopGRPCServiceOnDefrag=true",
    {
      stopGrpcServiceOnDefrag: true,
      features: defaults.features.map((one) => ({
        ...one,
        enabled: one.enabled || one.name === "StopGRPCServiceOnDefrag",
      })),
    },
  ],

  "initial-advertise-peer-urls": [
    "--initial-advertise-peer-urls=http://h:1 --initial-cluster=default=http://h:1",
    { initialAdvertisePeerUrls: ["http://h:1"], initialCluster: [initialMember("default", "http://h:1")] },
  ],
  "initial-cluster": [
    "--initial-cluster=default=http://localhost:2380,b=http://b:1",
    { initialCluster: [initialMember("default"), initialMember("b", "http://b:1")] },
  ],
  "initial-cluster-state": ["--initial-cluster-state=existing", { initialClusterState: "existing" }],
  "initial-cluster-token": ["--initial-cluster-token=t", { initialClusterToken: "t" }],
  "advertise-client-urls": ["--advertise-client-urls=http://h:1", { advertiseClientUrls: ["http://h:1"] }],
  "discovery-endpoints": discoveryRow("", { endpoints: ["h:1"] }),
  "discovery-token": discoveryRow("", { token: "t" }),
  "discovery-dial-timeout": discoveryRow("--discovery-dial-timeout=9s", { dialTimeoutMs: 9000 }),
  "discovery-request-timeout": discoveryRow("--discovery-request-timeout=9s", { requestTimeoutMs: 9000 }),
  "discovery-keepalive-time": discoveryRow("--discovery-keepalive-time=9s", { keepaliveTimeMs: 9000 }),
  "discovery-keepalive-timeout": discoveryRow("--discovery-keepalive-timeout=9s", { keepaliveTimeoutMs: 9000 }),
  "discovery-insecure-transport": discoveryRow("--discovery-insecure-transport=false", { tls: discoveryTls }),
  "discovery-insecure-skip-tls-verify": discoveryRow("--discovery-insecure-skip-tls-verify", {
    tls: { ...discoveryTls, skipVerify: true },
  }),
  "discovery-cert": discoveryRow("--discovery-cert=/c --discovery-key=/k", {
    tls: { ...discoveryTls, keyPair: files },
  }),
  "discovery-key": discoveryRow("--discovery-cert=/c --discovery-key=/k", { tls: { ...discoveryTls, keyPair: files } }),
  "discovery-cacert": discoveryRow("--discovery-cacert=/ca", { tls: { ...discoveryTls, caFile: "/ca" } }),
  "discovery-user": discoveryRow("--discovery-user=u:p", { user: { name: "u", password: "p" } }),
  "discovery-password": discoveryRow("--discovery-user=u --discovery-password=p", {
    user: { name: "u", password: "p" },
  }),
  "discovery-srv": [
    "--discovery-srv=example.com",
    { initialCluster: [], discovery: { kind: "dns", domain: "example.com", serviceName: "" } },
  ],
  "discovery-srv-name": [
    "--discovery-srv=example.com --discovery-srv-name=s",
    { initialCluster: [], discovery: { kind: "dns", domain: "example.com", serviceName: "s" } },
  ],
  "discovery-fallback": ["--discovery-fallback=exit", {}],
  "v2-deprecation": ["--v2-deprecation=gone", {}],
  "strict-reconfig-check": ["--strict-reconfig-check=false", { strictReconfigCheck: false }],
  "pre-vote": ["--pre-vote=false", { preVote: false }],
  "auto-compaction-retention": [
    "--auto-compaction-retention=2",
    { autoCompaction: { kind: "periodic", retentionMs: 7_200_000 } },
  ],
  "auto-compaction-mode": [
    "--auto-compaction-mode=revision --auto-compaction-retention=2",
    { autoCompaction: { kind: "revision", retentionRevisions: 2 } },
  ],

  "cert-file": ["--cert-file=/c --key-file=/k", clients({ identity: { kind: "files", ...files } })],
  "key-file": ["--cert-file=/c --key-file=/k", clients({ identity: { kind: "files", ...files } })],
  "client-cert-auth": ["--client-cert-auth", { ...clients({ requireCertificate: true }), clientCertAuth: true }],
  "client-cert-file": ["--client-cert-file=/c --client-key-file=/k", {}],
  "client-key-file": ["--client-cert-file=/c --client-key-file=/k", {}],
  "client-crl-file": ["--client-crl-file=/r", clients({ crlFile: "/r" })],
  "client-cert-allowed-cn": [
    "--client-cert-allowed-cn=a",
    clients({ nameRule: { kind: "commonNames", names: ["a"] } }),
  ],
  "client-cert-allowed-hostname": [
    "--client-cert-allowed-hostname=a",
    clients({ nameRule: { kind: "hostnames", names: ["a"] } }),
  ],
  "trusted-ca-file": ["--trusted-ca-file=/ca", clients({ trustedCaFile: "/ca", requireCertificate: true })],
  "auto-tls": ["--auto-tls", clients({ identity: { kind: "selfSigned", validityYears: 1 } })],
  "peer-cert-file": ["--peer-cert-file=/c --peer-key-file=/k", peers({ identity: { kind: "files", ...files } })],
  "peer-key-file": ["--peer-cert-file=/c --peer-key-file=/k", peers({ identity: { kind: "files", ...files } })],
  "peer-client-cert-auth": ["--peer-client-cert-auth", peers({ requireCertificate: true })],
  "peer-client-cert-file": ["--peer-client-cert-file=/c --peer-client-key-file=/k", peers({ callerIdentity: files })],
  "peer-client-key-file": ["--peer-client-cert-file=/c --peer-client-key-file=/k", peers({ callerIdentity: files })],
  "peer-trusted-ca-file": ["--peer-trusted-ca-file=/ca", peers({ trustedCaFile: "/ca", requireCertificate: true })],
  "peer-auto-tls": ["--peer-auto-tls", peers({ identity: { kind: "selfSigned", validityYears: 1 } })],
  "peer-crl-file": ["--peer-crl-file=/r", peers({ crlFile: "/r" })],
  "peer-cert-allowed-cn": ["--peer-cert-allowed-cn=a", peers({ nameRule: { kind: "commonNames", names: ["a"] } })],
  "peer-cert-allowed-hostname": [
    "--peer-cert-allowed-hostname=a",
    peers({ nameRule: { kind: "hostnames", names: ["a"] } }),
  ],
  "peer-skip-client-san-verification": ["--peer-skip-client-san-verification", peers({ skipAddressCheck: true })],
  "self-signed-cert-validity": [
    "--auto-tls --self-signed-cert-validity=7",
    clients({ identity: { kind: "selfSigned", validityYears: 7 } }),
  ],
  "cipher-suites": [
    "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    protocol({ ciphers: ["ECDHE-RSA-AES128-GCM-SHA256"] }),
  ],
  "tls-min-version": ["--tls-min-version=TLS1.3", protocol({ minVersion: "TLSv1.3" })],
  "tls-max-version": ["--tls-max-version=TLS1.2", protocol({ maxVersion: "TLSv1.2" })],
  cors: ["--cors=http://o", { corsOrigins: ["http://o"] }],
  "host-whitelist": ["--host-whitelist=h", { hostWhitelist: ["h"] }],

  "auth-token": [
    "--auth-token=jwt,pub-key=/p,sign-method=RS256,ttl=1m",
    { authToken: { kind: "jwt", method: "RS256", publicKeyFile: "/p", privateKeyFile: undefined, ttlMs: 60_000 } },
  ],
  "bcrypt-cost": ["--bcrypt-cost=7", { bcryptCost: 7 }],
  "auth-token-ttl": ["--auth-token-ttl=7", { authTokenTtlSeconds: 7 }],

  "enable-pprof": ["--enable-pprof", { debugEndpoints: true }],
  metrics: ["--metrics=extensive", { metrics: "extensive" }],
  "listen-metrics-urls": ["--listen-metrics-urls=http://127.0.0.1:9", { listenMetricsUrls: ["http://127.0.0.1:9"] }],
  "warning-unary-request-duration": ["--warning-unary-request-duration=9s", { slowCallMs: 9000 }],
  "warning-apply-duration": ["--warning-apply-duration=9s", { slowApplyMs: 9000 }],
  "enable-distributed-tracing": tracing("", {}),
  "distributed-tracing-address": tracing("--distributed-tracing-address=h:1", { address: "h:1" }),
  "distributed-tracing-service-name": tracing("--distributed-tracing-service-name=s", { serviceName: "s" }),
  "distributed-tracing-instance-id": tracing("--distributed-tracing-instance-id=i", { instanceId: "i" }),
  "distributed-tracing-sampling-rate": tracing("--distributed-tracing-sampling-rate=7", { samplingPerMillion: 7 }),

  logger: ["--logger=zap", {}],
  "log-outputs": ["--log-outputs=stdout", log({ outputs: [{ kind: "stdout" }] })],
  "log-level": ["--log-level=warn", log({ level: "warn" })],
  "log-format": ["--log-format=console", log({ format: "console" })],
  "disable-log-sampling": ["--disable-log-sampling", {}],
  "enable-log-rotation": ["--enable-log-rotation --log-outputs=/l", log({ ...toFile, rotation: rotating })],
  "log-rotation-config-json": [
    '--enable-log-rotation --log-outputs=/l --log-rotation-config-json={"maxsize":1,"maxage":2,"maxbackups":3,"localtime":true,"compress":true}',
    log({ ...toFile, rotation: { bytesMax: 2 ** 20, ageDaysMax: 2, backupsMax: 3, localTime: true, compress: true } }),
  ],

  "corrupt-check-time": ["--corrupt-check-time=9s", { corruptCheckIntervalMs: 9000 }],
  "compact-hash-check-time": [
    "--feature-gates=CompactHashCheck=true --compact-hash-check-time=9s",
    {
      compactHashCheckIntervalMs: 9000,
      features: defaults.features.map((one) => ({ ...one, enabled: one.enabled || one.name === "CompactHashCheck" })),
    },
  ],
  "auto-maintenance": [
    "--auto-maintenance",
    { autoMaintenance: { minAgeMs: 1000 }, autoCompaction: { kind: "periodic", retentionMs: 86_400_000 } },
  ],
  "auto-maintenance-min-age": [
    "--auto-maintenance --auto-maintenance-min-age=9s",
    { autoMaintenance: { minAgeMs: 9000 }, autoCompaction: { kind: "periodic", retentionMs: 86_400_000 } },
  ],
  "scrub-interval": ["--scrub-interval=9s", { scrubIntervalMs: 9000 }],
  "compaction-batch-limit": ["--compaction-batch-limit=7", { compactionBatchLimit: 7 }],
  "compaction-sleep-interval": ["--compaction-sleep-interval=9s", { compactionSleepIntervalMs: 9000 }],
  "watch-progress-notify-interval": ["--watch-progress-notify-interval=9s", { watchProgressNotifyIntervalMs: 9000 }],
  "bootstrap-defrag-threshold-megabytes": [
    "--bootstrap-defrag-threshold-megabytes=7",
    { bootstrapDefragBytes: 7 * 2 ** 20 },
  ],
  "max-learners": ["--max-learners=7", { learnersMax: 7 }],
  "downgrade-check-time": ["--downgrade-check-time=9s", { downgradeCheckIntervalMs: 9000 }],
  "wait-cluster-ready-timeout": ["--wait-cluster-ready-timeout=9s", {}],

  "backup-url": backupRow("", {}),
  "backup-recipient": backupRow(`--backup-recipient=${recipient}`, { recipients: [recipient] }),
  "max-client-connections": limitsRow("--max-client-connections=7", { connections: seven }),
  "max-client-watches": limitsRow("--max-client-watches=a=b=0,7,ci=2", {
    watches: { max: 7, users: new Map(Object.entries({ "a=b": 0, ci: 2 })) },
  }),
  "max-client-read-rate": limitsRow("--max-client-read-rate=ci=2", {
    readBytesPerSecond: { max: 0, users: new Map([["ci", 2]]) },
  }),
  "max-client-write-rate": limitsRow("--max-client-write-rate=7", { writeBytesPerSecond: seven }),
  "client-limit-mode": limitsRow("--client-limit-mode=report --max-client-watches=7", {
    watches: seven,
    reportOnly: true,
  }),
  "access-log": ["--access-log=/a", { accessLog: { path: "/a", requests: "writes" } }],
  "access-log-requests": ["--access-log=/a --access-log-requests=all", { accessLog: { path: "/a", requests: "all" } }],
  "backup-interval": backupRow("--backup-interval=9s", { intervalMs: 9000 }),
  "backup-snapshot-interval": backupRow("--backup-snapshot-interval=1d", { snapshotIntervalMs: 86_400_000 }),
  "backup-retention": backupRow("--backup-retention=0", { retentionMs: 0 }),
  "backup-log-bytes": backupRow("--backup-log-bytes=70000", { logBytesMax: 70_000 }),

  "force-new-cluster": ["--force-new-cluster", { forceNewCluster: true }],
  "accept-loss": ["--accept-loss --force-new-cluster", { acceptsLoss: true, forceNewCluster: true }],
  "unsafe-no-fsync": ["--unsafe-no-fsync", { unsafeNoFsync: true }],
};

function initialMember(name: string, url = "http://localhost:2380"): ServerConfig["initialCluster"][number] {
  return { name, peerUrls: [url] };
}

describe("a flag changes only its own config fields", () => {
  it.each(Object.entries(rows))("--%s", (name, [line, changes]) => {
    expect(line).toMatch(new RegExp(`--${name}(?:=|$| )`));
    expect(configOf(line)).toEqual({ ...defaults, ...changes });
  });
});

describe("--auto-maintenance", () => {
  it("accepts an explicit retention, including none", () => {
    expect(configOf("--auto-maintenance --auto-compaction-retention=0").autoCompaction).toEqual({ kind: "off" });
  });

  it.each([
    ["--auto-maintenance-min-age=1h", "requires --auto-maintenance"],
    ["--auto-maintenance --auto-maintenance-min-age=-1s", "negative"],
    ["--auto-maintenance --auto-maintenance-min-age=2h --auto-compaction-retention=1", "must be at least"],
  ])("refuses %s", (line, message) => {
    expect(() => configOf(line)).toThrow(message);
  });
});
