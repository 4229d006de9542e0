/** The checked, read-only config of a server, in which flags, environment and config file have come together. */
import type { LogLevel } from "../runtime/logger.js";
import type { KeyPairFiles, TlsConfig } from "../tls/files.js";

/** A member as `--initial-cluster` names it. */
export interface InitialMember {
  /** The member's own `name`. */
  readonly name: string;
  /** Where the other members reach it. */
  readonly peerUrls: readonly string[];
}

/** What compacts by itself; `kind` follows `--auto-compaction-mode`, "off" is a retention of 0. */
export type AutoCompaction =
  | { readonly kind: "off" }
  | {
      readonly kind: "periodic";
      /** How long history is kept. */
      readonly retentionMs: number;
    }
  | {
      readonly kind: "revision";
      /** How many revisions are kept. */
      readonly retentionRevisions: number;
    };

/** One target of the log. "default" is stderr, as etcd does outside of systemd. */
export type LogOutput =
  | { readonly kind: "stderr" }
  | { readonly kind: "stdout" }
  | {
      readonly kind: "file";
      /** The file, to which lines are added. */
      readonly path: string;
    };

/** How a member without data finds the other founders; "none" is by `--initial-cluster`. */
export type Discovery =
  | { readonly kind: "none" }
  | {
      readonly kind: "dns";
      /** The domain that has the SRV records. */
      readonly domain: string;
      /** Ends the names of the SRV records; empty for none. */
      readonly serviceName: string;
    }
  | ({ readonly kind: "service" } & DiscoveryService);

/** An etcd where the founders find each other. */
export interface DiscoveryService {
  /** URLs of that etcd. */
  readonly endpoints: readonly string[];
  /** The token that they register under, which also becomes the cluster's token. */
  readonly token: string;
  /** Longest time to connect. */
  readonly dialTimeoutMs: number;
  /** Longest time for one request. */
  readonly requestTimeoutMs: number;
  /** Time between pings. */
  readonly keepaliveTimeMs: number;
  /** How long such a ping may stay unanswered. */
  readonly keepaliveTimeoutMs: number;
  /** Undefined if nothing is said about TLS: the endpoints' schemes decide. */
  readonly tls:
    | {
        /** Roots in PEM; Node's own list if undefined. */
        readonly caFile: string | undefined;
        /** The certificate to show; none if undefined. */
        readonly keyPair: KeyPairFiles | undefined;
        /** Take any certificate. */
        readonly skipVerify: boolean;
      }
    | undefined;
  /** Who asks; nobody if undefined. */
  readonly user:
    | {
        /** A user of that etcd. */
        readonly name: string;
        /** The user's password. */
        readonly password: string;
      }
    | undefined;
}

/** How tokens look. Files are paths; which keys a method needs is found when they are read. */
export type AuthTokenConfig =
  | { readonly kind: "simple" }
  | {
      readonly kind: "jwt";
      /** How tokens are signed, such as "RS256". */
      readonly method: string;
      /** Checks tokens. */
      readonly publicKeyFile: string | undefined;
      /** Signs tokens; without it the member only checks them. */
      readonly privateKeyFile: string | undefined;
      /** How long a token is valid. */
      readonly ttlMs: number;
    };

/** What the log says, and where. */
export interface LogConfig {
  /** Lines below this level are left out; "info" by default. */
  readonly level: LogLevel;
  /** "json", the default, or text for people. */
  readonly format: "json" | "console";
  /** Each gets every line; stderr by default. */
  readonly outputs: readonly LogOutput[];
  /** When files of the log are set aside; undefined: never. */
  readonly rotation: LogRotation | undefined;
}

/** A file of the log that would grow beyond `bytesMax` is renamed, and a new one begun. */
export interface LogRotation {
  /** Largest size of a file. */
  readonly bytesMax: number;
  /** Days after which older files are deleted; 0 keeps them. */
  readonly ageDaysMax: number;
  /** How many older files are kept; 0 keeps all. */
  readonly backupsMax: number;
  /** Whether names of older files tell the time of the machine, or UTC. */
  readonly localTime: boolean;
  /** Whether older files are compressed by gzip. */
  readonly compress: boolean;
}

/** Names and defaults are those of etcd's flags; a field's name has its unit. URLs are `scheme://host:port` or `unix://path`. */
export interface ServerConfig {
  /** What the member is called in its cluster; "default" by default. */
  readonly name: string;
  /** Where the data is; `<name>.etcd` by default. */
  readonly dataDir: string;
  /** Where the log is, if it is not to be in the data directory. */
  readonly walDir: string | undefined;
  /** Applied entries between two checks of how much log may go; 10 000 by default. */
  readonly snapshotEntries: number;
  /** Log entries kept behind what is applied; 5000 by default. */
  readonly snapshotCatchUpEntries: number;
  /** How often the leader is heard of; 100 by default. */
  readonly heartbeatIntervalMs: number;
  /** How long without a leader before an election; 1000 by default. */
  readonly electionTimeoutMs: number;
  /**
   * Ask before an election whether it could be won, so that a member that comes back disturbs nobody; true by default.
   */
  readonly preVote: boolean;
  /**
   * Stand for election as soon as a quorum can be reached at the start, instead of waiting out a timeout; true by
   * default.
   */
  readonly initialElectionTickAdvance: boolean;
  /** Write what is left of long leases to the log now and then; false by default. */
  readonly leaseCheckpoint: boolean;

  /** Where it listens for other members; port 2380 of `localhost` by default. */
  readonly listenPeerUrls: readonly string[];
  /** Where it listens for clients; port 2379 of `localhost` by default. */
  readonly listenClientUrls: readonly string[];
  /** If any, HTTP/1 leaves the client URLs and is served here; none by default. */
  readonly listenClientHttpUrls: readonly string[];
  /** Where `/metrics` and `/health` are served besides; nowhere by default. */
  readonly listenMetricsUrls: readonly string[];
  /** Where the other members are told to reach it. */
  readonly initialAdvertisePeerUrls: readonly string[];
  /** Where clients are told to reach it. */
  readonly advertiseClientUrls: readonly string[];
  /** Let other processes listen on the same ports (SO_REUSEPORT); false by default. */
  readonly socketReusePort: boolean;

  /** Empty if the founders are to be discovered. */
  readonly initialCluster: readonly InitialMember[];
  /** How the founders find each other. */
  readonly discovery: Discovery;
  /** "new" founds a cluster, "existing" joins one. Only looked at without data. */
  readonly initialClusterState: "new" | "existing";
  /** Keeps clusters apart that have the same members; "etcd-cluster" by default. */
  readonly initialClusterToken: string;
  /** Refuse changes of the membership that could cost the quorum; true by default. */
  readonly strictReconfigCheck: boolean;
  /** Most learners at a time; 1 by default. */
  readonly learnersMax: number;
  /** Keep the data and remove all other members. Ignored if the previous start had it too; false by default. */
  readonly forceNewCluster: boolean;

  /** Bytes that the state file may grow to; 0 is the default of 2 GiB, below 0 there is no limit. */
  readonly quotaBackendBytes: number;
  /** Free bytes in the state file that make a start defragment it; 0, the default, never does. */
  readonly bootstrapDefragBytes: number;
  /** Say in the health service that this member does not serve while it defragments; false by default. */
  readonly stopGrpcServiceOnDefrag: boolean;
  /** Most operations in a transaction; 128 by default. */
  readonly maxTxnOps: number;
  /** Largest request; 1 572 864 by default. */
  readonly maxRequestBytes: number;
  /** Most calls at a time on one connection; 4 294 967 295 by default. */
  readonly maxConcurrentStreams: number;
  /** A client may ping no more often than this; 5000 by default. */
  readonly grpcKeepaliveMinTimeMs: number;
  /** An idle connection is pinged after this long; 7 200 000 by default, 0 for never. */
  readonly grpcKeepaliveIntervalMs: number;
  /** How long such a ping may stay unanswered; 20 000 by default. */
  readonly grpcKeepaliveTimeoutMs: number;
  /** What removes old history by itself; nothing by default. */
  readonly autoCompaction: AutoCompaction;
  /** Time between comparisons of what the members have stored; 0, the default, for none. */
  readonly corruptCheckIntervalMs: number;
  /** Time between checks of a downgrade; 5000 by default. */
  readonly downgradeCheckIntervalMs: number;
  /** Time between looks for compactions at which the members are compared; 0, the default, for none. */
  readonly compactHashCheckIntervalMs: number;
  /** Compare with the other members before serving; false by default. */
  readonly initialCorruptCheck: boolean;
  /** From one check of all that this member has stored to the next; 86 400 000 by default, 0 for none. */
  readonly scrubIntervalMs: number;
  /** Revisions that one batch of a compaction looks at; 1000 by default. */
  readonly compactionBatchLimit: number;
  /** Pause between two batches of a compaction; 10 by default. */
  readonly compactionSleepIntervalMs: number;
  /** Never wait for the disk: a power cut loses acknowledged writes. False by default. */
  readonly unsafeNoFsync: boolean;
  /** How often a silent watch that asked for it is told how far it has come; 600 000 by default. */
  readonly watchProgressNotifyIntervalMs: number;

  /** Certificates and rules of the URLs for clients that have https (or unixs). */
  readonly clientTls: TlsConfig;
  /** The same among members, for both sides of a call. */
  readonly peerTls: TlsConfig;
  /** Clients are known by the common names of their certificates; false by default. */
  readonly clientCertAuth: boolean;

  /** How tokens look that stand for a login; "simple" by default. */
  readonly authToken: AuthTokenConfig;
  /** How long an unused simple token stays valid; 300 by default. */
  readonly authTokenTtlSeconds: number;
  /** Logarithm of bcrypt's rounds, from 4 to 31; 10 by default, and for any other number. */
  readonly bcryptCost: number;

  /** Answer JSON at `/v3/…`, wherever HTTP is served; true by default. */
  readonly jsonGateway: boolean;
  /** Origins that browsers may call from; `*`, the default, is every one. */
  readonly corsOrigins: readonly string[];
  /** Host names that plain-text HTTP requests may use; `*`, the default, is every one. */
  readonly hostWhitelist: readonly string[];
  /** "extensive" adds the duration of each call; "basic" by default. */
  readonly metrics: "basic" | "extensive";
  /** Whether /debug/ is served: numbers and profiles of the process. False by default. */
  readonly debugEndpoints: boolean;
  /** Calls with one answer that take longer are logged; 300 by default. */
  readonly slowCallMs: number;
  /** Commands that take longer to apply are logged; 100 by default. */
  readonly slowApplyMs: number;
  /** Where traces go; nowhere if undefined, the default. */
  readonly tracing: TracingConfig | undefined;
  /** Every feature gate and whether it is on. */
  readonly features: readonly Feature[];
  /** What the log says, and where. */
  readonly log: LogConfig;
}

/** Where traces go. */
export interface TracingConfig {
  /** `host:port` of a collector that speaks OTLP over gRPC, in clear. */
  readonly address: string;
  /** What the server is called in traces. */
  readonly serviceName: string;
  /** Empty if the member has no name in traces. */
  readonly instanceId: string;
  /** How many of a million traces that begin here are kept. For traces that a caller began, the caller decides. */
  readonly samplingPerMillion: number;
}

/** A feature gate of etcd. */
export interface Feature {
  /** etcd's name for it. */
  readonly name: string;
  /** How mature etcd calls it. */
  readonly stage: "ALPHA" | "BETA";
  /** Whether it is on. */
  readonly enabled: boolean;
}

/** A line for the log at start: something that was set and has no effect, or is likely a mistake. */
export interface ConfigWarning {
  /** What is odd. */
  readonly message: string;
  /** What it is about, by name. */
  readonly fields: Readonly<Record<string, string>>;
}
