/** Types of the validated, read-only server config, built from flags, environment variables or a config file. */
import type { LogLevel } from "../../runtime/logger.js";
import type { KeyPairFiles, TlsConfig } from "../../serving/tls/config.js";

/** One member in `--initial-cluster`. */
export interface InitialMember {
  /** The member's `--name`. */
  readonly name: string;
  /** URLs at which the other members reach this member. */
  readonly peerUrls: readonly string[];
}

/** Automatic compaction. `kind` is the `--auto-compaction-mode`, or "off" if the retention is 0. */
export type AutoCompaction =
  | { readonly kind: "off" }
  | {
      readonly kind: "periodic";
      /** How long history is retained, in ms. */
      readonly retentionMs: number;
    }
  | {
      readonly kind: "revision";
      /** Number of revisions to retain. */
      readonly retentionRevisions: number;
    };

/** A log destination. In `--log-outputs`, "default" means stderr, as it does for an etcd that is not run by systemd. */
export type LogOutput =
  | { readonly kind: "stderr" }
  | { readonly kind: "stdout" }
  | {
      readonly kind: "file";
      /** Path of the file that lines are appended to. */
      readonly path: string;
    };

/** How a new member finds the other initial members. "none" means that `--initial-cluster` lists them. */
export type Discovery =
  | { readonly kind: "none" }
  | {
      readonly kind: "dns";
      /** DNS domain of the SRV records. */
      readonly domain: string;
      /** Suffix of the SRV service names; empty for none. */
      readonly serviceName: string;
    }
  | ({ readonly kind: "service" } & DiscoveryService);

/** A discovery service: an etcd cluster in which the initial members register and find each other. */
export interface DiscoveryService {
  /** URLs of the discovery service. */
  readonly endpoints: readonly string[];
  /** Token that the members register under. It also becomes the cluster token. */
  readonly token: string;
  /** Connection timeout, in ms. */
  readonly dialTimeoutMs: number;
  /** Timeout of each request, in ms. */
  readonly requestTimeoutMs: number;
  /** Interval between keepalive pings, in ms. */
  readonly keepaliveTimeMs: number;
  /** Timeout for the response to a keepalive ping, in ms. */
  readonly keepaliveTimeoutMs: number;
  /** TLS options. If undefined, the scheme of each endpoint determines whether TLS is used. */
  readonly tls:
    | {
        /** PEM file of trusted CA certificates. If undefined, Node's built-in CAs are used. */
        readonly caFile: string | undefined;
        /** Client certificate and key, if any. */
        readonly keyPair: KeyPairFiles | undefined;
        /** Whether to skip verification of the server's certificate. */
        readonly skipVerify: boolean;
      }
    | undefined;
  /** Credentials for the discovery service, if any. */
  readonly user:
    | {
        /** User name. */
        readonly name: string;
        /** Password. */
        readonly password: string;
      }
    | undefined;
}

/** Auth token type and options. The keys are checked against the signing method later, when the key files are read. */
export type AuthTokenConfig =
  | { readonly kind: "simple" }
  | {
      readonly kind: "jwt";
      /** JWT signing algorithm, such as "RS256". */
      readonly method: string;
      /** Path of the public key that verifies tokens. */
      readonly publicKeyFile: string | undefined;
      /** Path of the private key that signs tokens. Without it, the member can only verify tokens. */
      readonly privateKeyFile: string | undefined;
      /** Token lifetime, in ms. */
      readonly ttlMs: number;
    };

/** Log level, format and destinations. */
export interface LogConfig {
  /** Minimum level that is logged. Default: "info". */
  readonly level: LogLevel;
  /** "json" (the default), or "console" for human-readable text. */
  readonly format: "json" | "console";
  /** Destinations, each of which receives every line. Default: stderr. */
  readonly outputs: readonly LogOutput[];
  /** Log file rotation; disabled if undefined. */
  readonly rotation: LogRotation | undefined;
}

/** Settings of the access log, which has one line of JSON per request. */
export interface AccessLogConfig {
  /** The file to append to. */
  readonly path: string;
  /** The requests to record. */
  readonly requests: "writes" | "all";
  /** Rotation by size; disabled if undefined. */
  readonly rotation?: LogRotation | undefined;
}

/** One limit for each client. 0 means no limit. */
export interface ClientLimit {
  /** The limit of the clients that `users` does not list. */
  readonly max: number;
  /** Limits by user or certificate name, or by IP address for clients that have neither. */
  readonly users?: ReadonlyMap<string, number> | undefined;
}

/** Limits for each client on one member. A client is a user, otherwise a certificate name, otherwise a host. */
export interface ClientLimitsConfig {
  /** The connections on which a client may use keys. */
  readonly connections?: ClientLimit | undefined;
  /** Open watches. */
  readonly watches?: ClientLimit | undefined;
  /** The size of the responses to reads. */
  readonly readBytesPerSecond?: ClientLimit | undefined;
  /** The size of the requests that write. */
  readonly writeBytesPerSecond?: ClientLimit | undefined;
  /** Whether to log and count the calls that exceed a limit, instead of delaying or refusing them. */
  readonly reportOnly?: boolean | undefined;
}

/** Log rotation: a file that would exceed `bytesMax` is renamed, and a new file is started. */
export interface LogRotation {
  /** Maximum size of a log file, in bytes. */
  readonly bytesMax: number;
  /** Days after which rotated files are deleted; 0 for no limit. */
  readonly ageDaysMax: number;
  /** Maximum number of rotated files; 0 for no limit. */
  readonly backupsMax: number;
  /** Whether the names of rotated files use local time instead of UTC. */
  readonly localTime: boolean;
  /** Whether rotated files are compressed with gzip. */
  readonly compress: boolean;
}

/**
 * Server configuration. Names and defaults follow etcd's flags, with the unit as a suffix. URLs have the form `scheme://host:port` or
 * `unix://path`.
 */
export interface ServerConfig {
  /** Name of this member. Default: "default". */
  readonly name: string;
  /** Path of the data directory. Default: `<name>.etcd`. */
  readonly dataDir: string;
  /** @internal Data directories from settings that were ignored. The member refuses to start without data while one has a member. */
  readonly ignoredDataDirs?: readonly string[];
  /** @internal An ignored setting that would make this member one of several. The member then refuses to start without data. */
  readonly ignoredCluster?: string;
  /** Separate directory for the Raft log. If undefined, the log is in the data directory. */
  readonly walDir: string | undefined;
  /** The Raft log is compacted when it holds this many applied entries in addition to `snapshotCatchUpEntries`. Default: 10000. */
  readonly snapshotEntries: number;
  /** Applied entries that remain after a Raft log compaction, so that slow followers can catch up. Default: 5000. */
  readonly snapshotCatchUpEntries: number;
  /** Interval between the leader's heartbeats, in ms. Default: 100. */
  readonly heartbeatIntervalMs: number;
  /** Time without contact from a leader before an election starts, in ms. Default: 1000. */
  readonly electionTimeoutMs: number;
  /** Whether to run a Raft pre-vote before each election, so that a rejoining member does not disrupt the cluster. Default: true. */
  readonly preVote: boolean;
  /** Whether to start the first election as soon as a quorum is reachable, without waiting for the election timeout. Default: true. */
  readonly initialElectionTickAdvance: boolean;
  /**
   * Whether to periodically write the remaining TTL of long leases to the Raft log, so that a new leader does not reset the TTL. Default:
   * false.
   */
  readonly leaseCheckpoint: boolean;

  /** URLs to listen on for peer traffic. Default: `http://localhost:2380`. */
  readonly listenPeerUrls: readonly string[];
  /** URLs to listen on for client traffic. Default: `http://localhost:2379`. */
  readonly listenClientUrls: readonly string[];
  /** URLs that serve HTTP clients. If any are set, `listenClientUrls` serve only gRPC. Default: none. */
  readonly listenClientHttpUrls: readonly string[];
  /** Additional URLs that serve `/metrics` and `/health`. Default: none. */
  readonly listenMetricsUrls: readonly string[];
  /** Peer URLs advertised to the other members. */
  readonly initialAdvertisePeerUrls: readonly string[];
  /** Client URLs advertised to clients. */
  readonly advertiseClientUrls: readonly string[];
  /** Whether other processes may listen on the same ports (SO_REUSEPORT). Default: false. */
  readonly socketReusePort: boolean;

  /** The initial members. Empty if discovery is used. */
  readonly initialCluster: readonly InitialMember[];
  /** How the initial members find each other. */
  readonly discovery: Discovery;
  /** "new" bootstraps a cluster and "existing" joins one. Applies only to an empty data directory. */
  readonly initialClusterState: "new" | "existing";
  /** Token from which the cluster and member ids are derived. Distinguishes clusters with the same peer URLs. Default: "etcd-cluster". */
  readonly initialClusterToken: string;
  /** Whether to reject membership changes that could cause quorum loss. Default: true. */
  readonly strictReconfigCheck: boolean;
  /** Maximum number of learners. Default: 1. */
  readonly learnersMax: number;
  /**
   * Whether to remove all other members from the cluster at startup, keeping the data. Ignored if the option was also set at the previous
   * start. Default: false.
   */
  readonly forceNewCluster: boolean;
  /** Whether forcing may give up writes that the backup or another member has. Default: false. */
  readonly acceptsLoss: boolean;

  /** Maximum database size, in bytes. 0 means 2 GiB, or 25% of the disk with `autoMaintenance`. A negative value disables the quota. */
  readonly quotaBackendBytes: number;
  /**
   * If set, the member compacts history when space runs out, defragments, and clears the NOSPACE alarm, and the quota counts only pages in
   * use. The usual retention is set by `autoCompaction`. Default: off.
   */
  readonly autoMaintenance?:
    | {
        /** History of this period is retained even if space runs out, in ms. */
        readonly minAgeMs: number;
      }
    | undefined;
  /** If set, the cluster is backed up continuously while this member is the leader. Set it on every member. Default: off. */
  readonly backup?: BackupConfig | undefined;
  /** Defragment after startup if the database has at least this many free bytes. Default: 0 (disabled). */
  readonly bootstrapDefragBytes: number;
  /** Whether the gRPC health service reports NOT_SERVING during defragmentation. Default: false. */
  readonly stopGrpcServiceOnDefrag: boolean;
  /** Maximum number of operations in a transaction. Default: 128. */
  readonly maxTxnOps: number;
  /** Maximum request size, in bytes. Default: 1572864 (1.5 MiB). */
  readonly maxRequestBytes: number;
  /** Maximum size of the key-value pairs that are read for the response to a transaction or delete, in bytes. Default: 268435456 (256 MiB). */
  readonly maxTxnResponseBytes: number;
  /** Maximum number of concurrent streams per client connection. Default: 4294967295. */
  readonly maxConcurrentStreams: number;
  /** Minimum interval allowed between a client's pings, in ms. Default: 5000. */
  readonly grpcKeepaliveMinTimeMs: number;
  /** Idle time after which the server pings a client, in ms; 0 disables pings. Default: 7200000 (2 hours). */
  readonly grpcKeepaliveIntervalMs: number;
  /** Timeout for a client's response to a ping, in ms. Default: 20000. */
  readonly grpcKeepaliveTimeoutMs: number;
  /** Automatic compaction of old revisions. Default: off. */
  readonly autoCompaction: AutoCompaction;
  /** Interval between corruption checks that compare the members' data, in ms. Default: 0 (disabled). */
  readonly corruptCheckIntervalMs: number;
  /** Interval between checks of a downgrade's progress, in ms. Default: 5000. */
  readonly downgradeCheckIntervalMs: number;
  /** Interval between comparisons of the members' compaction hashes, in ms. Default: 0 (disabled). */
  readonly compactHashCheckIntervalMs: number;
  /** Whether to compare data with the other members before serving clients. Default: false. */
  readonly initialCorruptCheck: boolean;
  /** Interval between integrity checks of this member's stored data, in ms; 0 disables them. Default: 86400000 (24 hours). */
  readonly scrubIntervalMs: number;
  /** Maximum number of revisions processed in one compaction batch. Default: 1000. */
  readonly compactionBatchLimit: number;
  /** Pause between compaction batches, in ms. Default: 10. */
  readonly compactionSleepIntervalMs: number;
  /** Whether to skip fsync. If true, a power failure can lose acknowledged writes. Default: false. */
  readonly unsafeNoFsync: boolean;
  /** Interval between progress notifications to idle watchers that requested them, in ms. Default: 600000 (10 minutes). */
  readonly watchProgressNotifyIntervalMs: number;

  /** TLS settings for client URLs with the https or unixs scheme. */
  readonly clientTls: TlsConfig;
  /** TLS settings for incoming and outgoing peer connections. */
  readonly peerTls: TlsConfig;
  /** Whether the common name (CN) of a client certificate is used as the user name. Default: false. */
  readonly clientCertAuth: boolean;

  /** Auth token type and options. Default: simple tokens. */
  readonly authToken: AuthTokenConfig;
  /** How long an unused simple token stays valid, in seconds. Default: 300. */
  readonly authTokenTtlSeconds: number;
  /** bcrypt cost for password hashes, from 4 to 31. Other values fall back to the default, 10. */
  readonly bcryptCost: number;

  /** Whether to serve the JSON gateway at `/v3/…` on the HTTP client URLs. Default: true. */
  readonly jsonGateway: boolean;
  /** Origins whose web pages may send requests and open WebSockets. `*` allows all. Default: none. */
  readonly corsOrigins: readonly string[];
  /** Host names allowed in plaintext HTTP requests. Default: `*` (all). */
  readonly hostWhitelist: readonly string[];
  /** Level of detail of the metrics; "extensive" adds gRPC latency histograms. Default: "basic". */
  readonly metrics: "basic" | "extensive";
  /** Whether to serve the profiling endpoints under `/debug/pprof/`. Default: false. */
  readonly debugEndpoints: boolean;
  /** Duration in ms above which a unary RPC is logged as slow. Default: 300. */
  readonly slowCallMs: number;
  /** Duration in ms above which applying a request is logged as slow. Default: 100. */
  readonly slowApplyMs: number;
  /** Distributed tracing settings. Default: undefined (disabled). */
  readonly tracing: TracingConfig | undefined;
  /** All feature gates, and whether each is enabled. */
  readonly features: readonly Feature[];
  /** Log level, format and destinations. */
  readonly log: LogConfig;
  /** The access log. Default: undefined (disabled). */
  readonly accessLog?: AccessLogConfig | undefined;
  /** Limits per client. Default: undefined (no limits). */
  readonly clientLimits?: ClientLimitsConfig | undefined;
}

/** Continuous backup settings. */
export interface BackupConfig {
  /** `s3://bucket/prefix` or `file:///directory`. S3 credentials come from the `AWS_*` environment variables. */
  readonly url: string;
  /** The age public keys to encrypt for. If empty, the backup is plaintext. */
  readonly recipients: readonly string[];
  /** Interval between uploads of new writes, in ms, from 10 to 3600000. The flag's default is 2000. */
  readonly intervalMs: number;
  /** Interval between full snapshots, in ms; at least `intervalMs`. The flag's default is 21600000 (6 hours). */
  readonly snapshotIntervalMs: number;
  /** Period within which every point remains restorable, in ms; 0 keeps everything. The flag's default is 604800000 (7 days). */
  readonly retentionMs: number;
  /** Maximum size of the log that a member retains until it is uploaded, in bytes; at least 4096. The flag's default is 256 MiB. */
  readonly logBytesMax: number;
}

/** Distributed tracing settings. */
export interface TracingConfig {
  /** `host:port` of a collector that accepts OTLP over plaintext gRPC. */
  readonly address: string;
  /** Service name in traces. */
  readonly serviceName: string;
  /** Instance id in traces; empty for none. */
  readonly instanceId: string;
  /** Number of calls to trace per million. If a call is part of a client's trace, the client's sampling decision applies instead. */
  readonly samplingPerMillion: number;
}

/** An etcd feature gate. */
export interface Feature {
  /** Name of the gate, as in etcd. */
  readonly name: string;
  /** Maturity stage of the gate in etcd. */
  readonly stage: "ALPHA" | "BETA";
  /** Whether the gate is enabled. */
  readonly enabled: boolean;
}

/** A warning to log at startup, about a setting that has no effect or is probably a mistake. */
export interface ConfigWarning {
  /** The log message. */
  readonly message: string;
  /** Log fields that identify the setting. */
  readonly fields: Readonly<Record<string, string>>;
}

/** Settings of a `--dev` cluster. */
export interface DevConfig {
  /** Number of members. */
  readonly memberCount: number;
  /** The first port to use. Each member takes two consecutive ports: one for clients and one for peers. 0 picks free ports. */
  readonly portBase: number;
  /** Directory for persistent data. If undefined, the data is deleted on exit. */
  readonly dataDir: string | undefined;
  /** Flags passed to every member. */
  readonly memberFlags: readonly string[];
}
