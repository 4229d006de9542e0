/** Public types of `litecd/testing`. */
import type { ClientOptions, EtcdClient } from "../../client/index.js";
import type { Logger } from "../../runtime/logger.js";
import type { ServerConfig } from "../config/config.js";

/** Options of `startTestServer`. By default, it starts one member without TLS or authentication. */
export interface TestServerOptions {
  /** Number of in-process members. Default: 1. */
  readonly members?: 1 | 3 | undefined;
  /** `true` enables TLS, and "mutual" also requires client certificates. The certificates are generated. Default: no TLS. */
  readonly tls?: boolean | "mutual" | undefined;
  /** Whether to enable authentication and create the user root. Default: false. */
  readonly auth?: boolean | undefined;
  /** Whether clients connect through fault-injecting proxies; see `TestServer.fault`. Default: false. */
  readonly faults?: boolean | undefined;
  /** Overrides of the members' config. Addresses and directories are chosen automatically unless given here. */
  readonly config?: Partial<ServerConfig> | undefined;
  /** Receives the members' log. Default: the log is discarded. */
  readonly logger?: Logger | undefined;
  /**
   * Endpoints of an existing etcd to use instead of in-process members. An undefined or empty value is ignored. With an existing etcd,
   * `members`, `tls`, `auth`, `config` and `logger` have no effect. Existing keys are safe, because clients created with
   * `TestServer.client` use a key prefix that is unique to this test server.
   */
  readonly endpoint?: string | readonly string[] | undefined;
  /** TLS and authentication options for connecting to the existing etcd. */
  readonly access?: Pick<ClientOptions, "tls" | "auth"> | undefined;
}

/** A server for a test. Disposing of it closes its clients, stops its members and deletes their directories. */
export interface TestServer extends AsyncDisposable {
  /** `host:port` of the first endpoint. */
  readonly endpoint: string;
  /** Client URLs, one per member. */
  readonly endpoints: readonly string[];
  /** The in-process members. Empty when an existing etcd is used. */
  readonly members: readonly TestMember[];
  /** Certificates for clients that you create yourself; undefined without TLS. */
  readonly tls: TestCertificates | undefined;
  /** Credentials for clients that you create yourself; undefined without authentication. */
  readonly auth:
    | {
        /** Always "root". */
        readonly username: string;
        /** Always "root". */
        readonly password: string;
      }
    | undefined;
  /** Injects network faults between clients and members. Requires `faults: true`. */
  readonly fault: Faults;
  /** Creates a client with full permissions. The client is closed when the server is closed. */
  client(options?: Partial<ClientOptions>): EtcdClient;
  /**
   * Lets `ms` milliseconds pass for leases. When the promise resolves, the expired leases are revoked and their keys are deleted on every
   * running member. A lease survives if an SDK client in this process keeps it alive and can reach the cluster.
   *
   * Nothing else advances: Raft timers, call timeouts, auth tokens, revision timestamps and auto-compaction follow real time. Rejects if
   * the cluster has no quorum, or if the `endpoint` option selected an existing server.
   */
  advanceTime(ms: number): Promise<void>;
  /** Writes a configuration file or folder, or several merged ones, as `litectl apply` does. */
  apply(files: string | URL | readonly (string | URL)[], options?: ApplyOptions): Promise<void>;
  /** Heals all faults, restarts stopped members, and removes keys, leases, alarms, and all users and roles except root. */
  reset(): Promise<void>;
  /** Closes the clients created with `client`, stops the members and deletes their directories. */
  close(): Promise<void>;
}

/** An in-process member. */
export interface TestMember {
  /** The member's name, as shown in the member list. */
  readonly name: string;
  /** `host:port` of the member, or of the proxy in front of it. */
  readonly endpoint: string;
  /** Path of the member's data directory. */
  readonly dataDir: string;
  /** False after `stop`, until `start`. */
  readonly running: boolean;
  /** Stops the member and keeps its data. Client connections to the member are closed. */
  stop(): Promise<void>;
  /** Restarts the member with the same data and addresses. Waits until the cluster has a quorum. */
  start(): Promise<void>;
}

/** Certificates and key in PEM format, valid for loopback addresses and `localhost`. */
export interface TestCertificates {
  /** Certificate of the CA that signed the server and client certificates. */
  readonly ca: string;
  /** Client certificate for the user root. */
  readonly cert: string;
  /** Private key of `cert`. */
  readonly key: string;
}

/**
 * Network faults between clients and members. Each method acts on one member (0 is the first), or on all members if none is given. Every
 * method except `heal` throws a TypeError unless the server was started with `faults: true`.
 */
export interface Faults {
  /** Resets the open connections. New connections succeed. */
  cut(member?: number): void;
  /** Resets the open connections, and refuses new ones until `heal` is called. */
  refuse(member?: number): void;
  /** Silently drops all data in both directions, like a network partition. */
  blackHole(member?: number): void;
  /** Forwards requests but drops responses, so a request takes effect without the client getting its result. */
  loseReplies(member?: number): void;
  /** Adds `ms` milliseconds of latency in both directions. */
  delay(ms: number, member?: number): void;
  /** Removes all faults. Connections that may have lost data are reset, since their streams cannot recover. */
  heal(member?: number): void;
  /** Returns the proxy in front of a member, for finer control. */
  proxy(member: number): TcpProxy;
}

/** How the proxy treats data: "pass" forwards it, "hold" buffers it, and "swallow" drops it silently, like a network partition. */
export type Flow = "pass" | "hold" | "swallow";

/** A TCP proxy that sits between clients and a server and injects network faults on demand. */
export interface TcpProxy extends AsyncDisposable {
  /** URL of the proxy: `http://127.0.0.1:port`. */
  readonly endpoint: string;
  /** Number of open connections. */
  readonly connectionCount: number;
  /** Whether data is being dropped in either direction, or new connections get no response. */
  readonly swallows: boolean;
  /** Total bytes forwarded from the server to clients, over all connections. */
  readonly repliedBytes: number;
  /** Sets the target for new connections: a URL with a host and a port. */
  forwardTo(target: string): void;
  /** Resets all open connections. */
  cut(): void;
  /** Sets whether new connections are forwarded ("all"), reset ("refuse"), or accepted without any response ("silent"). */
  admit(mode: "all" | "refuse" | "silent"): void;
  /** Sets how data is treated on current and future connections. Switching to "pass" delivers any held data. */
  flow(direction: {
    /** Data from clients to the server. Unchanged if omitted. */
    readonly requests?: Flow | undefined;
    /** Data from the server to clients. Unchanged if omitted. */
    readonly replies?: Flow | undefined;
  }): void;
  /** Sets the latency added in each direction, in ms. */
  delay(ms: number): void;
  /** Resets all connections after another `bytes` bytes have been forwarded to clients. Resolves once the connections are reset. */
  cutAfterReplies(bytes: number): Promise<void>;
  /** Resets all connections and stops listening. */
  stop(): Promise<void>;
}

/** Options of a test server's `apply`. They are the flags of `litectl apply` with the same names. */
export interface ApplyOptions {
  /** The prefix of the file's keys. Default: none. */
  readonly prefix?: string | undefined;
  /** Whether to delete the keys below the prefix that are not in the file, unless they have a lease. Default: false. */
  readonly prune?: boolean | undefined;
  /** Stores lists as Traefik reads them. */
  readonly layout?: "traefik" | "traefik-unchecked" | undefined;
  /** The number of levels below which values are stored as JSON. */
  readonly depth?: number | undefined;
}
