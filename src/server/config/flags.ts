/** The server's flags. Their help text is also the source of `man litecd`, the sample config file and the flag reference. */
import { type FlagTable, ignored, text, type ValuesOf } from "../../serving/flags.js";
import { clientFlags } from "./client-flags.js";
import { featureGates } from "./feature-gates.js";
import {
  choice,
  duration,
  durationWithDays,
  hosts,
  integer,
  lateChoice,
  list,
  optionalCount,
  origins,
  toggle,
  urls,
} from "./flag-types.js";

const member = {
  name: text("default", "Name of this member, as used in --initial-cluster."),
  "data-dir": text("${name}.etcd", "Path of the data directory."),
  "wal-dir": text("", "Separate directory for the Raft log, for example on a dedicated disk."),
  "snapshot-count": integer(
    10_000,
    "Compact the Raft log when it holds this many applied entries in addition to --snapshot-catchup-entries.",
  ),
  "snapshot-catchup-entries": integer(
    5000,
    "Applied entries kept after a Raft log compaction, so that slow followers can catch up. A single member keeps none.",
  ),
  "heartbeat-interval": integer(100, "Interval between heartbeats, in milliseconds.", { unit: "milliseconds" }),
  "election-timeout": integer(1000, "Time without contact from a leader before an election, in milliseconds.", {
    unit: "milliseconds",
  }),
  "initial-election-tick-advance": toggle(true, "Start the first election as soon as a quorum is reachable."),
  "listen-peer-urls": urls("http://localhost:2380", "URLs to listen on for peer traffic."),
  "listen-client-urls": urls("http://localhost:2379", "URLs to listen on for client traffic (gRPC and HTTP)."),
  "listen-client-http-urls": urls(
    "",
    "URLs to listen on for HTTP clients. If set, --listen-client-urls serve only gRPC.",
  ),
  "max-wals": ignored(integer(5, "Maximum number of WAL files to retain.")),
  "max-snapshots": ignored(integer(5, "Maximum number of snapshot files to retain.")),
  "memory-mlock": ignored(toggle(false, "Lock the database pages in memory.")),
  "quota-backend-bytes": integer(
    0,
    "Maximum database size in bytes; 0 means 2 GiB (with --auto-maintenance, 25% of the disk), negative means no limit.",
    {
      min: Number.MIN_SAFE_INTEGER,
      unit: "bytes",
    },
  ),
  "auto-maintenance": toggle(
    false,
    "Compact history, defragment and clear the NOSPACE alarm automatically. The quota then counts only pages in use.",
  ),
  "auto-maintenance-min-age": durationWithDays(
    "1s",
    "History that --auto-maintenance retains even when space runs out. Above 3s, fast writers can be refused instead of delayed.",
  ),
  "backend-bbolt-freelist-type": ignored(text("map", "Freelist type of etcd's bbolt storage.")),
  "backend-batch-interval": ignored(duration("0", "Maximum time before a backend batch is committed.")),
  "backend-batch-limit": ignored(integer(0, "Maximum number of operations before a backend batch is committed.")),
  "max-txn-ops": integer(128, "Maximum number of operations in a transaction."),
  "max-request-bytes": integer(
    1_572_864,
    "Maximum request size in bytes. If set above 63 MiB, it must be the same on all members.",
    { unit: "bytes" },
  ),
  "max-txn-response-bytes": integer(
    268_435_456,
    "Maximum size of the response to a transaction or delete, and of a watch's events of one revision, in bytes. The default is at most an eighth of a container's memory limit.",
    { unit: "bytes", min: 1_048_576, max: 2_147_483_647 },
  ),
  "max-concurrent-streams": integer(4_294_967_295, "Maximum number of concurrent streams per client connection.", {
    max: 4_294_967_295,
  }),
  "grpc-keepalive-min-time": duration("5s", "Minimum interval allowed between a client's pings."),
  "grpc-keepalive-interval": duration("2h", "Idle time after which the server pings a client; 0 disables pings."),
  "grpc-keepalive-timeout": duration("20s", "Time to wait for a ping response before closing the connection."),
  "socket-reuse-port": toggle(false, "Set SO_REUSEPORT on listeners. Requires Node 22.12 or later."),
  "socket-reuse-address": ignored(toggle(false, "Set SO_REUSEADDR on listeners. litecd always sets it.")),
  "enable-grpc-gateway": toggle(true, "Serve the JSON gateway."),
  "raft-read-timeout": ignored(duration("5s", "Read timeout of peer connections.")),
  "raft-write-timeout": ignored(duration("5s", "Write timeout of peer connections.")),
  "feature-gates": featureGates("Feature gates to enable or disable, as Gate=true,Gate=false."),
} as const;

const clustering = {
  "initial-advertise-peer-urls": urls("http://localhost:2380", "Peer URLs advertised to the other members."),
  "initial-cluster": text("default=http://localhost:2380", "Initial members of the cluster, as name=url,name=url."),
  "initial-cluster-state": choice(["new", "existing"], 'Bootstrap a new cluster ("new") or join one ("existing").'),
  "initial-cluster-token": text("etcd-cluster", "Token that gives a new cluster unique cluster and member ids."),
  "advertise-client-urls": urls("http://localhost:2379", "Client URLs advertised to clients."),
  "discovery-endpoints": list("", "Endpoints of the discovery service used to bootstrap the cluster."),
  "discovery-token": text("", "Token that identifies the cluster in the discovery service."),
  "discovery-dial-timeout": duration("2s", "Timeout for connecting to the discovery service."),
  "discovery-request-timeout": duration("5s", "Timeout of a request to the discovery service."),
  "discovery-keepalive-time": duration("2s", "Interval between pings to the discovery service."),
  "discovery-keepalive-timeout": duration("6s", "Timeout of a ping to the discovery service."),
  "discovery-insecure-transport": toggle(
    true,
    "Use plaintext for discovery endpoints without a scheme, unless another discovery TLS flag is set.",
  ),
  "discovery-insecure-skip-tls-verify": toggle(false, "Do not verify the certificate of the discovery service."),
  "discovery-cert": text("", "Client certificate file for the discovery service."),
  "discovery-key": text("", "Private key file for --discovery-cert."),
  "discovery-cacert": text("", "CA file used to verify the discovery service."),
  "discovery-user": text("", "User for the discovery service, as name or name:password."),
  "discovery-password": text("", "Password for the discovery service."),
  "discovery-srv": text("", "DNS domain whose SRV records list the initial members."),
  "discovery-srv-name": text("", "Suffix of the SRV service names used by --discovery-srv."),
  "discovery-fallback": ignored(choice(["exit", "proxy"], "What to do when discovery fails.")),
  "v2-deprecation": ignored(text("write-only", "Deprecation stage of the etcd v2 API, which litecd does not have.")),
  "strict-reconfig-check": toggle(true, "Reject membership changes that would cause quorum loss."),
  "pre-vote": toggle(true, "Run a Raft pre-vote, so that a rejoining member does not disrupt the cluster."),
  "auto-compaction-retention": text(
    "0",
    "History to retain: a duration or a number of hours (periodic mode), or a number of revisions (revision mode). " +
      "0 disables auto-compaction. With --auto-maintenance, the default is 24h.",
  ),
  "auto-compaction-mode": lateChoice(
    ["periodic", "revision"],
    'Retain history by age ("periodic") or by count ("revision").',
  ),
} as const;

const security = {
  "cert-file": text("", "TLS certificate file for the client URLs."),
  "key-file": text("", "Private key file for --cert-file."),
  "client-cert-auth": toggle(false, "Require client certificates, and use their common name (CN) as the user name."),
  "client-cert-file": ignored(text("", "Client certificate file for the server's connections to itself.")),
  "client-key-file": ignored(text("", "Private key file for --client-cert-file.")),
  "client-crl-file": text("", "Certificate revocation list (CRL) file for client certificates."),
  "client-cert-allowed-cn": list("", "Common names allowed in client certificates (litecd extension)."),
  "client-cert-allowed-hostname": list("", "Host names allowed in client certificates."),
  "trusted-ca-file": text(
    "",
    "CA file used to verify client certificates. If set, clients must present a certificate.",
  ),
  "auto-tls": toggle(false, "Generate a self-signed certificate for the client URLs."),
  "peer-cert-file": text("", "TLS certificate file for peer connections."),
  "peer-key-file": text("", "Private key file for --peer-cert-file."),
  "peer-client-cert-auth": toggle(false, "Require client certificates from peers."),
  "peer-client-cert-file": text(
    "",
    "Client certificate file for outgoing peer connections, instead of --peer-cert-file.",
  ),
  "peer-client-key-file": text("", "Private key file for --peer-client-cert-file."),
  "peer-trusted-ca-file": text(
    "",
    "CA file used to verify peer certificates. If set, peers must present a certificate.",
  ),
  "peer-auto-tls": toggle(false, "Generate a self-signed certificate for peer connections."),
  "peer-crl-file": text("", "Certificate revocation list (CRL) file for peer certificates."),
  "peer-cert-allowed-cn": list("", "Common names allowed in peer certificates."),
  "peer-cert-allowed-hostname": list("", "Host names allowed in peer certificates."),
  "peer-skip-client-san-verification": toggle(
    false,
    "Do not check a connecting peer's address against the subject alternative names in its certificate.",
  ),
  "self-signed-cert-validity": integer(1, "Validity of generated self-signed certificates, in years."),
  "cipher-suites": list("", "Allowed TLS cipher suites, using Go's names."),
  "tls-min-version": lateChoice(["TLS1.2", "TLS1.3"], "Minimum TLS version: TLS1.2 or TLS1.3."),
  "tls-max-version": lateChoice(["", "TLS1.2", "TLS1.3"], "Maximum TLS version: TLS1.2 or TLS1.3."),
  cors: origins("", "Origins whose web pages may send requests and open WebSockets; * allows all."),
  "host-whitelist": hosts("*", "Host names allowed in plaintext HTTP requests; * allows all."),
} as const;

const auth = {
  "auth-token": text("simple", 'Auth token type: "simple", or "jwt" followed by options.'),
  "bcrypt-cost": integer(10, "bcrypt cost for password hashes, from 4 to 31."),
  "auth-token-ttl": integer(300, "Seconds after which an unused simple token expires.", { unit: "seconds" }),
} as const;

const monitoring = {
  "enable-pprof": toggle(false, "Serve profiles of this process at /debug/pprof/."),
  metrics: lateChoice(
    ["basic", "extensive"],
    'Level of detail: "basic", or "extensive" to add gRPC latency histograms.',
  ),
  "listen-metrics-urls": urls("", "Additional URLs that serve only metrics and health checks."),
  "warning-unary-request-duration": duration("300ms", "Log a warning for unary RPCs that take longer than this."),
  "warning-apply-duration": duration("100ms", "Log a warning for requests that take longer than this to apply."),
  "enable-distributed-tracing": toggle(false, "Send OpenTelemetry traces of unary RPCs."),
  "distributed-tracing-address": text(
    "localhost:4317",
    "Address of the trace collector, as host:port. Uses OTLP over plaintext gRPC.",
  ),
  "distributed-tracing-service-name": text("etcd", "Service name in traces."),
  "distributed-tracing-instance-id": text("", "Instance id of this member in traces."),
  "distributed-tracing-sampling-rate": integer(
    0,
    "Number of calls to trace per million. If a call is part of a client's trace, the client decides instead.",
    { max: 1_000_000 },
  ),
} as const;

const logging = {
  logger: lateChoice(["zap"], 'Log implementation. Only "zap" is accepted.'),
  "log-outputs": list("default", "Log destinations: default (stderr), stderr, stdout or file paths."),
  "log-level": choice(
    ["info", "debug", "warn", "error", "panic", "fatal"],
    "Minimum log level: debug, info, warn, error, panic or fatal.",
  ),
  "log-format": lateChoice(
    ["json", "console"],
    'Log format: "json" or "console". Defaults to "console" on a terminal.',
  ),
  "disable-log-sampling": ignored(toggle(false, "Disable log sampling. litecd never samples its log.")),
  "enable-log-rotation": toggle(
    false,
    "Rotate the log file and the access log. Requires exactly one file in --log-outputs, or --access-log.",
  ),
  "log-rotation-config-json": text(
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
    "Rotation settings: maxsize in MiB, maxage in days (0: unlimited), maxbackups (0: unlimited), localtime and compress.",
  ),
} as const;

const maintenance = {
  "corrupt-check-time": duration(
    "0s",
    "Interval between corruption checks that compare the members' data; 0 disables them.",
  ),
  "compact-hash-check-time": duration(
    "1m",
    "Interval between comparisons of the members' compaction hashes. Requires the CompactHashCheck feature gate.",
  ),
  "scrub-interval": durationWithDays(
    "24h",
    "Interval between integrity checks of this member's stored data; 0 disables them.",
  ),
  "compaction-batch-limit": integer(1000, "Maximum number of revisions processed in one compaction batch.", { min: 1 }),
  "compaction-sleep-interval": duration("10ms", "Pause between compaction batches."),
  "watch-progress-notify-interval": duration("10m", "Interval between progress notifications to idle watchers."),
  "bootstrap-defrag-threshold-megabytes": integer(
    0,
    "Defragment after startup if that would free at least this many MiB; 0 means never.",
    { unit: "MiB" },
  ),
  "max-learners": integer(1, "Maximum number of learners in the cluster."),
  "downgrade-check-time": duration("5s", "Interval between checks of a downgrade's progress; 0 disables them."),
  "wait-cluster-ready-timeout": ignored(duration("5s", "Maximum wait at startup for the cluster to be ready.")),
} as const;

const backup = {
  "backup-url": text(
    "",
    "Back up continuously to s3://BUCKET/PREFIX or file:///DIRECTORY. Set the same URL on every member. " +
      "S3 credentials, region and endpoint come from the AWS_* environment variables.",
  ),
  "backup-recipient": list(
    "",
    "Encrypt the backup for these age public keys (age1...). Without this flag, the backup is plaintext.",
  ),
  "backup-interval": duration("2s", "Interval between uploads of new writes. An idle cluster uploads nothing."),
  "backup-snapshot-interval": durationWithDays(
    "6h",
    "Interval between full snapshots in the backup. A shorter interval makes a restore faster.",
  ),
  "backup-retention": durationWithDays(
    "168h",
    "Period within which every point remains restorable. Older objects are deleted; 0 keeps everything. " +
      "If the members differ, the longest period holds.",
  ),
  "backup-log-bytes": integer(
    268_435_456,
    "Maximum size of the Raft log retained for the backup during an outage of the object store, in bytes. " +
      "Beyond this size, the backup has a gap and resumes with a new snapshot.",
    { unit: "bytes" },
  ),
} as const;

const unsafe = {
  "force-new-cluster": toggle(
    false,
    "Remove all other members from the cluster, keep the data, and raise the revision. Ignored if also set at the previous start. " +
      "Refused while the other members have a quorum.",
  ),
  "accept-loss": toggle(
    false,
    "With --force-new-cluster: go on although the backup or a running member has later writes, or cannot be compared.",
  ),
  "unsafe-no-fsync": toggle(false, "Disable fsync. A power failure can then lose acknowledged writes."),
} as const;

const development = {
  dev: optionalCount("Start a local cluster of this many members (1 to 9, or 1 if omitted) on loopback, without TLS.", {
    min: 1,
    max: 9,
  }),
  "dev-port": integer(0, "First port for --dev. Each member uses two consecutive ports; 0 picks free ports.", {
    max: 65_518,
  }),
} as const;

const general = {
  "config-file": text(
    "",
    "Read all settings from this YAML or JSON file, and ignore other flags and environment variables.",
  ),
} as const;

/** The flags, grouped by their heading in `--help`. */
export const flagSections = {
  Member: member,
  Clustering: clustering,
  Security: security,
  Auth: auth,
  "Profiling and monitoring": monitoring,
  Logging: logging,
  Maintenance: maintenance,
  "Continuous backup (litecd extensions)": backup,
  "Client limits and access log (litecd extensions)": clientFlags,
  "Unsafe, for recovery and experiments": unsafe,
  "Development (litecd extensions)": development,
  General: general,
} as const;

/** All flags by name. */
export const flags = {
  ...member,
  ...clustering,
  ...security,
  ...auth,
  ...monitoring,
  ...logging,
  ...maintenance,
  ...backup,
  ...clientFlags,
  ...unsafe,
  ...development,
  ...general,
} as const satisfies FlagTable;

export type FlagName = keyof typeof flags;
export type FlagValues = ValuesOf<typeof flags>;

export function isFlagName(name: string): name is FlagName {
  return Object.hasOwn(flags, name);
}

/** Flags that have an `experimental-` prefix in etcd 3.5. Both spellings are accepted. */
const formerlyExperimental: readonly FlagName[] = [
  "bootstrap-defrag-threshold-megabytes",
  "compact-hash-check-time",
  "compaction-batch-limit",
  "compaction-sleep-interval",
  "corrupt-check-time",
  "distributed-tracing-address",
  "distributed-tracing-instance-id",
  "distributed-tracing-sampling-rate",
  "distributed-tracing-service-name",
  "downgrade-check-time",
  "enable-distributed-tracing",
  "max-learners",
  "memory-mlock",
  "peer-skip-client-san-verification",
  "snapshot-catchup-entries",
  "wait-cluster-ready-timeout",
  "warning-apply-duration",
  "warning-unary-request-duration",
  "watch-progress-notify-interval",
];

/** Returns the flag that corresponds to an etcd 3.5 name with the `experimental-` prefix, if any. */
export function findFlagByExperimentalName(name: string): FlagName | undefined {
  return formerlyExperimental.find((flag) => name === `experimental-${flag}`);
}

/** Flags of old etcd versions, which are ignored without a warning. They never consume the next argument as a value. */
export const obsoleteFlags: ReadonlySet<string> = new Set([
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
  "test.coverprofile",
  "test.outputdir",
]);
