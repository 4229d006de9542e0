/**
 * State shared by all calls of a client: settings, endpoints, credentials, and the known cluster topology.
 *
 * - A probe is a Status request. The client sends one to learn an endpoint's cluster ID, member ID and leader.
 * - A foreign endpoint belongs to a different cluster than the one that the client uses.
 */
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { sleep } from "../../base/async/abort.js";
import type { Settings } from "../options.js";
import type { ClientState, ConnectionTracker, StatusPublisher } from "../status-events.js";
import type { Credentials } from "../transport/auth-tokens.js";
import {
  type Channel,
  type Endpoint,
  type Endpoints,
  type Preference,
  wrongCluster,
} from "../transport/endpoint-balancer.js";
import { interrupted, type MethodFacts, TransportError } from "../transport/transport.js";
import { MoveFollower } from "./follow-move.js";
import type { CallOptions, Target } from "./options.js";
import { authMethods, isLocalRead } from "./rpc-table.js";
import { StoreCheck } from "./separate-stores-check.js";
import { type LeaderTracker, StatusProbe } from "./topology.js";

/** Minimum interval between probes of all endpoints while the leader is unknown. */
const leaderSearchPauseMs = 500;
/** Interval for refreshing endpoint latencies and learner status while the client is making calls. */
const probePauseMs = 5_000;
/** Maximum wait for a new leader. An election takes one to two seconds with etcd's default timeouts. */
const newLeaderWaitMsMax = 3_000;
const newLeaderPollMs = 100;

/** Thrown for a response from another cluster, which must not reach the caller. */
export class ForeignClusterError extends TransportError {
  /** `lasting` means that the cluster is known not to be the successor of the client's. */
  constructor(endpoint: Endpoint, expected: bigint | undefined, sent: boolean, lasting = false) {
    const cause = wrongCluster(endpoint, expected);
    super(cause.message, { grpcStatus: Code.UNAVAILABLE, sent, lasting, cause });
  }
}

export class ClientContext {
  readonly settings: Settings;
  readonly endpoints: Endpoints;
  readonly credentials: Credentials;
  readonly leader: LeaderTracker;
  readonly statusPublisher: StatusPublisher;
  readonly statusProbe: StatusProbe;
  readonly storeCheck: StoreCheck;
  readonly moves: MoveFollower;
  readonly connectionTracker: ConnectionTracker;
  private readonly closer = new AbortController();
  private backgroundProbeAtMs = Number.NEGATIVE_INFINITY;
  private probedMs = Number.NEGATIVE_INFINITY;
  /** Background Status requests. Only `close` waits for them. */
  private background: Promise<unknown> = Promise.resolve();
  /** Cached gRPC metadata for calls that have no `metadata` option. `leader` includes the require-leader header, and `plain` does not. */
  private readonly metadataCache: {
    token: string | undefined;
    plain: Record<string, string>;
    leader: Record<string, string>;
  };
  /** Endpoints already reported as belonging to another cluster. */
  private readonly reportedForeign = new WeakSet<Endpoint>();
  /** The highest revision returned to a serializable read of this client. */
  private highestReadRevision = 0n;

  constructor(
    parts: Pick<
      ClientContext,
      "settings" | "endpoints" | "credentials" | "leader" | "statusPublisher" | "connectionTracker"
    >,
  ) {
    this.settings = parts.settings;
    this.endpoints = parts.endpoints;
    this.credentials = parts.credentials;
    this.leader = parts.leader;
    this.statusPublisher = parts.statusPublisher;
    this.connectionTracker = parts.connectionTracker;
    this.metadataCache = { token: undefined, ...buildMetadata(undefined) };
    const onCluster = (endpoint: Endpoint, clusterId: bigint): void => {
      endpoint.clusterId = clusterId;
      // No endpoint counts as foreign until the client has determined its own cluster.
      if (this.statusProbe.isSettled) this.checkCluster(endpoint);
    };
    this.storeCheck = new StoreCheck({ ...parts, closing: this.closing });
    this.moves = new MoveFollower({ ...parts, closing: this.closing });
    const onStatus = this.storeCheck.observeStatus.bind(this.storeCheck);
    this.statusProbe = new StatusProbe({ ...parts, closing: this.closing, onCluster, onStatus });
  }

  /** Aborts when the client closes. */
  get closing(): AbortSignal {
    return this.closer.signal;
  }

  get state(): ClientState {
    return this.closing.aborted ? "closed" : this.connectionTracker.state;
  }

  async close(): Promise<void> {
    this.closer.abort();
    this.endpoints.close();
    await this.background;
    await this.statusProbe.close();
    await this.storeCheck.close();
    await this.moves.close();
    this.statusPublisher.close();
  }

  /** Returns the auth token for a call. The Authenticate RPC issues tokens, so it is sent without a token. */
  token(path: string): string | undefined | Promise<string | undefined> {
    return path === authMethods.authenticate.path ? undefined : this.credentials.token();
  }

  /**
   * Returns the gRPC metadata for a call. The default metadata objects are reused, so that a transport can cache their encoding.
   *
   * Calls that need a leader set the require-leader header by default. Without that header, a linearizable read on a leaderless member
   * would block for seven seconds.
   */
  metadata(methodInfo: MethodFacts, token: string | undefined, options: CallOptions): Readonly<Record<string, string>> {
    const { metadataCache } = this;
    if (metadataCache.token !== token) Object.assign(metadataCache, { token, ...buildMetadata(token) });
    const requireLeader = options.requireLeader ?? (this.settings.requireLeader && methodInfo.leader !== "irrelevant");
    const record = requireLeader ? metadataCache.leader : metadataCache.plain;
    return options.metadata === undefined ? record : { ...record, ...options.metadata };
  }

  /**
   * Returns a promise for the DNS lookup or Status probe that must precede the call, or undefined if none is needed. The promise never
   * rejects.
   */
  pendingDiscovery(target: Target, { path, kind }: MethodFacts): Promise<void> | undefined {
    const dnsLookup = this.endpoints.pendingLookup();
    if (dnsLookup !== undefined) return dnsLookup;
    if (typeof target === "object" && "endpoint" in target) return undefined;
    const { routing } = this.settings;
    // A probe may itself need a token, so a login that waited for a probe could deadlock.
    if (path === authMethods.authenticate.path) return undefined;
    if (target !== "any") return this.statusProbe.settled();
    if (routing === "pinned") return undefined;
    return kind === "write" || routing !== "spread" ? this.statusProbe.settled() : undefined;
  }

  /** Returns the leader's member ID if the call should go to the leader and the leader is known. */
  leaderFor(target: Target, methodInfo: MethodFacts): bigint | undefined {
    return this.wantsLeader(target, methodInfo) ? this.leader.leader : undefined;
  }

  /**
   * Starts leader discovery if it is needed. Returns a promise if the call must wait for the result. Returns undefined if no discovery is
   * needed or if it runs in the background.
   */
  leaderSearch(target: Target, methodInfo: MethodFacts): Promise<void> | undefined {
    if (!this.wantsLeader(target, methodInfo)) return undefined;
    if (this.leader.awaitsSuccessor) return this.leader.refresh(() => this.waitForNewLeader());
    const endpoint = this.leader.leader === undefined ? undefined : this.endpoints.findByMemberId(this.leader.leader);
    if (endpoint !== undefined && endpoint.failure === undefined) return undefined;
    if (target === "leader") return this.leader.refresh(() => this.probeAll());
    if (endpoint !== undefined || !this.leaderHasNoEndpoint()) this.probeInBackground(leaderSearchPauseMs);
    return undefined;
  }

  /** Returns the load-balancing policy for choosing among eligible endpoints. */
  policyFor(methodInfo: MethodFacts): Preference["policy"] {
    const nearest = this.settings.routing === "nearest" && methodInfo.kind === "read";
    if (nearest || this.statusProbe.hasLearners) this.probePeriodically();
    if (this.endpoints.needsProbe) this.probeInBackground(leaderSearchPauseMs);
    if (nearest) return "nearest";
    // Serializable reads stick to one member while it is healthy, so that they are monotonic.
    return isLocalRead(methodInfo) && this.settings.routing !== "spread" ? "same" : "round-robin";
  }

  /**
   * Updates the endpoint's health and the known leader from a response. Throws a `ForeignClusterError` if the response comes from another
   * cluster. Streams have their own connection, which may lead elsewhere, so their responses do not verify the endpoint for writes.
   */
  accept(endpoint: Endpoint, header: ResponseHeader | undefined, { kind }: MethodFacts, channel: Channel): void {
    endpoint.responseCount++;
    if (endpoint.failure !== undefined) endpoint.failure = undefined;
    if (header === undefined) return;
    if (header.clusterId !== 0n && (header.clusterId !== endpoint.clusterId || !endpoint.verified)) {
      endpoint.verified = false;
      this.learnCluster(endpoint, header.clusterId, kind);
    }
    if (this.endpoints.isForeign(endpoint))
      throw new ForeignClusterError(endpoint, this.endpoints.clusterId, kind !== "read");
    if (channel === "calls") endpoint.verified = true;
    else this.moves.pollSoon();
    this.leader.observe(endpoint, header);
  }

  /** Like `accept`, but allows a response from any cluster. Used for a call that targeted the endpoint explicitly. */
  acceptUnchecked(endpoint: Endpoint, header: ResponseHeader | undefined): void {
    endpoint.responseCount++;
    endpoint.failure = undefined;
    const { clusterId } = this.endpoints;
    const isOwnCluster = header !== undefined && (clusterId === undefined || clusterId === header.clusterId);
    if (isOwnCluster) this.leader.observe(endpoint, header);
  }

  publishUnhealthy(endpoint: Endpoint, cause: Error, attempt: number): void {
    this.statusPublisher.publish({ type: "unhealthy", endpoint: endpoint.name, cause, attempt });
  }

  /**
   * Keeps serializable reads monotonic. Throws if the response has a lower revision than an earlier read, so that the read is retried on
   * another endpoint.
   */
  checkReadOrder(endpoint: Endpoint, header: ResponseHeader | undefined): void {
    if (header === undefined || this.settings.routing === "spread") return;
    if (header.revision >= this.highestReadRevision) {
      this.highestReadRevision = header.revision;
      return;
    }
    const hasHealthyAlternative = this.endpoints
      .all()
      .some((other) => other !== endpoint && other.failure === undefined);
    if (!hasHealthyAlternative) {
      // No other endpoint is available, so accept the lower revision. The store may have been restored from an older backup.
      this.highestReadRevision = header.revision;
      return;
    }
    throw interrupted("the member's revision is older than that of a previous read");
  }

  /** Marks the endpoint as failed, so that other endpoints are preferred for a while. */
  markFailed(endpoint: Endpoint, cause: Error): void {
    const isSilence = cause instanceof TransportError && cause.sent && cause.grpcStatus === Code.DEADLINE_EXCEEDED;
    endpoint.failure = { atMs: this.settings.clock.now(), cause, isSilence };
    endpoint.verified = false;
    this.leader.lose(endpoint.memberId);
  }

  /** Requests Status from every endpoint to learn the leader and each endpoint's member ID. */
  async probeAll(): Promise<void> {
    await this.statusProbe.probeAll();
  }

  private wantsLeader(target: Target, { leader }: MethodFacts): boolean {
    if (this.endpoints.size < 2) return false;
    const { routing } = this.settings;
    const routesWritesToLeader = routing === "leader-writes" || routing === "nearest";
    return target === "leader" || (target === "any" && leader === "serves" && routesWritesToLeader);
  }

  /**
   * Whether no endpoint leads directly to the leader, which makes further probes useless. That is the case if every endpoint is either
   * `shared` or known to belong to a follower. A shared endpoint, such as a proxy or a load balancer, serves several members.
   */
  private leaderHasNoEndpoint(): boolean {
    const allEndpoints = this.endpoints.all();
    if (allEndpoints.every(({ shared }) => shared)) return true;
    return (
      this.leader.leader !== undefined && allEndpoints.every(({ shared, memberId }) => shared || memberId !== undefined)
    );
  }

  private probePeriodically(): void {
    const nowMs = this.settings.clock.now();
    if (nowMs - this.probedMs < probePauseMs) return;
    this.probedMs = nowMs;
    this.probeInBackground(0);
  }

  private probeInBackground(pauseMs: number): void {
    const nowMs = this.settings.clock.now();
    if (nowMs - this.backgroundProbeAtMs < pauseMs) return;
    this.backgroundProbeAtMs = nowMs;
    this.background = this.leader.refresh(() => this.probeAll());
  }

  /** Waits until a new leader is known. On timeout, forgets the failed leader, so that calls can use any member instead of waiting. */
  private async waitForNewLeader(): Promise<void> {
    const { clock } = this.settings;
    const untilMs = clock.now() + newLeaderWaitMsMax;
    while (this.leader.awaitsSuccessor && clock.now() < untilMs && !this.closing.aborted) {
      await this.probeAll();
      if (this.leader.awaitsSuccessor) await sleep(newLeaderPollMs, this.closing);
    }
    if (this.leader.awaitsSuccessor) this.leader.forget();
  }

  /**
   * Records the cluster ID from a response. The first ID received becomes the client's cluster ID, and that choice is normally final.
   *
   * The exception is a read with "spread" routing, which goes to an arbitrary endpoint. The ID from such a read is provisional until the
   * client has probed all endpoints.
   */
  private learnCluster(endpoint: Endpoint, clusterId: bigint, kind: MethodFacts["kind"]): void {
    endpoint.clusterId = clusterId;
    this.endpoints.clusterId ??= clusterId;
    const isArbitraryEndpoint = kind === "read" && this.settings.routing === "spread" && this.endpoints.size > 1;
    if (!this.statusProbe.isSettled && !isArbitraryEndpoint && !this.endpoints.isForeign(endpoint))
      this.statusProbe.settle();
    this.checkCluster(endpoint);
  }

  /** Logs a warning and publishes an "unhealthy" event the first time that an endpoint is found to be foreign. */
  private checkCluster(endpoint: Endpoint): void {
    const cause = this.endpoints.wrongClusterError(endpoint);
    if (cause === undefined) {
      this.reportedForeign.delete(endpoint);
      return;
    }
    if (this.reportedForeign.has(endpoint)) return;
    this.reportedForeign.add(endpoint);
    endpoint.forgetMembers();
    this.settings.log({ level: "warn", message: cause.message, endpoint: endpoint.name });
    this.publishUnhealthy(endpoint, cause, 1);
  }
}

/** The API version of this client. Servers use it as a label in their client metrics. */
const clientApiVersion = "3.7";

function buildMetadata(token: string | undefined): { plain: Record<string, string>; leader: Record<string, string> } {
  const plain = { "client-api-version": clientApiVersion, ...(token === undefined ? {} : { token }) };
  return { plain, leader: { ...plain, hasleader: "true" } };
}
